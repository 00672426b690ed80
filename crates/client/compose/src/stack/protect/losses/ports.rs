//! Ports that open wider than the file asks.

use std::net::IpAddr;

use api_types::service::{PortConfig, ServiceSpec};

use super::Loss;
use super::settings::keep;
use super::variables::group;
use crate::stack::Stack;
use crate::stack::protect::{Work, key_of};

pub(super) fn ports(spec: &ServiceSpec) -> impl Iterator<Item = &PortConfig> {
    spec.endpoint_spec.iter().flat_map(|it| &it.ports)
}

/// As in `127.0.0.1:8000` or `*:53/udp`.
pub(super) fn shown(port: &PortConfig) -> String {
    let address = match port.host_ip.as_str() {
        "" => "*".into(),
        address if address.contains(':') => format!("[{address}]"),
        address => address.into(),
    };
    match port.protocol.as_str() {
        "" | "tcp" => format!("{address}:{}", port.published_port),
        other => format!("{address}:{}/{other}", port.published_port),
    }
}

/// 0 for loopback, 1 for one other address, and 2 for all.
fn width(port: &PortConfig) -> u8 {
    match port.host_ip.parse::<IpAddr>() {
        Ok(address) => u8::from(!address.is_loopback()),
        Err(_) => 2,
    }
}

/// Each service with a port as it is, and as it would be. The service or the number may be new.
pub(super) fn widened<'a>(
    work: &Work<'a>,
    stack: &'a Stack,
) -> Vec<(&'a ServiceSpec, &'a PortConfig, &'a PortConfig)> {
    let mut all = Vec::new();
    for spec in &stack.services {
        for new in ports(spec) {
            let deployed = work.facts.deployed.iter().map(|it| &it.spec);
            let old = deployed.flat_map(|old| ports(old).map(move |it| (old, it)));
            let same = old.filter(|(old, port)| {
                port.target_port == new.target_port
                    && port.protocol == new.protocol
                    && (old.name == spec.name || port.published_port == new.published_port)
            });
            let widest = same.map(|it| it.1).max_by_key(|it| width(it));
            all.extend(
                widest
                    .filter(|it| width(it) < width(new))
                    .map(|old| (spec, old, new)),
            );
        }
    }
    all
}

/// A wider port is what the file asks for, unless a Compose file or a variable of its `ports` is missing. Without a
/// record, any variable that is not set may be.
pub(super) fn compare(work: &Work<'_>, stack: &Stack, lacks_file: bool) -> Vec<Loss> {
    let (mut losses, inputs) = (Vec::new(), &work.project.inputs);
    for (spec, old, new) in widened(work, stack) {
        let key = (key_of(work.project, spec).to_owned(), "ports".to_owned());
        let used = inputs
            .variables
            .iter()
            .filter(|it| it.1.keys.contains(&key));
        let mut remedies = used.filter_map(|(name, used)| {
            let mut missing = inputs
                .missing
                .iter()
                .filter(|it| !it.is_kept && it.env_file.is_empty());
            let is_unset = used.value.as_ref().is_none_or(String::is_empty);
            match missing.find(|it| it.variable.name == *name) {
                Some(it) if it.can_be_kept => Some(keep(group(it))),
                None if work.facts.swarm.record.is_some() || !is_unset => None,
                _ => Some(format!("set the variable {name}")),
            }
        });
        let remedy = match remedies.next() {
            Some(remedy) => remedy,
            None if lacks_file => "deploy with all Compose files".into(),
            None => continue,
        };
        losses.push(Loss {
            what: format!(
                "service {} would open its port {} as {}",
                spec.name,
                shown(old),
                shown(new)
            ),
            remedies: vec![remedy],
            names: vec![format!("{}:{}", spec.name, new.published_port)],
            ..Loss::default()
        });
    }
    losses
}
