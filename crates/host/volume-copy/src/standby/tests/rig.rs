//! Small file systems, and the two sides of a round.

use super::*;
use crate::mirror::{self, Cloner, Receiver, Sender, Step};
use rustix::fs::FallocateFlags;
use std::cell::RefCell;
use std::time::SystemTime;

/// A file system in an image.
pub(super) struct Disk {
    pub(super) kind: &'static str,
    scratch: tempfile::TempDir,
}

impl Disk {
    pub(super) fn new(kind: &'static str) -> Option<Disk> {
        let disk = Disk {
            kind,
            scratch: tempfile::tempdir().unwrap(),
        };
        let (size, options) = if kind == "ext4" {
            (64, "-b 4096 -I 256")
        } else {
            (320, "")
        };
        let script = format!(
            "mkdir disk; truncate -s {size}M image; mkfs.{kind} -q {options} image; mount -o loop image disk"
        );
        if !disk.run(&script) {
            test_support::not_checked(
                if kind == "btrfs" {
                    "btrfs"
                } else {
                    "loop-mounts"
                },
                &format!("standby copies: cannot make and mount an image of {kind}"),
            );
            return None;
        }
        Some(disk)
    }

    /// One without reflinks, and one with them.
    pub(super) fn all() -> impl Iterator<Item = Disk> {
        ["ext4", "xfs"].into_iter().filter_map(Disk::new)
    }

    fn run(&self, script: &str) -> bool {
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!("PATH=$PATH:/usr/sbin:/sbin; {script}")]);
        shell.current_dir(&self.scratch).status().unwrap().success()
    }

    pub(super) fn directory(&self) -> PathBuf {
        tempfile::tempdir_in(self.scratch.path().join("disk"))
            .unwrap()
            .keep()
    }

    /// Loses the data that was not synced, but no change of a directory. A copy of the image is mounted, because another
    /// test's mount namespace may keep the old file system.
    pub(super) fn lose_power(&self) {
        assert!(self.run("xfs_io -x -c 'shutdown -f' disk; umount -l disk; cp image next; mv next image; mount -o loop image disk"));
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = rustix::mount::unmount(
            self.scratch.path().join("disk"),
            rustix::mount::UnmountFlags::DETACH,
        );
    }
}

pub(super) struct Primary {
    directory: PathBuf,
    mirror: Option<(File, Cloner, Sender, Receiver)>,
    pub(super) index: Option<Index>,
    /// That of another mirror.
    pub(super) other: Option<Index>,
    /// For rounds without a snapshot.
    tree: LiveTree,
    /// Whether it uses no reflinks, even if its file system has them.
    pub(super) copies_blocks: bool,
}

impl Primary {
    pub(super) fn new(disk: &Disk) -> Primary {
        let primary = Primary {
            directory: disk.directory(),
            mirror: None,
            index: None,
            other: None,
            tree: LiveTree::default(),
            copies_blocks: false,
        };
        fs::create_dir(primary.live()).unwrap();
        primary
    }

    pub(super) fn live(&self) -> PathBuf {
        self.directory.join("live")
    }

    pub(super) fn open(&self, name: &str) -> File {
        journal::create(&self.live().join(name)).unwrap()
    }

    pub(super) fn write(&self, name: &str, offset: u64, length: u64, value: u8) {
        self.open(name)
            .write_all_at(&vec![value; length as usize], offset)
            .unwrap();
    }

    /// Changes a file of several chunks.
    pub(super) fn change_table(&self, random: &mut Random) {
        let (offset, length) = (random.below(3 * CHUNK), 1 + random.below(3 * PAGE));
        let allocate = |flags, length| {
            rustix::fs::fallocate(self.open("table"), flags, offset, length).unwrap()
        };
        match random.below(10) {
            0 => self.open("table").set_len(offset).unwrap(),
            1 => allocate(
                FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
                length * 40,
            ),
            2 => allocate(FallocateFlags::ZERO_RANGE, length * 4),
            _ => self.write("table", offset, length, random.below(256) as u8),
        }
    }

    /// A path in the snapshot.
    pub(super) fn mirrored(&self, name: &str) -> PathBuf {
        let root = rooted::proc_path(&self.mirror.as_ref().unwrap().0, b"");
        root.read_link().unwrap().join(name)
    }

    pub(super) fn restart(&mut self) {
        (self.mirror, self.index, self.tree) = (None, None, LiveTree::default());
    }

    /// Lists the live tree for a round of a move. It calls `change` at each step.
    pub(super) fn list(&mut self, kind: Kind, change: impl FnMut(&Primary)) -> io::Result<()> {
        let (live, is_last) = (File::open(self.live())?, kind == Kind::Last);
        let settled = (!is_last)
            .then(past_tick)
            .filter(|_| mirror::settle(&live).unwrap().is_some());
        let (mut tree, change) = (std::mem::take(&mut self.tree), RefCell::new(change));
        let index = tree.index(&live, None, settled, is_last, &|| {
            change.borrow_mut()(self);
            Ok(())
        });
        (self.tree, self.index) = (tree, Some(index?));
        Ok(())
    }

    pub(super) fn snapshot(&mut self) {
        self.snapshot_around(|_| {});
    }

    /// Calls `change` before both passes, and during a first pass by reflinks.
    pub(super) fn snapshot_around(&mut self, change: impl FnMut(&Primary)) {
        self.try_snapshot(change).unwrap();
    }

    pub(super) fn try_snapshot(&mut self, change: impl FnMut(&Primary)) -> io::Result<()> {
        let (root, mut cloner, mut sender, mut receiver) =
            self.mirror.take().unwrap_or_else(|| {
                let paths = [(); 2].map(|()| tempfile::tempdir_in(&self.directory).unwrap().keep());
                let open = |which: usize| File::open(&paths[which]).unwrap();
                (
                    open(0),
                    Cloner::new(open(0), open(1)),
                    Sender::default(),
                    Receiver::new(open(0), open(1)),
                )
            });
        let (live, change) = (File::open(self.live()).unwrap(), RefCell::new((change, 0)));
        let has_reflinks = !self.copies_blocks && mirror::can_clone(&live, &root);
        for is_last in [false, true] {
            change.borrow_mut().0(self);
            let settled: Option<SystemTime> = (!is_last)
                .then(past_tick)
                .filter(|_| mirror::settle(&live).unwrap().is_some());
            let step = || {
                let (change, steps) = &mut *change.borrow_mut();
                *steps += 1;
                if !is_last && *steps % 11 == 0 {
                    change(self);
                }
                Ok(())
            };
            if has_reflinks {
                cloner.pass(&live, settled, is_last, &step).unwrap();
            } else {
                let mut stream = Vec::new();
                sender.pass(&live, settled, is_last, &mut stream).unwrap();
                receiver.pass(&mut &stream[..], is_last, &Transfer::default())?;
            }
        }
        let written = if has_reflinks {
            cloner.written.restart()
        } else {
            receiver.written.restart()
        };
        let basis = match (&self.index, &self.other) {
            (Some(index), _) => Basis::Earlier(index, &written),
            (_, other) => other.as_ref().map_or(Basis::None, Basis::Clone),
        };
        self.index = Some(Index::new("data", &root, basis, &|| Ok(())).unwrap());
        self.mirror = Some((root, cloner, sender, receiver));
        Ok(())
    }
}

pub(super) fn header(index: &Index) -> wire::Header {
    wire::Header {
        volumes: [("data".into(), Default::default())].into(),
        term: String::new(),
        taken_after: 0,
        bytes: index.bytes,
        listing_bytes: index.listing.len() as u64,
    }
}

/// Passes on a number of bytes, and then fails or changes the next one.
struct Faulty<'a> {
    socket: &'a UnixStream,
    left: usize,
    flip: u8,
}

impl io::Write for Faulty<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.left == 0 && self.flip != 0 {
            self.left = usize::MAX;
            return self.socket.write(&[bytes[0] ^ self.flip]);
        }
        let count = self.socket.write(&bytes[..bytes.len().min(self.left)])?;
        self.left -= count;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) struct Standby {
    pub(super) kind: Kind,
    pub(super) directory: PathBuf,
    pub(super) progress: Option<Progress>,
    pub(super) transfer: Transfer,
    /// These bits are changed where the stream would be cut.
    pub(super) flip: u8,
}

impl Standby {
    pub(super) fn new(disk: &Disk) -> Standby {
        Standby {
            directory: disk.directory(),
            kind: Kind::Snapshot,
            progress: None,
            transfer: Transfer::default(),
            flip: 0,
        }
    }

    /// A round whose stream ends after `cut` bytes.
    pub(super) fn pull(&mut self, primary: &Primary, cut: usize, step: Step<'_>) -> io::Result<()> {
        let (index, flip, kind) = (primary.index.as_ref().unwrap(), self.flip, self.kind);
        let header = header(index);
        std::thread::scope(|scope| {
            let (ours, theirs) = UnixStream::pair()?;
            scope.spawn(move || {
                let mut out = Faulty {
                    socket: &theirs,
                    left: cut,
                    flip,
                };
                wire::expect(&mut &theirs, kind as u64)?;
                wire::send(
                    kind,
                    &header,
                    std::slice::from_ref(index),
                    &mut &theirs,
                    &mut out,
                    &|| Ok(()),
                    &|| Ok(()),
                )
                .or_else(|error| mirror::Frame::Failed(error.to_string()).write(&mut out))
            });
            let round = receive::Round {
                kind,
                directory: &self.directory,
                volumes: &["data".into()],
                socket: &ours,
                transfer: &self.transfer,
                step,
            };
            round.run(&mut self.progress)
        })
    }

    /// Returns the bytes of content that were sent.
    pub(super) fn round(&mut self, primary: &Primary) -> u64 {
        let before = self.transfer.bytes.load(Relaxed);
        self.pull(primary, usize::MAX, &|| Ok(())).unwrap();
        self.transfer.bytes.load(Relaxed) - before
    }

    /// The tree that a takeover would install.
    pub(super) fn tree(&self) -> Option<PathBuf> {
        let record = Record::read(&self.directory)
            .unwrap()
            .filter(|it| it.snapshot.is_some())?;
        trees::build(&self.directory, &record, false).unwrap();
        Some(self.directory.join("trees/data/_data"))
    }

    pub(super) fn describe(&self) -> Option<Vec<String>> {
        self.tree().map(|it| describe(&it))
    }
}
