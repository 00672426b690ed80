//! The cluster.

use super::service_in::log_driver;
use super::{duration_or, invalid, labels, nanos, timestamp, unless};
use crate::ApiError;
use api_types::starling::{Change, StarlingSwarm, StarlingSwarmSpec, Token};
use api_types::swarm as json;
use api_types::{Driver, Version};
use model::cluster::{Cluster, ClusterSpec, NetworkDefaults, SUBNET_SIZE};
use model::encryption::Choice;
use model::reason::Field;

/// The cluster as clients see it, without its tokens.
pub(crate) fn cluster_info(cluster: &Cluster, tls: json::TlsInfo) -> json::ClusterInfo {
    let networks = &cluster.spec.networks;
    let mut spec = spec_out(&cluster.spec);
    spec.ca_config.force_rotate = cluster.trust.force_rotate;
    json::ClusterInfo {
        id: cluster.id.to_string(),
        version: Version {
            index: cluster.meta.version,
        },
        created_at: timestamp(cluster.meta.created_at),
        updated_at: timestamp(cluster.meta.updated_at),
        spec,
        tls_info: tls,
        root_rotation_in_progress: cluster.trust.rotation.is_some(),
        default_addr_pool: Some(networks.pools().iter().map(ToString::to_string).collect()),
        subnet_size: networks.subnet_size().into(),
        data_path_port: networks.data_port().into(),
    }
}

/// The cluster with its tokens: those of the two roles, and the labelled ones.
pub(crate) fn swarm(
    cluster: &Cluster,
    tls: json::TlsInfo,
    (worker, manager): (String, String),
    labelled: Vec<Token>,
) -> json::Swarm {
    let info = cluster_info(cluster, tls);
    json::Swarm {
        id: info.id,
        version: info.version,
        created_at: info.created_at,
        updated_at: info.updated_at,
        spec: info.spec,
        tls_info: info.tls_info,
        root_rotation_in_progress: info.root_rotation_in_progress,
        default_addr_pool: info.default_addr_pool,
        subnet_size: info.subnet_size,
        data_path_port: info.data_path_port,
        join_tokens: json::JoinTokens { worker, manager },
        starling: (!labelled.is_empty()).then_some(StarlingSwarm {
            tokens: labelled,
            ..Default::default()
        }),
    }
}

fn spec_out(spec: &ClusterSpec) -> json::Spec {
    let tick = |tick: u64| i64::try_from(tick).unwrap_or(i64::MAX);
    json::Spec {
        name: spec.name.clone(),
        labels: spec.labels.clone(),
        orchestration: json::OrchestrationConfig {
            task_history_retention_limit: Some(spec.task_history_limit),
        },
        raft: json::RaftConfig {
            snapshot_interval: spec.snapshot_interval,
            keep_old_snapshots: Some(spec.keep_old_snapshots),
            log_entries_for_slow_followers: spec.log_entries_for_slow_followers,
            election_tick: tick(spec.election_tick),
            heartbeat_tick: tick(spec.heartbeat_tick),
        },
        dispatcher: json::DispatcherConfig {
            heartbeat_period: nanos(spec.heartbeat_period),
        },
        ca_config: json::CaConfig {
            node_cert_expiry: nanos(spec.node_cert_expiry),
            ..Default::default()
        },
        task_defaults: json::TaskDefaults {
            log_driver: spec.log_driver.as_ref().map(|d| Driver {
                name: d.name.clone(),
                options: d.options.clone(),
            }),
        },
        encryption_config: json::EncryptionConfig {
            auto_lock_managers: spec.unlock_key.is_some(),
        },
        starling: Some(StarlingSwarmSpec {
            api_port: match spec.api_port {
                0 => Change::Keep,
                port => Change::Set(port),
            },
            volume_claims: match spec.volume_claims {
                false => Change::Keep,
                true => Change::Set(true),
            },
            encrypt: Change::shown(spec.encrypt.then_some(true)),
            ..super::routing::settings_out(&spec.routing)
        })
        .filter(|ours| *ours != StarlingSwarmSpec::default()),
    }
}

/// The network defaults of `swarm init`. They cannot be changed later.
pub(crate) fn network_defaults(request: &json::InitRequest) -> Result<NetworkDefaults, ApiError> {
    let pools = request.default_addr_pool.iter().map(|pool| {
        pool.trim().parse().map_err(|_| {
            invalid(format!(
                "invalid address pool {pool:?}: use one like 10.20.0.0/16"
            ))
        })
    });
    let pools = pools.collect::<Result<Vec<_>, _>>()?;
    let has_own = !pools.is_empty();
    let size = u8::try_from(request.subnet_size).unwrap_or(u8::MAX);
    let port = u16::try_from(request.data_path_port);
    let defaults = NetworkDefaults {
        pools,
        // Docker's CLI always sends its default.
        subnet_size: match size {
            SUBNET_SIZE if !has_own => 0,
            size => size,
        },
        data_port: port.map_err(|_| {
            let port = request.data_path_port;
            invalid(format!("invalid DataPathPort {port}: it is above 65535"))
                .about(Field::DataPathPort)
        })?,
    };
    Ok(defaults)
}

/// Converts a client's cluster spec. Zero and absent numbers come from `base`: the defaults for a new cluster, or the
/// current values for an update. (Docker stores the zero and then uses the default.)
pub(crate) fn cluster_spec(spec: json::Spec, base: &ClusterSpec) -> Result<ClusterSpec, ApiError> {
    refuse_certificates(&spec)?;
    let heartbeat = duration_or(
        spec.dispatcher.heartbeat_period,
        "heartbeat time period cannot be a negative duration",
    )?;
    let expiry = duration_or(
        spec.ca_config.node_cert_expiry,
        "minimum certificate expiry time is: 1h0m0s",
    )?;
    let or = |given: u64, base: u64| if given == 0 { base } else { given };
    let tick = |given: i64, base: u64, field: &str| {
        let tick = u64::try_from(given)
            .map_err(|_| invalid(format!("Raft.{field} cannot be negative ({given})")))?;
        Ok::<_, ApiError>(or(tick, base))
    };
    let time = |given: std::time::Duration, base| if given.is_zero() { base } else { given };
    let orchestration = spec.orchestration;
    // Clients send back the `Encrypt` that they have read, so only a change turns it on.
    let (encrypt, choice) = match spec.starling.as_ref().map(|it| &it.encrypt) {
        Some(Change::Clear | Change::Set(false)) => (false, Some(Choice::Declined)),
        Some(Change::Set(true)) if !base.encrypt => (true, None),
        _ => (base.encrypt, base.encryption_choice()),
    };
    let mut new = ClusterSpec {
        name: if spec.name.is_empty() {
            base.name.clone()
        } else {
            spec.name
        },
        labels: labels(spec.labels),
        task_history_limit: orchestration
            .task_history_retention_limit
            .unwrap_or(base.task_history_limit),
        snapshot_interval: or(spec.raft.snapshot_interval, base.snapshot_interval),
        keep_old_snapshots: spec
            .raft
            .keep_old_snapshots
            .unwrap_or(base.keep_old_snapshots),
        log_entries_for_slow_followers: or(
            spec.raft.log_entries_for_slow_followers,
            base.log_entries_for_slow_followers,
        ),
        election_tick: tick(spec.raft.election_tick, base.election_tick, "ElectionTick")?,
        heartbeat_tick: tick(
            spec.raft.heartbeat_tick,
            base.heartbeat_tick,
            "HeartbeatTick",
        )?,
        log_driver: spec
            .task_defaults
            .log_driver
            .map(|sent| {
                let driver = log_driver(sent, "TaskDefaults.LogDriver")?;
                if base.log_driver.as_ref() != Some(&driver) {
                    engine::logs::check_marks(&driver.options).map_err(ApiError::bad_request)?;
                }
                Ok::<_, ApiError>(driver)
            })
            .transpose()?,
        unlock_key: base.unlock_key.clone(),
        networks: base.networks.clone(),
        api_port: match spec.starling.as_ref().map(|ours| &ours.api_port) {
            None | Some(Change::Keep) => base.api_port,
            Some(Change::Clear) => 0,
            Some(Change::Set(port)) => *port,
        },
        heartbeat_period: time(heartbeat, base.heartbeat_period),
        node_cert_expiry: time(expiry, base.node_cert_expiry),
        routing: super::routing::settings(
            spec.starling.clone().unwrap_or_default(),
            &base.routing,
        )?,
        encrypt,
        volume_claims: match spec.starling.unwrap_or_default().volume_claims {
            Change::Keep => base.volume_claims,
            Change::Clear => false,
            Change::Set(on) => on,
        },
    };
    new.set_encryption_choice(choice);
    Ok(new)
}

fn refuse_certificates(spec: &json::Spec) -> Result<(), ApiError> {
    let ca = &spec.ca_config;
    unless(
        !ca.external_cas.is_empty(),
        "--external-ca (CAConfig.ExternalCAs)",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_choice_of_encryption_outlasts_other_updates() {
        let update = |base: &ClusterSpec, encrypt: Option<bool>| {
            let mut sent = spec_out(base);
            sent.labels.clear();
            if let Some(on) = encrypt {
                sent.starling.get_or_insert_default().encrypt = Change::Set(on);
            }
            cluster_spec(sent, base).unwrap()
        };
        let mut base = ClusterSpec::default();
        assert_eq!(update(&base, None).encryption_choice(), None);
        let declined = update(&update(&base, Some(false)), None);
        assert_eq!(declined.encryption_choice(), Some(Choice::Declined));
        let asked = update(&declined, Some(true));
        assert!(asked.encrypt && asked.labels.is_empty());
        base.encrypt = true;
        base.set_encryption_choice(Some(Choice::Automatic));
        assert_eq!(update(&base, None), base);
    }
}
