//! How the daemon is told to end, and whether its host ends with it.

use anyhow::Context;
use std::path::Path;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Signals that would end a process that does not expect them, and mean nothing to a daemon: 16 is SIGSTKFLT, 14, 26 and
/// 27 belong to timers, 29 to files, 30 tells of a power failure.
const STRAY: [i32; 6] = [14, 16, 26, 27, 29, 30];
/// A write beyond the limit for a file's size shall fail and not kill.
const FILE_SIZE: i32 = 25;

/// The signals that end the daemon.
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// From now on, only these end the daemon in order, and stray ones not at all.
    pub(crate) fn listen() -> anyhow::Result<Signals> {
        for stray in STRAY.into_iter().chain([FILE_SIZE]) {
            // Once there was a listener, the signal does not kill any more.
            drop(signal(SignalKind::from_raw(stray)).context("cannot listen for signals")?);
        }
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt()).context("cannot listen for signals")?,
            terminate: signal(SignalKind::terminate()).context("cannot listen for signals")?,
        })
    }

    /// Returns when the daemon is to end.
    pub(crate) async fn wait(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// Whether the host is shutting down. If nobody can say, only the daemon is.
pub(crate) async fn host_shuts_down(exec_root: &Path) -> bool {
    if exec_root.join(sandbox::SHUTDOWN_MARK).exists() {
        return true;
    }
    let answer = tokio::task::spawn_blocking(sandbox::systemd::is_stopping).await;
    let answer = answer.unwrap_or_else(|error| Err(error.into()));
    answer.unwrap_or_else(|error| {
        tracing::warn!(%error, "systemd does not say whether the host shuts down");
        false
    })
}
