mod outcomes;
mod switch;
mod waits;

use super::*;
use model::control::FoundNode;
use model::volume::standby::{Member, Standbys};
use model::{ClaimState, Meta, NodeSpec, NodeStatus, Role};

fn node(id: &str, state: NodeState, copies: &[(&str, &str)]) -> Node {
    let copy = |(name, mark): &(&str, &str)| VolumeCopy {
        name: (*name).into(),
        volume: "data".into(),
        mark: (*mark).into(),
        ..VolumeCopy::default()
    };
    let mut node = Node {
        id: id.into(),
        meta: Meta::default(),
        spec: NodeSpec::default(),
        role: Role::Worker,
        description: None,
        status: NodeStatus {
            state,
            ..NodeStatus::default()
        },
        certificate: None,
        manager: None,
        copies: Default::default(),
    };
    node.copies.list = copies.iter().map(copy).collect();
    node
}

/// The first node has the claim on `data`, with this mark.
fn facts(nodes: Vec<Node>, mark: &str) -> Facts {
    let claim = Claim::with_mark("data".into(), mark.into(), "db", &nodes[0], ClaimState::New);
    let found = |node| FoundNode {
        node: Arc::new(node),
        leader: false,
        reachable: true,
    };
    Facts {
        found: Found {
            claims: vec![Arc::new(claim)],
            nodes: nodes.into_iter().map(found).collect(),
            ..Found::default()
        },
        now: Timestamp::default() + RELOCATE_AFTER,
    }
}

fn claim_in(facts: &mut Facts) -> &mut Claim {
    Arc::make_mut(&mut facts.found.claims[0])
}

/// A restore of `data` on `a`, which has copied its backup. From the switch on, it replaces the mark `old`.
fn restore(phase: RestorePhase) -> StackRestore {
    let mut volume = RestoredVolume::new("data".into(), "id".into(), "copy".into(), &"a".into());
    volume.is_copied = true;
    if phase == RestorePhase::Switching {
        volume.replaces = "old".into();
    }
    StackRestore {
        at: Some(Timestamp(1)),
        phase,
        volumes: vec![volume],
        ..StackRestore::default()
    }
}

#[test]
fn a_switch_whose_answer_was_lost_is_not_repeated() {
    let mut open = restore(RestorePhase::Switching);
    let before = [("data", "old"), ("copy", "")];
    let before = facts(vec![node("a", NodeState::Ready, &before)], "old");
    assert!(matches!(next(&mut open, &before), Step::Switch { copy, .. } if copy == "copy"));
    let after = facts(vec![node("a", NodeState::Ready, &[("data", "new")])], "new");
    assert_eq!(next(&mut open, &after), Step::Record);
    assert!(open.volumes[0].is_switched && open.is_open());
    next(&mut open, &after);
    assert_eq!(open.phase, RestorePhase::Succeeded);
}

#[test]
fn a_lost_node_is_given_up_only_once_its_tasks_are_known_to_have_ended() {
    let nodes = [("a", NodeState::Down), ("b", NodeState::Ready)];
    let facts = facts(nodes.map(|(id, it)| node(id, it, &[])).into(), "old");
    let stopping = next(&mut restore(RestorePhase::Stopping), &facts);
    assert!(matches!(stopping, Step::Wait(_)), "{stopping:?}");
    let switching = next(&mut restore(RestorePhase::Switching), &facts);
    assert_eq!(switching, Step::Relocate(vec!["b".into()]));
}

#[test]
fn a_node_that_has_just_gone_down_is_waited_for() {
    let mut facts = facts(vec![node("a", NodeState::Down, &[])], "old");
    facts.now = Timestamp::default() + RELOCATE_AFTER / 2;
    let step = next(&mut restore(RestorePhase::Switching), &facts);
    assert!(matches!(step, Step::Wait(_)), "{step:?}");
}

#[test]
fn the_volumes_of_a_lost_node_go_to_the_other_volumes_or_else_to_a_standby() {
    let mut nodes = vec![node("a", NodeState::Down, &[])];
    nodes.extend(["drained", "free", "standby", "b"].map(|id| node(id, NodeState::Ready, &[])));
    nodes[1].spec.availability = Availability::Drain;
    let logs = Claim::with_mark(
        "logs".into(),
        "old".into(),
        "db",
        &nodes[4],
        ClaimState::New,
    );
    let mut facts = facts(nodes, "old");
    facts.found.claims.push(Arc::new(logs));
    let member = Member {
        id: "id".into(),
        node: "standby".into(),
        host: "standby".into(),
    };
    claim_in(&mut facts).standbys = Some(Box::new(Standbys {
        members: vec![member],
        ..Standbys::default()
    }));
    let mut open = restore(RestorePhase::Switching);
    let logs = RestoredVolume::new("logs".into(), "id".into(), "copy".into(), &"b".into());
    open.volumes.push(logs);
    let best_first = ["b", "standby", "free"].map(NodeId::from);
    assert_eq!(next(&mut open, &facts), Step::Relocate(best_first.into()));
}

#[test]
fn a_volume_that_has_failed_over_is_copied_again() {
    let mut open = restore(RestorePhase::Switching);
    let facts = facts(vec![node("b", NodeState::Ready, &[])], "taken");
    assert_eq!(next(&mut open, &facts), Step::Record);
    assert_eq!(next(&mut open, &facts), Step::Copy(0));
    let volume = &open.volumes[0];
    assert_eq!((volume.to.as_str(), &*volume.replaces), ("b", "taken"));
}

#[test]
fn a_failover_neither_begins_the_switch_nor_repeats_it() {
    let facts = facts(vec![node("b", NodeState::Ready, &[])], "taken");
    let mut early = restore(RestorePhase::Copying);
    next(&mut early, &facts);
    assert!(!early.volumes[0].is_copied && !early.may_be_mixed());
    let mut late = restore(RestorePhase::Switching);
    late.volumes[0].is_switched = true;
    next(&mut late, &facts);
    assert!(late.volumes[0].is_copied && late.volumes[0].replaces == "old");
}

#[test]
fn a_cancelled_restore_goes_back_if_it_may_have_switched() {
    let facts = facts(vec![node("a", NodeState::Ready, &[])], "old");
    let cancelled = |phase| {
        let mut open = restore(phase);
        open.is_cancelled = true;
        next(&mut open, &facts);
        open
    };
    let early = cancelled(RestorePhase::Stopping);
    assert!(early.phase == RestorePhase::Failed && !early.may_be_mixed());
    let late = cancelled(RestorePhase::Switching);
    assert!(late.is_open() && late.at.is_none() && late.volumes[0].source == "old");
}

#[test]
fn a_forced_restore_leaves_its_lost_node_without_waiting_for_its_tasks() {
    let nodes = [("a", NodeState::Down), ("b", NodeState::Ready)];
    let facts = facts(nodes.map(|(id, it)| node(id, it, &[])).into(), "old");
    let mut open = restore(RestorePhase::Copying);
    open.volumes[0].is_forced = true;
    assert_eq!(next(&mut open, &facts), Step::Relocate(vec!["b".into()]));
    open.volumes[0].to = "b".into();
    for phase in [RestorePhase::Stopping, RestorePhase::Switching] {
        assert_eq!((next(&mut open, &facts), open.phase), (Step::Record, phase));
    }
    let step = next(&mut open, &facts);
    assert!(
        matches!(&step, Step::Switch { node, .. } if node.as_str() == "b"),
        "{step:?}"
    );
}

#[test]
fn an_undo_takes_the_copy_of_the_standby_in_step_only_if_the_data_itself_is_gone() {
    let taken = |own: Option<NodeState>, standby: &str| {
        let of_standbys = [("earlier", "old.standby"), ("last", "old.standby")];
        let mut nodes = vec![node("b", NodeState::Ready, &of_standbys)];
        nodes.extend(own.map(|state| node("a", state, &[("former", "old")])));
        let (mut last, facts) = (restore(RestorePhase::Switching), facts(nodes, "new"));
        last.volumes[0].standby = standby.into();
        let mut undo = super::undo(&last, &facts.found)?;
        match [(); 3].map(|()| next(&mut undo, &facts)) {
            [.., Step::Switch { copy, .. }] => Ok(copy),
            steps => Err(format!("{steps:?}")),
        }
    };
    assert_eq!(taken(Some(NodeState::Ready), "last"), Ok("former".into()));
    assert!(
        taken(Some(NodeState::Down), "last")
            .unwrap_err()
            .contains("is not ready")
    );
    assert_eq!(taken(None, "last"), Ok("last".into()));
    assert!(taken(None, "").unwrap_err().contains("no longer exists"));
}

#[test]
fn the_switch_to_a_chosen_copy_fails_where_a_restore_would_wait_or_copy() {
    let chosen = |phase| {
        let mut open = restore(phase);
        open.volumes[0].is_chosen = true;
        open
    };
    let copies = [("data", "old"), ("copy", "other")];
    let on = |id, state| facts(vec![node(id, state, &copies)], "old");
    let mut open = chosen(RestorePhase::Copying);
    let mut unreported = facts(vec![node("a", NodeState::Ready, &copies[..1])], "old");
    assert_eq!(next(&mut open, &unreported), Step::AwaitTasks);
    let steps = [(); 3].map(|()| next(&mut open, &on("a", NodeState::Ready)));
    assert!(
        matches!(&steps[2], Step::Switch { copy, .. } if copy == "copy"),
        "{steps:?}"
    );
    unreported.now = unreported.now + REPORT_WAIT;
    for (phase, facts) in [
        (RestorePhase::Copying, unreported),
        (RestorePhase::Stopping, on("a", NodeState::Down)),
        (RestorePhase::Switching, on("a", NodeState::Down)),
        (RestorePhase::Switching, on("b", NodeState::Ready)),
    ] {
        let mut open = chosen(phase);
        assert_eq!(
            (next(&mut open, &facts), open.phase),
            (Step::Record, RestorePhase::Failed)
        );
    }
}

#[test]
fn an_undo_needs_a_replaced_volume_and_a_standby_of_its_former_data() {
    let with_standby = |mark| facts(vec![node("b", NodeState::Ready, &[("last", mark)])], "new");
    let early = restore(RestorePhase::Failed);
    let refusal = super::undo(&early, &with_standby("old.standby").found).unwrap_err();
    assert!(refusal.contains("nothing to undo"), "{refusal}");
    let mut last = restore(RestorePhase::Switching);
    last.volumes[0].standby = "last".into();
    let refusal = super::undo(&last, &with_standby("other.standby").found).unwrap_err();
    assert!(refusal.contains("no longer exists"), "{refusal}");
    let own = facts(vec![node("a", NodeState::Ready, &[("kept", "old")])], "new");
    assert_eq!(super::undo(&last, &own.found), Ok(last.undo()));
}

#[test]
fn a_cancelled_switch_to_a_chosen_copy_does_not_wait_for_its_report() {
    let mut open = restore(RestorePhase::Copying);
    (open.volumes[0].is_chosen, open.is_cancelled) = (true, true);
    next(
        &mut open,
        &facts(vec![node("a", NodeState::Ready, &[])], "old"),
    );
    assert_eq!(open.phase, RestorePhase::Failed);
}
