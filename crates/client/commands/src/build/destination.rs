//! The local destination of a build output. The output gets its final name only after the whole build has succeeded.

use super::request::random_id;
use crate::container::copy::unpack::Target;
use buildkit::Status;
use buildkit::grpc::Input;
use buildkit::proto::BytesMessage;
use client::{Error, Result};
use rustix::fs::Access;
use std::fs::{self, File};
use std::io::{self, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// The daemon sends every output as a tar archive.
pub(super) enum Destination {
    Stdout,
    /// A pipe or a device.
    Stream(PathBuf),
    File(Staged),
    Directory(Staged),
}

pub(super) struct Staged {
    path: PathBuf,
    /// Created only when the output arrives, so that it cannot become part of the build context.
    temporary: PathBuf,
}

fn unwritable(path: &Path) -> impl FnOnce(io::Error) -> Error {
    Error::file(format!("cannot write {}", path.display()))
}

impl Staged {
    fn new(path: &Path, is_directory: bool) -> Result<Staged> {
        let check = || -> io::Result<(PathBuf, PathBuf)> {
            let path = path.canonicalize().or_else(|_| std::path::absolute(path))?;
            if !is_directory && path.is_dir() {
                return Err(io::ErrorKind::IsADirectory.into());
            }
            let near = path
                .ancestors()
                .skip(usize::from(!is_directory))
                .find(|above| above.exists());
            let near = near
                .filter(|near| near.is_dir())
                .ok_or(io::ErrorKind::NotADirectory)?;
            rustix::fs::access(near, Access::WRITE_OK)?;
            Ok((near.to_owned(), path))
        };
        let (near, path) = check().map_err(unwritable(path))?;
        Ok(Staged {
            path,
            temporary: near.join(format!(".starling-{}", random_id()?)),
        })
    }

    fn rename(&self) -> io::Result<()> {
        self.path.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::rename(&self.temporary, &self.path)
    }

    /// Extracts the archive. An existing directory keeps its other files.
    fn unpack(&self) -> io::Result<Vec<PathBuf>> {
        let archive = BufReader::new(File::open(&self.temporary)?);
        fs::remove_file(&self.temporary)?;
        let into = |directory: &Path| {
            Target::open(directory, Path::new(""), false)?.unpack(archive, false)
        };
        if self.path.exists() {
            return into(&self.path);
        }
        fs::create_dir(&self.temporary)?;
        let devices = into(&self.temporary)?;
        self.rename().map(|()| devices)
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        // Usually the file no longer exists.
        let _ = rooted::remove_tree(&self.temporary);
    }
}

impl Destination {
    pub(super) fn file(path: &Path) -> Result<Destination> {
        match path.metadata() {
            Ok(there) if !there.is_file() && !there.is_dir() => {
                Ok(Destination::Stream(path.to_owned()))
            }
            _ => Staged::new(path, false).map(Destination::File),
        }
    }

    pub(super) fn directory(path: &Path) -> Result<Destination> {
        Staged::new(path, true).map(Destination::Directory)
    }

    fn open(&self, mode: u32) -> io::Result<File> {
        match self {
            Destination::Stdout => Ok(rustix::io::fcntl_dupfd_cloexec(io::stdout(), 0)?.into()),
            Destination::Stream(path) => File::options().write(true).open(path),
            Destination::File(staged) | Destination::Directory(staged) => File::options()
                .write(true)
                .create_new(true)
                .mode(mode)
                .open(&staged.temporary),
        }
    }

    fn path(&self) -> &Path {
        match self {
            Destination::Stdout => Path::new("standard output"),
            Destination::Stream(path) => path,
            Destination::File(staged) | Destination::Directory(staged) => &staged.path,
        }
    }

    pub(super) async fn receive(&self, input: &mut Input) -> std::result::Result<(), Status> {
        use tokio::io::AsyncWriteExt;
        let failed = |error| Status::unknown(unwritable(self.path())(error).to_string());
        // Private, as with `save`: the archive contains files that only root may read.
        let mut file = tokio::fs::File::from_std(self.open(0o600).map_err(failed)?);
        while let Some(BytesMessage { data }) = input.next().await? {
            file.write_all(&data).await.map_err(failed)?;
        }
        file.flush().await.map_err(failed)
    }

    /// Writes and publishes text that the client produced.
    pub(super) fn write(&self, text: &str) -> Result<()> {
        let written = self
            .open(0o666)
            .and_then(|mut file| file.write_all(text.as_bytes()));
        written.map_err(unwritable(self.path()))?;
        self.publish().map(drop)
    }

    /// Moves the output to its final path. Returns the device files that were skipped in a directory.
    pub(super) fn publish(&self) -> Result<Vec<PathBuf>> {
        let done = match self {
            Destination::Stdout | Destination::Stream(_) => Ok(Vec::new()),
            Destination::File(staged) => staged.rename().map(|()| Vec::new()),
            Destination::Directory(staged) => staged.unpack(),
        };
        done.map_err(unwritable(self.path()))
    }
}
