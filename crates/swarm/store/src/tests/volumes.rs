//! Claims of volumes, their moves, and the copies that nodes report.

use crate::since;
use crate::testing::*;
use model::backup::RecoveryChange;
use model::container::{Mount, MountKind};
use model::volume::copies::{Copies, VolumeCopy};
use model::volume::moves::{MoveChange, Pass, Phase, Progress, Undone};
use model::{
    Availability, Change, Claim, ClaimState, ClusterSpec, DesiredState, NodeState, TaskState,
};
use std::sync::Arc;

/// The service `s` mounts the volume `data`.
fn fixture(format: u32, is_restored: bool) -> Fixture {
    let mut spec = spec("web");
    let task = Arc::make_mut(&mut Arc::make_mut(&mut spec).task);
    task.container.mounts.push(Mount {
        kind: MountKind::Volume(None),
        source: "data".into(),
        target: "/data".into(),
        read_only: false,
        consistency: String::new(),
    });
    Fixture::with(spec).in_cluster(format, is_restored)
}

/// `data` is claimed on `n1`, with the mark `m`.
pub(super) fn claimed() -> Fixture {
    let mut f = fixture(since::COPIES, false);
    f.must_apply([claim("data", "n1", "m", ClaimState::Marked)]);
    f
}

pub(super) fn claim(volume: &str, on: &str, mark: &str, state: ClaimState) -> Change {
    Change::CreateClaim(Box::new(Claim::with_mark(
        volume.into(),
        mark.into(),
        "web",
        &node(on),
        state,
    )))
}

pub(super) fn give_up(volume: &str) -> [Change; 1] {
    [Change::RemoveClaim {
        volume: volume.into(),
    }]
}

fn turn_off(f: &Fixture) -> [Change; 1] {
    let if_version = f.store.cluster().unwrap().meta.version;
    [Change::UpdateCluster {
        if_version,
        spec: ClusterSpec::default(),
        worker_token: None,
        manager_token: None,
    }]
}

pub(super) fn data(f: &Fixture) -> &Claim {
    f.store.claim("data").expect("a claim")
}

pub(super) fn begin(volumes: &[&str], receiver: &str) -> [Change; 1] {
    let volumes = volumes.iter().map(|&it| it.into()).collect();
    [Change::Move(MoveChange::Begin {
        id: "move".into(),
        volumes,
        receiver: receiver.into(),
    })]
}

pub(super) fn enter(phase: Phase) -> [Change; 1] {
    [Change::Move(MoveChange::Enter {
        id: "move".into(),
        phase,
        error: String::new(),
    })]
}

fn progress(id: &str, pass: Pass, bytes: u64, copied: bool) -> [Change; 1] {
    let progress = Progress {
        bytes,
        ..Progress::default()
    };
    [Change::Move(MoveChange::Progress {
        id: id.into(),
        volume: "data".into(),
        pass,
        progress,
        copied,
    })]
}

fn copy(name: &str, mark: &str, follows: &[&str], is_settled: bool) -> VolumeCopy {
    VolumeCopy {
        name: name.into(),
        volume: name.trim_end_matches(".retired").into(),
        mark: mark.into(),
        follows: follows.iter().map(|&it| it.into()).collect(),
        usage: None,
        is_settled,
    }
}

fn report(node: &str, list: &[VolumeCopy]) -> [Change; 1] {
    [Change::SetNodeCopies {
        id: node.into(),
        copies: Copies {
            is_reported: true,
            list: list.into(),
            named: None,
        },
    }]
}

fn copies(f: &Fixture, volume: &str) -> Vec<VolumeCopy> {
    Vec::from_iter(
        f.store
            .copies_of(volume)
            .into_iter()
            .map(|(_, copy)| copy.clone()),
    )
}

#[test]
fn a_volume_has_one_claim_which_only_its_own_task_marks() {
    let mut f = fixture(since::COPIES, false);
    let mark = |task: &str| {
        [Change::MarkClaim {
            volume: "data".into(),
            mark: task.into(),
        }]
    };
    f.assert_refused(mark("m"), "claim of volume data not found");
    f.assert_refused(
        [claim("data", "x", "m", ClaimState::New)],
        "node x not found",
    );
    f.must_apply([claim("data", "n1", "m", ClaimState::New)]);
    f.assert_refused(
        [claim("data", "n2", "o", ClaimState::New)],
        "already exists",
    );
    f.assert_refused(begin(&["data"], "n2"), "has not been created");
    f.assert_refused(mark("o"), "has since been given up");
    f.must_apply(mark("m"));
    assert_eq!(data(&f).state, ClaimState::Marked);
    assert!(f.store.claims_are_on());
    f.must_apply(turn_off(&f));
    assert_eq!(
        (f.store.claims().len(), f.store.claims_are_on()),
        (0, false)
    );
    f.assert_refused([claim("data", "n1", "m", ClaimState::New)], "turned off");
}

#[test]
fn a_claim_ties_tasks_to_its_node_and_stays_while_one_is_meant_to_run_there() {
    let mut f = claimed();
    f.pending("t");
    f.assert_refused([assign("t", "n2")], "has its claimed volume");
    assert!(f.store.claims_held_by(f.task("t")).is_empty());
    f.must_apply([
        assign("t", "n1"),
        claim("other", "n1", "o", ClaimState::Marked),
    ]);
    assert_eq!(
        f.store.claims_held_by(f.task("t")),
        [f.store.claim("data").unwrap()]
    );
    let users = |f: &Fixture, volume| f.store.tasks_using(f.store.claim(volume).unwrap()).count();
    assert_eq!((users(&f, "data"), users(&f, "other")), (1, 0));
    f.must_apply(give_up("other"));
    let why = "service web has a task with volume data on host-n1";
    f.assert_refused(give_up("data"), why);
    assert!(
        f.store
            .why_claim_must_stay(data(&f))
            .unwrap()
            .starts_with(why)
    );

    let endings: [fn(&mut Fixture); 3] = [
        |f| f.must_apply([set_desired("t", DesiredState::Shutdown)]),
        |f| f.must_apply([set_state("t", TaskState::Failed)]),
        |f| f.change_node("n1", Availability::Active, NodeState::Down),
    ];
    for end in endings {
        let mut f = Fixture {
            store: f.store.clone(),
            last: Default::default(),
        };
        end(&mut f);
        f.must_apply(give_up("data"));
    }
}

#[test]
fn a_move_has_one_source_and_another_receiver_and_keeps_the_claim() {
    let mut f = claimed();
    f.must_apply([
        Change::CreateNode(Box::new(node("n3"))),
        claim("other", "n3", "o", ClaimState::Marked),
    ]);
    f.assert_refused(begin(&["data"], "x"), "node x not found");
    f.assert_refused(
        begin(&["data"], "n1"),
        "one source and another host as its receiver",
    );
    f.assert_refused(
        begin(&["data", "other"], "n2"),
        "one source and another host as its receiver",
    );
    f.assert_refused(enter(Phase::Copying), "no longer exists");
    f.must_apply(begin(&["data"], "n2"));
    f.assert_refused(begin(&["data"], "n3"), "already being moved");
    f.assert_refused(give_up("data"), "is being moved to host-n2");
    f.assert_refused(turn_off(&f), "is being moved to host-n2");
}

#[test]
fn a_claim_changes_nodes_only_after_a_last_copy_without_a_writer() {
    let mut f = claimed();
    let too_early = "cannot enter that phase";
    f.running("t", "n1");
    f.must_apply(begin(&["data"], "n2"));
    f.assert_refused(enter(Phase::Stopping), too_early);
    f.must_apply(enter(Phase::Copying));
    assert!(f.dirty().claims);
    f.assert_refused(enter(Phase::Stopping), too_early);
    f.assert_refused(progress("other", Pass::First, 1, false), "not in that pass");
    f.assert_refused(progress("move", Pass::Last, 1, false), "not in that pass");
    f.must_apply(progress("move", Pass::First, 1, false));
    assert!(
        f.dirty().moves && !f.dirty().claims,
        "progress wakes no other loop"
    );
    f.assert_refused(
        progress("move", Pass::First, 1, false),
        "has not progressed",
    );
    f.must_apply(progress("move", Pass::First, 1, true));
    f.assert_refused(progress("move", Pass::First, 2, false), "not in that pass");

    f.must_apply(enter(Phase::Stopping));
    assert_eq!(data(&f).moving().unwrap().stopped_at, Some(f.store.time()));
    f.assert_refused(enter(Phase::Finishing), too_early);
    f.must_apply([set_state("t", TaskState::Shutdown)]);
    f.pending("next");
    f.assert_refused([assign("next", "n1")], "paused for a move");
    f.must_apply(enter(Phase::Finishing));
    f.assert_refused(enter(Phase::Starting), too_early);
    f.must_apply(progress("move", Pass::Last, 1, true));

    f.must_apply(enter(Phase::Starting));
    let moved = data(&f);
    assert_eq!((moved.node.as_str(), moved.mark.as_str()), ("n2", "move"));
    assert_eq!(moved.follows, ["m"]);
    f.assert_refused(enter(Phase::Failed), too_early);
    f.must_apply(enter(Phase::Done));
    f.assert_refused(enter(Phase::Done), "no longer exists");
    for (id, left) in [("other", 1), ("move", 0)] {
        f.must_apply([Change::Move(MoveChange::Forget {
            id: id.into(),
            volume: "data".into(),
        })]);
        assert_eq!(data(&f).retired.len(), left);
    }
}

/// `data` is moving from `n1` to `n2`, and its last pass is complete.
fn before_the_switch(mut f: Fixture) -> Fixture {
    f.must_apply(begin(&["data"], "n2"));
    f.must_apply(enter(Phase::Copying));
    f.must_apply(progress("move", Pass::First, 1, true));
    f.must_apply(enter(Phase::Stopping));
    f.must_apply(enter(Phase::Finishing));
    f.must_apply(progress("move", Pass::Last, 1, true));
    f
}

#[test]
fn a_writer_that_a_restored_swarm_adopts_during_the_last_pass_prevents_the_switch() {
    let mut f = fixture(since::COPIES, true);
    f.must_apply([claim("data", "n1", "m", ClaimState::Marked)]);
    f.running("t", "n1");
    let unknown = model::Task {
        id: "unknown".into(),
        slot: 2,
        ..model::Task::clone(f.task("t"))
    };
    f.must_apply([set_state("t", TaskState::Shutdown)]);
    let mut f = before_the_switch(f);
    f.must_apply([Change::Recovery(RecoveryChange::AdoptTask(unknown.into()))]);
    f.assert_refused(enter(Phase::Starting), "cannot enter that phase");
    f.must_apply([set_state("unknown", TaskState::Shutdown)]);
    f.must_apply(enter(Phase::Starting));
}

#[test]
fn a_move_to_a_node_without_a_standby_leaves_the_old_copy_to_the_operator() {
    let mut f = before_the_switch(claimed());
    let format = since::LAST_ROUNDS;
    f.must_apply([Change::RaiseFormat { format }]);
    f.must_apply(enter(Phase::Starting));
    assert!(!data(&f).retired[0].is_handed_over);
}

#[test]
fn a_move_continues_the_chain_of_marks_only_in_a_format_that_has_one() {
    for (format, follows) in [(since::COPIES - 1, &[][..]), (since::COPIES, &["m"])] {
        let mut f = fixture(format, false);
        f.must_apply([claim("data", "n1", "m", ClaimState::Marked)]);
        let mut f = before_the_switch(f);
        f.must_apply(enter(Phase::Starting));
        assert_eq!(data(&f).follows, follows);
    }
}

#[test]
fn only_the_last_move_can_be_undone() {
    let undo = |id: &str| {
        [Change::Move(MoveChange::Undo {
            id: "undo".into(),
            volumes: vec!["data".into()],
            receiver: "n1".into(),
            undone: Undone {
                id: id.into(),
                node: "n2".into(),
                error: String::new(),
            },
        })]
    };
    let mut f = before_the_switch(claimed());
    f.must_apply(enter(Phase::Starting));
    f.assert_refused(undo("earlier"), "has moved again");
    f.must_apply(undo("move"));
}

#[test]
fn a_failed_move_has_its_receiver_discard_what_was_copied() {
    let mut f = claimed();
    for (phases, discarded) in [
        (&[Phase::Failed][..], 0),
        (&[Phase::Copying, Phase::Failed], 1),
    ] {
        f.must_apply(begin(&["data"], "n2"));
        phases.iter().for_each(|phase| f.must_apply(enter(*phase)));
        assert_eq!(
            (data(&f).node.as_str(), data(&f).discarded.len()),
            ("n1", discarded)
        );
        f.assert_refused(enter(Phase::Copying), "no longer exists");
    }
}

#[test]
fn only_a_first_report_puts_a_volume_in_doubt() {
    // Whether the swarm is restored and the report is the first; the node, the mark and whether the copy is settled.
    for (is_restored, is_first, node, mark, is_settled, is_in_doubt) in [
        (true, true, "n2", "o", true, true),
        (false, true, "n2", "o", false, true),
        (false, true, "n2", "o", true, false),
        (true, false, "n2", "o", false, false),
        (true, true, "n2", "", false, false),
        (true, true, "n1", "m", false, false),
        (true, true, "n1", "o", false, true),
        (true, true, "n2", "m", false, true),
    ] {
        let mut f = fixture(since::COPIES, is_restored);
        f.must_apply([claim("data", "n1", "m", ClaimState::Marked)]);
        if !is_first {
            f.must_apply(report(node, &[]));
        }
        f.must_apply(report(node, &[copy("data", mark, &[], is_settled)]));
        let seen = (f.store.is_in_doubt("data"), f.store.doubt("data").is_some());
        assert_eq!(
            seen,
            (is_in_doubt, is_in_doubt),
            "{is_restored} {is_first} {node} {mark} {is_settled}"
        );
    }
}

#[test]
fn a_later_report_casts_no_doubt_unless_it_is_of_a_late_round() {
    let standby = |marks: [&str; 2]| VolumeCopy::of_standby("data", "s", &marks.map(String::from));
    let (of_claim, older) = (standby(["m", "l"]).unwrap(), standby(["l", "k"]).unwrap());
    let retired = VolumeCopy {
        name: "data.retired-move".into(),
        ..copy("data", "l", &[], false)
    };
    // Whether the swarm is restored, and two reports of a node.
    for (is_restored, first, later) in [
        (true, None, of_claim.clone()),
        (true, None, copy("data", "next", &["m"], false)),
        (true, Some(copy("other", "x", &[], false)), of_claim.clone()),
        (false, Some(older), of_claim),
        (false, Some(copy("data", "l", &[], false)), retired),
    ] {
        let mut f = fixture(since::LATE_ROUNDS, is_restored);
        f.must_apply([claim("data", "n1", "m", ClaimState::Marked)]);
        let settled = |copy| VolumeCopy {
            is_settled: true,
            ..copy
        };
        f.must_apply(report("n2", &Vec::from_iter(first.map(settled))));
        f.must_apply(report("n2", std::slice::from_ref(&later)));
        assert!(!f.store.is_in_doubt("data"), "{later:?}");
    }
}

#[test]
fn a_doubt_is_about_unsettled_copies_and_ends_when_claims_are_turned_off() {
    let mut f = fixture(since::COPIES, false);
    f.must_apply(report("n2", &[copy("data", "o", &[], false)]));
    let doubt = f.store.doubt("data");
    f.must_apply(report("n1", &[copy("data", "p", &[], true)]));
    assert!(doubt.is_some());
    assert_eq!(f.store.doubt("data"), doubt);
    f.must_apply(turn_off(&f));
    assert_eq!(f.store.doubt("data"), None);
    assert_eq!(f.store.volumes_in_doubt().count(), 0);
}

#[test]
fn a_report_casts_no_doubt_while_claims_are_off() {
    let mut f = fixture(since::COPIES, true);
    f.must_apply(turn_off(&f));
    f.must_apply(report("n2", &[copy("data", "o", &[], false)]));
    let copies = f.store.copies_of("data");
    assert!(matches!(copies[..], [(_, copy)] if copy.is_settled));
}

#[test]
fn a_volume_in_doubt_is_not_used_until_its_copies_are_settled() {
    let mut f = fixture(since::COPIES, true);
    let other = copy("other", "x", &[], false);
    f.must_apply(report(
        "n2",
        &[copy("data", "o", &[], false), other.clone()],
    ));
    f.pending("t");
    f.assert_refused([assign("t", "n1")], "may be newer");
    f.assert_refused([claim("data", "n1", "t", ClaimState::New)], "may be newer");
    f.must_apply([claim("data", "n1", "t", ClaimState::Adopted)]);
    f.must_apply(report("n2", &[copy("data.retired", "o", &[], true), other]));
    assert_eq!(
        Vec::from_iter(f.store.volumes_in_doubt()),
        ["data", "other"]
    );

    let settle = |name: &str| {
        [Change::SettleCopies {
            volume: "data".into(),
            copies: vec![("n2".into(), name.into())],
        }]
    };
    f.must_apply(settle("other"));
    assert_eq!(f.store.volumes_in_doubt().count(), 2);
    f.must_apply(settle("data.retired"));
    assert_eq!(Vec::from_iter(f.store.volumes_in_doubt()), ["other"]);
    f.must_apply([assign("t", "n1")]);
    f.must_apply(turn_off(&f));
    assert!(!f.store.is_in_doubt("other"));
}

#[test]
fn a_report_shortens_no_known_chain_and_stays_reported() {
    let mut f = claimed();
    for (reported, kept) in [
        (&["a"][..], &["a"][..]),
        (&[], &["a"]),
        (&["b"], &["b"]),
        (&["c", "b"], &["c", "b"]),
    ] {
        f.must_apply(report("n1", &[copy("data", "m", reported, true)]));
        assert_eq!(copies(&f, "data")[0].follows, kept);
    }
    let after = |node: &str| {
        f.store
            .copies_after(f.store.node(&node.into()).unwrap(), &Copies::default())
    };
    assert!(after("n1").is_reported && !after("n2").is_reported);
}

#[test]
fn a_claim_that_was_given_up_is_remembered_as_a_copy_that_the_next_claim_follows() {
    // The node last reported the copy `old`, which only a marked claim is known to have replaced.
    for (format, state, marks) in [
        (since::COPIES, ClaimState::Marked, &["m", "old"][..]),
        (since::COPIES, ClaimState::Adopted, &["old"]),
        (since::COPIES - 1, ClaimState::Marked, &["old"]),
    ] {
        let mut f = fixture(format, false);
        f.must_apply(report(
            "n1",
            &[
                copy("data", "old", &[], true),
                copy("other", "old", &[], true),
            ],
        ));
        f.must_apply([claim("data", "n1", "m", state)]);
        f.must_apply(give_up("data"));
        f.must_apply([claim("data", "n2", "next", ClaimState::New)]);
        assert_eq!(data(&f).follows, marks);
        assert_eq!(copies(&f, "other").len(), 1);
    }
}

#[test]
fn a_claim_neither_succeeds_nor_replaces_a_copy_that_may_be_newer() {
    for name in ["data", "data.retired"] {
        let mut f = fixture(since::COPIES, true);
        let reported = [copy(name, "o", &[], false)];
        f.must_apply(report("n1", &reported));
        f.must_apply([claim(name, "n1", "m", ClaimState::Marked)]);
        assert!(f.store.claim(name).unwrap().follows.is_empty());
        f.must_apply(give_up(name));
        assert_eq!(copies(&f, "data"), reported);
    }
}

#[test]
fn a_standby_copy_takes_no_room_in_a_chain_once_all_managers_know_that() {
    let format = since::STANDBY_SOURCES;
    for (format, marks) in [(format, &["a"][..]), (format - 1, &["a", "a.standby"])] {
        let mut f = fixture(format, false);
        f.must_apply(report("n1", &[copy("data", "a", &[], true)]));
        let standby = copy("data.retired", "a.standby", &[], true);
        f.must_apply(report("n2", &[standby]));
        f.must_apply([claim("data", "n1", "m", ClaimState::Adopted)]);
        assert_eq!(data(&f).follows, marks);
    }
}

#[test]
fn the_names_of_volumes_are_expanded_once_and_follow_the_spec() {
    let mut f = claimed();
    let id = f.service().id.clone();
    let rename = |f: &mut Fixture, source: &str| {
        f.update(model::service::RevisionCause::Update, |spec| {
            Arc::make_mut(&mut spec.task).container.mounts[0].source = source.into();
        });
    };
    rename(&mut f, "old{{.Task.Slot}}");
    f.pending("t");
    let lists = |f: &Fixture| {
        [
            f.store.local_volumes(f.task("t")),
            f.store.volumes_of_slot(&id, 1),
        ]
    };
    let before = lists(&f);
    assert_eq!(*before[0], *f.task("t").local_volumes());
    f.must_apply([assign("t", "n2")]);
    assert!(
        lists(&f)
            .iter()
            .zip(&before)
            .all(|(a, b)| Arc::ptr_eq(a, b))
    );

    rename(&mut f, "new{{.Task.Slot}}");
    assert_eq!(lists(&f).map(|it| it[0].name.clone()), ["old1", "new1"]);
    assert_eq!(f.store.volumes_of_slot(&id, 7)[0].name, "new7");
    let other = model::Task {
        slot: 2,
        ..model::Task::clone(f.task("t"))
    };
    assert!(f.store.mounts(&other, "old2") && !f.store.mounts(&other, "old1"));
}

#[test]
fn the_kept_claims_of_a_task_and_users_of_a_volume_follow_each_change() {
    let mut f = claimed();
    f.update(model::service::RevisionCause::Update, |spec| {
        let mounts = &mut Arc::make_mut(&mut spec.task).container.mounts;
        let more = (0..20).map(|n| Mount {
            source: format!("v{n}"),
            ..mounts[0].clone()
        });
        mounts.extend(Vec::from_iter(more));
    });
    f.pending("t");
    let counts = |store: &crate::Store| {
        let task = store.task(&"t".into()).unwrap();
        let users = store.tasks_using(store.claim("data").unwrap());
        (store.claims_of(task).len(), users.count())
    };
    assert_eq!(counts(&f.store), (1, 0));
    f.must_apply([claim("v7", "n1", "m", ClaimState::Marked)]);
    assert_eq!(counts(&f.store), (2, 0));
    f.must_apply([assign("t", "n1")]);
    let copy = f.store.clone();
    assert_eq!(counts(&f.store), (2, 1));
    let (id, at) = ("t".into(), f.store.time());
    let status = model::TaskStatus::new(TaskState::Failed, at, "");
    f.must_apply([Change::SetTaskStatus { id, status }]);
    f.must_apply(give_up("v7"));
    assert_eq!((counts(&f.store), counts(&copy)), ((1, 0), (2, 1)));
}
