//! Which tasks a rebalance moves, and where to.

use super::lab::{Fixture, task_spec};
use crate::rebalance;
use model::service::{UpdateState, UpdateStatus};
use model::task::ReplaceReason;
use model::{Change, DesiredState, TaskState};

/// Each service has `tasks` tasks that run on `a`, and then the other nodes become active.
fn crowded(others: &str, services: &[(&str, &str)], tasks: u64) -> Fixture {
    let paused: String = others
        .lines()
        .map(|line| format!("\n{line} pause"))
        .collect();
    let mut f = Fixture::with_claims(&format!("a cpu=99 mem=99 gpu=1,2,3,4,5,6 zone=x{paused}"));
    for (name, spec) in services {
        f.service(name, spec, 1..=tasks);
        f.schedule();
        (1..=tasks).for_each(|slot| f.set_state(&format!("{name}{slot}"), TaskState::Running));
    }
    others.lines().for_each(|line| f.set_node(line));
    f
}

/// The nodes that the tasks of all services would move to.
fn targets(f: &Fixture, limit: usize) -> String {
    let services = Vec::from_iter(f.store.services().map(|it| it.id.clone()));
    let moves = rebalance(&f.store, &services, limit, f.now);
    moves.iter().map(|(_, _, to)| to.as_str()).collect()
}

#[test]
fn a_node_gets_only_what_it_has_room_for() {
    for (spec, others, expected) in [
        ("", "b\nc", "bcbc"),
        ("cpu=3", "b cpu=8", "bb"),
        ("mem=3", "b mem=8", "bb"),
        ("gpu=1", "b gpu=x,y", "b"),
        ("prefer=node.labels.zone", "b zone=x\nc zone=y", "cccb"),
        ("prefer=node.labels.zone", "b zone=y\nc zone=y", "bcb"),
        ("writes=data#", "b", ""),
    ] {
        assert_eq!(
            targets(&crowded(others, &[("web", spec)], 6), 9),
            expected,
            "{spec}"
        );
    }
}

#[test]
fn moves_of_several_services_share_the_limit_and_the_empty_nodes() {
    let f = crowded("b\nc", &[("db", ""), ("web", "")], 2);
    assert_eq!([1, 2].map(|limit| targets(&f, limit)), ["b", "bc"]);
    assert_eq!(targets(&crowded("b", &[("web", "")], 6), 2), "bb");
}

fn pause_update(f: &mut Fixture) {
    let service = f.store.services().next().unwrap().clone();
    let status = UpdateStatus {
        state: UpdateState::Paused,
        started_at: None,
        completed_at: None,
        message: String::new(),
        reason: None,
        total_slots: 2,
        failures: 1,
        replaced_at: None,
        progressed_at: None,
    };
    f.apply(vec![Change::SetUpdateStatus {
        id: service.id.clone(),
        if_spec_version: service.spec_version,
        status: Some(status),
    }]);
}

#[test]
fn only_running_tasks_of_settled_services_move_from_nodes_that_suit_them() {
    let reasons: [fn(&mut Fixture); 6] = [
        pause_update,
        |f| f.set_node("a pause zone=x"),
        |f| f.set_node("a zone=y"),
        |f| f.desire("web1", DesiredState::Shutdown),
        |f| f.set_state("web1", TaskState::Failed),
        |f| {
            f.update("web", |spec| {
                (spec.task, spec.update_canary) = (task_spec("").into(), 1)
            })
        },
    ];
    for reason in reasons {
        let mut f = crowded("b zone=x", &[("web", "constraint=node.labels.zone==x")], 2);
        assert_eq!(targets(&f, 9), "b");
        reason(&mut f);
        assert_eq!(targets(&f, 9), "");
    }
}

#[test]
fn the_newest_task_that_still_runs_moves_and_a_marked_one_counts_where_it_will_go() {
    let mut f = crowded("b", &[("web", "")], 6);
    let moved = |f: &Fixture| {
        Vec::from_iter(
            rebalance(&f.store, &["web".into()], 9, f.now)
                .into_iter()
                .map(|it| it.0.to_string()),
        )
    };
    let mark = |id: &str| Change::SetReplace {
        id: id.into(),
        reason: Some(ReplaceReason::Rebalance),
    };
    f.apply(vec![mark("web5"), mark("web1")]);
    f.desire("web6", DesiredState::Shutdown);
    f.desire("web1", DesiredState::Shutdown);
    assert_eq!(moved(&f), ["web4"]);
}

#[test]
fn a_move_between_zones_leaves_the_fullest_rack_for_the_emptiest() {
    let mut f = Fixture::new("a zone=x rack=1\nb zone=x rack=2\nc zone=x rack=2");
    f.service("web", "", 1..=7);
    f.schedule();
    (1..=7).for_each(|slot| f.set_state(&format!("web{slot}"), TaskState::Running));
    let joined = ["d zone=y rack=1", "e zone=y rack=1", "f zone=y rack=2"];
    f.apply(
        joined
            .map(|line| Change::CreateNode(Box::new(super::lab::node(line))))
            .into(),
    );
    f.update("web", |spec| {
        spec.task = task_spec("prefer=node.labels.zone prefer=node.labels.rack").into()
    });
    let moves = rebalance(&f.store, &["web".into()], 2, f.now);
    assert_eq!((moves[0].1.as_str(), targets(&f, 2).as_str()), ("c", "df"));
}
