//! Sockets of the API.

use anyhow::{Context, bail};
use listenfd::ListenFd;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::unistd::{Gid, Group};
use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::Path;
use tokio::net::UnixListener;

/// Owner and group only, because write access to the socket gives full control of this host.
const MODE: u32 = 0o660;
/// The default groups for a socket; the first that exists is used. Docker's own socket prefers Docker's group.
const GROUPS: [&str; 2] = ["starling", "docker"];
const DOCKER_SOCKET: &str = "docker.sock";

/// Listens at `path`, for `group` or a default group. Removes a stale socket, but not one that accepts connections.
pub(crate) fn listen(path: &Path, group: Option<&str>) -> anyhow::Result<UnixListener> {
    let group = group_of(path, group)?;
    if let Ok(metadata) = std::fs::symlink_metadata(path) {
        if !metadata.file_type().is_socket() {
            bail!(
                "cannot listen on {}: the path exists and is not a socket",
                path.display()
            );
        }
        match UnixStream::connect(path) {
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                std::fs::remove_file(path)
                    .with_context(|| format!("cannot remove the stale socket {}", path.display()))?
            }
            _ => bail!(
                "cannot listen on {}: another process listens there",
                path.display()
            ),
        }
    }
    if let Some(parent) = path.parent() {
        std::fs::create_dir_all(parent)
            .with_context(|| format!("cannot create {}", parent.display()))?;
    }
    // No client may connect between bind and chmod. The umask is process-wide, so set it only around the call.
    let mask = nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o177));
    let listener = UnixListener::bind(path);
    nix::sys::stat::umask(mask);
    let listener = listener.with_context(|| format!("cannot listen on {}", path.display()))?;
    set_access(path, group)?;
    Ok(listener)
}

/// Reuses the socket that an earlier daemon created at `path`, for `group` or a default group.
pub(crate) fn resume(
    socket: OwnedFd,
    path: &Path,
    group: Option<&str>,
) -> anyhow::Result<UnixListener> {
    let group = group_of(path, group)?.unwrap_or_else(nix::unistd::getegid);
    set_access(path, Some(group))?;
    let listener = std::os::unix::net::UnixListener::from(socket);
    listener.set_nonblocking(true)?;
    Ok(UnixListener::from_std(listener)?)
}

/// Listens at `path` for tasks, or reuses the socket that an earlier daemon created there. Any user of a container
/// that mounts the socket may connect. Its directory excludes the users of the host.
pub(crate) fn for_tasks(path: &Path, kept: Option<OwnedFd>) -> std::io::Result<UnixListener> {
    let listener = match kept {
        Some(socket) => std::os::unix::net::UnixListener::from(socket),
        None => {
            path.parent().map_or(Ok(()), disk::create_private_dir)?;
            // If a stale socket cannot be removed, `bind` reports it.
            let _ = std::fs::remove_file(path);
            std::os::unix::net::UnixListener::bind(path)?
        }
    };
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o666))?;
    listener.set_nonblocking(true)?;
    UnixListener::from_std(listener)
}

fn set_access(path: &Path, group: Option<Gid>) -> anyhow::Result<()> {
    if let Some(group) = group {
        nix::unistd::chown(path, None, Some(group))
            .with_context(|| format!("cannot give {} to the group {group}", path.display()))?;
    }
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(MODE))
        .with_context(|| format!("cannot set the mode of {}", path.display()))
}

/// The sockets that systemd created for this service. systemd owns their files, so the daemon must not remove them.
pub(crate) fn of_systemd() -> anyhow::Result<Vec<UnixListener>> {
    let mut passed = ListenFd::from_env();
    let mut listeners = Vec::new();
    for index in 0..passed.len() {
        let listener = passed.take_unix_listener(index);
        let listener = listener
            .context("-H fd://: systemd passed a socket that is not a Unix stream socket")?;
        if let Some(listener) = listener {
            // Containers and their supervisor must not inherit it.
            fcntl(&listener, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC))?;
            listener.set_nonblocking(true)?;
            listeners.push(UnixListener::from_std(listener)?);
        }
    }
    if listeners.is_empty() {
        bail!(
            "-H fd://: systemd passed no sockets: start the daemon by its socket unit, or name a socket, such as \
             -H unix:///run/starling.sock"
        );
    }
    Ok(listeners)
}

/// Resolves a group name or number. An empty name keeps root's group.
fn group_of(path: &Path, requested: Option<&str>) -> anyhow::Result<Option<Gid>> {
    let by_name = |name: &str| {
        let found = Group::from_name(name).ok().flatten();
        found.map(|group| group.gid)
    };
    match requested {
        Some("") => Ok(None),
        Some(name) => {
            let number = || name.parse().ok().map(Gid::from_raw);
            let missing = || {
                format!(
                    "there is no group '{name}' for the socket: create it with 'groupadd {name}'"
                )
            };
            by_name(name)
                .or_else(number)
                .with_context(missing)
                .map(Some)
        }
        None => {
            let mut groups = GROUPS;
            if path.ends_with(DOCKER_SOCKET) {
                groups.reverse();
            }
            Ok(groups.into_iter().find_map(by_name))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::os::unix::fs::MetadataExt;
    use tokio::io::AsyncWriteExt;

    #[tokio::test]
    async fn the_group_of_a_socket_is_the_one_asked_for() {
        network::use_linked_services_only();
        let path = std::env::temp_dir().join(format!("starling-{}.sock", std::process::id()));
        let error = listen(&path, Some("nosuchgroup")).unwrap_err().to_string();
        assert!(error.contains("groupadd nosuchgroup"), "{error}");
        assert!(!path.exists(), "it listened before it looked");
        let me = nix::unistd::getegid();
        let _listener = listen(&path, Some(&me.to_string())).unwrap();
        let metadata = std::fs::metadata(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        assert_eq!(
            (metadata.gid(), metadata.mode() & 0o777),
            (me.as_raw(), MODE)
        );
    }
    /// The response from the process that received the socket.
    const WORD: &[u8] = b"here";

    /// Re-executes the test as systemd starts a service: with a socket as descriptor 3, and two variables that describe
    /// it.
    #[test]
    fn sockets_of_systemd_are_taken() {
        if std::env::var_os("LISTEN_FDS").is_some() {
            return answer_once();
        }
        let path = std::env::temp_dir().join(format!("starling-fd-{}.sock", std::process::id()));
        let listener = std::os::unix::net::UnixListener::bind(&path).unwrap();
        let as_service = "exec 3<&0 </dev/null; LISTEN_FDS=1 LISTEN_PID=$$ exec \"$0\" \"$@\"";
        let mut service = std::process::Command::new("sh")
            .args(["-c", as_service])
            .arg(std::env::current_exe().unwrap())
            .args(["--exact", "socket::tests::sockets_of_systemd_are_taken"])
            .stdin(std::os::fd::OwnedFd::from(listener))
            .spawn()
            .unwrap();
        // No other process has the socket, so the connection closes when the service exits for any reason.
        let mut heard = Vec::new();
        let mut client = UnixStream::connect(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        let read = client.read_to_end(&mut heard);
        assert!(service.wait().unwrap().success());
        read.unwrap();
        assert_eq!(heard, WORD);
        let error = of_systemd().unwrap_err().to_string();
        assert!(error.contains("passed no sockets"), "{error}");
    }

    fn answer_once() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            let listeners = of_systemd().unwrap();
            assert_eq!(listeners.len(), 1);
            let (mut client, _) = listeners[0].accept().await.unwrap();
            client.write_all(WORD).await.unwrap();
        });
    }
}
