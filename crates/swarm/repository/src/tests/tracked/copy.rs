//! Makes a partial copy as the engine does, and compares a restored backup with the volume.

use super::*;
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, XattrFlags};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use volume_fs::changes::{Changes, CopiedDirectory};

/// The only extended attribute that the tests set.
pub(super) const ATTRIBUTE: &str = "user.test";

fn attribute(path: &Path) -> Option<Vec<u8>> {
    let mut value = [0; 64];
    let length = rustix::fs::lgetxattr(path, ATTRIBUTE, &mut value[..]).ok()?;
    Some(value[..length].to_vec())
}

/// The entries of a directory in order. Anything else has none.
fn entries(path: &Path) -> Vec<PathBuf> {
    let is_directory = path.symlink_metadata().unwrap().is_dir();
    let listed = is_directory.then(|| path.read_dir().unwrap());
    let mut all = Vec::from_iter(listed.into_iter().flatten().map(|it| it.unwrap().path()));
    all.sort();
    all
}

struct Copier<'a> {
    baseline: &'a Baseline,
    written: BTreeMap<u64, volume_fs::changes::BlockSet>,
    copy: PartialCopy,
    /// The first name in the copy, by the inode in the volume.
    names: BTreeMap<u64, PathBuf>,
}

pub(super) fn make(live: &Path, to: &Path, baseline: &Baseline, changes: Changes) -> PartialCopy {
    let mut copier = Copier {
        baseline,
        written: changes.files.unwrap(),
        copy: PartialCopy {
            mark: baseline.mark,
            files: BTreeMap::new(),
            directories: BTreeMap::new(),
            touched: changes.touched,
        },
        names: BTreeMap::new(),
    };
    copier.entry(live, to);
    copier.copy
}

impl Copier<'_> {
    /// Returns whether a file with several names is at or below `from`.
    fn entry(&mut self, from: &Path, to: &Path) -> bool {
        let stat = from.symlink_metadata().unwrap();
        let (inode, mut has_links) = (stat.ino(), !stat.is_dir() && stat.nlink() > 1);
        if let Some(first) = self.names.get(&inode) {
            fs::hard_link(first, to).unwrap();
        } else if stat.is_dir() {
            has_links = self.directory(from, to, inode);
        } else if stat.is_symlink() {
            std::os::unix::fs::symlink(from.read_link().unwrap(), to).unwrap();
        } else {
            self.file(from, to, inode);
        }
        self.names.entry(inode).or_insert_with(|| to.to_owned());
        std::os::unix::fs::lchown(to, Some(stat.uid()), Some(stat.gid())).unwrap();
        if !stat.is_symlink() {
            fs::set_permissions(to, stat.permissions()).unwrap();
        }
        if let Some(value) = attribute(from) {
            rustix::fs::lsetxattr(to, ATTRIBUTE, &value, XattrFlags::empty()).unwrap();
        }
        let time = Timespec {
            tv_sec: stat.mtime(),
            tv_nsec: stat.mtime_nsec(),
        };
        let times = Timestamps {
            last_access: time,
            last_modification: time,
        };
        rustix::fs::utimensat(CWD, to, &times, AtFlags::SYMLINK_NOFOLLOW).unwrap();
        has_links
    }

    fn directory(&mut self, from: &Path, to: &Path, inode: u64) -> bool {
        fs::create_dir_all(to).unwrap();
        let is_left_out =
            self.baseline.directories.contains(&inode) && !self.copy.touched.contains(&inode);
        let mut has_links = false;
        for entry in entries(from).iter().filter(|_| !is_left_out) {
            has_links |= self.entry(entry, &to.join(entry.file_name().unwrap()));
        }
        if !has_links {
            let (own, copied) = (
                to.metadata().unwrap(),
                CopiedDirectory { inode, is_left_out },
            );
            self.copy.directories.insert(own.ino(), copied);
        }
        has_links
    }

    fn file(&mut self, from: &Path, to: &Path, inode: u64) {
        let (bytes, file) = (fs::read(from).unwrap(), File::create_new(to).unwrap());
        let (blocks, zeros) = (
            self.baseline.lacks(inode, &self.written),
            vec![0; BLOCK as usize],
        );
        file.set_len(bytes.len() as u64).unwrap();
        for (block, data) in (0..).zip(bytes.chunks(BLOCK as usize)) {
            if blocks.contains(block) && !zeros.starts_with(data) {
                file.write_all_at(data, block * BLOCK).unwrap();
            }
        }
        (self.copy.files).insert(file.metadata().unwrap().ino(), (inode, blocks));
    }
}

/// The bytes of a member of a tar, with its holes.
fn unpacked(entry: &Entry, stored: Vec<u8>) -> Vec<u8> {
    let Some(runs) = &entry.sparse else {
        return stored;
    };
    let (mut bytes, mut rest) = (vec![0; entry.size as usize], &stored[..]);
    for run in runs {
        let data = rest.split_off(..run.length as usize).unwrap();
        bytes[run.offset as usize..][..data.len()].copy_from_slice(data);
    }
    bytes
}

/// Asserts that the members have all names, bytes and attributes of the volume, and no others. Returns the size of its files.
pub(super) fn assert_same(
    root: &Path,
    mut members: BTreeMap<Vec<u8>, (Entry, Vec<u8>)>,
    case: &str,
) -> u64 {
    let (mut pending, mut first_names, mut size) = (vec![root.to_owned()], BTreeMap::new(), 0);
    while let Some(path) = pending.pop() {
        pending.extend(entries(&path).into_iter().rev());
        let stat = path.symlink_metadata().unwrap();
        let below = &path.as_os_str().as_bytes()[root.as_os_str().len()..];
        let end = if stat.is_dir() { "/" } else { "" };
        let name = [b".", below, end.as_bytes()].concat();
        let case = format!("{case}: {}", String::from_utf8_lossy(&name));
        let (entry, stored) = members.remove(&name).expect(&case);
        let modified = (stat.mtime(), stat.mtime_nsec() as u32);
        assert_eq!(
            (entry.mode, entry.uid, entry.gid, entry.mtime),
            (
                stat.mode() & 0o7777,
                stat.uid().into(),
                stat.gid().into(),
                modified
            ),
            "{case}"
        );
        size += if stat.is_file() { stat.len() } else { 0 };
        let first = first_names
            .entry(stat.ino())
            .or_insert_with(|| name.clone());
        if *first != name {
            assert_eq!(entry.link, *first, "{case}");
            continue;
        }
        let expected = attribute(&path).map(|it| (ATTRIBUTE.as_bytes().to_vec(), it));
        assert_eq!(entry.xattrs, Vec::from_iter(expected), "{case}");
        let target = path.read_link().unwrap_or_default();
        assert_eq!(entry.link, target.as_os_str().as_bytes(), "{case}");
        if stat.is_file() {
            assert!(
                unpacked(&entry, stored) == fs::read(&path).unwrap(),
                "{case}"
            );
        }
    }
    assert!(members.is_empty(), "{case}: {:?}", members.keys());
    size
}
