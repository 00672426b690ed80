//! The copies of a volume: no task starts on an empty or older one while a newer one is known.

mod doubts;

use super::claims::{db, harness_with_db, mounting};
use super::*;
use model::volume::copies::{Copies, VolumeCopy};
use model::volume::named::{NamedVolume, NamedVolumes};
use model::{Availability, Claim};

const NODES: [&str; 3] = ["a", "b", "c"];

pub(super) fn copy(mark: &str, follows: &[&str]) -> VolumeCopy {
    VolumeCopy {
        name: "data".into(),
        volume: "data".into(),
        mark: mark.into(),
        follows: follows.iter().map(ToString::to_string).collect(),
        ..VolumeCopy::default()
    }
}

/// A settled copy of another volume, which is listed before those of `data`.
pub(super) fn cache() -> VolumeCopy {
    VolumeCopy {
        name: "cache".into(),
        volume: "cache".into(),
        is_settled: true,
        ..copy("cached", &[])
    }
}

impl Harness {
    pub(super) fn has(&mut self, node: &str, list: &[VolumeCopy]) {
        let copies = Copies {
            is_reported: true,
            list: list.into(),
            named: None,
        };
        let change = crate::volumes::copies::report(&self.store, &node.into(), &copies);
        self.write(Vec::from_iter(change));
        self.settle();
    }

    fn data(&self) -> &Claim {
        self.store.claim("data").unwrap()
    }

    /// The copy that the claim's node has written.
    fn claimed_copy(&self) -> VolumeCopy {
        VolumeCopy {
            is_settled: false,
            ..VolumeCopy::of(self.data())
        }
    }

    fn choose(&mut self, node: &str, mark: &str) -> Result<Written, ControlError> {
        let answer = self.execute(Write::ClaimVolume {
            volume: "data".into(),
            node: node.into(),
            mark: mark.into(),
            replace: true,
        });
        self.settle();
        answer
    }

    fn scale(&mut self, id: &ServiceId, replicas: u64) {
        self.update(id, db(replicas)).unwrap();
        self.settle();
    }

    /// All nodes return after a restore. Those that `copies` does not name have none.
    fn all_report(&mut self, lost: &Store, copies: &[(&str, &VolumeCopy)]) {
        for node in NODES {
            self.hear(lost, node, false);
        }
        for node in NODES {
            assert!(!self.store.recovery().unwrap().awaited.is_empty());
            let own = copies.iter().filter(|(at, _)| *at == node);
            self.has(node, &Vec::from_iter(own.map(|(_, it)| (*it).clone())));
        }
    }
}

/// `db` runs on `a`, and all nodes have reported. Returns its copy too.
fn reported() -> (Harness, ServiceId, VolumeCopy) {
    let (mut h, id) = harness_with_db();
    let first = h.claimed_copy();
    h.has("a", std::slice::from_ref(&first));
    h.has("b", &[]);
    h.has("c", &[]);
    (h, id, first)
}

/// Three nodes that have not reported yet.
fn unreported() -> Harness {
    let mut h = Harness::new(&NODES);
    h.set_volume_claims(true).unwrap();
    h
}

#[test]
fn a_chosen_copy_is_marked_once_its_node_reports_the_mark_even_without_a_task() {
    let (mut h, id, first) = reported();
    h.scale(&id, 0);
    h.choose("a", "chosen").unwrap();
    assert_eq!(h.data().state, model::ClaimState::Adopted);
    let marks = model::volume::moves::Order::Own {
        volume: "data".into(),
        mark: "chosen".into(),
        follows: vec![first.mark.clone()],
        adopted: Some(first.mark.clone()),
    };
    assert_eq!(h.orders_of("a"), [marks]);
    h.has("a", &[copy("chosen", &[&first.mark])]);
    assert_eq!(h.data().state, model::ClaimState::Marked);
    assert_eq!(h.orders_of("a"), []);
}

#[test]
fn an_import_takes_the_place_of_a_lost_hosts_volume_in_one_step() {
    let (mut h, id, first) = reported();
    let refusal = h.choose("b", "import").unwrap_err().to_string();
    assert!(refusal.contains("service db has a task"), "{refusal}");
    h.cut_off("a");
    let refusal = h.ask_move("data", Some("b"));
    assert!(refusal.contains("volume use data"), "{refusal}");
    h.choose("c", "import").unwrap();
    h.advance(Duration::from_secs(10));
    assert_eq!(h.placements(&id), "c:1");
    assert_eq!(
        (&*h.data().service, &h.data().follows[0]),
        ("db", &first.mark)
    );
}

#[test]
fn a_frozen_service_loses_its_task_on_the_lost_host_together_with_the_claim() {
    let (mut h, id, first) = reported();
    let lost = h.restore(h.store.snapshot());
    h.all_report(&lost, &[("a", &first)]);
    let freeze = model::backup::RecoveryChange::Freeze(id.clone(), "newer".into());
    h.write(vec![Change::Recovery(freeze)]);
    h.cut_off("a");
    let is_wanted = |h: &Harness| h.store.tasks_of_service(&id).any(|it| it.is_wanted());
    assert!(is_wanted(&h));
    h.choose("c", "import").unwrap();
    assert!(!is_wanted(&h));
}

#[test]
fn a_task_that_gets_its_volume_claimed_again_does_not_reuse_the_mark() {
    let (mut h, _, first) = reported();
    h.set_volume_claims(false).unwrap();
    h.set_volume_claims(true).unwrap();
    assert_ne!(h.data().mark.as_str(), first.mark);
    assert_eq!(h.data().follows, [first.mark]);
}

#[test]
fn an_unknown_standby_of_a_copy_that_was_given_up_causes_doubt() {
    for is_given_up in [false, true] {
        let (mut h, id, first) = reported();
        h.scale(&id, 0);
        if is_given_up {
            h.give_up().unwrap();
        }
        let lost = h.restore(h.store.snapshot());
        let standby = VolumeCopy::of_standby("data", "id", std::slice::from_ref(&first.mark));
        h.all_report(&lost, &[("a", &first), ("b", &standby.unwrap())]);
        assert_eq!(h.store.is_in_doubt("data"), is_given_up);
    }
}

#[test]
fn a_restored_swarm_creates_no_volume_with_the_mark_from_its_backup() {
    for is_there in [true, false] {
        let (mut h, id, first) = reported();
        h.scale(&id, 0);
        let mut backup = h.store.snapshot();
        Arc::make_mut(&mut backup.claims[0]).state = model::ClaimState::New;
        let lost = h.restore(backup);
        h.all_report(&lost, &[("a", &first)][..usize::from(is_there)]);
        h.scale(&id, 1);
        assert_eq!(h.data().mark.as_str() == first.mark, is_there);
    }
}

#[test]
fn the_copy_of_a_down_host_is_known_after_its_claim_is_given_up_and_to_the_next_leader() {
    for has_reported in [false, true] {
        let (mut h, id) = harness_with_db();
        let first = h.claimed_copy();
        if has_reported {
            h.has("a", std::slice::from_ref(&first));
        }
        h.cut_off("a");
        h.give_up().unwrap();
        h.advance(Duration::from_secs(10));
        assert_eq!(h.placements(&id), "b:1");
        assert_eq!(h.data().follows, std::slice::from_ref(&first.mark));
        let next = Store::restore(h.store.snapshot());
        let copies = next.copies_of("data");
        assert_eq!(
            (copies[0].0.id.as_str(), &copies[0].1.mark),
            ("a", &first.mark)
        );
        h.reconnect("a");
        h.has("a", &[first]);
        assert_eq!((h.store.doubt("data"), h.data().node.as_str()), (None, "b"));
    }
}

#[test]
fn a_restored_claim_follows_a_volume_that_was_given_up_and_imported() {
    for replicas in [0, 1] {
        let (mut h, id, first) = reported();
        let backup = h.store.snapshot();
        h.scale(&id, 0);
        h.give_up().unwrap();
        h.choose("c", "import").unwrap();
        h.scale(&id, replicas);
        let second = h.claimed_copy();
        let lost = h.restore(backup);
        h.all_report(&lost, &[("a", &first), ("c", &second)]);
        assert_eq!(h.data().node.as_str(), "c");
        assert!(h.store.is_frozen(&id), "only a worker says so");
        h.update(&id, changed(&db(1), |task| task.force_update = 1))
            .unwrap();
        h.advance(Duration::from_secs(10));
        assert_eq!(h.placements(&id), "c:1");
    }
}

#[test]
fn a_volume_that_was_claimed_after_the_backup_keeps_its_node() {
    let mut h = unreported();
    let lost = h.restore(h.store.snapshot());
    let (old, new) = (copy("z", &[]), copy("m", &["z"]));
    h.all_report(&lost, &[("a", &old), ("c", &new)]);
    let id = h.start(db(1));
    assert_eq!((&*h.placements(&id), h.data().mark.as_str()), ("c:1", "m"));
}

#[test]
fn no_task_starts_while_the_newest_copy_is_uncertain_or_absent() {
    for is_moved in [false, true] {
        let (mut h, id, first) = reported();
        let backup = h.store.snapshot();
        h.scale(&id, 0);
        let lost = h.restore(backup);
        let retired = VolumeCopy {
            name: "data.retired-1".into(),
            ..first.clone()
        };
        let unrelated = copy("other", &[]);
        let copies = match is_moved {
            true => vec![("a", &retired)],
            false => vec![("a", &first), ("b", &unrelated)],
        };
        let remedy = "volume use data";
        h.all_report(&lost, &copies);
        h.advance(Duration::from_secs(10));
        assert_eq!(h.placements(&id), "");
        assert!(h.reason(&id).contains(remedy), "{}", h.reason(&id));
        assert!(h.ask_move("data", Some("c")).contains(remedy));
        h.choose("b", "chosen").unwrap();
        assert_eq!(h.placements(&id), "b:1");
    }
}

#[test]
fn a_newer_copy_that_comes_late_holds_up_the_next_task_and_takes_no_claim() {
    let (mut h, id) = harness_with_db();
    let (mark, running) = (h.data().mark.to_string(), h.running(&id));
    h.has("b", &[cache(), copy("newer", &[&mark])]);
    assert_eq!(h.running(&id), running);
    h.cut_off("b");
    for force in [false, true] {
        let node = "b".into();
        let refusal = h.execute(Write::RemoveNode { id: node, force });
        assert!(refusal.unwrap_err().to_string().contains("newer copy"));
    }
    h.scale(&id, 0);
    h.scale(&id, 1);
    assert_eq!((&*h.placements(&id), h.data().node.as_str()), ("", "a"));
    h.choose("a", &mark).unwrap();
    assert_eq!(h.placements(&id), "a:1");
}

#[test]
fn only_a_nodes_first_report_can_hold_up_or_claim_a_volume() {
    let (mut h, _, first) = reported();
    let other = VolumeCopy {
        name: "other".into(),
        volume: "other".into(),
        ..copy("x", &[])
    };
    h.has("b", &[copy("newer", &[&first.mark]), other]);
    assert_eq!((h.store.doubt("data"), h.store.claims().len()), (None, 1));
    assert_eq!(h.data().node.as_str(), "a");
}

#[test]
fn giving_up_a_claim_permits_an_empty_start_beside_unsettled_copies() {
    let mut h = unreported();
    let retired = VolumeCopy {
        name: "data.retired-1".into(),
        ..copy("x", &[])
    };
    h.has("c", &[retired]);
    let id = h.start(db(1));
    let reader = h.start(mounting(&replicated("reader", 2), "data", true));
    assert_eq!(h.placements(&id) + &h.placements(&reader), "");
    let remedy = h.store.doubt("data").unwrap().remedy;
    assert!(remedy.contains("volume release data"), "{remedy}");
    h.give_up().unwrap();
    assert_eq!((&*h.placements(&id), &*h.data().follows[0]), ("a:1", "x"));
}

#[test]
fn a_copy_that_was_given_up_before_the_upgrade_stays_released() {
    let mut h = unreported();
    let old = VolumeCopy {
        is_settled: true,
        ..copy("x", &[])
    };
    h.has("c", &[old]);
    assert_eq!(
        (h.store.claims().len(), h.store.copies_of("data").len()),
        (0, 1)
    );
    assert!(matches!(h.give_up(), Err(ControlError::NotFound(_))));
    let id = h.start(db(1));
    assert_eq!(h.placements(&id), "a:1");
}

#[test]
fn a_move_extends_the_chain() {
    let (mut h, _, first) = reported();
    h.move_data_to("b");
    let second = h.data().mark.to_string();
    h.move_data_to("c");
    assert_eq!(h.data().follows, [second, first.mark]);
}

#[test]
fn a_node_may_remove_only_a_volume_of_its_own_that_no_service_needs() {
    let remove = |h: &mut Harness, node: &str, force| {
        let (volume, node) = ("data".into(), node.into());
        let answer = h.execute(Write::GiveUpUnused {
            volume,
            node,
            force,
        });
        answer.err().map(|it| it.to_string()).unwrap_or_default()
    };
    let (mut h, id, _) = reported();
    h.set_availability("a", Availability::Drain);
    assert!(remove(&mut h, "a", true).contains("service db has a task"));
    h.scale(&id, 0);
    assert!(remove(&mut h, "a", false).contains("volume rm --force"));
    remove(&mut h, "b", true);
    assert!(h.store.claim("data").is_some());
    assert_eq!(remove(&mut h, "a", true), "");
    h.scale(&id, 1);
    assert_eq!(h.placements(&id), "b:1");
    h.execute(Write::RemoveService(id)).unwrap();
    h.settle();
    assert_eq!(remove(&mut h, "b", false), "");
    assert_eq!(h.store.claim("data"), None);
}

#[test]
fn a_task_that_has_not_started_is_not_adopted_with_its_claim() {
    let (mut h, id, _) = reported();
    let backup = h.store.snapshot();
    h.scale(&id, 0);
    h.scale(&id, 1);
    let lost = h.restore(backup);
    let mut tasks = super::recovery::inventory(&lost, &"a".into()).tasks;
    let (_, mut task) = tasks.pop_first().unwrap();
    for (state, is_adopted) in [(TaskState::Ready, false), (TaskState::Running, true)] {
        task.1.state = state;
        let changes = crate::recovery::adopt(&h.store, &"a".into(), &task, h.now);
        assert_eq!(changes.is_some(), is_adopted);
    }
}

#[test]
fn a_move_fails_when_a_newer_copy_is_reported_and_retiring_that_one_settles_nothing() {
    let (mut h, _) = harness_with_db();
    let newer = copy("newer", &[h.data().mark.as_str()]);
    assert_eq!(h.ask_move("data", Some("b")), "");
    h.has("b", std::slice::from_ref(&newer));
    assert_eq!(h.data().moving(), None);
    let name = "data.retired-1".into();
    h.has("b", &[VolumeCopy { name, ..newer }]);
    assert!(h.store.is_in_doubt("data"));
}

#[test]
fn an_older_copy_that_is_chosen_with_a_new_mark_succeeds_the_rejected_one() {
    let (mut h, id) = harness_with_db();
    let mark = h.data().mark.to_string();
    h.has("b", &[copy("newer", &[&mark])]);
    h.scale(&id, 0);
    h.choose("a", "chosen").unwrap();
    assert!(h.claimed_copy().succeeds(&copy("newer", &[&mark])));
}

#[test]
fn a_full_chain_makes_room_for_the_chosen_copy() {
    let (mut h, id) = harness_with_db();
    h.scale(&id, 0);
    for number in 0..=model::volume::copies::MAX_CHAIN {
        h.choose("a", &format!("import{number}")).unwrap();
    }
    h.has("b", &[cache(), copy("left", &[])]);
    h.choose("b", "chosen").unwrap();
    assert!(h.claimed_copy().succeeds(&copy("left", &[])));
}

#[test]
fn a_restoring_host_gets_an_adopted_claim_only_with_its_volume() {
    let mut h = unreported();
    h.choose("c", "import").unwrap();
    let old = h.store.node(&"c".into()).unwrap();
    let new = h.store.node(&"b".into()).unwrap();
    for (name, is_moved) in [("other", false), ("data", true)] {
        let volumes = [name.to_owned()];
        let changes = crate::recovery::take_place(&h.store, old, new, &volumes, h.now);
        let is_claim = |it: &Change| matches!(it, Change::CreateClaim(_));
        assert_eq!(changes.iter().any(is_claim), is_moved);
    }
}

#[test]
fn an_update_during_the_wait_of_a_restore_prevents_the_freeze() {
    let (mut h, id, first) = reported();
    let backup = h.store.snapshot();
    h.scale(&id, 0);
    h.give_up().unwrap();
    h.choose("c", "import").unwrap();
    let second = h.claimed_copy();
    let lost = h.restore(backup);
    h.scale(&id, 1);
    h.all_report(&lost, &[("a", &first), ("c", &second)]);
    h.advance(Duration::from_secs(10));
    assert_eq!(h.placements(&id), "c:1");
}

#[test]
fn an_import_succeeds_the_volume_of_a_removed_node() {
    let (mut h, _, first) = reported();
    h.cut_off("a");
    let (id, force) = ("a".into(), true);
    h.execute(Write::RemoveNode { id, force }).unwrap();
    h.choose("b", "import").unwrap();
    assert!(h.claimed_copy().succeeds(&first));
}

#[test]
fn a_repeated_choice_or_report_changes_nothing() {
    let (mut h, id, first) = reported();
    let running = h.running(&id);
    h.choose("a", &first.mark).unwrap();
    assert_eq!(h.running(&id), running);
    let node = h.store.node(&"a".into()).unwrap();
    let change = crate::volumes::copies::report(&h.store, &node.id, &node.copies);
    assert_eq!(change, None);
}

#[test]
fn an_import_on_the_claimed_node_waits_for_no_task_that_is_stopping_or_has_not_started() {
    let (mut h, id, _) = reported();
    h.agents.get_mut("a").unwrap().silent = true;
    let reader = h.start(mounting(&replicated("reader", 1), "data", true));
    let task = h.store.tasks_of_service(&reader).next().unwrap().clone();
    assert_eq!(task.status.state, TaskState::Assigned);
    h.scale(&id, 0);
    h.choose("a", "import").unwrap();
    assert!(!h.store.is_meant_to_run(&task.id));
}

#[test]
fn claims_are_not_turned_on_for_a_host_that_its_volume_has_left() {
    // The copy on the host of the service's task, the one on another host, and whether that is refused.
    let retired = |mark: &str| VolumeCopy {
        name: "data.retired-1".into(),
        ..copy(mark, &[])
    };
    for (own, other, is_refused) in [
        (retired("old"), copy("new", &["old"]), true),
        (retired("other"), copy("new", &["old"]), false),
        (copy("old", &[]), copy("new", &["old"]), false),
        (
            retired("old"),
            VolumeCopy {
                follows: vec!["old".into()],
                ..retired("new")
            },
            false,
        ),
    ] {
        for has_new_volume in [false, true] {
            let mut h = crate::tests::routing::newest(&["a", "b"]);
            h.set_volume_claims(false).unwrap();
            h.start(super::claims::on(&db(1), "a"));
            h.has("b", std::slice::from_ref(&other));
            let named = has_new_volume.then(|| NamedVolume {
                name: "data".into(),
                ..NamedVolume::default()
            });
            let copies = Copies {
                is_reported: true,
                list: [own.clone()].into(),
                named: Some(NamedVolumes::bounded(Vec::from_iter(named), &[])),
            };
            let change = crate::volumes::copies::report(&h.store, &"a".into(), &copies);
            h.write(Vec::from_iter(change));
            let refusal = h.set_volume_claims(true).err().map(|it| it.to_string());
            let expected = (is_refused && !has_new_volume).then_some(true);
            let names_the_move = refusal.as_ref().map(|it| it.contains("has moved from"));
            assert_eq!(names_the_move, expected, "{own:?} {other:?}: {refusal:?}");
        }
    }
}
