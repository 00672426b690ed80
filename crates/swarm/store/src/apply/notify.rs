//! Changes of the receivers of notifications. They keep the cluster's version, so they never make a `swarm update` fail.

use super::Run;
use crate::Store;
use crate::guard::{exists, not_found};
use model::notify::{MAX_RECEIVERS, Receiver, ReceiverChange};
use model::{Cluster, Refusal};
use std::sync::Arc;

impl Store {
    /// The receivers of notifications, oldest first.
    pub fn receivers(&self) -> &[Arc<Receiver>] {
        self.cluster()
            .map(|it| it.receivers.as_slice())
            .unwrap_or_default()
    }
}

impl Run<'_> {
    pub(super) fn change_receivers(&mut self, change: &ReceiverChange) -> Result<(), Refusal> {
        let mut cluster = Cluster::clone(&*self.tables.known_cluster()?);
        let all = &mut cluster.receivers;
        match change {
            ReceiverChange::Add(new) => {
                if all.iter().any(|it| it.name == new.name) {
                    return Err(exists("receiver", &new.name));
                }
                if let Some(old) = all.iter().find(|it| it.access.url == new.access.url) {
                    return Err(Refusal::NotNow(format!(
                        "receiver {} has this URL already: remove it first",
                        old.name
                    )));
                }
                if all.len() >= MAX_RECEIVERS {
                    return Err(Refusal::NotNow(format!(
                        "a swarm has at most {MAX_RECEIVERS} receivers: remove one first"
                    )));
                }
                all.push(Arc::new(new.clone()));
            }
            ReceiverChange::Remove(name) => {
                let at = all.iter().position(|it| it.name == *name);
                all.remove(at.ok_or_else(|| not_found("receiver", name))?);
            }
            ReceiverChange::Record { id, delivery } => {
                let receiver = all.iter_mut().find(|it| it.id == *id);
                let receiver = receiver.ok_or_else(|| not_found("receiver", id))?;
                Arc::make_mut(receiver).delivery.clone_from(delivery);
            }
        }
        self.put(cluster);
        Ok(())
    }
}
