//! When a restore gives up, and which copies it then deletes.

use super::*;

/// The phase after three steps with this outcome.
fn after_failures(
    mut open: StackRestore,
    step: &Step,
    outcome: fn(String) -> Outcome,
) -> RestorePhase {
    let (mut runner, facts) = (
        Runner::default(),
        facts(vec![node("a", NodeState::Ready, &[])], "old"),
    );
    for _ in 0..3 {
        assert!(open.is_open());
        assert!(!runner.conclude(&mut open, &facts, step, outcome("no room".into())));
        assert_eq!(open.obstacle, "volume data: no room");
    }
    open.phase
}

#[test]
fn only_a_restore_that_can_mix_no_volumes_gives_up() {
    use RestorePhase::{Copying, Failed, Switching};
    let (copy, node) = ("copy".into(), "a".into());
    let switch = Step::Switch { at: 0, node, copy };
    let mut chosen = restore(Switching);
    chosen.volumes[0].is_chosen = true;
    assert_eq!(
        after_failures(restore(Copying), &Step::Copy(0), Outcome::Failed),
        Failed
    );
    assert_eq!(
        after_failures(restore(Copying), &Step::Copy(0), Outcome::Unreachable),
        Copying
    );
    assert_eq!(
        after_failures(restore(Switching), &Step::Copy(0), Outcome::Failed),
        Switching
    );
    assert_eq!(
        after_failures(restore(Switching), &switch, Outcome::Failed),
        Switching
    );
    assert_eq!(after_failures(chosen, &switch, Outcome::Failed), Failed);
}

#[test]
fn only_the_copies_that_a_restore_has_made_and_not_used_are_deleted() {
    let (open, ended) = (
        restore(RestorePhase::Stopping),
        restore(RestorePhase::Failed),
    );
    let mut chosen = open.clone();
    chosen.volumes[0].is_chosen = true;
    assert_eq!(given_up(&open, &ended), open.volumes);
    assert_eq!(
        [given_up(&open, &open), given_up(&chosen, &ended)],
        [[], []]
    );

    let copies = [("copy", ""), ("data.retired-old", "old")];
    let nodes = [("back", NodeState::Ready), ("away", NodeState::Down)]
        .map(|(id, it)| node(id, it, &copies));
    let left = |restore: &StackRestore| restore.leftovers(nodes.iter());
    assert_eq!(
        left(&restore(RestorePhase::Succeeded)),
        [("back".into(), "copy".to_owned())]
    );
    chosen.phase = RestorePhase::Failed;
    assert_eq!([left(&open), left(&chosen)], [[], []]);
}

#[test]
fn an_undo_deletes_only_the_copies_that_have_not_become_volumes() {
    let mut open = restore(RestorePhase::Switching);
    assert_eq!(given_up(&open, &open.undo()), open.volumes);
    open.volumes[0].is_switched = true;
    assert_eq!(given_up(&open, &open.undo()), []);
}

#[test]
fn only_the_volumes_of_a_lost_node_whose_tasks_have_ended_are_relocated() {
    let nodes = [("a", NodeState::Down), ("b", NodeState::Ready)];
    let facts = facts(nodes.map(|(id, it)| node(id, it, &[])).into(), "old");
    for (phase, is_forced, expected) in [
        (RestorePhase::Switching, false, "c"),
        (RestorePhase::Copying, true, "c"),
        (RestorePhase::Copying, false, "a"),
    ] {
        let mut open = restore(phase);
        open.volumes[0].is_forced = is_forced;
        let mut logs = open.volumes[0].clone();
        (logs.name, logs.to) = ("logs".into(), "b".into());
        open.volumes.push(logs.clone());
        let (step, outcome) = (Step::Relocate(Vec::new()), Outcome::Accepted("c".into()));
        assert!(Runner::default().conclude(&mut open, &facts, &step, outcome));
        let data = &open.volumes[0];
        assert_eq!(
            (data.to.as_str(), data.is_copied),
            (expected, expected == "a")
        );
        assert_eq!(open.volumes[1], logs);
    }
}

#[test]
fn a_step_clears_the_obstacle_unless_that_is_why_the_restore_has_failed() {
    let facts = facts(vec![node("a", NodeState::Ready, &[])], "old");
    for (phase, left) in [(RestorePhase::Copying, ""), (RestorePhase::Failed, "why")] {
        let mut open = restore(phase);
        open.obstacle = "why".into();
        Runner::default().conclude(&mut open, &facts, &Step::Record, Outcome::Done);
        assert_eq!(open.obstacle, left);
    }
    let (mut open, mut runner) = (restore(RestorePhase::Copying), Runner::default());
    for why in ["first", "second", "last"] {
        runner.conclude(
            &mut open,
            &facts,
            &Step::Copy(0),
            Outcome::Failed(why.into()),
        );
    }
    assert!(!open.is_open() && open.obstacle.ends_with("last"));
}

#[test]
fn only_the_switch_to_a_chosen_copy_records_the_name_of_the_former_data() {
    let facts = facts(vec![node("a", NodeState::Ready, &[])], "old");
    for (is_chosen, expected) in [(true, "kept"), (false, "")] {
        let mut open = restore(RestorePhase::Switching);
        open.volumes[0].is_chosen = is_chosen;
        let (copy, node) = ("copy".into(), "a".into());
        let step = Step::Switch { at: 0, node, copy };
        Runner::default().conclude(&mut open, &facts, &step, Outcome::Switched("kept".into()));
        assert_eq!(open.volumes[0].retired, expected);
    }
}
