//! Packs local files into a tar archive, preserving modes, times, symlinks and hard links.

use super::about;
use std::collections::HashMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use tar::{Builder, EntryType, Header};

/// Packs `source` under `name`, or only its contents if `name` is empty. Returns the total size of the files.
pub(super) fn pack(source: &Path, name: &Path, to: impl Write) -> io::Result<u64> {
    let mut packer = Packer::new(to);
    let mut left = vec![(source.to_owned(), name.to_owned())];
    while let Some((path, name)) = left.pop() {
        let metadata = path.symlink_metadata().map_err(about(&path))?;
        // A socket is useless without its process, and tar cannot represent it.
        if name != Path::new("") && !metadata.file_type().is_socket() {
            packer.add(&path, &name, &metadata).map_err(about(&path))?;
        }
        if metadata.is_dir() {
            for entry in fs::read_dir(&path).map_err(about(&path))? {
                let entry = entry?;
                left.push((entry.path(), name.join(entry.file_name())));
            }
        }
    }
    packer.archive.into_inner()?.flush()?;
    Ok(packer.bytes)
}

/// Packs each path under its name, without the contents of directories. Skips paths that no longer exist.
pub(super) fn pack_list(files: &[(PathBuf, PathBuf)], to: impl Write) -> io::Result<()> {
    let mut packer = Packer::new(to);
    for (path, name) in files {
        let added =
            path.symlink_metadata()
                .and_then(|metadata| match metadata.file_type().is_socket() {
                    true => Ok(()),
                    false => packer.add(path, name, &metadata),
                });
        match added {
            Err(err) if err.kind() == io::ErrorKind::NotFound => {}
            added => added.map_err(about(path))?,
        }
    }
    packer.archive.into_inner()?.flush()
}

struct Packer<W: Write> {
    archive: Builder<W>,
    /// The first name of each hard-linked file, by device and inode.
    names: HashMap<(u64, u64), PathBuf>,
    bytes: u64,
}

impl<W: Write> Packer<W> {
    fn new(to: W) -> Self {
        Packer {
            archive: Builder::new(to),
            names: HashMap::new(),
            bytes: 0,
        }
    }

    fn add(&mut self, path: &Path, name: &Path, metadata: &Metadata) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_metadata(metadata);
        header.set_mode(metadata.mode() & 0o7777);
        header.set_size(0);
        if metadata.is_symlink() {
            let target = fs::read_link(path)?;
            // Store the target verbatim if it fits, since `append_link` normalizes it.
            return match header.set_link_name_literal(target.as_os_str().as_encoded_bytes()) {
                Ok(()) => self.archive.append_data(&mut header, name, io::empty()),
                Err(_) => self.archive.append_link(&mut header, name, target),
            };
        }
        if !metadata.is_file() {
            let device = metadata.rdev() as rustix::fs::Dev;
            header.set_device_major(rustix::fs::major(device))?;
            header.set_device_minor(rustix::fs::minor(device))?;
            return self.archive.append_data(&mut header, name, io::empty());
        }
        if metadata.nlink() > 1 {
            let first = self
                .names
                .entry((metadata.dev(), metadata.ino()))
                .or_insert_with(|| name.to_owned());
            if first != name {
                header.set_entry_type(EntryType::Link);
                return self.archive.append_link(&mut header, name, first);
            }
        }
        header.set_size(metadata.len());
        let mut content = File::open(path)?.take(metadata.len());
        self.archive.append_data(&mut header, name, &mut content)?;
        if content.limit() > 0 {
            return Err(io::Error::other("it shrank while it was read"));
        }
        self.bytes += metadata.len();
        Ok(())
    }
}
