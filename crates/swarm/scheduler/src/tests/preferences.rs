//! Spread preferences, generic resources, tasks that are bound to a node, and moves.

use super::lab::Fixture;
use crate::rebalance;
use model::service::{RevisionCause, ServiceSpec};
use model::task::{ReplaceReason, TaskSpec};
use model::{Change, DesiredState, TaskState};
use std::sync::Arc;

#[test]
fn a_preference_evens_out_its_branches_before_nodes() {
    let mut fixture = Fixture::new("a zone=east\nb zone=east\nc zone=east\nd zone=west\ne");
    fixture.service("web", "prefer=node.labels.zone", 1..=6);
    fixture.check("web", "1: a\n2: d\n3: e\n4: b\n5: d\n6: e");
}

#[test]
fn preference_levels_are_balanced_outermost_first() {
    let mut fixture = Fixture::new(
        "a engine.dc=one rack=1
         b engine.dc=one rack=2
         c engine.dc=two rack=1
         d engine.dc=two rack=1",
    );
    let spec = "prefer=engine.labels.dc prefer=node.labels.rack";
    fixture.service("web", spec, 1..=8);
    fixture.check("web", "1: a\n2: c\n3: b\n4: d\n5: a\n6: c\n7: b\n8: d");
}

#[test]
fn a_branch_without_room_is_left_out() {
    let mut fixture = Fixture::new("a zone=east mem=10\nb zone=west mem=100");
    fixture.service("web", "mem=10 prefer=node.labels.zone", 1..=4);
    fixture.check("web", "1: a\n2: b\n3: b\n4: b");
}

#[test]
fn preferences_other_than_labels_are_ignored() {
    let mut fixture = Fixture::new("a zone=east\nb zone=east\nc zone=west");
    let spec = "prefer=node.hostname prefer=node.labels. prefer=Node.Labels.zone";
    fixture.service("web", spec, 1..=3);
    fixture.check("web", "1: a\n2: c\n3: b");
}

#[test]
fn generic_resources_are_claimed_by_name_or_number() {
    let mut fixture = Fixture::new("a gpu=g1,g2\nb fpga=3\nc gpu=g3 fpga=1");
    fixture.service("train", "gpu=1", 1..=4);
    let reason = "no suitable node (insufficient resources on 3 nodes): needs gpu=1";
    fixture.check("train", &format!("1: a g1\n2: c g3\n3: a g2\n4: {reason}"));
    fixture.service("code", "fpga=2", 1..=2);
    let reason = reason.replace("gpu=1", "fpga=2");
    fixture.check("code", &format!("1: b 2\n2: {reason}"));
    let over = fixture.state("train1", TaskState::Failed);
    fixture.apply(vec![over]);
    fixture.schedule();
    assert!(fixture.show("train").ends_with("4: a g1"));
}

#[test]
fn privileged_tasks_need_a_node_that_allows_them() {
    let mut fixture = Fixture::new("a\nb trusting");
    fixture.service("web", "privileged=1", 1..=2);
    fixture.check("web", "1: b\n2: b");
    fixture.set_node("b");
    fixture.service("db", "privileged=1", 1..=1);
    let reason = "devices and privileges not allowed on 2 nodes";
    fixture.check("db", &format!("1: no suitable node ({reason})"));
}

#[test]
fn a_bound_task_is_checked_on_its_node_only() {
    let mut fixture =
        Fixture::new("a mem=100\nb mem=10\nc mem=100 drain\nd mem=100 disk=hdd\ne mem=100");
    fixture.set_node("e mem=100");
    fixture.global("agent", "mem=50 max=1 constraint=node.labels.disk!=hdd");
    fixture.check(
        "agent",
        "a: a
         b: insufficient resources on 1 node: needs 50B of memory
         c: 1 node not available for new tasks
         d: scheduling constraints not satisfied on 1 node: needs node.labels.disk!=hdd
         e: e",
    );
    assert_eq!(fixture.schedule(), 0);
    fixture.set_node("d mem=100");
    fixture.schedule();
    assert!(fixture.show("agent").contains("d: d"));
}

#[test]
fn constraints_select_nodes_by_id_and_hostname() {
    let mut fixture = Fixture::new("a host=Alpha\nb host=beta\nc host=beta");
    fixture.service("one", "constraint=node.hostname==ALPHA", 1..=2);
    fixture.check("one", "1: a\n2: a");
    fixture.service("two", "constraint=node.hostname==beta", 1..=3);
    fixture.check("two", "1: b\n2: c\n3: b");
    fixture.service(
        "three",
        "constraint=node.id==C constraint=node.hostname==beta",
        1..=1,
    );
    fixture.check("three", "1: c");
    fixture.service("four", "constraint=node.hostname!=beta", 1..=1);
    fixture.check("four", "1: a");
    fixture.service("five", "constraint=node.id==a constraint=node.id==b", 1..=1);
    let reason = "scheduling constraints not satisfied on 3 nodes";
    let needs = "needs node.id==a, node.id==b";
    fixture.check("five", &format!("1: no suitable node ({reason}): {needs}"));
}

/// Marks all assigned tasks as running.
fn run_all(fixture: &mut Fixture) {
    let assigned = fixture
        .store
        .tasks()
        .filter(|t| t.status.state == TaskState::Assigned);
    let ids: Vec<String> = assigned.map(|t| t.id.to_string()).collect();
    let changes = ids.iter().map(|id| fixture.state(id, TaskState::Running));
    let changes = changes.collect();
    fixture.apply(changes);
}

/// Starts the service on the nodes `before`, changes them to `after`, and checks the moves, given as `task: from to`.
#[track_caller]
fn check_moves(before: &str, spec: &str, tasks: u64, after: &[&str], expected: &str) {
    let mut fixture = Fixture::new(before);
    fixture.service("web", spec, 1..=tasks);
    fixture.schedule();
    run_all(&mut fixture);
    after.iter().for_each(|line| fixture.set_node(line));
    assert_eq!(moves(&fixture, 100), expected, "{before} {spec}");
}

fn moves(fixture: &Fixture, limit: usize) -> String {
    let moves = rebalance(&fixture.store, &["web".into()], limit, fixture.now);
    let lines = moves
        .iter()
        .map(|(task, from, to)| format!("{task}: {from} {to}"));
    lines.collect::<Vec<_>>().join("\n")
}

#[test]
fn rebalancing_moves_as_few_tasks_as_possible() {
    check_moves("a\nb drain", "", 4, &["b"], "web4: a b\nweb3: a b");
    check_moves("a\nb drain", "", 3, &["b"], "web3: a b");
    check_moves("a\nb", "", 3, &[], "");
    check_moves("a\nb drain\nc drain", "", 2, &["b", "c"], "web2: a b");
    check_moves("a\nb drain", "", 4, &[], "");
    check_moves(
        "a mem=90\nb mem=30 drain",
        "mem=30",
        3,
        &["b mem=30"],
        "web3: a b",
    );
    check_moves("a mem=90\nb mem=20 drain", "mem=30", 3, &["b mem=20"], "");
    check_moves("a\nb drain", "constraint=node.id==a", 4, &["b"], "");
    check_moves("a\nb drain", "", 4, &["a pause", "b"], "");
    let zones = "a zone=x\nb zone=x\nc zone=y drain";
    let spec = "prefer=node.labels.zone";
    check_moves(zones, spec, 4, &["c zone=y"], "web4: b c\nweb3: a c");
    check_moves(zones, "", 4, &["c zone=y"], "web4: b c");
}

#[test]
fn a_task_that_is_already_moving_is_not_moved_again() {
    let mut fixture = Fixture::new("a\nb drain");
    fixture.service("web", "", 1..=4);
    fixture.schedule();
    run_all(&mut fixture);
    fixture.set_node("b");
    assert_eq!(moves(&fixture, 1), "web4: a b");
    fixture.apply(vec![Change::SetReplace {
        id: "web4".into(),
        reason: Some(ReplaceReason::Rebalance),
    }]);
    assert_eq!(moves(&fixture, 9), "web3: a b");
    fixture.apply(vec![Change::SetReplace {
        id: "web3".into(),
        reason: Some(ReplaceReason::Rebalance),
    }]);
    assert_eq!(moves(&fixture, 9), "");
    // The replacement of a marked task is placed on the move's destination, with either update order.
    fixture.tasks("web", 5..=5);
    fixture.schedule();
    assert!(
        fixture.show("web").ends_with("5: b"),
        "{}",
        fixture.show("web")
    );
}

#[test]
fn max_replicas_counts_tasks_of_all_spec_versions() {
    let mut fixture = Fixture::new("a\nb");
    fixture.service("web", "max=1", 1..=1);
    let service = fixture
        .store
        .service(&"web".into())
        .expect("service")
        .clone();
    let spec = ServiceSpec {
        task: Arc::new(TaskSpec {
            force_update: 1,
            ..TaskSpec::clone(&service.spec.task)
        }),
        ..ServiceSpec::clone(&service.spec)
    };
    fixture.apply(vec![Change::UpdateService {
        id: "web".into(),
        if_version: service.meta.version,
        spec: Arc::new(spec),
        cause: RevisionCause::Update,
        status: None,
    }]);
    fixture.tasks("web", 2..=3);
    let reason = "no suitable node (max replicas per node limit exceed)";
    fixture.check("web", &format!("1: a\n2: b\n3: {reason}"));
    let stop = Change::SetDesired {
        id: "web1".into(),
        desired: DesiredState::Shutdown,
    };
    fixture.apply(vec![stop]);
    fixture.check("web", "1: a\n2: b\n3: a");
}
