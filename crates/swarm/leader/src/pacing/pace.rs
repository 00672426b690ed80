//! How often each agent sends heartbeats, and how long it lets others go first at a new leader. Both follow the number
//! of nodes, as the deadlines of this leader and of the next one do.

use crate::{Limits, PROMPT_SESSIONS, TIME_PER_SESSION, heartbeat_period};
use model::NodeId;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

/// Each agent's share of the window of turns at a new leader: a few times the cost of a handshake and of comparing the
/// node's tasks. If all came at once, the leader would serve nothing else for a while.
const TURN: Duration = Duration::from_millis(4);
const _: () = assert!(
    2 * TURN.as_micros() <= TIME_PER_SESSION.as_micros(),
    "the leader must wait for a second attempt"
);
/// The turns take up this first part of the window. The rest lets a slow leader catch up before any attempt is repeated.
const BUSY_PART: f64 = 0.25;
/// The interval for the leader's own agent, whose silence the leader tolerates for much longer. These heartbeats are most
/// of what an idle lone manager does.
const OWN_HEARTBEAT_PERIOD: Duration = Duration::from_millis(2500);

/// What the replicated state means for sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Swarm {
    /// The interval between heartbeats.
    pub period: Duration,
    /// The time in which each node has one turn.
    pub window: Duration,
}

/// Which pace an agent gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Agent {
    /// The agent of the leader's own node.
    Own,
    /// That of any other node.
    Current,
}

/// What one agent is told.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pace {
    /// The interval between its heartbeats.
    pub period: Duration,
    /// How long it lets others go first at a new leader.
    pub delay: Duration,
    /// The time from one of its turns to the next.
    pub window: Duration,
}

impl Swarm {
    /// Reads it from the replicated state.
    pub fn of(view: &store::Store, limits: &Limits) -> Swarm {
        Swarm {
            period: heartbeat_period(view, limits),
            window: window(view.nodes().len()),
        }
    }

    /// A node's place in the window depends only on its ID, so the turns stay spread however the sessions were opened.
    pub fn pace(&self, agent: Agent, node: &NodeId) -> Pace {
        let mut hasher = DefaultHasher::new();
        node.hash(&mut hasher);
        let place = hasher.finish() as f64 / u64::MAX as f64;
        let period = match agent {
            Agent::Own => OWN_HEARTBEAT_PERIOD,
            Agent::Current => self.period,
        };
        Pace {
            period,
            delay: self.window.mul_f64(place * BUSY_PART),
            window: self.window,
        }
    }
}

/// The time for the turns of all nodes. They are rounded down to two significant bits, because each change is a message
/// to all nodes.
pub fn window(nodes: usize) -> Duration {
    let turns = nodes.saturating_sub(PROMPT_SESSIONS);
    if turns == 0 {
        return Duration::ZERO;
    }
    let dropped = turns.ilog2().saturating_sub(1);
    TURN * u32::try_from(turns >> dropped << dropped).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_are_spread_over_the_first_quarter_of_the_window() {
        let swarm = Swarm {
            period: Duration::from_secs(1),
            window: window(5000),
        };
        let mut quarters = [0; 4];
        for node in 0..1000 {
            let pace = swarm.pace(Agent::Current, &node.to_string().into());
            assert_eq!(pace.period, swarm.period);
            quarters[(pace.delay.div_duration_f64(swarm.window / 4) * 4.0) as usize] += 1;
        }
        assert!(quarters.iter().all(|it| *it > 150), "{quarters:?}");
    }
}
