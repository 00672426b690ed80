//! Moves of volumes. The tests play the part of the nodes that copy.

mod disposal;
mod limits;
mod restored;
mod services;

use super::claims::{db, harness_with_db, mounting, on};
use super::*;
use crate::volumes::moves::{MOVES_PER_NODE, PAUSE_LIMIT, orders, report};
use model::service::{UpdateConfig, UpdateOrder, UpdateState};
use model::task::{ResourceRequirements, RestartCondition, RestartPolicy};
use model::volume::moves::{Move, MoveChange, News, Order, Pass, Phase, Progress, Report};
use model::{Availability, Claim};

pub(super) fn copied(pass: Pass) -> News {
    let progress = Progress::default();
    News::Copied { pass, progress }
}

impl Harness {
    /// Without a receiver, the scheduler chooses one other than `b`. Returns the refusal, or an empty text.
    pub(super) fn ask_move(&mut self, volume: &str, receiver: Option<&str>) -> String {
        let answer = self.execute(Write::MoveVolume {
            volume: volume.into(),
            receiver: receiver.map(NodeId::from),
            avoid: vec!["b".into()],
        });
        self.settle();
        answer.err().map(|it| it.to_string()).unwrap_or_default()
    }

    fn moved(&self, volume: &str) -> Move {
        *self.store.claim(volume).unwrap().moved.clone().unwrap()
    }

    /// The change that the leader makes of a report about the volume's current move.
    pub(super) fn change_for(&self, node: &str, volume: &str, news: News) -> Option<Change> {
        let (id, volume) = (self.moved(volume).id, volume.into());
        report(&self.store, &node.into(), Report { id, volume, news })
    }

    pub(super) fn tell(&mut self, node: &str, volume: &str, news: News) {
        let change = self.change_for(node, volume, news).unwrap();
        self.write(vec![change]);
        self.settle();
    }

    pub(super) fn is_refused(&self, change: Change) -> bool {
        self.are_refused(vec![change])
    }

    pub(super) fn are_refused(&self, changes: Vec<Change>) -> bool {
        let proposal = Proposal {
            request: None,
            at: self.now,
            changes,
        };
        let mut store = Store::restore(self.store.snapshot());
        store.apply(self.store.index() + 1, &[proposal]).outcomes[0].is_err()
    }

    pub(super) fn move_until(&mut self, phase: Phase, receiver: &str) {
        assert_eq!(self.ask_move("data", Some(receiver)), "");
        if phase > Phase::Copying {
            self.tell(receiver, "data", copied(Pass::First));
        }
        if phase > Phase::Finishing {
            self.tell(receiver, "data", copied(Pass::Last));
        }
        assert_eq!(self.moved("data").phase, phase);
    }

    pub(super) fn orders_of(&self, node: &str) -> Vec<Order> {
        let mut all = orders(&self.store, &BTreeMap::from([("a".into(), 2378)]));
        all.remove(node).unwrap_or_default()
    }

    pub(super) fn move_data_to(&mut self, receiver: &str) {
        self.move_until(Phase::Done, receiver);
    }
}

#[test]
fn the_task_runs_during_the_first_copy_and_starts_on_the_receiver_after_the_switch() {
    let (mut h, id) = harness_with_db();
    let (before, mark) = (
        h.running(&id),
        h.store.claim("data").unwrap().mark.to_string(),
    );
    h.move_until(Phase::Copying, "b");
    h.advance(PAUSE_LIMIT * 2);
    assert_eq!(h.running(&id), before);
    let orders = h.orders_of("b");
    let [
        Order::Receive {
            source,
            images,
            pass: Pass::First,
            ..
        },
    ] = &orders[..]
    else {
        panic!("{orders:?}");
    };
    assert_eq!(source.addr, Some(([127, 0, 0, 1], 2378).into()));
    assert_eq!(images[0].reference, "image:1");

    h.tell("b", "data", copied(Pass::First));
    assert_eq!(
        h.reason(&id),
        "the volume is being moved to host-b (waits for volume data on host host-a)"
    );
    assert!(matches!(
        h.orders_of("a")[..],
        [Order::Send {
            pass: Pass::Last,
            ..
        }]
    ));
    h.advance(Duration::from_secs(3));
    h.tell("b", "data", copied(Pass::Last));
    assert_eq!(h.placements(&id), "b:1");
    assert_eq!(h.moved("data").pause(), Some(Duration::from_secs(3)));
    let own = Order::Own {
        volume: "data".into(),
        mark: h.moved("data").id.to_string(),
        follows: vec![mark.clone()],
        adopted: None,
    };
    assert_eq!(h.orders_of("b"), [own]);
    assert!(matches!(&h.orders_of("a")[..], [Order::Retire { mark: old, .. }] if *old == mark));
    let actions: Vec<String> = h
        .store
        .audit_records()
        .iter()
        .map(|it| it.action.clone())
        .collect();
    assert!(actions.contains(&"volume.move".into()), "{actions:?}");
}

#[test]
fn a_volume_moves_back_with_another_mark_and_retired_copies_are_listed_until_they_are_gone() {
    let (mut h, id) = harness_with_db();
    let mark = h.store.claim("data").unwrap().mark.clone();
    h.move_data_to("b");
    h.move_data_to("a");
    let claim = Claim::clone(h.store.claim("data").unwrap());
    assert_eq!(
        (h.placements(&id).as_str(), claim.retired.len()),
        ("a:1", 2)
    );
    assert_ne!(claim.mark, mark);
    assert_eq!(h.change_for("a", "data", News::Gone), None);
    h.tell("b", "data", News::Gone);
    assert_eq!(h.store.claim("data").unwrap().retired, claim.retired[..1]);
}

#[test]
fn the_last_copy_waits_for_every_task_and_none_starts_meanwhile() {
    let (mut h, id) = harness_with_db();
    let reader = h.start(mounting(&replicated("reader", 2), "data", true));
    h.move_until(Phase::Copying, "b");
    let change = h.change_for("b", "data", copied(Pass::First)).unwrap();
    h.write(vec![change]);
    while h.commit() {}
    assert_eq!(h.moved("data").phase, Phase::Stopping);
    let (move_id, phase) = (h.moved("data").id, Phase::Finishing);
    assert!(h.is_refused(Change::Move(MoveChange::Enter {
        id: move_id,
        phase,
        error: String::new()
    })));
    h.settle();
    assert_eq!(h.moved("data").phase, Phase::Finishing);

    let order = Some(UpdateOrder::StartFirst);
    let mut newer = changed(&db(1), |task| task.force_update = 1);
    newer.update = Some(UpdateConfig {
        order,
        ..UpdateConfig::default()
    });
    h.update(&id, newer).unwrap();
    let job = Mode::ReplicatedJob {
        max_concurrent: None,
        total_completions: None,
    };
    let job = h.start(mounting(&spec("backup", job), "data", true));
    assert!(h.store.tasks().all(|task| !task.holds_resources()));
    assert!(h.is_refused(Change::AssignTask {
        id: h.store.tasks_of_service(&job).next().unwrap().id.clone(),
        node: "a".into(),
        generic: Vec::new(),
        status: TaskStatus::new(TaskState::Assigned, h.now, ""),
    }));
    h.tell("b", "data", copied(Pass::Last));
    assert_eq!([h.placements(&id), h.placements(&reader)], ["b:1", "b:2"]);
}

#[test]
fn a_stale_or_foreign_report_never_switches() {
    let (mut h, _) = harness_with_db();
    h.move_until(Phase::Copying, "b");
    assert_eq!(h.change_for("b", "data", copied(Pass::Last)), None);
    let first = h.change_for("b", "data", copied(Pass::First)).unwrap();
    h.tell("b", "data", copied(Pass::First));
    assert!(h.is_refused(first));
    assert_eq!(h.change_for("a", "data", copied(Pass::Last)), None);
    assert_eq!(h.change_for("c", "data", News::Failed("no".into())), None);
    let last = h.change_for("b", "data", copied(Pass::Last)).unwrap();
    h.execute(Write::CancelMove("data".into())).unwrap();
    h.move_until(Phase::Finishing, "b");
    assert!(h.is_refused(last));
    let (id, phase) = (h.moved("data").id, Phase::Starting);
    assert!(h.is_refused(Change::Move(MoveChange::Enter {
        id,
        phase,
        error: String::new()
    })));
}

#[test]
fn any_failure_before_the_switch_restarts_the_task_where_it_was() {
    type Fault = fn(&mut Harness);
    let faults: [(Fault, &str); 6] = [
        (
            |h| drop(h.execute(Write::CancelMove("data".into()))),
            "the move was canceled",
        ),
        (
            |h| h.tell("b", "data", News::Failed("disk\nfull".into())),
            "on host-b: disk full",
        ),
        (|h| h.cut_off("b"), "node host-b is down"),
        (
            |h| {
                h.cut_off("a");
                h.reconnect("a");
            },
            "node host-a is down",
        ),
        (
            |h| {
                drop(h.execute(Write::RemoveNode {
                    id: "b".into(),
                    force: true,
                }))
            },
            "node host-b was removed",
        ),
        (
            |h| h.set_availability("b", Availability::Drain),
            "node host-b is drained",
        ),
    ];
    for phase in [Phase::Copying, Phase::Finishing] {
        for (fault, reason) in faults {
            let (mut h, id) = harness_with_db();
            let before = h.running(&id);
            h.move_until(phase, "b");
            fault(&mut h);
            h.settle();
            let it = h.moved("data");
            assert!(
                it.phase == Phase::Failed && it.error.starts_with(reason),
                "{it:?}"
            );
            assert_eq!(h.placements(&id), "a:1", "{reason}");
            assert_eq!(
                h.running(&id) == before,
                phase == Phase::Copying,
                "{reason}"
            );
            assert!(matches!(h.orders_of("a")[..], [Order::Own { .. }]));
            assert!(matches!(h.orders_of("b")[..], [Order::Discard { .. }]));
        }
    }
}

#[test]
fn a_pause_lasts_while_it_makes_progress_even_under_a_new_leader() {
    let (mut h, id) = harness_with_db();
    h.move_until(Phase::Finishing, "b");
    for checked in 1..4 {
        h.advance(PAUSE_LIMIT / 2);
        let progress = Progress {
            checked,
            ..Progress::default()
        };
        h.tell(
            "b",
            "data",
            News::Progress {
                pass: Pass::Last,
                progress,
            },
        );
    }
    h.step(Input::LostLeadership);
    h.step(Input::BecameLeader);
    ["a", "b", "c"]
        .into_iter()
        .for_each(|node| h.reconnect(node));
    h.advance(PAUSE_LIMIT / 2);
    assert_eq!(h.moved("data").phase, Phase::Finishing);
    h.advance(PAUSE_LIMIT / 2);
    assert_eq!(h.moved("data").error, "the copy made no progress for 60 s");
    assert_eq!(h.placements(&id), "a:1");
}

#[test]
fn the_stop_is_neither_a_restart_nor_a_failed_update() {
    let (mut h, id) = harness_with_db();
    h.move_until(Phase::Copying, "b");
    let mut spec = changed(&db(1), |task| {
        let condition = RestartCondition::None;
        task.restart = Some(RestartPolicy {
            condition,
            ..RestartPolicy::default()
        });
    });
    spec.progress_deadline = Some(Duration::from_secs(5));
    h.update(&id, spec).unwrap();
    h.settle();
    h.tell("b", "data", copied(Pass::First));
    h.advance(Duration::from_secs(30));
    h.tell("b", "data", copied(Pass::Last));
    h.advance(Duration::from_secs(30));
    let status = h.service(&id).update_status.clone().unwrap();
    assert_eq!((status.state, status.failures), (UpdateState::Completed, 0));
    assert_eq!(h.placements(&id), "b:1");
    assert!(h.store.tasks().all(|task| task.restarts.is_empty()));
}

#[test]
fn an_unsuitable_receiver_is_refused_before_anything_changes() {
    let (mut h, id) = harness_with_db();
    let reserving = |spec: &ServiceSpec| {
        changed(spec, |task| {
            let reservations = Some(Resources {
                nano_cpus: 40_000_000_000,
                memory_bytes: 0,
            });
            task.resources = Some(ResourceRequirements {
                reservations,
                ..Default::default()
            });
        })
    };
    let refuses = |h: &mut Harness, volume, receiver, words: &str| {
        let refusal = h.ask_move(volume, receiver);
        assert!(refusal.contains(words), "{refusal}");
        assert_eq!(h.store.claim("data").unwrap().moved, None);
    };
    refuses(&mut h, "other", Some("b"), "volume other has no claim");
    refuses(&mut h, "data", Some("a"), "already on host-a");
    h.start(reserving(&on(&replicated("large", 1), "b")));
    h.update(&id, reserving(&db(1))).unwrap();
    refuses(
        &mut h,
        "data",
        Some("b"),
        "service db cannot run on host-b: insufficient resources",
    );
    let idle = h.start(on(&mounting(&replicated("idle", 0), "data", true), "a"));
    refuses(
        &mut h,
        "data",
        Some("c"),
        "service idle cannot run on host-c: scheduling constraints",
    );
    refuses(&mut h, "data", None, "no suitable node");
    h.execute(Write::RemoveService(idle)).unwrap();
    h.store_as_old("c");
    refuses(&mut h, "data", Some("c"), "starling needs an upgrade");
    h.set_availability("c", Availability::Drain);
    refuses(&mut h, "data", Some("c"), "node host-c is drained");
    h.set_availability("a", Availability::Pause);
    refuses(&mut h, "data", Some("b"), "could not restart");
}

#[test]
fn volumes_that_share_a_task_switch_together() {
    let (mut h, id) = harness_with_db();
    h.update(&id, mounting(&db(1), "wal", false)).unwrap();
    h.settle();
    let archiver = mounting(
        &mounting(&replicated("archiver", 1), "wal", true),
        "old",
        false,
    );
    let archiver = h.start(archiver);
    assert_eq!(h.ask_move("data", None), "");
    for pass in [Pass::First, Pass::Last] {
        let phase = h.moved("data").phase;
        for volume in ["data", "wal", "old"] {
            assert_eq!(h.moved(volume).phase, phase);
            h.tell("c", volume, copied(pass));
        }
    }
    assert_eq!([h.placements(&id), h.placements(&archiver)], ["c:1", "c:1"]);
    let switches: BTreeSet<u64> = h.store.claims().map(|it| it.meta.version).collect();
    assert_eq!(switches.len(), 1);
}

#[test]
fn an_update_that_the_receiver_cannot_follow_fails_the_move() {
    let tied = mounting(&db(1), "wal", false);
    for (spec, reason) in [
        (tied, "volume wal too"),
        (on(&db(1), "a"), "cannot run on host-b"),
    ] {
        let (mut h, id) = harness_with_db();
        h.move_until(Phase::Copying, "b");
        h.update(&id, spec).unwrap();
        h.settle();
        let before = h.running(&id);
        h.tell("b", "data", copied(Pass::First));
        assert!(
            h.moved("data").error.contains(reason),
            "{:?}",
            h.moved("data")
        );
        assert_eq!(h.running(&id), before);
    }
}

#[test]
fn a_moving_volume_keeps_its_claim_and_moves_on_without_its_service() {
    let (mut h, id) = harness_with_db();
    h.move_until(Phase::Finishing, "b");
    let it = h.moved("data");
    assert_eq!(
        (h.ask_move("data", Some("b")), h.moved("data")),
        (String::new(), it)
    );
    h.execute(Write::RemoveService(id)).unwrap();
    let refusals = [
        h.ask_move("data", Some("c")),
        h.give_up().unwrap_err().to_string(),
        h.set_volume_claims(false).unwrap_err().to_string(),
    ];
    assert!(
        refusals
            .iter()
            .all(|it| it.contains("volume move --cancel data")),
        "{refusals:?}"
    );
    h.tell("b", "data", copied(Pass::Last));
    assert!(h.execute(Write::CancelMove("data".into())).is_err());
    h.move_data_to("c");
    assert_eq!(h.moved("data").pause(), None);
}

#[test]
fn a_node_takes_part_in_few_moves_at_once_and_chosen_receivers_are_spread() {
    let mut h = Harness::new(&["a", "b", "c", "d"]);
    h.set_volume_claims(true).unwrap();
    let queue = mounting(&replicated("queue", 4), "q{{.Task.Slot}}", false);
    let id = h.start(on(&queue, "a"));
    h.update(&id, queue).unwrap();
    let volumes = ["q1", "q2", "q3", "q4"];
    for volume in volumes {
        assert_eq!(h.ask_move(volume, None), "");
    }
    for (ended, volume) in volumes.into_iter().enumerate() {
        let copying = volumes
            .iter()
            .filter(|it| h.moved(it).phase == Phase::Copying);
        assert_eq!(copying.count(), MOVES_PER_NODE.min(volumes.len() - ended));
        let receiver = h.moved(volume).receiver;
        h.tell(receiver.as_str(), volume, copied(Pass::First));
        h.tell(receiver.as_str(), volume, copied(Pass::Last));
    }
    assert_eq!(h.placements(&id), "c:2 d:2");
}

#[test]
fn a_restored_claim_ends_its_move_and_deletes_no_copy() {
    let (mut h, _) = harness_with_db();
    h.move_until(Phase::Finishing, "b");
    let mut backup = h.store.snapshot();
    Arc::make_mut(&mut backup.claims[0]).restore();
    h.store = Store::restore(backup);
    assert_eq!(
        (h.moved("data").phase, h.orders_of("b")),
        (Phase::Failed, Vec::new())
    );
}

#[test]
fn another_receiver_is_tried_because_of_the_recorded_fault_and_not_of_a_text() {
    for (node, may_succeed) in [("a", false), ("b", true)] {
        let (mut h, _) = harness_with_db();
        h.move_until(Phase::Copying, "b");
        h.tell(node, "data", News::Failed("the disk is full".into()));
        let mut failed = h.moved("data");
        let fault = failed.fault.take();
        assert_eq!(failed.may_succeed_elsewhere(), may_succeed, "as in 0.4.0");
        (failed.fault, failed.error) = (fault, "other words".into());
        assert_eq!(failed.may_succeed_elsewhere(), may_succeed);
    }
}
