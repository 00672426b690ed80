//! Volumes in the states that the tests of removing and replacing them need.

use crate::snapshots::{SmallDisk, writer};
use crate::standbys::file;
use crate::support::Host;
use engine::{ContainerConfig, VolumeRequest};
use rustix::mount::MountFlags;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

pub(crate) const RECORDS: [&str; 2] = ["volume.json", "volume.json.copy"];

pub(crate) fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    let pairs = pairs.iter();
    pairs
        .map(|&(key, value)| (key.into(), value.into()))
        .collect()
}

pub(crate) fn request(name: &str) -> VolumeRequest {
    VolumeRequest {
        name: name.into(),
        ..VolumeRequest::default()
    }
}

/// A volume that mounts a tmpfs.
pub(crate) fn on_device(name: &str) -> VolumeRequest {
    VolumeRequest {
        options: map(&[("type", "tmpfs"), ("device", "tmpfs")]),
        ..request(name)
    }
}

/// A retired copy of the volume `data`.
pub(crate) fn retired(name: &str) -> VolumeRequest {
    VolumeRequest {
        labels: map(&[("starling.retired", "data")]),
        ..request(name)
    }
}

/// A path in the directory of the volumes.
pub(crate) fn at(host: &Host, path: &str) -> PathBuf {
    host.path("data/volumes").join(path)
}

/// Creates a volume whose file has its name.
pub(crate) async fn create(host: &Host, request: VolumeRequest) {
    let name = request.name.clone();
    host.engine().create_volume(request).await.unwrap();
    fs::write(file(host, &name), &name).unwrap();
}

#[track_caller]
pub(crate) fn text(host: &Host, volume: &str) -> String {
    fs::read_to_string(file(host, volume)).unwrap()
}

/// Starts a container that mounts the volume and does nothing.
pub(crate) async fn start(host: &Host, name: &str, volume: &str) {
    let config = writer(host, name, volume, "exec sleep 1000");
    host.engine().create(config).await.unwrap();
    host.engine().start(name).await.unwrap();
}

/// The container of a task that mounts the volume.
pub(crate) fn task(host: &Host, name: &str, volume: &str, script: &str) -> ContainerConfig {
    ContainerConfig {
        managed: true,
        ..writer(host, name, volume, script)
    }
}

pub(crate) async fn restart(host: &mut Host) {
    host.close();
    host.open().await;
}

pub(crate) fn mount(kind: &str, path: PathBuf) -> SmallDisk {
    rustix::mount::mount(kind, &path, kind, MountFlags::empty(), c"size=256k").unwrap();
    SmallDisk(path)
}

/// Makes a directory a mount point, which cannot be renamed.
pub(crate) fn pin(path: PathBuf) -> SmallDisk {
    rustix::mount::mount_bind(&path, &path).unwrap();
    SmallDisk(path)
}

/// Makes a link to itself, which cannot be opened although it is not missing.
pub(crate) fn make_unreadable(path: &Path) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::os::unix::fs::symlink(path, path).unwrap();
}

pub(crate) fn set_remap(host: &Host, is_on: bool) {
    let mut defaults = host.engine().defaults();
    defaults.remap = is_on.then_some(sandbox::IdRange {
        uid: 100_000,
        gid: 100_000,
        count: 65_536,
    });
    host.engine().set_defaults(defaults);
}
