//! `notify`: the receivers of notifications.

use api_types::notify::{Hidden, Receiver, ReceiverCreated, ReceiverSpec};
use clap::{Args, Subcommand};
use client::{BoxedFuture, Error, Result};
use console::listing::{Format, Layout, Row, row};
use console::session::{Session, object};
use notation::units::{format_duration, parse_duration};
use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;

/// The bytes that are read for a URL: more than the daemon accepts, even in UTF-16.
const MAX_INPUT_BYTES: u64 = 16 << 10;

/// The text after the help of `notify`.
pub const HELP: &str = "\
The leader sends a message when a problem has lasted a set time, and when it ends.

Examples:
  starling notify add https://ntfy.sh/TOPIC
  starling notify test
  starling notify ls";

const ADD_HELP: &str = "\
The URL is stored like a secret, and is never shown again. Mattermost and Discord take the format slack. The format json
is signed as Standard Webhooks specifies, with a key that is printed once. The format ping sends no messages, but a
request each minute while the swarm has a quorum, so that an outside service can notice its loss.

Examples:
  starling notify add --name team --after 5m --url-file slack-url.txt
  starling notify add --format ntfy https://USER:PASSWORD@push.example.com/TOPIC
  starling notify add --format ping https://monitor.example.com/ping/ID";

const LAYOUT: Layout = Layout {
    headings: &[
        ("ID", "NAME"),
        ("Name", "NAME"),
        ("Format", "FORMAT"),
        ("Host", "HOST"),
        ("After", "AFTER"),
        ("LastSent", "LAST SENT"),
        ("Status", "STATUS"),
        ("Releases", "RELEASES"),
    ],
    table: r"{{.Name}}\t{{.Format}}\t{{.Host}}\t{{.After}}\t{{.LastSent}}\t{{.Status}}",
};

/// The subcommands for notifications.
#[derive(Debug, Clone, Subcommand)]
pub enum NotifyCommand {
    /// Add a receiver of notifications
    #[command(after_help = ADD_HELP)]
    Add(AddArgs),
    /// List receivers
    #[command(visible_alias = "list")]
    Ls(Format),
    /// Remove one or more receivers
    #[command(visible_alias = "remove")]
    Rm {
        /// The names of the receivers
        #[arg(required = true, value_name = "RECEIVER")]
        names: Vec<String>,
    },
    /// Send a test message from the leader
    #[command(after_help = "Example:\n  starling notify test team")]
    Test {
        /// The names of the receivers (default: all)
        #[arg(value_name = "RECEIVER")]
        names: Vec<String>,
    },
}

/// Flags of `notify add`.
#[derive(Debug, Clone, Args)]
pub struct AddArgs {
    /// Where messages go, or - to read that from standard input
    #[arg(value_name = "URL", required_unless_present = "url_file")]
    url: Option<Hidden>,
    /// Read the URL from a file
    #[arg(long, value_name = "FILE", conflicts_with = "url")]
    url_file: Option<PathBuf>,
    /// Name of the receiver (default: that of its format)
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// What the receiver expects (default: guessed from the URL, else json)
    #[arg(long, value_name = "FORMAT", value_parser = ["json", "slack", "ntfy", "ping"])]
    format: Option<String>,
    /// How long a problem lasts before it is sent (default: 2m)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    after: Option<i64>,
    /// Also announce the deploys and rollbacks of stacks
    #[arg(long)]
    releases: bool,
}

/// Runs the subcommand.
pub fn run<'a>(session: &'a mut Session, command: &'a NotifyCommand) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        // This also keeps a URL from Docker's daemon, which would not treat it as a secret.
        let all: Vec<Receiver> = session.client.get("/receivers", &[]).await?;
        match command {
            NotifyCommand::Add(args) => add(session, args).await,
            NotifyCommand::Ls(format) => format.write(
                session,
                &LAYOUT,
                all.into_iter().map(receiver_row).collect(),
            ),
            NotifyCommand::Rm { names } => {
                let remove = async |session: &mut Session, name: &str| {
                    session.client.delete(&path(name, "")?, &[]).await?;
                    Ok(name.to_owned())
                };
                session.each(names, remove).await
            }
            NotifyCommand::Test { .. } if all.is_empty() => Err(Error::Failed(
                "the swarm has no receivers: run 'starling notify add URL'".into(),
            )),
            NotifyCommand::Test { names } => {
                let all = Vec::from_iter(all.into_iter().map(|it| it.name));
                let test = async |session: &mut Session, name: &str| {
                    session
                        .client
                        .post_action(&path(name, "/test")?, &[])
                        .await?;
                    Ok(format!("{name}: delivered"))
                };
                session
                    .each(if names.is_empty() { &all } else { names }, test)
                    .await
            }
        }
    })
}

/// Refuses a URL in place of a name, because the audit log has the paths of requests.
fn path(name: &str, rest: &str) -> Result<String> {
    match name.contains('/') {
        true => Err(Error::Failed(
            "give a name that 'starling notify ls' shows, not a URL".into(),
        )),
        false => object("/receivers", name, rest),
    }
}

async fn add(session: &mut Session, args: &AddArgs) -> Result<()> {
    let url = match (&args.url_file, &args.url) {
        (Some(file), _) => read(std::fs::File::open(file))?,
        (_, Some(Hidden(url))) if url != "-" => url.clone(),
        _ if io::stdin().is_terminal() => console::prompt::hidden_line(session, "URL: ").await?,
        _ => read(Ok(io::stdin()))?,
    };
    let spec = ReceiverSpec {
        name: args.name.clone().unwrap_or_default(),
        url: url.trim().into(),
        format: args.format.clone().unwrap_or_default(),
        after: args.after,
        releases: args.releases,
    };
    let created = session
        .client
        .post_json("/receivers/create", &[], Some(&spec));
    let created: ReceiverCreated = created.await?;
    session.console.line(created.name)?;
    match created.signing_key.0.as_str() {
        "" => Ok(()),
        key => session.console.line(format!("Signing key: {key}")),
    }
}

fn read(input: io::Result<impl Read>) -> Result<String> {
    let mut bytes = Vec::new();
    let read = input.and_then(|it| it.take(MAX_INPUT_BYTES).read_to_end(&mut bytes));
    let text = read.and_then(|_| notation::text::decode(&bytes).map_err(io::Error::other));
    text.map_err(|source| Error::File {
        what: "cannot read the URL".into(),
        source,
    })
}

fn receiver_row(it: Receiver) -> Row {
    let time = |at: api_types::Timestamp| notation::time::format(at.unix_seconds(), 0);
    let status = match it.failing_since {
        Some(since) => format!("failing since {}: {}", time(since), it.error),
        None if it.last_sent.is_none() && it.format != "ping" => "no message yet".into(),
        None => "ok".into(),
    };
    let after = (it.format != "ping").then(|| format_duration(it.after));
    row([
        ("ID", it.name.clone().into()),
        ("Name", it.name.into()),
        ("Format", it.format.into()),
        ("Host", it.host.into()),
        ("After", after.unwrap_or_default().into()),
        (
            "LastSent",
            it.last_sent.map(time).unwrap_or_default().into(),
        ),
        ("Status", status.into()),
        ("Releases", it.releases.into()),
    ])
}
