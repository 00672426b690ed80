//! A periodic timer of the kernel. Tokio's wakes its thread up to three times for a period of more than 64 ms, and
//! heartbeats are most of what an idle leader does.

use std::io;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;

/// A timer that is stopped at first.
pub(crate) struct Ticker {
    timer: TimerFd,
    /// The same timer. This type is Tokio's only safe way to wait for an arbitrary descriptor.
    expirations: pipe::Receiver,
    period: Duration,
    next: Instant,
}

impl Ticker {
    pub(crate) fn new(period: Duration) -> io::Result<Self> {
        let flags = TimerFlags::TFD_NONBLOCK | TimerFlags::TFD_CLOEXEC;
        let timer = TimerFd::new(ClockId::CLOCK_MONOTONIC, flags)?;
        let copy = timer.as_fd().try_clone_to_owned()?;
        Ok(Self {
            timer,
            expirations: pipe::Receiver::from_owned_fd_unchecked(copy)?,
            period,
            next: Instant::now(),
        })
    }

    /// Starts a new period now, or stops the timer. Ticks that are pending are discarded.
    pub(crate) fn set_running(&mut self, runs: bool) -> io::Result<()> {
        self.next = Instant::now() + self.period;
        // A zero stops the timer.
        let period = if runs { self.period } else { Duration::ZERO };
        let expiration = Expiration::Interval(period.into());
        Ok(self.timer.set(expiration, TimerSetTimeFlags::empty())?)
    }

    /// Waits for the next tick, and returns how late it is. Missed ticks are skipped.
    pub(crate) async fn tick(&mut self) -> io::Result<Duration> {
        // Larger than the counter, so that Tokio takes the short read as the end and does not read again.
        let mut buffer = [0; 16];
        let length = self.expirations.read(&mut buffer).await?;
        let count: [u8; 8] = buffer[..length].try_into().map_err(io::Error::other)?;
        let late = self.next.elapsed();
        self.next += self.period * u32::try_from(u64::from_ne_bytes(count)).unwrap_or(u32::MAX);
        Ok(late)
    }
}
