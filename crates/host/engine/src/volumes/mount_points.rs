//! The empty files in a volume on which uploads are mounted. One must go with its upload, or the application would read it.
//!
//! Such a file is marked in two ways, which every copy and backup of the volume keeps. It has a mode, or a modification
//! time, that programs do not use. And each directory on its path lists the next name in an extended attribute, so that it is found without
//! reading the volume. Only an empty file with both marks is ever removed.

use rooted::Links;
use rustix::fs::{AtFlags, FileType, Mode, OFlags, Stat, Timespec, Timestamps, XattrFlags};
use rustix::io::{Errno, Result};
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// The attribute with a directory's names, separated by slashes. If it has only a slash, they did not fit. A volume's
/// server stores no attribute of `trusted.`.
const LIST: &str = "user.starling.mount-points";
const TOO_MANY: &[u8] = b"/";
/// The bytes of that attribute. On ext4, all attributes of a directory share one block.
const MAX_LIST_BYTES: usize = 2048;
/// The sticky bit, and no right but to read. The file has it from its creation on.
const MODE: u32 = 0o1444;
/// Its modification time, in 1970. That outlasts the `chmod -R` of a task that sees the file while another still mounts on it.
const TIME: Timespec = Timespec {
    tv_sec: 1444,
    tv_nsec: 0,
};
/// The directories above a mount point. An imported volume may have any attributes, and the stack is limited.
const MAX_DEPTH: usize = 64;

type Names = BTreeSet<Vec<u8>>;

/// Whether a file looks like a mount point that was created here. A umask may have taken rights to read.
pub(crate) fn is_marked(status: &Stat) -> bool {
    FileType::from_raw_mode(status.st_mode) == FileType::RegularFile
        && (status.st_mode & 0o7333 == MODE & 0o7333 || status.st_mtime == TIME.tv_sec)
        && (status.st_size, status.st_nlink) == (0, 1)
}

fn open(directory: &OwnedFd, name: &[u8]) -> Result<OwnedFd> {
    rooted::open(
        directory,
        name,
        OFlags::RDONLY | OFlags::DIRECTORY,
        Links::Refused,
    )
}

fn list(directory: &OwnedFd) -> Result<Vec<u8>> {
    let mut text = [0; MAX_LIST_BYTES];
    match rustix::fs::fgetxattr(directory, LIST, &mut text) {
        Ok(length) => Ok(text[..length].to_vec()),
        Err(Errno::NODATA | Errno::NOTSUP) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

fn names(list: &[u8]) -> Names {
    let all = list.split(|it| *it == b'/').map(<[u8]>::to_vec);
    all.filter(|it| is_name(it)).collect()
}

fn is_name(name: &[u8]) -> bool {
    !matches!(name, b"" | b"." | b"..")
}

fn set_list(directory: &OwnedFd, names: Names) -> Result<()> {
    let text = Vec::from_iter(names).join(&b'/');
    let text = match text.len() {
        0 => return rustix::fs::fremovexattr(directory, LIST),
        1..=MAX_LIST_BYTES => &text[..],
        _ => TOO_MANY,
    };
    rustix::fs::fsetxattr(directory, LIST, text, XattrFlags::empty())
}

/// Creates the missing file at `path` below `root`, with its directories.
pub(crate) fn create(root: &OwnedFd, path: &Path) -> Result<()> {
    let (mut directory, mut parts) = (open(root, b"")?, path.iter().peekable());
    while let Some(name) = parts.next() {
        let text = list(&directory)?;
        let mut listed = names(&text);
        if text != TOO_MANY && listed.insert(name.as_bytes().to_vec()) {
            set_list(&directory, listed)?;
        }
        if parts.peek().is_none() {
            let mode = Mode::from_raw_mode(MODE);
            rustix::fs::mknodat(&directory, name, FileType::RegularFile, mode, 0)?;
            let times = Timestamps {
                last_access: TIME,
                last_modification: TIME,
            };
            return rustix::fs::utimensat(&directory, name, &times, AtFlags::SYMLINK_NOFOLLOW);
        }
        let mode = Mode::from_raw_mode(0o755);
        let created = rustix::fs::mkdirat(&directory, name, mode);
        directory = open(&directory, name.as_bytes())?;
        if created.is_ok() {
            // The umask has applied.
            rustix::fs::fchmod(&directory, mode)?;
        }
    }
    Ok(())
}

/// Removes the mount points below `directory`, which is `path` in its volume, unless they are used. Returns whether any stays.
pub(crate) fn sweep(
    directory: &OwnedFd,
    path: &Path,
    is_used: &dyn Fn(&Path) -> bool,
) -> Result<bool> {
    let text = list(directory)?;
    let mut listed = names(&text);
    if text == TOO_MANY {
        for entry in rustix::fs::Dir::read_from(directory)? {
            listed.insert(entry?.file_name().to_bytes().to_vec());
        }
    }
    let mut kept = Names::new();
    for name in listed.iter().filter(|it| is_name(it)) {
        let inner = path.join(OsStr::from_bytes(name));
        let stays = match rustix::fs::statat(directory, &name[..], AtFlags::SYMLINK_NOFOLLOW) {
            Ok(status) if FileType::from_raw_mode(status.st_mode) == FileType::Directory => {
                inner.iter().count() > MAX_DEPTH || sweep(&open(directory, name)?, &inner, is_used)?
            }
            Ok(status) if is_marked(&status) && is_used(&inner) => true,
            Ok(status) if is_marked(&status) => {
                rustix::fs::unlinkat(directory, &name[..], AtFlags::empty())?;
                false
            }
            Ok(_) | Err(Errno::NOENT) => false,
            Err(error) => return Err(error),
        };
        kept.extend(stays.then(|| name.clone()));
    }
    let stays = !kept.is_empty();
    if kept != listed {
        set_list(directory, kept)?;
    }
    Ok(stays)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn only_an_unused_mount_point_is_removed_and_never_a_file_of_the_application() {
        let volume = tempfile::tempdir().unwrap();
        let (at, root) = (
            |path: &str| volume.path().join(path),
            fs::File::open(volume.path()),
        );
        let root = OwnedFd::from(root.unwrap());
        let many = Vec::from_iter((0..40).map(|it| format!("many/{it:0100}")));
        let own = ["a/b/gone", "a/used", "written", "replaced"];
        for path in many.iter().map(String::as_str).chain(own) {
            create(&root, Path::new(path)).unwrap();
        }
        fs::set_permissions(at("a/b/gone"), fs::Permissions::from_mode(0o777)).unwrap();
        fs::write(at("written"), "data").unwrap();
        fs::remove_file(at("replaced")).unwrap();
        for path in ["replaced", "many/empty", "a/alike"] {
            fs::write(at(path), "").unwrap();
        }
        fs::set_permissions(at("a/alike"), fs::Permissions::from_mode(MODE)).unwrap();
        assert_eq!(create(&root, Path::new("replaced")), Err(Errno::EXIST));
        let left = |path: &str| {
            let all = fs::read_dir(at(path)).unwrap();
            let all = all.map(|it| it.unwrap().file_name().into_string().unwrap());
            Vec::from_iter(BTreeSet::from_iter(all)).join(" ")
        };

        assert!(sweep(&root, Path::new(""), &|it| it == Path::new("a/used")).unwrap());
        let expected = ["a many replaced written", "alike b used", "", "empty"];
        assert_eq!(["", "a", "a/b", "many"].map(left), expected);
        assert!(!sweep(&root, Path::new(""), &|_| false).unwrap());
        assert_eq!(
            (left("a"), list(&root).unwrap()),
            ("alike b".into(), Vec::new())
        );
    }

    #[test]
    fn the_mode_marks_an_empty_file_and_no_other_kind() {
        let volume = tempfile::tempdir().unwrap();
        let root = OwnedFd::from(fs::File::open(volume.path()).unwrap());
        for (name, kind) in [("file", FileType::RegularFile), ("pipe", FileType::Fifo)] {
            rustix::fs::mknodat(&root, name, kind, Mode::from_raw_mode(MODE), 0).unwrap();
            let status = rustix::fs::statat(&root, name, AtFlags::empty()).unwrap();
            assert_eq!(is_marked(&status), name == "file");
        }
    }

    #[test]
    fn the_applications_directories_keep_their_modes_and_its_files_are_no_mount_points() {
        let volume = tempfile::tempdir().unwrap();
        let root = OwnedFd::from(fs::File::open(volume.path()).unwrap());
        let own = volume.path().join("own");
        fs::create_dir(&own).unwrap();
        fs::set_permissions(&own, fs::Permissions::from_mode(0o700)).unwrap();
        create(&root, Path::new("own/written")).unwrap();
        assert_eq!(own.metadata().unwrap().permissions().mode() & 0o777, 0o700);
        assert_eq!(list(&root).unwrap(), b"own");
        fs::write(own.join("written"), "data").unwrap();
        assert!(!sweep(&root, Path::new(""), &|_| true).unwrap());
    }

    #[test]
    fn a_sweep_ends_at_the_greatest_depth() {
        let volume = tempfile::tempdir().unwrap();
        let root = OwnedFd::from(fs::File::open(volume.path()).unwrap());
        let deep = format!("{}file", "d/".repeat(MAX_DEPTH + 1));
        create(&root, Path::new(&deep)).unwrap();
        assert!(sweep(&root, Path::new(""), &|_| false).unwrap());
        fs::metadata(volume.path().join(deep)).unwrap();
    }
}
