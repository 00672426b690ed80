//! The handle to one member of the group.

use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::error::{ClientWriteError, RaftError};
use tokio::sync::{oneshot, watch};
use wire::raft::raft_server::RaftServer;

use crate::barrier::not_serving;
use crate::inner::Inner;
use crate::leader;
use crate::membership;
use crate::start;
use crate::transport::peer::Peers;
use crate::transport::service::RaftService;
use crate::types::{MemberNode, Proposal, Written};
use crate::{
    Compaction, Config, Connector, Halt, InitializeError, Leadership, Member, MembershipError,
    ProposeError, StartError, StateMachine,
};

/// How long a group of one may take to elect its leader: two syncs.
const INITIALIZE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for the shutdown announcement to reach the other members.
const SHUTDOWN_NOTICE_DELAY: Duration = Duration::from_millis(50);

/// An entry that was committed and applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// Its index in the log.
    pub index: u64,
    /// What [`StateMachine::apply`] returned for it on this node.
    pub reply: Vec<u8>,
}

/// One member of the group. Clones share it. Dropping the last one stops the member as a crash would; use
/// [`shutdown`](Self::shutdown) to stop gracefully.
#[derive(Clone)]
pub struct Raft {
    handle: Arc<Handle>,
}

struct Handle {
    inner: Arc<Inner>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        start::abort_tasks(&self.inner);
        self.inner.halt(Halt::ShutDown);
        let raft = self.inner.raft.clone();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(isolation::plain::boxed(
                async move { raft.shutdown().await },
            ));
        }
    }
}

impl Raft {
    /// Opens the directory, restores the state machine and starts the member. A member without a log waits until it is
    /// initialized or added by a leader.
    ///
    /// # Errors
    /// When the directory is in use, belongs to another member or is damaged, or on a disk error.
    pub fn start(
        config: Config,
        machine: Arc<dyn StateMachine>,
        connector: Arc<dyn Connector>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            let inner = start::start(
                config,
                machine,
                connector,
                Arc::new(|file| {
                    let _timer = metrics::Timer::start(&metrics::RECORDED.raft_syncs);
                    file.sync_data()
                }),
            )
            .await?;
            Ok(Self {
                handle: Arc::new(Handle { inner }),
            })
        })
    }

    /// Like [`start`](Self::start), with a sync function supplied by a test.
    #[cfg(test)]
    pub(crate) async fn start_on(
        config: Config,
        machine: Arc<dyn StateMachine>,
        connector: Arc<dyn Connector>,
        sync: crate::wal::Syncer,
    ) -> Result<Self, StartError> {
        let inner = start::start(config, machine, connector, sync).await?;
        Ok(Self {
            handle: Arc::new(Handle { inner }),
        })
    }

    /// Sets how much of the log is kept. The setting is local to this member.
    pub fn set_compaction(&self, compaction: Compaction) {
        let replace = |now: &mut Compaction| std::mem::replace(now, compaction) != compaction;
        self.handle.inner.compaction.send_if_modified(replace);
    }

    /// Encrypts this member's key file with `wrapping`, or decrypts it. Encrypting also replaces the key; what the
    /// previous key has sealed is then removed in the background.
    ///
    /// # Errors
    /// On a disk error, or if the member has stopped.
    pub async fn wrap_key(&self, wrapping: Option<crate::WrappingKey>) -> std::io::Result<()> {
        let inner = Arc::clone(&self.handle.inner);
        let wrap = move || {
            let (seal, dir) = (inner.wal.seal(), &inner.config.dir);
            inner.with_directory(|| seal.wrap(dir, wrapping.as_ref()))?;
            inner.key_replaced.notify_one();
            Ok(())
        };
        let wrapped = isolation::plain::spawn_blocking(wrap).await;
        wrapped.map_err(std::io::Error::other)?
    }

    /// Forms a new group with this node as its only member. Returns once it is the leader.
    ///
    /// # Errors
    /// When this node is part of a group already.
    pub fn initialize(&self) -> BoxFuture<'_, Result<(), InitializeError>> {
        Box::pin(async move {
            let inner = &self.handle.inner;
            let me = &inner.config.me;
            let node = MemberNode {
                node_id: me.node_id.clone(),
                addr: me.addr.clone(),
            };
            let members = std::collections::BTreeMap::from([(me.raft_id, node)]);
            match inner.raft.initialize(members).await {
                Ok(()) => {}
                Err(RaftError::APIError(_)) => return Err(InitializeError::AlreadyInitialized),
                Err(RaftError::Fatal(_)) => {
                    return Err(InitializeError::Stopped(inner.stop_reason()));
                }
            }
            let mut leadership = self.leadership();
            let led = leadership.wait_for(|now| now.is_leader || now.halted.is_some());
            let led = tokio::time::timeout(INITIALIZE_TIMEOUT, led)
                .await
                .is_ok_and(|led| led.is_ok_and(|now| now.is_leader));
            if led {
                Ok(())
            } else {
                Err(InitializeError::Stopped(inner.stop_reason()))
            }
        })
    }

    /// Whether this node has a log or a vote of a group.
    #[must_use]
    pub fn is_initialized(&self) -> bool {
        let wal = &self.handle.inner.wal;
        wal.ends().1.is_some() || wal.vote().is_some()
    }

    /// Replicates `entry` and returns the result of applying it. Calls may be concurrent. There is no time limit while
    /// this member keeps its quorum; when it loses it, the result is [`ProposeError::Unknown`]. When the caller drops
    /// the future, the entry may still be committed.
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub async fn propose(&self, entry: Vec<u8>) -> Result<Applied, ProposeError> {
        let inner = &self.handle.inner;
        let limit = inner.config.max_entry_bytes;
        if entry.len() > limit {
            return Err(ProposeError::TooLarge {
                size: entry.len(),
                limit,
            });
        }
        let mut leadership = inner.leadership.subscribe();
        let now = leadership.borrow_and_update().clone();
        if !now.is_leader {
            return Err(not_serving(inner));
        }
        let _timer = metrics::Timer::start(&metrics::RECORDED.raft_proposals);
        let written = Written::watched();
        let Ok(reply) = inner
            .raft
            .client_write_ff(Proposal::new(entry, written.clone()))
            .await
        else {
            return Err(ProposeError::Stopped {
                reason: inner.stop_reason(),
            });
        };
        let lost = async {
            // The sender lives in `inner`.
            let _ = leadership
                .wait_for(|later| !later.is_leader || later.term != now.term)
                .await;
        };
        let reply = tokio::select! {
            biased;
            reply = reply => reply,
            () = lost => return Err(ProposeError::Unknown),
        };
        match reply {
            Ok(Ok(done)) => Ok(Applied {
                index: done.log_id.index,
                reply: done.data.0,
            }),
            Ok(Err(ClientWriteError::ForwardToLeader(_))) if !written.is_marked() => {
                Err(not_serving(inner))
            }
            Err(_) if !written.is_marked() => Err(ProposeError::Stopped {
                reason: inner.stop_reason(),
            }),
            Ok(Err(_)) | Err(_) => Err(ProposeError::Unknown),
        }
    }

    /// Linearizable read: when it returns, the local state machine holds everything that was acknowledged before the
    /// call. Leader only. Concurrent callers share a pass. Returns the index of the last applied entry.
    ///
    /// # Errors
    /// [`ProposeError::NotLeader`] or [`ProposeError::Stopped`].
    pub async fn read_barrier(&self) -> Result<u64, ProposeError> {
        let inner = &self.handle.inner;
        let (sender, receiver) = oneshot::channel();
        let stopped = || ProposeError::Stopped {
            reason: inner.stop_reason(),
        };
        inner.read_waiters.send(sender).map_err(|_| stopped())?;
        receiver.await.map_err(|_| stopped())?
    }

    /// Adds `member`: as a learner, then, when it has the log, as a voter. Idempotent; waits for an earlier change. It
    /// continues if the caller drops the future.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub fn add_member(&self, member: Member) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            self.detached(membership::add(Arc::clone(&self.handle.inner), member))
                .await
        })
    }

    /// Removes a member, possibly this one. Fails if the remaining reachable members would not be a quorum, and with
    /// [`MembershipError::NotFound`] if the member was already removed.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub fn remove_member(&self, raft_id: u64) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            self.detached(membership::remove(Arc::clone(&self.handle.inner), raft_id))
                .await
        })
    }

    /// Notifies `member`, which [`force_new_group`](crate::force_new_group) dropped, of its removal when it comes back.
    /// Returns `true` once it is notified or has rejoined, and `false` if this member stops.
    pub fn dismiss(&self, member: Member) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let inner = &self.handle.inner;
            membership::dismiss(inner, &inner.peers, &member).await
        })
    }

    /// As [`Raft::dismiss`], over connections of `connector`, for a member that would refuse this one's.
    pub fn dismiss_through(
        &self,
        member: Member,
        connector: Arc<dyn crate::Connector>,
    ) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let inner = &self.handle.inner;
            let peers = Peers::new(connector, inner.config.max_entry_bytes);
            membership::dismiss(inner, &peers, &member).await
        })
    }

    /// Checks that [`Raft::remove_member`] would currently leave a quorum.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn may_remove(&self, raft_id: u64) -> Result<(), MembershipError> {
        membership::may_remove(&self.handle.inner, raft_id).await
    }

    /// Changes the address at which a member is reached.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub fn update_address(
        &self,
        raft_id: u64,
        addr: String,
    ) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            self.detached(membership::update_address(
                Arc::clone(&self.handle.inner),
                raft_id,
                addr,
            ))
            .await
        })
    }

    /// The members in this node's latest configuration, ordered by ID.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.handle.inner.members()
    }

    /// Signals each change of [`Raft::members`]. The state machine may learn of one before that value changes.
    #[must_use]
    pub fn watch_members(&self) -> watch::Receiver<Vec<Member>> {
        self.handle.inner.known_members.subscribe()
    }

    /// Index of the last entry that the state machine has applied.
    #[must_use]
    pub fn applied_index(&self) -> u64 {
        self.handle.inner.applied_index.load(Ordering::Acquire)
    }

    /// The leadership state. Changes are published immediately.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.handle.inner.leadership.subscribe()
    }

    /// The newest format of entries and snapshots that all members can read ([`Config::reads`]), as far as the
    /// leader knows. It is 0 while any member has not reported its format.
    #[must_use]
    pub fn common_format(&self) -> watch::Receiver<u32> {
        self.handle.inner.common_format.subscribe()
    }

    /// The newest format that each member can read.
    #[must_use]
    pub fn formats(&self) -> Vec<(Member, u32)> {
        self.handle.inner.formats()
    }

    /// On the leader, whether each member replied within the maximum election timeout. Empty on other members.
    #[must_use]
    pub fn reachability(&self) -> Vec<(u64, bool)> {
        membership::reachability(&self.handle.inner)
    }

    /// The service to mount into the node's gRPC server.
    #[must_use]
    pub fn service(&self) -> RaftServer<RaftService> {
        let inner = Arc::clone(&self.handle.inner);
        let limit = inner.peers.max_message();
        RaftServer::new(RaftService { inner })
            .max_decoding_message_size(limit)
            .max_encoding_message_size(limit)
    }

    /// Transfers leadership to another voter, if this node is the leader and one exists. Takes about the minimum
    /// election timeout, during which nothing is served. If no member takes over, this node remains the leader.
    pub fn step_down(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            leader::step_down(&self.handle.inner).await;
        })
    }

    /// Stops the member: ends pending calls, syncs and closes the log, and unlocks the directory. This process can then
    /// start a member on the same directory again, even after [`Halt::Failed`].
    pub async fn shutdown(&self) {
        let inner = &self.handle.inner;
        let led = inner.metrics().current_leader == Some(inner.me()) && inner.members().len() > 1;
        inner.halt(Halt::ShutDown);
        inner.raft.runtime_config().heartbeat(false);
        inner.closing.send_replace(true);
        if led {
            tokio::time::sleep(SHUTDOWN_NOTICE_DELAY).await;
        }
        start::abort_tasks(inner);
        if let Err(error) = inner.raft.shutdown().await {
            tracing::warn!(%error, "the Raft core did not shut down cleanly");
        }
        let (sender, closed) = oneshot::channel();
        inner
            .wal
            .close(Box::new(move |result| drop(sender.send(result))));
        if let Ok(Err(error)) = closed.await {
            tracing::warn!(%error, "the Raft log was not closed cleanly");
        }
        let snapshots = Arc::clone(&inner.snapshots);
        // This fails only when the runtime shuts down, which stops this member too.
        let _ = isolation::plain::spawn_blocking(move || snapshots.close()).await;
        drop(isolation::lock(&inner.lock).take());
    }

    async fn detached(
        &self,
        work: impl Future<Output = Result<(), MembershipError>> + Send + 'static,
    ) -> Result<(), MembershipError> {
        isolation::plain::spawn(work)
            .await
            .unwrap_or_else(|_| Err(MembershipError::Stopped(self.handle.inner.stop_reason())))
    }
}
