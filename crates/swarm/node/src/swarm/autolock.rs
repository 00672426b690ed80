//! Keeps the keys on a running manager's disk wrapped with the cluster's unlock key, or unwrapped if it has none.

use super::local_node::{self, LocalNode, RETRY_DELAY};
use super::state::Paths;
use super::{Swarm, SwarmError, ca_client};
use isolation::MutexGuard;
use manager::{Connector, Manager};
use model::cluster::UnlockKey;
use model::control::{ControlError, Found, Query};
use model::{Cluster, ClusterSpec};
use pki::{Identity, WrappingKey};
use std::sync::Arc;
use std::time::Duration;
use store::Event;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Instant, sleep, timeout_at};

/// How long the manager that has made a new unlock key waits for a client to read it, before it locks with it anyway.
/// Command lines read it within milliseconds. A crash before that must not leave only a key that nobody has seen.
const READ_WAIT: Duration = Duration::from_secs(10);

impl Swarm {
    /// Makes an unlock key for the cluster's spec.
    pub fn new_unlock_key(&self) -> UnlockKey {
        let until = Instant::now() + READ_WAIT;
        self.inner.key_unread.send_replace(Some(until));
        WrappingKey::generate().unlock_key()
    }

    /// Notes that a client is being sent the unlock key.
    pub fn note_key_read(&self) {
        self.inner.key_unread.send_replace(None);
    }

    /// Follows the cluster's unlock key. Never completes.
    pub(super) async fn follow_autolock(&self, local_node: &Arc<LocalNode>) {
        if let Some(manager) = &local_node.manager {
            self.follow_cluster(local_node, manager).await;
        }
        std::future::pending().await
    }

    async fn follow_cluster(&self, local_node: &Arc<LocalNode>, manager: &Manager) {
        let mut events = manager.all_events();
        // The standby certificate depends on the CA.
        let inputs = |cluster: &Cluster| (cluster.spec.unlock_key.clone(), cluster.trust.serial);
        let mut applied = None;
        loop {
            let seen = manager.local(|view| view.cluster().map(|cluster| inputs(cluster)));
            let is_wanted = seen.as_ref().is_some_and(|(key, _)| key.is_some());
            let is_on = local_node.paths.fingerprint().is_some();
            if seen.is_some() && seen != applied && (is_wanted || is_on) {
                match self.apply_autolock(local_node, manager).await {
                    Ok(cluster) => applied = Some(inputs(&cluster)),
                    Err(error) => {
                        tracing::warn!(%error, "this manager has not applied the autolock setting; trying again");
                        sleep(RETRY_DELAY).await;
                        continue;
                    }
                }
            }
            loop {
                match events.recv().await {
                    Ok(batch) if batch.events.iter().any(|e| matches!(e, Event::Cluster(_))) => {
                        break;
                    }
                    Ok(_) => {}
                    Err(RecvError::Lagged(_)) => break,
                    Err(RecvError::Closed) => return,
                }
            }
        }
    }

    /// Returns the cluster whose setting was applied. Each step can be repeated.
    async fn apply_autolock(
        &self,
        local_node: &Arc<LocalNode>,
        manager: &Manager,
    ) -> Result<Arc<Cluster>, SwarmError> {
        let mut unread = self.inner.key_unread.subscribe();
        let until = *unread.borrow();
        if let Some(until) = until {
            drop(timeout_at(until, unread.wait_for(Option::is_none)).await);
        }
        // Ask the leader: a manager that replays its log passes through the earlier settings.
        let cluster = cluster_of(manager.query(Query::Cluster).await)?;
        let paths = &local_node.paths;
        // Calls to other managers are made without a turn, so that they delay neither a shutdown nor a leave.
        if cluster.spec.unlock_key.is_some() {
            let Some(turn) = self.turn_of(local_node).await else {
                return Ok(cluster);
            };
            paths.issue_standby(&cluster, &local_node.node())?;
            drop(turn);
            // The CA must know the standby key before this manager depends on it.
            local_node.report().await?;
        }
        let Some(turn) = self.turn_of(local_node).await else {
            return Ok(cluster);
        };
        let raft = manager.raft();
        if let Some(key) = unlock_key(&cluster.spec)? {
            paths.set_lock(&key)?;
            paths.wrap_identity(local_node.credentials())?;
            let wrapped = raft.wrap_key(paths.raft_wrapping()).await;
            wrapped.map_err(SwarmError::refused)?;
        } else if paths.fingerprint().is_some() {
            raft.wrap_key(None).await.map_err(SwarmError::refused)?;
            paths.remove_lock(Some(local_node.credentials()))?;
        }
        self.report_unlock_key(paths.fingerprint());
        drop(turn);
        if paths.was_exposed(&local_node.identity()) {
            local_node.renew_key().await?;
        }
        Ok(cluster)
    }

    /// Holds back changes of the membership, unless one has replaced `local_node` already.
    async fn turn_of(&self, local_node: &Arc<LocalNode>) -> Option<MutexGuard<'_, ()>> {
        let turn = self.inner.changing.lock().await;
        self.is_taken(local_node).then_some(turn)
    }

    /// Sets the fingerprint that this node reports to the leader.
    fn report_unlock_key(&self, fingerprint: Option<String>) {
        if self.inner.fingerprint.send_replace(fingerprint.clone()) != fingerprint {
            let key = fingerprint.as_deref().unwrap_or("none");
            tracing::info!(key, "this manager needs another unlock key from now on");
            self.introduce_again();
        }
    }

    /// The fingerprint of the unlock key that this manager needs after a restart, if any.
    pub fn unlock_key_fingerprint(&self) -> Option<String> {
        self.inner.fingerprint.borrow().clone()
    }
}

/// The unlock key in a cluster's spec.
pub(super) fn unlock_key(spec: &ClusterSpec) -> Result<Option<WrappingKey>, SwarmError> {
    let damaged = || SwarmError::Refused("the unlock key of the swarm is damaged".into());
    let parse = |key: &UnlockKey| WrappingKey::parse(&key.0).ok_or_else(damaged);
    spec.unlock_key.as_ref().map(parse).transpose()
}

/// Gets the cluster's unlock key for a node that becomes a manager, before that stores any key.
pub(super) async fn prepare(
    paths: &Paths,
    identity: &Identity,
    managers: &[String],
) -> Result<(), SwarmError> {
    let connector = Connector::new(local_node::credentials(identity.clone())?);
    let found = ca_client::query(&connector, managers, &Query::Cluster).await?;
    let cluster = cluster_of(Ok(found))?;
    let Some(key) = unlock_key(&cluster.spec)? else {
        return paths.remove_lock(None);
    };
    // Do this first: a node that is locked without a standby identity cannot keep its tasks.
    paths.issue_standby(&cluster, identity.node())?;
    paths.set_lock(&key)
}

fn cluster_of(answer: Result<Found, ControlError>) -> Result<Arc<Cluster>, SwarmError> {
    let cluster = answer.map_err(SwarmError::refused)?.cluster;
    cluster.ok_or_else(|| SwarmError::Refused("the manager has no state yet".into()))
}
