//! The ports that a task in host mode would find in use. Binding them to find out could take one from a task that starts.

use engine::Engine;
use model::network::{Port, Protocol};
use model::start::Answer;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

/// The kernel's numbers for a TCP socket that listens, and for a UDP socket without a peer.
const LISTENING: &str = "0A";
const UNCONNECTED: &str = "07";

/// The ports of this host's sockets and standalone containers.
pub(super) struct InUse(Result<Vec<(Protocol, IpAddr, u16)>, String>);

/// The local addresses of the sockets in a table of `/proc/net` that have this state.
fn sockets<'a>(table: &'a str, state: &'a str) -> impl Iterator<Item = (IpAddr, u16)> + 'a {
    table.lines().filter_map(move |line| {
        let mut fields = line.split_whitespace();
        let (address, port) = fields.nth(1)?.split_once(':')?;
        fields.nth(1).filter(|it| *it == state)?;
        let words = (0..address.len())
            .step_by(8)
            .map(|at| u32::from_str_radix(address.get(at..at + 8)?, 16).ok());
        let bytes = Vec::from_iter(
            words
                .collect::<Option<Vec<_>>>()?
                .into_iter()
                .flat_map(u32::to_ne_bytes),
        );
        let address = match <[u8; 4]>::try_from(&bytes[..]) {
            Ok(bytes) => IpAddr::from(bytes),
            Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?).to_canonical(),
        };
        Some((address, u16::from_str_radix(port, 16).ok()?))
    })
}

impl InUse {
    pub(super) fn read(engine: &Engine) -> InUse {
        let mut all = Vec::new();
        for (protocol, state) in [(Protocol::Tcp, LISTENING), (Protocol::Udp, UNCONNECTED)] {
            for family in ["", "6"] {
                let path = format!("/proc/net/{}{family}", protocol.name());
                match std::fs::read_to_string(&path) {
                    Ok(table) => all.extend(
                        sockets(&table, state).map(|(address, port)| (protocol, address, port)),
                    ),
                    // The kernel may lack IPv6.
                    Err(error) if error.kind() == std::io::ErrorKind::NotFound && family == "6" => {
                    }
                    Err(error) => return InUse(Err(format!("it cannot read {path}: {error}"))),
                }
            }
        }
        for container in engine.list().iter().filter(|it| it.state.is_up()) {
            for it in &container.record.config.networking.ports {
                let address = it.address.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
                let fixed = it
                    .published
                    .as_ref()
                    .filter(|range| range.start() == range.end());
                all.extend(fixed.map(|range| (it.port.protocol, address, *range.start())));
            }
        }
        InUse(Ok(all))
    }

    /// Notes the ports that are in use, and returns why one could not be published anyway.
    pub(super) fn check(&self, ports: &[Port], answer: &mut Answer) -> Result<(), String> {
        for port in ports {
            let own = port.address.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
            if UdpSocket::bind((own, 0))
                .is_err_and(|it| it.kind() == std::io::ErrorKind::AddrNotAvailable)
            {
                return Err(format!("it has no address {own}"));
            }
            let overlaps = |other: IpAddr| {
                other.is_unspecified() || other == own || (own.is_unspecified() && other.is_ipv4())
            };
            match &self.0 {
                Ok(all) => {
                    let is_busy = all.iter().any(|it| {
                        (it.0, it.2) == (port.protocol, port.published) && overlaps(it.1)
                    });
                    answer.busy_ports.extend(is_busy.then_some(port.published));
                }
                Err(why) => answer.doubt.clone_from(why),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_is_found_with_its_address() {
        let listener = std::net::TcpListener::bind("127.0.0.7:0").unwrap();
        let own = listener.local_addr().unwrap();
        let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
        let has = |state| sockets(&table, state).any(|it| it == (own.ip(), own.port()));
        assert!(has(LISTENING) && !has(UNCONNECTED));
    }
}
