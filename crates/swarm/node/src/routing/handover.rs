//! The task that lets the requests at a floating address finish before the address moves to another node.
//!
//! A TCP connection cannot follow the address. So the router is replaced, which makes the old one finish its requests and
//! close its connections in order. Then new connections are made to wait for the next holder, and the router is replaced
//! once more, to end the connections that began in between.

use super::{Shared, ips};
use isolation::lock;
use model::address::{FINISH_LIMIT, PAUSE_LIMIT};
use network::floating::Connections;
use notation::error::with_causes;
use std::mem::take;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

/// How often the router is asked whether it still has requests. It sends nothing by itself.
const POLL: Duration = Duration::from_millis(50);
/// How long new connections wait for the leader to complete the move. The wait is limited, because the leader may have lost
/// its quorum.
const LEADER_LIMIT: Duration = Duration::from_secs(2);

/// What the task of the routers is to do.
#[derive(Default)]
pub(super) struct Orders {
    /// The addresses at which new connections wait.
    pub(super) paused: Vec<IpAddr>,
    pub(super) renews: bool,
    /// Each of these is told whether the replaced router still has requests.
    pub(super) waiting: Vec<oneshot::Sender<bool>>,
}

impl Orders {
    pub(super) fn take(&mut self) -> Orders {
        Orders {
            paused: self.paused.clone(),
            renews: take(&mut self.renews),
            waiting: take(&mut self.waiting),
        }
    }
}

pub(super) async fn run(shared: Arc<Shared>) {
    loop {
        let moving = shared.addresses(|it| it.finishes);
        let addresses = ips(&moving);
        let work = async {
            if !addresses.is_empty() {
                let _ = timeout(FINISH_LIMIT, finish(&shared, &addresses)).await;
                pause(&shared, &addresses).await;
                (shared.progress).send_modify(|it| it.finished.clone_from(&addresses));
                sleep(LEADER_LIMIT).await;
                resume(&shared, &addresses);
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = work => {}
            () = shared.addresses_change(|it| it.finishes, &moving) => {}
        }
        if !addresses.is_empty() {
            // New connections wait until the leader's latest change of addresses is applied, so that none begins just
            // before its address is removed.
            let pass = shared.asked.borrow().pass;
            (shared.wait(LEADER_LIMIT, |it| it.addresses.pass >= pass)).await;
            shared.progress.send_modify(|it| it.finished.clear());
            resume(&shared, &addresses);
        }
    }
}

/// Makes new connections to these addresses wait. Existing connections are ended once they are idle, or after [`PAUSE_LIMIT`].
pub(super) async fn pause(shared: &Shared, addresses: &[IpAddr]) {
    if addresses.is_empty() || !shared.progress.borrow().health.listens {
        return;
    }
    lock(&shared.handover).paused.extend(addresses);
    let finished = async {
        // The answer is ignored. It comes only after the task of the routers has put the pause in force.
        is_finishing(shared).await;
        finish(shared, addresses).await;
        while is_finishing_at(shared, addresses).await {
            sleep(POLL).await;
        }
    };
    let _ = timeout(PAUSE_LIMIT, finished).await;
    if let Some(rest) = connections(addresses).await
        && let Err(error) = rest.reset().await
    {
        tracing::warn!(error = with_causes(&error), "cannot reset connections");
    }
}

fn resume(shared: &Shared, addresses: &[IpAddr]) {
    (lock(&shared.handover).paused).retain(|it| !addresses.contains(it));
    shared.asked.send_modify(|_| {});
}

/// Replaces the router if clients are connected at these addresses, and waits for its requests.
async fn finish(shared: &Shared, addresses: &[IpAddr]) {
    if are_used(addresses).await {
        lock(&shared.handover).renews = true;
        while is_finishing(shared).await && are_used(addresses).await {
            sleep(POLL).await;
        }
    }
}

async fn are_used(addresses: &[IpAddr]) -> bool {
    connections(addresses).await.is_none_or(|it| !it.is_empty())
}

/// Whether a client at these addresses may have a request, or has not received its response yet.
async fn is_finishing_at(shared: &Shared, addresses: &[IpAddr]) -> bool {
    match connections(addresses).await {
        Some(all) if all.is_empty() => false,
        Some(all) if all.carry_data() => true,
        _ => is_finishing(shared).await,
    }
}

async fn is_finishing(shared: &Shared) -> bool {
    let (sender, answer) = oneshot::channel();
    lock(&shared.handover).waiting.push(sender);
    shared.asked.send_modify(|_| {});
    answer.await.unwrap_or_default()
}

async fn connections(addresses: &[IpAddr]) -> Option<Connections> {
    let found = Connections::at(addresses).await.inspect_err(|error| {
        tracing::debug!(error = with_causes(error), "cannot list connections");
    });
    found.ok()
}
