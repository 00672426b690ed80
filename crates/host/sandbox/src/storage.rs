//! Diagnoses overlay mount failures, for which the kernel reports only "invalid argument" or "no such device".

use rustix::io::Errno;
use rustix::mount::{FsOpenFlags, fsopen};
use std::path::Path;

/// The filesystems that cannot hold an overlay's writable layer, by magic number (statfs(2)).
const UNFIT: [(u32, &str); 8] = [
    (0x794c_7630, "overlayfs"),
    (0x6175_6673, "aufs"),
    (0xf15f, "eCryptfs"),
    (0x6969, "NFS"),
    (0xff53_4d42, "CIFS"),
    (0xfe53_4d42, "SMB"),
    (0x4d44, "FAT"),
    (0x2011_bab0, "exFAT"),
];

/// Returns a known reason, with advice, why containers cannot have their writable layers in `directory`.
pub fn overlay_obstacle(directory: &Path) -> Option<String> {
    // This loads the module if it is available.
    if matches!(
        fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC),
        Err(Errno::NODEV)
    ) {
        return Some("containers cannot run: this kernel has no overlayfs; load it with 'modprobe overlay', or use a kernel with CONFIG_OVERLAY_FS".to_owned());
    }
    let magic = rustix::fs::statfs(directory).ok()?.f_type as u32;
    let (_, name) = UNFIT.iter().find(|(unfit, _)| *unfit == magic)?;
    Some(format!(
        "containers cannot run: the data root is on {name}, which overlayfs cannot write to; move --data-root to ext4, XFS or Btrfs (inside a container: to a volume)"
    ))
}
