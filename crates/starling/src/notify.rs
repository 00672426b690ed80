//! Reports the daemon's state to the service manager, as described in sd_notify(3). Does nothing if there is none.

use std::ffi::OsStr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// The environment variable with the service manager's socket address.
const SOCKET: &str = "NOTIFY_SOCKET";

/// The daemon's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DaemonState {
    /// The daemon is serving requests.
    Ready,
    /// The daemon is reloading its configuration. [`DaemonState::Ready`] follows.
    Reloading,
    /// The daemon is shutting down.
    Stopping,
}

/// Notifies the service manager.
pub(crate) fn report(state: DaemonState) {
    let Some(socket) = std::env::var_os(SOCKET).filter(|socket| !socket.is_empty()) else {
        return;
    };
    let text = match state {
        DaemonState::Ready => "READY=1",
        DaemonState::Reloading => "RELOADING=1",
        DaemonState::Stopping => "STOPPING=1",
    };
    if let Err(error) = send(&socket, text) {
        tracing::warn!(%error, "cannot notify the service manager");
    }
}

fn send(socket: &OsStr, text: &str) -> std::io::Result<()> {
    let address = match socket.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        path => SocketAddr::from_pathname(OsStr::from_bytes(path))?,
    };
    UnixDatagram::unbound()?.send_to_addr(text.as_bytes(), &address)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_and_abstract_names_are_reached() {
        let name = format!("starling-notify-test-{}", std::process::id());
        let path = std::env::temp_dir().join(&name);
        let name = format!("@{name}");
        let abstract_name = SocketAddr::from_abstract_name(&name.as_bytes()[1..]).unwrap();
        let listeners = [
            (path.clone().into_os_string(), UnixDatagram::bind(&path)),
            (name.into(), UnixDatagram::bind_addr(&abstract_name)),
        ];
        for (socket, listener) in listeners {
            send(&socket, "READY=1").unwrap();
            let mut said = [0; 32];
            let length = listener.unwrap().recv(&mut said).unwrap();
            assert_eq!(&said[..length], b"READY=1");
        }
        std::fs::remove_file(path).unwrap();
    }
}
