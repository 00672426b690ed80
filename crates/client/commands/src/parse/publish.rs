//! `--publish` and `--expose` of a container.

use super::network::{protocol, range};
use api_types::container::PortBinding;
use std::net::IpAddr;

/// The ports of one flag, such as `80/tcp`, each with its host binding.
#[derive(Debug, Clone, PartialEq)]
pub struct Published(pub Vec<(String, PortBinding)>);

/// Parses `[[ADDRESS:][HOST_PORTS]:]PORTS[/PROTOCOL]` or `published=8080,target=80,protocol=tcp`.
pub fn publish(text: &str) -> Result<Published, String> {
    if text.contains('=') {
        return publish(&short_form(text)?);
    }
    let (outside, inside) = text.rsplit_once(':').unwrap_or(("", text));
    let (address, host) = outside.rsplit_once(':').unwrap_or(("", outside));
    let address = address.trim_start_matches('[').trim_end_matches(']');
    if !address.is_empty() && address.parse::<IpAddr>().is_err() {
        return Err(format!("invalid IP address: {address}"));
    }
    let (ports, kind) = inside.split_once('/').unwrap_or((inside, "tcp"));
    let kind =
        protocol(kind).map_err(|_| format!("invalid proto: {kind} (must be tcp, udp or sctp)"))?;
    let targets = range(ports).map_err(|why| format!("invalid containerPort: {ports}: {why}"))?;
    let hosts = match host {
        "" => Vec::new(),
        _ => range(host).map_err(|why| format!("invalid hostPort: {host}: {why}"))?,
    };
    // With a host range for a single port, the daemon chooses the host port.
    let pairwise = targets.len() > 1 && !hosts.is_empty();
    if pairwise && hosts.len() != targets.len() {
        return Err(format!(
            "invalid ranges specified for container and host Ports: {ports} and {host}"
        ));
    }
    let one = |(at, target): (usize, &u32)| {
        let host_port = if pairwise {
            hosts[at].to_string()
        } else {
            host.to_owned()
        };
        (
            format!("{target}/{kind}"),
            PortBinding {
                host_ip: address.to_owned(),
                host_port,
            },
        )
    };
    Ok(Published(targets.iter().enumerate().map(one).collect()))
}

fn short_form(text: &str) -> Result<String, String> {
    let (mut address, mut published, mut target, mut kind) = ("", "", "", "tcp");
    for field in text.split(',') {
        match field.split_once('=') {
            Some(("host_ip", value)) => address = value,
            Some(("published", value)) => published = value,
            Some(("target", value)) => target = value,
            Some(("protocol", value)) => kind = value,
            Some(("mode", "host")) => {}
            _ => {
                return Err(format!(
                    "invalid publish opts format: {field:?} is not one of published=, target=, protocol=, host_ip="
                ));
            }
        }
    }
    Ok(format!("{address}:{published}:{target}/{kind}"))
}

/// Parses `PORTS[/PROTOCOL]`.
pub fn expose(text: &str) -> Result<Published, String> {
    if text.contains([':', '=']) {
        return Err(format!(
            "invalid port format for --expose: {text} (use --publish for host ports)"
        ));
    }
    publish(text)
}
