//! Tasks are placed and moved by their weights.

use super::claims::{mounting, on};
use super::*;
use model::Availability;
use model::feature::Release;
use model::usage::Weights;

pub(super) const MIB: u64 = 1 << 20;
const LONG: Duration = Duration::from_secs(60);

impl Harness {
    /// Nodes of this version, each with 1,600 MiB for tasks, of which the scheduler uses 1,500.
    pub(super) fn sized(nodes: &[&str]) -> Harness {
        let mut h = Harness::new(nodes);
        h.write(vec![Change::RaiseFormat {
            format: Release::CURRENT.format(),
        }]);
        for node in nodes {
            h.upgraded.insert((*node).into());
            h.connect(&(*node).into());
        }
        h.settle();
        nodes.iter().for_each(|it| h.set_capacity(it, 1_600));
        h
    }

    pub(super) fn set_capacity(&mut self, node: &str, mebibytes: u64) {
        let capacities = [(node.into(), mebibytes * MIB)].into();
        self.write(vec![Change::SetWeights(Weights {
            capacities,
            ..Weights::default()
        })]);
        self.settle();
    }

    pub(super) fn set_weight(&mut self, service: &ServiceId, mebibytes: u64) {
        let services = [(service.clone(), mebibytes * MIB)].into();
        self.write(vec![Change::SetWeights(Weights {
            services,
            ..Weights::default()
        })]);
        self.settle();
    }

    /// Starts a service on `node`, although it may run anywhere.
    pub(super) fn start_weighed(
        &mut self,
        node: &str,
        spec: ServiceSpec,
        mebibytes: u64,
    ) -> ServiceId {
        let others = self.store.nodes().filter(|it| it.id.as_str() != node);
        let others = Vec::from_iter(others.map(|it| it.id.to_string()));
        others
            .iter()
            .for_each(|it| self.set_availability(it, Availability::Pause));
        let id = self.start(spec);
        others
            .iter()
            .for_each(|it| self.set_availability(it, Availability::Active));
        self.set_weight(&id, mebibytes);
        id
    }

    /// The MiB that the scheduler counts on each node. A store that is read from a snapshot must count the same.
    pub(super) fn loads(&self) -> Vec<u64> {
        let of =
            |store: &Store| Vec::from_iter(store.nodes().map(|it| store.memory(&it.id).load / MIB));
        assert_eq!(of(&self.store), of(&Store::restore(self.store.snapshot())));
        of(&self.store)
    }

    fn force(&mut self, id: &ServiceId) {
        let spec = changed(&self.service(id).spec, |task| task.force_update += 1);
        self.update(id, spec).unwrap();
        self.advance(LONG);
    }
}

/// The service with a writable bind, which makes its tasks the last ones that the kernel kills.
pub(super) fn with_files(spec: ServiceSpec) -> ServiceSpec {
    changed(&spec, |task| {
        task.container.mounts = vec![model::container::Mount {
            kind: model::container::MountKind::Bind(None),
            source: "/srv".into(),
            target: "/srv".into(),
            read_only: false,
            consistency: String::new(),
        }];
    })
}

fn one(name: &str) -> ServiceSpec {
    replicated(name, 1)
}

#[test]
fn a_displaced_task_goes_to_the_host_with_room_and_not_to_the_one_with_the_fewest_tasks() {
    let mut h = Harness::sized(&["a", "b", "c"]);
    let app = h.start_weighed("a", one("app"), 600);
    h.start_weighed("b", one("db"), 1_200);
    h.start_weighed("c", replicated("small", 5), 20);
    h.cut_off("a");
    h.advance(LONG);
    assert_eq!(h.placements(&app), "c:1");
    assert_eq!(h.loads(), [0, 1_200, 700]);
}

#[test]
fn a_displaced_task_that_would_get_one_with_data_killed_waits_until_there_is_room() {
    let mut h = Harness::sized(&["a", "b"]);
    let app = h.start_weighed("a", with_files(one("app")), 600);
    let db = h.start_weighed("b", with_files(one("db")), 1_200);
    let before = h.running(&db);
    h.cut_off("a");
    h.advance(LONG);
    assert_eq!(
        (h.placements(&app), h.running(&db)),
        (String::new(), before)
    );
    let reason = h.reason(&app);
    assert!(
        reason.contains("insufficient memory): it has used 600MiB"),
        "{reason}"
    );
    h.set_weight(&db, 800);
    assert_eq!(h.placements(&app), "b:1");
}

#[test]
fn a_forced_update_starts_a_task_that_waits_for_memory() {
    let mut h = Harness::sized(&["a", "b"]);
    let app = h.start_weighed("a", with_files(one("app")), 600);
    h.start_weighed("b", with_files(one("db")), 1_200);
    h.cut_off("a");
    h.advance(LONG);
    assert_eq!(h.placements(&app), "");
    h.force(&app);
    assert_eq!(h.placements(&app), "b:1");
}

#[test]
fn a_weight_keeps_no_service_at_zero() {
    let mut h = Harness::sized(&["a", "b"]);
    let app = h.start_weighed("a", replicated("app", 2), 600);
    h.start_weighed("b", with_files(one("db")), 1_200);
    h.cut_off("a");
    h.advance(LONG);
    assert_eq!(h.placements(&app), "b:1");
}

#[test]
fn a_reservation_overrides_the_weight() {
    let mut h = Harness::sized(&["a", "b"]);
    let reserving = changed(&one("app"), |task| {
        let resources = task.resources.get_or_insert_default();
        resources.reservations.get_or_insert_default().memory_bytes = 32 << 20;
    });
    let app = h.start_weighed("a", reserving, 600);
    h.start_weighed("b", one("db"), 1_200);
    h.set_availability("a", Availability::Drain);
    h.advance(LONG);
    assert_eq!(h.placements(&app), "b:1");
}

#[test]
fn a_start_first_update_waits_for_a_host_with_the_memory_for_a_second_task() {
    let mut h = Harness::sized(&["a", "b"]);
    let mut spec = one("app");
    spec.update.get_or_insert_default().order = Some(model::service::UpdateOrder::StartFirst);
    let app = h.start_weighed("a", spec, 800);
    let other = h.start_weighed("b", one("other"), 800);
    let before = h.running(&app);
    h.force(&app);
    assert_eq!((h.running(&app), h.loads()), (before, vec![800, 800]));
    h.set_weight(&other, 100);
    h.advance(LONG);
    assert_eq!(h.placements(&app), "b:1");
}

#[test]
fn a_drain_stops_no_task_whose_replacement_has_no_memory() {
    let mut h = Harness::sized(&["a", "b"]);
    let app = h.start_weighed("a", one("app"), 600);
    h.start_weighed("b", one("db"), 1_200);
    h.set_availability("a", Availability::Drain);
    h.advance(LONG);
    assert_eq!(h.placements(&app), "a:1");
}

#[test]
fn an_estimate_stops_no_task_and_refuses_neither_a_restart_nor_an_update_nor_a_new_replica() {
    let mut h = Harness::sized(&["a"]);
    let app = h.start_weighed("a", one("app"), 600);
    let before = h.running(&app);
    h.set_weight(&app, 5_000);
    h.advance(LONG);
    assert_eq!(h.running(&app), before);
    h.execute(Write::RestartTasks(before.iter().cloned().collect()))
        .unwrap();
    h.advance(LONG);
    assert!(h.running(&app).len() == 1 && h.running(&app) != before);
    let spec = changed(&replicated("app", 3), |task| {
        task.container.image = "image:2".into()
    });
    h.update(&app, spec).unwrap();
    h.advance(LONG);
    assert_eq!(
        (h.placements(&app).as_str(), h.loads()),
        ("a:3", vec![15_000])
    );
    h.execute(Write::RemoveService(app)).unwrap();
    h.settle();
    assert_eq!((h.loads(), h.store.has_weights()), (vec![0], false));
}

#[test]
fn the_largest_displaced_tasks_are_placed_first() {
    let mut h = Harness::sized(&["a", "b", "c"]);
    let all = [("s1", 300), ("s2", 300), ("large", 800)]
        .map(|(name, weight)| h.start_weighed("a", one(name), weight));
    h.start_weighed("b", one("x"), 650);
    h.start_weighed("c", one("y"), 850);
    h.cut_off("a");
    h.advance(LONG);
    assert_eq!(all.map(|it| h.placements(&it)), ["c:1", "c:1", "b:1"]);
}

#[test]
fn many_hosts_get_no_more_tasks_than_fit() {
    let names = Vec::from_iter((0..300).map(|it| format!("n{it:03}")));
    let mut h = Harness::sized(&Vec::from_iter(names.iter().map(String::as_str)));
    let app = h.start(replicated("app", 0));
    h.set_weight(&app, 700);
    names[..100].iter().for_each(|it| h.set_capacity(it, 500));
    h.update(&app, replicated("app", 400)).unwrap();
    h.settle();
    assert_eq!(h.loads(), [[0; 100], [1_400; 100], [1_400; 100]].concat());
}

#[test]
fn a_forced_update_moves_a_task_only_to_a_clearly_emptier_host() {
    for (on_b, expected) in [(100, "b:1"), (480, "a:1")] {
        let mut h = Harness::sized(&["a", "b"]);
        let app = h.start_weighed("a", one("app"), 200);
        h.start_weighed("a", one("x"), 500);
        h.start_weighed("b", one("y"), on_b);
        h.force(&app);
        assert_eq!(h.placements(&app), expected, "{on_b}");
    }
}

#[test]
fn forced_updates_spread_services_that_have_no_weights() {
    let mut h = Harness::sized(&["a", "b"]);
    let all = ["s1", "s2", "s3", "s4"].map(|name| h.start_weighed("a", one(name), 0));
    all.iter().for_each(|it| h.force(it));
    assert_eq!(
        all.map(|it| h.placements(&it)),
        ["b:1", "b:1", "a:1", "a:1"]
    );
}

#[test]
fn neither_a_forced_update_nor_a_rebalance_leaves_local_data_behind() {
    let bound = changed(&one("bind"), |task| {
        task.container.mounts.push(model::container::Mount {
            kind: model::container::MountKind::Bind(None),
            source: "/srv".into(),
            target: "/srv".into(),
            read_only: false,
            consistency: String::new(),
        });
    });
    for spec in [mounting(&one("volume"), "data", false), bound] {
        let mut h = Harness::sized(&["a", "b"]);
        h.set_volume_claims(false).unwrap();
        let app = h.start_weighed("a", spec, 200);
        h.start_weighed("a", on(&one("x"), "a"), 900);
        h.force(&app);
        assert_eq!(h.placements(&app), "a:1");
        h.execute(Write::Rebalance(vec![])).unwrap();
        h.advance(LONG);
        assert_eq!(h.placements(&app), "a:1");
    }
}

#[test]
fn a_rebalance_evens_out_hosts_across_services_and_a_second_one_moves_nothing() {
    let mut h = Harness::sized(&["a", "b", "c"]);
    for (at, weight) in [400, 200, 200, 100, 100, 100, 100].into_iter().enumerate() {
        h.start_weighed("a", one(&format!("s{at}")), weight);
    }
    h.execute(Write::Rebalance(vec![])).unwrap();
    h.advance(LONG);
    assert_eq!(h.loads(), [400, 400, 400]);
    let tasks = h.store.tasks().len();
    h.execute(Write::Rebalance(vec![])).unwrap();
    h.advance(LONG);
    assert_eq!(h.store.tasks().len(), tasks);
}

#[test]
fn volumes_move_only_on_request_and_only_to_hosts_with_the_memory() {
    let mut h = Harness::sized(&["a", "b", "c"]);
    h.set_volume_claims(true).unwrap();
    for name in ["v1", "v2", "v3"] {
        h.start_weighed("a", mounting(&one(name), name, false), 400);
    }
    h.execute(Write::Rebalance(vec![])).unwrap();
    h.advance(LONG);
    assert_eq!(h.loads(), [1_200, 0, 0]);
    let receivers = |h: &Harness| {
        let moves = crate::suggested_moves(&h.store, &[], h.now);
        String::from_iter(moves.iter().map(|it| it.to.as_str()))
    };
    assert_eq!(receivers(&h), "bc");
    h.set_capacity("b", 410);
    assert_eq!(receivers(&h), "c");
}
