//! The source of a move: it serves a volume only to the node that the leader's order names.

use super::{Key, blocking, key};
use async_impl::async_impl;
use engine::Engine;
use model::moves::{Order, Pass};
use model::{Claim, NodeId};
use peers::VolumeSource;
use std::collections::BTreeMap;
use std::io;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::timeout;

/// How long a request waits for its order, which may reach the target first. It is below the target's stall limit.
pub(crate) const ORDER_WAIT: Duration = Duration::from_secs(5);

struct Grant {
    target: NodeId,
    /// Its receivers see the end of the grant as the channel's closing.
    pass: watch::Sender<Pass>,
    /// Admits one connection, so that the target cannot occupy more than one thread.
    turn: Arc<Semaphore>,
}

/// The volumes that this node may send.
pub(crate) struct Grants {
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
    pub(crate) fn new(engine: Engine) -> Grants {
        let granted = watch::Sender::default();
        Grants { engine, granted }
    }

    /// Ends the grants and transfers that none of the orders asks for.
    pub(crate) fn keep_only(&self, orders: &[Order]) {
        let sends = orders.iter().filter(|it| matches!(it, Order::Send { .. }));
        let keys: Vec<Key> = sends.filter_map(key).collect();
        self.granted
            .send_modify(|all| all.retain(|key, _| keys.contains(key)));
    }

    /// Waits until `node` may have the first or the last pass. Returns `None` if the move ends meanwhile.
    pub(crate) async fn await_pass(&self, node: &NodeId, key: &Key, is_last: bool) -> Option<()> {
        let (mut pass, _turn) = admit(self.granted.subscribe(), node, key).await?;
        pass.wait_for(|it| !is_last || *it == Pass::Last)
            .await
            .ok()
            .map(drop)
    }

    /// Checks the volume, and then lets `target` ask for passes up to `pass`.
    pub(super) async fn grant(
        &self,
        key: &Key,
        claim: Arc<Claim>,
        target: NodeId,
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
        blocking(&self.engine, prepare).await?;
        self.granted.send_modify(|all| {
            let grant = all.entry(key.clone()).or_insert_with(|| Grant {
                target,
                pass: watch::Sender::new(pass),
                turn: Arc::new(Semaphore::new(1)),
            });
            grant.pass.send_replace(pass);
        });
        Ok(())
    }
}

/// Waits until `node` has a grant for `key`, and no other connection uses it.
async fn admit(
    mut granted: watch::Receiver<BTreeMap<Key, Grant>>,
    node: &NodeId,
    key: &Key,
) -> Option<(watch::Receiver<Pass>, OwnedSemaphorePermit)> {
    let (pass, turn) = {
        let is_granted =
            |all: &BTreeMap<Key, Grant>| all.get(key).is_some_and(|it| it.target == *node);
        let all = granted.wait_for(is_granted).await.ok()?;
        let grant = all.get(key)?;
        (grant.pass.subscribe(), Arc::clone(&grant.turn))
    };
    Some((pass, turn.acquire_owned().await.ok()?))
}

#[async_impl]
impl VolumeSource for Grants {
    async fn open(
        &self,
        node: &NodeId,
        id: &str,
        volume: &str,
    ) -> Result<tokio::net::UnixStream, String> {
        let key: Key = (id.to_owned().into(), volume.to_owned());
        let admitted = timeout(ORDER_WAIT, admit(self.granted.subscribe(), node, &key)).await;
        let (mut pass, turn) = (admitted.ok().flatten())
            .ok_or("it has no order to send the volume to this node, or is sending it already")?;
        let (socket, relayed) = socket_pair().map_err(|error| error.to_string())?;
        let (engine, socket, node) = (self.engine.clone(), Arc::new(socket), node.clone());
        let (used, allowed, runtime) = (Arc::clone(&socket), pass.clone(), Handle::current());
        let sending = isolation::plain::spawn_blocking(move || {
            let _turn = turn;
            let await_last = || {
                let mut allowed = allowed.clone();
                let last = runtime.block_on(allowed.wait_for(|it| *it == Pass::Last));
                last.map(drop)
                    .map_err(|_| io::Error::other("the move has ended"))
            };
            if let Err(error) = engine.send_volume(&key.1, &used, await_last) {
                tracing::warn!(volume = key.1, %node, %error, "stopped sending a volume");
            }
        });
        isolation::plain::spawn(async move {
            let revoked = async { while pass.changed().await.is_ok() {} };
            tokio::select! {
                _ = sending => {}
                () = revoked => {}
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
    fn a_volume_is_served_only_to_the_target_of_its_move() {
        let key = |id: &str, volume: &str| -> Key { (id.to_owned().into(), volume.into()) };
        let grant = Grant {
            target: "target".into(),
            pass: watch::Sender::new(Pass::First),
            turn: Arc::new(Semaphore::new(1)),
        };
        let granted = watch::Sender::new(BTreeMap::from([(key("move1", "data"), grant)]));
        let ask = |node: &str, id, volume| {
            let (node, key) = (NodeId::from(node), key(id, volume));
            admit(granted.subscribe(), &node, &key)
                .now_or_never()
                .flatten()
        };
        assert!(ask("other", "move1", "data").is_none());
        assert!(ask("target", "move2", "data").is_none());
        assert!(ask("target", "move1", "logs").is_none());
        let (pass, turn) = ask("target", "move1", "data").unwrap();
        assert!(ask("target", "move1", "data").is_none(), "one at a time");
        drop(turn);
        granted.send_modify(BTreeMap::clear);
        assert!(pass.has_changed().is_err(), "the transfer sees the end");
        assert!(ask("target", "move1", "data").is_none());
    }
}
