//! Which reported copies give way to a claim.

use super::*;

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
        let list = Vec::from_iter(has_it.then(|| own.clone())).into();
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
    assert_eq!(h.data().state, model::ClaimState::New);
    let standby = VolumeCopy::of_standby("data", "s", &[h.data().mark.to_string()]);
    h.has("b", &[standby.unwrap()]);
    assert!(h.store.is_in_doubt("data"));
}
