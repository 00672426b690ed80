//! Nodes that are held at an earlier release.

use crate::{Kind, SWARM};
use model::node::END_HOLD;
use model::problem::Problem;
use store::Store;

pub(crate) fn of_swarm(view: &Store) -> Option<Problem> {
    let held = Vec::from_iter(view.nodes().filter_map(|it| Some((it.held_at()?, it))));
    let release = held.iter().map(|(release, _)| *release).min()?;
    let mut hosts = Vec::from_iter(held.iter().map(|(_, it)| it.hostname().to_owned()));
    hosts.sort();
    let (version, names) = (release.version(), hosts.join(", "));
    let problem = if view.format() > release.format() {
        let text = format!(
            "the log has a later format, so no manager can return to {version}, nor a worker that has run without the hold; hold-version is set on {names}"
        );
        Kind::HoldIneffective.warning(SWARM, text, END_HOLD)
    } else {
        let text = format!("the swarm is held at version {version} by {names}");
        let remedy = format!("once you no longer need to downgrade, {END_HOLD}");
        Kind::VersionHeld.note(SWARM, text, remedy)
    };
    Some(Problem { hosts, ..problem })
}
