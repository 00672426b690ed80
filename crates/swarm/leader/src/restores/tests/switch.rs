//! The step that switches a volume, after each state in which a former leader may have left it.

use super::*;

/// `copies` are `NODE NAME MARK FOLLOWED...`, on the nodes `a` and `b`. `claim` is `NODE MARK FOLLOWED...`.
fn reported(copies: &[&str], claim: &str) -> Facts {
    let words = |text: &str| Vec::from_iter(text.split(' ').map(str::to_owned));
    let nodes = ["a", "b"].map(|id| {
        let own = copies.iter().map(|it| words(it)).filter(|it| it[0] == id);
        let own = own.map(|it| VolumeCopy {
            name: it[1].clone(),
            volume: "data".into(),
            mark: it[2].clone(),
            follows: it[3..].to_vec(),
            ..VolumeCopy::default()
        });
        let mut node = node(id, NodeState::Ready, &[]);
        node.copies.list = own.collect();
        node
    });
    let claim = words(claim);
    let mut facts = facts(nodes.into(), &claim[1]);
    let own = claim_in(&mut facts);
    (own.node, own.follows) = (claim[0].as_str().into(), claim[2..].to_vec());
    facts
}

fn step(mut open: StackRestore, facts: &Facts) -> String {
    match next(&mut open, facts) {
        Step::Switch { node, copy, .. } => format!("take {copy} on {node}"),
        Step::Wait(why) => why,
        Step::Record if open.volumes[0].is_switched => "switched".into(),
        step => format!("{step:?}"),
    }
}

/// It replaces the mark `new` by the copy with the mark `old`.
fn undo() -> StackRestore {
    let mut undo = restore(RestorePhase::Switching).undo();
    (undo.phase, undo.volumes[0].replaces) = (RestorePhase::Switching, "new".into());
    undo
}

#[test]
fn a_volume_counts_as_restored_only_once_its_node_and_its_claim_have_the_backup() {
    let cases: [(&[&str], _, _); 5] = [
        // The node has not reported the copy yet.
        (&["a data old"], "a old", "take copy on a"),
        // Something else has given the volume a new mark.
        (&["a data other", "a copy c"], "a other", "take copy on a"),
        (&["a data other earlier"], "a old", "take copy on a"),
        // Only the claim is missing.
        (&["a data new old"], "a old", "take data on a"),
        (&["a data new old"], "a new old", "switched"),
    ];
    for (copies, claim, expected) in cases {
        let step = step(restore(RestorePhase::Switching), &reported(copies, claim));
        assert_eq!(step, expected, "{copies:?}, {claim}");
    }
}

#[test]
fn a_relocated_volume_is_switched_on_its_new_node() {
    let cases: [(&[&str], _, _); 4] = [
        (&["a data old", "b copy c"], "a old", "take copy on b"),
        // The lost node had switched.
        (&["a data new"], "a new", "take copy on b"),
        (&["b data new"], "a new", "take copy on b"),
        (&["a data old", "b data new old"], "b new old", "switched"),
    ];
    for (copies, claim, expected) in cases {
        let mut open = restore(RestorePhase::Switching);
        open.volumes[0].to = "b".into();
        let step = step(open, &reported(copies, claim));
        assert_eq!(step, expected, "{copies:?}, {claim}");
    }
}

#[test]
fn an_undo_ends_only_once_the_volume_has_its_former_data() {
    let unreported = "has not reported the switch of volume data yet";
    let missing = "no node reports the former data of volume data";
    let cases: [(&[&str], _, _); 10] = [
        (&["a data new", "a kept old"], "a new old", "take kept on a"),
        // The restore had renamed the volumes, but not changed the claim.
        (&["a data new", "a kept old"], "a old", "take kept on a"),
        // The restore had not switched this volume.
        (&["a data old"], "a old", "switched"),
        (&["a data old"], "a new old", unreported),
        (&["a data old"], "a new", "take data on a"),
        // The restore had gone to another node.
        (&["a data old", "b data new"], "b new old", "take data on a"),
        (&["a data new"], "a new old", missing),
        // The undo has given the former data a new mark.
        (&["a data back new"], "a new", "take data on a"),
        (&["a data back new"], "a back new", "switched"),
        (&["a data new", "b data back new"], "b back new", "switched"),
    ];
    for (copies, claim, expected) in cases {
        let step = step(undo(), &reported(copies, claim));
        assert!(step.ends_with(expected), "{copies:?}, {claim}: {step}");
    }
}

#[test]
fn an_undo_waits_for_the_node_that_has_the_former_data() {
    let lost = node("a", NodeState::Down, &[("data", "new"), ("kept", "old")]);
    let facts = facts(vec![lost, node("b", NodeState::Ready, &[])], "new");
    assert!(step(undo(), &facts).ends_with("which is down"));
}

#[test]
fn an_old_copy_belongs_to_one_volume() {
    // One task gives its mark to all volumes that it creates.
    let found = reported(&["a kept old"], "a new").found;
    assert!(old_copy(&found, "data", "old").is_some());
    assert!(old_copy(&found, "logs", "old").is_none());
}

#[test]
fn an_undo_from_a_standby_is_switched_on_the_node_of_that() {
    let cases: [(&[&str], _, _); 3] = [
        // Only the claim is missing.
        (
            &["a data new", "b data back new"],
            "a new",
            "take data on b",
        ),
        (&["a data new", "b data back new"], "b back new", "switched"),
        // The copy has the volume's name, but has yet to get a mark of its own.
        (
            &["b data old"],
            "b old",
            "no node reports the former data of volume data",
        ),
    ];
    for (copies, claim, expected) in cases {
        let mut open = undo();
        let volume = &mut open.volumes[0];
        (volume.to, volume.copy, volume.is_chosen) = ("b".into(), "kept".into(), true);
        let step = step(open, &reported(copies, claim));
        assert_eq!(step, expected, "{copies:?}, {claim}");
    }
}
