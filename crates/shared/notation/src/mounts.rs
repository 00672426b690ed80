//! What clients and managers must agree on about a service's mounts.

mod claims;

pub use claims::{CLAIM_LABEL, Storage, VolumeMount};

/// A service's label that lists the targets of the mounts whose files are the same on all hosts, as with NFS.
pub const SHARED_MOUNTS_LABEL: &str = "starling.mounts.shared";
/// The same for the mounts whose files may be lost.
pub const DISPOSABLE_MOUNTS_LABEL: &str = "starling.mounts.disposable";
/// The label of each service of a protected stack, by which later deploys keep the option.
pub const PROTECTED_LABEL: &str = "starling.stack.protect";
/// The value of the label for standbys that `--protect` sets on close hosts. The database is unknown, and may not sync
/// its commits.
pub const PROTECTED_STANDBY: &str = "sync=write,failover=auto";
/// The label that says where a service of a protected stack runs.
pub const HOST_LABEL: &str = "starling.stack.host";
/// Its value for the services that run on their stack's one host.
pub const SHARED_HOST: &str = "shared";
/// The label of a volume mount that replaces a directory of a project. As for a bind, a missing subpath is created. If
/// the volume was created with the label, and not imported, a directory that is root's goes to the container's user.
pub const DIRECTORY_LABEL: &str = "starling.stack.directory";
/// The label of a volume that `migrate` has filled. Its data is not new, although no task has used it yet.
pub const MIGRATED_LABEL: &str = "starling.volume.migrated";
/// The label with the host name of a protected service's only replica. A task has it only if it gets that name.
pub const HOST_NAME_LABEL: &str = "starling.stack.hostname";
/// How the labels of the config of [`migration_record`] begin that have a host name. The service's name in the swarm follows.
pub const MIGRATED_HOST_NAME: &str = "hostname:";
/// The label of each service with uploads, once all nodes know it: a JSON list of the targets of those archives that the
/// file mounts writable, apart from directories of data.
pub const WRITABLE_UPLOADS_LABEL: &str = "starling.stack.writable";
/// The label of a new archive to which the leader adds files of a stored one, since no client can read those. It is a JSON
/// list: the name of that secret, and then the paths below [`ARCHIVE_ROOT`]. It is not stored.
pub const KEPT_FILES_LABEL: &str = "starling.stack.keep";
/// The bytes of the record in a revision of a protected stack. Ten revisions must fit into one answer.
pub const MAX_RECORD_BYTES: usize = 256 << 10;

/// The mode of a secret's reference whose content is a tar archive, perhaps compressed with gzip. It is Go's
/// `ModeIrregular`, which Docker's clients keep when they update a service.
///
/// The entry [`ARCHIVE_ROOT`] stands for the reference's target. Each entry whose parent is not in the archive is mounted,
/// read-only, with all below it. A directory with the mode [`WRITABLE_DIRECTORY`] is only created, and is nobody's parent.
pub const ARCHIVE_MODE: u32 = 1 << 19;
/// The first part of each path in such an archive.
pub const ARCHIVE_ROOT: &str = "root";
/// The sticky bit alone.
pub const WRITABLE_DIRECTORY: u32 = 0o1000;
/// The same bit, beside the permissions of an empty file that is only created, if it is missing.
/// No other entry has more than the permission bits.
pub const WRITABLE_FILE: u32 = 0o1000;
/// The bytes of such an archive without compression. Each task keeps its files in memory.
pub const MAX_ARCHIVE_BYTES: usize = 8 << 20;
/// The same for all archives of a task. They pass through one request to the supervisor.
pub const MAX_TASK_ARCHIVE_BYTES: usize = 2 * MAX_ARCHIVE_BYTES;
/// The bytes of an archive as it is stored: the limit of a secret.
pub const MAX_PACKED_BYTES: usize = 500 << 10;
/// The entries of an archive. Each takes a page of memory.
pub const MAX_ARCHIVE_ENTRIES: usize = 4096;
/// The mounts that archives give one task. Each slows its start down.
pub const MAX_ARCHIVE_MOUNTS: usize = 1024;

/// The trees that belong to the system, which each host has for itself.
#[rustfmt::skip]
const SYSTEM_TREES: [&str; 22] = [
    "/boot", "/dev", "/proc", "/run", "/sys", "/var/run", "/var/log", "/tmp/.X11-unix",
    "/lib/modules", "/usr/lib/modules", "/usr/src/kernels", "/usr/share/zoneinfo", "/usr/share/ca-certificates",
    "/etc/ssl/certs", "/etc/pki", "/etc/ca-certificates", "/etc/systemd",
    "/var/lib/docker/containers", "/var/lib/starling/containers", "/var/lib/containerd", "/var/lib/dbus", "/var/lib/systemd",
];
/// The system's paths below which users keep files of their own.
#[rustfmt::skip]
const SYSTEM_PATHS: [&str; 18] = [
    "/", "/etc", "/lib", "/usr", "/var", "/tmp", "/var/lib/docker", "/var/lib/docker/volumes", "/var/lib/starling",
    "/etc/group", "/etc/hostname", "/etc/hosts", "/etc/localtime", "/etc/machine-id", "/etc/os-release", "/etc/passwd",
    "/etc/resolv.conf", "/etc/timezone",
];
/// Where desktops mount removable disks.
const REMOVABLE: &str = "/run/media";
/// The file systems that several hosts mount at once.
#[rustfmt::skip]
const NETWORK_FILE_SYSTEMS: [&str; 10] = ["9p", "ceph", "cifs", "gfs2", "glusterfs", "lustre", "nfs", "nfs4", "ocfs2", "smb3"];

/// The name of the config in whose labels `migrate` records what it has copied of a Compose project.
pub fn migration_record(project: &str) -> String {
    // A config's name has at most 64 characters.
    format!("{project:.55}.migrated")
}

/// The value of the label for backups that `--protect` sets with this interval. Without `keep-within`, the next backup of
/// the same hour would delete one that a user has just made by hand.
pub fn protected_backups(every: &str) -> String {
    format!("every={every},keep-within=24h,keep-hourly=24,keep-daily=14,keep-weekly=8")
}

/// Whether a path of a host may have files of its users: it is neither a socket nor the system's.
pub fn has_user_files(path: &str) -> bool {
    let parts = Vec::from_iter(path.split('/').filter(|it| !matches!(*it, "" | ".")));
    let path = format!("/{}", parts.join("/"));
    let is_in = |tree: &str| {
        let rest = path.strip_prefix(tree);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let is_system = SYSTEM_PATHS.contains(&path.as_str())
        || (SYSTEM_TREES.into_iter().any(is_in) && !is_in(REMOVABLE) && !parts.contains(&".."));
    !is_system && !path.ends_with(".sock") && !path.ends_with(".socket")
}
