//! This node's part in the directory of images: it reports what it holds, and makes the copies that the leader orders.

mod pull;

use crate::transfers::Fetcher;
use agent::{AgentStatus, ProgressFn};
use executor::OtherNodes;
use images::{Auth, Images};
use manager::Connector;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OnceCell, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use wire::pb::image_directory::{CopyOrder, Holdings, Orders};

/// The first and the longest pause before the leader is called again after an error.
const CALL_AGAIN: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(8);
/// How long a failed copy is reported, which makes the leader choose another node. It doubles with each failure, so
/// that a closed port or a registry's rate limit is not tried all the time.
const FIRST_REST: Duration = Duration::from_secs(30);
const LONGEST_REST: Duration = Duration::from_secs(30 * 60);
/// The longest wait of a task for the copies of its image, which is enough for 3 GB at 100 Mbit/s.
const COPIES_LIMIT: Duration = Duration::from_secs(5 * 60);
/// The failed calls after which that task starts anyway, because it may be a replacement.
const COPIES_CALLS: usize = 3;
/// A longer wait is shown to the user. A shorter one is not worth a report.
const REPORT_AFTER: Duration = Duration::from_millis(500);

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Copies {
    images: Images,
    managers: Connector,
    pub(crate) fetcher: Fetcher,
    leader: watch::Sender<Option<String>>,
    /// The pinned images for whose copies a task has waited or is waiting.
    awaited: Arc<Mutex<BTreeMap<String, Arc<OnceCell<()>>>>>,
}

/// The copies that this node is making, or has failed to make.
struct Work {
    fetcher: Fetcher,
    running: BTreeMap<String, AbortOnDropHandle<()>>,
    failed: watch::Sender<BTreeMap<String, String>>,
    /// How long the next failure of each image is reported.
    rests: watch::Sender<BTreeMap<String, Duration>>,
}

/// Sleeps for a random part of `pause`, at least half, and doubles it. All nodes lose a busy leader at once.
async fn back_off(pause: &mut Duration) {
    sleep(*pause / 2 + backoff::jitter(*pause / 2)).await;
    *pause = LONGEST_PAUSE.min(*pause * 2);
}

impl Copies {
    pub(crate) fn new(images: Images, managers: Connector, fetcher: Fetcher) -> Copies {
        Copies {
            images,
            managers,
            fetcher,
            leader: watch::Sender::default(),
            awaited: Arc::default(),
        }
    }

    /// Waits until a new pinned image has its copies. Nothing that goes wrong here keeps a task from starting.
    pub(crate) async fn made(&self, id: &str, say: &ProgressFn) {
        // Behind a closed port, the task runs another image, and the leader would wait for this node's copy.
        if self.images.inspect(id).is_err() {
            return;
        }
        let once = {
            let mut awaited = isolation::lock(&self.awaited);
            Arc::clone(awaited.entry(id.to_owned()).or_default())
        };
        let ask = || async {
            let mut leaders = self.leader.subscribe();
            let leader = leaders.borrow_and_update().clone();
            let Some(leader) = leader else { return };
            let calls = async {
                let mut pause = CALL_AGAIN;
                for _ in 0..COPIES_CALLS {
                    if self.managers.await_copies(&leader, id).await.is_ok() {
                        break;
                    }
                    back_off(&mut pause).await;
                }
            };
            tokio::select! {
                _ = timeout(COPIES_LIMIT, calls) => {}
                _ = leaders.changed() => {}
            }
        };
        let mut made = std::pin::pin!(once.get_or_init(ask));
        if timeout(REPORT_AFTER, &mut made).await.is_err() {
            say("waiting for copies of the image on other nodes".into());
            made.await;
        }
    }

    /// Reports to each leader while the agent runs. `port` is the one on which this node serves images.
    pub(crate) async fn follow(self, mut agent: watch::Receiver<AgentStatus>, port: u16) {
        let mut work = Work {
            fetcher: self.fetcher.clone(),
            running: BTreeMap::new(),
            failed: watch::Sender::default(),
            rests: watch::Sender::default(),
        };
        let mut orders = Orders::default();
        loop {
            let leader = agent.borrow_and_update().leader.clone();
            self.leader.send_replace(leader.clone());
            let calls = async {
                let Some(leader) = &leader else {
                    return std::future::pending::<()>().await;
                };
                let mut pause = CALL_AGAIN;
                loop {
                    let began = Instant::now();
                    let ended = self.call(leader, port, &mut orders, &mut work).await;
                    tracing::debug!(?ended, "the leader does not hear of this node's images");
                    if began.elapsed() > LONGEST_PAUSE {
                        pause = CALL_AGAIN;
                    }
                    back_off(&mut pause).await;
                }
            };
            let changed = async { agent.wait_for(|it| it.leader != leader).await.is_ok() };
            tokio::select! {
                () = calls => {}
                runs = changed => if !runs { return },
            }
        }
    }

    async fn call(
        &self,
        leader: &str,
        port: u16,
        orders: &mut Orders,
        work: &mut Work,
    ) -> Result<(), Status> {
        let (mut changes, mut failures) = (self.images.changes(), work.failed.subscribe());
        let holdings = |orders: &Orders, work: &Work| {
            let held = orders.report.iter().filter_map(|image| {
                let found = self.images.inspect(image).ok()?;
                Some((image.clone(), found.id.to_string()))
            });
            Holdings {
                port: port.into(),
                held: held.collect(),
                failed: work.failed.borrow().clone(),
            }
        };
        let (sender, receiver) = watch::channel(holdings(orders, work));
        let mut incoming = self.managers.follow_images(leader, receiver).await?;
        loop {
            tokio::select! {
                next = incoming.message() => {
                    let Some(next) = next? else { return Ok(()) };
                    *orders = next;
                    self.remember(orders).await;
                }
                _ = changes.changed() => {}
                _ = failures.changed() => {}
            }
            work.obey(&self.images, orders);
            let now = holdings(orders, work);
            if *sender.borrow() != now {
                sender.send_replace(now);
            }
        }
    }

    async fn remember(&self, orders: &Orders) {
        let ids = orders.report.iter().filter_map(|it| it.parse().ok());
        let (images, ids) = (self.images.clone(), ids.collect());
        drop(isolation::plain::spawn_blocking(move || images.set_pinned(ids)).await);
        let mut awaited = isolation::lock(&self.awaited);
        awaited.retain(|id, _| orders.report.contains(id));
    }
}

impl Work {
    /// Starts the copies that are ordered, and cancels the others.
    fn obey(&mut self, images: &Images, orders: &Orders) {
        let failed = self.failed.borrow().clone();
        self.running.retain(|image, copy| {
            let is_ordered = orders.copies.iter().any(|it| it.image == *image);
            failed.contains_key(image) || (is_ordered && !copy.is_finished())
        });
        // A copy may have failed just before it was canceled.
        self.failed.send_if_modified(|all| {
            let before = all.len();
            all.retain(|image, _| self.running.contains_key(image));
            all.len() != before
        });
        let is_named = |image: &String, _: &mut Duration| orders.report.contains(image);
        self.rests.send_modify(|all| all.retain(is_named));
        for order in &orders.copies {
            let image = &order.image;
            if self.running.contains_key(image) || images.inspect(image).is_ok() {
                continue;
            }
            let rest = self.rests.borrow().get(image).copied();
            let (rest, rests) = (rest.unwrap_or(FIRST_REST), self.rests.clone());
            let (images, order) = (images.clone(), order.clone());
            let (fetcher, failed) = (self.fetcher.clone(), self.failed.clone());
            let copy = isolation::plain::spawn(async move {
                let Err(error) = copy(&images, &fetcher, &order).await else {
                    return;
                };
                let image = order.image;
                tracing::warn!(image, error, "cannot make a copy of a service's image");
                failed.send_modify(|all| drop(all.insert(image.clone(), error)));
                rests.send_modify(|all| {
                    all.insert(image.clone(), LONGEST_REST.min(rest * 2));
                });
                sleep(rest).await;
                failed.send_modify(|all| drop(all.remove(&image)));
            });
            self.running
                .insert(image.clone(), AbortOnDropHandle::new(copy));
        }
    }
}

async fn copy(images: &Images, fetcher: &Fetcher, order: &CopyOrder) -> Result<(), String> {
    if !order.image.contains('@') {
        let fetched = fetcher.fetch(&order.image, &|_: String| ()).await;
        return fetched
            .map_err(|error| error.text)?
            .map(drop)
            .ok_or_else(|| "the leader does not know it".into());
    }
    let header = order.registry_auth.as_ref().map(|it| it.value.as_str());
    let auth = match header.filter(|it| !it.is_empty()) {
        Some(header) => Auth::from_header(header).map_err(|error| error.to_string())?,
        None => None,
    };
    pull::if_it_fits(images, &order.image, auth).await
}
