//! `swarm backup` and `swarm restore`.

mod credentials;
mod fetch;
pub(super) mod keys;
pub(super) mod restore;
pub(super) mod s3;
pub(crate) mod schedule;
pub(super) mod volumes;

use backup::{Archive, Header};
use clap::{ArgGroup, Args, Subcommand};
use client::{Error, Result};
use console::session::Session;
use console::template::{Missing, Template, unescape};
use keys::{OpenFlags, Opened, RecipientFlags};
use notation::reason::Code;
use serde::Serialize;
use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

const NOT_INSIDE: &str =
    "Volumes and images are not in the backup: 'volume backup' saves them separately.";

pub(super) const HELP: &str = "\
A backup has the swarm's services, networks, secrets, configs, nodes and CA. Volumes and images are not in it.
These are older commands, which encrypt with age. 'starling backup set' protects the state and the volumes with one passphrase.

Examples:
  age-keygen -o key.txt
  starling swarm backup --output swarm.age --recipient age1...
  starling swarm backup inspect swarm.age --identity key.txt
  starling swarm backup schedule set /mnt/backups --recipient age1...";

/// Flags of `swarm backup`.
#[derive(Debug, Clone, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(group(
    ArgGroup::new("encryption")
        .args(["recipient", "recipients_file", "passphrase", "passphrase_file"])
        .required(true)
        .multiple(true)
))]
pub struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// The file to write; it replaces only an earlier backup
    #[arg(short, long, value_name = "FILE", required = true)]
    output: Option<PathBuf>,
    #[command(flatten)]
    recipients: RecipientFlags,
    /// Encrypt with a passphrase, and ask for it
    #[arg(long, conflicts_with_all = ["recipient", "recipients_file", "passphrase_file"])]
    passphrase: bool,
    /// Encrypt with the passphrase in this file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["recipient", "recipients_file"])]
    passphrase_file: Option<PathBuf>,
    /// Save this manager's copy of the state, which needs no quorum but may lack the latest changes
    #[arg(long)]
    stale: bool,
}

/// Flags of `backup verify`.
#[derive(Debug, Clone, Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    open: OpenFlags,
    /// Format the output: 'json', or a Go TEMPLATE such as '{{.Index}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
}

#[derive(Debug, Clone, Subcommand)]
enum BackupCommand {
    /// Verify a backup and display what it contains; needs no daemon
    Inspect(Box<VerifyArgs>),
    /// Manage the backups that the leader makes regularly
    Schedule {
        #[command(subcommand)]
        command: schedule::ScheduleCommand,
    },
}

pub(super) async fn run(session: &mut Session, args: &BackupArgs) -> Result<()> {
    match &args.command {
        None => interruptible(create(session, args)).await,
        Some(BackupCommand::Schedule { command }) => schedule::run(session, command).await,
        Some(BackupCommand::Inspect(args)) => verify(session, args).await,
    }
}

pub(crate) async fn verify(session: &mut Session, args: &VerifyArgs) -> Result<()> {
    let Opened { header, .. } = interruptible(args.open.open(session, None)).await?;
    let text = format!("{}\nThe backup is intact. {NOT_INSIDE}", describe(&header));
    print(session, args.format.as_deref(), &header, &text)
}

/// Ends `work` at Ctrl-C. After a prompt for a passphrase, the signal no longer ends the process by itself.
async fn interruptible<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => Err(Error::Failed("interrupted".into())),
        done = work => done,
    }
}

/// Refuses to replace a file that is neither empty nor encrypted with age. It may be the key to the backups.
fn may_replace(output: &Path) -> Result<()> {
    const START: &[u8] = b"age-encryption.org/";
    let mut start = Vec::new();
    let read =
        File::open(output).and_then(|it| it.take(START.len() as u64).read_to_end(&mut start));
    match read {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Ok(_) if start.is_empty() || start == START => Ok(()),
        _ => Err(Error::usage(format!(
            "{} exists and is not a backup: remove it, or choose another --output",
            output.display()
        ))),
    }
}

async fn create(session: &mut Session, args: &BackupArgs) -> Result<()> {
    let output = args.output.as_deref().unwrap_or(Path::new(""));
    // Renaming over a device or a pipe would replace it.
    if output == Path::new("-") || output.metadata().is_ok_and(|it| !it.is_file()) {
        return Err(Error::usage("--output must name a regular file"));
    }
    may_replace(output)?;
    let lock = match args.passphrase || args.passphrase_file.is_some() {
        true => keys::passphrase_lock(session, args.passphrase_file.as_deref()).await?,
        false => args.recipients.read()?.lock,
    };
    let query = [("stale", if args.stale { "true" } else { "false" })];
    let archive = session.client.post("/swarm/backup", &query, None::<&()>);
    let archive = archive.await.map_err(unless_older)?;
    let decoded = Archive::decode(&archive);
    let decoded = decoded.map_err(|why| Error::Failed(format!("cannot use the state: {why}")))?;
    let header = describe(&decoded.header);
    let file = isolation::plain::blocking::<_, Error>(move || Ok(lock.encrypt(&archive))).await?;
    let written = disk::replace(output, disk::PRIVATE).write_with(|it| it.write_all(&file));
    written.map_err(Error::file(format!("cannot write {}", output.display())))?;
    if !args.stale {
        let saved = session.client.post("/swarm/backup/saved", &[], None::<&()>);
        if let Err(error) = saved.await {
            let text =
                format!("The backup is complete, but the swarm has not recorded it. {error}");
            session.console.line_err(text);
        }
    }
    let output = output.display();
    let text = format!("{header}\nSaved to {output}. {NOT_INSIDE}");
    session.console.line(text)
}

/// Explains the answer of a daemon that lacks the route.
fn unless_older(error: Error) -> Error {
    match &error {
        Error::Api {
            code: Some(Code::NoSuchRoute),
            ..
        } => Error::Failed(
            "this daemon does not know backups: they need starling 0.3.0 or later".into(),
        ),
        _ => error,
    }
}

pub(super) fn describe(header: &Header) -> String {
    let stale = match header.stale {
        true => " (stale: it may lack the latest changes)",
        false => "",
    };
    format!(
        "Swarm:    {}\nCreated:  {} by starling {}\nIndex:    {}{stale}\nContents: {} services, {} secrets and configs, {} networks, {} nodes",
        header.cluster_id,
        header.created_at,
        header.version,
        header.index,
        header.services,
        header.secrets_and_configs,
        header.networks,
        header.nodes,
    )
}

/// Prints `value` as `--format` requests, or else `text`.
pub(crate) fn print(
    session: &mut Session,
    format: Option<&str>,
    value: &impl Serialize,
    text: &str,
) -> Result<()> {
    let value = serde_json::to_value(value).map_err(|why| Error::Failed(why.to_string()))?;
    match format.filter(|format| !format.is_empty()) {
        None => session.console.line(text),
        Some("json") => session.console.verbatim(value.to_string()),
        Some(template) => {
            let template = Template::parse(&unescape(template))?;
            session
                .console
                .verbatim(template.render(&value, Missing::Empty)?)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_replaces_only_a_backup() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        assert!(may_replace(&file).is_ok());
        for (content, may) in [
            ("", true),
            ("age-encryption.org/v1\n", true),
            ("AGE-SECRET-KEY-1", false),
            ("open sesame", false),
        ] {
            std::fs::write(&file, content).unwrap();
            assert_eq!(may_replace(&file).is_ok(), may, "{content}");
        }
    }
}
