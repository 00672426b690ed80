//! The client's disk and Git, for `--protect`.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use compose::stack::protect::{Checkout, Entry, FileKind, Repository};
use notation::mounts::{ARCHIVE_ROOT, MAX_PACKED_BYTES};

use super::git;

/// The files of a project.
pub(super) struct ProjectFiles {
    directory: String,
    repository: OnceCell<Result<Option<Repository>, String>>,
}

impl ProjectFiles {
    pub(super) fn of(directory: &str) -> Self {
        ProjectFiles {
            directory: directory.into(),
            repository: OnceCell::new(),
        }
    }
}

fn is_absent(err: &io::Error) -> bool {
    matches!(err.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

fn failed(path: &str) -> impl FnOnce(io::Error) -> String {
    move |err| format!("cannot read {path}: {err}")
}

impl Checkout for ProjectFiles {
    fn stat(&self, path: &str, follows_link: bool) -> Result<Option<(FileKind, u32)>, String> {
        let found = match follows_link {
            true => std::fs::metadata(path),
            false => std::fs::symlink_metadata(path),
        };
        let found = match found {
            Err(err) if is_absent(&err) => return Ok(None),
            found => found.map_err(failed(path))?,
        };
        let kind = match found.file_type() {
            kind if kind.is_file() => FileKind::File,
            kind if kind.is_dir() => FileKind::Directory,
            kind if kind.is_symlink() => FileKind::Link,
            _ => FileKind::Special,
        };
        Ok(Some((kind, found.permissions().mode() & 0o777)))
    }

    fn names(&self, directory: &str) -> Result<Vec<String>, String> {
        let name = |entry: io::Result<std::fs::DirEntry>| {
            let name = entry?.file_name().into_string();
            name.map_err(|name| io::Error::other(format!("the name {name:?} is not UTF-8")))
        };
        let names = std::fs::read_dir(directory).and_then(|all| all.map(name).collect());
        let mut names: Vec<String> = names.map_err(failed(directory))?;
        names.sort();
        Ok(names)
    }

    fn content(&self, path: &str, limit: usize) -> Result<Vec<u8>, String> {
        let mut bytes = Vec::new();
        let read =
            std::fs::File::open(path).and_then(|it| it.take(limit as u64).read_to_end(&mut bytes));
        read.map(|_| bytes).map_err(failed(path))
    }

    fn link(&self, path: &str) -> Result<Vec<u8>, String> {
        let target = std::fs::read_link(path).map_err(failed(path))?;
        Ok(target.into_os_string().into_vec())
    }

    fn real(&self, path: &str) -> Result<String, String> {
        match (std::fs::canonicalize(path), path.rsplit_once('/')) {
            (Err(err), Some((parent, name))) if is_absent(&err) => {
                let parent = self.real(if parent.is_empty() { "/" } else { parent })?;
                Ok(notation::path::absolute(&parent, name))
            }
            (real, _) => Ok(real.map_err(failed(path))?.to_string_lossy().into_owned()),
        }
    }

    fn repository(&self) -> Result<Option<&Repository>, String> {
        let read = || git::repository(&self.real(&self.directory)?);
        let found = self.repository.get_or_init(read).as_ref();
        found.map(Option::as_ref).map_err(String::clone)
    }

    fn ignored(&self, paths: &[String]) -> Result<BTreeSet<String>, String> {
        match paths {
            [] => Ok(BTreeSet::new()),
            _ => (self.repository()?).map_or(Ok(BTreeSet::new()), |it| git::ignored(it, paths)),
        }
    }

    fn committed(&self, path: &str) -> Result<Vec<u8>, String> {
        git::committed(path)
    }

    fn pack(&self, entries: &[Entry]) -> Result<(Vec<u8>, usize), String> {
        pack(entries).map_err(|err| format!("cannot pack it: {err}"))
    }
}

/// Times and owners are left out, because they differ between checkouts.
fn pack(entries: &[Entry]) -> io::Result<(Vec<u8>, usize)> {
    let mut archive = tar::Builder::new(Vec::new());
    for Entry {
        path,
        kind,
        mode,
        data,
    } in entries
    {
        let (mut header, path) = (tar::Header::new_gnu(), Path::new(ARCHIVE_ROOT).join(path));
        let path = std::path::PathBuf::from_iter(path.components());
        header.set_mode(*mode);
        header.set_size(0);
        match kind {
            FileKind::Link => {
                header.set_entry_type(tar::EntryType::Symlink);
                archive.append_link(&mut header, path, std::ffi::OsStr::from_bytes(data))?;
                continue;
            }
            FileKind::Directory => header.set_entry_type(tar::EntryType::Directory),
            FileKind::File | FileKind::Special => header.set_size(data.len() as u64),
        }
        archive.append_data(&mut header, path, data.as_slice())?;
    }
    let plain = archive.into_inner()?;
    let size = plain.len();
    // Another client may compress differently, which would count as a change.
    if size < MAX_PACKED_BYTES {
        return Ok((plain, size));
    }
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
    packed.write_all(&plain)?;
    Ok((packed.finish()?, size))
}
