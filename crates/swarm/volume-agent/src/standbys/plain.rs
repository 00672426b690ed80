//! Moves volumes to a standby whose rounds fail, as if that node had no standby copy. The rounds of an ordinary move read
//! the live volume, so they need neither room for a snapshot nor a pause of the writers. The source serves them under the
//! same order, and the standby copy stays as it is.

use crate::moves::{Key, Moves, with_engine};
use model::MoveId;
use model::volume::moves::Source;
use model::volume::standby::{Job, Standby};
use tokio::sync::watch;

/// Added to the error of a full disk.
const IF_FULL: &str = ". The new host also has a standby copy, which is deleted if you remove the label starling.standby";

/// Whether an earlier daemon has completed the move's last pass for one of the volumes.
pub(super) async fn is_sealed(moves: &Moves, order: &Standby, id: &MoveId) -> bool {
    let (id, volumes) = (id.clone(), order.volumes.clone());
    let has_one = with_engine(&moves.engine, move |engine| {
        // An I/O error counts as no sealed copy here, because the pass that follows reports it.
        Ok((volumes.iter()).any(|it| engine.has_copy(id.as_str(), it).unwrap_or(false)))
    });
    has_one.await.unwrap_or(false)
}

/// Receives the volumes and reports about them, until the move `id` is no longer ordered.
pub(super) async fn receive(moves: &Moves, mut orders: watch::Receiver<Standby>, id: &MoveId) {
    let mut all = Vec::new();
    loop {
        let order = orders.borrow_and_update().clone();
        let pass = match order.job {
            Job::Move { id: ordered, pass } if ordered == *id => pass,
            _ => return,
        };
        let source = Source {
            node: order.primary.node,
            hostname: "the primary".into(),
            addr: order.primary.addr,
        };
        if all.is_empty() {
            all.extend(order.volumes.into_iter().map(|volume| {
                let key = Key::new(id.clone(), volume);
                moves.receiving(&key, source.clone(), pass, order.images.clone(), IF_FULL)
            }));
        }
        all.iter().for_each(|it| it.update(source.clone(), pass));
        if orders.changed().await.is_err() {
            return;
        }
    }
}
