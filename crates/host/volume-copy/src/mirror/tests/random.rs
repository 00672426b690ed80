//! Changes trees at random, between passes and during them.

use super::*;
use rustix::fs::FallocateFlags;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::sync::atomic::Ordering::Relaxed;

const SEEDS: u64 = 12;
/// Few names collide often. Their order as bytes differs from that of whole paths.
const NAMES: [&[u8]; 5] = [b"a", b"a.b", b"b", b"\xff\n", b"c"];

pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.0 >> 33) % limit
    }

    /// A path that ends at the first name that is not a directory, so it leads through no symlink.
    fn path(&mut self, root: &Path) -> PathBuf {
        let mut path = root.to_owned();
        loop {
            path.push(OsStr::from_bytes(NAMES[self.below(5) as usize]));
            if !path.symlink_metadata().is_ok_and(|it| it.is_dir()) || self.below(6) == 0 {
                return path;
            }
        }
    }

    /// Many changes do not fit the path, and fail.
    pub(crate) fn change(&mut self, root: &Path) -> io::Result<()> {
        let (path, other) = (self.path(root), self.path(root));
        let found = path.symlink_metadata();
        let is_plain = found.as_ref().is_ok_and(|it| it.is_file() || it.is_dir());
        let offset = self.below(2) * self.below(8 * BLOCK) + self.below(100);
        let (length, value) = (1 + self.below(2 * BLOCK), self.below(256) as u8);
        let open = || match found.is_err() || is_plain {
            true => (File::options().write(true).create(true).truncate(false)).open(&path),
            false => Err(io::ErrorKind::InvalidInput.into()),
        };
        match self.below(20) {
            0..=4 => open()?.write_all_at(&vec![value; length as usize], offset),
            5 => open()?.set_len(offset),
            6 => {
                let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
                Ok(rustix::fs::fallocate(open()?, flags, offset, length)?)
            }
            7 => {
                let (file, modified) = (open()?, path.metadata()?.modified()?);
                file.write_all_at(&[value], 0)?;
                file.set_modified(modified)
            }
            8..=10 => fs::create_dir(&path),
            11 => rooted::remove_tree(&path),
            12 => fs::rename(&path, &other),
            13 => Ok(rustix::fs::renameat_with(
                CWD,
                &path,
                CWD,
                &other,
                RenameFlags::EXCHANGE,
            )?),
            14 => fs::hard_link(&path, &other),
            15 => symlink(["../outside", "/", "a"][usize::from(value % 3)], &path),
            16 => {
                let kinds = [FileType::Fifo, FileType::Socket, FileType::CharacterDevice];
                let kind = kinds[usize::from(value % 3)];
                Ok(rustix::fs::mknodat(CWD, &path, kind, Mode::RUSR, 259)?)
            }
            17 => lchown(&path, Some(value.into()), Some(length as u32)),
            18 if is_plain => {
                fs::set_permissions(&path, Permissions::from_mode(length as u32 & 0o7777))
            }
            _ if value < 64 => Ok(rustix::fs::lremovexattr(&path, "trusted.a")?),
            _ => Ok(rustix::fs::lsetxattr(
                &path,
                "trusted.a",
                &[value],
                XattrFlags::empty(),
            )?),
        }
    }
}

/// Changes the tree whenever the sender writes, so in the middle of directories and files.
struct Disturbing<'a>(&'a mut Random, &'a Path, Vec<u8>);

impl Write for Disturbing<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.below(25) == 0 {
            let _ = self.0.change(self.1);
        }
        self.2.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn the_copy_equals_a_tree_that_changed_between_and_during_passes() {
    let mut bytes = 0;
    for seed in 0..SEEDS {
        println!("seed {seed}");
        let (mut pair, mut random) = (Pair::new(), Random(seed));
        let source = pair.path("source");
        for pass in 0..6 {
            for _ in 0..if pass == 0 { 150 } else { 30 } {
                let _ = random.change(&source);
            }
            let settled = Some(past_tick());
            if pass % 2 == 0 {
                let mut out = Disturbing(&mut random, &source, Vec::new());
                let root = File::open(&source).unwrap();
                pair.sender.pass(&root, settled, false, &mut out).unwrap();
                pair.receive(&out.2, false).unwrap();
            } else {
                pair.pass(settled);
                pair.assert_equal();
            }
        }
        bytes += pair.transfer.bytes.load(Relaxed);
    }
    assert!(bytes > SEEDS * 10 * BLOCK, "{bytes}");
}

#[test]
fn a_clone_equals_a_tree_that_changed_between_and_during_passes() {
    for seed in 0..SEEDS {
        println!("seed {seed}");
        let (pair, random) = (Pair::new(), std::cell::RefCell::new(Random(seed)));
        let open = |name| File::open(pair.path(name)).unwrap();
        let mut cloner = Cloner::new(open("receiver/copy"), open("receiver/inodes"));
        // Few test machines have reflinks; `scripts/slow snapshots` uses real ones.
        cloner.fill = |mut from, mut to| io::copy(&mut from, &mut to).map(drop);
        cloner.large = u64::MAX;
        let change = |count| {
            (0..count).for_each(|_| drop(random.borrow_mut().change(&pair.path("source"))));
            Ok(())
        };
        for pass in 0..3 {
            change(if pass == 0 { 150 } else { 30 }).unwrap();
            let settled = Some(past_tick());
            cloner
                .pass(&open("source"), settled, false, &|| change(1))
                .unwrap();
        }
        cloner
            .pass(&open("source"), None, true, &|| Ok(()))
            .unwrap();
        pair.assert_equal();
    }
}
