//! Tasks that are tied to a node: by the claim of a volume, or by the task that they replace.

use super::lab::Fixture;
use crate::Limits;
use model::volume::copies::{Copies, VolumeCopy};
use model::volume::moves::{MoveChange, Pass, Phase, Progress};
use model::{Change, DesiredState, NewTask, TaskState};
use store::Dirty;

impl Fixture {
    /// Adds the task `<name><slot>-next`, which is prepared while `<name><slot>` still runs.
    fn successor(&mut self, name: &str, slot: u64) {
        let id = format!("{name}{slot}-next");
        self.apply(vec![
            Change::CreateTask(NewTask {
                id: id.as_str().into(),
                service: name.into(),
                spec_version: self.store.service(&name.into()).unwrap().spec_version,
                slot,
                node: None,
                desired: DesiredState::Ready,
                start_after: None,
                restarts: vec![],
            }),
            Change::SetPredecessor {
                id: id.as_str().into(),
                predecessor: format!("{name}{slot}").into(),
            },
            self.state(&id, TaskState::Pending),
        ]);
    }

    /// Takes a move of the volume as far as the stop of its tasks.
    pub(super) fn stop_for_move(&mut self, volume: &str, receiver: &str) {
        let id = || volume.into();
        let enter = |phase| MoveChange::Enter {
            id: id(),
            phase,
            error: String::new(),
        };
        let steps = [
            MoveChange::Begin {
                id: id(),
                volumes: vec![volume.into()],
                receiver: receiver.into(),
            },
            enter(Phase::Copying),
            MoveChange::Progress {
                id: id(),
                volume: volume.into(),
                pass: Pass::First,
                progress: Progress::default(),
                copied: true,
            },
            enter(Phase::Stopping),
        ];
        self.apply(steps.map(Change::Move).into());
    }
}

#[test]
fn the_first_task_claims_a_volume_and_later_ones_follow() {
    let mut f = Fixture::with_claims("a\nb\nc");
    f.service("db", "writes=data", 1..=1);
    f.service("export", "reads=data", 1..=2);
    f.service("static", "reads=files", 1..=2);
    f.check("db", "1: a");
    f.check("export", "1: a\n2: a");
    f.check("static", "1: b\n2: c");
    assert_eq!(
        Vec::from_iter(f.store.claims().map(|it| (&*it.volume, it.node.as_str()))),
        [("data", "a")]
    );
}

#[test]
fn a_task_that_waits_for_its_volume_says_why() {
    for (node, spec, why) in [
        ("a down", "", "a is down"),
        ("a pause", "", "a is paused"),
        ("a drain", "", "a is drained"),
        ("a old", "", "starling needs an upgrade on 1 node"),
        (
            "a",
            "mem=1",
            "insufficient resources on 1 node: needs 1B of memory",
        ),
        (
            "a",
            "writes=logs",
            "it needs volume logs on host b too; run 'starling volume move logs a'",
        ),
    ] {
        let mut f = Fixture::with_claims(&format!("{node}\nb mem=1"));
        f.claim("data", "a");
        f.claim("logs", "b");
        f.service("db", &format!("writes=data {spec}"), 1..=1);
        f.check("db", &format!("1: {why} (waits for volume data on host a)"));
    }
}

#[test]
fn no_task_starts_with_a_volume_that_moves_or_may_have_a_newer_copy() {
    let mut f = Fixture::with_claims("a\nb");
    f.claim("data", "a");
    f.stop_for_move("data", "b");
    f.service("db", "writes=data", 1..=1);
    f.check(
        "db",
        "1: the volume is being moved to b (waits for volume data on host a)",
    );

    let copy = VolumeCopy {
        name: "logs".into(),
        volume: "logs".into(),
        mark: "m".into(),
        ..VolumeCopy::default()
    };
    f.apply(vec![Change::SetNodeCopies {
        id: "b".into(),
        copies: Copies {
            is_reported: true,
            list: [copy].into(),
            named: None,
        },
    }]);
    f.service("reader", "reads=logs", 1..=1);
    f.schedule();
    assert!(f.show("reader").contains("b has a copy that may be newer"));
}

#[test]
fn a_volume_gets_no_second_writer_while_a_removed_task_may_still_write() {
    // What the old task mounts, whether its slot or its whole service is removed, and whether the new task waits.
    for (mount, is_service_removed, waits) in [
        ("writes=data", false, true),
        ("writes=data", true, true),
        ("reads=data", false, false),
        ("writes=other", false, false),
    ] {
        let mut f = Fixture::with_claims("a");
        f.claim("data", "a");
        f.service("old", mount, 1..=1);
        f.schedule();
        match is_service_removed {
            true => f.apply(vec![Change::RemoveService { id: "old".into() }]),
            false => f.desire("old1", DesiredState::Remove),
        }
        f.service("new", "writes=data", 1..=1);
        f.check("new", match waits {
            true => "1: task old.1.old1 has not stopped on that node yet (waits for volume data on host a)",
            false => "1: a",
        });
        f.set_state("old1", TaskState::Shutdown);
        f.check("new", "1: a");
    }
}

#[test]
fn a_full_disk_takes_only_a_task_that_is_down_and_has_its_data_there() {
    let mut f = Fixture::with_claims("a full");
    f.claim("data", "a");
    f.service("db", "writes=data", 1..=1);
    f.service("new", "writes=other", 1..=1);
    f.service("web", "", 1..=1);
    for name in ["new", "web"] {
        f.check(name, "1: no suitable node (disk nearly full on 1 node)");
    }
    f.successor("db", 1);
    f.check(
        "db",
        "1: a\n1: disk nearly full on a (waits for volume data on host a)",
    );
}

#[test]
fn slots_with_volumes_are_spread_like_others() {
    for (spec, expected) in [
        ("", "1: a\n2: b\n3: c\n4: a\n5: b"),
        ("prefer=node.labels.zone", "1: a\n2: c\n3: b\n4: c\n5: a"),
        (
            "max=1",
            "1: a\n2: b\n3: c\n4: no suitable node (max replicas per node limit exceed)\n5: no suitable node (max replicas per node limit exceed)",
        ),
    ] {
        for first in [2, 4] {
            let mut f = Fixture::with_claims("a zone=x\nb zone=x\nc zone=y");
            f.service("db", &format!("writes=data# {spec}"), 1..=first);
            f.schedule();
            f.tasks("db", first + 1..=5);
            f.check("db", expected);
        }
    }
}

#[test]
fn a_successor_takes_over_the_resources_and_ports_of_its_predecessor() {
    let mut f = Fixture::new("a mem=5 gpu=x\nb mem=5 gpu=y\nc mem=5 gpu=z");
    f.service("web", "mem=5 gpu=1 port=80 max=1", 1..=2);
    f.check("web", "1: a x\n2: b y");
    f.successor("web", 2);
    f.check("web", "1: a x\n2: b y\n2: b y");
}

#[test]
fn a_slot_that_is_being_replaced_keeps_its_place_under_max_replicas() {
    let mut f = Fixture::with_claims("a");
    f.service("db", "writes=data# max=1", 2..=2);
    f.schedule();
    f.successor("db", 2);
    f.tasks("db", 1..=1);
    f.check(
        "db",
        "1: no suitable node (max replicas per node limit exceed)\n2: a\n2: a",
    );
}

#[test]
fn a_successor_does_not_take_the_place_of_another_slots_predecessor() {
    let mut f = Fixture::new("a\nb");
    f.service("web", "max=1", 1..=2);
    f.check("web", "1: a\n2: b");
    f.set_node("a pause");
    f.successor("web", 1);
    f.successor("web", 2);
    f.schedule();
    let node = |id: &str| f.store.task(&id.into()).unwrap().node.clone();
    assert_eq!(node("web1-next"), None);
    assert_eq!(node("web2-next"), Some("b".into()));
}

#[test]
fn a_predecessor_keeps_its_place_while_its_successor_is_prepared_elsewhere() {
    let mut f = Fixture::new("a\nb\nc pause");
    f.service("web", "max=1", 1..=2);
    f.check("web", "1: a\n2: b");
    for line in ["a pause", "b pause", "c"] {
        f.set_node(line);
    }
    f.successor("web", 1);
    f.check("web", "1: a\n1: c\n2: b");
    f.set_node("a");
    f.successor("web", 2);
    let node = |f: &mut Fixture| {
        f.schedule();
        f.store.task(&"web2-next".into()).unwrap().node.clone()
    };
    assert_eq!(node(&mut f), None);
    f.desire("web1", DesiredState::Shutdown);
    f.apply(vec![f.state("web1", TaskState::Shutdown)]);
    assert_eq!(node(&mut f), Some("a".into()));
}

#[test]
fn more_claims_than_fit_a_log_entry_are_postponed() {
    let mut f = Fixture::with_claims("a");
    let mounts: String = (0..50).map(|n| format!("writes={n:x<240}# ")).collect();
    f.service("db", &mounts, 1..=100);
    let decision = f.decide(&Dirty::everything(), Limits::default());
    assert_eq!(decision.postponed, ["db".into()]);
    assert!((4_000..5_000).contains(&decision.changes.len()));
}
