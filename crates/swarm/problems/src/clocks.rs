//! The clocks of the nodes.

use crate::{Kind, SWARM};
use model::problem::Problem;
use model::{NodeId, Timestamp};
use notation::units::human_duration;
use std::collections::BTreeMap;
use std::time::Duration;
use store::Store;

/// The skew that is a problem. A heartbeat's way to a busy leader counts too, so it cannot be measured more finely.
const MAX_SKEW: Duration = Duration::from_secs(10);
/// The hosts that the problem lists. If the leader's clock is wrong, all others differ.
const MAX_HOSTS: usize = 20;

/// The nanoseconds by which a node's clock is ahead of the leader's, if it differs too much.
pub fn skew(node: Timestamp, leader: Timestamp) -> Option<i64> {
    let is_skewed = node.since(leader).max(leader.since(node)) > MAX_SKEW;
    is_skewed.then(|| node.0.saturating_sub(leader.0))
}

/// One problem for all nodes, because it is unknown whose clock is right.
pub(crate) fn of_swarm(view: &Store, skews: &BTreeMap<NodeId, i64>) -> Option<Problem> {
    let known = skews
        .iter()
        .filter_map(|(id, ahead)| Some((view.node(id)?.hostname(), *ahead)));
    let mut all = Vec::from_iter(known);
    all.sort_by_key(|(_, ahead)| std::cmp::Reverse(ahead.unsigned_abs()));
    let (host, ahead) = *all.first()?;
    let by = human_duration(Duration::from_nanos(ahead.unsigned_abs())).to_lowercase();
    let how = if ahead > 0 { "ahead of" } else { "behind" };
    let mut text = format!("the clock of {host} is {by} {how} the leader's");
    if all.len() > 1 {
        text += &format!("; {} nodes differ from the leader", all.len());
    }
    let remedy =
        "synchronize these hosts and the leader with a time server, for example with chrony";
    Some(Problem {
        hosts: all.iter().take(MAX_HOSTS).map(|it| it.0.into()).collect(),
        ..Kind::ClockSkew.warning(SWARM, text, remedy)
    })
}
