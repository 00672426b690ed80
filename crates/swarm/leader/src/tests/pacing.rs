//! How messages to agents are merged and spread over time.

use crate::feed::Update;
use crate::pacing::{Agent, Input, Output, Pacer, Swarm};
use crate::{HEARTBEAT_PERIOD, SessionId};
use model::assignment::{AssignmentChange, Assignments};
use std::time::Duration;

struct Case(Pacer);

impl Case {
    fn new(sessions: u64) -> Case {
        let mut case = Case(Pacer::default());
        for n in 0..sessions {
            case.at(
                0,
                Input::Opened(
                    SessionId(n),
                    n.to_string().into(),
                    Agent::Current,
                    Default::default(),
                ),
            );
        }
        case
    }

    /// The outputs at this millisecond, with the session and log index of each message.
    fn at(&mut self, millis: u64, input: Input<'_>) -> String {
        let show = |output| match output {
            Output::Pace(to, pace) => format!("pace {} {:?}", to.0, pace.period),
            Output::Assignments(to, it) => {
                format!("assign {} #{} ({})", to.0, it.index, it.changes.len())
            }
            Output::Facts(to, it) => format!("facts {} #{}", to.0, it.index),
            Output::RepeatAt(at) => format!("again {}", at.as_millis()),
        };
        let outputs = self.0.step(Duration::from_millis(millis), input);
        Vec::from_iter(outputs.into_iter().map(show)).join(", ")
    }
}

fn assign(
    session: u64,
    index: u64,
    complete: bool,
    changes: Vec<AssignmentChange>,
) -> Input<'static> {
    Input::Assign(
        SessionId(session),
        Assignments {
            index,
            complete,
            changes,
            digest: index,
        },
    )
}

fn removals(count: usize) -> Vec<AssignmentChange> {
    vec![AssignmentChange::Remove("t".into()); count]
}

fn inform(session: u64, index: u64) -> Input<'static> {
    Input::Inform(Update {
        index,
        sessions: vec![(SessionId(session), Default::default())],
        ..Update::default()
    })
}

const SEND_FACTS: Input<'static> = Input::SendFacts(&|_| true);

#[test]
fn changes_are_merged_and_sent_after_their_facts_and_before_a_complete_set() {
    let mut case = Case::new(1);
    for input in [
        assign(0, 1, false, removals(1)),
        inform(0, 2),
        assign(0, 2, false, removals(2)),
    ] {
        assert_eq!(case.at(0, input), "");
    }
    assert_eq!(
        case.at(0, assign(0, 3, true, vec![])),
        "facts 0 #2, assign 0 #2 (3), assign 0 #3 (0)"
    );
    assert_eq!(case.at(0, Input::SendHeld), "");
}

#[test]
fn a_message_is_held_back_only_while_it_is_small() {
    let secret = |bytes| {
        let (kind, spec) = (
            model::SecretOrConfigKind::Secret,
            super::secret_or_config_spec("key", bytes),
        );
        let secret = model::SecretOrConfig {
            id: "key".into(),
            kind,
            meta: Default::default(),
            spec,
        };
        vec![AssignmentChange::PutSecretOrConfig(secret.into())]
    };
    for (most, more) in [(removals(1000), removals(1)), (secret(1 << 20), secret(1))] {
        let mut case = Case::new(1);
        assert_eq!(case.at(0, assign(0, 1, false, most)), "");
        assert!(
            case.at(0, assign(0, 2, false, more))
                .starts_with("assign 0 #2")
        );
    }
}

#[test]
fn after_a_burst_assignments_leave_at_five_hundred_a_second() {
    let mut case = Case::new(3);
    for (millis, allowed) in [(5000, 1006), (5020, 10)] {
        for _ in 0..allowed {
            case.at(millis, assign(0, 1, false, vec![]));
            assert_eq!(
                case.at(millis, Input::SendHeld),
                format!("assign 0 #1 (0), again {millis}")
            );
        }
        case.at(millis, assign(0, 1, false, vec![]));
        assert_eq!(
            case.at(millis, Input::SendHeld),
            format!("again {}", millis + 20)
        );
    }
}

#[test]
fn facts_leave_in_passes_with_pauses_and_skip_agents_that_are_behind() {
    let mut case = Case::new(3);
    assert_eq!(case.at(10, SEND_FACTS), "");
    (0..3).for_each(|session| drop(case.at(10, inform(session, 1))));
    let is_not_last = |id: SessionId| id.0 != 2;
    assert_eq!(
        case.at(10, Input::SendFacts(&is_not_last)),
        "facts 0 #1, again 10"
    );
    assert!(case.0.are_facts_queued());
    assert_eq!(
        case.at(10, Input::SendFacts(&is_not_last)),
        "facts 1 #1, again 16"
    );
    assert!(!case.0.are_facts_queued());
    case.at(11, inform(2, 2));
    assert_eq!(case.at(15, SEND_FACTS), "again 16");
    assert_eq!(case.at(16, SEND_FACTS), "facts 2 #2");
}

#[test]
fn many_facts_delay_further_ones_and_only_the_assignments_that_need_them() {
    let mut case = Case::new(2);
    for input in [
        Input::FactsSent(10_000),
        inform(0, 1),
        assign(0, 1, false, vec![]),
        assign(1, 1, false, vec![]),
    ] {
        case.at(100, input);
    }
    assert_eq!(case.at(100, Input::SendHeld), "assign 1 #1 (0), again 100");
    assert_eq!(case.at(100, SEND_FACTS), "again 160");
    assert_eq!(case.at(140, SEND_FACTS), "facts 0 #1, assign 0 #1 (0)");
}

#[test]
fn agents_are_told_of_a_new_pace_once() {
    let mut case = Case::new(1);
    let swarm = Swarm {
        period: 2 * HEARTBEAT_PERIOD,
        window: Duration::ZERO,
    };
    assert_eq!(case.at(0, Input::Swarm(swarm)), "pace 0 1s");
    assert_eq!(case.at(0, Input::Swarm(swarm)), "");
}

#[test]
fn in_a_large_swarm_heartbeats_get_rarer_and_nodes_take_turns() {
    let nodes = (0..1024).map(|n| super::node(&n.to_string()).into());
    let view = store::Store::restore(store::Snapshot {
        nodes: nodes.collect(),
        ..store::Store::new().snapshot()
    });
    let swarm = Swarm::of(&view, &Default::default());
    assert_eq!(
        (swarm.period.as_millis(), swarm.window.as_millis()),
        (1000, 768 * 4)
    );
}
