//! Extracts a container's tar archive. The container controls the contents, so names are not trusted and symlinks are
//! not followed.

use super::{BUFFER_BYTES, about};
use rustix::fd::OwnedFd;
use rustix::fs::{self, AtFlags, FileType, Gid, Mode, OFlags, Timespec, Timestamps, Uid};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use tar::{Archive, Entry, EntryType, Header};

/// The destination of a copy.
pub(crate) struct Target {
    directory: OwnedFd,
    /// The name in the directory under which everything is extracted. May be empty.
    name: Vec<u8>,
    keep_owners: bool,
}

impl Target {
    pub(crate) fn open(directory: &Path, name: &Path, keep_owners: bool) -> io::Result<Target> {
        Ok(Target {
            directory: fs::open(
                directory,
                rooted::DIRECTORY | OFlags::CLOEXEC,
                Mode::empty(),
            )?,
            name: name.as_os_str().as_bytes().to_vec(),
            // Only root can change the owner of a file.
            keep_owners: keep_owners && rustix::process::geteuid().is_root(),
        })
    }

    /// Extracts the archive and returns the device files, which are skipped because they would refer to this host's
    /// devices. So are named pipes on macOS. With `has_top`, each name starts with the source's name.
    pub(crate) fn unpack(&self, archive: impl Read, has_top: bool) -> io::Result<Vec<PathBuf>> {
        let (mut directories, mut devices) = (Vec::new(), Vec::new());
        if !has_top && !self.name.is_empty() {
            fs::mkdirat(&self.directory, &self.name[..], Mode::from_raw_mode(0o755))?;
        }
        for entry in Archive::new(archive).entries()? {
            let mut entry = entry?;
            let path = self.target_path(&entry.path_bytes(), has_top)?;
            let shown = Path::new(OsStr::from_bytes(&path));
            match entry.header().entry_type() {
                EntryType::Char | EntryType::Block => devices.push(shown.to_owned()),
                EntryType::Fifo if platform::IS_PORTABLE => devices.push(shown.to_owned()),
                EntryType::XGlobalHeader => {}
                kind => {
                    self.make(&path, &mut entry, has_top)
                        .map_err(about(shown))?;
                    if kind.is_dir() && !path.is_empty() {
                        directories.push((path, entry.header().clone()));
                    }
                }
            }
        }
        // Do this last and innermost first: adding files changes a directory's mtime, and its mode may forbid adding
        // them.
        for (path, header) in directories.iter().rev() {
            self.describe(
                &rooted::open_real(&self.directory, path, OFlags::DIRECTORY)?.into(),
                header,
            )?;
        }
        Ok(devices)
    }

    /// Maps a name in the archive to a path under the directory.
    fn target_path(&self, name: &[u8], has_top: bool) -> io::Result<Vec<u8>> {
        let outside = || {
            io::Error::other(format!(
                "{:?} is outside the destination",
                OsStr::from_bytes(name)
            ))
        };
        let name = rooted::clean(name).ok_or_else(outside)?;
        let below = name.split(|byte| *byte == b'/').skip(usize::from(has_top));
        let parts = std::iter::once(&self.name[..])
            .chain(below)
            .filter(|part| !part.is_empty());
        Ok(parts.collect::<Vec<_>>().join(&b'/'))
    }

    fn make(&self, path: &[u8], entry: &mut Entry<impl Read>, has_top: bool) -> io::Result<()> {
        // Leave the directory that the user named unchanged.
        let Some((parent, name)) = rooted::split(path) else {
            return Ok(());
        };
        let parent = rooted::open_real(&self.directory, parent, rooted::DIRECTORY)?;
        let header = entry.header().clone();
        let kind = header.entry_type();
        let there = match fs::statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => None,
            there => Some(FileType::from_raw_mode(there?.st_mode) == FileType::Directory),
        };
        match (there, kind.is_dir()) {
            (Some(true), true) => return Ok(()),
            (Some(true), false) => {
                return Err(io::Error::other(
                    "cannot overwrite directory with non-directory",
                ));
            }
            (Some(false), true) => {
                return Err(io::Error::other(
                    "cannot overwrite non-directory with directory",
                ));
            }
            (Some(false), false) => fs::unlinkat(&parent, name, AtFlags::empty())?,
            (None, _) => {}
        }
        let link = entry.link_name_bytes().unwrap_or_default().into_owned();
        match kind {
            EntryType::Directory => fs::mkdirat(&parent, name, Mode::RWXU)?,
            EntryType::Symlink => {
                fs::symlinkat(&link[..], &parent, name)?;
                if self.keep_owners {
                    let (user, group) = owner(&header)?;
                    fs::chownat(
                        &parent,
                        name,
                        Some(Uid::from_raw(user)),
                        Some(Gid::from_raw(group)),
                        AtFlags::SYMLINK_NOFOLLOW,
                    )?;
                }
                fs::utimensat(&parent, name, &times(&header)?, AtFlags::SYMLINK_NOFOLLOW)?;
            }
            EntryType::Link => {
                let first = self.target_path(&link, has_top)?;
                let (above, first) = rooted::split(&first).ok_or(Errno::ISDIR)?;
                let above = rooted::open_real(&self.directory, above, rooted::DIRECTORY)?;
                fs::linkat(above, first, &parent, name, AtFlags::empty())?;
            }
            EntryType::Fifo => {
                platform::make_fifo(&parent, name)?;
                self.describe(
                    &rooted::open_real(&parent, name, OFlags::NONBLOCK)?.into(),
                    &header,
                )?;
            }
            _ => self.file(&parent, name, entry)?,
        }
        Ok(())
    }

    fn file(&self, parent: &OwnedFd, name: &[u8], entry: &mut Entry<impl Read>) -> io::Result<()> {
        let new = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = File::from(fs::openat(parent, name, new, Mode::RUSR | Mode::WUSR)?);
        let mut writer =
            BufWriter::with_capacity(entry.size().min(BUFFER_BYTES as u64) as usize, &file);
        if io::copy(entry, &mut writer)? < entry.size() {
            return Err(io::Error::other("the archive is truncated in this file"));
        }
        writer.flush()?;
        self.describe(&file, entry.header())
    }

    /// Sets owner, mode and time.
    fn describe(&self, file: &File, header: &Header) -> io::Result<()> {
        let (user, group) = owner(header)?;
        if self.keep_owners {
            std::os::unix::fs::fchown(file, Some(user), Some(group))?;
        }
        let mut mode = Mode::from_raw_mode(header.mode()? as fs::RawMode);
        // As with `cp -p`, a setuid or setgid file must not run as the user who copied it.
        let now = fs::fstat(file)?;
        if !header.entry_type().is_dir() && (now.st_uid, now.st_gid) != (user, group) {
            mode.remove(Mode::SUID | Mode::SGID);
        }
        fs::fchmod(file, mode)?;
        Ok(fs::futimens(file, &times(header)?)?)
    }
}

fn owner(header: &Header) -> io::Result<(u32, u32)> {
    // Image archives leave these fields empty.
    if (header.as_old().uid, header.as_old().gid) == ([0; 8], [0; 8]) {
        return Ok((0, 0));
    }
    let id = |id: u64| {
        u32::try_from(id)
            .ok()
            .filter(|id| *id != u32::MAX)
            .ok_or(Errno::OVERFLOW)
    };
    Ok((id(header.uid()?)?, id(header.gid()?)?))
}

fn times(header: &Header) -> io::Result<Timestamps> {
    let time = Timespec {
        tv_sec: header.mtime()?.cast_signed(),
        tv_nsec: 0,
    };
    Ok(Timestamps {
        last_access: time,
        last_modification: time,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use EntryType::{Char, Directory, Link, Regular, Symlink};
    use std::os::unix::fs::MetadataExt;

    /// Extracts to `copy`, next to a file named `other`.
    fn unpacked(
        entries: &[(EntryType, &str, &str)],
    ) -> (tempfile::TempDir, io::Result<Vec<PathBuf>>) {
        let mut archive = tar::Builder::new(Vec::new());
        for (kind, name, link) in [(Directory, "top", "")].iter().chain(entries) {
            let mut header = Header::new_gnu();
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_link_name_literal(link).unwrap();
            header.set_entry_type(*kind);
            header.set_mode(0o4755);
            header.set_uid(54321);
            header.set_gid(54321);
            header.set_size(0);
            header.set_cksum();
            archive.append(&header, io::empty()).unwrap();
        }
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("other"), "mine").unwrap();
        let target = Target::open(dir.path(), Path::new("copy"), false).unwrap();
        (dir, target.unpack(&archive.into_inner().unwrap()[..], true))
    }

    #[test]
    fn nothing_beside_the_copy_is_touched() {
        let up = (Symlink, "top/up", "..");
        for (entries, accepted) in [
            (&[(Regular, "../other", "")][..], false),
            (&[(Regular, "other", "")], false),
            (&[up, (Regular, "top/up/other", "")], false),
            (&[up, (Directory, "top/up", "")], false),
            (&[up, (Link, "top/a", "top/up/other")], false),
            (&[(Link, "top/a", "other")], false),
            (
                &[(Symlink, "top/a", "../other"), (Regular, "top/a", "")],
                true,
            ),
        ] {
            let (dir, result) = unpacked(entries);
            assert_eq!(result.is_ok(), accepted, "{entries:?}: {result:?}");
            let other = dir.path().join("other").metadata().unwrap();
            assert_eq!((other.len(), other.nlink()), (4, 1), "{entries:?}");
            assert_eq!(dir.path().read_dir().unwrap().count(), 2);
        }
    }

    #[test]
    fn no_device_and_no_setuid_for_another_owner() {
        let (dir, devices) = unpacked(&[(Regular, "top/a", ""), (Char, "top/null", "")]);
        assert_eq!(devices.unwrap(), [Path::new("copy/null")]);
        assert!(!dir.path().join("copy/null").exists());
        assert_eq!(
            dir.path().join("copy/a").metadata().unwrap().mode() & 0o7777,
            0o755
        );
    }
}
