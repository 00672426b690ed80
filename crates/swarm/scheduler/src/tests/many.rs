//! Cached rankings for services on many nodes, and cached explanations.

use super::lab::{Fixture, node};
use crate::{Context, Limits, Scheduler};
use model::{Change, TaskState};
use std::time::Duration;
use store::Dirty;

const NODES: usize = 100;

fn cluster() -> Fixture {
    let line = |n: usize| format!("n{n:03} mem=100 zone={} disk={}", n % 3, n % 2);
    Fixture::new(&(0..NODES).map(line).collect::<Vec<_>>().join("\n"))
}

/// Checks that the cached and the fresh scheduler agree, and applies the decision.
#[track_caller]
fn step(fixture: &mut Fixture, scheduler: &mut Scheduler) -> usize {
    let changes = fixture.decide_with(scheduler);
    assert_eq!(changes, fixture.decide_with(&mut Scheduler::default()));
    // Repeating the decision without applying it gives the same result.
    assert_eq!(changes, fixture.decide_with(scheduler));
    let count = changes.len();
    fixture.apply(changes);
    count
}

fn end(fixture: &mut Fixture, task: &str, state: TaskState) {
    let change = fixture.state(task, state);
    fixture.apply(vec![change]);
}

fn spread_and_follow(spec: &str) {
    let mut fixture = cluster();
    let mut scheduler = Scheduler::default();
    fixture.service("few", "mem=10", 1..=20);
    fixture.service("web", spec, 1..=80);
    assert_eq!(step(&mut fixture, &mut scheduler), 100);
    assert_eq!(
        scheduler.memory.ranking_cache.len(),
        0,
        "the ranking is not cached yet"
    );
    fixture.tasks("web", 81..=90);
    assert_eq!(step(&mut fixture, &mut scheduler), 10);
    assert_eq!(
        scheduler.memory.ranking_cache.len(),
        1,
        "the ranking is cached"
    );
    for pass in 0..12u64 {
        let first = 91 + pass * 4;
        fixture.tasks("web", first..=first + 3);
        match pass % 6 {
            0 => fixture.set_node(&format!("n{:03} mem=100 zone=0 disk=0 down", pass)),
            1 => end(
                &mut fixture,
                &format!("web{}", first - 30),
                TaskState::Complete,
            ),
            2 => fixture.tasks("few", 21 + pass..=22 + pass),
            3 => fixture.set_node(&format!("n{:03} mem=100 zone=1 disk=1", 50 + pass)),
            4 => fixture.apply(vec![Change::CreateNode(Box::new(node(&format!(
                "m{pass} mem=100 zone=2 disk=0"
            ))))]),
            _ => {
                // Five failures on one node, the last of which is the newest.
                let nodes: Vec<_> = fixture.store.nodes().map(|n| n.id.clone()).collect();
                let fails = |id: &&model::NodeId| {
                    let tasks = fixture.store.tasks_on_node(id);
                    tasks.filter(|t| t.may_run() && t.slot > 0).count() > 0
                };
                let id = nodes
                    .iter()
                    .find(fails)
                    .expect("a node with a task")
                    .clone();
                let tasks = fixture.store.tasks_on_node(&id).filter(|t| t.may_run());
                let ids: Vec<_> = tasks.map(|t| t.id.to_string()).collect();
                for id in ids {
                    end(&mut fixture, &id, TaskState::Failed);
                }
                fixture.now = fixture.now + Duration::from_secs(200);
            }
        }
        step(&mut fixture, &mut scheduler);
        assert_eq!(scheduler.memory.ranking_cache.len(), 1);
    }
}

#[test]
fn the_ranking_of_a_service_on_many_nodes_is_cached() {
    spread_and_follow("mem=5 constraint=node.labels.disk!=none");
}

#[test]
fn the_ranking_of_a_service_with_preferences_is_cached() {
    spread_and_follow("mem=5 prefer=node.labels.zone prefer=node.labels.disk");
}

#[test]
fn the_ranking_of_a_service_that_fills_the_nodes_is_cached() {
    spread_and_follow("mem=45 max=2");
}

#[test]
fn the_ranking_of_a_service_on_few_nodes_is_not_cached() {
    let mut fixture = cluster();
    let mut scheduler = Scheduler::default();
    fixture.service("web", "", 1..=60);
    for first in [61, 63] {
        step(&mut fixture, &mut scheduler);
        fixture.tasks("web", first..=first + 1);
    }
    // The service is now on 62 nodes.
    step(&mut fixture, &mut scheduler);
    assert_eq!(scheduler.memory.ranking_cache.len(), 0);
}

#[test]
fn explanations_are_cached_until_a_node_changes() {
    let mut fixture = cluster();
    let mut scheduler = Scheduler::default();
    fixture.service("web", "mem=101", 1..=2);
    fixture.service("max", "mem=100 max=1", 1..=1);
    let reason = "no suitable node (insufficient resources on 100 nodes): needs 101B of memory";
    let decide = |fixture: &Fixture, scheduler: &mut Scheduler| {
        let limits = Limits::default();
        let mut ctx = Context {
            now: fixture.now,
            limits: &limits,
        };
        scheduler
            .reconcile(&mut ctx, &fixture.store, &Dirty::everything())
            .changes
    };
    assert_eq!(step(&mut fixture, &mut scheduler), 3);
    assert!(fixture.show("web").contains(reason));
    // The tasks already have this explanation.
    assert_eq!(decide(&fixture, &mut scheduler), []);
    fixture.tasks("web", 3..=3);
    assert_eq!(
        step(&mut fixture, &mut scheduler),
        1,
        "the new task gets the same explanation"
    );
    // The other service is on the first node.
    fixture.set_node("n050 mem=101");
    let count = step(&mut fixture, &mut scheduler);
    assert_eq!(count, 1, "one task is placed, the others are unchanged");
    assert!(fixture.show("web").starts_with("1: n050\n"));
    end(&mut fixture, "web1", TaskState::Complete);
    assert_eq!(step(&mut fixture, &mut scheduler), 1);
    assert!(fixture.show("web").contains("2: n050\n"));
}
