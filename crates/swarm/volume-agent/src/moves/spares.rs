//! Watches over the [spare copies](model::volume::moves::Spare) on this host, and deletes those that have expired.
//!
//! Each step reads a whole tree's metadata, so this runs beside the other orders.

use super::{Moves, with_engine};
use model::volume::moves::Order;
use tokio::sync::watch;

impl Moves {
    /// `obeyed` has the orders that were last carried out. Never returns.
    pub(super) async fn keep_spares(&self, mut obeyed: watch::Receiver<Vec<Order>>) {
        while obeyed.changed().await.is_ok() {
            let orders = obeyed.borrow_and_update().clone();
            for order in orders {
                let Some(name) = order.spare() else {
                    continue;
                };
                let (own, recorded) = (name.to_owned(), name.to_owned());
                let mut result =
                    with_engine(&self.engine, move |it| it.fingerprint_spare(&recorded)).await;
                if order.removes_spare(result.is_ok(), &obeyed.borrow()) {
                    result =
                        with_engine(&self.engine, move |it| it.remove_spare(&own).map(drop)).await;
                }
                if let Err(error) = result {
                    tracing::warn!(volume = name, %error, "cannot check or remove a spare copy");
                }
            }
        }
    }
}
