//! Changes the passphrase of a destination. The data of volumes is not written again, so the destination's key stays.
//!
//! The old passphrase and the old salt would still yield that key. So every copy of that salt is replaced: in the key
//! files, in the states and in `.salt`. The new keys follow from the new passphrase, so a change that was interrupted can
//! be repeated. Until it is complete, each file opens with either the old or the new passphrase.

use crate::opening::{MAX_KEY_FILE_BYTES, SALT_FILE, folders, key_files};
use crate::repository_key::stretch;
use crate::{
    DestinationClient, DestinationError, RepositoryKey, file_id, has_salt, repository_access,
};
use futures_util::future::BoxFuture;
use model::volume::backup::{Destination, KeyBytes};
use ring::hmac;
use std::collections::BTreeSet;

/// A folder that has only a key file, so that the destination's key is stored even if there is no repository yet.
const ROOT_FOLDER: &str = ".root";

type Result<T> = std::result::Result<T, DestinationError>;

/// A change of the passphrase that has begun: the new passphrase opens everything, and the old key files still exist. The
/// caller must store the new keys before it calls [`NewPassphrase::finish`].
pub struct NewPassphrase {
    /// The destination with its new keys.
    pub destination: Destination,
    /// The new key of the states.
    pub state_key: KeyBytes,
    old: Destination,
    old_state_key: KeyBytes,
}

/// The empty file that marks a salt as replaced.
fn mark_of(salt: &[u8]) -> String {
    format!("{SALT_FILE}-{}", file_id(salt))
}

/// Whether the destination had this salt until its passphrase was changed.
///
/// # Errors
/// If it cannot be read.
pub async fn has_former_salt(client: &DestinationClient, salt: &[u8]) -> Result<bool> {
    Ok(!client.files(&mark_of(salt)).await?.is_empty() && !has_salt(client, salt).await?)
}

/// Fails if this salt has been replaced. A file that is written with it would let the old passphrase open the destination again.
pub(crate) async fn refuse_former(client: &DestinationClient, salt: &[u8]) -> Result<()> {
    match has_former_salt(client, salt).await? {
        true => Err(DestinationError("the passphrase of the destination was changed: run 'starling backup passphrase' with the new one".into())),
        false => Ok(()),
    }
}

pub(crate) async fn write_and_compare(
    client: &DestinationClient,
    path: &str,
    file: Vec<u8>,
) -> Result<()> {
    client.write(path, file.clone()).await?;
    match client.read(path, file.len()).await? == Some(file) {
        true => Ok(()),
        false => Err(DestinationError(format!(
            "{path} was damaged when it was read back"
        ))),
    }
}

impl NewPassphrase {
    /// Derives the new salt and the new keys. This blocks. The salt is derived with scrypt too: otherwise whoever has the
    /// destination's key could use it to test guesses of the passphrase quickly.
    fn derive(
        old: Destination,
        old_state_key: KeyBytes,
        passphrase: &str,
    ) -> Option<NewPassphrase> {
        let secret = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA512, &old.key.0), b"salt");
        let salt = stretch(passphrase, secret.as_ref())?.0;
        Some(NewPassphrase {
            state_key: crate::state::derive_key(passphrase, &salt)?,
            destination: Destination {
                wrapping_key: stretch(passphrase, &salt)?,
                salt,
                ..old.clone()
            },
            old,
            old_state_key,
        })
    }

    /// Adds key files for the new passphrase, and encrypts the states with it. Backups with the old keys fail afterwards.
    ///
    /// # Errors
    /// If the location has another salt, or cannot be changed.
    pub fn begin(
        old: Destination,
        old_state_key: KeyBytes,
        passphrase: &str,
    ) -> BoxFuture<'static, Result<NewPassphrase>> {
        let passphrase = passphrase.to_owned();
        Box::pin(async move {
            let change = isolation::plain::spawn_blocking(move || {
                NewPassphrase::derive(old, old_state_key, &passphrase)
            })
            .await?;
            let change = change.ok_or_else(|| DestinationError("cannot derive a key".into()))?;
            let (old, new) = (&change.old, &change.destination);
            let client = DestinationClient::at(&old.location)?.patient();
            if !has_salt(&client, &old.salt).await? && !has_salt(&client, &new.salt).await? {
                return Err(DestinationError(match has_former_salt(&client, &old.salt).await? {
                    true => "the destination was given another new passphrase: repeat this command with that one first".into(),
                    false => format!("{} lacks the destination's file {SALT_FILE}: mount the share on this host, or set the destination again", old.location.destination),
                }));
            }
            client.create_folder(ROOT_FOLDER).await?;
            // The salt is replaced before anything is converted, so that only the same new passphrase can continue an
            // interrupted change.
            client.write(&mark_of(&old.salt), Vec::new()).await?;
            write_and_compare(&client, SALT_FILE, new.salt.clone()).await?;
            change.convert(&client, false).await?;
            Ok(change)
        })
    }

    /// Converts what was written since [`NewPassphrase::begin`], and removes the old key files. Returns the names of the
    /// repositories and states that could not be converted.
    ///
    /// # Errors
    /// If the destination cannot be changed.
    pub fn finish(self) -> BoxFuture<'static, Result<Vec<String>>> {
        Box::pin(async move {
            self.convert(
                &DestinationClient::at(&self.destination.location)?.patient(),
                true,
            )
            .await
        })
    }

    async fn convert(&self, client: &DestinationClient, removes_old: bool) -> Result<Vec<String>> {
        let mut left = Vec::new();
        for name in BTreeSet::from_iter(
            folders(client)
                .await?
                .into_iter()
                .chain([ROOT_FOLDER.into()]),
        ) {
            let [old, new] = [&self.old, &self.destination]
                .map(|destination| repository_access(destination, &name));
            let [old_path, new_path] =
                [&old, &new].map(|access| format!("{name}/keys/{}", file_id(&access.key_file)));
            let paths = Vec::from_iter(
                key_files(client, &name)
                    .await?
                    .into_iter()
                    .map(|(path, _)| path),
            );
            if !paths.contains(&new_path) {
                if name != ROOT_FOLDER
                    && !paths.contains(&old_path)
                    && !opens_config(client, &name, &new.master_key).await?
                {
                    left.extend((!paths.is_empty()).then_some(name));
                    continue;
                }
                write_and_compare(client, &new_path, new.key_file).await?;
            }
            for path in paths
                .iter()
                .filter(|path| removes_old && **path != new_path)
            {
                client.remove(path).await?;
            }
        }
        left.extend(
            client
                .reseal_states(&self.old_state_key, &self.state_key, &self.destination.salt)
                .await?,
        );
        Ok(left)
    }
}

async fn opens_config(
    client: &DestinationClient,
    name: &str,
    master_key: &KeyBytes,
) -> Result<bool> {
    let path = format!("{name}/config");
    // A server may refuse to read a missing file without saying that it is missing.
    if !client
        .files(&path)
        .await?
        .iter()
        .any(|(file, size)| *file == path && *size <= MAX_KEY_FILE_BYTES as u64)
    {
        return Ok(false);
    }
    let config = client.read(&path, MAX_KEY_FILE_BYTES).await?;
    Ok(RepositoryKey::new(&master_key.0)
        .zip(config)
        .is_some_and(|(key, config)| key.decrypt(&config).is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{check_shared, open_destination, open_state, state_key};
    use model::volume::backup::Location;

    #[tokio::test]
    async fn only_the_new_passphrase_opens_the_destination_and_an_interrupted_change_can_be_repeated()
     {
        let directory = tempfile::tempdir().unwrap();
        let location = Location {
            destination: directory.path().display().to_string(),
            s3: None,
        };
        let (client, open) = (DestinationClient::at(&location).unwrap(), |passphrase| {
            open_destination(location.clone(), passphrase)
        });
        let old = open("old").await.unwrap();
        let foreign = Destination {
            key: KeyBytes(vec![1; 64]),
            ..old.clone()
        };
        for (destination, name) in [(&old, "data"), (&foreign, "foreign")] {
            let file = repository_access(destination, name).key_file;
            client.create_folder(name).await.unwrap();
            client
                .write(&format!("{name}/keys/{}", file_id(&file)), file)
                .await
                .unwrap();
        }
        let old_key = state_key(&old, "old").await.unwrap();
        let store = async |key: &KeyBytes, time| {
            client
                .store_state((&old, key), ("swarm", time), b"state".to_vec())
                .await
        };
        let (forged, state) = (
            store(&KeyBytes::default(), 1).await.unwrap(),
            store(&old_key, 2).await.unwrap(),
        );

        let begin =
            |key: &KeyBytes, passphrase| NewPassphrase::begin(old.clone(), key.clone(), passphrase);
        drop(begin(&KeyBytes::default(), "new").await.unwrap());
        assert_eq!(key_files(&client, "data").await.unwrap().len(), 2);
        assert!(begin(&old_key, "other").await.is_err());
        let stale = [
            store(&old_key, 3).await.unwrap_err(),
            check_shared(&client, &repository_access(&old, "data"))
                .await
                .unwrap_err(),
        ];
        assert!(
            stale.iter().all(|error| error.0.contains("was changed")),
            "{stale:?}"
        );
        let change = begin(&old_key, "new").await.unwrap();
        let (new, new_key) = (change.destination.clone(), change.state_key.clone());
        assert_eq!(change.finish().await.unwrap(), ["foreign", &forged]);

        std::fs::remove_dir_all(directory.path().join("data")).unwrap();
        assert!(
            open("old").await.is_err() && new.salt != old.salt && new.has_repositories_of(&old)
        );
        assert_eq!(
            (
                state_key(&new, "new").await.unwrap(),
                open("new").await.unwrap()
            ),
            (new_key, new)
        );
        assert_eq!(key_files(&client, "foreign").await.unwrap().len(), 1);
        let file = std::fs::read(directory.path().join(&state)).unwrap();
        assert_eq!(open_state(&state, &file, "new").unwrap(), b"state");
        assert!(open_state(&state, &file, "old").is_err());
    }
}
