//! Tasks stay with their volumes, and wait for nodes as their services specify.

use super::*;
use model::container::{Mount, MountKind};
use model::node::DrainConfig;
use model::service::{HostWait, UpdateConfig, UpdateOrder};
use model::task::{Placement, RestartCondition, RestartPolicy};
use model::{Availability, ClaimState};

const LONG: Duration = Duration::from_secs(10);

pub(super) fn mounting(spec: &ServiceSpec, source: &str, read_only: bool) -> ServiceSpec {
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

pub(super) fn on(spec: &ServiceSpec, node: &str) -> ServiceSpec {
    changed(spec, |task| {
        task.placement = Some(Placement {
            constraints: vec![format!("node.id=={node}")],
            ..Placement::default()
        });
    })
}

pub(super) fn db(replicas: u64) -> ServiceSpec {
    mounting(&replicated("db", replicas), "data", false)
}

/// Three nodes, and `db` with its volume on `a`.
pub(super) fn harness_with_db() -> (Harness, ServiceId) {
    let mut harness = Harness::new(&["a", "b", "c"]);
    harness.set_volume_claims(true).unwrap();
    let id = harness.start(db(1));
    assert_eq!(harness.placements(&id), "a:1");
    (harness, id)
}

impl Harness {
    pub(super) fn set_volume_claims(&mut self, on: bool) -> Result<Written, ControlError> {
        let cluster = self.store.cluster().unwrap();
        self.execute(Write::UpdateCluster {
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

    pub(super) fn cut_off(&mut self, node: &str) {
        self.agents.get_mut(node).unwrap().silent = true;
        self.advance(LONG);
        assert_eq!(self.state(node), NodeState::Down);
    }

    pub(super) fn reconnect(&mut self, node: &str) {
        self.agents.get_mut(node).unwrap().silent = false;
        self.connect(&node.into());
    }

    pub(super) fn set_availability(&mut self, node: &str, availability: Availability) {
        let node = self.store.node(&node.into()).unwrap();
        let spec = NodeSpec {
            availability,
            drain: Some(DrainConfig {
                parallelism: 1,
                order: Some(UpdateOrder::StartFirst),
            }),
            ..node.spec.clone()
        };
        let (id, version) = (node.id.clone(), node.meta.version);
        self.execute(Write::UpdateNode { id, version, spec })
            .unwrap();
        self.settle();
    }

    pub(super) fn give_up(&mut self) -> Result<Written, ControlError> {
        let answer = self.execute(Write::GiveUpClaim("data".into()));
        self.settle();
        answer
    }
}

#[test]
fn a_service_starts_where_its_volume_was_imported() {
    let mut harness = Harness::new(&["a", "b", "c"]);
    let claim = |node: &str| Write::ClaimVolume {
        volume: "data".into(),
        node: node.into(),
        mark: "import".into(),
        replace: false,
    };
    assert!(harness.execute(claim("c")).is_err(), "claims are off");
    harness.set_volume_claims(true).unwrap();
    assert!(harness.execute(claim("unknown")).is_err());
    harness.execute(claim("c")).unwrap();
    harness.execute(claim("c")).unwrap();
    assert!(harness.execute(claim("b")).is_err());
    let misnamed = harness.execute(Write::ClaimVolume {
        volume: "da ta".into(),
        node: "c".into(),
        mark: "import".into(),
        replace: false,
    });
    assert!(matches!(misnamed, Err(ControlError::InvalidArgument(_))));
    let id = harness.start(db(1));
    assert_eq!(harness.placements(&id), "c:1");
    let claim = harness.store.claim("data").unwrap();
    assert_eq!(claim.state, ClaimState::Marked);
}

#[test]
fn a_claimed_task_waits_for_its_down_node_even_during_an_update() {
    let (mut harness, id) = harness_with_db();
    assert_eq!(
        harness.store.claim("data").unwrap().state,
        ClaimState::Marked
    );
    let before = harness.running(&id);
    harness.cut_off("a");
    let waits = "host-a is down (waits for volume data on host host-a)";
    assert_eq!(
        (harness.running(&id), harness.reason(&id).as_str()),
        (before.clone(), waits)
    );
    harness
        .update(&id, changed(&db(1), |task| task.force_update = 1))
        .unwrap();
    harness.advance(LONG);
    assert_eq!(
        (harness.running(&id), harness.reason(&id).as_str()),
        (before.clone(), waits)
    );
    harness.reconnect("a");
    harness.settle();
    assert_eq!(harness.placements(&id), "a:1");
    assert_ne!(harness.running(&id), before);
}

impl Harness {
    /// Drains a node with the order stop-first.
    pub(super) fn evict(&mut self, node: &str) {
        let node = self.store.node(&node.into()).unwrap().clone();
        let spec = NodeSpec {
            availability: Availability::Drain,
            drain: Some(DrainConfig {
                parallelism: 0,
                order: Some(UpdateOrder::StopFirst),
            }),
            ..node.spec.clone()
        };
        let (id, version) = (node.id.clone(), node.meta.version);
        self.execute(Write::UpdateNode { id, version, spec })
            .unwrap();
        self.settle();
    }
}

#[test]
fn a_drain_keeps_a_claimed_task_and_moves_the_others() {
    let (mut harness, id) = harness_with_db();
    let web = harness.start(replicated("web", 6));
    harness.set_availability("a", Availability::Drain);
    assert_eq!(
        (harness.placements(&id), harness.placements(&web)),
        ("a:1".into(), "b:3 c:3".into())
    );
    let waits = "host-a is drained (waits for volume data on host host-a)";
    let problems = |h: &Harness| {
        let found = problems::of_service(&h.store, h.store.service(&id).unwrap(), h.now);
        Vec::from_iter(found.into_iter().map(|it| it.text))
    };
    assert_eq!(
        problems(&harness),
        [format!(
            "a task of service db cannot leave host-a, and keeps running there ({waits})"
        )]
    );
    harness.set_availability("a", Availability::Active);
    assert_eq!(problems(&harness), [""; 0]);
    assert_eq!(harness.placements(&id), "a:1");
}

#[test]
fn a_new_service_gets_the_claim_once_the_old_task_has_stopped() {
    let (mut harness, old) = harness_with_db();
    harness.cut_off("a");
    harness.execute(Write::RemoveService(old)).unwrap();
    let new = harness.start(db(1));
    harness.reconnect("a");
    while harness.commit() {}
    assert!(
        harness.reason(&new).contains("has not stopped"),
        "{}",
        harness.reason(&new)
    );
    harness.settle();
    assert_eq!(harness.placements(&new), "a:1");
}

#[test]
fn new_replicas_and_jobs_run_on_the_claimed_node_and_are_not_rebalanced() {
    let (mut harness, id) = harness_with_db();
    harness.update(&id, db(3)).unwrap();
    harness.settle();
    let before = harness.running(&id);
    harness.execute(Write::Rebalance(Vec::new())).unwrap();
    let job = Mode::ReplicatedJob {
        max_concurrent: Some(2),
        total_completions: None,
    };
    let backup = harness.start(mounting(&spec("backup", job), "data", true));
    assert_eq!(
        (harness.placements(&id), harness.running(&id)),
        ("a:3".into(), before)
    );
    let tasks = harness.store.tasks_of_service(&backup);
    let nodes: Vec<_> = tasks.map(|task| task.node.clone()).collect();
    assert_eq!(nodes, [Some("a".into()), Some("a".into())]);
}

#[test]
fn slots_have_their_own_claims_and_the_last_replica_gets_one() {
    let mut harness = Harness::new(&["a", "b", "c"]);
    harness.set_volume_claims(true).unwrap();
    let id = harness.start(db(3));
    let queue = harness.start(mounting(&replicated("queue", 3), "q{{.Task.Slot}}", false));
    assert_eq!(harness.placements(&queue), "a:1 b:1 c:1");
    let volumes: Vec<&str> = harness.store.claims().map(|c| c.volume.as_str()).collect();
    assert_eq!(volumes, ["q1", "q2", "q3"]);
    harness.update(&id, db(1)).unwrap();
    harness.settle();
    let node = &harness.store.claim("data").unwrap().node;
    assert_eq!(harness.placements(&id), format!("{node}:1"));

    let both = mounting(&mounting(&replicated("both", 1), "q1", true), "q2", true);
    let both = harness.start(both);
    assert!(
        harness.reason(&both).contains("needs volume q2 on host"),
        "{}",
        harness.reason(&both)
    );
}

#[test]
fn a_claimed_task_moves_only_after_its_claim_is_given_up() {
    let (mut harness, id) = harness_with_db();
    let refusal = harness.give_up().unwrap_err().to_string();
    assert!(refusal.contains("stop or remove the service"), "{refusal}");
    harness.cut_off("a");
    let remove = |force| Write::RemoveNode {
        id: "a".into(),
        force,
    };
    harness.cut_off("c");
    let (other, force) = ("c".into(), false);
    harness
        .execute(Write::RemoveNode { id: other, force })
        .unwrap();
    let refusal = harness.execute(remove(false)).unwrap_err().to_string();
    assert!(refusal.contains("claimed volumes (data)"), "{refusal}");
    harness.execute(remove(true)).unwrap();
    harness.advance(LONG);
    assert!(
        harness.reason(&id).starts_with("the node was removed"),
        "{}",
        harness.reason(&id)
    );
    harness.give_up().unwrap();
    assert_eq!(harness.placements(&id), "b:1");
    assert_eq!(harness.store.claim("data").unwrap().node.as_str(), "b");
}

#[test]
fn a_claim_is_not_given_up_between_the_assignment_and_the_start() {
    let (mut harness, old) = harness_with_db();
    harness.execute(Write::RemoveService(old)).unwrap();
    harness.settle();
    let id = harness.create(db(1));
    let assigns = |(_, proposal): &(ProposalToken, Proposal)| {
        let mut changes = proposal.changes.iter();
        changes.any(|change| matches!(change, Change::AssignTask { .. }))
    };
    while !harness.queue.iter().any(assigns) {
        assert!(harness.commit());
    }
    // The store refuses the first request, which follows the assignment in the log, and the leader the second.
    for _ in 0..2 {
        let refusal = harness.execute(Write::GiveUpClaim("data".into()));
        let refusal = refusal.unwrap_err().to_string();
        assert!(refusal.contains("service db has a task"), "{refusal}");
        let task = harness.store.tasks_of_service(&id).next().unwrap();
        assert_eq!(task.status.state, TaskState::Assigned);
    }
    assert!(harness.store.claim("data").is_some());
}

#[test]
fn enabling_claims_adopts_current_placements_unless_they_are_ambiguous() {
    let mut harness = Harness::new(&["a", "b"]);
    let id = harness.start(on(&db(1), "b"));
    let twin = harness.start(on(&mounting(&replicated("twin", 1), "data", false), "a"));
    assert_eq!(harness.store.claims().len(), 0);
    let refusal = harness.set_volume_claims(true).unwrap_err().to_string();
    assert!(refusal.contains("both named data"), "{refusal}");
    harness.execute(Write::RemoveService(twin)).unwrap();

    harness.settle();

    harness.set_volume_claims(true).unwrap();
    harness.settle();
    let state = |harness: &Harness| harness.store.claim("data").map(|claim| claim.state);
    assert_eq!(state(&harness), Some(ClaimState::Adopted));
    harness
        .update(&id, changed(&db(1), |task| task.force_update = 1))
        .unwrap();
    harness.settle();
    assert_eq!(
        (harness.placements(&id), state(&harness)),
        ("b:1".into(), Some(ClaimState::Marked))
    );
    harness.set_volume_claims(false).unwrap();
    assert_eq!(state(&harness), None);
}

#[test]
fn tasks_wait_for_a_silent_host_as_configured_by_host_wait() {
    let mut harness = Harness::new(&["a", "b"]);
    harness.set_availability("b", Availability::Pause);
    let waiting = |spec, wait| ServiceSpec {
        host_wait: Some(wait),
        ..spec
    };
    let brief = harness.start(waiting(replicated("brief", 1), HostWait::For(2 * LONG)));
    let patient = harness.start(waiting(replicated("patient", 1), HostWait::Forever));
    harness.set_availability("b", Availability::Active);
    let each = harness.start(waiting(spec("each", Mode::Global), HostWait::Forever));
    harness.cut_off("a");
    assert_eq!(harness.placements(&brief), "a:1");
    assert!(
        harness
            .reason(&brief)
            .starts_with("host-a is down (waits for host host-a for another")
    );
    harness.advance(2 * LONG);
    let placements = [&brief, &patient, &each].map(|id| harness.placements(id));
    assert_eq!(placements, ["b:1", "a:1", "a:1 b:1"]);
    let (id, force) = ("a".into(), false);
    harness.execute(Write::RemoveNode { id, force }).unwrap();
    harness.advance(LONG);
    assert_eq!(harness.placements(&patient), "b:1");
}

#[test]
fn an_existing_reader_moves_to_the_claimed_node() {
    let mut harness = Harness::new(&["a", "b"]);
    harness.set_volume_claims(true).unwrap();
    let reader = harness.start(mounting(&replicated("backup", 1), "data", true));
    assert_eq!(harness.placements(&reader), "a:1");
    harness.start(on(&db(1), "b"));
    harness.advance(LONG);
    assert_eq!(harness.placements(&reader), "b:1");
}

#[test]
fn claims_stay_off_while_the_host_of_an_idle_services_volume_is_unknown() {
    let mut harness = Harness::new(&["a", "b"]);
    let id = harness.start(db(0));
    let services = harness.store.services().map(AsRef::as_ref);
    assert_eq!(model::volume::claim::at_risk(services), ["db"]);
    let refusal = harness.set_volume_claims(true).unwrap_err().to_string();
    assert!(refusal.contains("service db has no task"), "{refusal}");
    let anywhere = changed(&db(0), |task| task.placement = Some(Placement::default()));
    harness.update(&id, anywhere).unwrap();
    assert!(harness.set_volume_claims(true).is_err());
    harness.update(&id, on(&db(0), "b")).unwrap();
    harness.set_volume_claims(true).unwrap();
}

#[test]
fn scaling_down_keeps_the_lowest_slots_if_each_has_a_volume() {
    let mut harness = Harness::new(&["a", "b"]);
    harness.set_volume_claims(true).unwrap();
    let queue = |replicas| mounting(&replicated("queue", replicas), "q{{.Task.Slot}}", false);
    let id = harness.start(queue(2));
    let first = harness.store.claim("q1").unwrap().node.clone();
    harness.set_availability(first.as_str(), Availability::Drain);
    harness.update(&id, queue(1)).unwrap();
    harness.settle();
    harness.set_availability(first.as_str(), Availability::Active);
    assert_eq!(harness.placements(&id), format!("{first}:1"));
}

#[test]
fn a_start_first_update_starts_nothing_beside_a_task_on_a_silent_host() {
    let mut harness = Harness::new(&["a", "b"]);
    let writer = ServiceSpec {
        host_wait: Some(HostWait::Forever),
        update: Some(UpdateConfig {
            order: Some(UpdateOrder::StartFirst),
            ..UpdateConfig::default()
        }),
        ..replicated("writer", 1)
    };
    let id = harness.start(writer.clone());
    let before = harness.running(&id);
    harness.cut_off("a");
    harness
        .update(&id, changed(&writer, |task| task.force_update = 1))
        .unwrap();
    harness.advance(LONG);
    assert!(
        !harness.placements(&id).contains('b'),
        "{}",
        harness.placements(&id)
    );
    harness.reconnect("a");
    harness.advance(LONG);
    let after = harness.running(&id);
    assert!(after.len() == 1 && after != before, "{after:?}");
}

#[test]
fn a_task_that_is_placed_while_its_claim_is_given_up_gets_a_new_claim() {
    let (mut harness, id) = harness_with_db();
    harness.evict("a");
    let node = harness.store.node(&"a".into()).unwrap().clone();
    harness.send(Write::UpdateNode {
        id: node.id.clone(),
        version: node.meta.version,
        spec: NodeSpec::default(),
    });
    harness.send(Write::GiveUpClaim("data".into()));
    // The node accepts tasks again while the request is in flight.
    let give_up = harness.queue.pop().unwrap();
    harness.commit();
    harness.queue.insert(0, give_up);
    while harness.commit() {}
    let task = harness.store.tasks_of_service(&id).find(|t| t.is_wanted());
    let claim = harness.store.claim("data").expect("a claim");
    assert_eq!(claim.state, ClaimState::New);
    assert_eq!(task.unwrap().placed_on(), Some(&claim.node));
}

#[test]
fn a_claim_on_the_same_node_gets_another_mark_only_if_that_is_asked_for() {
    let mut h = Harness::new(&["a"]);
    h.set_volume_claims(true).unwrap();
    for (mark, replace, kept) in [
        ("one", false, "one"),
        ("two", false, "one"),
        ("two", true, "two"),
    ] {
        h.execute(Write::ClaimVolume {
            volume: "data".into(),
            node: "a".into(),
            mark: mark.into(),
            replace,
        })
        .unwrap();
        assert_eq!(h.store.claim("data").unwrap().mark.as_str(), kept);
    }
}

#[test]
fn a_rejected_task_does_not_wait_out_its_back_off_once_its_node_has_returned() {
    let (mut h, id) = harness_with_db();
    h.agents.get_mut("a").unwrap().missing_image = Some("image:2");
    let newer = changed(&db(1), |task| task.container.image = "image:2".into());
    h.update(&id, db(0)).unwrap();
    h.settle();
    h.update(&id, newer).unwrap();
    for _ in 0..70 {
        h.advance(LONG);
    }
    h.agents.get_mut("a").unwrap().missing_image = None;
    h.advance(Duration::from_secs(1));
    assert_eq!(h.placements(&id), "");
    h.step(Input::Leaves {
        node: "a".into(),
        session: h.session("a"),
        away: model::node::Away::Host,
    });
    h.settle();
    h.reconnect("a");
    h.advance(Duration::from_secs(1));
    assert_eq!(h.placements(&id), "a:1");
}

#[test]
fn an_update_of_the_swarm_adopts_no_volume_while_claims_stay_off() {
    let mut harness = Harness::new(&["a"]);
    harness.start(db(1));
    harness.set_volume_claims(false).unwrap();
    assert_eq!(harness.store.claims().len(), 0);
}

#[test]
fn services_that_share_a_volume_or_have_yet_to_create_one_do_not_keep_claims_off() {
    let mut h = Harness::new(&["a"]);
    for (name, replicas) in [("db", 1), ("twin", 1), ("idle", 0)] {
        h.start(mounting(&replicated(name, replicas), "data", false));
    }
    h.agents.get_mut("a").unwrap().silent = true;
    h.start(mounting(&replicated("new", 1), "fresh", false));
    h.set_volume_claims(true).unwrap();
    assert!(h.store.claim("data").is_some());
}

#[test]
fn an_operators_claim_names_only_a_service_that_runs_with_the_volume() {
    for (is_running, service) in [(true, "db"), (false, "(imported)")] {
        let mut h = Harness::new(&["a"]);
        h.set_volume_claims(true).unwrap();
        h.start(replicated("web", 1));
        h.agents.get_mut("a").unwrap().silent = !is_running;
        h.start(db(2));
        h.execute(Write::ClaimVolume {
            volume: "data".into(),
            node: "a".into(),
            mark: "chosen".into(),
            replace: false,
        })
        .unwrap();
        assert_eq!(h.store.claim("data").unwrap().service, service);
    }
}

#[test]
fn a_volume_cannot_be_removed_while_its_task_is_still_stopping() {
    let mut h = Harness::new(&["a"]);
    h.set_volume_claims(true).unwrap();
    let id = h.start(db(1));
    h.agents.get_mut("a").unwrap().silent = true;
    h.update(&id, db(0)).unwrap();
    h.settle();
    let answer = h.execute(Write::GiveUpUnused {
        volume: "data".into(),
        node: "a".into(),
        force: true,
    });
    let refusal = answer.unwrap_err().to_string();
    assert!(refusal.contains("service db has a task"), "{refusal}");
}

#[test]
fn the_volume_of_a_slot_whose_task_has_ended_can_be_removed_while_the_others_run() {
    let mut h = Harness::new(&["a"]);
    h.set_volume_claims(true).unwrap();
    let queue = mounting(&replicated("queue", 2), "q{{.Task.Slot}}", false);
    let id = h.start(changed(&queue, |task| {
        task.restart = Some(RestartPolicy {
            condition: RestartCondition::None,
            ..RestartPolicy::default()
        });
    }));
    let task = h.store.tasks_of_service(&id).find(|it| it.slot == 2);
    let id = task.unwrap().id.clone();
    let states = &mut h.agents.get_mut("a").unwrap().states;
    states.insert(id.clone(), TaskState::Complete);
    let status = TaskStatus::new(TaskState::Complete, h.now, "");
    h.write(vec![Change::SetTaskStatus { id, status }]);
    h.settle();
    for (volume, is_removed) in [("q1", false), ("q2", true)] {
        let answer = h.execute(Write::GiveUpUnused {
            volume: volume.into(),
            node: "a".into(),
            force: true,
        });
        assert_eq!(answer.is_ok(), is_removed, "{answer:?}");
    }
}
