//! `backup`: one destination and one passphrase for the backups of volumes and of the swarm's state.

use crate::swarm::{CreateArgs, VerifyArgs, print, save_to_file, schedule, verify};
use crate::volume::backup::target::{self, SetArgs, read_passphrase};
use api_types::backup::{SavedState, Setup};
use api_types::system::Info;
use api_types::volume_backup::{NewPassphrase, Overview};
use clap::Subcommand;
use client::{BoxedFuture, Error, Result};
use console::listing::{Format, Layout, row};
use console::session::Session;
use notation::units::parse_positive_duration;

const STATES: Layout = Layout {
    headings: &[
        ("Time", "TIME"),
        ("Swarm", "SWARM"),
        ("Size", "SIZE"),
        ("File", "FILE"),
    ],
    table: r"{{.Time}}\t{{.Swarm}}\t{{.Size}}",
};

/// The longest time between two backups of the swarm's state, which is also saved after each deploy.
pub(crate) const DEFAULT_EVERY: &str = "12h";

/// The text below the subcommands.
pub const HELP: &str = "\
Run this on a manager. The swarm's state has its services, secrets, configs, networks, users and keys.
A host without a swarm has only volumes to save, and takes 'set', 'show', 'passphrase' and 'rm'.
'starling volume backup' lists and restores volumes, and 'starling swarm restore' the whole swarm.";

const SET_HELP: &str = "\
The swarm's state is saved now, regularly, and after each deploy. A volume is saved if its stack has --protect, or its service the label starling.backup.
Keep the passphrase elsewhere: after the loss of all hosts, nothing else opens the backups. A swarm needs 16 characters or more.
Files with keys must be outside of any project, because a deploy could upload them.
The credentials for S3 come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from --s3-credentials-file.

Examples:
  starling backup set /mnt/backups --passphrase-file ~/.keys/pass.txt
  starling backup set s3://backups/shop --passphrase-file ~/.keys/pass.txt \\
      --s3-endpoint https://s3.example.com";

/// The subcommands for backups.
#[derive(Debug, Clone, Subcommand)]
pub enum BackupCommand {
    /// Set the destination for volumes and the swarm's state, and save the state
    #[command(after_help = SET_HELP)]
    Set {
        /// The destination and the passphrase.
        #[command(flatten)]
        target: Box<SetArgs>,
        /// The longest time between two backups of the swarm's state
        #[arg(long, value_name = "DURATION", default_value = DEFAULT_EVERY, value_parser = parse_positive_duration)]
        every: i64,
    },
    /// Display the destination, and the last and next backup of the state
    #[command(visible_alias = "inspect")]
    Show {
        /// Format the output: 'json', or a Go TEMPLATE such as '{{.LastGood}}'; without a swarm, '{{.Destination}}'
        #[arg(long, value_name = "FORMAT")]
        format: Option<String>,
    },
    /// Save the swarm's state now, to the destination or to a file
    #[command(
        after_help = "A file needs no destination. It is encrypted with age, and 'swarm restore' reads it.\n\nExamples:\n  starling backup create\n  starling backup create --stale --output swarm.age"
    )]
    Create(Box<CreateArgs>),
    /// Read a saved state, and display what it contains; needs no daemon
    #[command(
        after_help = "Example:\n  starling backup verify /mnt/backups --passphrase-file ~/.keys/pass.txt"
    )]
    Verify(Box<VerifyArgs>),
    /// List the saved states, oldest first
    #[command(visible_alias = "list")]
    Ls {
        /// Format the output: 'table', 'table TEMPLATE', 'json', or a Go TEMPLATE such as '{{.File}}'
        #[arg(long, value_name = "FORMAT")]
        format: Option<String>,
    },
    /// Change the passphrase of all backups in the destination
    #[command(
        after_help = "The old passphrase is not needed. If this is interrupted, repeat it with the same new one.\nThe data keeps its keys, so after a break-in use 'backup set' with a new folder instead.\n\nExample:\n  starling backup passphrase --passphrase-file ~/.keys/new.txt"
    )]
    Passphrase {
        /// Take the new passphrase from this file, or from STDIN
        #[arg(long, value_name = "FILE|-")]
        passphrase_file: std::path::PathBuf,
    },
    /// End the backups to the destination; those that are stored stay
    #[command(visible_alias = "remove")]
    Rm {
        /// Remove only the destination that this host had before it joined a swarm
        #[arg(long)]
        local: bool,
    },
}

/// Runs a subcommand.
pub fn run<'a>(session: &'a mut Session, command: &'a BackupCommand) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        match command {
            BackupCommand::Set { target, every } => set(session, target, *every).await,
            BackupCommand::Show { format } => show(session, format.as_deref()).await,
            BackupCommand::Create(args) => match &args.output {
                Some(output) => save_to_file(session, args, output).await,
                None => create(session).await,
            },
            BackupCommand::Verify(args) => verify(session, args).await,
            BackupCommand::Ls { format } => list(session, format.clone()).await,
            BackupCommand::Passphrase { passphrase_file } => {
                change_passphrase(session, passphrase_file).await
            }
            BackupCommand::Rm { local } => remove(session, *local).await,
        }
    })
}

/// Whether the daemon is in no swarm. If the user's role may not read `/info`, it is in one, because only a swarm has roles.
async fn is_alone(session: &Session) -> Result<bool> {
    match session.client.get::<Info>("/info", &[]).await {
        Ok(info) => Ok(info.swarm.local_node_state == "inactive"),
        Err(Error::Api { status: 403, .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

async fn set(session: &mut Session, args: &SetArgs, every: i64) -> Result<()> {
    if is_alone(session).await? {
        let destination = target::set(session, args).await?;
        return session.console.line(format!(
            "Backups of volumes go to {destination}. Keep the passphrase elsewhere: a restore needs it.\n\
             If this host creates a swarm, repeat this command, so that the swarm's state is saved too."
        ));
    }
    let (target, query) = args.read()?;
    let before = schedule::status(session).await?;
    set_up(session, &Setup { target, every }, &query).await?;
    match schedule::age_destination(&before) {
        Some(former) => session.console.line(format!(
            "This replaces the schedule with keys of age. Its files stay in {former}."
        )),
        None => Ok(()),
    }
}

/// Sets the destination of a swarm, and waits for the first backup of its state.
pub(crate) async fn set_up(
    session: &mut Session,
    setup: &Setup,
    query: &[(&str, &str)],
) -> Result<()> {
    let set = session
        .client
        .post("/swarm/backup/setup", query, Some(setup));
    set.await?;
    session.console.line(format!(
        "Backups go to {}. Keep the passphrase elsewhere: a restore needs it.",
        setup.target.destination
    ))?;
    schedule::report_run(session, None).await
}

/// Refuses a command about the swarm's state on a host without a swarm.
async fn ensure_swarm(session: &Session) -> Result<()> {
    match is_alone(session).await? {
        true => Err(Error::Failed(
            "this host is in no swarm, so it has no state to save: 'starling volume backup' has the backups of its volumes".into(),
        )),
        false => Ok(()),
    }
}

async fn create(session: &mut Session) -> Result<()> {
    ensure_swarm(session).await?;
    if schedule::status(session).await?.schedule.is_none() {
        return Err(Error::Failed(
            "the swarm's state has no destination: run 'starling backup set', or write a file with --output".into(),
        ));
    }
    schedule::run_now(session).await
}

async fn change_passphrase(session: &mut Session, file: &std::path::Path) -> Result<()> {
    let text = read_passphrase(file)?;
    let new = NewPassphrase {
        passphrase: text.as_str().into(),
    };
    let overview: Overview = session.client.get("/volume-backups", &[]).await?;
    session
        .client
        .post("/volume-backups/passphrase", &[], Some(&new))
        .await?;
    session
        .console
        .line("All backups have the new passphrase. Keep it elsewhere: a restore needs it.")?;
    (overview.target.iter())
        .try_for_each(|it| crate::swarm::setup::passphrase::replace(session, it, &text))
}

async fn show(session: &mut Session, format: Option<&str>) -> Result<()> {
    if is_alone(session).await? {
        return target::show(session, format).await;
    }
    let status = schedule::status(session).await?;
    let mut text = schedule::describe(&status);
    if !status.uses_target {
        let overview: Overview = session.client.get("/volume-backups", &[]).await?;
        text += &match overview.target {
            Some(target) if target.paused => format!(
                "\nThis swarm is a clone, and only reads {}: 'starling backup set' gives it a destination of its own.",
                target.destination
            ),
            Some(target) => format!("\nOnly volumes are saved to {}.", target.destination),
            None => "\nVolumes have no destination: run 'starling backup set'.".into(),
        };
    }
    print(session, format, &status, &text)
}

async fn list(session: &mut Session, format: Option<String>) -> Result<()> {
    ensure_swarm(session).await?;
    let states: Vec<SavedState> = session.client.get("/swarm/backup/states", &[]).await?;
    let describe = |state: SavedState| {
        row([
            ("Time", state.time.to_string().into()),
            ("Swarm", state.swarm.into()),
            ("Size", crate::volume::backup::size(state.size).into()),
            ("File", state.file.into()),
        ])
    };
    let format = Format {
        format,
        quiet: false,
    };
    format.write(session, &STATES, states.into_iter().map(describe).collect())
}

async fn remove(session: &mut Session, is_local: bool) -> Result<()> {
    if is_local || is_alone(session).await? {
        target::remove(session, is_local).await?;
        let text = "This host has no destination of its own now. The backups stay.";
        return session.console.line(text);
    }
    let mut has_target = true;
    // Only the schedule of `backup set` ends together with the destination.
    if schedule::age_destination(&schedule::status(session).await?).is_some() {
        let overview: Overview = session.client.get("/volume-backups", &[]).await?;
        has_target = overview.target.is_some();
        schedule::remove(session).await?;
    }
    if has_target {
        target::remove(session, false).await?;
    }
    let text = "Volumes and the swarm's state are no longer saved. The backups stay.";
    session.console.line(text)
}
