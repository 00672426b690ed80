//! The task that holds the floating addresses that the leader has given this node.

use super::Shared;
use engine::Engine;
use isolation::lock;
use model::address::HeldAddress;
use network::floating::{Floating, FloatingError};
use notation::error::with_causes;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The directory in the exec root from which the next daemon learns the addresses.
const DIR: &str = "floating";
/// The delay before [`Floating::open`] is tried again. It may fail for lack of file descriptors.
const RETRY: Duration = Duration::from_secs(1);

type Refused = BTreeMap<IpAddr, String>;

/// Holds this host's floating addresses. It is created only once the host has had any.
struct Holder {
    floating: Floating,
    changes: watch::Receiver<Vec<IpAddr>>,
    /// The addresses that `floating` was last told to hold; `None` if it has to be told again.
    held: Option<Vec<HeldAddress>>,
    /// The addresses whose device is not connected, also those that have moved since.
    unplugged: Vec<IpAddr>,
}

impl Holder {
    /// Holds exactly the `wanted` addresses, and returns the ones that cannot be held. Returns `None` if nothing has changed.
    async fn hold(&mut self, wanted: Vec<HeldAddress>) -> Option<Refused> {
        if self.held.as_ref() == Some(&wanted) {
            return None;
        }
        self.held = Some(wanted.clone());
        let ips = super::ips(&wanted);
        let refused = self.floating.hold(wanted).await;
        let unplugged = refused.iter().filter(|(_, error)| error.is_unplugged());
        self.unplugged = unplugged.map(|(at, _)| *at).collect();
        Some(
            refused
                .into_iter()
                .filter(|(at, _)| ips.contains(at))
                .map(|(at, error)| (at, with_causes(&error)))
                .collect(),
        )
    }

    /// Completes when the set of addresses that cannot be held has changed, as when a device goes down.
    async fn changed(&mut self) {
        match self.changes.changed().await {
            Ok(()) => self.held = None,
            Err(_) => std::future::pending().await,
        }
    }
}

pub(super) async fn run(shared: Arc<Shared>, engine: Engine) {
    let (dir, mut asked) = (shared.exec_root.join(DIR), shared.asked.subscribe());
    // The wait cannot fail, because `shared` has the sender.
    drop(asked.wait_for(|asked| asked.pass > 0).await);
    // The addresses of an earlier daemon are renewed even without a leader.
    let mut is_needed = dir.try_exists().unwrap_or(true);
    let mut holder: Option<Holder> = None;
    loop {
        let now = *asked.borrow_and_update();
        let mut wanted = lock(&shared.known).table.addresses();
        if let Some(wanted) = &mut wanted {
            wanted.retain(HeldAddress::is_held);
        }
        is_needed |= wanted.as_ref().is_some_and(|wanted| !wanted.is_empty());
        let mut refused = None;
        if is_needed && holder.is_none() {
            match Floating::open(&dir, engine.absence_limit()).await {
                Ok(floating) => {
                    holder = Some(Holder {
                        changes: floating.refused(),
                        floating,
                        held: None,
                        unplugged: Vec::new(),
                    });
                }
                Err(error) => refused = Some(refuse_all(wanted.iter().flatten(), &error)),
            }
        }
        if let Some((holder, wanted)) = holder.as_mut().zip(wanted) {
            refused = holder.hold(wanted).await;
        }
        shared.progress.send_modify(|progress| {
            progress.addresses = now;
            if let Some(refused) = refused {
                progress.refused = refused;
            }
            if let Some(holder) = &holder {
                progress.unplugged.clone_from(&holder.unplugged);
            }
        });
        let event = async {
            match &mut holder {
                Some(holder) => holder.changed().await,
                None if is_needed => tokio::time::sleep(RETRY).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = asked.changed() => {}
            () = event => {}
        }
    }
}

fn refuse_all<'a>(wanted: impl Iterator<Item = &'a HeldAddress>, error: &FloatingError) -> Refused {
    let refused = wanted.map(|held| (held.address.addr(), with_causes(error)));
    refused.collect()
}
