//! Host devices in a container: those from Docker's `--device`, or all of them in privileged mode.

use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{AtFlags, FileType, Gid, Mode, Uid};
use rustix::io::Errno;

use super::error::{Context, SetupError};
use super::root::{Kind, Root};
use super::user;
use super::userns::Users;
use crate::cgroup::DeviceRule;
use crate::spec::{ContainerSpec, Device};

/// The host's device directory.
const HOST_DEVICES: &str = "/dev";
/// Directories below `/dev` that are skipped, as in Docker, because they hold no host devices or the container has
/// its own. `console` and `ptmx` are skipped too.
const OWN: [&str; 7] = ["pts", "shm", "fd", "mqueue", ".lxc", ".lxd-mounts", ".udev"];
/// The maximum directory depth that is scanned. udev creates three levels.
const MAX_DEPTH: u32 = 8;
/// The maximum number of devices per container. Hosts with many disks have a few thousand.
const MAX_DEVICES: usize = 16 << 10;

/// A device node to create in the container.
pub(super) struct Node {
    target: PathBuf,
    block: bool,
    number: u64,
    mode: u32,
    uid: u32,
    gid: u32,
    /// Whether the container's user replaces the owner, and the group.
    for_user: (bool, bool),
    pub(super) rule: DeviceRule,
}

/// Validates the spec's devices. The host's nodes are checked later.
pub(crate) fn validate(spec: &ContainerSpec) -> Result<(), String> {
    crate::cgroup::devices::parse_rules(&spec.device_rules)?;
    for device in &spec.devices {
        let (host, target) = (device.host.display(), device.container.display());
        if !device.host.is_absolute() {
            return Err(format!("the device \"{host}\" is not an absolute path"));
        }
        let mut parts = device.container.components();
        let plain = parts.next() == Some(Component::RootDir)
            && parts.clone().next().is_some()
            && parts.all(|part| matches!(part, Component::Normal(_)));
        if !plain {
            return Err(format!(
                "the device's target \"{target}\" is not an absolute path"
            ));
        }
        let permissions = &device.permissions;
        if permissions.is_empty() || permissions.chars().any(|c| !"rwm".contains(c)) {
            return Err(format!("invalid device mode: {permissions}"));
        }
    }
    Ok(())
}

/// Inspects the host's nodes while this process can still see them.
pub(super) fn gather(spec: &ContainerSpec) -> Result<Vec<Node>, SetupError> {
    let mut nodes = Vec::new();
    if spec.privileged {
        let found = walk(
            Path::new(HOST_DEVICES),
            Path::new(HOST_DEVICES),
            "rwm",
            0,
            &mut nodes,
        );
        found.context(|| "cannot read the host's devices")?;
    }
    for device in &spec.devices {
        let settings = device.settings;
        if settings.for_user {
            // A privileged container has the host's node there already.
            nodes.retain(|node| node.target != device.container);
        }
        let (host, first) = (&device.host, nodes.len());
        add(device, &mut nodes).context(|| {
            format!(
                "error gathering device information while adding custom device \"{}\"",
                host.display()
            )
        })?;
        for node in &mut nodes[first..] {
            node.mode = settings.mode.map_or(node.mode, |mode| mode & 0o777);
            node.uid = settings.uid.unwrap_or(node.uid);
            node.gid = settings.gid.unwrap_or(node.gid);
            node.for_user = (
                settings.for_user && settings.uid.is_none(),
                settings.for_user && settings.gid.is_none(),
            );
        }
    }
    Ok(nodes)
}

/// Adds one node, or all nodes in a directory. Follows symlinks.
fn add(device: &Device, nodes: &mut Vec<Node>) -> io::Result<()> {
    let (host, target, permissions) = (&device.host, &device.container, &device.permissions);
    if let Some((block, major, minor)) = device.settings.identity {
        nodes.push(Node {
            target: target.clone(),
            block,
            number: rustix::fs::makedev(major, minor),
            // The default of runc.
            mode: 0o666,
            uid: 0,
            gid: 0,
            for_user: (false, false),
            rule: DeviceRule::device(block, major, minor, permissions),
        });
        return Ok(());
    }
    let found = std::fs::metadata(host)?;
    if found.is_dir() {
        return walk(host, target, permissions, 0, nodes);
    }
    match node(&found, target, permissions) {
        Some(node) => nodes.push(node),
        None => return Err(io::Error::other("not a device node")),
    }
    Ok(())
}

fn walk(
    host: &Path,
    target: &Path,
    permissions: &str,
    depth: u32,
    nodes: &mut Vec<Node>,
) -> io::Result<()> {
    for entry in std::fs::read_dir(host)? {
        let entry = entry?;
        let name = entry.file_name();
        let (path, target) = (entry.path(), target.join(&name));
        // Do not follow symlinks, and skip entries that have disappeared.
        let Ok(found) = std::fs::symlink_metadata(&path) else {
            continue;
        };
        if found.is_dir() {
            let own = OWN.iter().any(|own| name.as_bytes() == own.as_bytes());
            if !own && depth < MAX_DEPTH {
                walk(&path, &target, permissions, depth + 1, nodes)?;
            }
        } else if name != "console"
            && name != "ptmx"
            && nodes.len() < MAX_DEVICES
            && let Some(node) = node(&found, &target, permissions)
        {
            nodes.push(node);
        }
    }
    Ok(())
}

/// Returns `None` if the file is not a device.
fn node(found: &std::fs::Metadata, target: &Path, permissions: &str) -> Option<Node> {
    let kind = found.file_type();
    if !kind.is_block_device() && !kind.is_char_device() {
        return None;
    }
    let number = found.rdev();
    let (major, minor) = (rustix::fs::major(number), rustix::fs::minor(number));
    Some(Node {
        target: target.to_owned(),
        block: kind.is_block_device(),
        number,
        mode: found.mode() & 0o7777,
        uid: found.uid(),
        gid: found.gid(),
        for_user: (false, false),
        rule: DeviceRule::device(kind.is_block_device(), major, minor, permissions),
    })
}

/// Creates the nodes, for a container that runs as `user`. An existing node for the same device is kept.
pub(super) fn make(
    root: &Root,
    nodes: &[Node],
    user: &str,
    users: &Users<'_>,
) -> Result<(), SetupError> {
    let user = match nodes.iter().any(|node| node.for_user != (false, false)) {
        true => Some(user::resolve_in(root, user)?),
        false => None,
    };
    let user_uid = user.as_ref().map(|it| it.uid).filter(|id| *id != 0);
    let user_gid = user.as_ref().map(|it| it.gid).filter(|id| *id != 0);
    for node in nodes {
        let uid = user_uid.filter(|_| node.for_user.0);
        let uid = Uid::from_raw(uid.map_or(node.uid, |id| users.uid(id)));
        let gid = user_gid.filter(|_| node.for_user.1);
        let gid = Gid::from_raw(gid.map_or(node.gid, |id| users.gid(id)));
        let target = node.target.display();
        let (Some(parent), Some(name)) = (node.target.parent(), node.target.file_name()) else {
            return Err(SetupError::new(format!("{target} cannot be a device")));
        };
        let directory = root.target(parent, Kind::Directory)?;
        let make = || -> rustix::io::Result<()> {
            let kind = match node.block {
                true => FileType::BlockDevice,
                false => FileType::CharacterDevice,
            };
            let mode = Mode::from_raw_mode(node.mode);
            match rustix::fs::mknodat(&directory, name, kind, mode, node.number) {
                Err(Errno::EXIST) => {
                    let flags = AtFlags::SYMLINK_NOFOLLOW;
                    let found = rustix::fs::statat(&directory, name, flags)?;
                    let same = found.st_rdev == node.number
                        && FileType::from_raw_mode(found.st_mode) == kind;
                    if same { Ok(()) } else { Err(Errno::EXIST) }
                }
                Ok(()) => rustix::fs::chownat(
                    &directory,
                    name,
                    Some(uid),
                    Some(gid),
                    AtFlags::SYMLINK_NOFOLLOW,
                ),
                other => other,
            }
        };
        make().context(|| format!("cannot create the device {target} in the container"))?;
    }
    Ok(())
}
