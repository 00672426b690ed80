//! The cluster, its nodes, its join tokens.

use super::{Invalid, invalid, invalid_field, log_settings, name};
use crate::cluster::{CLUSTER_NAME, ClusterSpec, NetworkDefaults};
use crate::{Labels, NodeSpec};
use ipnet::IpNet;
use notation::reason::Field;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The minimum validity of a node certificate, as in Docker.
pub const MIN_CERT_EXPIRY: Duration = Duration::from_secs(3600);

/// Validates the cluster's spec.
///
/// # Errors
/// Fails with Docker's text if the spec is invalid.
pub fn cluster(spec: &ClusterSpec) -> Result<(), Invalid> {
    if spec.name != CLUSTER_NAME {
        return invalid(r#"swarm spec must be named "default""#);
    }
    if spec.node_cert_expiry < MIN_CERT_EXPIRY {
        return invalid("minimum certificate expiry time is: 1h0m0s");
    }
    if spec.heartbeat_period.is_zero() {
        return invalid("heartbeat time period cannot be zero: use 5s, which is the default");
    }
    if spec.snapshot_interval == 0 {
        return invalid("the snapshot interval must be at least one log entry");
    }
    if spec.election_tick <= spec.heartbeat_tick {
        return invalid(format!(
            "the election tick ({}) must be greater than the heartbeat tick ({})",
            spec.election_tick, spec.heartbeat_tick
        ));
    }
    networks(&spec.networks)?;
    super::routing::settings(&spec.routing)?;
    labels("the cluster", &spec.labels)?;
    match &spec.log_driver {
        Some(driver) => log_settings(driver).map(|_| ()),
        None => Ok(()),
    }
}

/// The allowed data path ports, as in Docker.
const DATA_PORTS: RangeInclusive<u16> = 1024..=49_151;
/// Subnets with fewer addresses are of no use, as in Docker.
const LONGEST_PREFIX: u8 = 29;

fn networks(defaults: &NetworkDefaults) -> Result<(), Invalid> {
    let (port, size) = (defaults.data_port(), defaults.subnet_size());
    if !DATA_PORTS.contains(&port) {
        return invalid_field(
            Field::DataPathPort,
            format!(
                "invalid DataPathPort {port}: use a port from {} to {}",
                DATA_PORTS.start(),
                DATA_PORTS.end()
            ),
        );
    }
    if size > LONGEST_PREFIX {
        return invalid(format!(
            "subnet size is out of range: {size} is above {LONGEST_PREFIX}"
        ));
    }
    let mut pools = defaults.pools();
    for pool in &pools {
        if pool.addr().is_ipv6() {
            return invalid(format!(
                "the address pool {pool} is IPv6: specify an IPv4 pool; IPv6 subnets come from a separate pool"
            ));
        }
        if pool.prefix_len() > size {
            return invalid(format!(
                "the address pool {pool} is smaller than a subnet of size {size}"
            ));
        }
    }
    // In this order, a pool that contains others is followed by one of them.
    pools.sort_by_key(IpNet::trunc);
    match pools.windows(2).find(|pair| pair[0].contains(&pair[1])) {
        Some([one, other]) => invalid(format!("the address pools {one} and {other} overlap")),
        _ => Ok(()),
    }
}

/// Validates a node's spec.
///
/// # Errors
/// Fails with a message for the user if the spec is invalid.
pub fn node(spec: &NodeSpec) -> Result<(), Invalid> {
    if spec.name.contains('\0') {
        return invalid("the node's name must not contain a zero byte");
    }
    labels("the node", &spec.labels)
}

/// Validates a labelled join token.
///
/// # Errors
/// Fails with a message for the user if the name or a label is invalid.
pub fn token(token: &str, token_labels: &Labels) -> Result<(), Invalid> {
    name::secret_or_config_name(token).map_err(|e| Invalid(format!("join token: {e}"), None))?;
    labels("the join token", token_labels)
}

/// Rejects labels with an empty key.
pub(super) fn labels(of: &str, labels: &Labels) -> Result<(), Invalid> {
    if labels.contains_key("") {
        return invalid(format!("a label of {of} has no key: use key=value"));
    }
    Ok(())
}
