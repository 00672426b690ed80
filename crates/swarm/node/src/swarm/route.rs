//! Finds the local address at which a remote manager can reach this host.

use std::net::{IpAddr, UdpSocket};

/// This host's source address on the route to `remote`. Connecting a UDP socket reveals it without sending anything.
pub(super) fn towards(remote: &str) -> Option<IpAddr> {
    let local = |any: &str| {
        let socket = UdpSocket::bind(any).ok()?;
        socket.connect(remote).ok()?;
        let ip = socket.local_addr().ok()?.ip();
        (!ip.is_unspecified()).then_some(ip)
    };
    local("0.0.0.0:0").or_else(|| local("[::]:0"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_route_determines_the_address() {
        assert_eq!(towards("127.0.0.1:1"), Some([127, 0, 0, 1].into()));
        assert_eq!(towards("no address"), None);
    }
}
