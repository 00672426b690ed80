//! Sends the orders for backups of volumes to the nodes, and commits their reports. [`leader::backups`] makes the
//! decisions. A node gets the key of a repository only together with an order to write to it.

use crate::clock::wall;
use crate::control::LocalControl;
use crate::control::forward::not_leading;
use crate::driver::ProposalError;
use crate::mailboxes::{self, Mailboxes};
use leader::backups::images::{ImageBackups, Next};
use leader::backups::{NotOrdered, active_target};
use model::volume_backup::{Access, IMAGES_REPOSITORY, Order, Orders, Report, Target};
use model::{Change, NodeId, Timestamp};
use pki::random::OsIds;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use store::Event;
use tokio::sync::{Notify, watch};
use tonic::Status;

/// The least pause after each computation of the orders, which reads all claims. Changes during it are merged.
const ORDERS_PAUSE: Duration = Duration::from_millis(10);
/// How often a report is decided while other changes of its run invalidate it. A run has few of those.
const MAX_DECISIONS: u32 = 4;

/// The last orders of one node.
pub(crate) struct Sent {
    pub(crate) orders: Orders,
    /// The target of their repositories; absent without orders.
    target: Option<Target>,
}

#[derive(Default)]
pub(crate) struct BackupBoard {
    mailboxes: Mailboxes<Sent>,
    images: Mutex<ImageBackups>,
    /// A node has called, or the attempt for images has ended.
    changed: Notify,
}

impl BackupBoard {
    pub(crate) fn open(&self, node: &NodeId) -> watch::Receiver<Option<Sent>> {
        let own = self.mailboxes.open(node);
        self.changed.notify_one();
        own
    }

    /// Keeps the orders up to date. On a follower, nothing is computed.
    pub(crate) async fn run(self: Arc<Self>, here: LocalControl, own: NodeId) {
        let (mut events, mut holdings) = (here.machine.events(), here.images.changes());
        let mut leadership = here.raft.leadership();
        let concerns = |event: &Event| {
            use Event::{Claim, Cluster, Node, Service};
            matches!(event, Claim(_) | Cluster(_) | Node(_) | Service(_))
        };
        let (mut wake, mut has_target): (Option<Timestamp>, bool) = (None, false);
        loop {
            let sleep = wake.map(|at| at.since(wall()));
            let matters = tokio::select! {
                () = self.changed.notified() => true,
                Ok(()) = leadership.changed() => true,
                Ok(()) = holdings.changed() => has_target,
                () = tokio::time::sleep(sleep.unwrap_or_default()), if sleep.is_some() => true,
                // After a lag, anything may have changed.
                batch = events.recv() => batch.map_or(true, |it| match has_target {
                    true => it.events.iter().any(concerns),
                    false => it.events.iter().any(|it| matches!(it, Event::Cluster(_))),
                }),
            };
            if !matters {
                continue;
            }
            if !leadership.borrow().is_leader {
                *isolation::lock(&self.images) = ImageBackups::default();
                (wake, has_target) = (None, false);
                continue;
            }
            events = events.resubscribe();
            let began = Instant::now();
            let next = here.images.with(|directory, view, _| {
                isolation::lock(&self.images).decide(view, directory, &own, wall(), &mut OsIds)
            });
            wake = match next {
                Next::Wait(until) => until,
                Next::Fail(id, change) => {
                    // If this fails, the target or the leader has changed, which ends the attempt too.
                    let _ = here.driver.propose(vec![*change]).await;
                    isolation::lock(&self.images).end(&id);
                    self.changed.notify_one();
                    None
                }
            };
            has_target = self.deliver(&here);
            mailboxes::rest(began, ORDERS_PAUSE).await;
        }
    }

    /// Returns whether there is a target to write to.
    fn deliver(&self, here: &LocalControl) -> bool {
        let (index, target, mut all) = {
            let view = here.machine.view();
            let target = active_target(&view).cloned();
            (view.index(), target, leader::backups::orders(&view))
        };
        let of_images = target
            .as_ref()
            .and_then(|it| isolation::lock(&self.images).order(it));
        if let Some((node, order)) = of_images {
            all.entry(node).or_default().push(order);
        }
        self.mailboxes.deliver(|node, last| {
            let orders = all.get(node).cloned().unwrap_or_default();
            let target = target.as_ref().filter(|_| !orders.is_empty());
            if last.is_some_and(|it| it.orders.orders == orders && it.target.as_ref() == target) {
                return None;
            }
            let repositories = target.map(|target| repositories(target, &orders));
            let orders = Orders {
                index,
                orders,
                repositories: repositories.unwrap_or_default(),
            };
            let target = target.cloned();
            Some(Sent { orders, target })
        });
        target.is_some()
    }

    /// Returns once the report is committed, or needs no entry.
    pub(crate) async fn report(
        &self,
        here: &LocalControl,
        node: &NodeId,
        report: Report,
    ) -> Result<(), Status> {
        for _ in 0..MAX_DECISIONS {
            let changes = self.changes(here, node, report.clone());
            let changes = changes.map_err(|NotOrdered| {
                Status::failed_precondition("this node has no order for that backup")
            })?;
            if changes.is_empty() {
                return Ok(());
            }
            match here.driver.propose(changes).await {
                Ok(()) => {
                    isolation::lock(&self.images).end(&report.id);
                    self.changed.notify_one();
                    return Ok(());
                }
                // The run has changed meanwhile, which need not have ended it.
                Err(ProposalError::Refused(_)) => {}
                Err(ProposalError::Lost) => return Err(not_leading()),
            }
        }
        Err(Status::unavailable("the backup keeps changing: try again"))
    }

    fn changes(
        &self,
        here: &LocalControl,
        node: &NodeId,
        report: Report,
    ) -> Result<Vec<Change>, NotOrdered> {
        let view = here.machine.view();
        if report.volume != IMAGES_REPOSITORY {
            return leader::backups::report(&view, wall(), node, report);
        }
        let change = isolation::lock(&self.images).report(&view, wall(), node, report)?;
        Ok(Vec::from_iter(change))
    }
}

/// The access to the repositories that these orders write, and to no others.
fn repositories(target: &Target, orders: &[Order]) -> BTreeMap<String, Access> {
    let names = orders.iter().flat_map(|order| match order {
        Order::Volumes { volumes, .. } => volumes.iter().map(|it| it.0.volume.as_str()).collect(),
        Order::Images { .. } => vec![IMAGES_REPOSITORY],
    });
    let access = |name: &str| (name.to_owned(), backup::repository_access(target, name));
    names.map(access).collect()
}
