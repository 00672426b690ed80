//! Values of every type of the model, for the round-trip tests. Lists are short: what matters is each field and
//! each variant.
#![allow(missing_docs, unreachable_pub)]

pub mod backups;
mod container;
mod moves;
mod networks;
mod nodes;
pub mod notify;
pub mod routes;
mod schedules;
mod settings;
pub mod stacks;
pub mod standbys;
mod trust;
pub mod usage;
mod users;
pub mod volume_backups;

pub use container::container_spec;
pub use moves::{copies, move_change, move_orders, move_report};
pub use networks::*;
pub use schedules::*;
pub use trust::*;
pub use users::{user_write, users};

use model::canary::Canary;
use model::change::RequestId;
use model::cluster::{JoinSecret, LabelledToken, NetworkDefaults, RootCa};
use model::dependency::{Condition, Dependency, DependencyWait};
use model::handover::Handover;
use model::secret_or_config::SecretOrConfigData;
use model::service::{
    EndpointMode, EndpointSpec, FailureAction, JobStatus, Mode, RegistryAuth, Revision,
    RevisionCause, UpdateConfig, UpdateOrder, UpdateState,
};
use model::task::{
    ContainerStatus, GenericResource, GenericValue, Limits, NetworkAttachment, Placement, Platform,
    ReplaceReason, ResourceRequirements, Resources, RestartCondition, RestartPolicy,
};
use model::*;
pub use nodes::*;
use proptest::collection::{btree_map, vec};
use proptest::option::of;
use proptest::prelude::*;
use std::sync::Arc;
use std::time::Duration;

pub fn text() -> impl Strategy<Value = String> {
    prop_oneof![Just(String::new()), "[a-z0-9é=:/. -]{1,8}"]
}
pub fn texts() -> impl Strategy<Value = Vec<String>> {
    vec(text(), 0..3)
}
pub fn labels() -> impl Strategy<Value = Labels> {
    btree_map(text(), text(), 0..3)
}
pub fn id<T: From<String> + std::fmt::Debug>() -> impl Strategy<Value = T> {
    "[a-z0-9]{1,25}".prop_map(T::from)
}
pub fn time() -> impl Strategy<Value = Timestamp> {
    prop_oneof![Just(0), any::<i64>()].prop_map(Timestamp)
}
pub fn duration() -> impl Strategy<Value = Duration> {
    (any::<u64>(), 0..1_000_000_000_u32).prop_map(|(s, n)| Duration::new(s, n))
}
pub fn request_id() -> impl Strategy<Value = RequestId> {
    any::<u128>().prop_map(RequestId)
}
pub fn audit_record() -> impl Strategy<Value = Arc<audit::AuditRecord>> {
    (time(), text(), text(), text()).prop_map(|(at, user, action, object)| {
        Arc::new(audit::AuditRecord {
            at,
            user,
            action,
            object,
        })
    })
}
pub fn meta() -> impl Strategy<Value = Meta> {
    (any::<u64>(), any::<u64>(), time(), time()).prop_map(
        |(version, changed, created_at, updated_at)| Meta {
            version,
            changed,
            created_at,
            updated_at,
        },
    )
}

pub fn driver() -> impl Strategy<Value = Driver> {
    (text(), labels()).prop_map(|(name, options)| Driver { name, options })
}
pub fn generic() -> impl Strategy<Value = Vec<GenericResource>> {
    let value = prop_oneof![
        any::<i64>().prop_map(GenericValue::Discrete),
        text().prop_map(GenericValue::Named)
    ];
    vec(
        (text(), value).prop_map(|(kind, value)| GenericResource { kind, value }),
        0..3,
    )
}
pub fn resources() -> impl Strategy<Value = Resources> {
    (any::<i64>(), any::<i64>()).prop_map(|(nano_cpus, memory_bytes)| Resources {
        nano_cpus,
        memory_bytes,
    })
}
fn platform() -> impl Strategy<Value = Platform> {
    (text(), text()).prop_map(|(architecture, os)| Platform { architecture, os })
}

pub fn task_spec() -> BoxedStrategy<TaskSpec> {
    let limits =
        (any::<i64>(), any::<i64>(), any::<i64>()).prop_map(|(nano_cpus, memory_bytes, pids)| {
            Limits {
                nano_cpus,
                memory_bytes,
                pids,
            }
        });
    let requirements =
        (of(limits), of(resources()), generic()).prop_map(|(limits, reservations, generic)| {
            ResourceRequirements {
                swap: model::task::Swap {
                    bytes: limits.map(|it| it.pids / 2),
                    swappiness: reservations.map(|it| it.nano_cpus % 101),
                },
                limits,
                reservations,
                generic,
            }
        });
    let condition = prop_oneof![
        Just(RestartCondition::None),
        Just(RestartCondition::OnFailure),
        Just(RestartCondition::Any)
    ];
    let restart = (condition, of(duration()), any::<u64>(), duration()).prop_map(
        |(condition, delay, max_attempts, window)| RestartPolicy {
            condition,
            delay,
            max_attempts,
            window,
        },
    );
    let placement = (texts(), texts(), any::<u64>(), vec(platform(), 0..3)).prop_map(
        |(constraints, preferences, max_replicas, platforms)| Placement {
            constraints,
            preferences,
            max_replicas,
            platforms,
        },
    );
    let network = (text(), texts(), labels()).prop_map(|(target, aliases, driver_options)| {
        NetworkAttachment {
            target,
            aliases,
            driver_options,
        }
    });
    (
        container_spec(),
        of(requirements),
        of(restart),
        of(placement),
        vec(network, 0..3),
        of(driver()),
        any::<u64>(),
        text(),
    )
        .prop_map(
            |(
                container,
                resources,
                restart,
                placement,
                networks,
                log_driver,
                force_update,
                runtime,
            )| {
                TaskSpec {
                    container,
                    resources,
                    restart,
                    placement,
                    networks,
                    log_driver,
                    force_update,
                    volumes_of: (force_update % 2 == 1).then(|| runtime.clone()),
                    image_pin: (force_update % 3 == 1).then(|| model::image::ImagePin {
                        id: runtime.clone(),
                        platform: model::task::Platform {
                            architecture: force_update.to_string(),
                            os: "linux".into(),
                        },
                    }),
                    runtime,
                }
            },
        )
        .boxed()
}

fn update_config() -> BoxedStrategy<UpdateConfig> {
    let action = prop_oneof![
        Just(FailureAction::Pause),
        Just(FailureAction::Continue),
        Just(FailureAction::Rollback)
    ];
    (
        any::<u64>(),
        duration(),
        action,
        of(duration()),
        0.0..1.0_f32,
        order(),
    )
        .prop_map(
            |(parallelism, delay, failure_action, monitor, max_failure_ratio, order)| {
                UpdateConfig {
                    parallelism,
                    delay,
                    failure_action,
                    monitor,
                    max_failure_ratio,
                    order,
                }
            },
        )
        .boxed()
}
pub fn order() -> impl Strategy<Value = Option<UpdateOrder>> {
    of(prop_oneof![
        Just(UpdateOrder::StopFirst),
        Just(UpdateOrder::StartFirst)
    ])
}
fn endpoint() -> impl Strategy<Value = EndpointSpec> {
    let mode = prop_oneof![Just(EndpointMode::Vip), Just(EndpointMode::DnsRr)];
    (of(mode), ports()).prop_map(|(mode, ports)| EndpointSpec { mode, ports })
}

pub fn mode() -> impl Strategy<Value = Mode> {
    let number = || of(any::<u64>());
    prop_oneof![
        number().prop_map(|replicas| Mode::Replicated { replicas }),
        Just(Mode::Global),
        (number(), number()).prop_map(|(max_concurrent, total_completions)| {
            Mode::ReplicatedJob {
                max_concurrent,
                total_completions,
            }
        }),
        Just(Mode::GlobalJob),
    ]
}
pub fn registry_auth() -> impl Strategy<Value = RegistryAuth> {
    text().prop_map(RegistryAuth)
}

fn dependency() -> impl Strategy<Value = Dependency> {
    let condition = proptest::sample::select(Condition::ALL.to_vec());
    (text(), condition).prop_map(|(service, condition)| Dependency { service, condition })
}

pub fn service_spec() -> BoxedStrategy<ServiceSpec> {
    let first = (
        text(),
        labels(),
        task_spec(),
        mode(),
        of(update_config()),
        of(update_config()),
        of(endpoint()),
    );
    let second = (
        of(registry_auth()),
        of(any::<u64>()),
        vec(dependency(), 0..2),
        of(duration()),
        of(job_schedule()),
        vec(routes::route(), 0..2),
    );
    (first, second, settings::only_settings())
        .prop_map(|(a, b, settings)| ServiceSpec {
            labels_of: b.1.map(|_| a.0.clone()),
            name: a.0,
            labels: a.1.into(),
            task: Arc::new(a.2),
            mode: a.3,
            update: a.4,
            rollback: a.5,
            endpoint: a.6,
            registry_auth: b.0,
            stopped: b.1,
            depends_on: b.2,
            stop_delay: b.3,
            schedule: b.4,
            routes: b.5,
            ..settings
        })
        .boxed()
}

pub fn update_status() -> BoxedStrategy<UpdateStatus> {
    let state = prop_oneof![
        Just(UpdateState::Updating),
        Just(UpdateState::Paused),
        Just(UpdateState::AwaitingPromotion),
        Just(UpdateState::Completed),
        Just(UpdateState::RollbackStarted),
        Just(UpdateState::RollbackPaused),
        Just(UpdateState::RollbackCompleted)
    ];
    (
        state,
        of(time()),
        of(time()),
        text(),
        any::<u64>(),
        any::<u64>(),
        of(time()),
        of(time()),
    )
        .prop_map(|s| UpdateStatus {
            state: s.0,
            started_at: s.1,
            completed_at: s.2,
            message: s.3,
            reason: (s.4 > s.5).then_some(model::reason::Reason::Dependency),
            total_slots: s.4,
            failures: s.5,
            replaced_at: s.6,
            progressed_at: s.7,
        })
        .boxed()
}

pub fn cause() -> impl Strategy<Value = RevisionCause> {
    prop_oneof![
        Just(RevisionCause::Create),
        Just(RevisionCause::Update),
        any::<u64>().prop_map(RevisionCause::Rollback),
        Just(RevisionCause::FailedUpdate)
    ]
}

/// Generates services whose revisions either have their own spec or share one with the service.
pub fn service() -> BoxedStrategy<Service> {
    let revision = (
        any::<u64>(),
        service_spec(),
        time(),
        cause(),
        text(),
        any::<bool>(),
    )
        .prop_map(
            |(number, spec, created_at, cause, user, is_unpromoted)| Revision {
                user,
                is_unpromoted,
                number,
                spec: Arc::new(spec),
                created_at,
                cause,
            },
        );
    let job = (any::<u64>(), time()).prop_map(|(iteration, last_execution)| JobStatus {
        is_skipped: iteration % 2 == 1,
        iteration,
        last_execution,
    });
    let rest = (
        vec((revision, 0..3_u8), 0..3),
        (of(job), schedule_status()),
        endpoint_of_service(),
        of(of((service_spec().prop_map(Arc::new), any::<u64>()))),
        of((service_spec().prop_map(Arc::new), any::<(u64, u64)>())),
    );
    (
        id(),
        meta(),
        service_spec(),
        of(service_spec()),
        any::<u64>(),
        of(update_status()),
        rest,
    )
        .prop_map(
            |(id, meta, spec, previous, spec_version, update_status, rest)| {
                let (history, (job, schedule_status), endpoint, wait, canary) = rest;
                let spec = Arc::new(spec);
                let previous_spec = previous.map(Arc::new);
                let share = |(mut revision, share): (Revision, u8)| {
                    match (share, &previous_spec) {
                        (1, _) => revision.spec = Arc::clone(&spec),
                        (2, Some(previous)) => revision.spec = Arc::clone(previous),
                        _ => {}
                    }
                    revision
                };
                Service {
                    id,
                    meta,
                    history: history.into_iter().map(share).collect(),
                    spec,
                    previous_spec,
                    spec_version,
                    update_status,
                    job,
                    endpoint,
                    schedule_status,
                    dependency_wait: wait.map(|meanwhile| DependencyWait { meanwhile }),
                    canary: canary.map(|(stable, (stable_version, since))| Canary {
                        stable,
                        stable_version,
                        since,
                    }),
                    handover: Handover {
                        is_leaving: spec_version % 2 == 0,
                        ..Handover::default()
                    },
                }
            },
        )
        .boxed()
}

pub fn desired() -> impl Strategy<Value = DesiredState> {
    prop_oneof![
        Just(DesiredState::Ready),
        Just(DesiredState::Running),
        Just(DesiredState::Complete),
        Just(DesiredState::Shutdown),
        Just(DesiredState::Remove)
    ]
}
pub fn task_status() -> BoxedStrategy<TaskStatus> {
    let details = (vec(any::<u16>(), 0..3), of(duration()), any::<bool>()).prop_map(
        |(ports, probe_interval, has_writable_volume)| model::task::ContainerDetails {
            busiest_port: ports.first().copied().filter(|it| *it != 0),
            awaits_ports: ports.len() == 1,
            anonymous_volumes: ports.last().map_or(0, |it| (*it).into()),
            ports,
            probe_interval,
            has_writable_volume,
        },
    );
    let container = (text(), any::<i64>(), any::<i64>(), of(details)).prop_map(
        |(id, pid, exit_code, details)| ContainerStatus {
            id,
            pid,
            exit_code,
            details,
        },
    );
    (
        proptest::sample::select(&TaskState::ALL),
        time(),
        time(),
        text(),
        text(),
        of(container),
        any::<bool>(),
    )
        .prop_map(
            |(state, timestamp, applied_at, message, error, container, unready)| TaskStatus {
                unready,
                state,
                timestamp,
                applied_at,
                message,
                error,
                container,
            },
        )
        .boxed()
}
pub fn replace_reason() -> impl Strategy<Value = ReplaceReason> {
    prop_oneof![Just(ReplaceReason::Restart), Just(ReplaceReason::Rebalance)]
}
pub fn task() -> BoxedStrategy<Task> {
    let first = (
        id(),
        meta(),
        id(),
        any::<u64>(),
        task_spec(),
        any::<u64>(),
        text(),
        labels(),
    );
    let second = (
        of(endpoint()),
        of(id()),
        desired(),
        of(time()),
        vec(time(), 0..3),
        task_status(),
        of(time()),
        any::<bool>(),
    );
    let third = (
        generic(),
        of(any::<u64>()),
        of(replace_reason()),
        attachments(),
        of(id()),
        of(time()),
        of(duration()),
    );
    (first, second, third)
        .prop_map(|(a, b, c)| Task {
            id: a.0,
            meta: a.1,
            service: a.2,
            slot: a.3,
            spec: Arc::new(a.4),
            spec_version: a.5,
            service_name: a.6.into(),
            service_labels: Arc::new(a.7),
            endpoint: b.0,
            node: b.1,
            desired: b.2,
            start_after: b.3,
            restarts: b.4,
            status: b.5,
            running_at: b.6,
            failure_counted: b.7,
            stop_delayed_at: c.5,
            start_time: c.6,
            generic: c.0,
            job_iteration: c.1,
            replace: c.2,
            attachments: c.3,
            predecessor: c.4,
        })
        .boxed()
}

pub fn claim() -> impl Strategy<Value = Claim> {
    let states = vec![ClaimState::New, ClaimState::Adopted, ClaimState::Marked];
    let state = proptest::sample::select(states);
    let moves = (
        of(moves::volume_move()),
        moves::leftovers(),
        moves::leftovers(),
        texts(),
        of(volume_backups::of_claim()),
        of(standbys::of_claim()),
    );
    (text(), meta(), id(), text(), text(), id(), state, moves).prop_map(|c| Claim {
        volume: c.0,
        meta: c.1,
        node: c.2,
        host: c.3,
        service: c.4,
        mark: c.5,
        state: c.6,
        moved: c.7.0,
        retired: c.7.1,
        discarded: c.7.2,
        unrelated: c.7.3.iter().skip(1).cloned().collect(),
        origin: c.7.3.first().cloned(),
        follows: c.7.3,
        backups: c.7.4,
        standbys: c.7.5,
    })
}

pub fn cluster_spec() -> BoxedStrategy<ClusterSpec> {
    let numbers = any::<[u64; 5]>();
    (
        text(),
        labels(),
        any::<i64>(),
        numbers,
        of(driver()),
        duration(),
        duration(),
    )
        .prop_map(
            |(name, labels, history, numbers, log_driver, heartbeat_period, node_cert_expiry)| {
                ClusterSpec {
                    encrypt: history % 5 == 0,
                    unlock_key: (history % 3 == 0).then(|| model::cluster::UnlockKey(name.clone())),
                    name,
                    labels,
                    task_history_limit: history,
                    snapshot_interval: numbers[0],
                    keep_old_snapshots: numbers[1],
                    log_entries_for_slow_followers: numbers[2],
                    election_tick: numbers[3],
                    heartbeat_tick: numbers[4],
                    log_driver,
                    api_port: numbers[0] as u16,
                    heartbeat_period,
                    node_cert_expiry,
                    networks: NetworkDefaults::default(),
                    volume_claims: history % 2 == 0,
                    routing: Default::default(),
                }
            },
        )
        .prop_flat_map(|spec| (Just(spec), network_defaults(), routes::settings()))
        .prop_map(|(spec, networks, routing)| ClusterSpec {
            networks,
            routing,
            ..spec
        })
        .boxed()
}
fn network_defaults() -> impl Strategy<Value = NetworkDefaults> {
    let any = (vec(subnet(), 0..3), any::<u8>(), any::<u16>());
    any.prop_map(|(pools, subnet_size, data_port)| NetworkDefaults {
        pools,
        subnet_size,
        data_port,
    })
}
pub fn cluster() -> BoxedStrategy<Cluster> {
    (
        id(),
        meta(),
        cluster_spec(),
        (any_ca(), backups::backups()),
        text(),
        text(),
        tokens(),
    )
        .prop_map(
            |(id, meta, spec, ((ca, trust), backups), worker, manager, tokens)| Cluster {
                id,
                meta,
                spec,
                ca,
                trust,
                users: Default::default(),
                routing: Default::default(),
                backups,
                volume_backups: Default::default(),
                receivers: Vec::new(),
                reboots: Default::default(),
                encryption: Default::default(),
                worker_token: JoinSecret(worker),
                manager_token: JoinSecret(manager),
                tokens,
            },
        )
        .prop_flat_map(|cluster| {
            (
                Just(cluster),
                users(),
                routes::state(),
                volume_backups::of_cluster(),
            )
        })
        .prop_map(|(cluster, users, routing, volume_backups)| Cluster {
            volume_backups,
            users,
            routing,
            ..cluster
        })
        .boxed()
}
fn any_ca() -> impl Strategy<Value = (RootCa, model::trust::Trust)> {
    (root_ca(), cluster_trust())
}
pub fn tokens() -> impl Strategy<Value = Vec<LabelledToken>> {
    let token =
        (text(), role(), labels(), text()).prop_map(|(name, role, labels, secret)| LabelledToken {
            name,
            role,
            labels,
            secret: JoinSecret(secret),
        });
    vec(token, 0..3)
}

pub fn secret_or_config_kind() -> impl Strategy<Value = SecretOrConfigKind> {
    prop_oneof![
        Just(SecretOrConfigKind::Secret),
        Just(SecretOrConfigKind::Config)
    ]
}
pub fn secret_or_config_spec() -> BoxedStrategy<SecretOrConfigSpec> {
    (
        text(),
        labels(),
        vec(any::<u8>(), 0..9),
        of(driver()),
        of(driver()),
    )
        .prop_map(
            |(name, labels, data, driver, templating)| SecretOrConfigSpec {
                name,
                labels,
                data: SecretOrConfigData(data.into()),
                driver,
                templating,
            },
        )
        .boxed()
}
pub fn secret_or_config() -> BoxedStrategy<SecretOrConfig> {
    (
        id(),
        secret_or_config_kind(),
        meta(),
        secret_or_config_spec(),
    )
        .prop_map(|(id, kind, meta, spec)| SecretOrConfig {
            id,
            kind,
            meta,
            spec: Arc::new(spec),
        })
        .boxed()
}
