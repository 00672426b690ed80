//! Passes the state of this host's tunnels on to the leader, to the router's health path and to `swarm join`.

use super::Routing;
use super::status::Progress;
use model::encryption::{Encryption, Reach};
use std::time::Duration;

/// How long a node that has joined waits for its first facts. They come with its session.
const FACTS_LIMIT: Duration = Duration::from_secs(3);
/// How long the node then waits for the probes of its tunnels, which give up after about 7 s.
const PROBES_LIMIT: Duration = Duration::from_secs(10);

impl Routing {
    /// Records the state of the tunnels. `reached` is the stage of encryption that all networks have reached, or `None` if
    /// that is in doubt. `reach` is what the probes have found.
    pub(crate) fn set_tunnels(&self, reached: Option<Encryption>, reach: Option<Reach>) {
        if !self.has_joined() {
            return;
        }
        self.0.set_unfit(reach.iter().any(|it| it.is_cut_off));
        self.0.progress.send_if_modified(|progress| {
            let reached = reached.unwrap_or(progress.encryption);
            let is_new = (reached, &reach) != (progress.encryption, &progress.reach);
            (progress.encryption, progress.reach) = (reached, reach);
            is_new
        });
    }

    /// What the probes have found, once this host has an ingress network.
    pub(crate) fn reach(&self) -> Option<Reach> {
        self.0
            .progress
            .borrow()
            .reach
            .clone()
            .filter(|it| it.port != 0)
    }

    /// Waits until a node that has joined knows whether its encrypted tunnels work, if it has any.
    pub(crate) async fn tunnels_checked(&self) {
        self.0.wait(FACTS_LIMIT, |it| it.reach.is_some()).await;
        let is_known = |progress: &Progress| {
            !progress
                .reach
                .iter()
                .any(|reach| reach.is_encrypted && reach.is_pending)
        };
        self.0.wait(PROBES_LIMIT, is_known).await;
    }
}
