//! The receiver of a move: a temporary standby copy of one volume, whose takeover makes the move's sealed copy.
//!
//! The temporary copy is in `incoming/`, where nothing lists, reserves or retires it. It never has the only copy of a write,
//! since the claim moves only after the copy is sealed. So it may be deleted at any time.

use super::{step, takeover};
use crate::engine::Engine;
use isolation::lock;
use std::io::{self, ErrorKind};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::{Arc, Weak};
use std::time::Instant;
use volume_copy::mirror::{self, SHORT_READING, Transfer, explain, hash};
use volume_copy::standby::check::{self, Depth, Stored};
use volume_copy::standby::read_back::read_file;
use volume_copy::standby::receive::Round;
use volume_copy::standby::record::{Contents, FILES, Record, file_name};
use volume_copy::standby::remove;
use volume_copy::standby::staging::Progress;
use volume_copy::standby::trees;
use volume_copy::standby::wire::Kind;

/// The prefix of the name of a temporary copy's directory. No volume's name begins like this.
const PREFIX: &str = ".rounds-";
/// This file exists once a first copy is complete, and was read back.
const READ_BACK: &str = "was-read-back";

/// The temporary copy of a moving volume. Its files outlast this value and the daemon, so that the move can resume.
pub struct IncomingCopy {
    engine: Engine,
    id: String,
    volume: String,
    transfer: Arc<Transfer>,
}

/// The name of a temporary copy's directory. It is a hash, because a volume's name alone can reach the limit of a file name.
fn entry_name(id: &str, volume: &str) -> String {
    let sum = hash(&[id.as_bytes(), b"/", volume.as_bytes()]);
    format!("{PREFIX}{}", file_name(&sum))
}

fn disk_fault() -> io::Error {
    io::Error::other(
        "the new host's disk has changed its copy: check that disk, or choose another node",
    )
}

/// Reads the files of a copy from the disk, without changing their times.
fn verify(directory: &Path, contents: &Contents) -> io::Result<()> {
    for position in 0..contents.files.len() {
        let (stored, mut next) = (Stored::new(directory, contents, position), Some(0));
        while let Some(chunk) = next {
            next = match read_file(&stored, chunk, &mut 0) {
                Err(error) if check::is_damage(&error) => return Err(disk_fault()),
                read => read?,
            };
        }
    }
    Ok(())
}

/// All of these block. After an error of the kind `UnexpectedEof` or `ConnectionReset`, call again with a new socket.
impl IncomingCopy {
    /// Fetches live rounds from [`Engine::serve_move`] while that makes the remaining difference smaller, and reads all of the
    /// copy back from the disk. It returns early once `is_overtaken` returns true, which means that an earlier call has done
    /// all this and the last round is due.
    ///
    /// # Errors
    /// When either side fails, this host has such a volume or too little space, or the copy is damaged.
    pub fn copy(&self, socket: &UnixStream, is_overtaken: impl Fn() -> bool) -> io::Result<()> {
        self.change(|directory, progress| {
            let mut converge = || {
                mirror::converge(|| {
                    let before = self.transfer.bytes.load(Relaxed);
                    if !is_overtaken() {
                        self.round(Kind::Live, socket, directory, progress)?;
                    }
                    Ok(self.transfer.bytes.load(Relaxed) - before)
                })
            };
            converge()?;
            if is_overtaken() || directory.join(READ_BACK).try_exists()? {
                return Ok(());
            }
            let (record, begun) = (Record::read(directory)?.unwrap_or_default(), Instant::now());
            if let (_, Some(_)) =
                check::copy(directory, &record, Depth::All, &|| step(&self.transfer))?
            {
                return Err(disk_fault());
            }
            disk::replace(&directory.join(READ_BACK), disk::PRIVATE).write("")?;
            match begun.elapsed() > SHORT_READING {
                true => converge(),
                false => Ok(()),
            }
        })
    }

    /// Fetches the last round, and turns the copy into a sealed one. That survives a power loss, and stays until
    /// [`Engine::install_copy`] or [`Engine::discard_copy`].
    ///
    /// # Errors
    /// As [`IncomingCopy::copy`], or when no call of it has completed a first copy.
    pub fn finish(&self, socket: &UnixStream) -> io::Result<()> {
        let store = &self.engine.0.volumes;
        self.change(|directory, progress| {
            // The first copy must exist, because the tasks must not stay stopped while the whole volume is copied.
            if !directory.join(READ_BACK).try_exists()? {
                return Err(io::Error::other(
                    "the first copy was lost: start the move again",
                ));
            }
            self.round(Kind::Last, socket, directory, progress)?;
            let record = Record::read(directory)?.unwrap_or_default();
            let (contents, is_small) =
                trees::build_in_steps(directory, &record, false, &|| step(&self.transfer))?;
            // The copy is compared after the seal is written. In the other order, the seal could vouch for damage that occurred
            // in between.
            if is_small {
                verify(directory, &contents)?;
            }
            let volume =
                takeover::volume(directory, &record, &self.volume).ok_or_else(trees::incomplete)?;
            store.seal(
                &trees::tree(directory, &self.volume),
                &volume,
                &self.id,
                &self.transfer,
            )?;
            // These hard links are removed now. In the trash they would stay for a while, and the volume's programs would count
            // them.
            for entry in std::fs::read_dir(directory.join(FILES))? {
                self.transfer.steps.fetch_add(1, Relaxed);
                std::fs::remove_file(entry?.path())?;
            }
            remove(&directory.join(FILES))
        })?;
        self.discard()
    }

    /// Deletes the temporary copy, if it exists. A sealed one stays.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn discard(&self) -> io::Result<()> {
        self.engine
            .discard_temporary(&entry_name(&self.id, &self.volume), || true)
    }

    fn change(
        &self,
        work: impl FnOnce(&Path, &mut Option<Progress>) -> io::Result<()>,
    ) -> io::Result<()> {
        let (store, paths) = (&self.engine.0.volumes, &self.engine.0.paths);
        let directory = paths.incoming().join(entry_name(&self.id, &self.volume));
        let changed = store.standbys.change_at(&directory, |directory, progress| {
            // A canceled transfer stops here. Its copy may have been deleted already, and must not be created again.
            step(&self.transfer)?;
            store.check_vacant(&self.volume)?;
            disk::create_private_dir(&paths.incoming())?;
            paths.check_beside_volumes(&paths.incoming())?;
            work(directory, progress)
        });
        changed.map_err(explain)
    }

    fn round(
        &self,
        kind: Kind,
        socket: &UnixStream,
        directory: &Path,
        progress: &mut Option<Progress>,
    ) -> io::Result<()> {
        let round = Round {
            kind,
            directory,
            volumes: std::slice::from_ref(&self.volume),
            socket,
            transfer: &self.transfer,
            step: &|| step(&self.transfer),
        };
        round.run(progress)
    }
}

impl Engine {
    /// Begins or continues the copy of `volume` for the move `id`. The copy counts as in use until `transfer` is canceled or
    /// dropped.
    pub fn incoming_copy(&self, id: &str, volume: &str, transfer: Arc<Transfer>) -> IncomingCopy {
        let mut all = lock(&self.0.volumes.standbys.incoming);
        all.retain(|_, transfer| transfer.strong_count() > 0);
        all.insert(entry_name(id, volume), Arc::downgrade(&transfer));
        IncomingCopy {
            engine: self.clone(),
            id: id.into(),
            volume: volume.into(),
            transfer,
        }
    }

    /// Deletes the temporary copies that are not in use. Call it only after [`Engine::incoming_copy`] was called for every move
    /// that the leader has ordered. This blocks.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn discard_unused_incoming(&self) -> io::Result<()> {
        let entries = match std::fs::read_dir(self.0.paths.incoming()) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        for entry in entries {
            let name = entry?.file_name().to_string_lossy().into_owned();
            let is_unused = || {
                self.transfer_of(&name)
                    .is_none_or(|it| it.is_canceled.load(SeqCst))
            };
            if name.starts_with(PREFIX) && is_unused() {
                self.discard_temporary(&name, is_unused)?;
            }
        }
        Ok(())
    }

    /// Cancels the transfer of a move, and deletes its temporary copy.
    pub(crate) fn cancel_incoming(&self, id: &str, volume: &str) -> io::Result<()> {
        let name = entry_name(id, volume);
        if let Some(transfer) = self.transfer_of(&name) {
            transfer.is_canceled.store(true, SeqCst);
        }
        self.discard_temporary(&name, || true)
    }

    fn transfer_of(&self, name: &str) -> Option<Arc<Transfer>> {
        lock(&self.0.volumes.standbys.incoming)
            .get(name)
            .and_then(Weak::upgrade)
    }

    /// Waits for a temporary copy's round to end, and then deletes the copy if `is_due` returns true.
    fn discard_temporary(&self, name: &str, is_due: impl Fn() -> bool) -> io::Result<()> {
        let standbys = &self.0.volumes.standbys;
        standbys.change_at(
            &self.0.paths.incoming().join(name),
            |directory, progress| {
                if is_due() && directory.try_exists()? {
                    *progress = None;
                    standbys.discard(directory)?;
                    self.0.trash.notify_one();
                }
                Ok(())
            },
        )
    }
}
