//! Hands each node's call its own orders. Only the calls whose orders have changed wake up.

use model::NodeId;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The pause after a pass of orders is this multiple of its duration, up to a limit, so that a large swarm merges more
/// changes into one pass.
const PAUSE_FACTOR: u32 = 10;
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

type Open<T> = Vec<(NodeId, watch::Sender<Option<T>>)>;

pub(crate) struct Mailboxes<T>(Mutex<Open<T>>);

impl<T> Default for Mailboxes<T> {
    fn default() -> Self {
        Mailboxes(Mutex::default())
    }
}

impl<T> Mailboxes<T> {
    fn lock(&self) -> MutexGuard<'_, Open<T>> {
        isolation::lock(&self.0)
    }

    /// The mailbox is empty until the next pass, because earlier orders may be from another term.
    pub(crate) fn open(&self, node: &NodeId) -> watch::Receiver<Option<T>> {
        let (sender, receiver) = watch::channel(None);
        self.lock().push((node.clone(), sender));
        receiver
    }

    /// Gives each node the orders that `next` returns for it and its last ones, if any.
    pub(crate) fn deliver(&self, next: impl Fn(&NodeId, Option<&T>) -> Option<T>) {
        self.lock().retain(|(node, mailbox)| {
            let orders = next(node, mailbox.borrow().as_ref());
            if orders.is_some() {
                mailbox.send_replace(orders);
            }
            !mailbox.is_closed()
        });
    }
}

/// Pauses after a pass of orders.
pub(crate) async fn rest(began: Instant, least: Duration) {
    tokio::time::sleep((began.elapsed() * PAUSE_FACTOR).clamp(least, LONGEST_PAUSE)).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nodes_with_new_orders_wake_up() {
        let mailboxes = Mailboxes::default();
        let (a, b) = (mailboxes.open(&"a".into()), mailboxes.open(&"b".into()));
        mailboxes.deliver(|node, _| (node.as_str() == "a").then_some(1));
        assert_eq!((*a.borrow(), b.has_changed().unwrap()), (Some(1), false));
        drop((a, b));
        mailboxes.deliver(|_, _| None);
        assert!(mailboxes.lock().is_empty());
    }
}
