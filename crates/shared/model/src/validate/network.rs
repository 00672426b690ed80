//! Networks and published ports.

use super::{Invalid, cluster, first_duplicate, invalid, invalid_field, name};
use crate::network::{ENCRYPTED, MTU, NetworkSpec, OVERLAY, PublishMode, SubnetSpec};
use crate::service::{EndpointMode, EndpointSpec};
use notation::reason::Field;
use std::net::IpAddr;

/// The names of the engine's predefined networks.
const PREDEFINED: [&str; 4] = ["bridge", "host", "none", "default"];

/// The minimum MTUs that IPv4 and IPv6 require of every link.
const MIN_MTU_V4: u32 = 68;
const MIN_MTU_V6: u32 = 1280;

/// Validates a network's spec.
///
/// # Errors
/// Fails if the spec is invalid, with Docker's text where it has one.
pub fn network(spec: &NetworkSpec) -> Result<(), Invalid> {
    if PREDEFINED.contains(&spec.name.as_str()) {
        return invalid(format!(
            "operation is not permitted on predefined {} network ",
            spec.name
        ));
    }
    name::secret_or_config_name(&spec.name)?;
    cluster::labels("the network", &spec.labels)?;
    if spec.driver.name != OVERLAY {
        return invalid(format!(
            "network driver {:?} does not span hosts: use {OVERLAY:?}",
            spec.driver.name
        ));
    }
    let mut options = spec.driver.options.keys();
    // A typo in any other option is noticed quickly. A typo in this one would be noticed too late.
    if let Some(typo) = options
        .find(|option| option.to_lowercase().starts_with("encr") && option.as_str() != ENCRYPTED)
    {
        return invalid(format!(
            "unknown network option {typo:?}: did you mean {ENCRYPTED:?}?"
        ));
    }
    if let Some(asked) = spec.driver.options.get(MTU) {
        let least = if spec.ipv6 { MIN_MTU_V6 } else { MIN_MTU_V4 };
        let largest = u32::from(u16::MAX);
        if !spec
            .mtu()
            .is_some_and(|mtu| (least..=largest).contains(&mtu))
        {
            return invalid(format!(
                "invalid value {asked:?} for option {MTU}: the MTU of this network must be {least} to {largest} bytes"
            ));
        }
    }
    if spec.ingress && spec.attachable {
        return invalid("ingress network cannot be attachable");
    }
    let faults: Vec<String> = spec.subnets.iter().flat_map(subnet).collect();
    if !faults.is_empty() {
        return invalid(format!("invalid network config:\n{}", faults.join("\n")));
    }
    if !spec.ipv6 && spec.subnets.iter().any(|s| s.net.addr().is_ipv6()) {
        return invalid("an IPv6 subnet requires IPv6 on the network: add --ipv6");
    }
    let families = spec.subnets.iter().map(|s| s.net.addr().is_ipv6());
    if first_duplicate(families).is_some() {
        return invalid("a network can have only one subnet of each address family");
    }
    Ok(())
}

/// Lists all errors in a requested subnet.
fn subnet(asked: &SubnetSpec) -> Vec<String> {
    let net = asked.net;
    let mut faults = Vec::new();
    if net.trunc() != net {
        faults.push(format!(
            "invalid subnet {net}: it should be {}",
            net.trunc()
        ));
        return faults;
    }
    let unusable = net.addr().is_loopback()
        || net.addr().is_multicast()
        || net.addr().is_unspecified()
        || matches!(net.addr(), IpAddr::V4(address) if address.is_link_local());
    if unusable {
        faults.push(format!(
            "invalid subnet {net}: its addresses are reserved for special use"
        ));
        return faults;
    }
    if let Some(range) = asked.range {
        if range.prefix_len() < net.prefix_len() {
            faults.push(format!(
                "invalid ip-range {range}: CIDR block is bigger than its parent subnet {net}"
            ));
        } else if !net.contains(&range) {
            faults.push(format!(
                "invalid ip-range {range}: parent subnet {net} doesn't contain ip-range"
            ));
        }
    }
    if let Some(gateway) = asked.gateway.filter(|gateway| !net.contains(gateway)) {
        faults.push(format!(
            "invalid gateway {gateway}: parent subnet {net} doesn't contain this address"
        ));
    }
    faults
}

/// Validates a service's endpoint mode and ports.
pub(super) fn endpoint(spec: &EndpointSpec) -> Result<(), Invalid> {
    let round_robin = spec.mode == Some(EndpointMode::DnsRr);
    if round_robin && spec.publishes_everywhere() {
        return invalid_field(
            Field::EndpointMode,
            "EndpointSpec: port published with ingress mode can't be used with dnsrr mode",
        );
    }
    if spec.ports.iter().any(|port| port.target == 0) {
        return invalid_field(
            Field::Ports,
            "EndpointSpec: a target port must be a number from 1 to 65535",
        );
    }
    let everywhere = spec.ports.iter();
    let mut everywhere = everywhere.filter(|port| port.mode == PublishMode::Ingress);
    if let Some(address) = everywhere.find_map(|port| port.address) {
        return invalid_field(
            Field::Ports,
            format!(
                "EndpointSpec: an ingress port cannot be restricted to the address {address}: publish it with mode=host"
            ),
        );
    }
    let chosen = spec.ports.iter().filter(|port| port.published != 0);
    let chosen = chosen.map(|port| {
        let is_host = port.mode == PublishMode::Host;
        (
            port.published,
            port.protocol,
            is_host.then_some(port.target),
        )
    });
    if first_duplicate(chosen).is_some() {
        return invalid_field(
            Field::Ports,
            "EndpointSpec: duplicate published ports provided",
        );
    }
    Ok(())
}
