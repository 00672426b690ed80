//! Tasks stay with their volumes, and wait for nodes as their services specify.

use super::*;
use model::container::{Mount, MountKind};
use model::node::DrainConfig;
use model::service::{HostWait, UpdateConfig, UpdateOrder};
use model::task::Placement;
use model::{Availability, ClaimState};

const LONG: Duration = Duration::from_secs(10);

fn mounting(spec: &ServiceSpec, source: &str, read_only: bool) -> ServiceSpec {
    changed(spec, |task| {
        task.container.mounts.push(Mount {
            kind: MountKind::Volume(None),
            source: source.into(),
            target: format!("/{}", task.container.mounts.len()),
            read_only,
            consistency: String::new(),
        });
    })
}

fn on(spec: &ServiceSpec, node: &str) -> ServiceSpec {
    changed(spec, |task| {
        task.placement = Some(Placement {
            constraints: vec![format!("node.id=={node}")],
            ..Placement::default()
        });
    })
}

fn db(replicas: u64) -> ServiceSpec {
    mounting(&replicated("db", replicas), "data", false)
}

/// Three nodes, and `db` with its volume on `a`.
fn lab_with_db() -> (Lab, ServiceId) {
    let mut lab = Lab::new(&["a", "b", "c"]);
    lab.turn_claims(true).unwrap();
    let id = lab.start(db(1));
    assert_eq!(lab.placements(&id), "a:1");
    (lab, id)
}

impl Lab {
    fn turn_claims(&mut self, on: bool) -> Result<Written, ControlError> {
        let cluster = self.store.cluster().unwrap();
        self.ask(Write::UpdateCluster {
            version: cluster.meta.version,
            spec: ClusterSpec {
                volume_claims: on,
                ..cluster.spec.clone()
            },
            rotate_worker_token: false,
            rotate_manager_token: false,
        })
    }

    pub(super) fn start(&mut self, spec: ServiceSpec) -> ServiceId {
        let id = self.create(spec);
        self.settle();
        id
    }

    /// The number of tasks on each node, such as `a:2 b:1`.
    pub(super) fn placements(&self, id: &ServiceId) -> String {
        let spread = self.spread(id).into_iter();
        let placements: Vec<String> = spread.map(|(node, n)| format!("{node}:{n}")).collect();
        placements.join(" ")
    }

    /// The reason in the status of a service's newest task.
    pub(super) fn reason(&self, id: &ServiceId) -> String {
        let task = self.store.tasks_of_service(id).last().unwrap();
        let silence = orchestrator::silence_reason(&self.store, task, self.now);
        silence.unwrap_or_else(|| task.status.error.clone())
    }

    fn cut_off(&mut self, node: &str) {
        self.agents.get_mut(node).unwrap().silent = true;
        self.pass(LONG);
        assert_eq!(self.state(node), NodeState::Down);
    }

    fn bring_back(&mut self, node: &str) {
        self.agents.get_mut(node).unwrap().silent = false;
        self.connect(&node.into());
    }

    fn make_available(&mut self, node: &str, availability: Availability) {
        let node = self.store.node(&node.into()).unwrap();
        let spec = NodeSpec {
            availability,
            drain: Some(DrainConfig {
                parallelism: 1,
                order: UpdateOrder::StartFirst,
            }),
            ..node.spec.clone()
        };
        let (id, version) = (node.id.clone(), node.meta.version);
        self.ask(Write::UpdateNode { id, version, spec }).unwrap();
        self.settle();
    }

    fn release(&mut self) -> Result<Written, ControlError> {
        let answer = self.ask(Write::ReleaseClaim("data".into()));
        self.settle();
        answer
    }
}

#[test]
fn a_claimed_task_outlasts_silence_and_an_update_meanwhile() {
    let (mut lab, id) = lab_with_db();
    assert_eq!(lab.store.claim("data").unwrap().state, ClaimState::Marked);
    let before = lab.running(&id);
    lab.cut_off("a");
    let waits = "waits for volume data on host host-a: the node is down";
    assert_eq!(
        (lab.running(&id), lab.reason(&id).as_str()),
        (before.clone(), waits)
    );
    lab.update(&id, changed(&db(1), |task| task.force_update = 1))
        .unwrap();
    lab.pass(LONG);
    assert_eq!(
        (lab.running(&id), lab.reason(&id).as_str()),
        (before.clone(), waits)
    );
    lab.bring_back("a");
    lab.settle();
    assert_eq!(lab.placements(&id), "a:1");
    assert_ne!(lab.running(&id), before);
}

#[test]
fn a_drain_stops_a_claimed_task_and_holds_up_no_other() {
    let (mut lab, id) = lab_with_db();
    let web = lab.start(replicated("web", 6));
    lab.make_available("a", Availability::Drain);
    assert_eq!(
        (lab.placements(&id), lab.placements(&web)),
        ("".into(), "b:3 c:3".into())
    );
    let waits = "waits for volume data on host host-a: the node is drained";
    assert_eq!(lab.reason(&id), waits);
    lab.make_available("a", Availability::Active);
    assert_eq!(lab.placements(&id), "a:1");
}

#[test]
fn a_new_service_gets_the_claim_once_the_old_task_has_stopped() {
    let (mut lab, old) = lab_with_db();
    lab.cut_off("a");
    lab.ask(Write::RemoveService(old)).unwrap();
    let new = lab.start(db(1));
    lab.bring_back("a");
    while lab.commit() {}
    assert!(
        lab.reason(&new).contains("has not stopped"),
        "{}",
        lab.reason(&new)
    );
    lab.settle();
    assert_eq!(lab.placements(&new), "a:1");
}

#[test]
fn more_replicas_and_jobs_follow_and_nothing_is_rebalanced() {
    let (mut lab, id) = lab_with_db();
    lab.update(&id, db(3)).unwrap();
    lab.settle();
    let before = lab.running(&id);
    lab.ask(Write::Rebalance(Vec::new())).unwrap();
    let job = Mode::ReplicatedJob {
        max_concurrent: Some(2),
        total_completions: None,
    };
    let backup = lab.start(mounting(&spec("backup", job), "data", true));
    assert_eq!(
        (lab.placements(&id), lab.running(&id)),
        ("a:3".into(), before)
    );
    let tasks = lab.store.tasks_of_service(&backup);
    let nodes: Vec<_> = tasks.map(|task| task.node.clone()).collect();
    assert_eq!(nodes, [Some("a".into()), Some("a".into())]);
}

#[test]
fn slots_have_their_own_claims_and_the_last_replica_gets_one() {
    let mut lab = Lab::new(&["a", "b", "c"]);
    lab.turn_claims(true).unwrap();
    let id = lab.start(db(3));
    let queue = lab.start(mounting(&replicated("queue", 3), "q{{.Task.Slot}}", false));
    assert_eq!(lab.placements(&queue), "a:1 b:1 c:1");
    let volumes: Vec<&str> = lab.store.claims().map(|c| c.volume.as_str()).collect();
    assert_eq!(volumes, ["q1", "q2", "q3"]);
    lab.update(&id, db(1)).unwrap();
    lab.settle();
    let node = &lab.store.claim("data").unwrap().node;
    assert_eq!(lab.placements(&id), format!("{node}:1"));

    let both = mounting(&mounting(&replicated("both", 1), "q1", true), "q2", true);
    let both = lab.start(both);
    assert!(
        lab.reason(&both).contains("needs volume q2 on host"),
        "{}",
        lab.reason(&both)
    );
}

#[test]
fn only_a_release_lets_a_task_go_elsewhere() {
    let (mut lab, id) = lab_with_db();
    let refusal = lab.release().unwrap_err().to_string();
    assert!(refusal.contains("stop or remove the service"), "{refusal}");
    lab.cut_off("a");
    let remove = |force| Write::RemoveNode {
        id: "a".into(),
        force,
    };
    let refusal = lab.ask(remove(false)).unwrap_err().to_string();
    assert!(refusal.contains("claimed volumes (data)"), "{refusal}");
    lab.ask(remove(true)).unwrap();
    lab.pass(LONG);
    assert!(
        lab.reason(&id)
            .contains("on host host-a: the node was removed"),
        "{}",
        lab.reason(&id)
    );
    lab.release().unwrap();
    assert_eq!(lab.placements(&id), "b:1");
    assert_eq!(lab.store.claim("data").unwrap().node.as_str(), "b");
}

#[test]
fn turning_claims_on_adopts_where_tasks_run_unless_that_is_in_doubt() {
    let mut lab = Lab::new(&["a", "b"]);
    let id = lab.start(on(&db(1), "b"));
    let twin = lab.start(on(&mounting(&replicated("twin", 1), "data", false), "a"));
    assert_eq!(lab.store.claims().len(), 0);
    let refusal = lab.turn_claims(true).unwrap_err().to_string();
    assert!(refusal.contains("both named data"), "{refusal}");
    lab.ask(Write::RemoveService(twin)).unwrap();

    let old = NodeDescription {
        has_claims: false,
        ..description("b")
    };
    lab.write(vec![Change::SetNodeDescription {
        id: "b".into(),
        description: Box::new(old),
    }]);
    let refusal = lab.turn_claims(true).unwrap_err().to_string();
    assert!(
        refusal.contains("node host-b") && refusal.contains("upgrade"),
        "{refusal}"
    );
    lab.connect(&"b".into());
    lab.settle();

    lab.turn_claims(true).unwrap();
    lab.settle();
    let state = |lab: &Lab| lab.store.claim("data").map(|claim| claim.state);
    assert_eq!(state(&lab), Some(ClaimState::Adopted));
    lab.update(&id, changed(&db(1), |task| task.force_update = 1))
        .unwrap();
    lab.settle();
    assert_eq!(
        (lab.placements(&id), state(&lab)),
        ("b:1".into(), Some(ClaimState::Marked))
    );
    lab.turn_claims(false).unwrap();
    assert_eq!(state(&lab), None);
}

#[test]
fn tasks_wait_for_a_silent_host_as_long_as_their_service_says() {
    let mut lab = Lab::new(&["a", "b"]);
    lab.make_available("b", Availability::Pause);
    let waiting = |spec, wait| ServiceSpec {
        host_wait: Some(wait),
        ..spec
    };
    let brief = lab.start(waiting(replicated("brief", 1), HostWait::For(2 * LONG)));
    let patient = lab.start(waiting(replicated("patient", 1), HostWait::Forever));
    lab.make_available("b", Availability::Active);
    let each = lab.start(waiting(spec("each", Mode::Global), HostWait::Forever));
    lab.cut_off("a");
    assert_eq!(lab.placements(&brief), "a:1");
    assert!(
        lab.reason(&brief)
            .starts_with("waits for host host-a, which is down, for another")
    );
    lab.pass(2 * LONG);
    let placements = [&brief, &patient, &each].map(|id| lab.placements(id));
    assert_eq!(placements, ["b:1", "a:1", "a:1 b:1"]);
    let (id, force) = ("a".into(), false);
    lab.ask(Write::RemoveNode { id, force }).unwrap();
    lab.pass(LONG);
    assert_eq!(lab.placements(&patient), "b:1");
}

#[test]
fn a_reader_that_came_first_moves_to_the_claim() {
    let mut lab = Lab::new(&["a", "b"]);
    lab.turn_claims(true).unwrap();
    let reader = lab.start(mounting(&replicated("backup", 1), "data", true));
    assert_eq!(lab.placements(&reader), "a:1");
    lab.start(on(&db(1), "b"));
    lab.pass(LONG);
    assert_eq!(lab.placements(&reader), "b:1");
}

#[test]
fn claims_stay_off_while_the_host_of_an_idle_services_volume_is_unknown() {
    let mut lab = Lab::new(&["a", "b"]);
    let id = lab.start(db(0));
    let services = lab.store.services().map(AsRef::as_ref);
    assert_eq!(model::claim::at_risk(services), ["db"]);
    let refusal = lab.turn_claims(true).unwrap_err().to_string();
    assert!(refusal.contains("service db has no task"), "{refusal}");
    lab.update(&id, on(&db(0), "b")).unwrap();
    lab.turn_claims(true).unwrap();
}

#[test]
fn scaling_down_keeps_the_lowest_slots_if_each_has_a_volume() {
    let mut lab = Lab::new(&["a", "b"]);
    lab.turn_claims(true).unwrap();
    let queue = |replicas| mounting(&replicated("queue", replicas), "q{{.Task.Slot}}", false);
    let id = lab.start(queue(2));
    let first = lab.store.claim("q1").unwrap().node.clone();
    lab.make_available(first.as_str(), Availability::Drain);
    lab.update(&id, queue(1)).unwrap();
    lab.settle();
    lab.make_available(first.as_str(), Availability::Active);
    assert_eq!(lab.placements(&id), format!("{first}:1"));
}

#[test]
fn a_start_first_update_starts_nothing_beside_a_task_on_a_silent_host() {
    let mut lab = Lab::new(&["a", "b"]);
    let writer = ServiceSpec {
        host_wait: Some(HostWait::Forever),
        update: Some(UpdateConfig {
            order: UpdateOrder::StartFirst,
            ..UpdateConfig::default()
        }),
        ..replicated("writer", 1)
    };
    let id = lab.start(writer.clone());
    let before = lab.running(&id);
    lab.cut_off("a");
    lab.update(&id, changed(&writer, |task| task.force_update = 1))
        .unwrap();
    lab.pass(LONG);
    assert!(
        !lab.placements(&id).contains('b'),
        "{}",
        lab.placements(&id)
    );
    lab.bring_back("a");
    lab.pass(LONG);
    let after = lab.running(&id);
    assert!(after.len() == 1 && after != before, "{after:?}");
}
