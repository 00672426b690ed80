//! Lists the selected part of a directory.

use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::fd::OwnedFd;

use bytes::Bytes;
use dockerfile::Patterns;
use rustix::fs::{self, AtFlags, Dir, FileType, OFlags};
use rustix::io::Errno;
use tonic::Status;

use super::follow::Followed;
use super::{Kind, Selection, unreadable};
use crate::proto::Stat;

/// A directory that is being listed.
struct Level {
    fd: OwnedFd,
    path: Bytes,
    names: std::vec::IntoIter<Vec<u8>>,
    /// Whether everything in the directory is selected.
    whole: bool,
    /// The directory's own entry, held back until something inside it is listed.
    deferred: Option<Stat>,
}

impl Level {
    fn open(root: &OwnedFd, path: Bytes, whole: bool) -> Result<Level, Errno> {
        let fd = rooted::open_real(root, &path, OFlags::DIRECTORY)?;
        Ok(Level {
            names: names(&fd)?.into_iter(),
            fd,
            path,
            whole,
            deferred: None,
        })
    }
}

/// The names in a directory, in byte order.
pub(super) fn names(directory: &OwnedFd) -> Result<Vec<Vec<u8>>, Errno> {
    let mut names = Vec::new();
    for entry in Dir::read_from(directory)? {
        match entry?.file_name().to_bytes() {
            b"." | b".." => {}
            name => names.push(name.to_vec()),
        }
    }
    names.sort_unstable();
    Ok(names)
}

/// The paths of the selected entries other than directories, in the order of a transfer.
pub fn files(root: &OwnedFd, selection: &Selection) -> Result<Vec<Bytes>, Status> {
    let mut all = Vec::new();
    walk(root, selection, &mut |stat| {
        all.extend((stat.kind() != Kind::Directory).then_some(stat.path));
        Ok(())
    })?;
    Ok(all)
}

pub(super) fn walk(
    root: &OwnedFd,
    selection: &Selection,
    emit: &mut dyn FnMut(Stat) -> Result<(), Status>,
) -> Result<(), Status> {
    let include = Patterns::new(&selection.include).map_err(Status::invalid_argument)?;
    let exclude = Patterns::new(&selection.exclude).map_err(Status::invalid_argument)?;
    let mut followed = Followed::default();
    for path in &selection.follow {
        followed.add(root, path);
    }
    let whole =
        (include.is_empty() && selection.follow.is_empty()) || followed.whole.contains(&b""[..]);
    let mut levels =
        vec![Level::open(root, Bytes::new(), whole).map_err(|error| unreadable(b"", error))?];
    let mut first_names: HashMap<Inode, Bytes> = HashMap::new();
    while let Some(level) = levels.last_mut() {
        let Some(name) = level.names.next() else {
            levels.pop();
            continue;
        };
        let path = Bytes::from(rooted::join(&level.path, &name));
        if selection.withheld.contains(&path[..]) {
            continue;
        }
        let text = String::from_utf8_lossy(&path);
        let whole = level.whole || followed.whole.contains(&path[..]);
        let wanted = whole || followed.traversed.contains(&path[..]) || include.matches(&text);
        if !wanted && !include.may_match_below(&text) {
            continue;
        }
        let excluded = exclude.matches(&text);
        if excluded && exclude.may_skip(&text) {
            continue;
        }
        let (mut stat, inode) = match describe(&level.fd, &name, path.clone()) {
            Ok(Some(found)) => found,
            // An editor's temporary file may have been removed by now.
            Ok(None) | Err(Errno::NOENT) => continue,
            Err(Errno::ACCESS) if excluded => continue,
            Err(error) => return Err(unreadable(&path, error)),
        };
        let is_directory = stat.kind() == Kind::Directory;
        let deferred = if wanted && !excluded {
            if let Some(inode) = inode {
                let first = first_names.entry(inode).or_insert_with(|| path.clone());
                if *first != path {
                    (stat.linkname, stat.size) = (first.clone(), 0);
                }
            }
            let above = levels.iter_mut().filter_map(|level| level.deferred.take());
            above.chain([stat]).try_for_each(&mut *emit)?;
            None
        } else {
            Some(stat)
        };
        if is_directory {
            match Level::open(root, path.clone(), whole) {
                Ok(level) => levels.push(Level { deferred, ..level }),
                Err(Errno::NOENT) => {}
                Err(Errno::ACCESS) if excluded => {}
                Err(error) => return Err(unreadable(&path, error)),
            }
        }
    }
    Ok(())
}

/// A device number and an inode number.
type Inode = (fs::Dev, u64);

/// Describes an entry, with its inode if it is a file with several hard links. Returns `None` for a socket, which a
/// layer cannot hold. Owners are meaningless to the receiver and are left at 0.
fn describe(
    directory: &OwnedFd,
    name: &[u8],
    path: Bytes,
) -> Result<Option<(Stat, Option<Inode>)>, Errno> {
    let found = fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
    let mut stat = Stat {
        path,
        mode: Stat::mode_of(found.st_mode),
        mod_time: found
            .st_mtime
            .saturating_mul(1_000_000_000)
            .saturating_add(found.st_mtime_nsec as i64),
        devmajor: fs::major(found.st_rdev).into(),
        devminor: fs::minor(found.st_rdev).into(),
        xattrs: attributes(directory, name),
        ..Stat::default()
    };
    let mut inode = None;
    match FileType::from_raw_mode(found.st_mode) {
        FileType::Socket => return Ok(None),
        FileType::Symlink => {
            stat.size = found.st_size;
            stat.linkname = fs::readlinkat(directory, name, Vec::new())?
                .into_bytes()
                .into();
        }
        FileType::RegularFile => {
            stat.size = found.st_size;
            // Unlike the modification time, these values cannot be set by a user.
            let mut stamp = DefaultHasher::new();
            (found.st_ino, found.st_ctime, found.st_ctime_nsec).hash(&mut stamp);
            stat.stamp = stamp.finish();
            inode = (found.st_nlink > 1).then_some((found.st_dev, found.st_ino));
        }
        _ => {}
    }
    Ok(Some((stat, inode)))
}

/// The extended attributes that are meaningful on another host, which excludes security labels and ACLs.
fn attributes(directory: &OwnedFd, name: &[u8]) -> BTreeMap<String, Bytes> {
    let is_wanted = |key: &str| key.starts_with("user.") || key == "security.capability";
    let found = platform::attributes(directory, name, is_wanted).into_iter();
    found.map(|(key, value)| (key, value.into())).collect()
}
