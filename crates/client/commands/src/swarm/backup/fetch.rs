//! Reads a backup from a bucket, or the newest one of a directory.

use api_types::backup::S3;
use backup::{Destination, NewestBackup, S3Settings};
use client::{Error, Result};
use std::path::Path;

/// The end of a backup's name. In a bucket, only this tells a file from a folder.
const ENDING: &str = ".age";
const NANOS_PER_SECOND: i64 = 1_000_000_000;

fn failed(error: impl ToString) -> Error {
    Error::Failed(error.to_string())
}

/// A backup that was read.
#[derive(Debug, PartialEq)]
pub(super) struct Fetched {
    /// Its full name.
    pub(super) name: String,
    pub(super) bytes: Vec<u8>,
    /// See [`backup::NewestBackup::future`].
    pub(super) future: Option<String>,
}

/// Returns the backup, or `None` if `source` is neither a directory nor in a bucket.
pub(super) async fn fetch(source: &Path, s3: Option<S3>) -> Result<Option<Fetched>> {
    let text = source.to_string_lossy();
    let (folder, named) = match text.strip_prefix("s3://").map(|it| it.rsplit_once('/')) {
        Some(Some((folder, file))) if file.ends_with(ENDING) => {
            (format!("s3://{folder}"), Some(file.to_owned()))
        }
        Some(_) => (text.trim_end_matches('/').to_owned(), None),
        None if s3.is_some() => {
            return Err(Error::usage(
                "--s3-endpoint applies only to s3://BUCKET/FOLDER",
            ));
        }
        None if !source.is_dir() => return Ok(None),
        None => {
            let absolute = std::path::absolute(source).map_err(failed)?;
            (absolute.display().to_string(), None)
        }
    };
    let settings = s3.as_ref().map(|s3| S3Settings {
        endpoint: &s3.endpoint,
        region: &s3.region,
        ca_pem: &s3.ca_cert,
        access_key: &s3.access_key,
        secret_key: &s3.secret_key.0,
    });
    let destination = Destination::new(&folder, settings);
    let destination = destination.map_err(|error| Error::usage(error.to_string()))?;
    let destination = destination.patient();
    let now = api_types::Timestamp::now().unix_nanos() / NANOS_PER_SECOND;
    let chosen = match named {
        Some(name) => Some(NewestBackup { name, future: None }),
        None => destination.newest_backup(now).await.map_err(failed)?,
    };
    let NewestBackup { name, future } = chosen.ok_or_else(|| {
        failed(format!(
            "{folder} has no scheduled backup of a swarm: name the destination of its schedule, or a file"
        ))
    })?;
    let bytes = destination.read(&name, backup::MAX_BYTES).await;
    let name = format!("{}/{name}", folder.trim_end_matches('/'));
    match bytes.map_err(failed)? {
        Some(bytes) => Ok(Some(Fetched {
            name,
            bytes,
            future,
        })),
        None => Err(failed(format!("{name} does not exist"))),
    }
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
        let refusal = async || fetch(dir.path(), None).await.unwrap_err().to_string();
        assert!(refusal().await.contains("has no scheduled backup"));
        let (newest, _) = (add("a", 2), add("a", 1));
        let Fetched { name, bytes, .. } = fetch(dir.path(), None).await.unwrap().unwrap();
        assert!(name.ends_with(&newest) && bytes == [2]);
        assert_eq!(fetch(Path::new(&name), None).await.unwrap(), None);
        let (other, refusal) = (add("b", 1), refusal().await);
        assert!(refusal.contains(&newest) && refusal.contains(&other));
    }
}
