//! Puts one file or directory into a volume that may be in use. It is unpacked beside its place, and appears there in
//! one step. Containers may change the volume meanwhile, so each directory is opened once, and no symlink is followed.

use super::extract::{Extraction, remove};
use super::walk::Node;
use super::{FilesError, refuse_device};
use crate::engine::Engine;
use futures_util::future::BoxFuture;
use notation::path::unescape;
use rustix::fs::{AtFlags, Mode, OFlags, RenameFlags, renameat_with};
use rustix::io::Errno;
use sandbox::Owners;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The name of the file or directory in the archive.
const ENTRY: &[u8] = b"entry";
/// The characters of its own name that a replaced file keeps. With its suffix, the name must fit into 255 bytes.
const KEPT_NAME_CHARS: usize = 59;

/// What a tar has for the path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathContent {
    /// Its member `entry`, a file or a directory. The directory above the path must exist.
    Entry,
    /// All of it, as a directory. It takes the place of an empty one, and missing ones above it are created.
    Directory,
}

impl Engine {
    /// Puts the `content` of a tar at `path` in a volume, with its owner, mode, times and attributes. With `force`,
    /// what is there gets another name in its directory, whose path is returned.
    ///
    /// # Errors
    /// When the path exists without `force`, its directory is missing or behind a symlink, the archive is damaged, or
    /// this host may not write to the volume. The volume is then unchanged.
    pub fn put_in_volume<'a>(
        &'a self,
        name: &'a str,
        path: &'a str,
        content: PathContent,
        force: bool,
        mut tar: Box<dyn Read + Send>,
    ) -> BoxFuture<'a, Result<Option<String>, FilesError>> {
        Box::pin(async move {
            let volume = self.volume(name)?.volume;
            refuse_device(&volume)?;
            self.check_not_mounted(name, path)?;
            let upload = self.count_as_writer(name).await?;
            let (engine, name, path) = (self.clone(), name.to_owned(), path.to_owned());
            isolation::blocking::<_, FilesError>(move || {
                let writable = || {
                    let content = engine.0.volumes.content_for_upload(&name, &upload)?;
                    engine.check_lease(&name).map(|()| content)
                };
                let place = NameInVolume::find(&writable()?, &path, content)?;
                // A volume's server does not pass `syncfs` on. It is opened first, to get the errors of all writes.
                let disk = File::open(&volume.mountpoint)?;
                place.put(&mut tar, force, || {
                    rustix::fs::syncfs(&disk)?;
                    writable().map(drop)
                })
            })
            .await
        })
    }

    /// A mount of a subpath would stay on the replaced directory, and its writes with it. One on top of it would end.
    fn check_not_mounted(&self, name: &str, path: &str) -> Result<(), FilesError> {
        let path = notation::path::absolute("/", &String::from_utf8_lossy(&unescape(path)));
        for view in self.list().iter().filter(|it| it.state.is_up()) {
            let (config, targets) = (&view.record.config, mount_points(view.state.pid)?);
            let is_affected = |at: &Path, subpath: &str| {
                let part = notation::path::absolute("/", subpath);
                let shown = Path::new(&path).strip_prefix(&part).map(|it| at.join(it));
                (!subpath.is_empty() && Path::new(&part).starts_with(&path))
                    || shown.is_ok_and(|it| targets.iter().any(|on| on.starts_with(&it)))
            };
            if crate::volumes::of(config)
                .any(|(at, it)| it.name == name && is_affected(at, &it.subpath))
            {
                return Err(FilesError::Conflict(format!(
                    "container {} mounts {path} or a part of it: stop it first, or restore the files in it",
                    view.record.config.name
                )));
            }
        }
        Ok(())
    }
}

/// The paths in a container that have a mount. Only the kernel knows those of its uploads.
fn mount_points(pid: impl std::fmt::Display) -> io::Result<Vec<PathBuf>> {
    let table = match std::fs::read(format!("/proc/{pid}/mountinfo")) {
        // The process has ended meanwhile.
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::InvalidInput
            ) =>
        {
            Vec::new()
        }
        table => table?,
    };
    let escapes = [
        (r"\040", " "),
        (r"\011", "\t"),
        (r"\012", "\n"),
        (r"\134", r"\"),
    ];
    let plain = |field: &str| {
        escapes
            .iter()
            .fold(field.to_owned(), |text, (from, to)| text.replace(from, to))
    };
    let table = String::from_utf8_lossy(&table);
    Ok(Vec::from_iter(table.lines().filter_map(|it| {
        Some(plain(it.split(' ').nth(4)?).into())
    })))
}

/// A name in an open directory of a volume. Its texts are escaped as in a backup's list of files.
struct NameInVolume {
    directory: Node,
    /// The directory's path in the volume, with a final slash unless it is empty.
    above: String,
    name: String,
    content: PathContent,
}

impl NameInVolume {
    fn find(root: &Path, path: &str, content: PathContent) -> Result<NameInVolume, FilesError> {
        let mut parts = Vec::from_iter(path.split('/').filter(|it| !matches!(*it, "" | ".")));
        let is_plain = !parts.contains(&"..");
        let Some(name) = parts.pop().filter(|_| is_plain) else {
            let text = "name a file or a directory below the volume's root, without '..'";
            return Err(FilesError::Invalid(text.into()));
        };
        if content == PathContent::Directory && !parts.is_empty() {
            let above = String::from_utf8(unescape(&parts.join("/")));
            let text =
                "only the last name in the path of an import may have bytes that are not UTF-8";
            let above = above.map_err(|_| FilesError::Invalid(text.into()))?;
            crate::volumes::subpath::create(root, &above)?;
        }
        let (mut directory, mut above) = (Node::of_host(root)?, String::new());
        for part in parts {
            above += part;
            directory = match Node::at(&directory.fd, &unescape(part))? {
                Some(node) if node.kind().is_dir() => node,
                Some(_) => {
                    return Err(FilesError::Conflict(format!(
                        "{above} in the volume is not a directory, and symlinks are not followed: restore {above} itself"
                    )));
                }
                None => {
                    return Err(FilesError::Conflict(format!(
                        "the volume has no directory {above}: create it, or restore all of {above}"
                    )));
                }
            };
            above.push('/');
        }
        let name = name.to_owned();
        Ok(NameInVolume {
            directory,
            above,
            name,
            content,
        })
    }

    fn is_taken(&self) -> FilesError {
        FilesError::Conflict(format!(
            "{}{} exists in the volume: use --force to replace it, which keeps it under another name",
            self.above, self.name
        ))
    }

    /// `check` runs when the files are complete, and may still refuse them.
    fn put(
        &self,
        tar: &mut dyn Read,
        force: bool,
        check: impl FnOnce() -> Result<(), FilesError>,
    ) -> Result<Option<String>, FilesError> {
        let directory = &self.directory.fd;
        let present = Node::at(directory, &unescape(&self.name))?;
        let is_free = match &present {
            Some(it) if self.content == PathContent::Directory => is_empty_directory(it)?,
            present => present.is_none(),
        };
        if !force && !is_free {
            return Err(self.is_taken());
        }
        let unique = format!("{:.8}", crate::create::new_id()?);
        let name = format!(".starling-restore-{unique}");
        rustix::fs::mkdirat(directory, name.as_str(), Mode::from_raw_mode(0o700))?;
        let staging = Node::at(directory, name.as_bytes())?.filter(|it| it.kind().is_dir());
        let staging =
            staging.ok_or_else(|| io::Error::other("a container has removed the new files"))?;
        let unpacked = unpack(tar, &staging, self.content).and_then(|()| check());
        let placed = unpacked.and_then(|()| self.install(&staging, force, &unique));
        if let Err(error) = remove(directory, name.as_bytes(), &staging, 0) {
            tracing::warn!(directory = self.above, name, %error, "a temporary directory stays in a volume");
        }
        let replaced = placed?;
        // This also waits for synchronous standbys, which get all changes in order.
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        rustix::fs::fsync(rustix::fs::openat(directory, ".", flags, Mode::empty())?)?;
        Ok(replaced)
    }

    /// The replaced file is never in `staging`, which is deleted.
    fn install(
        &self,
        staging: &Node,
        force: bool,
        unique: &str,
    ) -> Result<Option<String>, FilesError> {
        let (directory, name) = (&self.directory.fd, self.name.as_str());
        let move_to = |to: &str| {
            renameat_with(
                &staging.fd,
                ENTRY,
                directory,
                unescape(to),
                RenameFlags::NOREPLACE,
            )
        };
        if self.content == PathContent::Directory {
            // This fails for all but an empty directory.
            rustix::fs::unlinkat(directory, unescape(name), AtFlags::REMOVEDIR).ok();
        }
        match move_to(name) {
            Ok(()) => return Ok(None),
            Err(Errno::EXIST) if force => {}
            Err(Errno::EXIST) => return Err(self.is_taken()),
            Err(error) => return Err(error.into()),
        }
        let kept = format!("{name:.KEPT_NAME_CHARS$}.replaced-{unique}");
        move_to(&kept)?;
        match renameat_with(
            directory,
            unescape(&kept),
            directory,
            unescape(name),
            RenameFlags::EXCHANGE,
        ) {
            Ok(()) => Ok(Some(format!("{}{kept}", self.above))),
            // A volume's server can fail after the exchange, so neither name is deleted.
            Err(error) => Err(FilesError::Conflict(format!(
                "cannot exchange {above}{name} with its restored copy {above}{kept}: {error}; look at both",
                above = self.above
            ))),
        }
    }
}

fn is_empty_directory(node: &Node) -> io::Result<bool> {
    Ok(node.kind().is_dir()
        && std::fs::read_dir(rooted::proc_path(&node.fd, b""))?
            .next()
            .is_none())
}

fn unpack(tar: &mut dyn Read, staging: &Node, content: PathContent) -> Result<(), FilesError> {
    let root = match content {
        PathContent::Entry => staging.fd.try_clone()?,
        PathContent::Directory => {
            let (mode, flags) = (
                Mode::from_raw_mode(0o755),
                OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC,
            );
            rustix::fs::mkdirat(&staging.fd, ENTRY, mode)?;
            let entry = rustix::fs::openat(&staging.fd, ENTRY, flags, mode)?;
            // The daemon's umask has cleared some bits.
            rustix::fs::fchmod(&entry, mode)?;
            entry
        }
    };
    let extraction = Extraction {
        into: rooted::enter(&root, b"", |_, _, _| Err(Errno::NOENT))?,
        root: &root,
        owners: Owners::default(),
        owner: None,
        keep_kinds: false,
        is_volume: true,
    };
    extraction.run(tar)?;
    match Node::at(&staging.fd, ENTRY)? {
        Some(_) => Ok(()),
        None => Err(FilesError::Invalid(
            "the archive has no member named entry".into(),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::ffi::OsStringExt;
    use std::os::unix::fs::{MetadataExt, symlink};

    fn archive(content: &str) -> Vec<u8> {
        let (mut tar, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
        header.set_size(content.len() as u64);
        header.set_mode(0o640);
        header.set_uid(rustix::process::getuid().as_raw().into());
        header.set_gid(rustix::process::getgid().as_raw().into());
        header.set_mtime(1000);
        tar.append_data(&mut header, "entry", content.as_bytes())
            .unwrap();
        tar.into_inner().unwrap()
    }

    fn put(root: &Path, path: &str, mut tar: &[u8], force: bool) -> Result<Option<String>, String> {
        let put = NameInVolume::find(root, path, PathContent::Entry)
            .and_then(|it| it.put(&mut tar, force, || Ok(())));
        put.map_err(|error| error.to_string())
    }

    fn names(directory: &Path) -> usize {
        fs::read_dir(directory).unwrap().count()
    }

    #[test]
    fn a_whole_archive_takes_the_place_of_a_missing_or_empty_directory_only() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        let import = |path: &str, tar: &[u8]| {
            let place = NameInVolume::find(root, path, PathContent::Directory)?;
            place.put(&mut &*tar, false, || Ok(()))
        };
        fs::create_dir(root.join("empty")).unwrap();
        fs::write(root.join("file"), "").unwrap();
        assert!(import("empty", &archive("one")[..600]).is_err());
        assert!(root.join("empty").metadata().unwrap().is_dir());
        for path in ["empty", "a/b/c"] {
            assert_eq!(import(path, &archive("one")).unwrap(), None);
            assert!(import(path, &archive("two")).is_err());
            assert_eq!(fs::read(root.join(path).join("entry")).unwrap(), b"one");
        }
        assert!(import("file", &archive("one")).is_err());
        assert_eq!(names(root), 3);
    }

    #[test]
    fn names_that_are_not_utf_8_are_escaped() {
        let root = tempfile::tempdir().unwrap();
        let at = |path: &str| {
            root.path()
                .join(std::ffi::OsString::from_vec(unescape(path)))
        };
        let path = r"\xff/caf\xe9";
        fs::create_dir(at(r"\xff")).unwrap();
        assert_eq!(put(root.path(), path, &archive("one"), false), Ok(None));
        assert!(put(root.path(), path, &archive("two"), false).is_err());
        let kept = put(root.path(), path, &archive("two"), true).unwrap();
        assert_eq!(fs::read(at(&kept.unwrap())).unwrap(), b"one");
        assert_eq!(fs::read(at(path)).unwrap(), b"two");
    }

    #[test]
    fn a_file_is_replaced_only_by_force_and_is_then_kept() {
        let root = tempfile::tempdir().unwrap();
        let (root, long) = (root.path(), "\u{10000}".repeat(63));
        fs::create_dir(root.join("d")).unwrap();
        for path in ["d/a".to_owned(), format!("d/{long}")] {
            let read = |path: &str| fs::read_to_string(root.join(path)).unwrap();
            assert_eq!(
                put(root, &format!("/./{path}"), &archive("one"), false),
                Ok(None)
            );
            let found = root.join(&path).metadata().unwrap();
            assert_eq!((found.mode() & 0o7777, found.mtime()), (0o640, 1000));
            assert!(
                put(root, &path, &archive("two"), false)
                    .unwrap_err()
                    .contains("--force")
            );
            assert_eq!(read(&path), "one");
            let kept = put(root, &path, &archive("two"), true).unwrap().unwrap();
            assert_eq!([read(&path), read(&kept)], ["two", "one"]);
        }
        assert_eq!(names(&root.join("d")), 4);
    }

    #[test]
    fn a_failure_or_a_file_that_appears_meanwhile_leaves_the_volume_as_it_is() {
        let root = tempfile::tempdir().unwrap();
        let (root, tar) = (root.path(), archive("new"));
        let place = NameInVolume::find(root, "a", PathContent::Entry).unwrap();
        let appears = || Ok(fs::write(root.join("a"), "old")?);
        assert!(place.put(&mut &tar[..], false, appears).is_err());
        let refuses = || Err(FilesError::Conflict("no lease".into()));
        assert!(place.put(&mut &tar[..], true, refuses).is_err());
        assert!(put(root, "a", &tar[..513], true).is_err());
        assert_eq!(fs::read_to_string(root.join("a")).unwrap(), "old");
        assert_eq!(names(root), 1);
    }

    #[test]
    fn no_path_leads_out_of_the_volume() {
        let both = tempfile::tempdir().unwrap();
        let [root, outside] = ["root", "outside"].map(|it| both.path().join(it));
        [&root, &outside]
            .map(fs::create_dir)
            .into_iter()
            .for_each(Result::unwrap);
        symlink(&outside, root.join("link")).unwrap();
        for path in ["link/a", "../outside/a", "..", "/", "missing/a"] {
            assert!(put(&root, path, &archive("x"), true).is_err(), "{path}");
        }
        let kept = put(&root, "link", &archive("x"), true).unwrap().unwrap();
        assert_eq!(fs::read_link(root.join(kept)).unwrap(), outside);
        assert_eq!((names(&outside), names(&root)), (0, 2));
    }
}
