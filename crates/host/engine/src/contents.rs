//! Access to a container's file system: `cp`, `export`, `diff`, `commit` and sizes.

mod archive;
mod attributes;
mod changes;
mod commit;
mod ended;
mod extract;
mod holes;
pub(crate) mod layer;
mod open_directories;
mod pack;
mod put;
mod room;
#[cfg(test)]
mod tests;
mod view;
mod volume;
mod walk;

pub use archive::{CopyIn, PathStat, TarStream};
pub use changes::{Change, ChangeKind};
pub use put::PathContent;
pub use volume::VolumeImport;
pub(crate) use volume::{refuse_device, unpack};
pub use walk::size_below;
pub(crate) use walk::usage_below;

use crate::container::Container;
use crate::engine::Engine;
use crate::error::{FindError, VolumeError};
use crate::volumes::Volume;
use changes::Layers;
use futures_util::future::BoxFuture;
use rustix::io::Errno;
use std::io;

/// A container's files cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    /// There is no such container.
    #[error(transparent)]
    Find(#[from] FindError),
    /// The container has no such file.
    #[error("Could not find the file {path} in container {container}")]
    NoSuchPath {
        /// The path as requested.
        path: String,
        /// The container as requested.
        container: String,
    },
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The volume is missing or invalid.
    #[error(transparent)]
    Volume(#[from] VolumeError),
    /// The state of the volume or the container does not allow the request.
    #[error("{0}")]
    Conflict(String),
    /// An image could not be created from the files.
    #[error(transparent)]
    Image(#[from] images::ImportError),
    /// An I/O error on this host.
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
        io::Error::other(notation::error::with_causes(&error)).into()
    }

    fn kernel_files() -> FilesError {
        FilesError::Invalid(
            "the kernel's files, such as those in /proc and /sys, cannot be copied: use exec instead".into(),
        )
    }

    /// Adds the file's name to an I/O error, and classifies the error as the request's or the host's.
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

/// The size of a container's files in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ContainerSize {
    /// The size of the writable layer.
    pub writable: u64,
    /// The size including the image.
    pub total: u64,
}

impl Engine {
    /// Lists the container's differences from its image, without the files that the engine adds.
    ///
    /// # Errors
    /// When there is no such container, or its files cannot be read.
    pub fn changes<'a>(
        &'a self,
        reference: &'a str,
    ) -> BoxFuture<'a, Result<Vec<Change>, FilesError>> {
        Box::pin(async move {
            let _timer = metrics::RECORDED.container_actions.time("changes");
            let container = self.0.find(reference)?;
            let layers = self.layers(&container)?;
            let changes = isolation::blocking::<_, FilesError>(move || Ok(layers.changes()?)).await;
            self.gate_of(&container).confirm().await?;
            changes
        })
    }

    /// Computes the container's size by walking its writable layer.
    ///
    /// # Errors
    /// When there is no such container.
    pub fn container_size<'a>(
        &'a self,
        reference: &'a str,
    ) -> BoxFuture<'a, Result<ContainerSize, FilesError>> {
        Box::pin(async move {
            let record = self.0.find(reference)?.record();
            let upper = self.0.paths.rootfs(&record.id).join("upper");
            let writable =
                isolation::blocking::<_, FilesError>(move || Ok(size_below(&upper))).await?;
            let image = self.0.images.inspect(&record.image_id);
            let total = writable.saturating_add(image.map_or(0, |image| image.size));
            Ok(ContainerSize { writable, total })
        })
    }

    fn layers(&self, container: &Container) -> Result<Layers, FilesError> {
        self.check_layer(&container.id)?;
        Ok(Layers {
            upper: self.0.paths.rootfs(&container.id).join("upper"),
            lower: self.lower(container).map_err(FilesError::host)?,
            // These are only empty mount points, but applications would mistake them for secrets.
            hidden: changes::engine_paths(match container.record().config.injects {
                true => &["run/secrets"],
                false => &[],
            }),
        })
    }
}

impl Volume {
    /// The size of the volume's files in bytes. `None` if it is backed by a device or a server.
    pub async fn size(&self) -> Option<u64> {
        let content = self.options.is_empty().then(|| self.mountpoint.clone())?;
        isolation::blocking::<_, FilesError>(move || Ok(size_below(&content)))
            .await
            .ok()
    }
}

impl From<isolation::Unfinished> for FilesError {
    fn from(why: isolation::Unfinished) -> Self {
        FilesError::Host(why.into())
    }
}
