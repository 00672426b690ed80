//! Strategies for log entries, snapshots, requests and responses, built from the values in `any`.

use crate::any::*;
use model::assignment::{AssignedTask, AssignmentChange, Assignments};
use model::cluster::JoinSecret;
use model::control::{
    ControlError, Found, FoundNode, FoundTask, Query, Selector, TaskSelector, Write, Written,
};
use model::plan::{PlannedReplacement, PlannedTask, Unplaced, WritePlan};
use model::snapshot::{AppliedRequest, NodeFailures, RemovedNode, Snapshot};
use model::{Change, NewTask, Proposal, SlotKey};
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use std::sync::Arc;
use wire::log::formats;

fn change() -> BoxedStrategy<Change> {
    let secret = || of(text().prop_map(JoinSecret));
    let new_task = (
        id(),
        id(),
        any::<u64>(),
        any::<u64>(),
        of(id()),
        desired(),
        of(time()),
        vec(time(), 0..3),
    );
    let update_service = (
        id(),
        any::<u64>(),
        service_spec(),
        cause(),
        of(update_status()),
    );
    let objects = prop_oneof![
        (any::<u64>(), tokens())
            .prop_map(|(if_version, tokens)| Change::SetTokens { if_version, tokens }),
        (any::<u64>(), users().prop_map(Box::new))
            .prop_map(|(if_version, users)| Change::SetUsers { if_version, users }),
        (id(), of(replace_reason())).prop_map(|(id, reason)| Change::SetReplace { id, reason }),
        trust_change(),
        usage::weights().prop_map(Change::SetWeights),
        usage::failover_cause().prop_map(Change::ExplainFailover),
        routes::change().prop_map(|it| Change::Routing(it.into())),
        backups::backup_change().prop_map(Change::Backup),
        backups::recovery_change().prop_map(Change::Recovery),
        (id(), role()).prop_map(|(id, role)| Change::SetNodeRole { id, role }),
        secret_or_config().prop_map(|p| Change::CreateSecretOrConfig(Box::new(p))),
        (id(), any::<u64>(), labels()).prop_map(|(id, if_version, labels)| {
            Change::UpdateSecretOrConfig {
                id,
                if_version,
                labels,
            }
        }),
        id().prop_map(|id| Change::RemoveSecretOrConfig { id }),
        network().prop_map(|n| Change::CreateNetwork(Box::new(n))),
        id().prop_map(|id| Change::RemoveNetwork { id }),
        claim().prop_map(|claim| Change::CreateClaim(Box::new(claim))),
        audit_record().prop_map(Change::Audit),
        (text(), id()).prop_map(|(volume, mark)| Change::MarkClaim { volume, mark }),
        text().prop_map(|volume| Change::RemoveClaim { volume }),
        (id(), copies()).prop_map(|(id, copies)| Change::SetNodeCopies { id, copies }),
        (text(), vec((id(), text()), 0..3))
            .prop_map(|(volume, copies)| Change::SettleCopies { volume, copies }),
        stacks::change().prop_map(Change::Stack),
        move_change().prop_map(Change::Move),
        standbys::change().prop_map(Change::Standbys),
        volume_backups::change().prop_map(Change::VolumeBackups),
        notify::change().prop_map(Change::Receivers),
        (id(), of(time())).prop_map(|(id, at)| Change::SetStopDelayed { id, at }),
        (id(), id()).prop_map(|(id, predecessor)| Change::SetPredecessor { id, predecessor }),
        (id(), hosts()).prop_map(|(id, hosts)| Change::SetNetworkHosts { id, hosts }),
        (id(), standalone_container()).prop_map(|(network, standalone_container)| {
            Change::PutStandaloneContainer {
                network,
                standalone_container,
            }
        }),
        (id(), text()).prop_map(|(network, container)| Change::RemoveStandaloneContainer {
            network,
            container
        }),
        (id(), any::<u64>(), endpoint_of_service()).prop_map(|(id, if_spec_version, endpoint)| {
            Change::SetEndpoint {
                id,
                if_spec_version,
                endpoint,
            }
        }),
        (id(), attachments(), task_status()).prop_map(|(id, attachments, status)| {
            Change::AttachTask {
                id,
                attachments,
                status,
            }
        }),
    ];
    prop_oneof![
        10 => objects,
        18 => prop_oneof![
        cluster().prop_map(|c| Change::CreateCluster(Box::new(c))),
        (any::<u64>(), cluster_spec(), secret(), secret()).prop_map(
            |(if_version, spec, worker_token, manager_token)| Change::UpdateCluster {
                if_version,
                spec,
                worker_token,
                manager_token
            }
        ),
        (id(), service_spec()).prop_map(|(id, spec)| Change::CreateService {
            id,
            spec: Arc::new(spec)
        }),
        update_service.prop_map(|(id, if_version, spec, cause, status)| {
            Change::UpdateService {
                id,
                if_version,
                spec: Arc::new(spec),
                cause,
                status,
            }
        }),
        (id(), any::<u64>(), of(update_status())).prop_map(|(id, if_spec_version, status)| {
            Change::SetUpdateStatus {
                id,
                if_spec_version,
                status,
            }
        }),
        (id(), any::<u64>()).prop_map(|(id, if_spec_version)| Change::ReleaseService { id, if_spec_version }),
        (id(), any::<u64>()).prop_map(|(id, if_version)| Change::PromoteService { id, if_version }),
        (id(), any::<u64>(), schedule_status(), any::<bool>()).prop_map(|(id, if_spec_version, status, starts_run)| {
            Change::SetScheduleStatus { id, if_spec_version, status, starts_run }
        }),
        id().prop_map(|id| Change::RemoveService { id }),
        new_task.prop_map(
            |(id, service, spec_version, slot, node, desired, start_after, restarts)| {
                Change::CreateTask(NewTask {
                    id,
                    service,
                    spec_version,
                    slot,
                    node,
                    desired,
                    start_after,
                    restarts,
                })
            }
        ),
        (id(), desired()).prop_map(|(id, desired)| Change::SetDesired { id, desired }),
        (id(), id(), generic(), task_status()).prop_map(|(id, node, generic, status)| {
            Change::AssignTask {
                id,
                node,
                generic,
                status,
            }
        }),
        (id(), task_status()).prop_map(|(id, status)| Change::SetTaskStatus { id, status }),
        id().prop_map(|id| Change::SetFailureCounted { id }),
        id().prop_map(|id| Change::RemoveTask { id }),
        node().prop_map(|n| Change::CreateNode(Box::new(n))),
        (id(), any::<u64>(), node_spec()).prop_map(|(id, if_version, spec)| {
            Change::UpdateNodeSpec {
                id,
                if_version,
                spec,
            }
        }),
        (id(), description()).prop_map(|(id, description)| Change::SetNodeDescription {
            id,
            description: Box::new(description)
        }),
        (id(), node_status()).prop_map(|(id, status)| Change::SetNodeStatus { id, status }),
        (id(), of(manager_status()))
            .prop_map(|(id, manager)| Change::SetNodeManager { id, manager }),
        id().prop_map(|id| Change::RemoveNode { id }),
        ],
    ]
    .boxed()
}

pub(crate) fn proposal() -> BoxedStrategy<Proposal> {
    (of(request_id()), time(), vec(change(), 0..4))
        .prop_map(|(request, at, changes)| Proposal {
            request,
            at,
            changes,
        })
        .boxed()
}

pub(crate) fn snapshot() -> BoxedStrategy<Snapshot> {
    let request =
        (request_id(), written()).prop_map(|(id, written)| AppliedRequest { id, written });
    let failures = (id(), any::<u64>(), id(), vec(time(), 0..3)).prop_map(
        |(service, spec_version, node, at)| NodeFailures {
            service,
            spec_version,
            node,
            at,
        },
    );
    let removed = (id(), time()).prop_map(|(node, until)| RemovedNode { node, until });
    (
        any::<u64>(),
        of(cluster().prop_map(Arc::new)),
        vec(service().prop_map(Arc::new), 0..3),
        vec(task().prop_map(Arc::new), 0..3),
        vec(node().prop_map(Arc::new), 0..3),
        vec(secret_or_config().prop_map(Arc::new), 0..3),
        (
            vec(request, 0..3),
            vec(audit_record(), 0..3),
            vec(stacks::stack(), 0..2),
            usage::weights(),
            usage::relocations(),
        ),
        (
            vec(failures, 0..3),
            vec(removed, 0..3),
            time(),
            0..=formats::NEWEST,
            vec(network().prop_map(Arc::new), 0..3),
            vec(claim().prop_map(Arc::new), 0..3),
            vec(routes::certificate().prop_map(Arc::new), 0..3),
        ),
    )
        .prop_map(
            |(index, cluster, services, tasks, nodes, secrets_and_configs, requests, rest)| {
                let (failures, removed, time, format, networks, claims, site_certificates) = rest;
                Snapshot {
                    site_certificates,
                    index,
                    cluster,
                    services,
                    tasks,
                    nodes,
                    secrets_and_configs,
                    networks,
                    claims,
                    requests: requests.0,
                    audit: requests.1,
                    stacks: requests.2,
                    weights: requests.3,
                    relocations: requests.4,
                    failures,
                    removed,
                    time,
                    format,
                }
            },
        )
        .boxed()
}

pub(crate) fn written() -> impl Strategy<Value = Written> {
    prop_oneof![
        Just(Written::Done),
        id().prop_map(Written::Service),
        id().prop_map(Written::SecretOrConfig),
        id().prop_map(Written::Network)
    ]
}

pub(crate) fn write() -> BoxedStrategy<Write> {
    prop_oneof![
        (id(), any::<u64>(), of(any::<u64>()))
            .prop_map(|(id, version, to)| { Write::RollbackService { id, version, to } }),
        (id(), any::<u64>(), any::<Option<u64>>())
            .prop_map(|(id, version, to)| Write::RollbackCode { id, version, to }),
        (id(), any::<u64>()).prop_map(|(id, version)| Write::PromoteService { id, version }),
        (id(), any::<([Vec<String>; 3], [String; 2], [bool; 3])>()).prop_map(|(id, parts)| {
            let ([entrypoint, args, env], [user, dir], [tty, stdin, with_data]) = parts;
            let asked = model::one_off::OneOff {
                entrypoint,
                args,
                env,
                user,
                dir,
                tty,
                stdin,
                with_data,
            };
            Write::RunOneOff { id, asked }
        }),
        vec(id(), 0..3).prop_map(Write::RestartTasks),
        vec(id(), 0..3).prop_map(Write::Rebalance),
        (secret_or_config_kind(), secret_or_config_spec()).prop_map(|(kind, spec)| {
            Write::CreateSecretOrConfig {
                kind,
                spec: Arc::new(spec),
            }
        }),
        (
            id(),
            secret_or_config_kind(),
            any::<u64>(),
            secret_or_config_spec()
        )
            .prop_map(|(id, kind, version, spec)| Write::UpdateSecretOrConfig {
                id,
                kind,
                version,
                spec: Arc::new(spec)
            }),
        (id(), secret_or_config_kind())
            .prop_map(|(id, kind)| Write::RemoveSecretOrConfig { id, kind }),
        network_spec().prop_map(|s| Write::CreateNetwork(Arc::new(s))),
        id().prop_map(Write::RemoveNetwork),
        backups::backup_change().prop_map(Write::Backup),
        (text(), role(), labels()).prop_map(|(name, role, labels)| Write::CreateToken {
            name,
            role,
            labels
        }),
        user_write().prop_map(|write| Write::User(Box::new(write))),
        (text(), text()).prop_map(|(action, object)| Write::Record { action, object }),
        (text(), id(), id(), any::<bool>()).prop_map(|(volume, node, mark, replace)| {
            Write::ClaimVolume {
                volume,
                node,
                mark,
                replace,
            }
        }),
        (text(), id(), any::<bool>()).prop_map(|(volume, node, force)| Write::GiveUpUnused {
            volume,
            node,
            force
        }),
        rotate_ca(),
        text().prop_map(|name| Write::RemoveToken { name }),
        text().prop_map(Write::GiveUpClaim),
        (text(), of(id()), vec(id(), 0..2)).prop_map(|(volume, receiver, avoid)| {
            Write::MoveVolume {
                volume,
                receiver,
                avoid,
            }
        }),
        stacks::write().prop_map(Write::Stack),
        text().prop_map(Write::CancelMove),
        (text(), id(), any::<[bool; 2]>()).prop_map(|(volume, to, [force, is_impaired])| {
            Write::FailOver {
                is_impaired,
                volume,
                to,
                force,
            }
        }),
        volume_backups::change().prop_map(Write::VolumeBackups),
        notify::change().prop_map(Write::Receivers),
        routes::write().prop_map(|it| Write::Routing(it.into())),
        service_spec().prop_map(|s| Write::CreateService(Arc::new(s))),
        (id(), any::<u64>(), service_spec()).prop_map(|(id, version, spec)| {
            Write::UpdateService {
                id,
                version,
                spec: Arc::new(spec),
            }
        }),
        id().prop_map(Write::RemoveService),
        (id(), any::<u64>(), node_spec()).prop_map(|(id, version, spec)| Write::UpdateNode {
            id,
            version,
            spec
        }),
        (id(), any::<bool>()).prop_map(|(id, force)| Write::RemoveNode { id, force }),
        (any::<u64>(), cluster_spec(), any::<bool>(), any::<bool>()).prop_map(
            |(version, spec, rotate_worker_token, rotate_manager_token)| Write::UpdateCluster {
                version,
                spec,
                rotate_worker_token,
                rotate_manager_token
            }
        ),
    ]
    .boxed()
}

pub(crate) fn control_error() -> impl Strategy<Value = ControlError> {
    prop_oneof![
        text().prop_map(ControlError::InvalidArgument),
        text().prop_map(ControlError::NotFound),
        text().prop_map(ControlError::AlreadyExists),
        text().prop_map(ControlError::FailedPrecondition),
        text().prop_map(ControlError::Unimplemented),
        text().prop_map(ControlError::Internal),
        Just(ControlError::OutOfSequence),
        text().prop_map(|text| ControlError::unavailable(model::reason::Code::NotLeader, text)),
        text().prop_map(ControlError::NotManager),
        text().prop_map(ControlError::PermissionDenied),
    ]
}

fn selector<Id: From<String> + std::fmt::Debug + Clone + 'static>()
-> impl Strategy<Value = Selector<Id>> {
    prop_oneof![
        Just(Selector::All),
        id().prop_map(Selector::Id),
        text().prop_map(Selector::Reference)
    ]
}

pub(crate) fn query() -> BoxedStrategy<Query> {
    let tasks = prop_oneof![
        Just(TaskSelector::All),
        text().prop_map(TaskSelector::Reference),
        id().prop_map(TaskSelector::Id),
        vec(id(), 0..3).prop_map(TaskSelector::Services),
        vec(id(), 0..3).prop_map(TaskSelector::Nodes),
        id().prop_map(TaskSelector::OnNetwork),
        (text(), text()).prop_map(|(name, value)| TaskSelector::Labelled(name, value)),
    ];
    prop_oneof![
        Just(Query::Cluster),
        Just(Query::Diagnosis),
        Just(Query::Problems(None)),
        Just(Query::Problems(Some(Vec::new()))),
        prop_oneof![
            Just(Query::Claims),
            Just(Query::Routes),
            prop_oneof![
                Just(Query::Usage),
                Just(Query::Relocations),
                vec(id(), 0..3).prop_map(Query::Balance)
            ],
            text().prop_map(Query::TestReceiver),
            text().prop_map(Query::TestProvider),
            Just(Query::HeldBack),
            text().prop_map(Query::Stack),
            vec(id(), 0..3).prop_map(Query::Replicas),
            of(text()).prop_map(Query::Images)
        ],
        selector().prop_map(Query::Nodes),
        selector().prop_map(Query::Services),
        tasks.prop_map(Query::Tasks),
        Just(Query::Audit),
        (secret_or_config_kind(), selector())
            .prop_map(|(kind, which)| Query::SecretsAndConfigs(kind, which)),
        selector().prop_map(Query::Networks),
        write().prop_map(|write| Query::Plan(model::Actor::root().into(), Box::new(write))),
    ]
    .boxed()
}

fn plan() -> BoxedStrategy<WritePlan> {
    let slot = || {
        prop_oneof![
            any::<u64>().prop_map(SlotKey::Replica),
            id().prop_map(SlotKey::Node)
        ]
    };
    let task = move || {
        (id(), text(), slot(), of(id()), of(id())).prop_map(
            |(service, service_name, slot, task, node)| PlannedTask {
                service,
                service_name,
                slot,
                task,
                node,
            },
        )
    };
    let replacement =
        (task(), of(id())).prop_map(|(old, new_node)| PlannedReplacement { old, new_node });
    let unplaced = (text(), slot(), text()).prop_map(|(service_name, slot, reason)| Unplaced {
        service_name,
        slot,
        reason,
    });
    (
        any::<u64>(),
        vec(task(), 0..3),
        vec(task(), 0..3),
        vec(replacement, 0..3),
        vec(unplaced, 0..3),
        any::<u64>(),
        texts(),
        any::<bool>(),
    )
        .prop_map(
            |(version, start, stop, replace, unplaced, unchanged, notes, fails)| WritePlan {
                version,
                start,
                stop,
                replace,
                unplaced,
                unchanged,
                service: notes.concat(),
                open_exit: notes.first().cloned(),
                unrecorded: notes.last().cloned(),
                parts: Vec::from_iter(fails.then(WritePlan::default)),
                notes,
                fails,
            },
        )
        .boxed()
}

fn held_image() -> BoxedStrategy<model::image::HeldImage> {
    let flags = any::<(bool, bool)>();
    (text(), text(), flags, texts(), vec(id(), 0..3))
        .prop_map(
            |(name, id, flags, services, nodes)| model::image::HeldImage {
                name,
                id,
                is_pinned: flags.0,
                is_current: flags.1,
                services,
                nodes,
            },
        )
        .boxed()
}

pub(crate) fn found() -> BoxedStrategy<Found> {
    let node =
        (node(), any::<bool>(), any::<bool>()).prop_map(|(node, leader, reachable)| FoundNode {
            node: Arc::new(node),
            leader,
            reachable,
        });
    let task =
        (task(), any::<[bool; 2]>()).prop_map(|(task, [up_to_date, is_on_trial])| FoundTask {
            is_on_trial,
            reason: up_to_date.then_some(model::reason::Reason::Volume),
            task: Arc::new(task),
            up_to_date,
        });
    let replicas = any::<[u64; 4]>().prop_map(|[desired, running, healthy, completed]| {
        model::replicas::Replicas {
            desired,
            running,
            healthy,
            completed,
        }
    });
    (
        of(cluster().prop_map(Arc::new)),
        vec(node, 0..3),
        vec(service().prop_map(Arc::new), 0..3),
        vec(task, 0..3),
        vec(secret_or_config().prop_map(Arc::new), 0..3),
        vec(network().prop_map(Arc::new), 0..3),
        (
            of(plan()),
            vec(audit_record(), 0..3),
            vec(held_image(), 0..3),
            vec((id::<model::ServiceId>(), replicas), 0..3),
            vec(routes::status(), 0..3),
            vec(usage::node_usage(), 0..2),
            usage::relocations(),
            vec(usage::suggested_move(), 0..2),
        ),
        vec(claim().prop_map(Arc::new), 0..3),
    )
        .prop_map(
            |(cluster, nodes, services, tasks, secrets_and_configs, networks, plan, claims)| {
                Found {
                    claims,
                    networks,
                    cluster,
                    nodes,
                    services,
                    tasks,
                    secrets_and_configs,
                    stack: None,
                    reboot_requests: Vec::new(),
                    reboots: Vec::new(),
                    what_if: None,
                    plan: plan.0,
                    audit: plan.1,
                    images: plan.2,
                    routes: plan.4,
                    usage: plan.5,
                    relocations: plan.6,
                    suggested_moves: plan.7,
                    tested: vec![Default::default()],
                    replicas: plan.3.into_iter().collect(),
                    diagnosis: None,
                    problems: None,
                    standbys: Vec::new(),
                    backup_waits: vec![model::volume::backup::Wait {
                        volume: "data".into(),
                        reason: "a place".into(),
                        behind: vec!["logs".into()],
                    }],
                }
            },
        )
        .boxed()
}

pub(crate) fn assignments() -> BoxedStrategy<Assignments> {
    let put = (
        task(),
        of(registry_auth()),
        vec(claim().prop_map(Arc::new), 0..3),
        of(driver().prop_map(Box::new)),
    )
        .prop_map(|(task, registry_auth, claims, default_log_driver)| {
            AssignmentChange::Put(AssignedTask {
                stamp: task.service.to_string(),
                id: task.id,
                service: task.service,
                service_name: task.service_name,
                service_labels: task.service_labels,
                slot: task.slot,
                spec: task.spec,
                desired: task.desired,
                generic: task.generic,
                registry_auth,
                attachments: task.attachments,
                ports: task.endpoint.map(|e| e.ports).unwrap_or_default(),
                claims,
                default_log_driver,
                initializes: task.slot % 2 == 0,
                is_closed: task.slot % 3 == 0,
                is_gated: task.slot % 2 == 0,
                awaited: model::listening::AwaitedPorts {
                    ports: vec![80, task.slot as u16],
                    required: vec![80],
                    is_optional: task.slot % 3 == 0,
                },
            })
        });
    let change = prop_oneof![
        put,
        (id(), desired()).prop_map(|(id, desired)| AssignmentChange::SetDesired(id, desired)),
        id().prop_map(AssignmentChange::Remove),
        secret_or_config().prop_map(|p| AssignmentChange::PutSecretOrConfig(Arc::new(p))),
        id().prop_map(AssignmentChange::RemoveSecretOrConfig),
    ];
    (any::<u64>(), any::<bool>(), vec(change, 0..4), any::<u64>())
        .prop_map(|(index, complete, changes, digest)| Assignments {
            index,
            complete,
            changes,
            digest,
        })
        .boxed()
}

#[test]
fn an_invalid_argument_keeps_its_code_and_field() {
    use model::reason::{Code, Field};
    use wire::pb::control::Error;
    let cron = ControlError::InvalidValue {
        code: Code::InvalidArgument,
        field: Some(Field::Cron),
        text: "no such time".into(),
    };
    let changed = ControlError::invalid(Code::Immutable, "only updates to Labels are allowed");
    for error in [&cron, &changed] {
        assert_eq!(&ControlError::try_from(Error::from(error)).unwrap(), error);
    }
}
