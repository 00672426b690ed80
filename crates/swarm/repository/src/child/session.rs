//! What the threads of the child share: the repository's files, the socket to the daemon, and the function that ends the process.
//!
//! rustic_core logs some errors and continues, and loses the cause of others between its threads. So whichever thread
//! meets a failure ends the process, through [`Session::end`].

use super::lock::{self, Held};
use super::{damage, spawn_thread};
use crate::protocol::{self, GRACE, MESSAGE, Message};
use crate::{Error, ErrorKind, Inventory, Result};
use backup::{DestinationClient, FileList, RepositoryKey, file_id};
use model::volume::backup::{Access, Progress};
use rustic_core::Id;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, RwLock};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};

/// The pause between two reports of progress.
const PROGRESS_PERIOD: Duration = Duration::from_millis(250);
/// The threads that drive the network connections. Two can encrypt more than a fast link carries.
const NETWORK_THREADS: usize = 2;
/// The most characters of an error's text, which may quote long names of files.
const MAX_ERROR_CHARS: usize = 1000;
/// The bytes of the longest name of a repository, which is that of a directory.
const MAX_NAME_BYTES: usize = 255;
/// The bytes of the largest snapshot or lock, also once it is decompressed. Most of it is the volume's labels.
pub(super) const MAX_JSON_BYTES: usize = 4 << 20;
/// The first byte of a decrypted snapshot, lock or index, if its JSON is compressed.
pub(super) const COMPRESSED: u8 = 2;

/// The folders that need not be listed, and their files.
#[derive(Default)]
struct KnownFiles {
    folders: Vec<&'static str>,
    files: Vec<(String, u64)>,
}

pub(super) struct Session {
    pub(super) access: Access,
    pub(super) key: RepositoryKey,
    pub(super) destination: DestinationClient,
    pub(super) runtime: Runtime,
    pub(super) socket: UnixStream,
    /// The fields of [`Progress`].
    pub(super) bytes: AtomicU64,
    pub(super) total: AtomicU64,
    pub(super) steps: AtomicU64,
    /// Whether the work is a check, whose failure is recorded.
    pub(super) is_checking: AtomicBool,
    /// The packs that this process has found changed.
    pub(super) changed_packs: Mutex<BTreeSet<Id>>,
    /// The first error that was noted without ending the work, such as damage that a backup has found.
    pub(super) noted: Mutex<Option<Error>>,
    /// Each change to the repository holds this for reading. [`Session::end`] takes it for writing, so that no change
    /// arrives after the repository's lock was removed.
    pub(super) changing: RwLock<()>,
    pub(super) held: Mutex<Option<Held>>,
    known: Mutex<KnownFiles>,
    sending: Mutex<()>,
    ending: Mutex<()>,
}

impl Session {
    /// Creates the session and starts its threads. From now on, the process ends when the daemon closes the socket, and at
    /// SIGTERM.
    pub(super) fn start(
        socket: &UnixStream,
        access: Access,
        is_patient: bool,
    ) -> Result<&'static Session> {
        let name = access.name.as_str();
        if matches!(name, "" | "." | "..") || name.contains('/') || name.len() > MAX_NAME_BYTES {
            return Err(Error::other("the name of the repository is invalid"));
        }
        let key = RepositoryKey::new(&access.master_key.0);
        let mut runtime = Builder::new_multi_thread();
        let runtime = runtime.worker_threads(NETWORK_THREADS).enable_all().build();
        let runtime = runtime.map_err(Error::other)?;
        let mut terminate = {
            let _entered = runtime.enter();
            // restic sends SIGHUP to see whether the holder of a lock is alive, so that signal must not end the process.
            // The handler stays installed after this value is dropped.
            drop(signal(SignalKind::hangup()).map_err(Error::other)?);
            signal(SignalKind::terminate()).map_err(Error::other)?
        };
        let destination = DestinationClient::at(&access.location)?;
        let session: &'static Session = Box::leak(Box::new(Session {
            key: key.ok_or_else(|| Error::other("the key of the repository is invalid"))?,
            destination: if is_patient {
                destination.patient()
            } else {
                destination
            },
            access,
            runtime,
            socket: socket.try_clone().map_err(Error::other)?,
            bytes: AtomicU64::new(0),
            total: AtomicU64::new(0),
            steps: AtomicU64::new(0),
            is_checking: AtomicBool::new(false),
            changed_packs: Mutex::default(),
            noted: Mutex::new(None),
            changing: RwLock::new(()),
            held: Mutex::new(None),
            known: Mutex::default(),
            sending: Mutex::new(()),
            ending: Mutex::new(()),
        }));
        spawn_thread(move || {
            session.runtime.block_on(terminate.recv());
            session.fail(Error::other("the repository's process was told to stop"));
        })?;
        spawn_thread(move || {
            let mut closed = [PollFd::new(&session.socket, PollFlags::RDHUP)];
            while poll(&mut closed, None) == Err(Errno::INTR) {}
            session.fail(Error::other("the work was cancelled"));
        })?;
        spawn_thread(move || {
            let mut reported = Progress::default();
            loop {
                std::thread::sleep(PROGRESS_PERIOD);
                let progress = session.progress();
                if std::mem::replace(&mut reported, progress) != progress {
                    session.tell(&Message::Progress(progress));
                }
            }
        })?;
        Ok(session)
    }

    /// Reports the outcome, lets changes in progress finish, removes the lock and exits. Only the first caller counts.
    pub(super) fn end(&self, mut outcome: Result<Inventory>) -> ! {
        let _first = isolation::lock(&self.ending);
        if let Err(error) = &mut outcome {
            if error.kind == ErrorKind::Damaged && self.is_checking.load(Relaxed) {
                // This write may fail, because a check needs no right to write. The caller of the check records the failure too.
                let _ = self.write(damage::FAILED_CHECK, Vec::new());
            }
            let text = String::from_iter(error.text.chars().take(MAX_ERROR_CHARS));
            error.text = notation::text::printable(&text);
        }
        let code = i32::from(outcome.is_err());
        self.tell(&Message::Progress(self.progress()));
        self.tell(&Message::Outcome(Box::new(outcome)));
        // The process exits after `GRACE` even if its lock is not removed yet. The next process on this host sees that the
        // holder is gone, and does not wait for the lock.
        let _ = spawn_thread(move || {
            std::thread::sleep(GRACE);
            std::process::exit(code)
        });
        let _no_changes = isolation::write_lock(&self.changing);
        lock::release(self);
        std::process::exit(code)
    }

    pub(super) fn fail(&self, error: Error) -> ! {
        self.end(Err(error))
    }

    pub(super) fn or_fail<T>(&self, result: Result<T>) -> T {
        result.unwrap_or_else(|error| self.fail(error))
    }

    fn progress(&self) -> Progress {
        Progress {
            bytes: self.bytes.load(Relaxed),
            total: self.total.load(Relaxed),
            steps: self.steps.load(Relaxed),
        }
    }

    pub(super) fn step(&self) {
        self.steps.fetch_add(1, Relaxed);
    }

    pub(super) fn expect(&self, bytes: u64) {
        self.total.store(bytes, Relaxed);
    }

    pub(super) fn advance(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Relaxed);
    }

    pub(super) fn note(&self, fault: Error) {
        isolation::lock(&self.noted).get_or_insert(fault);
    }

    /// Sends a message to the daemon. A failure is ignored, because another thread ends the process when the daemon has gone.
    pub(super) fn tell(&self, message: &Message) {
        let _ = self.send(MESSAGE, &serde_json::to_vec(message).unwrap_or_default());
    }

    pub(super) fn send(&self, kind: u8, content: &[u8]) -> io::Result<()> {
        let _whole = isolation::lock(&self.sending);
        (&self.socket).write_all(&protocol::frame(kind, content))
    }

    /// The name in the destination of a file of the repository.
    pub(super) fn path(&self, file: &str) -> String {
        format!("{}/{file}", self.access.name)
    }

    /// The repository as the user gives it to restic.
    pub(super) fn place(&self) -> String {
        let parent = self.access.location.destination.trim_end_matches('/');
        format!("{parent}/{}", self.access.name)
    }

    pub(super) fn damaged(&self, what: &str) -> Error {
        let text = format!(
            "the repository {} is damaged: {what}; run 'starling volume backup verify --repair {}'",
            self.place(),
            self.access.name
        );
        Error::new(ErrorKind::Damaged, text)
    }

    /// The files at or below a name in the repository, with their sizes.
    pub(super) fn list(&self, name: &str) -> Result<Vec<(String, u64)>> {
        let known = isolation::lock(&self.known);
        if known.folders.contains(&name) {
            let is_in_it = |it: &&(String, u64)| it.0.split('/').next() == Some(name);
            return Ok(known.files.iter().filter(is_in_it).cloned().collect());
        }
        drop(known);
        Ok(self.relative(
            self.runtime
                .block_on(self.destination.files(&self.path(name)))?,
        ))
    }

    fn relative(&self, mut files: Vec<(String, u64)>) -> Vec<(String, u64)> {
        for (file, _) in &mut files {
            file.drain(..self.access.name.len() + 1);
        }
        self.step();
        files
    }

    /// Lists the repository, and answers later lists from that. The folders are listed in no useful order, so this shows
    /// only that files exist, and not that one is lost. With `may_cut`, a list of several pages ends at the indexes.
    pub(super) fn list_at_once(&self, may_cut: bool) -> Result<FileList> {
        let until = may_cut.then_some("index/");
        let list = self.destination.repository_files(&self.access.name, until);
        let FileList { files, is_cut } = self.runtime.block_on(list)?;
        let (files, mut folders) = (self.relative(files), vec!["config", damage::FOLDER, "data"]);
        if !is_cut {
            folders.extend(["index", "keys", "snapshots"]);
        }
        self.assume(&folders, files.clone());
        Ok(FileList { files, is_cut })
    }

    /// Answers the lists of `folders` from `files`, until this process writes to one.
    pub(super) fn assume(&self, folders: &[&'static str], files: Vec<(String, u64)>) {
        let folders = folders.to_vec();
        *isolation::lock(&self.known) = KnownFiles { folders, files };
    }

    /// The files in a folder that are named by their hash.
    pub(super) fn ids(&self, folder: &str) -> Result<Vec<String>> {
        let files = self.list(folder)?;
        let names = files.iter().map(|(file, _)| base_name(file));
        Ok(names.filter(|name| is_id(name)).map(Into::into).collect())
    }

    /// Reads a file without verifying it.
    pub(super) fn read(&self, file: &str, limit: usize) -> Result<Option<Vec<u8>>> {
        let path = self.path(file);
        let bytes = self.runtime.block_on(self.destination.read(&path, limit))?;
        self.step();
        Ok(bytes)
    }

    /// Reads a file, and verifies it if its name is a hash.
    pub(super) async fn fetch(&self, file: &str, limit: usize) -> Result<Option<Vec<u8>>> {
        let bytes = self.destination.read(&self.path(file), limit).await?;
        self.step();
        match (bytes, base_name(file)) {
            (Some(bytes), id) if is_id(id) && file_id(&bytes) != id => {
                Err(self.damaged(&format!("{file} was changed or cut")))
            }
            (bytes, _) => Ok(bytes),
        }
    }

    /// Reads and decrypts a snapshot or a lock.
    pub(super) async fn fetch_json(&self, file: &str) -> Result<Option<Vec<u8>>> {
        let Some(bytes) = self.fetch(file, MAX_JSON_BYTES).await? else {
            return Ok(None);
        };
        let json = self.decrypt_json(&bytes, MAX_JSON_BYTES);
        let unreadable = || self.damaged(&format!("{file} cannot be decrypted"));
        json.ok_or_else(unreadable).map(Some)
    }

    /// The first `limit` bytes of the JSON in a file.
    pub(super) fn decrypt_json(&self, file: &[u8], limit: usize) -> Option<Vec<u8>> {
        let plain = self.key.decrypt(file)?;
        let Some((&COMPRESSED, compressed)) = plain.split_first() else {
            return Some(plain);
        };
        let (decoder, mut json) = (zstd::Decoder::with_buffer(compressed).ok()?, Vec::new());
        decoder.take(limit as u64).read_to_end(&mut json).ok()?;
        Some(json)
    }

    pub(super) fn encrypt(&self, plain: &[u8]) -> Result<Vec<u8>> {
        let encrypted = self.key.encrypt(plain);
        encrypted.ok_or_else(|| Error::other("cannot encrypt: the kernel gives no random bytes"))
    }

    /// Writes a file. The caller must hold [`Session::changing`] for reading, unless the change needs no lock on the repository.
    pub(super) fn write(&self, file: &str, bytes: Vec<u8>) -> Result<()> {
        (isolation::lock(&self.known).folders).retain(|it| !file.starts_with(it));
        let path = self.path(file);
        self.runtime
            .block_on(self.destination.write(&path, bytes))?;
        self.step();
        Ok(())
    }

    /// Deletes a file. The rule of [`Session::write`] about the lock applies here too.
    pub(super) fn remove(&self, file: &str) -> Result<()> {
        let path = self.path(file);
        self.runtime.block_on(self.destination.remove(&path))?;
        self.step();
        Ok(())
    }
}

pub(super) fn base_name(file: &str) -> &str {
    file.rsplit_once('/').map_or(file, |(_, name)| name)
}

pub(super) fn parse_id(name: &str) -> Option<Id> {
    Some(name).filter(|it| is_id(it))?.parse().ok()
}

/// Whether this is a SHA-256 in hexadecimal.
pub(super) fn is_id(name: &str) -> bool {
    name.len() == 64
        && name
            .bytes()
            .all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
}
