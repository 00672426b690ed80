//! Backups of the swarm's state: saving one to a file, verifying one, and `swarm restore`.

mod credentials;
mod fetch;
pub(super) mod keys;
pub(super) mod restore;
pub(super) mod s3;
pub(crate) mod schedule;
pub(super) mod volumes;

use backup::{Archive, Header};
use clap::Args;
use client::{Error, Result};
use console::session::Session;
use console::template::{Missing, Template, unescape};
use keys::{OpenFlags, Opened, RecipientFlags};
use serde::Serialize;
use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

const NOT_INSIDE: &str =
    "Volumes and images are not in the backup: 'volume backup' saves them separately.";

/// Flags of `backup create`.
#[derive(Debug, Clone, Args)]
pub struct CreateArgs {
    /// Write to this file instead of the destination; it replaces only an earlier backup
    #[arg(short, long, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    /// Encrypt the file with the passphrase in this file, instead of asking for one
    #[arg(long, value_name = "FILE", requires = "output", conflicts_with_all = ["recipient", "recipients_file"])]
    passphrase_file: Option<PathBuf>,
    #[command(flatten)]
    recipients: RecipientFlags,
    /// Write this manager's copy of the state to the file, which needs no quorum but may lack the latest changes
    #[arg(long, requires = "output")]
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

/// Saves the state to `output`, encrypted in this process.
pub(crate) async fn save_to_file(
    session: &mut Session,
    args: &CreateArgs,
    output: &Path,
) -> Result<()> {
    interruptible(save(session, args, output)).await
}

async fn save(session: &mut Session, args: &CreateArgs, output: &Path) -> Result<()> {
    // Renaming over a device or a pipe would replace it.
    if output == Path::new("-") || output.metadata().is_ok_and(|it| !it.is_file()) {
        return Err(Error::usage("--output must name a regular file"));
    }
    may_replace(output)?;
    let lock = match args.recipients.is_empty() {
        true => keys::passphrase_lock(session, args.passphrase_file.as_deref()).await?,
        false => args.recipients.lock()?,
    };
    let query = [("stale", if args.stale { "true" } else { "false" })];
    let archive = session.client.post("/swarm/backup", &query, None::<&()>);
    let archive = archive.await?;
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
