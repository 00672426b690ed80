//! This node's part in moves of volumes: it follows the leader's orders, each of which can be repeated at any time.

mod inventory;
mod older;
mod receive;
mod resume;
mod send;

pub(crate) use receive::{copied, relay};
pub(crate) use resume::{CONNECT_LIMIT, Resumption, unreachable};
pub(crate) use send::{Grants, ORDER_WAIT, socket_pair};

use crate::copies::{Copies, back_off};
use crate::orders::{self, CALL_AGAIN, Call, REPORT_LIMIT};
use agent::AgentStatus;
use engine::{Engine, Lease, VolumeMark};
use futures_util::stream::{StreamExt, TryStreamExt, try_unfold};
use manager::Connector;
use model::MoveId;
use model::moves::{News, Order, Orders, Report};
use peers::Peers;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

/// The pause before an order is repeated that failed on the disk.
const OBEY_AGAIN: Duration = Duration::from_secs(10);

/// A move's ID and one of its volumes.
type Key = (MoveId, String);

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Moves {
    pub(crate) engine: Engine,
    pub(crate) managers: Connector,
    pub(crate) peers: Peers,
    pub(crate) copies: Copies,
    grants: Arc<Grants>,
    /// The leader that has sent the orders. It is set again for each call, because a leader forgets reports with its term.
    pub(crate) leader: watch::Sender<Option<String>>,
    /// The last [`Orders::standbys`].
    pub(crate) standby_version: watch::Sender<u64>,
}

/// What runs for an order, until the order is gone.
enum Job {
    Receiving(receive::Receiving),
    /// Repeats the order's result.
    Reporting {
        _task: AbortOnDropHandle<()>,
    },
}

pub(crate) async fn blocking<T: Send + 'static>(
    engine: &Engine,
    work: impl FnOnce(&Engine) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let engine = engine.clone();
    isolation::plain::spawn_blocking(move || work(&engine)).await?
}

/// The key of an order that may have a job.
fn key(order: &Order) -> Option<Key> {
    match order {
        Order::Send { id, claim, .. } => Some((id.clone(), claim.volume.clone())),
        Order::Receive { id, volume, .. } | Order::Retire { id, volume, .. } => {
            Some((id.clone(), volume.clone()))
        }
        Order::Own { .. } | Order::Discard { .. } => None,
    }
}

impl Moves {
    pub(crate) fn new(
        engine: Engine,
        managers: Connector,
        peers: Peers,
        copies: Copies,
        grants: Arc<Grants>,
    ) -> Moves {
        Moves {
            engine,
            managers,
            peers,
            copies,
            grants,
            leader: watch::Sender::default(),
            standby_version: watch::Sender::default(),
        }
    }

    /// Follows each leader while the agent runs. `port` is the one on which this node serves volumes.
    pub(crate) async fn follow(self, agent: watch::Receiver<AgentStatus>, port: u16) {
        let (orders, to_obey) = watch::channel(Orders::default());
        let listen = orders::listen(agent, |it| self.call(it, port), |it| it.index, orders);
        // A new leader must not interrupt an order: its thread would go on, and could undo a later order.
        tokio::select! {
            () = listen => {}
            () = self.obey_all(to_obey) => {}
            () = self.report_copies() => {}
        }
    }

    fn call(&self, leader: String, port: u16) -> Call<'_, Orders> {
        Box::pin(async move {
            let incoming = self.managers.follow_moves(&leader, port).await?;
            self.leader.send_replace(Some(leader));
            let lists = try_unfold(incoming, |mut incoming| async move {
                Ok(incoming.next().await?.map(|next| (next, incoming)))
            });
            let version = self.standby_version.clone();
            let note = move |it: &Orders| {
                version.send_if_modified(|old| std::mem::replace(old, it.standbys) != it.standbys);
            };
            Ok(lists.inspect_ok(note).boxed())
        })
    }

    async fn obey_all(&self, mut orders: watch::Receiver<Orders>) {
        let (mut jobs, mut events) = (BTreeMap::<Key, Job>::new(), self.engine.volume_events());
        loop {
            let Orders {
                index, orders: now, ..
            } = orders.borrow_and_update().clone();
            let keys: Vec<Key> = now.iter().filter_map(key).collect();
            jobs.retain(|key, _| keys.contains(key));
            self.grants.keep_only(&now);
            let mut has_failed = false;
            for order in &now {
                if let Err(error) = self.obey(order, &mut jobs).await {
                    tracing::warn!(%error, "cannot complete or undo the move of a volume");
                    has_failed = true;
                }
            }
            // Until a leader has sent orders, the moves of an earlier daemon may still resume.
            if index > 0
                && let Err(error) = blocking(&self.engine, Engine::discard_unused_incoming).await
            {
                tracing::warn!(%error, "cannot delete the temporary copy of a move that has ended");
                has_failed = true;
            }
            // It may have been a retired copy.
            let removed =
                async { while events.recv().await.is_ok_and(|it| it.action != "destroy") {} };
            tokio::select! {
                _ = orders.changed() => {}
                () = removed, if !now.is_empty() => {}
                () = sleep(OBEY_AGAIN), if has_failed => {}
            }
        }
    }

    async fn obey(&self, order: &Order, jobs: &mut BTreeMap<Key, Job>) -> io::Result<()> {
        match order.clone() {
            Order::Send {
                id,
                claim,
                target,
                pass,
            } => {
                let key = (id, claim.volume.clone());
                if !jobs.contains_key(&key)
                    && let Err(error) = self.grants.grant(&key, claim, target, pass).await
                {
                    let job = self.reporting(&key, News::Failed(error.to_string()));
                    jobs.insert(key, job);
                }
            }
            Order::Receive {
                id,
                volume,
                source,
                pass,
                images,
            } => {
                let job = jobs.entry((id, volume)).or_insert_with_key(|key| {
                    Job::Receiving(self.receiving(key, source.clone(), pass, images, ""))
                });
                if let Job::Receiving(receiving) = job {
                    receiving.update(source, pass);
                }
            }
            Order::Own {
                volume,
                mark,
                follows,
            } => {
                let own = move |engine: &Engine| {
                    engine.install_copy(&mark, &volume)?;
                    engine.record_chain(&volume, &mark, &follows)?;
                    engine.cancel_leaving(&volume, &mark)
                };
                blocking(&self.engine, own).await?;
            }
            Order::Discard { id, volume } => {
                let discard = move |engine: &Engine| engine.discard_copy(id.as_str(), &volume);
                blocking(&self.engine, discard).await?;
            }
            Order::Retire {
                id,
                volume,
                mark,
                name,
            } => {
                let key = (id, volume.clone());
                let retire = move |engine: &Engine| {
                    let has_it = engine.volume_mark(&volume)? == VolumeMark::Marked(mark.clone());
                    let was_leased = has_it && engine.leased_volumes()?.contains(&volume);
                    Ok((engine.retire_volume(&volume, &mark, &name)?, was_leased))
                };
                // This replaces a refusal that came too late to stop the move.
                jobs.remove(&key);
                let (exists, was_leased) = blocking(&self.engine, retire).await?;
                if was_leased {
                    self.engine.set_lease(&key.1, Lease::Revoked).await?;
                }
                if !exists {
                    let job = self.reporting(&key, News::Gone);
                    jobs.insert(key, job);
                }
            }
        }
        Ok(())
    }

    fn reporting(&self, key: &Key, news: News) -> Job {
        let (moves, key) = (self.clone(), key.clone());
        let task = isolation::plain::spawn(async move { moves.repeat(&key, news).await });
        let _task = AbortOnDropHandle::new(task);
        Job::Reporting { _task }
    }

    /// Returns whether the leader has taken the report.
    async fn report(&self, (id, volume): &Key, news: News) -> bool {
        let Some(leader) = self.leader.borrow().clone() else {
            return false;
        };
        let report = Report {
            id: id.clone(),
            volume: volume.clone(),
            news,
        };
        let answer = timeout(REPORT_LIMIT, self.managers.report_move(&leader, &report)).await;
        matches!(answer, Ok(Ok(())))
    }

    /// Reports to this leader and to each later one. Never returns.
    pub(crate) async fn repeat(&self, key: &Key, news: News) {
        let mut leaders = self.leader.subscribe();
        loop {
            let deliver = async {
                let mut pause = CALL_AGAIN;
                while !self.report(key, news.clone()).await {
                    back_off(&mut pause).await;
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                () = deliver => {}
                _ = leaders.changed() => {}
            }
        }
    }
}
