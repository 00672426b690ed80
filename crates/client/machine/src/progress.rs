//! Reports the steps of one machine, and waits for their effects.

use crate::failed;
use clap::Args;
use client::Result;
use console::Console;
use std::time::{Duration, Instant};

/// The pause between two checks. A check may log in, so it is longer than for a local daemon.
const POLL: Duration = Duration::from_millis(250);
/// A wait that lasts longer explains itself. Restarts and elections are usually over by then.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);
/// The limit of one check, since a daemon that hangs keeps its connections open and never responds.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// The flag that limits waits.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Patience {
    /// Maximum time to wait for each step
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = notation::units::parse_positive_duration)]
    timeout: i64,
}

#[cfg(test)]
impl Patience {
    pub(crate) const ONE_MINUTE: Patience = Patience {
        timeout: 60_000_000_000,
    };
}

/// The output of the work on one machine.
pub(crate) struct Progress<'a> {
    pub(crate) console: &'a mut Console,
    name: String,
    limit: Duration,
}

impl<'a> Progress<'a> {
    pub(crate) fn new(console: &'a mut Console, name: &str, patience: Patience) -> Self {
        let limit = Duration::from_nanos(patience.timeout.unsigned_abs());
        Progress {
            console,
            name: name.to_owned(),
            limit,
        }
    }

    pub(crate) fn step(&mut self, text: &str) -> Result<()> {
        self.console.line(format!("({}) {text}", self.name))
    }

    pub(crate) fn warn(&self, text: &str) {
        self.console
            .line_err(format!("({}) WARNING: {text}", self.name));
    }

    /// Repeats `check` until it succeeds. Its errors say what is still missing.
    pub(crate) async fn until<T>(
        &mut self,
        what: &str,
        check: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        self.wait(what, EXPLAIN_AFTER, check).await
    }

    /// Like [`Progress::until`], for a wait that is long anyway, so that its errors matter only at the timeout.
    pub(crate) async fn quietly<T>(
        &mut self,
        what: &str,
        check: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        self.wait(what, Duration::MAX, check).await
    }

    async fn wait<T>(
        &mut self,
        what: &str,
        explain_after: Duration,
        mut check: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        self.step(&format!("Waiting until {what}..."))?;
        let (begun, mut explained) = (Instant::now(), Vec::new());
        loop {
            let why = match in_time(check()).await {
                Ok(found) => return Ok(found),
                Err(err) => err.to_string(),
            };
            if begun.elapsed() >= self.limit {
                return Err(failed(format!("timed out waiting until {what}: {why}")));
            }
            if begun.elapsed() >= explain_after && !explained.contains(&why) {
                self.step(&format!("Still waiting: {why}"))?;
                explained.push(why);
            }
            tokio::time::sleep(POLL).await;
        }
    }
}

/// Limits a check to [`CHECK_TIMEOUT`].
pub(crate) async fn in_time<T>(check: impl Future<Output = Result<T>>) -> Result<T> {
    let late = |_| {
        failed(format!(
            "no response for {} seconds",
            CHECK_TIMEOUT.as_secs()
        ))
    };
    tokio::time::timeout(CHECK_TIMEOUT, check)
        .await
        .map_err(late)?
}
