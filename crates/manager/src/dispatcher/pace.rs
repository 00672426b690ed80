//! How often each agent sends heartbeats, and how long it lets others go first at a new leader. Both follow the number
//! of nodes, as the deadlines of this leader and of the next one do.

use leader::{PROMPT_SESSIONS, TIME_PER_SESSION};
use std::time::Duration;
use wire::pb::dispatcher as pb;

/// The time between the turns of two agents at a new leader: a few times the cost of a handshake and of comparing the
/// node's tasks. If all came at once, their attempts would time out and start again.
const TURN: Duration = Duration::from_millis(3);
const _: () = assert!(
    2 * TURN.as_micros() <= TIME_PER_SESSION.as_micros(),
    "the leader must wait for a second attempt"
);
/// The interval for the leader's own agent, whose silence the leader tolerates for much longer. These heartbeats are most
/// of what an idle lone manager does.
const OWN_HEARTBEAT_PERIOD: Duration = Duration::from_millis(2500);

/// What the replicated state means for sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Swarm {
    pub(crate) nodes: usize,
    pub(crate) period: Duration,
}

/// Which heartbeat period an agent gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Agent {
    /// The agent of the leader's own node.
    Own,
    /// It follows changes of the period.
    Current,
    /// It keeps its first period, which must therefore also suit a swarm that has shrunk.
    Older,
}

/// The pace of one agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pace {
    pub(crate) period: Duration,
    pub(crate) delay: Duration,
}

impl Swarm {
    pub(crate) fn of(view: &store::Store, limits: &leader::Limits) -> Swarm {
        Swarm {
            nodes: view.nodes().len(),
            period: leader::heartbeat_period(view, limits),
        }
    }

    /// The pace of an agent that has this many sessions ahead of it.
    pub(super) fn pace(&self, agent: Agent, ahead: usize) -> Pace {
        let turns = ahead.min(self.nodes).saturating_sub(PROMPT_SESSIONS);
        Pace {
            period: match agent {
                Agent::Own => OWN_HEARTBEAT_PERIOD,
                Agent::Current => self.period,
                Agent::Older => self.period.min(leader::HEARTBEAT_PERIOD),
            },
            delay: TURN * u32::try_from(turns).unwrap_or(u32::MAX),
        }
    }

    /// Whether a new leader would wait long enough for an agent with this delay. It may exceed that of the last turn by
    /// a third, so that not each removal of a node causes a message to all others.
    pub(super) fn allows(&self, delay: Duration) -> bool {
        delay * 3 <= self.pace(Agent::Current, self.nodes).delay * 4
    }
}

impl From<Pace> for pb::Pace {
    fn from(pace: Pace) -> pb::Pace {
        pb::Pace {
            heartbeat_period: Some(pace.period.into()),
            reconnect_delay: Some(pace.delay.into()),
        }
    }
}
