//! Reports the steps of one machine, and waits for their effects.

use crate::failed;
use clap::Args;
use client::{Error, Result, SharedSsh};
use console::Console;
use std::time::{Duration, Instant};

/// The pause between two checks. A check may log in, so it is longer than for a local daemon.
const POLL: Duration = Duration::from_millis(250);
/// A wait that lasts longer explains itself. Restarts and elections are usually over by then.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);
/// The limit of one check, since a daemon that hangs keeps its connections open and never responds.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause after a host has refused SSH. `ufw limit` counts the attempts of the last 30 s, also those that it rejects.
const RATE_PAUSE: Duration = Duration::from_secs(35);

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

    /// Contacts a host that has answered before, and tries once more after a pause if it refuses.
    pub(crate) async fn despite_limit<T>(
        &mut self,
        mut contact: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        match contact().await {
            Err(Error::Unreachable(why)) => self.pause(&why).await?,
            outcome => return outcome,
        }
        contact().await
    }

    async fn pause(&mut self, why: &str) -> Result<()> {
        let seconds = RATE_PAUSE.as_secs();
        self.step(&format!(
            "Waiting {seconds} seconds, in case its firewall limits SSH connections: {why}"
        ))?;
        tokio::time::sleep(RATE_PAUSE).await;
        Ok(())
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
            let (why, is_refused) = match in_time(check()).await {
                Ok(found) => return Ok(found),
                Err(err) => (err.to_string(), matches!(err, Error::Unreachable(_))),
            };
            if begun.elapsed() >= self.limit {
                return Err(failed(format!("timed out waiting until {what}: {why}")));
            }
            // The commands that share connections reboot no host, so this one has answered a moment ago.
            if is_refused && SharedSsh::includes_unattended() {
                self.pause(&why).await?;
                continue;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_host_that_refuses_is_left_alone_for_longer_than_its_firewall_remembers() {
        let mut console = Console::new(std::io::sink(), std::io::sink());
        let mut progress = Progress::new(&mut console, "m1", Patience::ONE_MINUTE);
        let _shared = SharedSsh::begin_unattended();
        for is_wait in [false, true] {
            let mut attempts = Vec::new();
            let contact = async || {
                attempts.push(tokio::time::Instant::now());
                match attempts.len() {
                    1 => Err(Error::Unreachable("refused".into())),
                    _ => Ok(()),
                }
            };
            match is_wait {
                true => progress.until("it answers", contact).await.unwrap(),
                false => progress.despite_limit(contact).await.unwrap(),
            }
            assert!(attempts[1] - attempts[0] > Duration::from_secs(30));
        }
    }
}
