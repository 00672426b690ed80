//! Turns the state in a backup into the first state of a recovered swarm or of a clone. Pure.
//!
//! `Snapshot` and `Cluster` are destructured in full, so that new state cannot be restored without a decision.

use crate::swarm::backups::specs_digest;
use model::backup::{Backups, Recovery};
use model::cluster::{JoinSecret, RootCa};
use model::snapshot::Snapshot;
use model::{
    Cluster, ClusterId, IdSource, Meta, Node, NodeState, NodeStatus, Role, Service, Task,
    TaskState, Timestamp, id,
};
use std::sync::Arc;
use std::time::Duration;

/// An epoch is the time in units of this many nanoseconds. No cluster commits entries that fast, so it exceeds every
/// index that was reached since the backup, also by an earlier restore of it. It stays exact as a JSON number.
const NANOS_PER_INDEX: u64 = 10_000;
/// The least distance from the backup's index, in case this host's clock is far behind.
const MIN_INDEX_GAP: u64 = 1 << 32;

/// The swarm to create.
pub(super) struct NewSwarm {
    pub(super) clone: bool,
    pub(super) cluster: ClusterId,
    pub(super) ca: RootCa,
    /// Its only manager.
    pub(super) node: Node,
    /// The digest of that manager's key.
    pub(super) key: String,
    pub(super) now: Timestamp,
    pub(super) node_wait: Duration,
    /// The format of its log.
    pub(super) format: u32,
    /// See [`super::lost`].
    pub(super) hosts_lost: bool,
}

/// `cluster` is that of `saved`.
pub(super) fn rewrite(
    saved: Snapshot,
    cluster: &Cluster,
    new_swarm: NewSwarm,
    ids: &mut dyn IdSource,
) -> Snapshot {
    let Snapshot {
        index,
        cluster: _,
        mut services,
        mut stacks,
        mut tasks,
        mut nodes,
        secrets_and_configs,
        mut networks,
        mut claims,
        mut site_certificates,
        mut audit,
        requests: _,
        failures: _,
        weights,
        relocations,
        mut removed,
        time,
        format: _,
    } = saved;
    let now = new_swarm.now;
    let epoch = u64::try_from(now.0).unwrap_or(0) / NANOS_PER_INDEX;
    let epoch = epoch.max(index.saturating_add(MIN_INDEX_GAP));
    let earlier = cluster.backups.recovery.as_ref();
    let mut recovery = Recovery {
        epoch,
        frozen: earlier.map(|it| it.frozen.clone()).unwrap_or_default(),
        wait_until: now + new_swarm.node_wait,
        ..Recovery::default()
    };
    for service in &mut services {
        let name = &service.spec.name;
        let why = match new_swarm.clone {
            true => format!("job {name} belongs to the original swarm"),
            false => format!("job {name} was not finished in the backup, and may have run since"),
        };
        let may_repeat = service.spec.schedule.is_none() && !is_finished(service, &tasks);
        if service.spec.mode.is_job() && (new_swarm.clone || may_repeat) {
            recovery.frozen.insert(service.id.clone(), why);
        }
        Arc::make_mut(service).schedule_status.restore();
        advance(&mut Arc::make_mut(service).meta, epoch);
    }
    // A deploy that was open in the backup may have succeeded since, so its deadline must not return the stack.
    for stack in &mut stacks {
        let stack = Arc::make_mut(stack);
        stack.supersede(now);
        // So may a restore of its volumes. Without them, it only starts its services again.
        if let Some(restore) = &mut stack.restore {
            // If the hosts still have volumes from different times, only an operator can tell.
            restore.began_mixed =
                restore.is_open() && restore.may_be_mixed() && !new_swarm.hosts_lost;
            if restore.began_mixed {
                (restore.phase, restore.obstacle) = (
                    model::stack::RestorePhase::Failed,
                    "the swarm was restored during its switch".into(),
                );
            }
            restore.volumes.clear();
            restore.is_cancelled = restore.is_open();
        }
    }
    if new_swarm.clone {
        (tasks, nodes, removed, audit) = Default::default();
        // A claim on a node that the clone lacks keeps the tasks waiting until the volume is restored.
        claims.retain(|_| new_swarm.hosts_lost);
        for claim in claims.iter_mut().map(Arc::make_mut) {
            (claim.moved, claim.retired, claim.backups) = Default::default();
        }
        for network in networks.iter_mut().map(Arc::make_mut) {
            network.hosts.clear();
            network.standalone_containers.clear();
        }
        // The original swarm finishes its orders.
        for certificate in site_certificates.iter_mut().map(Arc::make_mut) {
            (certificate.order, certificate.renew) = (None, false);
        }
    }
    claims
        .iter_mut()
        .map(Arc::make_mut)
        .for_each(model::Claim::restore);
    // These may have been placed since. Their nodes report them, and the orchestrator creates the rest again.
    tasks.retain(|task| task.placed_on().is_some());
    // The records of keys stay, although a node may have replaced its key since. Without them, a key that was replaced
    // earlier would count again, and whoever has the backup could take a node's identity through a later rotation.
    for node in nodes.iter_mut().map(Arc::make_mut) {
        advance(&mut node.meta, epoch);
        node.copies.is_reported = false;
        // Former managers are not asked for their tasks: if they return with a quorum, they start second copies. Nor are
        // lost hosts, whose tasks would go on with copies that have been replaced.
        let manager = node.manager.take();
        if manager.is_some() || new_swarm.hosts_lost {
            // A backup may be older than the manager's first session.
            if node.status.addr.is_empty()
                && let Some(manager) = &manager
                && let Ok(addr) = manager.addr.parse::<std::net::SocketAddr>()
            {
                node.status.addr = addr.ip().to_string();
            }
            let message = match new_swarm.hosts_lost {
                true => "it was declared lost when the swarm was restored",
                false => "it was a manager before the swarm was restored",
            };
            node.status = NodeStatus {
                state: NodeState::Down,
                message: message.into(),
                addr: std::mem::take(&mut node.status.addr),
                since: now,
                ..NodeStatus::default()
            };
        } else {
            recovery.unheard.insert(node.id.clone());
            if node.status.state != NodeState::Down {
                recovery.awaited.insert(node.id.clone());
            }
        }
        (node.spec.role, node.role) = (Role::Worker, Role::Worker);
    }
    let cluster = rewrite_cluster(cluster.clone(), &new_swarm, recovery, ids);
    let mut me = new_swarm.node;
    me.certificate = Some(pki::roots::current_record(&cluster, new_swarm.key));
    (me.meta.created_at, me.meta.updated_at) = (now, now);
    advance(&mut me.meta, epoch);
    nodes.push(Arc::new(me));
    nodes.sort_by(|a, b| a.id.cmp(&b.id));
    let mut restored = Snapshot {
        index: epoch,
        cluster: Some(Arc::new(cluster)),
        services,
        stacks,
        tasks,
        nodes,
        secrets_and_configs,
        networks,
        claims,
        site_certificates,
        audit,
        requests: Vec::new(),
        failures: Vec::new(),
        // The hosts report their capacities again.
        weights: model::usage::Weights {
            services: weights.services,
            capacities: Default::default(),
        },
        relocations,
        removed,
        time,
        format: new_swarm.format,
    };
    // A restore is not a deploy: the result of a mistaken one must not become the newest backup at once.
    let specs = specs_digest(&restored);
    if let Some(cluster) = &mut restored.cluster {
        Arc::make_mut(cluster).backups.saved_specs = specs;
    }
    restored
}

/// Makes an update fail that a client computed before the restore.
fn advance(meta: &mut Meta, epoch: u64) {
    (meta.version, meta.changed) = (epoch, epoch);
}

fn rewrite_cluster(
    saved: Cluster,
    new_swarm: &NewSwarm,
    recovery: Recovery,
    ids: &mut dyn IdSource,
) -> Cluster {
    let Cluster {
        id: _,
        mut meta,
        mut spec,
        ca: _,
        mut users,
        mut trust,
        backups,
        mut volume_backups,
        mut receivers,
        mut reboots,
        encryption,
        mut routing,
        // A token may have been rotated since the backup because it had leaked.
        worker_token: _,
        manager_token: _,
        mut tokens,
    } = saved;
    reboots.restore(new_swarm.clone);
    if new_swarm.clone {
        // Nothing that opens the original opens the clone, and the clone does not reveal the original's unlock key.
        (users, trust, spec.unlock_key, spec.api_port) = Default::default();
        routing.suspended = true;
        // Its pings would hide the loss of the original.
        receivers.clear();
        // Their tokens move the original's addresses and names.
        routing.providers.clear();
        for address in &mut routing.addresses {
            (address.holder, address.moved_at) = (None, new_swarm.now);
            address.reason = "this swarm is a clone".into();
        }
    }
    let mut secret = || JoinSecret(id::encode(ids.next_id()));
    for token in &mut tokens {
        token.secret = secret();
    }
    advance(&mut meta, recovery.epoch);
    // With the key of the original's states, a clone could read all of them, also later ones.
    let mut schedule = (backups.schedule).filter(|it| !(new_swarm.clone && it.uses_destination()));
    if let Some(schedule) = &mut schedule {
        schedule.paused |= new_swarm.clone;
    }
    if let Some(repositories) = &mut volume_backups.destination {
        repositories.paused |= new_swarm.clone;
    }
    Cluster {
        id: new_swarm.cluster.clone(),
        meta,
        spec,
        ca: new_swarm.ca.clone(),
        users,
        trust,
        backups: Backups {
            // The saved time names a backup that exists. Waiting a full interval also keeps that one from being pruned
            // before the operator has checked the restore.
            due: new_swarm.now + schedule.as_ref().map_or(Duration::ZERO, |it| it.every),
            schedule,
            last_run: None,
            last_good: backups.last_good.filter(|_| !new_swarm.clone),
            // The backup that is being restored has this root and this destination.
            predates_root: false,
            predates_destination: false,
            saved_specs: 0,
            recovery: Some(recovery),
        },
        volume_backups,
        receivers,
        reboots,
        encryption,
        routing,
        worker_token: secret(),
        manager_token: secret(),
        tokens,
    }
}

fn is_finished(job: &Service, tasks: &[Arc<Task>]) -> bool {
    let run = job.job.map(|it| it.iteration);
    let tasks = tasks.iter();
    let mut tasks = tasks.filter(|task| task.service == job.id && task.job_iteration == run);
    let done = tasks.clone();
    let done = done.filter(|task| task.status.state == TaskState::Complete);
    let total = job.spec.completions().map_or(1, |(_, total)| total);
    (job.is_skipped() || done.count() as u64 >= total) && !tasks.any(|task| task.may_run())
}

/// What the operator must know about a state that was rewritten from that of the cluster `saved`.
pub(super) fn notes(state: &Snapshot, saved: &Cluster, hosts_lost: bool) -> Vec<String> {
    let cluster = state.cluster.as_deref().unwrap_or(saved);
    let Some(recovery) = &cluster.backups.recovery else {
        return Vec::new();
    };
    let mut notes = Vec::new();
    let mut list = |text: &str, names: Vec<&str>| {
        if !names.is_empty() {
            notes.push(format!("{text}: {}.", names.join(", ")));
        }
    };
    let is_awaited = |node: &Node| recovery.awaited.contains(&node.id);
    let is_lost = |node: &Node| node.status.state == NodeState::Down;
    let hosts = |select: &dyn Fn(&Node) -> bool| {
        let nodes = state.nodes.iter().filter(|node| select(node));
        nodes.map(|node| node.hostname()).collect()
    };
    list("Workers that are expected to reconnect", hosts(&is_awaited));
    let lost = match hosts_lost {
        true => "Hosts that are declared lost, whose tasks are replaced",
        false => "Former managers and nodes that were down, whose tasks are replaced",
    };
    list(lost, hosts(&is_lost));
    let present = state.nodes.iter().filter(|node| !is_lost(node));
    let present = std::collections::BTreeSet::from_iter(present.map(|node| &node.id));
    let claims = state.claims.iter();
    let claims = claims.filter(|claim| !hosts_lost && !present.contains(&claim.node));
    list(
        "Volumes on lost hosts, whose tasks wait until the host returns or you import them on another node",
        claims.map(|claim| claim.volume.as_str()).collect(),
    );
    let frozen = |is_job: bool| {
        let services = state.services.iter();
        let frozen = services.filter(|it| recovery.frozen.contains_key(&it.id));
        let frozen = frozen.filter(|it| it.spec.mode.is_job() == is_job);
        frozen.map(|it| it.spec.name.as_str()).collect()
    };
    list("Jobs that do not run until they are updated", frozen(true));
    list(
        "Services that stay frozen until they are updated",
        frozen(false),
    );
    list(
        "Users who have access with the role and the key that they had at the backup, so repeat each later `user rm`, \
         `user update` and `user renew`",
        Vec::from_iter(cluster.users.list.iter().map(|it| it.name.as_str())),
    );
    let leads_out = |it: &&Arc<Service>| {
        cluster.routing.suspended
            && model::closed::way_out(&it.spec.task, &it.spec.labels).is_some()
    };
    let held = state.services.iter().filter(leads_out);
    list(
        "Services that do not start in a closed clone, because they could act outside it",
        held.map(|it| it.spec.name.as_str()).collect(),
    );
    match (&saved.spec.unlock_key, &cluster.spec.unlock_key) {
        (_, Some(_)) => notes.push(
            "Autolock is on, with the key that the swarm had at the backup: `starling swarm unlock-key` displays it.".into(),
        ),
        (Some(_), None) => notes.push("Autolock is off in a clone.".into()),
        (None, None) => {}
    }
    if cluster.routing.suspended {
        notes.push("A clone is closed until `starling route resume`: its tasks reach only each other, and it has no published port, route or floating address.".into());
    }
    if cluster
        .volume_backups
        .destination
        .iter()
        .any(|it| it.paused)
    {
        notes.push("A clone neither backs up nor prunes volumes until `starling backup set` gives it a destination of its own.".into());
    }
    if cluster.receivers.len() < saved.receivers.len() {
        notes.push("A clone sends no notifications or pings until `starling notify add` gives it receivers of its own.".into());
    }
    if cluster.trust.rotation.is_some() {
        notes.push("A rotation of the CA is under way, and waits for the former managers until they are removed.".into());
    }
    notes
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use model::backup::Schedule;
    use model::node::ManagerStatus;
    use model::schedule::{JobRun, RunState, ScheduleStatus};
    use model::stack::{StackCause, StackChange, StackStep};
    use model::{Change, ClusterSpec, Mode, NodeSpec, Proposal, ServiceSpec};
    use pki::random::OsIds;
    use store::Store;

    pub(in crate::swarm::restore) fn node(id: &str, role: Role) -> Node {
        Node {
            id: id.into(),
            meta: Meta::default(),
            spec: NodeSpec {
                role,
                ..NodeSpec::default()
            },
            role,
            description: None,
            certificate: None,
            copies: Default::default(),
            status: NodeStatus::default(),
            manager: (role == Role::Manager).then(ManagerStatus::default),
        }
    }

    pub(in crate::swarm::restore) fn restored(clone: bool, seconds: i64) -> Store {
        let ca = RootCa {
            cert_pem: String::new(),
            key_pem: String::new(),
        };
        let cluster = Cluster {
            id: "c".into(),
            meta: Meta::default(),
            spec: ClusterSpec {
                unlock_key: Some(model::cluster::UnlockKey("key".into())),
                ..ClusterSpec::default()
            },
            ca: ca.clone(),
            users: model::user::Users {
                ca: Some(ca.clone()),
                ..Default::default()
            },
            trust: Default::default(),
            receivers: vec![Arc::default()],
            reboots: Default::default(),
            encryption: Default::default(),
            backups: Backups {
                schedule: Some(Schedule::default()),
                ..Backups::default()
            },
            volume_backups: model::volume::backup::VolumeBackups {
                destination: Some(Default::default()),
                ..Default::default()
            },
            routing: Default::default(),
            worker_token: JoinSecret("old".into()),
            manager_token: JoinSecret("old".into()),
            tokens: Vec::new(),
        };
        let service = |name: &str, mode| Change::CreateService {
            id: name.into(),
            spec: Arc::new(ServiceSpec {
                name: name.into(),
                mode,
                ..ServiceSpec::default()
            }),
        };
        let proposal = Proposal {
            request: None,
            at: Timestamp(1),
            changes: vec![
                Change::CreateCluster(Box::new(cluster.clone())),
                Change::CreateNode(Box::new(node("m1", Role::Manager))),
                Change::CreateNode(Box::new(node("w1", Role::Worker))),
                service("web", Mode::Global),
                service("migrate", Mode::GlobalJob),
                Change::Stack(Box::new(StackChange {
                    name: "shop".into(),
                    after: 0,
                    step: StackStep::Record {
                        may_return: false,
                        source: Default::default(),
                        cause: StackCause::Deploy,
                        restores: 0,
                        timeout: Some(Duration::ZERO),
                    },
                })),
                Change::CreateService {
                    id: "nightly".into(),
                    spec: Arc::new(ServiceSpec {
                        name: "nightly".into(),
                        mode: Mode::GlobalJob,
                        schedule: Some(Default::default()),
                        ..ServiceSpec::default()
                    }),
                },
                Change::SetScheduleStatus {
                    id: "nightly".into(),
                    if_spec_version: 1,
                    status: ScheduleStatus {
                        next: Some(Timestamp(2)),
                        last_run: Some(JobRun::started(None)),
                        ..ScheduleStatus::default()
                    },
                    starts_run: false,
                },
            ],
        };
        let mut store = Store::new();
        assert_eq!(store.apply(1, &[proposal]).outcomes, [Ok(())]);
        let new_swarm = NewSwarm {
            format: wire::log::formats::NEWEST,
            clone,
            cluster: cluster.id.clone(),
            ca,
            node: node("new", Role::Manager),
            key: String::new(),
            now: Timestamp(seconds * 1_000_000_000),
            node_wait: Duration::ZERO,
            hosts_lost: false,
        };
        Store::restore(rewrite(store.snapshot(), &cluster, new_swarm, &mut OsIds))
    }

    #[test]
    fn a_recovery_awaits_the_workers_and_a_later_one_has_a_higher_epoch() {
        let store = restored(false, 1_800_000_000);
        let recovery = store.recovery().unwrap();
        assert_eq!(recovery.awaited, ["w1".into()].into());
        assert_eq!(recovery.unheard, recovery.awaited);
        let managers = store.nodes().filter(|node| node.role == Role::Manager);
        assert_eq!(Vec::from_iter(managers.map(|it| it.id.as_str())), ["new"]);
        assert!(store.is_frozen(&"migrate".into()) && !store.is_frozen(&"web".into()));
        assert_ne!(store.cluster().unwrap().manager_token.0, "old");
        assert_eq!(store.index(), recovery.epoch);
        let cluster = store.cluster().unwrap();
        assert!(cluster.users.ca.is_some() && cluster.spec.unlock_key.is_some());
        assert!(restored(false, 1_800_000_001).index() > recovery.epoch + 10_000);
        assert!(restored(false, 0).index() > MIN_INDEX_GAP);
    }

    #[test]
    fn a_clone_does_not_notify_the_receivers_of_the_original() {
        assert_eq!(restored(false, 1).receivers().len(), 1);
        assert!(restored(true, 1).receivers().is_empty());
    }

    #[test]
    fn a_stack_keeps_its_history_but_no_deadline() {
        for clone in [false, true] {
            let store = restored(clone, 1);
            let stack = store.stack("shop").unwrap();
            assert_eq!((stack.number(), stack.open()), (1, None));
        }
    }

    #[test]
    fn a_schedule_continues_without_repeating_a_run_but_not_in_a_clone() {
        for clone in [false, true] {
            let store = restored(clone, 1);
            let status = store.service(&"nightly".into()).unwrap().schedule_status;
            assert_eq!(status.next, None);
            assert_eq!(status.last_run.unwrap().state, RunState::Unknown);
            assert_eq!(store.is_frozen(&"nightly".into()), clone);
        }
    }

    #[test]
    fn a_second_restore_keeps_frozen_services_and_the_records_of_keys() {
        for clone in [false, true] {
            let saved = restored(false, 1).snapshot();
            let mut cluster = Cluster::clone(saved.cluster.as_ref().unwrap());
            let recovery = cluster.backups.recovery.as_mut().unwrap();
            recovery.frozen.insert("web".into(), "it is newer".into());
            let new_swarm = NewSwarm {
                format: wire::log::formats::NEWEST,
                clone,
                cluster: cluster.id.clone(),
                ca: cluster.ca.clone(),
                node: node("newer", Role::Manager),
                key: String::new(),
                now: Timestamp(2_000_000_000),
                node_wait: Duration::ZERO,
                hosts_lost: false,
            };
            let state = rewrite(saved, &cluster, new_swarm, &mut OsIds);
            let note = "Services that stay frozen until they are updated: web.";
            assert!(notes(&state, &cluster, false).contains(&note.into()));
            let store = Store::restore(state);
            assert!(store.is_frozen(&"web".into()));
            assert!(clone || store.node(&"new".into()).unwrap().certificate.is_some());
        }
    }

    #[test]
    fn the_notes_say_that_replaced_keys_of_users_count_again() {
        let mut state = restored(false, 1).snapshot();
        let cluster = Arc::make_mut(state.cluster.as_mut().unwrap());
        cluster.users.list.push(model::user::User {
            id: "u".into(),
            name: "ann".into(),
            grant: model::Actor::root().grant,
            certificate: model::user::UserCertificate {
                fingerprint: model::user::Fingerprint([0; 32]),
                expires_at: Timestamp(0),
                host: String::new(),
            },
            version: 1,
            reductions: 0,
            created_at: Timestamp(0),
        });
        let cluster = cluster.clone();
        let notes = notes(&state, &cluster, false).join("\n");
        assert!(
            notes.contains("the key that they had at the backup"),
            "{notes}"
        );
        assert!(notes.contains("`user renew`: ann."), "{notes}");
    }

    #[test]
    fn only_a_clone_gives_up_addresses_and_orders() {
        use model::site_certificate::SiteCertificate;
        for clone in [false, true] {
            let mut saved = restored(false, 1).snapshot();
            saved.site_certificates.push(Arc::new(SiteCertificate {
                host: "a.test".into(),
                issued: Some(Default::default()),
                order: Some(Default::default()),
                ..SiteCertificate::default()
            }));
            let mut cluster = Cluster::clone(saved.cluster.as_ref().unwrap());
            cluster
                .routing
                .addresses
                .push(model::address::FloatingAddress {
                    holder: Some("w1".into()),
                    ..Default::default()
                });
            let new_swarm = NewSwarm {
                format: wire::log::formats::NEWEST,
                clone,
                cluster: cluster.id.clone(),
                ca: cluster.ca.clone(),
                node: node("newer", Role::Manager),
                key: String::new(),
                now: Timestamp(2_000_000_000),
                node_wait: Duration::ZERO,
                hosts_lost: false,
            };
            let backup = wire::log::encode_snapshot(&saved);
            let saved = wire::log::decode_snapshot(&backup).unwrap();
            let store = Store::restore(rewrite(saved, &cluster, new_swarm, &mut OsIds));
            let routing = &store.cluster().unwrap().routing;
            assert_eq!(routing.suspended, clone);
            assert_eq!(routing.addresses[0].holder.is_none(), clone);
            let certificate = store.site_certificate("a.test").unwrap();
            assert!(certificate.issued.is_some());
            assert_eq!(certificate.order.is_none(), clone);
        }
    }

    #[test]
    fn a_clone_has_no_other_nodes_and_starts_no_job_or_backup() {
        let store = restored(true, 1);
        assert_eq!(store.nodes().len(), 1);
        assert!(store.recovery().unwrap().awaited.is_empty());
        assert!(store.is_frozen(&"migrate".into()));
        let cluster = store.cluster().unwrap();
        assert!(cluster.backups.schedule.as_ref().unwrap().paused);
        assert!(cluster.volume_backups.destination.as_ref().unwrap().paused);
        assert!(cluster.users.ca.is_none() && cluster.spec.unlock_key.is_none());
    }

    #[test]
    fn a_clone_lacks_the_key_of_the_states_and_a_restore_is_not_a_deploy() {
        for clone in [false, true] {
            let mut saved = restored(false, 1).snapshot();
            let cluster = Arc::make_mut(saved.cluster.as_mut().unwrap());
            cluster.backups.schedule.as_mut().unwrap().state_key.0 = vec![1];
            let cluster = cluster.clone();
            let new_swarm = NewSwarm {
                format: wire::log::formats::NEWEST,
                clone,
                cluster: cluster.id.clone(),
                ca: cluster.ca.clone(),
                node: node("newer", Role::Manager),
                key: String::new(),
                now: Timestamp(2_000_000_000),
                node_wait: Duration::ZERO,
                hosts_lost: false,
            };
            let store = Store::restore(rewrite(saved, &cluster, new_swarm, &mut OsIds));
            let backups = &store.cluster().unwrap().backups;
            assert_eq!(backups.schedule.is_none(), clone);
            assert_eq!(backups.saved_specs, specs_digest(&store.snapshot()));
        }
    }

    #[test]
    fn tasks_nodes_and_backups_are_not_deploys() {
        let is_deploy = |change: fn(&mut Snapshot)| {
            let mut state = restored(false, 1).snapshot();
            change(&mut state);
            specs_digest(&state) != specs_digest(&restored(false, 1).snapshot())
        };
        assert!(is_deploy(|state| drop(state.services.pop())));
        assert!(is_deploy(
            |state| Arc::make_mut(&mut state.services[0]).spec_version += 1
        ));
        assert!(!is_deploy(|state| {
            (state.tasks, state.nodes, state.claims) = Default::default();
            let cluster = Arc::make_mut(state.cluster.as_mut().unwrap());
            cluster.backups.note_good(Timestamp(5));
            cluster.meta.changed += 1;
        }));
    }
}
