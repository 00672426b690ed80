//! The daemon's side of a call: starts a child process, sends it the request, and reads its progress and its outcome.

use crate::protocol::{self, DATA, DATA_BYTES, GRACE, Input, MESSAGE, Message, Request, Work};
use crate::{
    Backup, ColdFiles, Description, Error, File, Inventory, Made, OnProgress, Refreshed, Result,
    Source,
};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream;
use model::Timestamp;
use model::volume::backup::{Access, Share};
use std::io;
use std::os::fd::OwnedFd;
use std::process::Stdio;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::{Child, Command};
use tokio_util::io::StreamReader;

#[cfg(not(test))]
const ARGUMENTS: &[&str] = &["repository"];
#[cfg(test)]
const ARGUMENTS: &[&str] = &["--exact", "tests::child", "--ignored", "--nocapture"];
/// The threads with which rustic_core reads indexes and packs. They mostly wait for the server, and each needs memory.
const THREADS: &str = "6";
const UNEXPECTED: &str = "the repository's process sent unexpected data";

type Reader = Box<dyn AsyncRead + Send + Unpin>;

/// Stores a backup. The repository is created first if it certainly does not exist.
///
/// # Errors
/// If anything cannot be read, verified or stored. There is then no backup.
pub fn back_up(
    access: Access,
    source: Source,
    description: Description,
    progress: OnProgress,
) -> BoxFuture<'static, Result<Backup>> {
    Box::pin(async move {
        Ok(make_backup(access, source, description, progress)
            .await?
            .backup)
    })
}

/// As [`back_up`], with what else its process knows.
///
/// # Errors
/// As [`back_up`].
pub fn make_backup(
    access: Access,
    source: Source,
    description: Description,
    progress: OnProgress,
) -> BoxFuture<'static, Result<Made>> {
    let work = |input| Work::BackUp(Box::new(input), Box::new(description));
    Box::pin(async move {
        let mut made = match source {
            Source::Directory {
                snapshot,
                live,
                partial,
                shortcut,
                cold,
                max_shrink,
                verify,
            } => {
                let work = work(Input::Directory {
                    snapshot,
                    live,
                    partial,
                    shortcut,
                    has_cold_files: cold.is_some(),
                    max_shrink,
                });
                let (mut process, mut input) = Process::start(access, work, progress).await?;
                if let Some((files, left_out)) = cold.as_deref() {
                    let data = postcard::to_extend(left_out, files.encoded.to_vec());
                    let data = data.map_err(Error::other)?;
                    for part in data.chunks(DATA_BYTES).chain([&[][..]]) {
                        // If this fails, the child has ended, which `next` reports.
                        let _ = input.write_all(&protocol::frame(DATA, part)).await;
                    }
                }
                if matches!(process.next().await?, Next::HasRead) {
                    verify.await.map_err(Error::other)?;
                    // If this fails, the child has ended, which `outcome` reports.
                    let _ = input.write_all(&protocol::frame(DATA, &[])).await;
                }
                process.outcome().await?
            }
            Source::Stream { name, data } => {
                run(access, work(Input::Stream(name)), Some(data), progress).await?
            }
        };
        let backup = made.backups.pop();
        Ok(Made {
            backup: backup.ok_or_else(|| Error::other("no backup was made"))?,
            others: made.backups,
            cpu: made.cpu,
            traffic: made.traffic,
        })
    })
}

/// Stores the blocks of a served volume that the repository lacks, while its writers run. This makes no backup.
///
/// # Errors
/// If the server does not answer, or anything cannot be read or stored.
pub fn refresh(
    access: Access,
    volume_fs::Server(server): volume_fs::Server,
    live: std::path::PathBuf,
    progress: OnProgress,
) -> BoxFuture<'static, Result<Refreshed>> {
    let work = Work::Refresh { server, live };
    Box::pin(async move { run(access, work, None, progress).await.map(refreshed) })
}

/// Stores the cold files of a volume that the repository lacks, while its writers run. This makes no backup.
///
/// # Errors
/// If anything cannot be stored. A file that cannot be read is left to the snapshot.
pub fn store_cold_files(
    access: Access,
    live: std::path::PathBuf,
    progress: OnProgress,
) -> BoxFuture<'static, Result<(Refreshed, ColdFiles)>> {
    Box::pin(async move {
        let work = Work::StoreColdFiles(live);
        let (mut process, _input) = Process::start(access, work, progress).await?;
        let mut data = Vec::new();
        let found = loop {
            match process.next().await? {
                Next::Data(part) => data.extend_from_slice(&part),
                Next::End(found) => break found,
                Next::HasRead => return Err(Error::other(UNEXPECTED)),
            }
        };
        let data = Bytes::from(data);
        let (versions, rest) = postcard::take_from_bytes(&data).map_err(Error::other)?;
        let encoded = data.slice_ref(rest);
        Ok((refreshed(*found), ColdFiles { versions, encoded }))
    })
}

fn refreshed(found: Inventory) -> Refreshed {
    Refreshed {
        cpu: found.cpu,
        traffic: found.traffic,
        ..found.refreshed
    }
}

/// Checks that the repository still has all data of the backup `id`, which is the last one of a served volume. Once in
/// an hour, it also reads the packs and blocks that a backup would compare. It takes no lock.
///
/// # Errors
/// If only a new backup could show that the data is there. That is the case if the repository has lost or changed a file,
/// and once a day, when the indexes must be read again.
pub fn confirm(
    access: Access,
    live: std::path::PathBuf,
    id: String,
) -> BoxFuture<'static, Result<()>> {
    let work = Work::Confirm { live, id };
    Box::pin(async move { run(access, work, None, Arc::new(drop)).await.map(drop) })
}

/// The backups that Starling made, oldest first, without those whose snapshot file is damaged.
///
/// # Errors
/// If the repository cannot be read.
pub fn list(access: Access) -> BoxFuture<'static, Result<Vec<Backup>>> {
    Box::pin(async move { Ok(inventory(access).await?.backups) })
}

/// As [`list`], with the damaged snapshot files.
///
/// # Errors
/// If the repository cannot be read.
pub fn inventory(access: Access) -> BoxFuture<'static, Result<Inventory>> {
    Box::pin(run(access, Work::List, None, Arc::new(drop)))
}

/// As [`inventory`], for a person who waits and can ask again.
///
/// # Errors
/// Within seconds if the destination fails.
pub fn prompt_inventory(access: Access) -> BoxFuture<'static, Result<Inventory>> {
    Box::pin(run(access, Work::ListPromptly, None, Arc::new(drop)))
}

/// As [`inventory`], but returns only the backups that are complete, and reports any damage. Like a backup, it also
/// verifies the packs whose turn to be read back has come since the time `since`.
///
/// # Errors
/// If the repository is in use, or cannot be read.
pub fn examine(
    access: Access,
    since: Timestamp,
    progress: OnProgress,
) -> BoxFuture<'static, Result<Inventory>> {
    Box::pin(run(access, Work::Examine(since), None, progress))
}

/// Deletes these backups, and then the data that no backup needs.
///
/// # Errors
/// If the repository is in use, or cannot be changed. The backups that are not named stay intact. If one of them lacks
/// data, or a check has failed, nothing is deleted.
pub fn forget(
    access: Access,
    ids: Vec<String>,
    progress: OnProgress,
) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        run(access, Work::Forget(ids), None, progress)
            .await
            .map(drop)
    })
}

/// Verifies the snapshots, the indexes, the directories and the sizes of the packs; with `read_data`, every byte.
/// Damage is recorded in the repository, until a check with `read_data` passes or [`repair`] succeeds.
///
/// # Errors
/// If the repository is damaged, or cannot be read.
pub fn check(
    access: Access,
    read_data: bool,
    progress: OnProgress,
) -> BoxFuture<'static, Result<()>> {
    let percent = if read_data { 100 } else { 0 };
    check_share(
        access,
        Share {
            percent,
            ..Share::default()
        },
        progress,
    )
}

/// As [`check`], but reads only the packs that belong to the given share.
///
/// # Errors
/// As [`check`].
pub fn check_share(
    access: Access,
    Share {
        first,
        percent,
        limit,
    }: Share,
    progress: OnProgress,
) -> BoxFuture<'static, Result<()>> {
    let work = Work::Check {
        first,
        percent,
        limit,
    };
    Box::pin(async move { run(access, work, None, progress).await.map(drop) })
}

/// Reads all data, and removes what is damaged. Returns the IDs of the incomplete backups, which only `force` deletes.
///
/// # Errors
/// If incomplete backups remain, or the repository is in use or cannot be changed.
pub fn repair(
    access: Access,
    force: bool,
    progress: OnProgress,
) -> BoxFuture<'static, Result<Vec<String>>> {
    let work = Work::Repair { force };
    Box::pin(async move { Ok(run(access, work, None, progress).await?.damaged) })
}

/// Reads the backup with this full ID: a directory as a tar for `volume import`, and a stream as it was.
///
/// # Errors
/// If the backup cannot be opened. A later failure is an error of the reader, never an early end.
pub fn read(access: Access, id: String) -> BoxFuture<'static, Result<Reader>> {
    receive(
        access,
        Work::Read {
            id,
            path: String::new(),
            as_tar: None,
        },
    )
}

/// As [`read`], for a disk that can take `room` bytes. This reads all of the backup's directories first.
///
/// # Errors
/// As [`read`], and before it sends anything if the files would not fit. Holes and further hard links take no room.
pub fn read_within(access: Access, id: String, room: u64) -> BoxFuture<'static, Result<Reader>> {
    receive(access, Work::ReadWithin { id, room })
}

/// As [`read`], for the regular file at this path in the volume, or with `as_tar` for the directory.
///
/// # Errors
/// As [`read`], and if the path has no such thing. No symlink is followed.
pub fn read_path(
    access: Access,
    id: String,
    path: String,
    as_tar: bool,
) -> BoxFuture<'static, Result<Reader>> {
    receive(
        access,
        Work::Read {
            id,
            path,
            as_tar: Some(as_tar),
        },
    )
}

/// As [`read`], but returns a tar with only the file or directory at this path in the volume, under the name `entry`.
///
/// # Errors
/// As [`read_path`].
pub fn read_entry(access: Access, id: String, path: String) -> BoxFuture<'static, Result<Reader>> {
    receive(access, Work::ReadEntry { id, path })
}

/// The first entries of the directory at this path in a backup, or the one file there, and the number of further entries.
///
/// # Errors
/// As [`read_path`].
pub fn files(
    access: Access,
    id: String,
    path: String,
) -> BoxFuture<'static, Result<(Vec<File>, u64)>> {
    Box::pin(async move {
        Ok(run(access, Work::Files { id, path }, None, Arc::new(drop))
            .await?
            .files)
    })
}

/// The ID of the first of these backups that has `path`.
///
/// # Errors
/// If the repository cannot be read.
pub fn search(
    access: Access,
    ids: Vec<String>,
    path: String,
) -> BoxFuture<'static, Result<Option<String>>> {
    Box::pin(async move {
        let mut found = run(access, Work::Search { ids, path }, None, Arc::new(drop)).await?;
        Ok(found.backups.pop().map(|it| it.id))
    })
}

/// Gives these backups a manual hold, or without `is_held` lifts one hold of each. If a backup has several,
/// [`crate::Hold::Shrunk`] is lifted first.
///
/// # Errors
/// If a backup that is to be held does not exist, or the repository is being pruned.
pub fn hold(access: Access, ids: Vec<String>, is_held: bool) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        run(access, Work::Hold { ids, is_held }, None, Arc::new(drop))
            .await
            .map(drop)
    })
}

/// Holds the backups that a restore passes over. Like the restore itself, this proceeds without a lock if it cannot get one.
///
/// # Errors
/// If the repository cannot be changed. Some of the backups may be held already.
pub fn pass_over(access: Access, ids: Vec<String>) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        run(access, Work::PassOver(ids), None, Arc::new(drop))
            .await
            .map(drop)
    })
}

/// Records a restore, and attaches the record to the volume's `newest` backup. Lifts [`crate::Hold::PassedOver`] from the
/// `resumed` backups.
///
/// # Errors
/// If the repository cannot be changed.
pub fn record_restore(
    access: Access,
    newest: String,
    restore: crate::Restore,
    resumed: Vec<String>,
) -> BoxFuture<'static, Result<()>> {
    let work = Work::RecordRestore {
        newest,
        restore,
        resumed,
    };
    Box::pin(async move { run(access, work, None, Arc::new(drop)).await.map(drop) })
}

fn receive(access: Access, work: Work) -> BoxFuture<'static, Result<Reader>> {
    Box::pin(async move {
        let (mut process, input) = Process::start(access, work, Arc::new(drop)).await?;
        // The first frame is empty, and shows that the backup exists.
        process.next().await?;
        let parts = stream::unfold(Ok((process, input)), |state| async move {
            let error = match state {
                Ok((mut process, input)) => match process.next().await {
                    Ok(Next::Data(data)) => return Some((Ok(data), Ok((process, input)))),
                    Ok(Next::End(_)) => return None,
                    Ok(Next::HasRead) => Error::other(UNEXPECTED),
                    Err(error) => error,
                },
                Err(error) => error,
            };
            Some((Err(io::Error::other(error.clone())), Err::<_, Error>(error)))
        });
        let parts = futures_util::StreamExt::fuse(parts);
        Ok(Box::new(StreamReader::new(Box::pin(parts))) as Reader)
    })
}

async fn run(
    access: Access,
    work: Work,
    data: Option<Reader>,
    progress: OnProgress,
) -> Result<Inventory> {
    let (mut process, mut input) = Process::start(access, work, progress).await?;
    tokio::select! {
        error = feed(data, &mut input) => Err(error),
        outcome = process.outcome() => outcome,
    }
}

/// Sends the data of a stream to the child. Returns only if `data` cannot be read: if the child stops reading, its own
/// outcome has the reason.
async fn feed(data: Option<Reader>, input: &mut OwnedWriteHalf) -> Error {
    if let Some(mut data) = data {
        let mut buffer = vec![0; DATA_BYTES];
        loop {
            let count = match data.read(&mut buffer).await {
                Ok(count) => count,
                Err(error) => return Error::other(format!("cannot read the data: {error}")),
            };
            let frame = protocol::frame(DATA, &buffer[..count]);
            if input.write_all(&frame).await.is_err() || count == 0 {
                break;
            }
        }
    }
    std::future::pending().await
}

/// A running child process. It exits by itself when the daemon closes the writing half of the socket, or dies.
struct Process {
    /// `None` once the process has exited.
    child: Option<Child>,
    output: OwnedReadHalf,
    progress: OnProgress,
}

enum Next {
    Data(Bytes),
    HasRead,
    End(Box<Inventory>),
}

impl Process {
    async fn start(
        access: Access,
        work: Work,
        progress: OnProgress,
    ) -> Result<(Process, OwnedWriteHalf)> {
        let request = serde_json::to_vec(&Request::new(access, work)).map_err(Error::other)?;
        let (child, socket) = spawn().map_err(|error| {
            Error::other(format!("cannot start the repository's process: {error}"))
        })?;
        let (output, mut input) = socket.into_split();
        let process = Process {
            child: Some(child),
            output,
            progress,
        };
        // If this fails, the child has ended, which `next` reports.
        let _ = input.write_all(&protocol::frame(MESSAGE, &request)).await;
        Ok((process, input))
    }

    /// Returns the child's next message, and passes on its progress meanwhile. Before it returns the outcome, it waits
    /// until the child has exited, so that the child's lock is gone.
    async fn next(&mut self) -> Result<Next> {
        let outcome = loop {
            match self.frame().await {
                Ok((DATA, data)) => return Ok(Next::Data(data.into())),
                Ok((_, json)) => match serde_json::from_slice(&json).map_err(Error::other)? {
                    Message::Progress(progress) => (self.progress)(progress),
                    Message::HasRead => return Ok(Next::HasRead),
                    Message::Outcome(outcome) => break Some(*outcome),
                },
                Err(error) if error.kind() == io::ErrorKind::Other => {
                    return Err(Error::other(error));
                }
                Err(_) => break None,
            }
        };
        let mut status = String::new();
        if let Some(child) = &mut self.child {
            status = child.wait().await.map_err(Error::other)?.to_string();
            self.child = None;
        }
        let died = || {
            Err(Error::other(format!(
                "the repository's process ended early ({status}): see the daemon's log, and whether the host ran out of memory"
            )))
        };
        outcome.unwrap_or_else(died).map(Box::new).map(Next::End)
    }

    async fn outcome(&mut self) -> Result<Inventory> {
        match self.next().await? {
            Next::End(found) => Ok(*found),
            Next::Data(_) | Next::HasRead => Err(Error::other(UNEXPECTED)),
        }
    }

    async fn frame(&mut self) -> io::Result<(u8, Vec<u8>)> {
        let mut head = [0; protocol::HEAD_BYTES];
        self.output.read_exact(&mut head).await?;
        let (kind, mut content) = protocol::parse_head(head)?;
        self.output.read_exact(&mut content).await?;
        Ok((kind, content))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take()
            && tokio::runtime::Handle::try_current().is_ok()
        {
            let progress = Arc::clone(&self.progress);
            isolation::plain::spawn(async move {
                // The callback is kept until the child has exited, because callers learn of the exit from its being dropped.
                let _progress = progress;
                if tokio::time::timeout(GRACE, child.wait()).await.is_err() {
                    let _ = child.kill().await;
                }
            });
        }
    }
}

fn spawn() -> io::Result<(Child, UnixStream)> {
    let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
    ours.set_nonblocking(true)?;
    let ours = UnixStream::from_std(ours)?;
    // This path is the daemon's own executable even after a package upgrade has replaced the file.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("starling").args(ARGUMENTS).process_group(0);
    // Directories are stored with their times as text, so another time zone would store them all again.
    command.env("TZ", "UTC0").env("RAYON_NUM_THREADS", THREADS);
    // rustic_core reports each blob that the repository lacks as an error, which would capture a backtrace.
    command.env("RUST_LIB_BACKTRACE", "0");
    command.stdin(OwnedFd::from(theirs)).stdout(Stdio::null());
    Ok((command.spawn()?, ours))
}
