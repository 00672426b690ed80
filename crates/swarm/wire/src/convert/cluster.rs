//! The cluster.

use super::Wire;
use super::network::SUBNET;
use super::rules::{OmitDefault, Required, Rule};
use crate::DecodeError;
use crate::pb::objects as pb;
use model::cluster::{LabelledToken, NetworkDefaults, RootCa, UnlockKey};
use model::{Cluster, ClusterSpec};

messages! {
    Cluster = pb::Cluster {
        id,
        meta: Required("the metadata of the cluster"),
        spec: Required("the spec of the cluster"),
        ca: Required("the CA of the cluster"),
        users: OmitDefault, trust: OmitDefault, backups: OmitDefault, routing: OmitDefault,
        volume_backups: OmitDefault, worker_token, manager_token, tokens, receivers, reboots: OmitDefault, encryption,
    }
    LabelledToken = pb::LabelledToken { name, role, labels, secret }
    RootCa = pb::RootCa { cert_pem, key_pem }
}

wrappers! {
    UnlockKey = pb::UnlockKey { secret }
}

/// The message has the fields of [`NetworkDefaults`] among its own.
impl Wire<pb::ClusterSpec> for ClusterSpec {
    fn to_wire(&self) -> pb::ClusterSpec {
        pb::ClusterSpec {
            name: self.name.clone(),
            labels: self.labels.clone(),
            task_history_limit: self.task_history_limit,
            snapshot_interval: self.snapshot_interval,
            keep_old_snapshots: self.keep_old_snapshots,
            log_entries_for_slow_followers: self.log_entries_for_slow_followers,
            election_tick: self.election_tick,
            heartbeat_tick: self.heartbeat_tick,
            log_driver: self.log_driver.to_wire(),
            api_port: self.api_port.into(),
            heartbeat_period: Some(self.heartbeat_period.into()),
            node_cert_expiry: Some(self.node_cert_expiry.into()),
            address_pools: SUBNET.write(&self.networks.pools),
            autolock: self.unlock_key.to_wire(),
            subnet_size: self.networks.subnet_size.into(),
            data_port: self.networks.data_port.into(),
            volume_claims: self.volume_claims,
            encrypt: self.encrypt,
            routing: OmitDefault.write(&self.routing),
        }
    }
    fn from_wire(spec: pb::ClusterSpec) -> Result<Self, DecodeError> {
        let networks = NetworkDefaults {
            pools: SUBNET.read(spec.address_pools)?,
            subnet_size: u8::try_from(spec.subnet_size).map_err(|_| DecodeError::OutOfRange {
                what: "the size of subnets",
                value: spec.subnet_size.into(),
            })?,
            data_port: Wire::from_wire(spec.data_port)?,
        };
        Ok(ClusterSpec {
            networks,
            volume_claims: spec.volume_claims,
            encrypt: spec.encrypt,
            routing: OmitDefault.read(spec.routing)?,
            name: spec.name,
            labels: spec.labels,
            unlock_key: Wire::from_wire(spec.autolock)?,
            task_history_limit: spec.task_history_limit,
            snapshot_interval: spec.snapshot_interval,
            keep_old_snapshots: spec.keep_old_snapshots,
            log_entries_for_slow_followers: spec.log_entries_for_slow_followers,
            election_tick: spec.election_tick,
            heartbeat_tick: spec.heartbeat_tick,
            log_driver: Wire::from_wire(spec.log_driver)?,
            api_port: Wire::from_wire(spec.api_port)?,
            heartbeat_period: Required("the heartbeat period").read(spec.heartbeat_period)?,
            node_cert_expiry: Required("the validity of certificates")
                .read(spec.node_cert_expiry)?,
        })
    }
}

exported!(ClusterSpec = pb::ClusterSpec);
