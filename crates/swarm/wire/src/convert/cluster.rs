//! The cluster.

use super::each;
use super::enums::Enumeration;
use super::network::{parse, port_number};
use crate::DecodeError;
use crate::error::need;
use crate::pb::objects as pb;
use model::cluster::{JoinSecret, LabelledToken, NetworkDefaults, RootCa, UnlockKey};
use model::{Cluster, ClusterId, ClusterSpec};

impl From<&Cluster> for pb::Cluster {
    fn from(cluster: &Cluster) -> Self {
        pb::Cluster {
            id: cluster.id.as_str().into(),
            meta: Some(cluster.meta.into()),
            spec: Some((&cluster.spec).into()),
            ca: Some((&cluster.ca).into()),
            users: (cluster.users != Default::default()).then(|| (&cluster.users).into()),
            trust: (cluster.trust != Default::default()).then(|| (&cluster.trust).into()),
            backups: super::backup::write_backups(&cluster.backups),
            worker_token: cluster.worker_token.0.clone(),
            manager_token: cluster.manager_token.0.clone(),
            tokens: cluster.tokens.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::Cluster> for Cluster {
    type Error = DecodeError;
    fn try_from(cluster: pb::Cluster) -> Result<Self, DecodeError> {
        Ok(Cluster {
            id: ClusterId::from(cluster.id),
            meta: need("the metadata of the cluster", cluster.meta)?.into(),
            spec: need("the spec of the cluster", cluster.spec)?.try_into()?,
            ca: need("the CA of the cluster", cluster.ca)?.into(),
            users: cluster.users.unwrap_or_default().try_into()?,
            trust: cluster.trust.unwrap_or_default().try_into()?,
            backups: super::maybe(cluster.backups)?.unwrap_or_default(),
            worker_token: JoinSecret(cluster.worker_token),
            manager_token: JoinSecret(cluster.manager_token),
            tokens: each(cluster.tokens)?,
        })
    }
}

impl From<&LabelledToken> for pb::LabelledToken {
    fn from(token: &LabelledToken) -> Self {
        pb::LabelledToken {
            name: token.name.clone(),
            role: token.role.to_wire(),
            labels: token.labels.clone(),
            secret: token.secret.0.clone(),
        }
    }
}

impl TryFrom<pb::LabelledToken> for LabelledToken {
    type Error = DecodeError;
    fn try_from(token: pb::LabelledToken) -> Result<Self, DecodeError> {
        Ok(LabelledToken {
            name: token.name,
            role: Enumeration::from_wire(token.role)?,
            labels: token.labels,
            secret: JoinSecret(token.secret),
        })
    }
}

impl From<&ClusterSpec> for pb::ClusterSpec {
    fn from(spec: &ClusterSpec) -> Self {
        pb::ClusterSpec {
            name: spec.name.clone(),
            labels: spec.labels.clone(),
            task_history_limit: spec.task_history_limit,
            snapshot_interval: spec.snapshot_interval,
            keep_old_snapshots: spec.keep_old_snapshots,
            log_entries_for_slow_followers: spec.log_entries_for_slow_followers,
            election_tick: spec.election_tick,
            heartbeat_tick: spec.heartbeat_tick,
            log_driver: spec.log_driver.as_ref().map(Into::into),
            api_port: spec.api_port.into(),
            heartbeat_period: Some(spec.heartbeat_period.into()),
            node_cert_expiry: Some(spec.node_cert_expiry.into()),
            address_pools: spec
                .networks
                .pools
                .iter()
                .map(ToString::to_string)
                .collect(),
            autolock: spec
                .unlock_key
                .clone()
                .map(|key| pb::UnlockKey { secret: key.0 }),
            subnet_size: spec.networks.subnet_size.into(),
            data_port: spec.networks.data_port.into(),
            volume_claims: spec.volume_claims,
        }
    }
}

impl TryFrom<pb::ClusterSpec> for ClusterSpec {
    type Error = DecodeError;
    fn try_from(spec: pb::ClusterSpec) -> Result<Self, DecodeError> {
        let pools = spec.address_pools.iter();
        let networks = NetworkDefaults {
            pools: pools
                .map(|pool| parse("a subnet", pool))
                .collect::<Result<_, _>>()?,
            subnet_size: u8::try_from(spec.subnet_size).map_err(|_| DecodeError::OutOfRange {
                what: "the size of subnets",
                value: spec.subnet_size.into(),
            })?,
            data_port: port_number(spec.data_port)?,
        };
        Ok(ClusterSpec {
            networks,
            volume_claims: spec.volume_claims,
            name: spec.name,
            labels: spec.labels,
            unlock_key: spec.autolock.map(|key| UnlockKey(key.secret)),
            task_history_limit: spec.task_history_limit,
            snapshot_interval: spec.snapshot_interval,
            keep_old_snapshots: spec.keep_old_snapshots,
            log_entries_for_slow_followers: spec.log_entries_for_slow_followers,
            election_tick: spec.election_tick,
            heartbeat_tick: spec.heartbeat_tick,
            log_driver: spec.log_driver.map(Into::into),
            api_port: port_number(spec.api_port)?,
            heartbeat_period: need("the heartbeat period", spec.heartbeat_period)?.try_into()?,
            node_cert_expiry: need("the validity of certificates", spec.node_cert_expiry)?
                .try_into()?,
        })
    }
}

impl From<&RootCa> for pb::RootCa {
    fn from(ca: &RootCa) -> Self {
        pb::RootCa {
            cert_pem: ca.cert_pem.clone(),
            key_pem: ca.key_pem.clone(),
        }
    }
}

impl From<pb::RootCa> for RootCa {
    fn from(ca: pb::RootCa) -> Self {
        RootCa {
            cert_pem: ca.cert_pem,
            key_pem: ca.key_pem,
        }
    }
}
