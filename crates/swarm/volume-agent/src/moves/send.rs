//! The source of a move: it serves a volume only to the node that the leader's order names.

use super::{Key, key, with_engine};
use async_impl::async_impl;
use engine::{Engine, MoveSource};
use model::volume::moves::{Order, Pass};
use model::{Claim, NodeId};
use peers::VolumeSource;
use std::collections::BTreeMap;
use std::io;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio::time::timeout;

/// How long a receiver's request waits for this node's order to send, because the receiver may get its own order first.
/// This is shorter than the time after which the receiver takes the connection for stalled.
pub(crate) const ORDER_WAIT: Duration = Duration::from_secs(5);

struct Grant {
    receiver: NodeId,
    /// The latest pass that may be sent. The channel closes when the grant ends, which stops the transfer.
    pass: watch::Sender<Pass>,
    turn: Arc<Turn>,
}

/// Admits one connection at a time, so that the receiving node cannot occupy more than one thread.
#[derive(Default)]
struct Turn {
    source: Arc<Mutex<MoveSource>>,
    /// Tells the admitted connection to end, because a new one has arrived. The receiving node may notice a broken
    /// connection long before this node does.
    superseded: watch::Sender<()>,
}

/// The volumes that this node may send.
pub struct Grants {
    engine: Engine,
    granted: watch::Sender<BTreeMap<Key, Grant>>,
}

/// A connected pair of sockets, for a blocking thread and for a relay.
pub(crate) fn socket_pair() -> io::Result<(UnixStream, tokio::net::UnixStream)> {
    let (blocking, relayed) = UnixStream::pair()?;
    relayed.set_nonblocking(true)?;
    Ok((blocking, tokio::net::UnixStream::from_std(relayed)?))
}

impl Grants {
    /// Begins without any grant.
    pub fn new(engine: Engine) -> Grants {
        let granted = watch::Sender::default();
        Grants { engine, granted }
    }

    /// Ends the grants and transfers that none of the orders asks for.
    pub fn keep_only(&self, orders: &[Order]) {
        let sends = orders.iter().filter(|it| matches!(it, Order::Send { .. }));
        let keys: Vec<Key> = sends.filter_map(key).collect();
        self.granted
            .send_modify(|all| all.retain(|key, _| keys.contains(key)));
    }

    /// Waits until `node` may have the first or the last pass. Returns `None` if the move ends meanwhile.
    pub(crate) async fn await_pass(&self, node: &NodeId, key: &Key, is_last: bool) -> Option<()> {
        let (mut pass, _) = admit(self.granted.subscribe(), node, key).await?;
        pass.wait_for(|it| !is_last || *it == Pass::Last)
            .await
            .ok()
            .map(drop)
    }

    /// Checks the volume, and then lets `receiver` ask for passes up to `pass`.
    pub(super) async fn grant(
        &self,
        key: &Key,
        claim: Arc<Claim>,
        receiver: NodeId,
        pass: Pass,
    ) -> io::Result<()> {
        let granted = self.granted.borrow().get(key).map(|it| *it.pass.borrow());
        if granted >= Some(pass) {
            return Ok(());
        }
        let prepare = move |engine: &Engine| {
            executor::check_claim(engine, &claim).map_err(io::Error::other)?;
            executor::check_no_global_task(engine, &claim.volume)?;
            engine.prepare_leaving(&claim.volume, pass == Pass::Last)
        };
        with_engine(&self.engine, prepare).await?;
        self.granted.send_modify(|all| {
            let grant = all.entry(key.clone()).or_insert_with(|| Grant {
                receiver,
                pass: watch::Sender::new(pass),
                turn: Arc::default(),
            });
            grant.pass.send_replace(pass);
        });
        Ok(())
    }
}

/// Waits until `node` has a grant for `key`.
async fn admit(
    mut granted: watch::Receiver<BTreeMap<Key, Grant>>,
    node: &NodeId,
    key: &Key,
) -> Option<(watch::Receiver<Pass>, Arc<Turn>)> {
    let is_granted =
        |all: &BTreeMap<Key, Grant>| all.get(key).is_some_and(|it| it.receiver == *node);
    let all = granted.wait_for(is_granted).await.ok()?;
    let grant = all.get(key)?;
    Some((grant.pass.subscribe(), Arc::clone(&grant.turn)))
}

impl Turn {
    /// Ends the current connection, and waits for its thread. The returned channel changes when a later connection takes
    /// the turn.
    async fn take(&self) -> (OwnedMutexGuard<MoveSource>, watch::Receiver<()>) {
        self.superseded.send_replace(());
        let source = Arc::clone(&self.source).lock_owned().await;
        (source, self.superseded.subscribe())
    }
}

#[async_impl]
impl VolumeSource for Grants {
    async fn open(
        &self,
        node: &NodeId,
        id: &str,
        volume: &str,
    ) -> Result<tokio::net::UnixStream, String> {
        let key = Key::new(id.to_owned().into(), volume.to_owned());
        let admitted = timeout(ORDER_WAIT, async {
            let (pass, turn) = admit(self.granted.subscribe(), node, &key).await?;
            Some((pass, turn.take().await))
        });
        let (mut pass, (mut source, mut superseded)) = (admitted.await.ok().flatten())
            .ok_or("it has no order to send the volume to this node, or is sending it already")?;
        let (socket, relayed) = socket_pair().map_err(|error| error.to_string())?;
        let (engine, socket, node) = (self.engine.clone(), Arc::new(socket), node.clone());
        let (used, allowed, runtime) = (Arc::clone(&socket), pass.clone(), Handle::current());
        let sending = isolation::plain::spawn_blocking(move || {
            let await_last = || {
                let mut allowed = allowed.clone();
                let last = runtime.block_on(allowed.wait_for(|it| *it == Pass::Last));
                last.map(drop).map_err(|_| {
                    // The socket is closed before an error can be sent. An error would fail the move, although this daemon
                    // may only be restarting.
                    let _ = used.shutdown(Shutdown::Both);
                    io::Error::other("the move has ended")
                })
            };
            let sent = engine.serve_move(&key.volume, &mut source, &used, await_last);
            if let Err(error) = sent {
                tracing::warn!(volume = key.volume, %node, %error, "stopped sending a volume");
            }
        });
        isolation::plain::spawn(async move {
            let revoked = async { while pass.changed().await.is_ok() {} };
            tokio::select! {
                _ = sending => {}
                () = revoked => {}
                _ = superseded.changed() => {}
            }
            let _ = socket.shutdown(Shutdown::Both);
        });
        Ok(relayed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn a_volume_is_served_only_to_the_receiver_of_its_move() {
        let key = |id: &str, volume: &str| Key::new(id.to_owned().into(), volume.into());
        let grant = Grant {
            receiver: "receiver".into(),
            pass: watch::Sender::new(Pass::First),
            turn: Arc::default(),
        };
        let granted = watch::Sender::new(BTreeMap::from([(key("move1", "data"), grant)]));
        let ask = |node: &str, id, volume| {
            let (node, key) = (NodeId::from(node), key(id, volume));
            admit(granted.subscribe(), &node, &key)
                .now_or_never()
                .flatten()
        };
        assert!(ask("other", "move1", "data").is_none());
        assert!(ask("receiver", "move2", "data").is_none());
        assert!(ask("receiver", "move1", "logs").is_none());
        let (pass, turn) = ask("receiver", "move1", "data").unwrap();
        let (first, superseded) = turn.take().now_or_never().unwrap();
        assert!(!superseded.has_changed().unwrap());
        assert!(turn.take().now_or_never().is_none(), "one at a time");
        assert!(
            superseded.has_changed().unwrap(),
            "the first is told to end"
        );
        drop(first);
        assert!(turn.take().now_or_never().is_some());
        granted.send_modify(BTreeMap::clear);
        assert!(pass.has_changed().is_err(), "the transfer sees the end");
        assert!(ask("receiver", "move1", "data").is_none());
    }
}
