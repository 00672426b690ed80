//! The leader's two loops about volumes: one computes the nodes' orders, and the other decides about standbys. In a swarm
//! without standbys and pinned images, both wake only for events.

use crate::clock::wall;
use crate::control::LocalControl;
use crate::mailboxes;
use futures_util::future::join_all;
use leader::volumes::backups::active_destination;
use leader::volumes::backups::images::Next;
use model::{NodeId, Timestamp};
use pki::random::OsIds;
use std::time::{Duration, Instant};
use store::Event;
use tokio::time::sleep;

/// The least pause after each computation of the orders, which reads all claims. Changes during it are merged.
const ORDERS_PAUSE: Duration = Duration::from_millis(10);
/// The same for each decision about standbys, which reads all services too.
const DECISION_PAUSE: Duration = Duration::from_millis(20);

/// Runs both loops, and never returns. `own` is this manager's node. The loops are separate because decisions about
/// standbys wait for commits, which must not delay the orders.
pub(crate) async fn run(here: LocalControl, own: NodeId) {
    tokio::join!(keep_ordering(&here, &own), keep_deciding(&here));
}

/// Keeps the orders up to date. On a follower, nothing is computed.
async fn keep_ordering(here: &LocalControl, own: &NodeId) {
    let (mut events, mut holdings) = (here.machine.events(), here.images.changes());
    let mut leadership = here.raft.leadership();
    let concerns = |event: &Event| {
        use Event::{Claim, Cluster, Node, Service};
        matches!(event, Claim(_) | Cluster(_) | Node(_) | Service(_))
            || leader::volumes::moves::may_allow_discard(&here.machine.view(), event)
    };
    let mut wake: Option<Timestamp> = None;
    loop {
        let pause = wake.map(|at| at.since(wall()));
        let matters = tokio::select! {
            () = here.volumes.orders_changed.notified() => true,
            Ok(()) = leadership.changed() => true,
            Ok(()) = holdings.changed() => active_destination(&here.machine.view()).is_some(),
            () = sleep(pause.unwrap_or_default()), if pause.is_some() => true,
            // After a lag, anything may have changed.
            batch = events.recv() => batch.map_or(true, |it| it.events.iter().any(concerns)),
        };
        if !matters {
            continue;
        }
        events = events.resubscribe();
        wake = decide_images(here, own).await;
        let began = Instant::now();
        let all = here.with_planner(|planner, _| {
            planner.orders(&here.machine.view(), backup::repository_access)
        });
        if let Some(all) = all {
            let mailboxes = &here.volumes.mailboxes;
            mailboxes.deliver(|node, last| all.if_changed(node, last));
        }
        mailboxes::rest(began, ORDERS_PAUSE).await;
    }
}

/// Begins or gives up an attempt to store the pinned images. Returns when to decide again without an event.
async fn decide_images(here: &LocalControl, own: &NodeId) -> Option<Timestamp> {
    let next = here.with_planner(|planner, now| {
        let images = &here.images;
        images.with(|all, view, _| planner.decide_images(view, all, own, now, &mut OsIds))
    });
    match next? {
        Next::Wait(until) => until,
        Next::Fail(id, change) => {
            // The proposal fails only if the destination or the leader has changed, which ends the attempt too.
            let _ = here.driver.propose(vec![*change]).await;
            here.with_planner(|planner, _| planner.end_images(&id));
            here.volumes.orders_changed.notify_one();
            None
        }
    }
}

/// Decides about standbys after each change that matters. In a swarm without standbys, only a service that asks for one
/// matters, or a change of the settings for disposable stacks.
async fn keep_deciding(here: &LocalControl) {
    let (mut events, mut leadership) = (here.machine.events(), here.raft.leadership());
    loop {
        events = events.resubscribe();
        let began = Instant::now();
        let decided = here.with_planner(|planner, now| {
            planner.decide_standbys(&here.machine.view(), now, &mut OsIds)
        });
        let decided = decided.unwrap_or_default();
        // A refused proposal is not repeated here, because the change that caused the refusal leads to another decision.
        let proposals = decided.proposals.into_iter();
        let proposed = join_all(proposals.map(|changes| here.driver.propose(changes)));
        tokio::join!(mailboxes::rest(began, DECISION_PAUSE), proposed);
        let (is_used, pause) = (
            decided.again_in.is_some(),
            decided.again_in.unwrap_or_default(),
        );
        let concerns = |event: &Event| match event {
            Event::Service(change) => {
                is_used
                    || change
                        .new
                        .as_ref()
                        .is_some_and(|it| it.spec.labels.volumes().has_standby)
            }
            Event::Claim(_) | Event::Node(_) => is_used,
            Event::Cluster(change) => {
                let [old, new] = [&change.old, &change.new]
                    .map(|it| it.as_ref().map(|cluster| &cluster.users.disposable));
                old != new
            }
            _ => false,
        };
        // After a lag, anything may have changed.
        let changed = async {
            while events
                .recv()
                .await
                .is_ok_and(|it| !it.events.iter().any(concerns))
            {}
        };
        tokio::select! {
            () = changed => {}
            () = here.volumes.standbys_changed.notified() => {}
            Ok(()) = leadership.changed() => {}
            () = sleep(pause), if is_used => {}
        }
    }
}
