//! What is in a container's file system: `cp`, `export`, `diff`, `commit` and sizes.

mod archive;
mod changes;
mod commit;
mod extract;
pub(crate) mod layer;
mod pack;
#[cfg(test)]
mod tests;
mod view;
mod walk;

pub use archive::{CopyIn, PathStat, TarStream};
pub use changes::{Change, ChangeKind};
pub use walk::size_below;

use crate::container::Container;
use crate::engine::Engine;
use crate::error::FindError;
use crate::volumes::Volume;
use changes::Layers;
use rustix::io::Errno;
use std::io;

/// A container's files cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    /// There is no such container.
    #[error(transparent)]
    Find(#[from] FindError),
    /// It has no such file.
    #[error("Could not find the file {path} in container {container}")]
    NoSuchPath {
        /// As it was asked for.
        path: String,
        /// The same.
        container: String,
    },
    /// What is asked for cannot be.
    #[error("{0}")]
    Invalid(String),
    /// No image is made of them.
    #[error(transparent)]
    Image(#[from] images::ImportError),
    /// This host could not.
    #[error(transparent)]
    Host(#[from] io::Error),
}

impl From<Errno> for FilesError {
    fn from(errno: Errno) -> FilesError {
        FilesError::Host(errno.into())
    }
}

impl FilesError {
    fn host(error: impl std::error::Error) -> FilesError {
        io::Error::other(crate::with_causes(&error)).into()
    }

    fn of_the_kernel() -> FilesError {
        FilesError::Invalid(
            "the kernel's files, as in /proc and /sys, are not copied: use exec for them".into(),
        )
    }

    /// Names the file that the kernel has spoken of, and whose fault it is.
    fn about(self, name: &str) -> FilesError {
        const OF_THE_REQUEST: [Errno; 9] = [
            Errno::BUSY,
            Errno::INVAL,
            Errno::ISDIR,
            Errno::LOOP,
            Errno::NAMETOOLONG,
            Errno::NOENT,
            Errno::NOTDIR,
            Errno::OVERFLOW,
            Errno::XDEV,
        ];
        let FilesError::Host(error) = self else {
            return self;
        };
        let text = format!("cannot copy {name:?}: {error}");
        match Errno::from_io_error(&error) {
            Some(errno) if OF_THE_REQUEST.contains(&errno) => FilesError::Invalid(text),
            _ => io::Error::other(text).into(),
        }
    }
}

/// Bytes of a container's files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ContainerSize {
    /// Of those that it has written.
    pub writable: u64,
    /// With its image's.
    pub total: u64,
}

impl Engine {
    /// What differs from its image, without the files that the engine gives it.
    ///
    /// # Errors
    /// When there is no such container, or its files cannot be read.
    pub async fn changes(&self, reference: &str) -> Result<Vec<Change>, FilesError> {
        let layers = self.layers(&*self.0.find(reference)?)?;
        blocking(move || Ok(layers.changes()?)).await
    }

    /// Goes through all that it has written.
    ///
    /// # Errors
    /// When there is no such container.
    pub async fn container_size(&self, reference: &str) -> Result<ContainerSize, FilesError> {
        let record = self.0.find(reference)?.record();
        let upper = self.0.paths.rootfs(&record.id).join("upper");
        let writable = blocking(move || Ok(size_below(&upper))).await?;
        let image = self.0.images.inspect(&record.image_id);
        let total = writable.saturating_add(image.map_or(0, |image| image.size));
        Ok(ContainerSize { writable, total })
    }

    fn layers(&self, container: &Container) -> Result<Layers, FilesError> {
        Ok(Layers {
            upper: self.0.paths.rootfs(&container.id).join("upper"),
            lower: self.lower(container).map_err(FilesError::host)?,
            // Only the empty files on which they are mounted; but programs would take those for secrets.
            hidden: changes::of_the_engine(match container.record().config.injects {
                true => &["run/secrets"],
                false => &[],
            }),
        })
    }
}

impl Volume {
    /// Bytes of its files; none when they are those of a device or a server.
    pub async fn size(&self) -> Option<u64> {
        let content = self.options.is_empty().then(|| self.mountpoint.clone())?;
        blocking(move || Ok(size_below(&content))).await.ok()
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, FilesError> + Send + 'static,
) -> Result<T, FilesError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(FilesError::host)?
}
