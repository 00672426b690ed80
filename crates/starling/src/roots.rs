//! Creates the data root and the exec root, and keeps the host's other accounts out of them.

use anyhow::Context;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Only root enters. A container can leave a setuid-root program in a volume, for any account that reaches it.
const CLOSED: u32 = 0o700;
/// Others reach the files whose names they know. Versions up to 0.3.0 created both directories with this mode.
const PASSABLE: u32 = 0o711;

/// Creates both directories, and closes existing ones. `sockets` are the paths of the API's sockets.
pub(crate) fn prepare(
    data_root: &Path,
    exec_root: &Path,
    sockets: &[PathBuf],
) -> anyhow::Result<()> {
    let socket_in = |root: &Path| sockets.iter().find(|it| is_in(it, root));
    let failed = |root: &Path| format!("cannot make {} a private directory", root.display());
    close_data_root(data_root).with_context(|| failed(data_root))?;
    if let Some(socket) = socket_in(data_root) {
        tracing::warn!(socket = %socket.display(), "only root reaches a socket in the data root: choose another path for other users");
    }
    // The exec root has no files of containers. It stays passable for the clients of a socket in it. One with another
    // mode is the operator's, and may be a directory such as /run.
    let close_exec_root = || {
        if create(exec_root)?.mode() & 0o7777 == PASSABLE && socket_in(exec_root).is_none() {
            fs::set_permissions(exec_root, Permissions::from_mode(CLOSED))?;
        }
        io::Result::Ok(())
    };
    close_exec_root().with_context(|| failed(exec_root))
}

/// Follows symbolic links, such as `/var/run`. `root` exists, but the socket and its directory may not.
fn is_in(socket: &Path, root: &Path) -> bool {
    let existing = socket.ancestors().find_map(|it| it.canonicalize().ok());
    let real = existing.zip(root.canonicalize().ok());
    socket.starts_with(root) || real.is_some_and(|(socket, root)| socket.starts_with(root))
}

fn create(path: &Path) -> io::Result<fs::Metadata> {
    let mut builder = fs::DirBuilder::new();
    builder.recursive(true).mode(PASSABLE).create(path)?;
    fs::metadata(path)
}

fn close_data_root(path: &Path) -> io::Result<()> {
    let (found, own) = (create(path)?, nix::unistd::geteuid().as_raw());
    // Another owner could enter, and change the mode.
    if found.uid() != own {
        std::os::unix::fs::chown(path, Some(own), None)?;
    }
    if found.mode() & 0o777 != CLOSED {
        fs::set_permissions(path, Permissions::from_mode(CLOSED))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_and_existing_roots_are_closed_to_other_accounts() {
        let top = std::env::temp_dir().join(format!("starling-roots-{}", std::process::id()));
        let roots = [top.join("data"), top.join("exec")];
        let modes_after = |before: Option<u32>, sockets: &[PathBuf]| {
            if let Some(mode) = before {
                for root in &roots {
                    fs::set_permissions(root, Permissions::from_mode(mode)).unwrap();
                }
            }
            prepare(&roots[0], &roots[1], sockets).unwrap();
            let mode = |root: &PathBuf| fs::metadata(root).unwrap().mode() & 0o7777;
            roots.each_ref().map(mode)
        };
        assert_eq!(modes_after(None, &[]), [0o700, 0o700]);
        assert_eq!(modes_after(Some(0o711), &[]), [0o700, 0o700]);
        assert_eq!(modes_after(Some(0o755), &[]), [0o700, 0o755]);
        let inside = [roots[1].join("api.sock")];
        assert_eq!(modes_after(Some(0o711), &inside), [0o700, 0o711]);
        let link = top.join("link");
        std::os::unix::fs::symlink(&roots[1], &link).unwrap();
        let linked = [link.join("api.sock")];
        assert_eq!(modes_after(Some(0o711), &linked), [0o700, 0o711]);
        fs::remove_file(link).unwrap();
        for directory in roots.iter().chain([&top]) {
            fs::remove_dir(directory).unwrap();
        }
    }
}
