//! A cluster that is restored from an older state, while its nodes run newer tasks.

mod adoption;

use super::*;
use crate::recovery::{adopt, copies_of_tasks, stopped_tasks};
use model::assignment::Inventory;
use model::backup::{Recovery, RecoveryChange};
use model::snapshot::Snapshot;

pub(super) const EPOCH: u64 = 1 << 40;
const WAIT: Duration = Duration::from_secs(120);

/// The running tasks of a node, as its agent tells them.
pub(super) fn inventory(store: &Store, node: &NodeId) -> Inventory {
    let running = store.tasks_on_node(node).filter(|task| task.may_run());
    let tasks = running.map(|task| {
        let has = AssignedTask {
            id: task.id.clone(),
            service: task.service.clone(),
            service_name: task.service_name.clone(),
            service_labels: task.service_labels.clone(),
            slot: task.slot,
            spec: task.spec.clone(),
            desired: task.desired,
            generic: Vec::new(),
            registry_auth: None,
            attachments: task.attachments.clone(),
            ports: Vec::new(),
            claims: store.claims_held_by(task).into_iter().cloned().collect(),
            default_log_driver: None,
            stamp: String::new(),
            initializes: false,
            is_closed: false,
            is_gated: false,
            awaited: Default::default(),
        };
        (task.id.clone(), (has, task.status.clone()))
    });
    let tasks = tasks.collect();
    Inventory { tasks }
}

impl Harness {
    /// Replaces the state with `backup`, and returns the one that was lost.
    pub(super) fn restore(&mut self, mut backup: Snapshot) -> Store {
        self.step(Input::LostLeadership);
        let nodes: BTreeSet<NodeId> = backup.nodes.iter().map(|it| it.id.clone()).collect();
        backup.index = EPOCH;
        for node in backup.nodes.iter_mut().map(Arc::make_mut) {
            node.copies.is_reported = false;
        }
        let cluster = Arc::make_mut(backup.cluster.as_mut().unwrap());
        cluster.backups.recovery = Some(Recovery {
            epoch: EPOCH,
            unheard: nodes.clone(),
            awaited: nodes,
            wait_until: self.now + WAIT,
            frozen: BTreeMap::new(),
        });
        let lost = std::mem::replace(&mut self.store, Store::restore(backup));
        self.step(Input::BecameLeader);
        lost
    }

    /// A node returns, which has no other copies than those of its tasks.
    pub(super) fn come_back(&mut self, lost: &Store, node: &str) {
        self.hear(lost, node, true);
    }

    pub(super) fn hear(&mut self, lost: &Store, node: &str, is_all: bool) {
        let node = NodeId::from(node);
        let has = inventory(lost, &node);
        self.write(stopped_tasks(&self.store, &node, &has, self.now));
        for task in has.tasks.values() {
            if let Some(changes) = adopt(&self.store, &node, task, self.now) {
                self.write(changes);
            }
        }
        let list = match copies_of_tasks(&self.store, &node, &has) {
            Some(Change::SetNodeCopies { copies, .. }) => Some(copies.list),
            _ => self.store.node(&node).map(|it| it.copies.list.clone()),
        };
        let copies = model::volume::copies::Copies {
            is_reported: is_all,
            list: list.unwrap_or_default(),
            named: None,
        };
        let copies = crate::volumes::copies::report(&self.store, &node, &copies);
        self.write(Vec::from_iter(copies));
        self.write(vec![Change::Recovery(RecoveryChange::Heard(node.clone()))]);
        self.connect(&node);
        self.settle();
    }
}

#[test]
fn a_task_that_its_node_has_seen_end_does_not_count_as_running_until_the_session() {
    let mut h = Harness::new(&["a"]);
    let web = h.create(replicated("web", 1));
    h.settle();
    let lost = h.restore(h.store.snapshot());
    let mut has = inventory(&lost, &"a".into());
    for (_, status) in has.tasks.values_mut() {
        status.state = model::TaskState::Failed;
    }
    assert_eq!(h.running(&web).len(), 1);
    h.write(stopped_tasks(&h.store, &"a".into(), &has, h.now));
    assert!(h.running(&web).is_empty());
}

#[test]
fn newer_tasks_run_on_and_changed_services_are_frozen_until_updated() {
    let mut h = Harness::new(&["a", "b"]);
    let names = ["restarted", "updated", "scaled", "again"];
    let [restarted, updated, scaled, removed] = names.map(|name| h.create(replicated(name, 2)));
    let secret = h.secret("key", 3);
    h.settle();
    let backup = h.store.snapshot();
    let tasks = h.running(&restarted).into_iter().collect();
    h.execute(Write::RestartTasks(tasks)).unwrap();
    let newer = with_secret(&replicated("updated", 2), &secret, "key");
    h.update(&updated, newer).unwrap();
    h.update(&scaled, replicated("scaled", 5)).unwrap();
    h.execute(Write::RemoveService(removed.clone())).unwrap();
    let [again, created] = ["again", "created"].map(|name| h.create(replicated(name, 3)));
    h.advance(Duration::from_secs(60));
    let services = [&restarted, &updated, &scaled, &again, &created];
    let before = services.map(|id| h.running(id));

    let lost = h.restore(backup);
    h.come_back(&lost, "a");
    let known =
        |id: &TaskId| lost.task(id).is_some() || h.store.task(id).unwrap().meta.version < EPOCH;
    assert!(
        h.store.tasks().all(|task| known(&task.id)),
        "nothing is decided yet"
    );
    h.come_back(&lost, "b");
    h.advance(Duration::from_secs(30));
    assert!(h.store.recovery().unwrap().awaited.is_empty());
    assert_eq!(services.map(|id| h.running(id)), before);
    assert_eq!(
        services.map(|id| h.store.is_frozen(id)),
        [false, true, true, true, true]
    );
    assert!(h.running(&removed).is_empty());
    assert_eq!(h.service(&created).spec.replicas(), 3);
    let has_secret = |task: &Arc<model::Task>| !task.spec.container.secrets.is_empty();
    assert!(
        !h.store.tasks().any(has_secret),
        "a node cannot ask for a secret"
    );

    let restart = Write::RestartTasks(h.running(&scaled).into_iter().collect());
    let refusal = h.execute(restart).unwrap_err().to_string();
    assert!(refusal.contains("scaled is frozen"), "{refusal}");

    h.update(&scaled, replicated("scaled", 6)).unwrap();
    h.execute(Write::RemoveService(created.clone())).unwrap();
    h.advance(Duration::from_secs(30));
    assert!(h.running(&scaled).is_superset(&before[2]) && h.running(&scaled).len() == 6);
    assert!(h.running(&created).is_empty() && !h.store.is_frozen(&created));
}

#[test]
fn a_decision_on_canaries_after_the_backup_is_not_undone() {
    let mut h = Harness::new(&["a", "b"]);
    let services = ["restarted", "promoted", "rejected"].map(|name| {
        let mut spec = replicated(name, 3);
        spec.update_canary = 1;
        let id = h.create(spec.clone());
        h.settle();
        let newer = changed(&spec, |task| task.force_update += 1);
        h.update(&id, newer).unwrap();
        id
    });
    let [restarted, promoted, rejected] = services.clone();
    h.advance(Duration::from_secs(60));
    let backup = h.store.snapshot();
    let tasks = h.running(&restarted).into_iter().collect();
    h.execute(Write::RestartTasks(tasks)).unwrap();
    let (version, id) = (h.service(&promoted).meta.version, promoted);
    h.execute(Write::PromoteService { id, version }).unwrap();
    let stable = ServiceSpec::clone(h.service(&rejected).serving_spec());
    h.update(&rejected, stable).unwrap();
    h.advance(Duration::from_secs(60));
    let before = services.each_ref().map(|id| h.running(id));

    let lost = h.restore(backup);
    h.come_back(&lost, "a");
    h.come_back(&lost, "b");
    h.advance(Duration::from_secs(60));
    assert_eq!(services.each_ref().map(|id| h.running(id)), before);
    let frozen = services.each_ref().map(|id| h.store.is_frozen(id));
    assert_eq!(frozen, [false, true, true]);
}

#[test]
fn the_tasks_of_a_missing_node_are_replaced_only_after_the_wait() {
    let mut h = Harness::new(&["a", "b"]);
    let web = h.create(replicated("web", 2));
    h.settle();
    let before = h.running(&web);
    let lost = h.restore(h.store.snapshot());
    h.agents.remove(&NodeId::from("b"));
    h.come_back(&lost, "a");
    h.advance(WAIT / 2);
    assert_eq!((h.state("b"), h.running(&web)), (NodeState::Down, before));
    h.advance(WAIT);
    assert_eq!(h.spread(&web), BTreeMap::from([("a".to_owned(), 2)]));
}

#[test]
fn a_late_node_does_not_displace_the_task_that_took_its_slot() {
    let mut h = Harness::new(&["a"]);
    h.write(vec![Change::CreateNode(Box::new(node("b")))]);
    let web = h.create(replicated("web", 1));
    h.settle();
    let (backup, before) = (h.store.snapshot(), h.running(&web));
    let lost = h.restore(backup);
    h.come_back(&lost, "a");
    let has = inventory(&lost, &"a".into());
    let mut copy = has.tasks.into_values().next().unwrap();
    copy.0.id = "copy".into();
    assert_eq!(adopt(&h.store, &"b".into(), &copy, h.now), None);
    assert_eq!(h.running(&web), before);
}

#[test]
fn a_host_keeps_its_network_facts_until_all_nodes_are_heard() {
    let mut h = facts::shop();
    let web = h.create(facts::web(2));
    h.settle();
    let backup = h.store.snapshot();
    let tasks = h.running(&web).into_iter().collect();
    h.execute(Write::RestartTasks(tasks)).unwrap();
    h.advance(Duration::from_secs(60));
    let served = |h: &Harness| {
        let facts = h.agents[&NodeId::from("a")].facts.values();
        BTreeSet::from_iter(facts.filter_map(|fact| match fact {
            Fact::Member(member) if member.serves => Some(member.task.clone()),
            _ => None,
        }))
    };
    let newer = h.running(&web);
    assert_eq!((served(&h), newer.len()), (newer.clone(), 2));

    let lost = h.restore(backup);
    for node in ["a", "b", "c"] {
        h.come_back(&lost, node);
        assert_eq!(served(&h), newer, "after {node} came back");
    }
    h.update(&web, facts::web(3)).unwrap();
    h.advance(Duration::from_secs(30));
    assert_eq!(served(&h).len(), 3);
}

#[test]
fn a_claim_follows_a_volume_that_has_moved_since_the_backup() {
    let (mut h, id) = super::claims::harness_with_db();
    let reader = super::claims::mounting(&replicated("reader", 1), "data", true);
    let reader = h.start(reader);
    let backup = h.store.snapshot();
    h.execute(Write::RemoveService(reader)).unwrap();
    h.settle();
    h.move_data_to("b");
    let before = h.running(&id);
    let lost = h.restore(backup);
    for node in ["b", "a", "c"] {
        h.come_back(&lost, node);
    }
    let (claim, moved) = (h.store.claim("data").unwrap(), lost.claim("data").unwrap());
    assert_eq!((&claim.node, &claim.mark), (&moved.node, &moved.mark));
    assert_eq!(h.running(&id), before);
}

#[test]
fn a_task_that_had_ended_does_not_run_again_on_a_node_that_has_deleted_it() {
    for state in [TaskState::Failed, TaskState::Complete] {
        let mut h = Harness::new(&["a", "b"]);
        h.start(super::claims::on(&replicated("db", 1), "a"));
        let mut backup = h.store.snapshot();
        let task = Arc::make_mut(&mut backup.tasks[0]);
        task.status.state = state;
        let id = task.id.clone();
        h.restore(backup);
        let agent = h.agents.get_mut("a").unwrap();
        agent.tasks.clear();
        agent.states.clear();
        h.come_back(&Store::new(), "a");
        assert!(h.store.task(&id).unwrap().is_wanted(), "b is awaited");
        assert_eq!(h.agents["a"].tasks[&id].desired, DesiredState::Shutdown);
    }
}
