//! Holds this node's current orders about standbys. They give the engine its leases, and decide which nodes get rounds,
//! streams and leases from this one.

use super::last_round::{LastRounds, Progress};
use super::stored;
use crate::is_disk_failure;
use crate::moves::{Grants, Key, ORDER_WAIT, socket_pair, with_engine};
use async_impl::async_impl;
use engine::{Engine, Lease, RoundOptions, StandbySource, VolumeMark, boot_time};
use futures_util::future::join_all;
use model::volume::standby::lease::Leases;
use model::volume::standby::{Fault, Orders, Primary, Volume};
use model::{NodeId, StandbyId};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::sync::{Notify, RwLock, watch};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use wire::pb::peers::RoundRequest;

/// How long a stopping daemon waits for the synchronous copies to be synced to disk. A copy that is not synced by then must
/// catch up after the restart.
const SUSPEND_LIMIT: Duration = Duration::from_secs(10);

/// This node as a primary and as a standby, for one membership.
pub struct StandbyState {
    pub(super) engine: Engine,
    node: NodeId,
    grants: Arc<Grants>,
    file: PathBuf,
    /// The orders that `file` has on disk, if that is known.
    stored: Mutex<Option<Orders>>,
    /// The current orders and leases. Receivers are woken by new orders, but not by [`StandbyState::change`].
    pub(super) leases: watch::Sender<Leases>,
    /// Notified when there is something new to report to the leader.
    pub(super) news: Notify,
    pub(super) last_rounds: Arc<LastRounds>,
    /// Orders change only under its write lock, so the engine never gets a lease after the order that ends it.
    enforcing: RwLock<()>,
    /// What serves the rounds of each group whose primary is this node, by the group's term.
    sources: Mutex<BTreeMap<String, Source>>,
}

struct Source {
    snapshots: StandbySource,
    /// The round that is being sent to each standby. A standby's new request ends its previous round.
    rounds: BTreeMap<StandbyId, AbortOnDropHandle<()>>,
}

fn is_claimed(found: &VolumeMark, volume: &Volume) -> bool {
    match (found, &volume.mark) {
        (VolumeMark::Marked(has), Some(mark)) => has == mark,
        (VolumeMark::Marked(_) | VolumeMark::Unmarked, None) => true,
        _ => false,
    }
}

fn missing(volume: &Volume) -> String {
    format!("its volume {} is missing or was replaced", volume.name)
}

/// Checks that this host has the claimed volumes, so that no other content replaces a standby's. Blocks.
pub(super) fn check_volumes(engine: &Engine, group: &Primary) -> io::Result<()> {
    for volume in &group.volumes {
        if !is_claimed(&engine.volume_mark(&volume.name)?, volume) {
            return Err(io::Error::other(missing(volume)));
        }
    }
    Ok(())
}

/// Why this host cannot use the volumes of a group, if so. Blocks.
pub(super) fn fault(engine: &Engine, group: &Primary) -> Option<Fault> {
    let mut marked = group.volumes.iter().filter(|it| it.mark.is_some());
    let failure = marked.find_map(|volume| {
        let error = engine
            .check_writable(&volume.name)
            .err()
            .filter(is_disk_failure)?;
        Some(format!(
            "its volume {} cannot be written: {error}",
            volume.name
        ))
    });
    let is_lost = |volume: &&Volume| {
        let mark = engine.volume_mark(&volume.name);
        mark.is_ok_and(|mark| !is_claimed(&mark, volume))
    };
    let error = failure.or_else(|| group.volumes.iter().find(is_lost).map(missing))?;
    let term = group.term.clone();
    Some(Fault { term, error })
}

impl StandbyState {
    /// Reads the stored orders, which are in force until a leader answers.
    pub fn open(
        engine: Engine,
        node: NodeId,
        grants: Arc<Grants>,
        data_root: &Path,
    ) -> StandbyState {
        let file = data_root.join(stored::NAME);
        let orders = stored::read(&file, &node);
        StandbyState {
            leases: watch::Sender::new(Leases::restarted(orders.clone().unwrap_or_default())),
            stored: Mutex::new(orders),
            engine,
            node,
            grants,
            file,
            news: Notify::new(),
            last_rounds: Arc::default(),
            enforcing: RwLock::default(),
            sources: Mutex::default(),
        }
    }

    /// See [`Engine::end_early_answers`].
    pub async fn end_early_answers(&self) {
        let ended = with_engine(&self.engine, |engine| {
            engine.end_early_answers();
            Ok(())
        });
        drop(timeout(SUSPEND_LIMIT, ended).await);
    }

    /// Ends all rounds, and deletes their snapshots. Lets the next daemon resume the streams.
    pub async fn close(&self) {
        isolation::lock(&self.sources).clear();
        let suspended = with_engine(&self.engine, |engine| {
            engine.suspend_streams();
            Ok(())
        });
        drop(timeout(SUSPEND_LIMIT, suspended).await);
    }

    /// Changes the leases without waking anyone.
    pub(super) fn change<T: Default>(&self, change: impl FnOnce(&mut Leases) -> T) -> T {
        let mut result = T::default();
        self.leases.send_if_modified(|leases| {
            result = change(leases);
            false
        });
        result
    }

    /// Stores and follows the orders in the leader's answer to a call that began at `asked`. Fails without any effect if
    /// the previous orders can be neither replaced on disk nor removed.
    pub(super) async fn follow(&self, mut orders: Orders, asked: Duration) -> io::Result<()> {
        self.leases.borrow().complete(&mut orders);
        self.store(stored::lasting(&orders)).await?;
        let exclusive = self.enforcing.write().await;
        self.leases
            .send_modify(|it| it.follow(orders.clone(), asked));
        drop(exclusive);
        isolation::lock(&self.sources).retain(|term, source| {
            let group = orders.primaries.iter().find(|it| it.term == *term);
            let standbys = group.map_or(&[][..], |it| &it.standbys);
            source
                .rounds
                .retain(|id, _| standbys.iter().any(|it| it.copy == *id));
            !standbys.is_empty()
        });
        let ended = orders.release.iter().map(|it| (it, Lease::Unlimited));
        let ended = ended.chain(orders.revoke.iter().map(|it| (it, Lease::Revoked)));
        let ended =
            Vec::from_iter(ended.map(|(volume, lease)| self.engine.set_lease(volume, lease)));
        let renewed = Vec::from_iter(
            orders
                .primaries
                .iter()
                .filter(|it| !self.last_rounds.has_stopped(it))
                .map(|it| self.enforce_or_warn(&it.term)),
        );
        let (ended, _) = tokio::join!(join_all(ended), join_all(renewed));
        for error in ended.into_iter().filter_map(Result::err) {
            tracing::warn!(%error, "cannot end the lease of a volume");
        }
        Ok(())
    }

    async fn store(&self, orders: Orders) -> io::Result<()> {
        let known = isolation::lock(&self.stored).take();
        let (file, node, new) = (self.file.clone(), self.node.clone(), orders.clone());
        let is_stored = known.as_ref() == Some(&orders)
            || with_engine(&self.engine, move |_| stored::write(&file, &node, &new)).await?;
        *isolation::lock(&self.stored) = is_stored.then_some(orders);
        Ok(())
    }

    /// Gives the engine the lease of a group. Returns whether it has one.
    async fn enforce(&self, term: &str) -> io::Result<bool> {
        let _unchanged = self.enforcing.read().await;
        let lease = {
            let leases = self.leases.borrow();
            let group = leases.orders().primaries.iter().find(|it| it.term == term);
            group.and_then(|it| Some((leases.end(it)?, it.volumes.clone())))
        };
        let Some((end, volumes)) = lease else {
            return Ok(false);
        };
        let mut result = Ok(true);
        for volume in volumes {
            result = self
                .engine
                .set_lease(&volume.name, Lease::Until(end))
                .await
                .and(result);
        }
        result
    }

    pub(super) async fn enforce_or_warn(&self, term: &str) {
        // The orders precede a volume that arrives, and outlast one that has left. A missing one is a fault in the report.
        if let Err(error) = self.enforce(term).await
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "cannot renew the lease of a volume");
        }
    }

    /// Waits until this node's orders allow the standby's request, because the standby may get its own orders first.
    /// Returns the group that the standby may fetch.
    async fn admit(
        &self,
        node: &NodeId,
        id: &StandbyId,
        request: &RoundRequest,
    ) -> Option<Primary> {
        let mut leases = self.leases.subscribe();
        let group = leases
            .wait_for(|it| it.served_to(node, id).is_some())
            .await
            .ok()?
            .served_to(node, id)?
            .clone();
        if let Some(moved) = &request.move_id {
            for volume in &group.volumes {
                let key = Key::new(moved.as_str().into(), volume.name.clone());
                self.grants.await_pass(node, &key, request.is_last).await?;
            }
        }
        Some(group)
    }

    /// Whether the group's writers run only with a lease. After they have stopped for a shutdown, this only reads which
    /// volumes are leased, because the supervisor, which enforces leases, has exited by then.
    async fn is_fenced(&self, group: &Primary, has_stopped: bool) -> io::Result<bool> {
        if !has_stopped {
            return self.enforce(&group.term).await;
        }
        let leased = with_engine(&self.engine, Engine::leased_volumes).await?;
        Ok(group.volumes.iter().all(|it| leased.contains(&it.name)))
    }

    async fn begin_round(&self, node: &NodeId, request: RoundRequest) -> io::Result<UnixStream> {
        let id = StandbyId::from(request.copy.as_str());
        let unordered = || io::Error::other("it has no order to send these volumes to this node");
        let admitted = timeout(ORDER_WAIT, self.admit(node, &id, &request)).await;
        let group = admitted.ok().flatten().ok_or_else(unordered)?;
        let group = with_engine(&self.engine, move |engine| {
            check_volumes(engine, &group).map(|()| group)
        })
        .await?;
        let names = Vec::from_iter(group.volumes.iter().map(|it| it.name.clone()));
        if let Some(name) = request.stream_of {
            if !names.contains(&name) {
                return Err(unordered());
            }
            let stream = with_engine(&self.engine, move |engine| {
                engine.open_stream(&name, id.as_str())
            })
            .await?;
            stream.set_nonblocking(true)?;
            return UnixStream::from_std(stream);
        }
        // A snapshot of this term tells the leader that the writers stop when their lease ends, so none is sent until that
        // is true.
        let has_stopped = self.last_rounds.has_stopped(&group);
        if group.needs_lease && !self.is_fenced(&group, has_stopped).await? {
            return Err(io::Error::other("it has no lease"));
        }
        let options = RoundOptions {
            max_pause: group.max_pause,
            // A recent snapshot is reused, so that standbys share one and none can pause the writers at will. A move and a
            // last round need a new one.
            max_age: if request.move_id.is_some() || has_stopped {
                Duration::ZERO
            } else {
                group.every / 2
            },
            term: group.term.clone(),
            is_last: request.is_last,
            // Another standby in step could take over without this round, so the retired copy must stay.
            has_stopped: has_stopped && !(group.is_sync && group.standbys.len() > 1),
        };
        let (socket, relayed) = socket_pair()?;
        let mut sources = isolation::lock(&self.sources);
        if self.leases.borrow().served_to(node, &id).is_none() {
            return Err(unordered());
        }
        let source = sources.entry(group.term).or_insert_with(|| Source {
            snapshots: self.engine.standby_source(names.clone()),
            rounds: BTreeMap::new(),
        });
        let (engine, node) = (self.engine.clone(), node.clone());
        let serving = match group.is_sync {
            false => source.snapshots.serve(socket, options),
            true => Box::pin(async move {
                with_engine(&engine, move |engine| {
                    engine.serve_streamed_round(&request.copy, &names, &socket, &options)
                })
                .await
            }),
        };
        let (last_rounds, copy) = (Arc::clone(&self.last_rounds), id.clone());
        let note = move |progress| {
            if has_stopped {
                last_rounds.note_sent(&copy, progress);
            }
        };
        note(Progress::Running);
        let round = isolation::plain::spawn(async move {
            let served = serving.await;
            note(match served {
                Ok(()) => Progress::Complete,
                Err(_) => Progress::Failed,
            });
            if let Err(error) = served {
                // The standby warns if that lasts.
                tracing::info!(%node, %error, "cannot send a snapshot to a standby");
            }
        });
        source.rounds.insert(id, AbortOnDropHandle::new(round));
        Ok(relayed)
    }
}

#[async_impl]
impl peers::StandbyHost for StandbyState {
    async fn round(&self, node: &NodeId, request: RoundRequest) -> Result<UnixStream, String> {
        self.begin_round(node, request)
            .await
            .map_err(|it| it.to_string())
    }

    fn grant(&self, node: &NodeId, copy: &StandbyId) -> bool {
        self.change(|it| it.grant(node, copy, boot_time()))
    }

    fn fetch_last_round(&self, node: &NodeId, copy: &StandbyId) -> bool {
        let leases = self.leases.borrow();
        let mut primaries = leases.orders().standbys.iter().map(|it| &it.primary);
        let is_primary = primaries.any(|it| it.copy == *copy && it.node == *node);
        if is_primary {
            self.last_rounds.note_offered(copy);
            self.news.notify_one();
        }
        is_primary
    }
}
