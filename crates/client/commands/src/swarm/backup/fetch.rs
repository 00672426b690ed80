//! Reads a backup from a bucket, or the newest one of a directory.

use api_types::backup::S3;
use api_types::volume_backup::Target;
use backup::{Chosen, DestinationClient, DestinationError, STATE_ENDING, STATE_FOLDER};
use client::{Error, Result};
use std::path::Path;

/// The end of a backup's name. In a bucket, only this tells a file from a folder.
const ENDING: &str = ".age";

fn failed(error: impl ToString) -> Error {
    Error::Failed(error.to_string())
}

/// A backup that was read.
#[derive(Debug, PartialEq)]
pub(super) struct Fetched {
    /// Its full name.
    pub(super) name: String,
    pub(super) bytes: Vec<u8>,
    /// See [`backup::Chosen::future`].
    pub(super) future: Option<String>,
    /// The destination that has this backup, if the backup is a state that was saved beside the backups of volumes.
    pub(super) target: Option<Target>,
}

/// Which of a destination's backups is wanted.
#[derive(Clone, Copy, Default)]
pub(super) struct Wanted {
    /// Whether only backups that are encrypted with age count. Otherwise they count only if the destination has no states
    /// from `backup set`.
    pub(super) with_age: bool,
    /// The latest Unix time.
    pub(super) until: Option<i64>,
}

/// The destination and the path below it, if `source` names a state in its folder.
fn split_state(source: &str) -> Option<(&str, String)> {
    let (folder, file) = source.rsplit_once('/')?;
    let destination = folder.strip_suffix(STATE_FOLDER)?.strip_suffix('/')?;
    (file.ends_with(STATE_ENDING)).then(|| (destination, format!("{STATE_FOLDER}/{file}")))
}

/// Returns the backup, or `None` if `source` is a file outside any destination.
pub(super) async fn fetch(
    source: &Path,
    s3: Option<S3>,
    wanted: Wanted,
) -> Result<Option<Fetched>> {
    let in_bucket = source.to_string_lossy().starts_with("s3://");
    let text = match in_bucket {
        true => source.display().to_string(),
        false if s3.is_some() => {
            return Err(Error::usage(
                "--s3-endpoint applies only to s3://BUCKET/FOLDER",
            ));
        }
        false => std::path::absolute(source)
            .map_err(failed)?
            .display()
            .to_string(),
    };
    let in_folder = text
        .strip_prefix("s3://")
        .and_then(|it| it.rsplit_once('/'));
    let (folder, named) = match (split_state(&text), in_folder) {
        (Some((destination, path)), _) => (destination.to_owned(), Some(path)),
        (_, Some((folder, file))) if file.ends_with(ENDING) => {
            (format!("s3://{folder}"), Some(file.to_owned()))
        }
        _ if in_bucket => (text.trim_end_matches('/').to_owned(), None),
        _ if source.is_dir() => (text, None),
        _ => return Ok(None),
    };
    let settings = s3.as_ref().map(super::s3::settings);
    let destination = DestinationClient::new(&folder, settings);
    let destination = destination.map_err(|error| Error::usage(error.to_string()))?;
    let destination = destination.patient();
    let chosen = match named {
        Some(name) => Some(Chosen { name, future: None }),
        None => newest(&destination, wanted).await.map_err(failed)?,
    };
    let Chosen { name, future } = chosen.ok_or_else(|| {
        failed(match wanted.with_age {
            true => format!(
                "{folder} has no scheduled backup for a key of age: name the destination of its schedule, or a file; after 'backup set', use --passphrase-file"
            ),
            false => format!(
                "{folder} has no backup of a swarm's state: name the destination of 'backup set' or of the schedule, or a file"
            ),
        })
    })?;
    let target = name.ends_with(STATE_ENDING).then(|| Target {
        destination: folder.clone(),
        s3,
        ..Target::default()
    });
    let bytes = destination.read(&name, backup::MAX_BYTES).await;
    let name = format!("{}/{name}", folder.trim_end_matches('/'));
    match bytes.map_err(failed)? {
        Some(bytes) => Ok(Some(Fetched {
            name,
            bytes,
            future,
            target,
        })),
        None => Err(failed(format!("{name} does not exist"))),
    }
}

async fn newest(
    destination: &DestinationClient,
    wanted: Wanted,
) -> std::result::Result<Option<Chosen>, DestinationError> {
    let mut files = Vec::new();
    if !wanted.with_age {
        files = destination.states().await?;
    }
    if files.is_empty() {
        files = destination.scheduled_backups().await?;
    }
    backup::choose(
        &files,
        api_types::Timestamp::now().unix_seconds(),
        wanted.until,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_directory_means_its_newest_backup_unless_it_has_several_swarms() {
        let dir = tempfile::tempdir().unwrap();
        let add = |swarm: &str, time: u8| {
            let name = backup::file_name(swarm, time.into());
            std::fs::write(dir.path().join(&name), [time]).unwrap();
            name
        };
        let fetch = async |path: &Path| fetch(path, None, Wanted::default()).await;
        let refusal = async || fetch(dir.path()).await.unwrap_err().to_string();
        assert!(refusal().await.contains("has no backup of a swarm"));
        let (newest, _) = (add("a", 2), add("a", 1));
        let Fetched { name, bytes, .. } = fetch(dir.path()).await.unwrap().unwrap();
        assert!(name.ends_with(&newest) && bytes == [2]);
        assert_eq!(fetch(Path::new(&name)).await.unwrap(), None);
        let (other, refusal) = (add("b", 1), refusal().await);
        assert!(refusal.contains(&newest) && refusal.contains(&other));

        let state = ".state/starling-a-19700101T000000Z.state";
        std::fs::create_dir(dir.path().join(STATE_FOLDER)).unwrap();
        std::fs::write(dir.path().join(state), [3]).unwrap();
        for source in [dir.path(), &dir.path().join(state)] {
            let Fetched { bytes, target, .. } = fetch(source).await.unwrap().unwrap();
            assert_eq!(
                (bytes, Path::new(&target.unwrap().destination)),
                (vec![3], dir.path())
            );
        }
    }
}
