//! This node's part in moves of volumes: it follows the leader's orders, each of which can be repeated at any time.

mod disposals;
mod inventory;
mod prefetch;
mod receive;
mod resume;
mod send;
mod spares;

pub(crate) use receive::{copied, relay};
pub(crate) use resume::{CONNECT_LIMIT, Resumption, unreachable};
pub use send::Grants;
pub(crate) use send::{ORDER_WAIT, socket_pair};

use crate::volume_link::{self, Reported, VolumeLink};
use engine::{Engine, Lease, VolumeMark};
use model::MoveId;
use model::volume::moves::{Fate, News, Order, Report};
use model::volume::orders::{Answer, Part};
use peers::Peers;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The pause before an order that has failed with an I/O error is tried again.
const OBEY_AGAIN: Duration = Duration::from_secs(10);

/// A move's ID and one of its volumes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) id: MoveId,
    pub(crate) volume: String,
}

impl Key {
    pub(crate) fn new(id: MoveId, volume: String) -> Key {
        Key { id, volume }
    }
}

/// What this node needs to carry out moves. Cheap to clone.
#[derive(Clone)]
pub struct Moves {
    pub(crate) engine: Engine,
    pub(crate) link: VolumeLink,
    pub(crate) peers: Peers,
    grants: Arc<Grants>,
}

/// What runs for an order, until the order is gone.
enum Job {
    Receiving(receive::Receiving),
    /// Keeps the order's result in the report.
    Reporting {
        _result: Reported,
    },
}

/// Calls the engine on a blocking thread.
pub(crate) async fn with_engine<T: Send + 'static>(
    engine: &Engine,
    work: impl FnOnce(&Engine) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let engine = engine.clone();
    isolation::plain::blocking(move || work(&engine)).await
}

/// The key of an order that may have a job.
fn key(order: &Order) -> Option<Key> {
    match order {
        Order::Send { id, claim, .. } => Some(Key::new(id.clone(), claim.volume.clone())),
        Order::Receive { id, volume, .. } | Order::Retire { id, volume, .. } => {
            Some(Key::new(id.clone(), volume.clone()))
        }
        Order::Own { .. } | Order::Discard { .. } => None,
    }
}

impl Moves {
    /// Nothing runs until [`Moves::follow`] is called.
    pub fn new(engine: Engine, link: VolumeLink, peers: Peers, grants: Arc<Grants>) -> Moves {
        Moves {
            engine,
            link,
            peers,
            grants,
        }
    }

    /// Follows the orders about moves and disposable stacks, and reports this node's copies of volumes. Never returns.
    pub async fn follow(self) {
        let (obeyed, spares) = tokio::sync::watch::channel(Vec::new());
        tokio::join!(
            self.obey_all(obeyed),
            self.report_copies(),
            self.obey_disposals(),
            self.keep_spares(spares)
        );
    }

    /// Carries out each list of orders about moves. A new list waits until the current one is done, because the blocking
    /// thread of an interrupted order would go on, and could undo a later order.
    async fn obey_all(&self, obeyed: tokio::sync::watch::Sender<Vec<Order>>) {
        let mut orders = self.link.orders();
        let (mut jobs, mut events) = (BTreeMap::<Key, Job>::new(), self.engine.volume_events());
        loop {
            let (is_from_leader, now) = {
                let orders = orders.borrow_and_update();
                (orders.index > 0, orders.moves.clone())
            };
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
            obeyed.send_replace(now.clone());
            // Unused temporary copies are deleted only once a leader has sent orders, because until then the moves of an
            // earlier daemon may still resume.
            if is_from_leader
                && let Err(error) = with_engine(&self.engine, Engine::discard_unused_incoming).await
            {
                tracing::warn!(%error, "cannot delete the temporary copy of a move that has ended");
                has_failed = true;
            }
            // The orders are repeated when a volume is removed. If that was a retired copy, the leader must learn that it
            // is gone.
            let removed =
                async { while events.recv().await.is_ok_and(|it| it.action != "destroy") {} };
            tokio::select! {
                () = volume_link::changed(&mut orders, |orders| {
                    orders.moves == now && (orders.index > 0) == is_from_leader
                }) => {}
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
                receiver,
                pass,
            } => {
                let key = Key::new(id, claim.volume.clone());
                if !jobs.contains_key(&key)
                    && let Err(error) = self.grants.grant(&key, claim, receiver, pass).await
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
                let job = jobs.entry(Key { id, volume }).or_insert_with_key(|key| {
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
                adopted,
            } => {
                let own = move |engine: &Engine| {
                    if let Some(earlier) = adopted
                        && engine.volume_mark(&volume)? == VolumeMark::Marked(earlier.clone())
                    {
                        engine.cancel_leaving(&volume, &earlier)?;
                        engine.mark_volume(&volume, &mark)?;
                    }
                    engine.install_copy(&mark, &volume)?;
                    engine.record_chain(&volume, &mark, &follows)?;
                    engine.cancel_leaving(&volume, &mark)
                };
                with_engine(&self.engine, own).await?;
            }
            Order::Discard { id, volume } => {
                let discard = move |engine: &Engine| engine.discard_copy(id.as_str(), &volume);
                with_engine(&self.engine, discard).await?;
            }
            Order::Retire {
                id,
                volume,
                mark,
                name,
                fate,
            } => {
                let key = Key::new(id, volume.clone());
                let retire = move |engine: &Engine| {
                    let has_it = engine.volume_mark(&volume)? == VolumeMark::Marked(mark.clone());
                    let was_leased = has_it && engine.leased_volumes()?.contains(&volume);
                    let exists = engine.retire_volume(&volume, &mark, &name)?;
                    if has_it
                        && fate != Fate::Kept
                        && let Err(error) = engine.mark_spare(&name)
                    {
                        tracing::warn!(%error, "cannot mark an old copy as spare, so it will not expire");
                    }
                    Ok((exists, was_leased))
                };
                // The job may still report that this node refused to send the volume. That came too late to stop the move,
                // so it is dropped.
                jobs.remove(&key);
                let (exists, was_leased) = with_engine(&self.engine, retire).await?;
                if was_leased {
                    self.engine.set_lease(&key.volume, Lease::Revoked).await?;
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
        let _result = self.link.report(part(key, news));
        Job::Reporting { _result }
    }

    /// Reports `news` once. Waits for a leader, and returns whether that leader has recorded the report.
    async fn report(&self, key: &Key, news: News) -> bool {
        self.link.ask(part(key, news)).await == Answer::Recorded
    }

    /// Reports to this leader and to each later one. Never returns.
    pub(crate) async fn repeat(&self, key: &Key, news: News) {
        let _reported = self.link.report(part(key, news));
        std::future::pending::<()>().await;
    }
}

fn part(Key { id, volume }: &Key, news: News) -> Part {
    let (id, volume) = (id.clone(), volume.clone());
    Part::Move(Report { id, volume, news })
}
