//! Which reported copies give way to a claim.

use super::*;
use crate::tests::claims::on;
use crate::volumes::copies::decide;
use model::ClaimState;
use model::backup::RecoveryChange;
use model::volume::copies::MAX_COPIES;
use model::volume::moves::Leftover;

/// A node's first report, which no leader has seen yet.
fn first_report(h: &mut Harness, node: &str, is_reported: bool, list: Vec<VolumeCopy>) {
    let copies = Copies {
        is_reported,
        list: list.into(),
        named: None,
    };
    let id = node.into();
    h.apply(vec![Change::SetNodeCopies { id, copies }]);
}

#[test]
fn a_duplicate_gives_way_only_while_the_claimed_node_is_known_to_have_the_volume() {
    // Whether `a` has reported, has the volume, and is up.
    for (has_reported, has_it, is_up) in [
        (true, true, true),
        (false, true, true),
        (true, false, true),
        (true, true, false),
    ] {
        let mut h = unreported();
        h.start(db(1));
        let own = h.claimed_copy();
        let list = [cache()].into_iter().chain(has_it.then(|| own.clone()));
        let list = list.collect();
        h.write(vec![Change::SetNodeCopies {
            id: "a".into(),
            copies: Copies {
                is_reported: has_reported,
                named: None,
                list,
            },
        }]);
        if !is_up {
            h.cut_off("a");
        }
        h.has("b", &[own]);
        assert_eq!(
            h.store.is_in_doubt("data"),
            !(has_reported && has_it && is_up)
        );
    }
}

#[test]
fn the_claimed_copy_itself_is_settled_without_a_whole_report_of_its_node() {
    let mut h = unreported();
    first_report(&mut h, "a", false, vec![copy("mark", &[])]);
    let (volume, mark, node) = ("data".into(), "mark".into(), h.store.node(&"a".into()));
    let claim = Claim::with_mark(volume, mark, "db", node.unwrap(), ClaimState::Marked);
    h.apply(vec![Change::CreateClaim(Box::new(claim))]);
    assert!(h.store.is_in_doubt("data"));
    let changes = decide(&h.store, false).concat();
    assert!(matches!(changes[..], [Change::SettleCopies { .. }]));
}

#[test]
fn an_unrelated_copy_gives_way_to_a_running_task_and_stops_one_that_has_not_started() {
    for is_running in [true, false] {
        let mut h = unreported();
        h.agents.get_mut("a").unwrap().silent = !is_running;
        h.start(db(1));
        let task = model::TaskId::from(h.data().mark.as_str());
        h.has("b", &[copy("other", &[])]);
        assert_eq!(h.store.is_in_doubt("data"), !is_running);
        assert_eq!(h.store.task(&task).unwrap().is_wanted(), is_running);
    }
}

#[test]
fn a_found_copy_is_claimed_with_its_chain_and_its_ancestor_gives_way() {
    let mut h = unreported();
    h.has("b", &[copy("new", &["old"])]);
    h.has("a", &[copy("old", &[])]);
    assert_eq!(
        (h.data().node.as_str(), &h.data().follows[..]),
        ("b", &["old".to_owned()][..])
    );
    assert!(!h.store.is_in_doubt("data"));
}

#[test]
fn a_newer_copy_does_not_give_way_to_an_import_that_was_never_claimed() {
    let mut h = unreported();
    h.start(db(1));
    let first = h.claimed_copy();
    h.has("b", &[]);
    h.has("c", &[copy("newer", &[&first.mark])]);
    assert!(h.store.is_in_doubt("data"));
    h.has("b", &[copy("import", &[&first.mark, "newer"])]);
    assert!(h.store.is_in_doubt("data"));
}

#[test]
fn an_import_that_succeeds_the_claims_standby_does_not_give_way_to_a_running_task() {
    let mut h = unreported();
    h.start(db(1));
    let standby = VolumeCopy::of_standby("data", "s", &[h.data().mark.to_string()]).unwrap();
    h.has("b", &[copy("import", &[&standby.mark])]);
    assert!(h.store.is_in_doubt("data"));
}

#[test]
fn a_claim_from_a_backup_does_not_outweigh_an_unrelated_copy_even_if_its_task_runs() {
    let (mut h, _, first) = reported();
    let lost = h.restore(h.store.snapshot());
    h.all_report(&lost, &[("a", &first), ("b", &copy("other", &[]))]);
    assert!(h.store.is_in_doubt("data"));
}

#[test]
fn no_task_creates_a_volume_that_a_standby_has_a_copy_of() {
    let mut h = unreported();
    h.agents.get_mut("a").unwrap().silent = true;
    h.start(db(1));
    assert_eq!(h.data().state, ClaimState::New);
    let standby = VolumeCopy::of_standby("data", "s", &[h.data().mark.to_string()]);
    h.has("b", &[standby.unwrap()]);
    assert!(h.store.is_in_doubt("data"));
}

#[test]
fn a_running_task_gets_no_claim_while_a_standby_has_a_later_copy() {
    for is_later in [true, false] {
        let mut h = unreported();
        h.start(db(1));
        let own = h.claimed_copy();
        h.has("a", std::slice::from_ref(&own));
        let mut marks = vec!["next".to_owned()];
        marks.extend(is_later.then_some(own.mark));
        let standby = VolumeCopy::of_standby("data", "s", &marks).unwrap();
        // As in a swarm that was restored from before the claim.
        let mut state = h.store.snapshot();
        state.claims.clear();
        h.store = Store::restore(state);
        first_report(&mut h, "b", true, vec![standby]);
        crate::tests::routing::elect(&mut h);
        h.settle();
        assert_eq!(h.store.claim("data").is_none(), is_later);
        assert_eq!(h.store.is_in_doubt("data"), is_later);
    }
}

#[test]
fn a_standbys_later_report_casts_doubt_if_it_is_of_a_later_claim() {
    for (is_later, is_known) in [(true, true), (false, true), (true, false)] {
        let (mut h, _, own) = reported();
        if !is_known {
            h.replay_as(Release::V0_5);
        }
        let mut marks = Vec::from_iter(is_later.then(|| "next".to_owned()));
        marks.push(own.mark);
        h.has("b", &[VolumeCopy::of_standby("data", "s", &marks).unwrap()]);
        assert_eq!(h.store.is_in_doubt("data"), is_later && is_known);
    }
}

#[test]
fn a_standbys_first_round_casts_doubt_if_a_restored_swarm_would_create_the_volume() {
    for (is_restored, has_claim) in [(true, false), (true, true), (false, false)] {
        let mut h = unreported();
        h.agents.get_mut("a").unwrap().silent = true;
        let mut mark = "unknown".to_owned();
        if has_claim {
            h.start(db(1));
            assert_eq!(h.data().state, ClaimState::New);
            mark = h.data().mark.to_string();
        }
        if is_restored {
            h.restore(h.store.snapshot());
        }
        first_report(&mut h, "b", true, Vec::new());
        h.has(
            "b",
            &[VolumeCopy::of_standby("data", "s", &[mark]).unwrap()],
        );
        assert_eq!(h.store.is_in_doubt("data"), is_restored, "{has_claim}");
    }
}

#[test]
fn a_round_does_not_settle_the_standby_copy_that_it_replaces() {
    let mut h = unreported();
    for mark in ["first", "second"] {
        let standby = VolumeCopy::of_standby("data", "s", &[mark.into()]);
        h.has("b", &[standby.unwrap()]);
        assert!(h.store.is_in_doubt("data"), "{mark}");
    }
}

#[test]
fn a_copy_that_was_given_up_casts_no_doubt_on_a_found_one() {
    let mut h = unreported();
    let given_up = VolumeCopy {
        is_settled: true,
        ..copy("old", &[])
    };
    h.has("c", &[given_up]);
    h.has("b", &[copy("found", &[])]);
    assert_eq!(h.data().node.as_str(), "b");
}

#[test]
fn an_older_copy_does_not_stop_the_task_that_creates_the_volume_again() {
    let mut h = unreported();
    h.has("c", &[copy("old", &[])]);
    h.give_up().unwrap();
    h.agents.get_mut("a").unwrap().silent = true;
    h.start(db(1));
    let task = TaskId::from(h.data().mark.as_str());
    h.has("b", &[copy("old", &[])]);
    assert!(!h.store.is_in_doubt("data") && h.store.is_meant_to_run(&task));
}

#[test]
fn a_report_makes_claims_only_until_its_own_node_has_the_most() {
    let mut h = unreported();
    h.choose("b", "import").unwrap();
    h.start(on(&mounting(&replicated("web", 1), "pages", false), "a"));
    let numbered = (0..MAX_COPIES).map(|number| VolumeCopy {
        name: format!("v{number}"),
        volume: format!("v{number}"),
        ..copy("x", &[])
    });
    first_report(&mut h, "b", true, numbered.collect());
    assert_eq!(decide(&h.store, false).len(), MAX_COPIES - 1);
}

#[test]
fn a_found_copy_must_have_its_mark_only_if_its_node_has_read_that_from_the_disk() {
    for (is_upgraded, is_reported, state) in [
        (true, true, ClaimState::Marked),
        (true, false, ClaimState::Adopted),
        (false, true, ClaimState::Adopted),
    ] {
        let mut h = unreported();
        if !is_upgraded {
            h.store_as_old("b");
        }
        first_report(&mut h, "b", is_reported, vec![copy("x", &[])]);
        h.apply(decide(&h.store, false).concat());
        assert_eq!(h.data().state, state);
    }
}

#[test]
fn a_task_from_a_backup_does_not_keep_the_claim_and_only_a_workers_copy_freezes_its_service() {
    for (is_newer, role) in [(true, Role::Worker), (false, Role::Manager)] {
        let (mut h, id, first) = reported();
        let (mut backup, task) = (h.store.snapshot(), h.running(&id).pop_first().unwrap());
        Arc::make_mut(&mut backup.nodes[1]).role = role;
        h.restore(backup);
        let found = match is_newer {
            true => copy("newer", &[&first.mark]),
            false => first,
        };
        first_report(&mut h, "b", true, vec![found]);
        h.apply(decide(&h.store, true).concat());
        assert_eq!(h.data().node.as_str(), "b");
        assert!(!h.store.is_meant_to_run(&task));
        assert_eq!(h.store.is_frozen(&id), role == Role::Worker);
    }
}

#[test]
fn a_claim_from_after_a_restore_outweighs_an_unrelated_copy_while_its_task_runs() {
    let mut h = unreported();
    let lost = h.restore(h.store.snapshot());
    h.hear(&lost, "a", true);
    h.write(vec![Change::Recovery(RecoveryChange::EndWait)]);
    let id = h.start(on(&db(1), "a"));
    assert!(h.placements(&id) == "a:1" && h.store.recovery().is_some());
    h.has("b", &[copy("other", &[])]);
    assert!(!h.store.is_in_doubt("data"));
}

#[test]
fn a_newer_copy_on_the_claimed_node_gets_the_claim_once_a_move_has_failed() {
    let (mut h, id) = harness_with_db();
    h.scale(&id, 0);
    assert_eq!(h.ask_move("data", Some("b")), "");
    let first = h.data().mark.to_string();
    h.has("a", &[copy("newer", &[&first])]);
    assert_eq!(h.data().mark.as_str(), "newer");
    assert!(!h.store.is_frozen(&id));
    assert_eq!(h.data().origin, Some(first));
}

#[test]
fn a_host_that_takes_its_former_nodes_place_keeps_the_claim_as_it_was_before_it_is_ready() {
    let (mut h, id) = harness_with_db();
    h.scale(&id, 0);
    h.write(vec![Change::CreateNode(Box::new(node("new")))]);
    h.has("new", &[h.claimed_copy()]);
    let [old, new] = ["a", "new"].map(|id| h.store.node(&id.into()).unwrap());
    h.apply(crate::recovery::take_place(&h.store, old, new, &[], h.now));
    h.apply(decide(&h.store, false).concat());
    assert!(!h.store.is_in_doubt("data"));
    assert_eq!(
        (h.data().node.as_str(), h.data().state),
        ("new", ClaimState::Marked)
    );
}

#[test]
fn a_claim_that_is_replaced_without_an_operator_keeps_the_copy_of_a_failed_move() {
    for takes_place in [false, true] {
        let (mut h, id) = harness_with_db();
        h.scale(&id, 0);
        let (mut claim, first) = (h.data().clone(), h.claimed_copy());
        let left = Leftover {
            id: "move".into(),
            node: "b".into(),
            host: "b".into(),
            mark: "earlier".into(),
            is_handed_over: false,
            spare: None,
        };
        claim.discarded.push(left.clone());
        let volume = claim.volume.clone();
        h.write(vec![
            Change::RemoveClaim { volume },
            Change::CreateClaim(Box::new(claim)),
        ]);
        let expected = if takes_place {
            h.write(vec![Change::CreateNode(Box::new(node("new")))]);
            h.has("new", std::slice::from_ref(&first));
            let [old, new] = ["a", "new"].map(|id| h.store.node(&id.into()).unwrap());
            h.apply(crate::recovery::take_place(&h.store, old, new, &[], h.now));
            ("new", first.mark.as_str())
        } else {
            h.has("a", &[copy("newer", &[&first.mark])]);
            ("a", "newer")
        };
        assert_eq!((h.data().node.as_str(), h.data().mark.as_str()), expected);
        assert_eq!(h.data().discarded, [left]);
    }
}

/// Three nodes, and a claim of `data` on `a` with the mark `claimed`, which no service uses.
fn claimed(state: ClaimState) -> Harness {
    let mut h = unreported();
    let node = h.store.node(&"a".into()).unwrap();
    let claim = Claim::with_mark("data".into(), "claimed".into(), "db", node, state);
    h.apply(vec![Change::CreateClaim(Box::new(claim))]);
    h
}

#[test]
fn a_successor_settles_a_copy_unless_it_is_the_given_up_source_of_a_standby() {
    let standby = |of: &str| VolumeCopy::of_standby("data", "s", &[of.into()]).unwrap();
    let newest = copy("newest", &["claimed", "newer"]);
    for (other, is_settled, older, settles) in [
        (newest, false, copy("newer", &["claimed"]), true),
        (copy("new", &["old"]), true, copy("old", &[]), true),
        (copy("other", &[]), false, standby("other"), true),
        (copy("other", &[]), true, standby("other"), false),
        (copy("claimed", &[]), true, standby("claimed"), true),
    ] {
        let mut h = claimed(ClaimState::New);
        let other = VolumeCopy {
            is_settled,
            ..other
        };
        first_report(&mut h, "b", true, vec![other.clone()]);
        first_report(&mut h, "c", true, vec![older]);
        let found = decide(&h.store, false).concat().iter().any(|it| {
            matches!(it, Change::SettleCopies { copies, .. } if copies.iter().any(|it| it.0.as_str() == "c"))
        });
        assert_eq!(found, settles, "{other:?}");
    }
}

#[test]
fn a_new_claim_from_a_backup_is_given_up_only_if_its_volume_is_known_to_be_missing() {
    for doubt in [
        "none", "later", "old node", "unread", "full", "present", "copy",
    ] {
        let mut h = claimed(ClaimState::New);
        let claim = Box::new(h.data().clone());
        if doubt == "old node" {
            h.store_as_old("a");
        }
        h.restore(h.store.snapshot());
        let removal = Change::RemoveClaim {
            volume: "data".into(),
        };
        if doubt == "later" {
            h.apply(vec![removal.clone(), Change::CreateClaim(claim)]);
        }
        let numbered = |number| VolumeCopy {
            name: format!("v{number}"),
            volume: format!("v{number}"),
            ..cache()
        };
        let list = match doubt {
            "full" => (0..MAX_COPIES).map(numbered).collect(),
            "present" => vec![h.claimed_copy()],
            _ => vec![cache()],
        };
        first_report(&mut h, "a", doubt != "unread", list);
        if doubt == "copy" {
            first_report(&mut h, "b", true, vec![copy("other", &[])]);
        }
        let is_given_up = decide(&h.store, false).contains(&vec![removal]);
        assert_eq!(is_given_up, doubt == "none", "{doubt}");
    }
}

#[test]
fn an_adopted_claim_is_marked_only_by_a_mark_that_a_node_has_read_from_its_disk() {
    for is_reported in [true, false] {
        let mut h = claimed(ClaimState::Adopted);
        first_report(&mut h, "a", is_reported, vec![copy("claimed", &[])]);
        let marked = crate::volumes::copies::mark_reported(&h.store).count();
        assert_eq!(marked, usize::from(is_reported));
    }
}

#[test]
fn a_new_claim_from_a_backup_stays_while_a_task_is_wanted_with_it() {
    let mut h = unreported();
    h.upgraded.insert("a".into());
    h.connect(&"a".into());
    h.agents.get_mut("a").unwrap().silent = true;
    h.start(db(1));
    assert_eq!(h.data().state, ClaimState::New);
    h.restore(h.store.snapshot());
    first_report(&mut h, "a", true, Vec::new());
    let status = model::NodeStatus {
        state: model::NodeState::Down,
        ..h.store.node(&"a".into()).unwrap().status.clone()
    };
    let id = "a".into();
    h.apply(vec![Change::SetNodeStatus { id, status }]);
    assert_eq!(decide(&h.store, false), Vec::<Vec<Change>>::new());
}
