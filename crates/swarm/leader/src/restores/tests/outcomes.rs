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
