//! Paces the daily readings of this host's standby copies.

use crate::engine::Engine;
use isolation::lock;
use std::io;
use std::time::{Duration, Instant};
use volume_copy::standby::read_back::{ReadBack, Reading};

/// The bytes per second for all copies of a host: 1.4 TB a day, and a small part of what a cloud's disk delivers.
const RATE: u64 = 16 << 20;
/// The pause while a copy has nothing to read. It is much shorter than a day, because timers stand still while a host is
/// suspended.
pub(super) const LOOK_AGAIN: Duration = Duration::from_secs(600);

/// The result of a step of [`Engine::read_back_standby`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadBackStep {
    /// The time until the next step.
    pub pause: Duration,
    /// Whether the step has found damage, which the next round repairs.
    pub is_damaged: bool,
}

impl Engine {
    /// Reads the next part of a standby copy, if that is due and the rate allows it. This blocks, and waits for a round.
    ///
    /// # Errors
    /// When the copy's record is damaged, or on an I/O error that does not indicate damage.
    pub fn read_back_standby(&self, id: &str, state: &mut ReadBack) -> io::Result<ReadBackStep> {
        let standbys = &self.0.volumes.standbys;
        let time = |bytes: u64| Duration::from_micros(bytes * 1_000_000 / RATE);
        let pause = || lock(&standbys.reads_from).saturating_duration_since(Instant::now());
        let mut read = Some(Reading::default());
        standbys.change(id, |directory, _| {
            if pause().is_zero() {
                read = state.step(directory)?;
                let mut from = lock(&standbys.reads_from);
                *from = Instant::now().max(*from) + time(read.map_or(0, |it| it.bytes));
            }
            Ok(())
        })?;
        Ok(ReadBackStep {
            pause: read.map_or(LOOK_AGAIN, |_| pause()),
            is_damaged: read.is_some_and(|it| it.is_damaged),
        })
    }
}
