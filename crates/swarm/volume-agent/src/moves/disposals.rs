//! Follows the orders about the volumes of removed disposable stacks. The report of copies tells the leader the result.

use super::{Moves, OBEY_AGAIN, with_engine};
use crate::volume_link;
use engine::{Engine, VolumeError};
use model::stack::disposable::Disposal;
use std::time::Duration;
use tokio::time::sleep;

/// The first pause before a failed order is repeated. It doubles up to [`OBEY_AGAIN`]. It is short, because most often the
/// container of a stopped task still uses the volume and is about to be removed, which causes no event of the volume.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// The longest pause while an order fails only because containers use the volume. The stack's next deploy may be waiting.
const IN_USE_PAUSE: Duration = Duration::from_secs(1);

/// Carries out the orders. If any has failed, returns the longest pause that is allowed before the next attempt.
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
