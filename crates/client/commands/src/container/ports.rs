//! Formats published ports for `port` and the PORTS column of `ps`.

use super::inspect_container;
use api_types::container::Port;
use clap::Args;
use client::{Error, Result};
use console::listing::natural_order;
use console::session::Session;

/// Flags of `port`.
#[derive(Debug, Clone, Args)]
pub struct PortArgs {
    /// Container name or ID
    #[arg(value_name = "CONTAINER")]
    container: String,
    /// Show only this container port
    #[arg(value_name = "PRIVATE_PORT[/PROTO]")]
    port: Option<String>,
}

pub(super) async fn run(session: &mut Session, args: &PortArgs) -> Result<()> {
    let found = inspect_container(&session.client, &args.container).await?;
    let mut lines = Vec::new();
    for (port, bindings) in found.network_settings.unwrap_or_default().ports {
        for binding in bindings.unwrap_or_default() {
            let socket_address = socket_address(&binding.host_ip, &binding.host_port);
            match &args.port {
                None => lines.push(format!("{port} -> {socket_address}")),
                Some(only) if port == *only || port == format!("{only}/tcp") => {
                    lines.push(socket_address)
                }
                Some(_) => {}
            }
        }
    }
    if let Some(port) = args.port.as_ref().filter(|_| lines.is_empty()) {
        return Err(Error::Failed(format!(
            "no public port '{port}' published for {}",
            args.container
        )));
    }
    lines.sort_by(|a, b| natural_order(a, b));
    lines.iter().try_for_each(|line| session.console.line(line))
}

/// Joins an address and a port, with brackets around an IPv6 address.
pub fn socket_address(address: &str, port: &str) -> String {
    match address.contains(':') {
        true => format!("[{address}]:{port}"),
        false => format!("{address}:{port}"),
    }
}

/// Formats the PORTS column. Consecutive ports that are unpublished or published under the same number form a range.
/// The others come last.
pub(super) fn column(ports: &[Port]) -> String {
    let moved = |port: &Port| !port.ip.is_empty() && port.public_port != port.private_port;
    let mut ports: Vec<&Port> = ports.iter().collect();
    ports.sort_by_key(|port| (moved(port), &port.ip, &port.kind, port.private_port));
    let neighbours = |a: &&Port, b: &&Port| {
        !moved(a)
            && !moved(b)
            && (&a.ip, &a.kind) == (&b.ip, &b.kind)
            && b.private_port - a.private_port == 1
    };
    let mut ranges: Vec<&[&Port]> = ports.chunk_by(neighbours).collect();
    ranges.sort_by_key(|range| (moved(range[0]), range[0].private_port));
    let one = |range: &[&Port]| {
        let first = range[0];
        let inside = match range {
            [_, .., last] => format!("{}-{}", first.private_port, last.private_port),
            _ => first.private_port.to_string(),
        };
        let outside = match first.ip.as_str() {
            "" => String::new(),
            ip if moved(first) => socket_address(ip, &first.public_port.to_string()) + "->",
            ip => socket_address(ip, &inside) + "->",
        };
        format!("{outside}{inside}/{}", first.kind)
    };
    ranges.into_iter().map(one).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_are_ranges() {
        let ports = [
            ("::", 8080, 1),
            ("", 0, 6),
            ("", 0, 5),
            ("0.0.0.0", 7, 7),
            ("0.0.0.0", 8, 8),
        ];
        let ports = ports.map(|(ip, public_port, private_port)| Port {
            ip: ip.into(),
            public_port,
            private_port,
            kind: "tcp".into(),
        });
        assert_eq!(
            column(&ports),
            "5-6/tcp, 0.0.0.0:7-8->7-8/tcp, [::]:8080->1/tcp"
        );
    }
}
