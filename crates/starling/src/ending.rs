//! Shutdown signals, and detection of a host shutdown.

use anyhow::Context;
use std::path::Path;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Signals that terminate a process by default but mean nothing to the daemon: 16 is SIGSTKFLT, 14, 26 and 27 are for
/// timers, 29 is for file I/O, and 30 reports a power failure.
const IGNORED: [i32; 6] = [14, 16, 26, 27, 29, 30];
/// SIGXFSZ. A write beyond the file size limit should fail instead of killing the daemon.
const FILE_SIZE: i32 = 25;

/// The signals that stop the daemon.
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Installs the handlers, so that these signals stop the daemon cleanly and the unused ones are ignored.
    pub(crate) fn listen() -> anyhow::Result<Signals> {
        for ignored in IGNORED.into_iter().chain([FILE_SIZE]) {
            // Once a handler has been installed, the signal no longer kills the process.
            drop(signal(SignalKind::from_raw(ignored)).context("cannot listen for signals")?);
        }
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt()).context("cannot listen for signals")?,
            terminate: signal(SignalKind::terminate()).context("cannot listen for signals")?,
        })
    }

    /// Waits for a shutdown signal.
    pub(crate) async fn wait(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// Whether the host is shutting down. Returns `false` if that cannot be determined.
pub(crate) async fn host_shuts_down(exec_root: &Path) -> bool {
    if exec_root.join(sandbox::SHUTDOWN_MARK).exists() {
        return true;
    }
    let answer = isolation::plain::spawn_blocking(sandbox::systemd::is_stopping).await;
    let answer = answer.unwrap_or_else(|error| Err(error.into()));
    answer.unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot ask systemd whether the host is shutting down");
        false
    })
}
