//! A node whose disk is nearly full keeps its tasks and gets no new ones.

use super::claims::{db, harness_with_db, on};
use super::*;
use model::node::Availability;

const LONG: Duration = Duration::from_secs(20);

impl Harness {
    pub(super) fn fill_disk(&mut self, node: &str) {
        self.report_disk(node, true);
        self.settle();
    }

    fn report_disk(&mut self, node: &str, is_nearly_full: bool) {
        self.step(Input::Disk {
            node: node.into(),
            session: self.agents[node].session.unwrap(),
            is_nearly_full,
        });
    }

    fn is_full(&self, node: &str) -> bool {
        self.store.node(&node.into()).unwrap().disk_nearly_full()
    }
}

#[test]
fn new_tasks_avoid_a_full_disk_until_it_has_space() {
    let mut harness = Harness::new(&["a", "b"]);
    let old = harness.start(replicated("old", 2));
    harness.fill_disk("a");
    let web = harness.start(replicated("web", 4));
    let bound = harness.start(on(&replicated("bound", 1), "a"));
    assert_eq!(harness.placements(&old), "a:1 b:1");
    assert_eq!(harness.placements(&web), "b:4");
    let reason = harness.reason(&bound);
    assert!(reason.contains("disk nearly full on 1 node"), "{reason}");
    harness.report_disk("a", false);
    harness.settle();
    assert_eq!(harness.placements(&bound), "a:1");
}

#[test]
fn no_task_is_stopped_for_a_replacement_that_a_full_disk_refuses() {
    for is_restart in [false, true] {
        let mut harness = Harness::new(&["a"]);
        let spec = replicated("web", 1);
        let id = harness.start(spec.clone());
        let old = harness.running(&id);
        harness.fill_disk("a");
        let answer = match is_restart {
            true => harness.execute(Write::RestartTasks(old.iter().cloned().collect())),
            false => harness.update(&id, changed(&spec, |task| task.force_update = 1)),
        };
        answer.unwrap();
        harness.advance(LONG);
        assert_eq!(harness.running(&id), old, "{is_restart}");
        assert!(harness.reason(&id).contains("disk nearly full"));
        harness.report_disk("a", false);
        harness.advance(LONG);
        let new = harness.running(&id);
        assert!(new.len() == 1 && new != old, "{is_restart}");
    }
}

#[test]
fn a_full_disk_does_not_hold_up_the_update_of_a_global_service() {
    let mut harness = Harness::new(&["a", "b", "c"]);
    let spec = spec("each", Mode::Global);
    let id = harness.start(spec.clone());
    let old = harness.running(&id);
    harness.fill_disk("a");
    let spec = changed(&spec, |task| task.force_update = 1);
    harness.update(&id, spec).unwrap();
    for (is_full, kept) in [(true, 1), (false, 0)] {
        harness.report_disk("a", is_full);
        harness.advance(3 * LONG);
        let now = harness.running(&id);
        let still = now.iter().filter(|task| old.contains(*task)).count();
        assert_eq!((now.len(), still), (3, kept));
    }
}

#[test]
fn a_stopped_task_starts_beside_its_data_although_the_disk_is_nearly_full() {
    let (mut harness, id) = harness_with_db();
    harness.evict("a");
    assert_eq!(harness.placements(&id), "");
    harness.fill_disk("a");
    harness.set_availability("a", Availability::Active);
    assert_eq!(harness.placements(&id), "a:1");
}

#[test]
fn a_task_with_a_claim_names_the_full_disk_first() {
    let (mut harness, id) = harness_with_db();
    let old = harness.running(&id);
    harness.fill_disk("a");
    let spec = changed(&db(1), |task| task.force_update = 1);
    harness.update(&id, spec).unwrap();
    harness.advance(LONG);
    assert_eq!(harness.running(&id), old);
    let reason = harness.reason(&id);
    assert!(reason.starts_with("disk nearly full on host-a"), "{reason}");
}

#[test]
fn a_full_disk_is_recorded_from_a_report_or_a_description() {
    let mut harness = Harness::new(&["a", "b"]);
    harness.report_disk("a", true);
    harness.step(Input::SessionOpened {
        node: "b".into(),
        session: SessionId(1000),
        description: NodeDescription {
            disk_nearly_full: true,
            ..description("b")
        },
        addr: harness.addr.into(),
        absence_limit: None,
        presence_port: None,
        held: None,
    });
    harness.settle();
    assert!(harness.is_full("a") && harness.is_full("b"));
}

#[test]
fn routes_are_recorded_only_when_all_managers_know_of_such() {
    let mut harness = Harness::new(&["a"]);
    let routes = vec!["10.0.1.0/24".parse().unwrap()];
    harness.step(Input::SessionOpened {
        node: "a".into(),
        session: SessionId(1000),
        description: NodeDescription {
            disk_nearly_full: true,
            routes: routes.clone(),
            ..description("a")
        },
        addr: harness.addr.into(),
        absence_limit: None,
        presence_port: None,
        held: None,
    });
    harness.settle();
    assert!(harness.is_full("a"));
    assert!(harness.store.node(&"a".into()).unwrap().routes().is_empty());
    let format = model::Feature::HostRoutes.format();
    harness.write(vec![Change::RaiseFormat { format }]);
    harness.settle();
    assert_eq!(harness.store.node(&"a".into()).unwrap().routes(), routes);
}

#[test]
fn the_last_report_counts_although_an_earlier_one_is_in_flight() {
    let mut harness = Harness::new(&["a"]);
    harness.report_disk("a", true);
    harness.report_disk("a", false);
    harness.settle();
    assert!(!harness.is_full("a"));
}
