//! Opens a destination, which is the folder that has the repositories of volumes, and derives its key from the passphrase.

use crate::repository_key::{KeyFile, SALT_BYTES, random, stretch};
use crate::{DestinationClient, DestinationError, file_id};
use futures_util::future::BoxFuture;
use model::volume::backup::{Access, Destination, Location};

/// The file with the destination's salt. It lets hosts derive the same keys even before the destination has a repository.
/// It also shows that a host sees the directory for which the destination was set.
pub(crate) const SALT_FILE: &str = ".salt";
/// The bytes of the largest key file that is read. Ours have up to 600.
pub(crate) const MAX_KEY_FILE_BYTES: usize = 16 << 10;
/// The most key files of one repository on which a passphrase is tried, because each try takes a while. A repository has
/// two while the passphrase is being changed.
const MAX_TRIED: usize = 8;
/// The directory of ext4 that only root can read.
const LOST_AND_FOUND: &str = "lost+found";

type Result<T> = std::result::Result<T, DestinationError>;

/// Probes a location and derives its key. If it has repositories, the passphrase must be theirs.
///
/// # Errors
/// If the location cannot be used, or the passphrase is wrong.
pub fn open_destination(
    location: Location,
    passphrase: &str,
) -> BoxFuture<'static, Result<Destination>> {
    let passphrase = passphrase.to_owned();
    Box::pin(async move {
        if passphrase.is_empty() {
            return Err(DestinationError("the passphrase is empty".into()));
        }
        let client = DestinationClient::at(&location)?;
        let id = format!("{:x}", backoff::random());
        let keeps_versions = client.probe_for_volumes(&id).await?;
        let destination = match first_keys(&client).await? {
            Some((name, files)) => {
                let open = move || {
                    files
                        .into_iter()
                        .take(MAX_TRIED)
                        .find_map(|(_, file)| file.open(&passphrase))
                };
                isolation::plain::spawn_blocking(open).await?.ok_or_else(|| DestinationError(format!(
                "the passphrase does not open the repository {name} in {}: use the passphrase of these backups, or another destination",
                location.destination
        )))?
            }
            None => {
                let salt = shared_salt(&client).await?;
                let derive = move || {
                    Some(Destination {
                        key: stretch(&passphrase, &salt)?,
                        salt,
                        ..Destination::default()
                    })
                };
                isolation::plain::spawn_blocking(derive)
                    .await?
                    .ok_or_else(|| DestinationError("cannot derive a key".into()))?
            }
        };
        if !has_salt(&client, &destination.salt).await? {
            client.write(SALT_FILE, destination.salt.clone()).await?;
        }
        Ok(Destination {
            location,
            keeps_versions,
            ..destination
        })
    })
}

/// Checks that a directory is the one for which the destination was set. Otherwise backups would stay on the volume's own host.
///
/// # Errors
/// If it is another one, or cannot be read.
pub async fn check_shared(client: &DestinationClient, access: &Access) -> Result<()> {
    let salt = KeyFile::parse(&access.key_file).unwrap_or_default().salt;
    crate::passphrase::refuse_former(client, &salt).await?;
    if access.location.s3.is_some() || has_salt(client, &salt).await? {
        return Ok(());
    }
    Err(DestinationError(format!(
        "{} on this host is not the directory for which the destination was set, because it lacks that one's file {SALT_FILE}: mount the same share on every host, or run 'starling backup set' again if the directory was emptied",
        access.location.destination
    )))
}

/// Whether this is the destination with this salt, or a copy of it.
///
/// # Errors
/// If it cannot be read.
pub async fn has_salt(client: &DestinationClient, salt: &[u8]) -> Result<bool> {
    let stored = client.read(SALT_FILE, MAX_KEY_FILE_BYTES).await?;
    Ok(stored.is_some_and(|it| it == salt))
}

/// The names of the repositories at a location, in order.
///
/// # Errors
/// If they cannot be listed.
pub fn repositories(location: &Location) -> BoxFuture<'static, Result<Vec<String>>> {
    let client = DestinationClient::at(location);
    Box::pin(async move {
        let (client, mut names) = (client?.patient(), Vec::new());
        for name in folders(&client).await? {
            let mut files = client.files(&format!("{name}/config")).await?;
            if files.is_empty() {
                // A repository with backups but without a `config` is damaged, and must not be taken for absent.
                files = client.files(&format!("{name}/snapshots")).await?;
            }
            names.extend(files.first().map(|_| name));
        }
        Ok(names)
    })
}

pub(crate) async fn folders(client: &DestinationClient) -> Result<Vec<String>> {
    let mut names = client.folders().await?;
    names.retain(|name| name != LOST_AND_FOUND);
    names.sort();
    Ok(names)
}

/// The intact key files of ours in a repository, with their paths.
pub(crate) async fn key_files(
    client: &DestinationClient,
    name: &str,
) -> Result<Vec<(String, KeyFile)>> {
    let mut found = Vec::new();
    for (path, size) in client.files(&format!("{name}/keys")).await? {
        if size <= MAX_KEY_FILE_BYTES as u64 {
            let file = client.read(&path, MAX_KEY_FILE_BYTES).await?;
            let file = file.filter(|file| path.ends_with(&file_id(file)));
            found.extend(
                file.and_then(|file| KeyFile::parse(&file))
                    .map(|file| (path, file)),
            );
        }
    }
    Ok(found)
}

/// The name and the key files of the first repository that has key files of ours.
async fn first_keys(
    client: &DestinationClient,
) -> Result<Option<(String, Vec<(String, KeyFile)>)>> {
    for name in folders(client).await? {
        let files = key_files(client, &name).await?;
        if !files.is_empty() {
            return Ok(Some((name, files)));
        }
    }
    Ok(None)
}

async fn shared_salt(client: &DestinationClient) -> Result<Vec<u8>> {
    let stored = client.read(SALT_FILE, SALT_BYTES).await?;
    if let Some(salt) = stored.filter(|salt| salt.len() == SALT_BYTES) {
        return Ok(salt);
    }
    let salt = random::<SALT_BYTES>();
    let salt = salt.ok_or_else(|| DestinationError("the kernel gives no random bytes".into()))?;
    client.write(SALT_FILE, salt.to_vec()).await?;
    Ok(salt.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repository_access;

    fn location(path: &std::path::Path) -> Location {
        Location {
            destination: path.display().to_string(),
            s3: None,
        }
    }

    #[tokio::test]
    async fn a_destination_with_repositories_opens_only_with_their_passphrase() {
        let dir = tempfile::tempdir().unwrap();
        let open = |passphrase| open_destination(location(dir.path()), passphrase);
        let first = open("right").await.unwrap();
        assert_eq!(open("other").await.unwrap().salt, first.salt);

        let client = DestinationClient::at(&first.location).unwrap();
        let key_file = repository_access(&first, "data").key_file;
        client.create_folder("data").await.unwrap();
        let name = format!("data/keys/{}", file_id(&key_file));
        client.write(&name, key_file).await.unwrap();
        assert!(repositories(&first.location).await.unwrap().is_empty());
        for file in ["data/config", "data/snapshots/one"] {
            client.write(file, vec![1]).await.unwrap();
            assert_eq!(repositories(&first.location).await.unwrap(), ["data"]);
            client.remove(file).await.unwrap();
        }

        client.remove(SALT_FILE).await.unwrap();
        let access = repository_access(&first, "data");
        check_shared(&client, &access).await.unwrap_err();
        assert_eq!(open("right").await.unwrap(), first);
        check_shared(&client, &access).await.unwrap();
        let error = open("other").await.unwrap_err().0;
        assert!(
            error.contains("does not open the repository data"),
            "{error}"
        );
    }

    #[tokio::test]
    async fn a_missing_directory_is_neither_created_nor_empty() {
        let dir = tempfile::tempdir().unwrap();
        let missing = location(&dir.path().join("share"));
        open_destination(missing.clone(), "right")
            .await
            .unwrap_err();
        repositories(&missing).await.unwrap_err();
        let client = DestinationClient::at(&missing).unwrap();
        client.files("data/config").await.unwrap_err();
        client.create_folder("data").await.unwrap_err();
        client.write("one", vec![1]).await.unwrap_err();
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    }

    /// Stored repositories depend on these bytes.
    #[test]
    fn the_derivation_of_keys_stays_the_same() {
        let destination = Destination {
            key: stretch("right", &[7; SALT_BYTES]).unwrap(),
            ..Destination::default()
        };
        let master = |name| file_id(&repository_access(&destination, name).master_key.0);
        assert_eq!(
            master("data"),
            "95fdead329213ab145de1474e48982a73384fbeb2cdf79c8ac26613268fc1222"
        );
        assert_ne!(master("data"), master("other"));
    }
}
