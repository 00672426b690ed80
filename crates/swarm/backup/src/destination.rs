//! Where scheduled backups are stored: a directory or a folder of an S3 bucket.

mod tree;

pub use tree::FileList;

use crate::s3::{S3Folder, S3Settings};
use crate::{Archive, BackupFile, Lock, retention};
use model::volume::backup::{Location, Traffic};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;

/// The start of the name of the file that tests a destination. The cluster's ID follows.
const PROBE: &str = "starling-probe-";

/// A directory or a folder of a bucket.
pub struct DestinationClient(Kind);

enum Kind {
    Directory(PathBuf),
    S3(Box<S3Folder>),
}

/// Why a destination cannot be used. It never contains credentials.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct DestinationError(pub(crate) String);

type Result<T> = std::result::Result<T, DestinationError>;

impl From<tokio::task::JoinError> for DestinationError {
    fn from(error: tokio::task::JoinError) -> Self {
        DestinationError(isolation::Unfinished::from(error).to_string())
    }
}

async fn on_disk<T: Send + 'static>(
    verb: &'static str,
    path: PathBuf,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let failed = move |path: &Path, error| {
        DestinationError(format!("cannot {verb} {}: {error}", path.display()))
    };
    isolation::plain::spawn_blocking(move || work(&path).map_err(|error| failed(&path, error)))
        .await?
}

impl DestinationClient {
    /// The destination `/DIRECTORY` or `s3://BUCKET/FOLDER`. Nothing is contacted yet.
    ///
    /// # Errors
    /// If it is neither, or the settings do not fit it.
    pub fn new(location: &str, s3: Option<S3Settings<'_>>) -> Result<DestinationClient> {
        let text = match (location.strip_prefix("s3://"), s3) {
            (Some(path), Some(s3)) => {
                return Ok(DestinationClient(Kind::S3(Box::new(S3Folder::new(
                    path, &s3,
                )?))));
            }
            (Some(_), None) => "a bucket needs --s3-endpoint and credentials",
            (None, _) if !location.starts_with('/') => {
                "the destination must be an absolute directory on the managers, or s3://BUCKET/FOLDER"
            }
            (None, Some(_)) => "the settings for S3 do not apply to a directory",
            (None, None) => return Ok(DestinationClient(Kind::Directory(location.into()))),
        };
        Err(DestinationError(text.into()))
    }

    /// The destination of volumes' backups.
    ///
    /// # Errors
    /// As [`DestinationClient::new`].
    pub fn at(location: &Location) -> Result<DestinationClient> {
        let s3 = location.s3.as_ref().map(S3Settings::from);
        DestinationClient::new(&location.destination, s3)
    }

    /// Makes the client repeat failed requests for minutes, also after a lost connection. It is for work that is costly to
    /// begin again.
    pub fn patient(mut self) -> DestinationClient {
        if let Kind::S3(folder) = &mut self.0 {
            folder.retries.is_patient = true;
        }
        self
    }

    /// What this client has asked of a bucket so far. A directory charges for nothing.
    pub fn traffic(&self) -> Traffic {
        match &self.0 {
            Kind::S3(folder) => Traffic {
                requests: folder.requests.load(Relaxed),
                downloaded: folder.downloaded.load(Relaxed),
            },
            Kind::Directory(_) => Traffic::default(),
        }
    }

    /// The backups that a schedule has encrypted with age, oldest first.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub async fn scheduled_backups(&self) -> Result<Vec<BackupFile>> {
        let names = self.list(retention::START).await?.into_iter();
        let files = names.map(|name| (name, 0));
        Ok(BackupFile::among(files, "", retention::ENDING))
    }

    /// Writes, reads, lists and deletes a small file, as a backup of the state will. It also writes an empty one.
    ///
    /// # Errors
    /// If one of these fails.
    pub async fn probe(&self, cluster: &str) -> Result<()> {
        self.probe_for(cluster, false).await
    }

    /// Tries every kind of request that the repositories of volumes need. Returns whether it keeps versions.
    pub(crate) async fn probe_for_volumes(&self, id: &str) -> Result<bool> {
        self.probe_for(id, true).await?;
        match &self.0 {
            Kind::S3(folder) => folder.probe_repository(id).await,
            Kind::Directory(_) => Ok(false),
        }
    }

    /// With `has_volumes`, it also tries the other requests that their restore needs.
    async fn probe_for(&self, cluster: &str, has_volumes: bool) -> Result<()> {
        // It is not created, because a share that is not mounted looks the same.
        if let Kind::Directory(directory) = &self.0
            && !on_disk("find", directory.clone(), disk::exists).await?
        {
            let directory = directory.display();
            return Err(DestinationError(format!(
                "the directory {directory} does not exist: create it, or mount the share there"
            )));
        }
        let name = format!("{PROBE}{cluster}");
        self.put(&name, name.clone().into_bytes()).await?;
        // Holds and records of restores are empty files, which a server or a proxy may treat differently.
        let empty = format!("{name}-empty");
        let takes_empty = async {
            self.put(&empty, Vec::new()).await?;
            self.delete(&empty).await
        };
        let takes_empty = takes_empty.await;
        let (read, listed) = (self.get(&name, name.len()).await, self.list(PROBE).await);
        let restores = match has_volumes {
            true => self.serves_restores(&name).await,
            false => Ok(true),
        };
        self.delete(&name).await?;
        takes_empty?;
        match read? == name.as_bytes() && listed?.contains(&name) && restores? {
            true => Ok(()),
            false => Err(DestinationError(
                "the destination does not return what was stored in it".into(),
            )),
        }
    }

    /// Reads a part of the probe `name`, a range beyond its end, a missing file, and its size.
    async fn serves_restores(&self, name: &str) -> Result<bool> {
        let content = name.as_bytes();
        let is = |read: Option<Vec<u8>>, part: &[u8]| read.as_deref() == Some(part);
        Ok(is(self.read_range(name, 3, 5).await?, &content[3..8])
            && is(self.read_range(name, 0, 2 * name.len()).await?, content)
            && self.read(&format!("{name}-absent"), 1).await?.is_none()
            && self.files(name).await? == [(name.to_owned(), name.len() as u64)])
    }

    /// Encrypts and stores an archive, then reads it back, decrypts it and verifies it.
    ///
    /// # Errors
    /// If one of these fails. A file that came back different is deleted, so that it never counts as a backup.
    pub async fn store(&self, name: &str, mut lock: Lock, archive: Vec<u8>) -> Result<()> {
        let key = lock.add_temporary_key();
        let file = isolation::plain::spawn_blocking(move || lock.encrypt(&archive)).await?;
        let size = file.len();
        self.put(name, file).await?;
        let read = self.get(name, size).await?;
        // The key exists only for this file, so a file that it opens is the one that was written.
        let verify = move || {
            let archive = key.decrypt(&read);
            archive.is_ok_and(|archive| Archive::decode(&archive).is_ok())
        };
        if isolation::plain::spawn_blocking(verify).await? {
            return Ok(());
        }
        let text = match self.delete(name).await {
            Ok(()) => format!("{name} was damaged when it was read back, and was deleted"),
            Err(error) => format!("{name} was damaged when it was read back; {error}"),
        };
        Err(DestinationError(text))
    }

    /// Deletes the cluster's oldest scheduled backups, so that `keep` remain with `verified` among them.
    ///
    /// # Errors
    /// If they cannot be listed or deleted.
    pub async fn prune(&self, cluster: &str, verified: &str, keep: usize) -> Result<()> {
        let names = self.list(&retention::prefix(cluster)).await?;
        for name in retention::expired(cluster, names, verified, keep) {
            self.delete(&name).await?;
        }
        Ok(())
    }

    async fn put(&self, name: &str, bytes: Vec<u8>) -> Result<()> {
        match &self.0 {
            Kind::S3(folder) => folder.put(name, bytes).await.map(drop),
            // A missing directory is not created: it may be on a file system that is not mounted.
            Kind::Directory(dir) => {
                let write = move |path: &Path| disk::replace(path, disk::PRIVATE).write(bytes);
                on_disk("write", dir.join(name), write).await
            }
        }
    }

    async fn get(&self, name: &str, size: usize) -> Result<Vec<u8>> {
        match &self.0 {
            Kind::S3(folder) => folder.get(name, size).await,
            Kind::Directory(dir) => on_disk("read", dir.join(name), |it| std::fs::read(it)).await,
        }
    }

    async fn delete(&self, name: &str) -> Result<()> {
        match &self.0 {
            Kind::S3(folder) => folder.delete(name).await.map(drop),
            Kind::Directory(dir) => {
                on_disk("delete", dir.join(name), |it| std::fs::remove_file(it)).await
            }
        }
    }

    /// The names that begin with `prefix`, and perhaps others.
    async fn list(&self, prefix: &str) -> Result<Vec<String>> {
        match &self.0 {
            Kind::S3(folder) => folder.list(prefix).await,
            Kind::Directory(dir) => {
                let names = |dir: &Path| {
                    let entries = std::fs::read_dir(dir)?;
                    entries
                        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
                        .collect()
                };
                on_disk("list", dir.clone(), names).await
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Header;
    use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    /// A server that answers each request with its last upload, less the last byte, and reports the requests' methods.
    async fn lossy_server(listener: TcpListener, methods: std::sync::mpsc::Sender<String>) {
        let mut stored = Vec::new();
        loop {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                assert_ne!(stream.read_line(&mut head).await.unwrap(), 0);
            }
            methods
                .send(head.split(' ').next().unwrap().into())
                .unwrap();
            if let Some(length) = head
                .lines()
                .find_map(|l| l.strip_prefix("content-length: "))
            {
                stored.resize(length.parse().unwrap(), 0);
                stream.read_exact(&mut stored).await.unwrap();
                stored.pop();
            }
            let answer = [b"HTTP/1.0 200 OK\r\n\r\n", &stored[..]].concat();
            stream.write_all(&answer).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_backup_that_comes_back_damaged_fails_and_is_deleted() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let (methods, seen) = std::sync::mpsc::channel();
        tokio::spawn(lossy_server(listener, methods));
        let s3 = S3Settings {
            endpoint: &endpoint,
            region: "here",
            ca_pem: "",
            access_key: "a",
            secret_key: "b",
        };
        let destination = DestinationClient::new("s3://bucket", Some(s3)).unwrap();
        let recipient = age::x25519::Identity::generate().to_public().to_string();
        let lock = Lock::recipients(&[recipient]).unwrap();
        let (header, state) = (Header::default(), b"state");
        let stored = destination.store("one", lock, Archive { header, state }.encode());
        let error = stored.await.unwrap_err().to_string();
        assert!(error.contains("damaged when it was read back"), "{error}");
        assert_eq!(Vec::from_iter(seen.try_iter()), ["PUT", "GET", "DELETE"]);
    }
}
