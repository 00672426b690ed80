//! `swarm backup schedule`.

use super::keys::{RecipientFlags, read_text};
use super::{NOT_INSIDE, print, unless_older};
use crate::swarm::unless_interrupted;
use api_types::Timestamp;
use api_types::backup::{Run, S3, Schedule, ScheduleStatus};
use clap::{Args, Subcommand};
use client::{Error, Result};
use console::session::Session;
use notation::units::{format_duration, parse_positive_duration};
use std::path::PathBuf;
use std::time::Duration;

const PATH: &str = "/swarm/backup/schedule";
/// How often the result of a run is asked for.
const POLL: Duration = Duration::from_millis(200);

/// The region that servers without regions expect.
const DEFAULT_REGION: &str = "us-east-1";

const SET_HELP: &str = "\
The credentials for S3 come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from --s3-credentials-file.

Examples:
  starling swarm backup schedule set /mnt/backups --recipient age1...
  starling swarm backup schedule set s3://backups/swarm --recipient age1... \\
      --s3-endpoint https://s3.example.com";

#[derive(Debug, Clone, Subcommand)]
pub(super) enum ScheduleCommand {
    /// Set or replace the schedule, and make its first backup
    #[command(after_help = SET_HELP)]
    Set(Box<SetArgs>),
    /// Display the schedule, its last result and its next run
    #[command(visible_alias = "inspect")]
    Show {
        /// Format the output: 'json', or a Go TEMPLATE such as '{{.LastGood}}'
        #[arg(long, value_name = "FORMAT")]
        format: Option<String>,
    },
    /// Make a scheduled backup now; in a clone, this also starts the schedule
    Run,
    /// Remove the schedule; its backups stay
    #[command(visible_alias = "remove")]
    Rm,
}

#[derive(Debug, Clone, Args)]
pub(super) struct SetArgs {
    /// An absolute directory that exists on every manager, or s3://BUCKET/FOLDER
    #[arg(value_name = "DESTINATION")]
    destination: String,
    /// The time between two backups
    #[arg(long, value_name = "DURATION", default_value = "12h", value_parser = parse_positive_duration)]
    every: i64,
    /// The number of backups to keep
    #[arg(long, value_name = "N", default_value_t = 14)]
    keep: u32,
    #[command(flatten)]
    recipients: RecipientFlags,
    /// The URL of the S3 server
    #[arg(long, value_name = "URL")]
    s3_endpoint: Option<String>,
    /// The region of the bucket (default: AWS_REGION, AWS_DEFAULT_REGION, or us-east-1)
    #[arg(long, value_name = "REGION", requires = "s3_endpoint")]
    s3_region: Option<String>,
    /// Trust only the authorities in this PEM file for the S3 server
    #[arg(long, value_name = "FILE", requires = "s3_endpoint")]
    s3_ca: Option<PathBuf>,
    /// A file with the lines aws_access_key_id=... and aws_secret_access_key=...
    #[arg(long, value_name = "FILE", requires = "s3_endpoint")]
    s3_credentials_file: Option<PathBuf>,
}

impl SetArgs {
    fn s3(&self, endpoint: &str) -> Result<S3> {
        let file = self.s3_credentials_file.as_deref().map(read_text);
        let variable = |name: &str| std::env::var(name).ok();
        let region = self.s3_region.clone();
        let ca_cert = self.s3_ca.as_deref().map(read_text).transpose()?;
        Ok(S3 {
            endpoint: endpoint.into(),
            ca_cert: ca_cert.unwrap_or_default(),
            ..account(file.transpose()?.as_deref(), &variable, region)?
        })
    }
}

/// The keys and the region. They come from the text of a credentials file if there is one, or else from variables.
fn account(
    file: Option<&str>,
    variable: &dyn Fn(&str) -> Option<String>,
    region: Option<String>,
) -> Result<S3> {
    let setting = |name: &str| {
        let value = file.map_or_else(|| variable(name), |text| only_value(text, name));
        value.filter(|it| !it.is_empty())
    };
    let credential = |name: &str| {
        setting(name).ok_or_else(|| {
            Error::usage(match file {
                Some(_) => format!("--s3-credentials-file must have one line {name}=..."),
                None => format!("set {name}, or use --s3-credentials-file"),
            })
        })
    };
    if setting("AWS_SESSION_TOKEN").is_some() {
        return Err(Error::usage(
            "credentials with an AWS_SESSION_TOKEN expire, and the schedule would then fail: use a permanent access key, without that token",
        ));
    }
    let regions = ["AWS_REGION", "AWS_DEFAULT_REGION"];
    let in_file = || only_value(file?, "region");
    let region = region.or_else(|| regions.into_iter().find_map(setting).or_else(in_file));
    Ok(S3 {
        region: region.unwrap_or_else(|| DEFAULT_REGION.into()),
        access_key: credential("AWS_ACCESS_KEY_ID")?,
        secret_key: credential("AWS_SECRET_ACCESS_KEY")?,
        ..S3::default()
    })
}

/// The value of `name` in an environment file or a credentials file of AWS, unless several profiles have one.
fn only_value(text: &str, name: &str) -> Option<String> {
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    let mut values = pairs.filter_map(|(key, value)| {
        let key = key.trim().trim_start_matches("export ");
        let value = value.trim().trim_matches(['"', '\'']);
        key.eq_ignore_ascii_case(name).then(|| value.to_owned())
    });
    values.next().filter(|_| values.next().is_none())
}

pub(super) async fn run(session: &mut Session, command: &ScheduleCommand) -> Result<()> {
    match command {
        ScheduleCommand::Set(args) => {
            let schedule = Schedule {
                every: args.every,
                keep: args.keep,
                recipients: args.recipients.read()?.0,
                destination: args.destination.clone(),
                s3: args
                    .s3_endpoint
                    .as_ref()
                    .map(|it| args.s3(it))
                    .transpose()?,
            };
            let set = session.client.post(PATH, &[], Some(&schedule)).await;
            set.map_err(unless_older)?;
            session.console.line("The schedule is set.")?;
            report_run(session, None).await
        }
        ScheduleCommand::Run => {
            let before = status(session).await?.last_run;
            let path = format!("{PATH}/run");
            session.client.post(&path, &[], None::<&()>).await?;
            report_run(session, before).await
        }
        ScheduleCommand::Show { format } => {
            let status = status(session).await?;
            print(session, format.as_deref(), &status, &describe(&status))
        }
        ScheduleCommand::Rm => {
            let removed = session.client.delete(PATH, &[]).await;
            removed.map_err(unless_older)?;
            session
                .console
                .line("The schedule is removed. Its backups stay.")
        }
    }
}

async fn status(session: &Session) -> Result<ScheduleStatus> {
    session.client.get(PATH, &[]).await.map_err(unless_older)
}

/// Asks for a backup after a rotation of the CA, unless the schedule makes one. Docker's daemon has no backups.
pub(in crate::swarm) async fn advise_after_rotation(session: &Session) {
    if status(session).await.is_ok_and(|it| it.next_run.is_none()) {
        session.console.line_err(
            "Backups from before the end of a rotation cannot recover the swarm, and no schedule makes a new one: \
             use 'starling swarm backup'.",
        );
    }
}

/// Waits for the run after `before`, and fails if that does.
async fn report_run(session: &mut Session, before: Option<Run>) -> Result<()> {
    let ran = async {
        loop {
            let status = status(session).await?;
            match status.last_run {
                _ if status.schedule.is_none() => {
                    return Err(Error::Failed("the schedule was removed meanwhile".into()));
                }
                Some(run) if Some(&run) != before.as_ref() => return Ok(run),
                _ => tokio::time::sleep(POLL).await,
            }
        }
    };
    let run = unless_interrupted(ran, "the backup").await?;
    match run.error.is_empty() {
        true => (session.console).line(format!("The backup {}. {NOT_INSIDE}", result(&run))),
        false => Err(Error::Failed(format!("the backup {}", result(&run)))),
    }
}

fn result(run: &Run) -> String {
    match run.error.is_empty() {
        true => format!("{} was stored and verified by {}", run.file, run.host),
        false => format!("failed on {}: {}", run.host, run.error),
    }
}

fn describe(status: &ScheduleStatus) -> String {
    let time = |at: Timestamp| Timestamp::new(at.unix_seconds(), 0).to_string();
    let mut last_good = status.last_good.map_or("never".into(), time);
    if status.predates_root {
        last_good += " (the CA was rotated since: make a new one)";
    }
    let Some(schedule) = &status.schedule else {
        return format!("There is no schedule.\nLast good backup: {last_good}");
    };
    let server = schedule
        .s3
        .as_ref()
        .map(|s3| format!(" at {}", s3.endpoint));
    let last = status.last_run.as_ref();
    let last = last.map(|run| format!("{}, {}", time(run.ended_at), result(run)));
    let next = match status.running_since {
        Some(since) => format!("in progress since {}", time(since)),
        None => status.next_run.map_or("paused".into(), time),
    };
    [
        (
            "Destination",
            schedule.destination.clone() + &server.unwrap_or_default(),
        ),
        ("Every", format_duration(schedule.every)),
        ("Keep", schedule.keep.to_string()),
        ("Recipients", schedule.recipients.join(", ")),
        ("Last run", last.unwrap_or("never".into())),
        ("Next run", next),
        ("Last good backup", last_good),
    ]
    .map(|(label, value)| format!("{:18}{value}", format!("{label}:")))
    .join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_in_progress_and_an_outdated_backup_are_shown() {
        let text = describe(&ScheduleStatus {
            schedule: Some(Schedule::default()),
            running_since: Some(Timestamp::new(60, 0)),
            last_good: Some(Timestamp::new(1, 0)),
            predates_root: true,
            ..ScheduleStatus::default()
        });
        assert!(
            text.contains("in progress since 1970-01-01T00:01:00Z"),
            "{text}"
        );
        assert!(
            text.contains("00:00:01Z (the CA was rotated since"),
            "{text}"
        );
    }

    #[test]
    fn credentials_are_read_from_the_usual_files() {
        let name = "AWS_ACCESS_KEY_ID";
        for text in [
            "[default]\r\naws_access_key_id = a=\r\n",
            "export AWS_ACCESS_KEY_ID='a='",
        ] {
            assert_eq!(only_value(text, name).as_deref(), Some("a="));
        }
        let two = "[a]\naws_access_key_id=1\n[b]\naws_access_key_id=2";
        assert_eq!(only_value(two, name), None);
    }

    #[test]
    fn the_region_comes_with_the_keys_and_a_session_token_is_refused() {
        let keys = "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b\n";
        let region = |more: &str, flag: Option<&str>| {
            let (text, flag) = (format!("{keys}{more}"), flag.map(String::from));
            let of_variables = account(None, &|name| only_value(&text, name), flag.clone());
            let of_file = account(Some(&text), &|_| Some("other".into()), flag);
            let [first, second] = [of_variables, of_file]
                .map(|s3| s3.map_or_else(|error| error.to_string(), |s3| s3.region));
            assert_eq!(first, second);
            first
        };
        assert_eq!(region("AWS_REGION=\nAWS_SESSION_TOKEN=", None), "us-east-1");
        assert_eq!(region("AWS_DEFAULT_REGION=b", None), "b");
        assert_eq!(region("AWS_DEFAULT_REGION=b\nAWS_REGION=a", None), "a");
        assert_eq!(region("AWS_REGION=a", Some("flag")), "flag");
        assert!(region("AWS_SESSION_TOKEN=t", None).contains("expire"));
    }
}
