//! Filters, order and explanations.

use super::lab::Fixture;
use crate::{FAILURE_WINDOW, Limits, MAX_FAILURES, next_chance, rebalance};
use model::{Change, DesiredState, TaskState};
use std::time::Duration;
use store::Dirty;

#[test]
fn nodes_are_ranked_by_tasks_of_the_service_then_by_all_tasks() {
    let mut fixture = Fixture::new("a\nb\nc");
    fixture.service("web", "", 1..=4);
    fixture.check("web", "1: a\n2: b\n3: c\n4: a");
    fixture.service("db", "", 1..=2);
    fixture.check("db", "1: b\n2: c");
    fixture.service("job", "constraint=node.id!=c", 1..=3);
    fixture.check("job", "1: a\n2: b\n3: a");
}

#[test]
fn a_host_port_is_assigned_to_one_task_per_node() {
    let mut fixture = Fixture::new("a\nb");
    fixture.service("web", "port=80 port=443", 1..=3);
    let full = "no suitable node (host-mode port already in use on 2 nodes)";
    fixture.check("web", &format!("1: a\n2: b\n3: {full}"));
    fixture.service("other", "port=443", 1..=1);
    fixture.check("other", &format!("1: {full}"));
    fixture.service("free", "port=8080", 1..=2);
    fixture.check("free", "1: a\n2: b");
    let ended = fixture.state("web1", TaskState::Complete);
    fixture.apply(vec![ended]);
    fixture.check("other", "1: a");
    fixture.set_node("a old");
    fixture.service("next", "port=81", 1..=2);
    fixture.check(
        "next",
        "1: b
         2: no suitable node (starling needs an upgrade on 1 node; host-mode port already in use on 1 node)",
    );
    fixture.set_node("a");
    fixture.global("agent", "port=9100");
    fixture.check("agent", "a: a\nb: b");
}

#[test]
fn a_node_below_the_floor_gets_no_task_until_it_has_upgraded() {
    let mut fixture = Fixture::new("a old");
    fixture.service("web", "", 1..=1);
    fixture.check(
        "web",
        "1: no suitable node (starling needs an upgrade on 1 node)",
    );
    fixture.set_node("a");
    fixture.check("web", "1: a");
}

#[test]
fn only_ready_and_active_nodes_take_tasks() {
    let mut fixture = Fixture::new("a drain\nb pause\nc down\nd unknown\ne");
    fixture.service("web", "", 1..=2);
    fixture.check("web", "1: e\n2: e");
}

#[test]
fn reasons_use_dockers_wording_most_frequent_first() {
    let mut fixture = Fixture::new(
        "a drain
         b mem=10
         c mem=100
         d mem=100
         e mem=100 disk=ssd platform=linux/aarch64",
    );
    let spec = "mem=20 constraint=node.labels.disk==ssd platform=linux/amd64";
    fixture.service("web", spec, 1..=1);
    fixture.check(
        "web",
        "1: no suitable node (scheduling constraints not satisfied on 2 nodes; \
         1 node not available for new tasks; insufficient resources on 1 node; unsupported platform on 1 node): \
         needs node.labels.disk==ssd, 20B of memory, linux/amd64",
    );
    assert_eq!(fixture.schedule(), 0, "the same text is not written again");
    fixture.set_node("c mem=100 disk=ssd");
    fixture.check("web", "1: c");
    let task = fixture.store.task(&"web1".into()).expect("task");
    assert_eq!(task.status.message, "scheduler assigned task to node");
    assert_eq!(task.status.error, "");
}

#[test]
fn without_nodes_there_is_no_suitable_node() {
    let mut fixture = Fixture::new("");
    fixture.service("web", "", 1..=1);
    fixture.check("web", "1: no suitable node");
}

#[test]
fn reservations_are_counted_within_a_decision_and_freed_at_the_end() {
    let mut fixture = Fixture::new("a mem=100 cpu=10\nb mem=50 cpu=10");
    fixture.service("web", "mem=40", 1..=4);
    fixture.check(
        "web",
        "1: a
         2: b
         3: a
         4: no suitable node (insufficient resources on 2 nodes): needs 40B of memory",
    );
    fixture.service("cpu", "cpu=6", 1..=2);
    fixture.check("cpu", "1: b\n2: a");
    let stop = Change::SetDesired {
        id: "web2".into(),
        desired: DesiredState::Shutdown,
    };
    fixture.apply(vec![stop]);
    assert_eq!(
        fixture.schedule(),
        0,
        "a task holds its memory until it has stopped"
    );
    let over = fixture.state("web2", TaskState::Shutdown);
    fixture.apply(vec![over]);
    fixture.check("web", "1: a\n2: b\n3: a\n4: b");
}

#[test]
fn max_replicas_bounds_the_tasks_of_a_service_on_a_node() {
    let mut fixture = Fixture::new("a\nb");
    fixture.service("web", "max=1", 1..=3);
    let reason = "no suitable node (max replicas per node limit exceed)";
    fixture.check("web", &format!("1: a\n2: b\n3: {reason}"));
}

#[test]
fn platforms_match_under_either_name_and_empty_is_any() {
    let mut fixture = Fixture::new("a platform=linux/x86_64\nb platform=linux/aarch64");
    for (name, platform, node) in [
        ("one", "linux/amd64", "a"),
        ("two", "linux/arm64", "b"),
        ("three", "linux/x86_64", "a"),
    ] {
        fixture.service(name, &format!("platform={platform}"), 1..=1);
        fixture.check(name, &format!("1: {node}"));
    }
    fixture.service("any", "platform=linux/", 1..=1);
    fixture.check("any", "1: b");
    fixture.service("none", "platform=windows/amd64", 1..=1);
    fixture.check(
        "none",
        "1: no suitable node (unsupported platform on 2 nodes): needs windows/amd64",
    );
}

/// Node `a` is empty, and `web` has failed there often enough to avoid it.
fn failing_on_a() -> Fixture {
    let mut fixture = Fixture::new("a\nb x=y");
    fixture.service("other", "constraint=node.id==b", 1..=3);
    fixture.schedule();
    for attempt in 1..=MAX_FAILURES as u64 {
        match attempt {
            1 => fixture.service("web", "", 1..=1),
            _ => fixture.tasks("web", attempt..=attempt),
        }
        fixture.schedule();
        let id = format!("web{attempt}");
        let task = fixture.store.task(&id.as_str().into()).expect("task");
        assert_eq!(task.node, Some("a".into()));
        let failed = fixture.state(&id, TaskState::Failed);
        fixture.apply(vec![failed]);
    }
    fixture
}

#[test]
fn rebalancing_avoids_nodes_where_the_service_keeps_failing() {
    let mut fixture = failing_on_a();
    fixture.tasks("web", 6..=7);
    fixture.schedule();
    let run = ["web6", "web7"].map(|id| fixture.state(id, TaskState::Running));
    fixture.apply(run.into());
    let moves =
        |fixture: &Fixture| rebalance(&fixture.store, &["web".into()], 1, fixture.now).len();
    assert_eq!(moves(&fixture), 0, "{}", fixture.show("web"));
    let chance = |fixture: &Fixture| {
        let web = fixture.store.service(&"web".into()).expect("service");
        next_chance(&fixture.store, web, fixture.now)
    };
    let end = chance(&fixture).expect("one node is avoided");
    assert!(end > fixture.now && end <= fixture.now + FAILURE_WINDOW);
    fixture.now = end;
    assert_eq!(chance(&fixture), None);
    assert_eq!(moves(&fixture), 1, "{}", fixture.show("web"));
}

#[test]
fn a_failing_node_ranks_last_during_the_failure_window() {
    let mut fixture = failing_on_a();
    fixture.tasks("web", 6..=6);
    fixture.schedule();
    assert!(
        fixture.show("web").ends_with("6: b"),
        "{}",
        fixture.show("web")
    );
    fixture.now = fixture.now + FAILURE_WINDOW + Duration::from_secs(1);
    fixture.tasks("web", 7..=7);
    fixture.schedule();
    assert!(
        fixture.show("web").ends_with("7: a"),
        "{}",
        fixture.show("web")
    );
}

#[test]
fn blocked_tasks_are_retried_only_after_a_relevant_change() {
    let mut fixture = Fixture::new("a drain");
    fixture.service("web", "", 1..=1);
    fixture.service("db", "", 1..=1);
    let decided =
        |fixture: &Fixture, dirty: &Dirty| fixture.decide(dirty, Limits::default()).changes.len();
    assert_eq!(decided(&fixture, &Dirty::default()), 0);
    let mut dirty = Dirty::default();
    dirty.services.insert("web".into());
    assert_eq!(decided(&fixture, &dirty), 1);
    let mut dirty = Dirty::default();
    dirty.nodes.insert("a".into());
    assert_eq!(decided(&fixture, &dirty), 2);
    let room = Dirty {
        room: true,
        ..Dirty::default()
    };
    assert_eq!(decided(&fixture, &room), 2);
}

#[test]
fn a_full_decision_reports_postponed_services() {
    let mut fixture = Fixture::new("a");
    fixture.service("db", "", 1..=2);
    fixture.service("job", "", 1..=2);
    fixture.service("web", "", 1..=2);
    let limits = Limits {
        changes_per_decision: 3,
    };
    let decision = fixture.decide(&Dirty::everything(), limits);
    assert_eq!(decision.changes.len(), 3);
    assert_eq!(decision.postponed, ["job".into(), "web".into()]);
}

#[test]
fn cpus_are_counted_across_the_services_of_one_decision() {
    let mut fixture = Fixture::new("a cpu=13 mem=1");
    fixture.service("db", "cpu=3", 1..=3);
    fixture.service("web", "cpu=2 mem=1", 1..=1);
    fixture.service("worker", "cpu=1", 1..=3);
    let needs = "no suitable node (insufficient resources on 1 node): needs 0.000000001 CPUs";
    fixture.check("worker", &format!("1: a\n2: a\n3: {needs}"));
}

#[test]
fn a_reason_names_only_what_lacks_in_readable_units_and_is_bounded() {
    let long = format!("constraint=node.id=={}", "x".repeat(400));
    for (spec, end) in [
        ("cpu=1000000000 mem=1", ": needs 1 CPU"),
        ("mem=1572864", ": needs 1.5MiB of memory"),
        ("mem=2251799813685248", ": needs 2048TiB of memory"),
        (&long, "xx…"),
    ] {
        let mut fixture = Fixture::new("a mem=1");
        fixture.service("web", spec, 1..=1);
        fixture.schedule();
        assert!(
            fixture.show("web").ends_with(end),
            "{}",
            fixture.show("web")
        );
    }
}

#[test]
fn a_count_of_zero_and_a_port_that_is_chosen_later_exclude_no_node() {
    let mut fixture = Fixture::new("a");
    fixture.service("gpu", "gpu=1 port=0", 1..=1);
    fixture.service("web", "gpu=0 port=0", 1..=2);
    fixture.check("web", "1: a\n2: a");
}

#[test]
fn a_decision_that_is_exactly_full_postpones_nothing() {
    let mut fixture = Fixture::new("a");
    fixture.service("web", "", 1..=2);
    let decision = fixture.decide(
        &Dirty::everything(),
        Limits {
            changes_per_decision: 2,
        },
    );
    assert_eq!((decision.changes.len(), decision.postponed.len()), (2, 0));
}
