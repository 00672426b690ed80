//! Follows the orders about the volumes of removed disposable stacks. The report of copies tells the leader the result.

use super::{Moves, OBEY_AGAIN, with_engine};
use crate::volume_link;
use engine::{Engine, VolumeError};
use model::stack::disposable::Disposal;
use std::time::Duration;
use tokio::time::sleep;

/// The first pause before an order is repeated. It doubles up to [`OBEY_AGAIN`]. Most often, the container of a stopped
/// task is about to be removed, which its volumes do not signal.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// The longest such pause while only containers are in the way, since the stack's next deploy may wait.
const IN_USE_PAUSE: Duration = Duration::from_secs(1);

/// Returns the longest pause before the next attempt, if one is needed.
fn obey(engine: &Engine, orders: &[Disposal]) -> Option<Duration> {
    let pause = |order: &Disposal| match engine.dispose_of_volume(order).err()? {
        VolumeError::InUse { .. } => Some(IN_USE_PAUSE),
        error => {
            tracing::warn!(volume = order.volume, %error, "cannot dispose of the volume of a removed stack");
            Some(OBEY_AGAIN)
        }
    };
    orders.iter().filter_map(pause).min()
}

impl Moves {
    /// Never returns.
    pub(super) async fn obey_disposals(&self) {
        let (mut orders, mut pause) = (self.link.orders(), FIRST_PAUSE);
        loop {
            let now = orders.borrow_and_update().disposals.clone();
            let (list, mut limit) = (now.clone(), None);
            if !list.is_empty() {
                let obeyed = with_engine(&self.engine, move |engine| Ok(obey(engine, &list)));
                limit = obeyed.await.unwrap_or(Some(OBEY_AGAIN));
            }
            let wait = pause.min(limit.unwrap_or_default());
            tokio::select! {
                () = volume_link::changed(&mut orders, |it| it.disposals == now) => pause = FIRST_PAUSE,
                () = sleep(wait), if limit.is_some() => pause = wait * 2,
            }
        }
    }
}
