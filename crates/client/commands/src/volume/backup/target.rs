//! The destination of backups, and its passphrase.

use super::{PATH, overview};
use crate::swarm::{S3Flags, print};
use api_types::volume_backup::Target;
use clap::Args;
use client::{Error, Result};
use console::session::Session;
use std::io::{IsTerminal, Read};
use std::path::{Path, PathBuf};

/// The bytes of a passphrase's file. A longer one is some other file.
const MAX_PASSPHRASE_BYTES: usize = 4096;

/// Flags of `backup set`.
#[derive(Debug, Clone, Args)]
pub struct SetArgs {
    /// An absolute directory that exists on every host, or s3://BUCKET/FOLDER
    #[arg(value_name = "DESTINATION")]
    destination: String,
    /// Encrypt with the passphrase in this file, or on STDIN
    #[arg(long, value_name = "FILE|-")]
    passphrase_file: PathBuf,
    /// Accept a destination that has the backups of another swarm
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    s3: S3Flags,
}

impl SetArgs {
    /// The body and the query of a request.
    pub(crate) fn read(&self) -> Result<(Target, Vec<(&'static str, &'static str)>)> {
        let target = Target {
            destination: self.destination.clone(),
            s3: self.s3.read_to_store()?,
            passphrase: read_passphrase(&self.passphrase_file)?.into(),
            paused: false,
        };
        Ok((target, Vec::from_iter(self.force.then_some(("force", "1")))))
    }
}

/// Sets the destination for volumes only, and returns its name.
pub(crate) async fn set(session: &Session, args: &SetArgs) -> Result<String> {
    let ((target, query), path) = (args.read()?, format!("{PATH}/target"));
    session.client.post(&path, &query, Some(&target)).await?;
    Ok(target.destination)
}

pub(crate) async fn show(session: &mut Session, format: Option<&str>) -> Result<()> {
    let target = overview(session, &[])
        .await?
        .target
        .ok_or_else(no_destination)?;
    let server = target.s3.as_ref().map(|s3| format!(" at {}", s3.endpoint));
    let mut text = target.destination.clone() + &server.unwrap_or_default();
    if target.paused {
        text = format!("{text}\n{PAUSED}");
    }
    print(session, format, &target, &text)
}

pub(crate) async fn remove(session: &Session, is_local: bool) -> Result<()> {
    let query = Vec::from_iter(is_local.then_some(("local", "1")));
    let path = format!("{PATH}/target");
    session.client.delete(&path, &query).await.map(drop)
}

pub(super) const PAUSED: &str = "Backups are paused, because this swarm is a clone: give it a destination of its own with 'starling backup set'.";
pub(super) const NO_DESTINATION: &str =
    "no destination for backups is set: run 'starling backup set'";

fn no_destination() -> Error {
    Error::Failed(NO_DESTINATION.into())
}

/// Reads a passphrase from a file outside of any project, or from stdin if that is `-`.
pub(crate) fn read_passphrase(file: &Path) -> Result<String> {
    crate::key_files::ensure_outside("--passphrase-file", file)?;
    let (mut bytes, limit) = (Vec::new(), MAX_PASSPHRASE_BYTES as u64 + 1);
    let (name, read) = if file != Path::new("-") {
        let read = std::fs::File::open(file).and_then(|it| it.take(limit).read_to_end(&mut bytes));
        (file.display().to_string(), read)
    } else if std::io::stdin().is_terminal() {
        return Err(Error::usage(
            "a terminal would show the passphrase: name its file, or send it through a pipe",
        ));
    } else {
        let read = std::io::stdin().take(limit).read_to_end(&mut bytes);
        ("STDIN".into(), read)
    };
    read.map_err(Error::file(format!("cannot read {name}")))?;
    passphrase(&bytes)
        .map_err(|why| Error::usage(format!("cannot use the passphrase in {name}: {why}")))
}

/// The passphrase in a file. It is refused if restic might read another one from the same file.
fn passphrase(bytes: &[u8]) -> std::result::Result<String, String> {
    if bytes.len() > MAX_PASSPHRASE_BYTES {
        return Err(format!(
            "it has over {MAX_PASSPHRASE_BYTES} bytes: check the file's name"
        ));
    }
    if matches!(bytes, [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..]) {
        return Err("it is in UTF-16: save the file as UTF-8".into());
    }
    let text = client::text::decode(bytes)?;
    match crate::parse::only_line(&text).ok_or("it has several lines: write one")? {
        line if line.trim().is_empty() => Err("it is empty: write one".into()),
        line if line.trim() != line => {
            Err("it begins or ends with white space, which restic would drop: remove that".into())
        }
        line => Ok(line.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_passphrase_is_one_line_of_utf_8() {
        for file in [
            "ä b",
            "ä b\n",
            "ä b\r\n",
            "\u{feff}ä b\r\n",
            "ä b\n\n",
            "\nä b\r\n \t\r\n",
            "ä b\r",
        ] {
            assert_eq!(passphrase(file.as_bytes()).as_deref(), Ok("ä b"));
        }
        for (file, why) in [
            (&b""[..], "empty"),
            (b"\xEF\xBB\xBF\r\n", "empty"),
            (b"a\n\nb", "several lines"),
            (b"a \n", "white space"),
            (b"\xFF\xFEa\0", "UTF-16"),
            (b"a\0b\0", "UTF-16"),
            (b"\xE4", "not UTF-8"),
            (&[b'a'; MAX_PASSPHRASE_BYTES + 1], "bytes"),
        ] {
            assert!(passphrase(file).unwrap_err().contains(why), "{why}");
        }
    }
}
