//! Garbage collection of unused images: when it runs, and which images it keeps.

use crate::Swarm;
use crate::host::{Host, unix_nanos};
use crate::membership::Parts;
use agent::AgentStatus;
use backend::events::{EventHub, of_removal};
use engine::Engine;
use images::ImageId;
use manager::Connector;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The interval between checks. Images become garbage over time, and a check only reads memory.
const PERIOD: Duration = Duration::from_secs(60);
/// The timeout for the leader to list the services' images, and the delay before retrying.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// Keeps unused images within `unused-images-limit`.
#[derive(Clone)]
pub struct Collector {
    engine: Engine,
    host: Arc<dyn Host>,
    events: EventHub,
}

impl Collector {
    /// Creates the collector of a daemon.
    pub fn of(parts: &Parts) -> Collector {
        Collector {
            engine: parts.engine.clone(),
            host: parts.host.clone(),
            events: parts.events.clone(),
        }
    }

    /// Collects images whenever this host is not in a swarm.
    pub async fn alone(self, swarm: Swarm) {
        loop {
            let is_alone = swarm.membership().borrow().is_none() && !swarm.is_locked();
            if is_alone && let Some(limit) = self.exceeded_limit(false) {
                self.collect(limit, &[]).await;
            }
            tokio::time::sleep(PERIOD).await;
        }
    }

    /// Collects images while the agent runs. Queries the leader first each time, and keeps the images that it lists.
    pub(crate) async fn in_swarm(
        self,
        managers: Connector,
        mut agent: watch::Receiver<AgentStatus>,
    ) {
        while let Some(leader) = leader(&mut agent).await {
            if let Some(limit) = self.exceeded_limit(true) {
                match tokio::time::timeout(ANSWER_LIMIT, managers.service_images(&leader)).await {
                    Ok(Ok(names)) => self.collect(limit, &names).await,
                    answer => {
                        tracing::debug!(
                            ?answer,
                            "no images are collected: the leader did not list the needed ones"
                        );
                        tokio::time::sleep(ANSWER_LIMIT).await;
                        continue;
                    }
                }
            }
            tokio::time::sleep(PERIOD).await;
        }
    }

    fn exceeded_limit(&self, in_swarm: bool) -> Option<u64> {
        let limit = self.host.unused_images_limit(in_swarm)?;
        let garbage = self
            .engine
            .images()
            .garbage(limit, &|id| self.has_container(id));
        (!garbage.is_empty()).then_some(limit)
    }

    fn has_container(&self, id: &ImageId) -> bool {
        !self.engine.users_of(id).is_empty()
    }

    async fn collect(&self, limit: u64, needed: &[String]) {
        let found = needed
            .iter()
            .filter_map(|name| self.engine.images().inspect(name).ok());
        let needed: BTreeSet<ImageId> = found.map(|image| image.id.clone()).collect();
        let this = self.clone();
        let work = move || {
            this.engine
                .images()
                .collect(limit, &|id| needed.contains(id) || this.has_container(id))
        };
        match isolation::plain::spawn_blocking(work).await {
            Ok(Ok(pruned)) => {
                for removal in &pruned.images {
                    tracing::info!(image = %removal.id, limit, "an image was removed: see --unused-images-limit");
                    of_removal(removal, unix_nanos()).for_each(|event| self.events.publish(event));
                }
            }
            Ok(Err(error)) => tracing::warn!(%error, "unused images could not be removed"),
            Err(error) => tracing::warn!(%error, "the collection of unused images failed"),
        }
    }
}

/// Waits for a session and returns the leader's address, or `None` if the agent has stopped.
async fn leader(agent: &mut watch::Receiver<AgentStatus>) -> Option<String> {
    agent
        .wait_for(|status| status.leader.is_some())
        .await
        .ok()?
        .leader
        .clone()
}
