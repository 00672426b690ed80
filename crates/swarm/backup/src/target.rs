//! The folder that has the repositories of volumes.

use crate::repository_key::{KeyFile, SALT_BYTES, random, stretch};
use crate::{Destination, DestinationError, file_id};
use futures_util::future::BoxFuture;
use model::volume::backup::{Access, Location, Target};

/// The file with the salt. With it, hosts that set a target before it has a repository still derive the same keys. It also
/// shows that a host sees the directory for which the target was set.
pub(crate) const SALT_FILE: &str = ".salt";
/// The bytes of the largest key file that is read. Ours have up to 600.
pub(crate) const MAX_KEY_FILE_BYTES: usize = 16 << 10;
/// The key files of one repository that a passphrase is tried on. It has two during a change, and each takes a while.
const MAX_TRIED: usize = 8;
/// The directory of ext4 that only root can read.
const LOST_AND_FOUND: &str = "lost+found";

type Result<T> = std::result::Result<T, DestinationError>;

/// Probes a location and derives its key. If it has repositories, the passphrase must be theirs.
///
/// # Errors
/// If the location cannot be used, or the passphrase is wrong.
pub fn open_target(location: Location, passphrase: &str) -> BoxFuture<'static, Result<Target>> {
    let passphrase = passphrase.to_owned();
    Box::pin(async move {
        if passphrase.is_empty() {
            return Err(DestinationError("the passphrase is empty".into()));
        }
        let destination = Destination::at(&location)?;
        destination
            .probe(&format!("{:x}", backoff::random()))
            .await?;
        let target = match first_keys(&destination).await? {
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
                let salt = shared_salt(&destination).await?;
                let derive = move || {
                    Some(Target {
                        key: stretch(&passphrase, &salt)?,
                        salt,
                        ..Target::default()
                    })
                };
                isolation::plain::spawn_blocking(derive)
                    .await?
                    .ok_or_else(|| DestinationError("cannot derive a key".into()))?
            }
        };
        if !has_salt(&destination, &target.salt).await? {
            destination.write(SALT_FILE, target.salt.clone()).await?;
        }
        Ok(Target { location, ..target })
    })
}

/// Checks that a directory is the one for which the target was set. Otherwise backups would stay on the volume's own host.
///
/// # Errors
/// If it is another one, or cannot be read.
pub async fn check_shared(destination: &Destination, access: &Access) -> Result<()> {
    let salt = KeyFile::parse(&access.key_file).unwrap_or_default().salt;
    crate::passphrase::refuse_former(destination, &salt).await?;
    if access.location.s3.is_some() || has_salt(destination, &salt).await? {
        return Ok(());
    }
    Err(DestinationError(format!(
        "{} on this host is not the directory for which the target was set, because it lacks that one's file {SALT_FILE}: mount the same share on every host, or run 'starling volume backup target set' again if the directory was emptied",
        access.location.destination
    )))
}

/// Whether the destination is that of the target with this salt, or a copy of it.
///
/// # Errors
/// If it cannot be read.
pub async fn has_salt(destination: &Destination, salt: &[u8]) -> Result<bool> {
    let stored = destination.read(SALT_FILE, MAX_KEY_FILE_BYTES).await?;
    Ok(stored.is_some_and(|it| it == salt))
}

/// The names of the repositories at a location, in order.
///
/// # Errors
/// If they cannot be listed.
pub fn repositories(location: &Location) -> BoxFuture<'static, Result<Vec<String>>> {
    let destination = Destination::at(location);
    Box::pin(async move {
        let (destination, mut names) = (destination?.patient(), Vec::new());
        for name in folders(&destination).await? {
            let mut files = destination.files(&format!("{name}/config")).await?;
            if files.is_empty() {
                // With backups it is damaged, which must not pass for absent.
                files = destination.files(&format!("{name}/snapshots")).await?;
            }
            names.extend(files.first().map(|_| name));
        }
        Ok(names)
    })
}

pub(crate) async fn folders(destination: &Destination) -> Result<Vec<String>> {
    let mut names = destination.folders().await?;
    names.retain(|name| name != LOST_AND_FOUND);
    names.sort();
    Ok(names)
}

/// The intact key files of ours in a repository, with their paths.
pub(crate) async fn key_files(
    destination: &Destination,
    name: &str,
) -> Result<Vec<(String, KeyFile)>> {
    let mut found = Vec::new();
    for (path, size) in destination.files(&format!("{name}/keys")).await? {
        if size <= MAX_KEY_FILE_BYTES as u64 {
            let file = destination.read(&path, MAX_KEY_FILE_BYTES).await?;
            let file = file.filter(|file| path.ends_with(&file_id(file)));
            found.extend(
                file.and_then(|file| KeyFile::parse(&file))
                    .map(|file| (path, file)),
            );
        }
    }
    Ok(found)
}

/// The first repository that has any.
async fn first_keys(destination: &Destination) -> Result<Option<(String, Vec<(String, KeyFile)>)>> {
    for name in folders(destination).await? {
        let files = key_files(destination, &name).await?;
        if !files.is_empty() {
            return Ok(Some((name, files)));
        }
    }
    Ok(None)
}

async fn shared_salt(destination: &Destination) -> Result<Vec<u8>> {
    let stored = destination.read(SALT_FILE, SALT_BYTES).await?;
    if let Some(salt) = stored.filter(|salt| salt.len() == SALT_BYTES) {
        return Ok(salt);
    }
    let salt = random::<SALT_BYTES>();
    let salt = salt.ok_or_else(|| DestinationError("the kernel gives no random bytes".into()))?;
    destination.write(SALT_FILE, salt.to_vec()).await?;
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
    async fn a_target_with_repositories_opens_only_with_their_passphrase() {
        let dir = tempfile::tempdir().unwrap();
        let open = |passphrase| open_target(location(dir.path()), passphrase);
        let first = open("right").await.unwrap();
        assert_eq!(open("other").await.unwrap().salt, first.salt);

        let destination = Destination::at(&first.location).unwrap();
        let key_file = repository_access(&first, "data").key_file;
        destination.create_folder("data").await.unwrap();
        let name = format!("data/keys/{}", file_id(&key_file));
        destination.write(&name, key_file).await.unwrap();
        assert!(repositories(&first.location).await.unwrap().is_empty());
        for file in ["data/config", "data/snapshots/one"] {
            destination.write(file, vec![1]).await.unwrap();
            assert_eq!(repositories(&first.location).await.unwrap(), ["data"]);
            destination.remove(file).await.unwrap();
        }

        destination.remove(SALT_FILE).await.unwrap();
        let access = repository_access(&first, "data");
        check_shared(&destination, &access).await.unwrap_err();
        assert_eq!(open("right").await.unwrap(), first);
        check_shared(&destination, &access).await.unwrap();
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
        open_target(missing.clone(), "right").await.unwrap_err();
        repositories(&missing).await.unwrap_err();
        let destination = Destination::at(&missing).unwrap();
        destination.files("data/config").await.unwrap_err();
        destination.create_folder("data").await.unwrap_err();
        destination.write("one", vec![1]).await.unwrap_err();
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    }

    /// Stored repositories depend on these bytes.
    #[test]
    fn the_derivation_of_keys_stays_the_same() {
        let target = Target {
            key: stretch("right", &[7; SALT_BYTES]).unwrap(),
            ..Target::default()
        };
        let master = |name| file_id(&repository_access(&target, name).master_key.0);
        assert_eq!(
            master("data"),
            "95fdead329213ab145de1474e48982a73384fbeb2cdf79c8ac26613268fc1222"
        );
        assert_ne!(master("data"), master("other"));
    }
}
