//! The swarm's states in the destination of volumes' backups: `.state/starling-SWARM-TIME.state`.
//!
//! A file has the line `starling-state 1`, the destination's salt, a check of the key, and the encrypted [archive](crate::Archive).
//! So the passphrase alone opens it.
//!
//! The state's key is derived from the passphrase by scrypt, with a salt of its own. It cannot be derived from a
//! repository's key or from the destination's key, because a worker may have both. A worker has the destination's key if it
//! backed up to this destination before it joined.
//!
//! Workers can write to the destination. So the encryption is symmetric and authenticated, and depends on the file's name:
//! they can neither forge a state, nor pass off an old one as new.

use crate::repository_key::{SALT_BYTES, stretch};
use crate::{
    BackupFile, DestinationClient, DestinationError, KeyError, RepositoryKey, has_salt, retention,
};
use futures_util::future::BoxFuture;
use model::volume::backup::{Destination, KeyBytes};
use ring::hmac;
use std::collections::BTreeSet;

/// The folder in the destination. No volume's name begins with a dot.
pub const STATE_FOLDER: &str = ".state";
/// The end of a state's name.
pub const STATE_ENDING: &str = ".state";
/// What the first line of every format begins with.
const MAGIC: &[u8] = b"starling-state ";
/// The rest of that line.
const FORMAT: &[u8] = b"1\n";
/// The bytes of the check of the key, which tells a wrong passphrase from a damaged file.
const CHECK_BYTES: usize = 16;
const HEAD_BYTES: usize = MAGIC.len() + FORMAT.len() + SALT_BYTES + CHECK_BYTES;
/// The number of newest states that stay. A burst of deploys displaces only these.
const KEEP_LAST: usize = 20;
/// The newest state of each of 24 hours and of 30 days stays too. Each pair has the length of a period in seconds, and the
/// number of such periods. Periods without a state do not count.
const KEEP_PERIODS: [(i64, usize); 2] = [(3600, 24), (24 * 3600, 30)];

type Result<T> = std::result::Result<T, DestinationError>;

/// The parts of a file.
struct Parts<'a> {
    salt: &'a [u8],
    check: &'a [u8],
    encrypted: &'a [u8],
}

impl Parts<'_> {
    fn of(file: &[u8]) -> Option<Parts<'_>> {
        let rest = file.strip_prefix(MAGIC)?.strip_prefix(FORMAT)?;
        let (salt, rest) = rest.split_at_checked(SALT_BYTES)?;
        let (check, encrypted) = rest.split_at_checked(CHECK_BYTES)?;
        Some(Parts {
            salt,
            check,
            encrypted,
        })
    }

    /// The state's key, if this is the file's passphrase. This blocks.
    fn key(&self, passphrase: &str) -> Option<KeyBytes> {
        derive_key(passphrase, self.salt).filter(|key| check_of(key) == self.check)
    }
}

pub(crate) fn derive_key(passphrase: &str, salt: &[u8]) -> Option<KeyBytes> {
    stretch(passphrase, &[salt, STATE_FOLDER.as_bytes()].concat())
}

fn sign(key: &KeyBytes, text: &str) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA512, &key.0), text.as_bytes())
}

fn check_of(key: &KeyBytes) -> Vec<u8> {
    sign(key, "check").as_ref()[..CHECK_BYTES].to_vec()
}

/// The key of one file, which depends on the file's name. The folder does not count, so that a copy in another folder still
/// opens.
fn file_key(key: &KeyBytes, path: &str) -> Option<RepositoryKey> {
    let name = path.rsplit('/').next()?;
    RepositoryKey::new(sign(key, &format!("file\0{name}")).as_ref())
}

fn seal(key: &KeyBytes, salt: &[u8], path: &str, archive: &[u8]) -> Option<Vec<u8>> {
    let encrypted = file_key(key, path)?.encrypt(archive)?;
    Some([MAGIC, FORMAT, salt, &check_of(key), &encrypted].concat())
}

/// Whether a file begins as a state does, in any format.
pub fn is_state(file: &[u8]) -> bool {
    file.starts_with(MAGIC)
}

/// The archive in the state with this path. This blocks.
///
/// # Errors
/// If the passphrase is wrong, or the file is not complete, unchanged and under its own name.
pub fn open_state(
    path: &str,
    file: &[u8],
    passphrase: &str,
) -> std::result::Result<Vec<u8>, KeyError> {
    let refusal = |text: &str| KeyError(text.into());
    let damaged =
        || refusal("it is incomplete, changed or renamed: choose an earlier one with --at");
    let parts =
        Parts::of(file).ok_or_else(|| match is_state(file) && file.len() >= HEAD_BYTES {
            true => refusal("it has a newer format: upgrade starling first"),
            false => damaged(),
        })?;
    let key = parts
        .key(passphrase)
        .ok_or_else(|| refusal("the passphrase is wrong"))?;
    let archive = file_key(&key, path).and_then(|key| key.decrypt(parts.encrypted));
    archive.ok_or_else(damaged)
}

/// Derives the key of the states in a destination. If it has some, the passphrase must be theirs.
///
/// # Errors
/// If they cannot be read, or the passphrase is wrong.
pub fn state_key(
    destination: &Destination,
    passphrase: &str,
) -> BoxFuture<'static, Result<KeyBytes>> {
    let (destination, passphrase) = (destination.clone(), passphrase.to_owned());
    Box::pin(async move {
        let newest = DestinationClient::at(&destination.location)?
            .newest_head()
            .await?;
        isolation::plain::spawn_blocking(move || {
            let parts = newest.as_deref().and_then(Parts::of);
            if parts.is_some_and(|parts| parts.key(&passphrase).is_none()) {
                return Err(DestinationError(format!(
                    "the passphrase does not open the states in {}: use the passphrase of these backups, or another destination",
                    destination.location.destination
                )));
            }
            let key = derive_key(&passphrase, &destination.salt);
            key.ok_or_else(|| DestinationError("cannot derive a key".into()))
        })
        .await?
    })
}

impl DestinationClient {
    /// The states of all swarms, oldest first.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub async fn states(&self) -> Result<Vec<BackupFile>> {
        let files = self.files(STATE_FOLDER).await?;
        Ok(BackupFile::among(
            files,
            &format!("{STATE_FOLDER}/"),
            STATE_ENDING,
        ))
    }

    /// The first `HEAD_BYTES` of the newest state in which they are intact.
    async fn newest_head(&self) -> Result<Option<Vec<u8>>> {
        for state in self.states().await?.iter().rev().take(KEEP_LAST) {
            let head = self.read_range(&state.name, 0, HEAD_BYTES).await?;
            if head.as_deref().and_then(Parts::of).is_some() {
                return Ok(head);
            }
        }
        Ok(None)
    }

    /// Encrypts and stores the archive of `swarm` at the Unix time `seconds`, reads it back and decrypts it. Returns its path.
    ///
    /// # Errors
    /// If one of these fails. A file that came back different is deleted, so that it never counts as a backup.
    pub async fn store_state(
        &self,
        (destination, key): (&Destination, &KeyBytes),
        (swarm, seconds): (&str, i64),
        archive: Vec<u8>,
    ) -> Result<String> {
        crate::passphrase::refuse_former(self, &destination.salt).await?;
        if destination.location.s3.is_none() && !has_salt(self, &destination.salt).await? {
            return Err(DestinationError(format!(
                "{} on this host is not the directory for which the backups were set up: mount the same share on every host, or run 'starling backup set' again if it was emptied",
                destination.location.destination
            )));
        }
        let path = format!(
            "{STATE_FOLDER}/{}{STATE_ENDING}",
            retention::stem(swarm, seconds)
        );
        let (own_key, salt, own_path) = (key.clone(), destination.salt.clone(), path.clone());
        let file =
            isolation::plain::spawn_blocking(move || seal(&own_key, &salt, &own_path, &archive))
                .await?;
        let file = file.ok_or_else(|| DestinationError("cannot encrypt the state".into()))?;
        let (size, head) = (file.len(), file[..HEAD_BYTES].to_vec());
        self.write(&path, file).await?;
        let read = self.read(&path, size).await?.unwrap_or_default();
        let key = file_key(key, &path);
        let verify = move || key?.decrypt(read.strip_prefix(head.as_slice())?).map(drop);
        if isolation::plain::spawn_blocking(verify).await?.is_some() {
            return Ok(path);
        }
        let text = match self.remove(&path).await {
            Ok(()) => format!("{path} was damaged when it was read back, and was deleted"),
            Err(error) => format!("{path} was damaged when it was read back; {error}"),
        };
        Err(DestinationError(text))
    }

    /// Encrypts the states that have the key `old` with `new` instead, oldest first. Returns the paths of those that have
    /// neither.
    pub(crate) async fn reseal_states(
        &self,
        old: &KeyBytes,
        new: &KeyBytes,
        salt: &[u8],
    ) -> Result<Vec<String>> {
        let mut others = Vec::new();
        for BackupFile { name: path, .. } in self.states().await? {
            let head = self.read_range(&path, 0, HEAD_BYTES).await?;
            if head.is_none_or(|head| {
                Parts::of(&head).is_some_and(|parts| parts.check == check_of(new))
            }) {
                continue;
            }
            let file = self
                .read(&path, crate::MAX_BYTES)
                .await?
                .unwrap_or_default();
            let (old, new, salt, name) = (old.clone(), new.clone(), salt.to_vec(), path.clone());
            let reseal = move || {
                // Anyone could have made a state with an empty key.
                let key = file_key(&old, &name).filter(|_| !old.0.is_empty())?;
                seal(
                    &new,
                    &salt,
                    &name,
                    &key.decrypt(Parts::of(&file)?.encrypted)?,
                )
            };
            match isolation::plain::spawn_blocking(reseal).await? {
                Some(file) => crate::passphrase::write_and_compare(self, &path, file).await?,
                None => others.push(path),
            }
        }
        Ok(others)
    }

    /// Deletes the swarm's states that are not kept. `verified` is the Unix time of the state that has just been stored.
    ///
    /// # Errors
    /// If they cannot be listed or deleted.
    pub async fn prune_states(&self, swarm: &str, verified: i64) -> Result<()> {
        for name in expired(self.states().await?, swarm, verified) {
            self.remove(&name).await?;
        }
        Ok(())
    }
}

/// The names of the swarm's states to delete. States that are dated after `verified` neither count nor expire, because it
/// is unknown which clock was wrong.
fn expired(mut states: Vec<BackupFile>, swarm: &str, verified: i64) -> Vec<String> {
    states.retain(|state| state.swarm == swarm && state.seconds <= verified);
    let mut kept = BTreeSet::new();
    for (period, count) in [(1, KEEP_LAST)].into_iter().chain(KEEP_PERIODS) {
        let mut times = Vec::from_iter(states.iter().rev().map(|state| state.seconds));
        times.dedup_by_key(|seconds| seconds.div_euclid(period));
        kept.extend(times.into_iter().take(count));
    }
    states.retain(|state| !kept.contains(&state.seconds));
    states.into_iter().map(|state| state.name).collect()
}

#[cfg(test)]
mod tests;
