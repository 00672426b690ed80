//! Volumes: directories of this host that outlive containers. Docker's `local` driver is the only one.
//!
//! ```text
//! <data root>/volumes/<name>/volume.json   its record; only root reads it, since options may hold passwords
//! <data root>/volumes/<name>/_data         its content, or where its device is mounted while a container uses it
//! <data root>/mounts/<container>.<n>       a volume's subpath while a container that uses it is being started
//! ```
//! A volume's record is stored next to its content, so it survives the loss of the containers' records. Its users are
//! derived from those records. An anonymous volume (requested without a name, or by the image) is removed with its
//! container. Named volumes stay until they are removed explicitly.
//!
//! Begin with [`store`]. [`model::volume`] has the swarm's side, which decides when a volume is copied.
//!
//! | Job | Module | What it has |
//! |---|---|---|
//! | Keeping | [`store`] | The volumes and their users, their servers, and each step that retires or replaces one |
//! | | [`mark`], [`copies`] | Which claim a volume belongs to, and which copies it continues |
//! | | [`lease`] | The deadline for writing to a volume that another host may take over |
//! | Mounting | [`device`], [`subpath`], [`image`] | A driver's file system, a part of a volume, and an image as a mount |
//! | | [`copy`], [`mount_points`] | The image's files for an empty volume, and the files on which uploads are mounted |
//! | Copying, with [`volume_copy`] | [`snapshot`] | A copy at one point in time on this host, for an export, a backup or a round |
//! | | [`standby`] | Copies of other hosts' volumes, by rounds or synchronously; moves and takeovers |
//!
//! `store` uses `mark`, `subpath` and `standby`, and those three also use it: for the mode of its files, to clear a
//! directory, and for the states of a volume that leaves.

mod copies;
pub(crate) mod copy;
mod device;
pub(crate) mod image;
pub(crate) mod lease;
mod mark;
pub(crate) mod mount_points;
mod snapshot;
mod standby;
mod store;
pub(crate) mod subpath;

pub use mark::VolumeMark;
pub(crate) use snapshot::Pauses;
pub use snapshot::{PreparedSnapshot, RestoreTest, Snapshot, Stored};
pub use standby::{
    IncomingCopy, MoveSource, ReadBack, ReadBackStep, RoundOptions, StandbyCopy, StandbySnapshot,
    StandbySource, Urgency,
};
pub use store::DiskWatches;
pub(crate) use store::Joined;
pub(crate) use store::{Servers, Store};
pub(crate) use volume_copy::KEPT_ATTRIBUTES;
pub use volume_copy::mirror::Transfer;

use crate::clock;
use crate::config::{ContainerConfig, MountConfig, MountKind, VolumeMount};
use crate::engine::Engine;
use crate::error::VolumeError;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The only driver.
pub const LOCAL_DRIVER: &str = "local";
/// Docker's label for anonymous volumes.
pub const ANONYMOUS_LABEL: &str = "com.docker.volume.anonymous";

/// A volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// Unique on this host.
    pub name: String,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Options of the `local` driver: `type`, `o`, `device`.
    pub options: BTreeMap<String, String>,
    /// The creation time in nanoseconds since 1970.
    pub created_at: u64,
    /// For an anonymous volume, the container with which it is removed.
    pub owner: Option<String>,
    /// The directory with its content.
    #[serde(skip)]
    pub mountpoint: PathBuf,
}

/// A volume and the containers that use it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeView {
    /// The volume.
    pub volume: Volume,
    /// IDs of the containers that use it, running or not.
    pub users: BTreeSet<String>,
}

/// A request to create a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeRequest {
    /// The name; a random one when empty.
    pub name: String,
    /// The driver; `local` when empty.
    pub driver: String,
    /// Options of the driver.
    pub options: BTreeMap<String, String>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
}

/// Something that happened to a volume.
#[derive(Clone, Debug)]
pub struct VolumeEvent {
    /// Its name.
    pub name: String,
    /// `create`, `mount`, `unmount`, `import`, `destroy`.
    pub action: &'static str,
    /// Container that it was mounted for.
    pub container: Option<String>,
    /// For a mount, the target in the container and whether it is writable.
    pub place: Option<(PathBuf, bool)>,
    /// The time in nanoseconds since 1970.
    pub time: u64,
}

/// The result of a prune.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    /// Names of the removed volumes.
    pub names: Vec<String>,
    /// Bytes reclaimed.
    pub bytes: u64,
}

impl Engine {
    /// All volumes, by name.
    pub fn volumes(&self) -> Vec<VolumeView> {
        self.0.volumes.list()
    }

    /// The volume of this name.
    ///
    /// # Errors
    /// When there is no such volume.
    pub fn volume(&self, name: &str) -> Result<VolumeView, VolumeError> {
        self.0.volumes.get(name)
    }

    /// The options that the volume of this mount would have: those of the existing volume, or else the mount's own.
    ///
    /// # Errors
    /// When the volume could not be created.
    pub fn volume_options(
        &self,
        mount: &VolumeMount,
    ) -> Result<BTreeMap<String, String>, VolumeError> {
        store::check_driver(&mount.driver)?;
        match self.volume(&mount.name) {
            Err(VolumeError::NotFound(_)) => {
                device::check(&mount.options).map(|()| mount.options.clone())
            }
            found => found.map(|view| view.volume.options),
        }
    }

    /// Creates a volume. An existing one is returned unchanged, as in Docker.
    ///
    /// # Errors
    /// When the name or the options are invalid, or on an I/O error.
    pub fn create_volume(
        &self,
        request: VolumeRequest,
    ) -> BoxFuture<'_, Result<VolumeView, VolumeError>> {
        Box::pin(async move {
            let engine = self.clone();
            isolation::blocking::<_, VolumeError>(move || engine.0.volumes.create(request)).await
        })
    }

    /// Removes a volume with its content.
    ///
    /// # Errors
    /// When the volume is in use, or does not exist and `force` is not set.
    pub fn remove_volume<'a>(
        &'a self,
        name: &'a str,
        force: bool,
    ) -> BoxFuture<'a, Result<(), VolumeError>> {
        Box::pin(async move {
            let (engine, name) = (self.clone(), name.to_owned());
            let removed =
                isolation::blocking::<_, VolumeError>(move || engine.0.volumes.remove(&name)).await;
            self.0.trash.notify_one();
            match removed {
                Err(VolumeError::NotFound(_)) if force => Ok(()),
                other => other,
            }
        })
    }

    /// Removes the unused volumes for which `wanted` returns true.
    pub async fn prune_volumes(&self, wanted: impl Fn(&Volume) -> bool + Send + 'static) -> Pruned {
        let engine = self.clone();
        let pruned =
            isolation::blocking::<_, VolumeError>(move || Ok(engine.0.volumes.prune(wanted))).await;
        self.0.trash.notify_one();
        pruned.unwrap_or_else(|error| {
            tracing::error!(%error, "cannot prune volumes");
            Pruned::default()
        })
    }

    /// Subscribes to volume events.
    pub fn volume_events(&self) -> tokio::sync::broadcast::Receiver<VolumeEvent> {
        self.0.volumes.subscribe()
    }
}

impl From<isolation::Unfinished> for VolumeError {
    fn from(why: isolation::Unfinished) -> Self {
        VolumeError::Invalid(why.to_string())
    }
}

/// The volumes among a container's mounts.
pub(crate) fn of(config: &ContainerConfig) -> impl Iterator<Item = (&Path, &VolumeMount)> {
    config.mounts.iter().filter_map(|mount| match &mount.kind {
        MountKind::Volume(volume) => Some((mount.target.as_path(), volume)),
        MountKind::Bind { .. } | MountKind::Tmpfs { .. } | MountKind::Image(_) => None,
    })
}

/// Adds the image's volumes and generates names for anonymous ones.
pub(crate) fn resolve<'a>(
    config: &mut ContainerConfig,
    of_image: impl Iterator<Item = &'a str>,
    new_name: impl Fn() -> std::io::Result<String>,
) -> std::io::Result<()> {
    let mut taken = BTreeSet::from_iter(config.mounts.iter().map(|it| trimmed(&it.target)));
    for target in of_image {
        if taken.insert(trimmed(Path::new(target))) {
            config.mounts.push(MountConfig {
                origin: crate::MountOrigin::Declared,
                target: target.into(),
                read_only: false,
                kind: MountKind::Volume(VolumeMount::default()),
            });
        }
    }
    for mount in &mut config.mounts {
        if let MountKind::Volume(volume) = &mut mount.kind
            && volume.name.is_empty()
        {
            volume.name = new_name()?;
            volume.anonymous = true;
        }
    }
    Ok(())
}

fn trimmed(path: &Path) -> PathBuf {
    path.components().collect()
}

fn event(name: &str, action: &'static str, container: Option<&str>) -> VolumeEvent {
    VolumeEvent {
        name: name.into(),
        action,
        place: None,
        container: container.map(str::to_owned),
        time: clock::now(),
    }
}
