//! The flags that encrypt and open backups. Private keys and passphrases stay in this process.

use super::fetch::{Fetched, Wanted, fetch};
use super::s3::S3Flags;
use api_types::volume_backup::Target;
use backup::{Archive, Header, Key, Lock};
use clap::Args;
use client::{Error, Result};
use console::prompt::hidden_line;
use console::session::Session;
use std::io::{IsTerminal, Read};
use std::path::{Path, PathBuf};

const OMIT_IDENTITY: &str = "it is encrypted with a passphrase: omit --identity";

/// The public keys that a backup is encrypted to.
#[derive(Debug, Clone, Default, Args)]
pub(super) struct RecipientFlags {
    /// Encrypt the file to this public key of age (age1...) instead; can be repeated
    #[arg(short, long, value_name = "KEY", requires = "output")]
    pub recipient: Vec<String>,
    /// Encrypt the file to the public keys in this file, one per line; can be repeated
    #[arg(short = 'R', long, value_name = "FILE", requires = "output")]
    pub recipients_file: Vec<PathBuf>,
}

/// A backup file and what opens it.
#[derive(Debug, Clone, Default, Args)]
pub(super) struct OpenFlags {
    /// The backup, or a directory or s3://BUCKET/FOLDER whose newest backup is taken
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// The file with the private key, as age-keygen wrote it
    #[arg(short, long, value_name = "FILE", conflicts_with = "passphrase_file")]
    pub identity: Option<PathBuf>,
    /// Read the passphrase from this file instead of asking for it
    #[arg(long, value_name = "FILE")]
    pub passphrase_file: Option<PathBuf>,
    #[command(flatten)]
    s3: S3Flags,
}

fn read(path: &Path) -> Result<Vec<u8>> {
    // The name may be a private key that was pasted instead of its file.
    if path.to_string_lossy().starts_with("AGE-SECRET-KEY-") {
        return Err(Error::usage("give the name of the key's file, not the key"));
    }
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(backup::MAX_BYTES as u64).read_to_end(&mut bytes))
        .map_err(Error::file(format!("cannot read {}", path.display())))?;
    Ok(bytes)
}

fn unusable(path: &Path, why: impl std::fmt::Display) -> Error {
    Error::Failed(format!("cannot use {}: {why}", path.display()))
}

pub(super) fn read_text(path: &Path) -> Result<String> {
    let text = client::text::decode(&read(path)?).map_err(|why| unusable(path, why))?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

async fn passphrase(session: &mut Session, file: Option<&Path>, question: &str) -> Result<String> {
    let Some(file) = file else {
        return match std::io::stdin().is_terminal() {
            true => hidden_line(session, question).await,
            false => Err(Error::usage(
                "there is no terminal to ask for the passphrase: use --passphrase-file",
            )),
        };
    };
    let text = read_text(file)?;
    let line = crate::parse::only_line(&text);
    let line = line.ok_or_else(|| unusable(file, "a passphrase must be a single line"))?;
    Ok(line.to_owned())
}

/// Reads a new passphrase from `file`, or asks for it twice.
pub(super) async fn passphrase_lock(session: &mut Session, file: Option<&Path>) -> Result<Lock> {
    let first = passphrase(session, file, "Passphrase: ").await?;
    if file.is_none()
        && !first.is_empty()
        && first != passphrase(session, None, "Passphrase again: ").await?
    {
        return Err(Error::usage("the passphrases differ"));
    }
    Lock::passphrase(first).map_err(|error| Error::usage(error.to_string()))
}

impl RecipientFlags {
    pub(super) fn is_empty(&self) -> bool {
        self.recipient.is_empty() && self.recipients_file.is_empty()
    }

    pub(super) fn lock(&self) -> Result<Lock> {
        let given = self.recipient.iter().map(|it| it.trim().to_owned());
        let mut recipients: Vec<String> = given.collect();
        for file in &self.recipients_file {
            let text = read_text(file)?;
            let found: Vec<String> = backup::recipients_in(&text).map(Into::into).collect();
            Lock::recipients(&found).map_err(|why| unusable(file, why))?;
            recipients.extend(found);
        }
        Lock::recipients(&recipients).map_err(|why| Error::usage(why.to_string()))
    }
}

/// A backup that is decrypted and verified.
pub(super) struct Opened {
    pub(super) header: Header,
    pub(super) archive: Vec<u8>,
    /// See [`Fetched::target`].
    pub(super) target: Option<Target>,
}

impl OpenFlags {
    /// Opens the backup. Of a destination, it takes the newest up to the Unix time `until`.
    pub(super) async fn open(&self, session: &mut Session, until: Option<i64>) -> Result<Opened> {
        let with_age = self.identity.is_some();
        let fetched = fetch(&self.file, self.s3.read()?, Wanted { with_age, until }).await?;
        let (path, file, target) = match fetched {
            Some(Fetched {
                name,
                bytes,
                future,
                target,
            }) => {
                session.console.line_err(format!("Using {name}"));
                if let Some(future) = future {
                    session.console.line_err(format!(
                        "WARNING: {future} was passed over, because it is dated in the future. To use it, name that file."
                    ));
                }
                (PathBuf::from(name), bytes, target)
            }
            None => (self.file.clone(), read(&self.file)?, None),
        };
        let archive = match target.is_some() || backup::is_state(&file) {
            true => self.decrypt_state(session, &path, file).await?,
            false => self.decrypt_age(session, &path, file).await?,
        };
        let header = Archive::decode(&archive)
            .map_err(|why| unusable(&path, why))?
            .header;
        Ok(Opened {
            header,
            archive,
            target,
        })
    }

    async fn decrypt_state(
        &self,
        session: &mut Session,
        path: &Path,
        file: Vec<u8>,
    ) -> Result<Vec<u8>> {
        if self.identity.is_some() {
            return Err(unusable(path, OMIT_IDENTITY));
        }
        let passphrase =
            passphrase(session, self.passphrase_file.as_deref(), "Passphrase: ").await?;
        open_state(path, file, passphrase).await
    }

    async fn decrypt_age(
        &self,
        session: &mut Session,
        path: &Path,
        file: Vec<u8>,
    ) -> Result<Vec<u8>> {
        let needs_passphrase =
            backup::needs_passphrase(&file).map_err(|why| unusable(path, why))?;
        let key = match (needs_passphrase, &self.identity) {
            (false, Some(identity)) => {
                Key::identities(&read_text(identity)?).map_err(|why| unusable(identity, why))?
            }
            (true, None) => {
                let file = self.passphrase_file.as_deref();
                Key::passphrase(passphrase(session, file, "Passphrase: ").await?)
            }
            (false, None) => {
                let why = "it is encrypted to a public key: give the private key with --identity";
                return Err(unusable(path, why));
            }
            (true, Some(_)) => return Err(unusable(path, OMIT_IDENTITY)),
        };
        let archive =
            isolation::plain::blocking::<_, Error>(move || Ok(key.decrypt(&file))).await?;
        archive.map_err(|why| unusable(path, why))
    }
}

/// Decrypts the state that was read from `path`, and returns its archive.
pub(in crate::swarm) async fn open_state(
    path: &Path,
    file: Vec<u8>,
    passphrase: String,
) -> Result<Vec<u8>> {
    let name = path.display().to_string();
    let archive = isolation::plain::blocking::<_, Error>(move || {
        // If the passphrase fails, it is tried again without the white space around it. `backup set` refuses such white
        // space, so an editor has probably added it. Only the API accepts it in a passphrase.
        let trimmed = passphrase.trim();
        Ok(match backup::open_state(&name, &file, &passphrase) {
            Err(_) if trimmed != passphrase => backup::open_state(&name, &file, trimmed),
            opened => opened,
        })
    })
    .await?;
    archive.map_err(|why| unusable(path, why))
}
