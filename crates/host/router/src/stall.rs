//! Limits how long an operation makes no progress. A timer exists only while the operation waits.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Sleep, sleep};

#[derive(Default)]
pub(crate) struct Stall(Option<Pin<Box<Sleep>>>);

impl Stall {
    /// Passes `poll` on, or gives `None` once it has been pending for `limit`.
    pub(crate) fn watch<T>(
        &mut self,
        cx: &mut Context<'_>,
        limit: Duration,
        poll: Poll<T>,
    ) -> Poll<Option<T>> {
        if poll.is_ready() {
            self.clear();
            return poll.map(Some);
        }
        let timer = self.0.get_or_insert_with(|| Box::pin(sleep(limit)));
        timer.as_mut().poll(cx).map(|()| None)
    }

    pub(crate) fn clear(&mut self) {
        self.0 = None;
    }
}
