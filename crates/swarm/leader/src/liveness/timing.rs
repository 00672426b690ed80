//! The period of heartbeats, and the timeouts that follow from it.

use crate::io::Limits;
use std::time::Duration;
use store::Store;

/// The longest interval between heartbeats in a small swarm.
pub const HEARTBEAT_PERIOD: Duration = Duration::from_millis(500);
/// The heartbeats that must fit into the time after which a node counts as silent.
const HEARTBEATS: u32 = 4;
/// The heartbeat period that Docker's CLI sends by default. It is taken to mean Starling's own default.
const DOCKER_DEFAULT_PERIOD: Duration = Duration::from_secs(5);
/// The number of missed heartbeats that makes a node silent, as in Docker.
const MISSED_HEARTBEATS: u32 = 3;
/// The minimum silence timeout, regardless of settings. A shorter one would expire on busy hosts.
const LEAST_SILENCE: Duration = Duration::from_secs(1);
/// A node that is silent for this long, or for half its silence timeout, is quiet and gets no new connections. Two
/// heartbeats are missing by then. Its tasks stay, so a false positive only causes uneven load.
pub(super) const QUIET: Duration = Duration::from_secs(1);
/// Heartbeats arrive at least every half second, so a node this close to being quiet has missed one.
pub(super) const NEARLY_QUIET: Duration = Duration::from_millis(400);
/// The period and the timeouts grow by their base value for each such number of nodes. The leader thus gets at most
/// some 2,000 heartbeats a second, which take a tenth of a core.
const NODES_PER_STEP: usize = 1024;
/// The limit of that factor, at which a node is silent after 16 s.
const MAX_STRETCH: u32 = 8;
/// Up to this many nodes come to a new leader at once. More of them take turns.
pub const PROMPT_SESSIONS: usize = 200;
/// How much longer a new leader waits for each further node: time for a turn, and for a second attempt.
pub const TIME_PER_SESSION: Duration = Duration::from_millis(8);

/// How much later than in a small swarm a node may come to a new leader.
pub(crate) fn turns(view: &Store) -> Duration {
    let turns = view.nodes().len().saturating_sub(PROMPT_SESSIONS);
    TIME_PER_SESSION * u32::try_from(turns).unwrap_or(u32::MAX)
}

/// The factor for the period and the timeouts in a swarm of this size.
pub(super) fn stretch(view: &Store) -> u32 {
    let factor = 1 + view.nodes().len() / NODES_PER_STEP;
    u32::try_from(factor).map_or(MAX_STRETCH, |factor| factor.min(MAX_STRETCH))
}

/// How long a node may be silent: three times the cluster's heartbeat period, as in Docker, if one is set.
pub(crate) fn silence(view: &Store, limits: &Limits) -> Duration {
    let period = view.cluster().map(|cluster| cluster.spec.heartbeat_period);
    match period {
        None | Some(DOCKER_DEFAULT_PERIOD) => limits.node_silence * stretch(view),
        Some(period) => period.saturating_mul(MISSED_HEARTBEATS).max(LEAST_SILENCE),
    }
}

/// How long a node may be silent before new connections go elsewhere.
pub(super) fn quiet(view: &Store, silence: Duration) -> Duration {
    (QUIET * stretch(view)).min(silence / 2)
}

/// The interval at which the leader expects heartbeats.
pub fn heartbeat_period(view: &Store, limits: &Limits) -> Duration {
    (HEARTBEAT_PERIOD * stretch(view)).min(silence(view, limits) / HEARTBEATS)
}
