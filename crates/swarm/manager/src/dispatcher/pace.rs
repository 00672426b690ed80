//! How often each agent sends heartbeats, and how long it lets others go first at a new leader. Both follow the number
//! of nodes, as the deadlines of this leader and of the next one do.

use leader::{PROMPT_SESSIONS, TIME_PER_SESSION};
use model::NodeId;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;
use wire::pb::dispatcher as pb;

/// The time between the turns of two agents at a new leader: a few times the cost of a handshake and of comparing the
/// node's tasks. If all came at once, the leader would serve nothing else for a while.
const TURN: Duration = Duration::from_millis(4);
const _: () = assert!(
    2 * TURN.as_micros() <= TIME_PER_SESSION.as_micros(),
    "the leader must wait for a second attempt"
);
/// Until the log has this format, the next leader may be one that waits neither for turns nor for rarer heartbeats.
const FORMAT_WITH_TURNS: u32 = model::Feature::Turns.format();
/// The interval for the leader's own agent, whose silence the leader tolerates for much longer. These heartbeats are most
/// of what an idle lone manager does.
const OWN_HEARTBEAT_PERIOD: Duration = Duration::from_millis(2500);

/// What the replicated state means for sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Swarm {
    pub(super) period: Duration,
    /// The time in which each node has one turn.
    pub(super) window: Duration,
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

impl Swarm {
    pub(crate) fn of(view: &store::Store, limits: &leader::Limits) -> Swarm {
        let period = leader::heartbeat_period(view, limits);
        Swarm {
            period: match view.format() < FORMAT_WITH_TURNS {
                true => period.min(leader::HEARTBEAT_PERIOD),
                false => period,
            },
            window: window(view.nodes().len(), view.format()),
        }
    }

    /// A node's place in the window depends only on its ID, so the turns stay spread however the sessions were opened.
    pub(super) fn pace(&self, agent: Agent, node: &NodeId) -> pb::Pace {
        let mut hasher = DefaultHasher::new();
        node.hash(&mut hasher);
        let place = hasher.finish() as f64 / u64::MAX as f64;
        let period = match agent {
            Agent::Own => OWN_HEARTBEAT_PERIOD,
            Agent::Current => self.period,
            Agent::Older => self.period.min(leader::HEARTBEAT_PERIOD),
        };
        pb::Pace {
            heartbeat_period: Some(period.into()),
            reconnect_delay: Some(self.window.mul_f64(place).into()),
            reconnect_window: Some(self.window.into()),
        }
    }
}

/// The turns are rounded down to two significant bits, because each change is a message to all nodes.
pub(super) fn window(nodes: usize, format: u32) -> Duration {
    let turns = nodes.saturating_sub(PROMPT_SESSIONS);
    if turns == 0 || format < FORMAT_WITH_TURNS {
        return Duration::ZERO;
    }
    let dropped = turns.ilog2().saturating_sub(1);
    TURN * u32::try_from(turns >> dropped << dropped).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_are_spread_over_the_window_unless_an_older_manager_may_lead() {
        assert_eq!(window(5000, FORMAT_WITH_TURNS - 1), Duration::ZERO);
        let swarm = Swarm {
            period: Duration::from_secs(1),
            window: window(5000, FORMAT_WITH_TURNS),
        };
        let mut quarters = [0; 4];
        for node in 0..1000 {
            let pace = swarm.pace(Agent::Older, &node.to_string().into());
            assert_eq!(pace.heartbeat_period, Some(leader::HEARTBEAT_PERIOD.into()));
            let delay = Duration::try_from(pace.reconnect_delay.unwrap()).unwrap();
            quarters[(delay.div_duration_f64(swarm.window) * 4.0) as usize] += 1;
        }
        assert!(quarters.iter().all(|it| *it > 150), "{quarters:?}");
    }
}
