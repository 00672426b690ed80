//! Polls the swarm. A wait survives a leader change and can be interrupted at any time.

use crate::session::Session;
use client::{Error, Result};
use std::io;
use std::time::{Duration, Instant};

/// The polling interval, as in Docker's client.
pub const POLL: Duration = Duration::from_millis(200);
/// How long the daemon may keep failing before the wait gives up. A leader change takes a few seconds.
const PATIENCE: Duration = Duration::from_secs(15);
/// The timeout of one poll, since a daemon that hangs keeps its connections open and never responds. Dry runs in large
/// swarms take a few seconds.
const POLL_TIMEOUT: Duration = Duration::from_secs(30);
/// Failures that last longer are reported. Restarts and most leader changes are over by then.
const NOTICE_AFTER: Duration = Duration::from_secs(1);

/// Polls until there is a result. Returns `None` if the user interrupts, in which case the operation continues in the
/// swarm.
pub async fn poll<T>(
    session: &mut Session,
    check: impl AsyncFnMut(&mut Session) -> Result<Option<T>>,
) -> Result<Option<T>> {
    poll_from(session, POLL, check).await
}

/// Like [`poll`], but starts with this pause, which grows by a quarter each time until it is the usual one.
pub async fn poll_from<T>(
    session: &mut Session,
    mut pause: Duration,
    mut check: impl AsyncFnMut(&mut Session) -> Result<Option<T>>,
) -> Result<Option<T>> {
    // Polls run constantly and draw their own lines, which notices would disrupt.
    session.client.disable_slow_notices();
    let interrupt = tokio::signal::ctrl_c();
    let reader_gone = session.console.reader_gone();
    tokio::pin!(interrupt, reader_gone);
    let mut failing = Failing::default();
    loop {
        let begun = Instant::now();
        let checked = tokio::select! {
            checked = tokio::time::timeout(POLL_TIMEOUT, check(session)) => checked,
            _ = &mut interrupt => return Ok(None),
        };
        match checked.unwrap_or_else(|_| Err(no_answer())) {
            Ok(Some(result)) => return Ok(Some(result)),
            Ok(None) => failing = Failing::default(),
            Err(err) if is_transient(&err) => failing.note(session, begun, err)?,
            Err(err) => return Err(err),
        }
        tokio::select! {
            () = tokio::time::sleep(pause) => pause = POLL.min(pause + pause / 4),
            _ = &mut interrupt => return Ok(None),
            () = &mut reader_gone => return Err(io::Error::from(io::ErrorKind::BrokenPipe).into()),
        }
    }
}

/// Tracks consecutive failures of the daemon.
#[derive(Default)]
struct Failing {
    since: Option<Instant>,
    reported: bool,
}

impl Failing {
    /// Records a failure. Prints a notice after a short time, and returns the error after a longer one.
    fn note(&mut self, session: &mut Session, begun: Instant, err: Error) -> Result<()> {
        let failing = self.since.get_or_insert(begun).elapsed();
        if failing >= PATIENCE {
            return Err(err);
        }
        if failing >= NOTICE_AFTER && !self.reported {
            self.reported = true;
            session.console.notice(&format!(
                "{err}; retrying for {} seconds",
                PATIENCE.saturating_sub(failing).as_secs()
            ));
        }
        Ok(())
    }
}

fn no_answer() -> Error {
    Error::Transport(format!(
        "no response for {} seconds",
        POLL_TIMEOUT.as_secs()
    ))
}

/// Returns whether an error may be temporary: the swarm has no leader, or the daemon is restarting.
fn is_transient(err: &Error) -> bool {
    matches!(
        err,
        Error::Api {
            status: 500 | 503,
            ..
        } | Error::Transport(_)
            | Error::Connect { .. }
    )
}
