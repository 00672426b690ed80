//! What the threads of a run share.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host};
use cluster_tests::random::Random;
use test_support::DEADLINE;

use crate::clients::History;

/// The load of a run.
#[derive(clap::Args)]
pub(crate) struct Pace {
    /// Milliseconds between two writes of a client, which leave CPU time to the daemons
    #[arg(long, default_value_t = 25)]
    pub(crate) client_pause: u64,
    /// Seconds between a recovery and the next faults, in which rotations can end
    #[arg(long, default_value_t = 2)]
    pub(crate) fault_pause: u64,
    /// Makes service updates, rotations and the swarm's backups this many times rarer
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) slow_operator: u32,
}

pub(crate) struct Run {
    pub(crate) pace: Pace,
    pub(crate) cluster: Cluster,
    pub(crate) history: History,
    /// All unlock keys that the swarm has had, oldest first.
    pub(crate) unlock_keys: Mutex<Vec<String>>,
    counts: Mutex<BTreeMap<&'static str, u64>>,
    failures: Mutex<Vec<String>>,
    stopped: AtomicBool,
}

impl Run {
    pub(crate) fn new(cluster: Cluster, pace: Pace) -> Run {
        Run {
            pace,
            cluster,
            history: History::new(),
            unlock_keys: Mutex::default(),
            counts: Mutex::default(),
            failures: Mutex::default(),
            stopped: AtomicBool::new(false),
        }
    }

    /// Prints a line with the history's time, and with the time of day as in the daemons' logs.
    pub(crate) fn say(&self, text: &str) {
        let utc = SystemTime::UNIX_EPOCH
            .elapsed()
            .unwrap_or_default()
            .as_secs();
        let (hour, minute, second) = (utc / 3600 % 24, utc / 60 % 60, utc % 60);
        let at = self.history.now().as_secs_f64();
        println!("{at:7.1} s  {hour:02}:{minute:02}:{second:02}  {text}");
    }

    /// Waits, and returns whether the run continues.
    pub(crate) fn pause(&self, time: Duration) -> bool {
        std::thread::sleep(time);
        !self.stopped.load(Ordering::Relaxed)
    }

    /// Ends the run, because one of its threads has ended with this result.
    pub(crate) fn stop_after(&self, result: Result<()>) -> Result<()> {
        self.stopped.store(true, Ordering::Relaxed);
        result
    }

    /// An error fails the run only at its end, so that a long run still measures growth.
    pub(crate) fn defer<T>(&self, result: Result<T>) {
        if let Err(error) = result {
            self.say(&format!("FAILED: {error:#}"));
            lock(&self.failures).push(format!("{error:#}"));
        }
    }

    pub(crate) fn deferred(&self) -> Result<()> {
        let failures = lock(&self.failures);
        ensure!(failures.is_empty(), "{}", failures.join("\n"));
        Ok(())
    }

    pub(crate) fn any_manager(&self, random: &mut Random) -> &Host {
        let managers: Vec<&Host> = self.cluster.managers().collect();
        managers[random.below(managers.len() as u64) as usize]
    }

    pub(crate) fn count(&self, what: &'static str) {
        *lock(&self.counts).entry(what).or_default() += 1;
    }

    /// Prints the counts. Fails if something required never happened, because the run then proves nothing about it.
    pub(crate) fn report(&self, required: impl Iterator<Item = &'static str>) -> Result<()> {
        let mut counts = lock(&self.counts).clone();
        let mut missing = Vec::new();
        println!();
        for what in required {
            let count = counts.remove(what).unwrap_or(0);
            println!("{count:8}  {what}");
            missing.extend((count == 0).then_some(what));
        }
        for (what, count) in counts {
            println!("{count:8}  {what}");
        }
        ensure!(
            missing.is_empty(),
            "the run had no {}",
            missing.join(", no ")
        );
        Ok(())
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// How often this text occurs in the log of the host's daemons.
pub(crate) fn logged(host: &Host, text: &str) -> Result<usize> {
    let log = std::fs::read(host.log_file())?;
    Ok(String::from_utf8_lossy(&log).matches(text).count())
}

/// Runs a script inside the host, in the host's directory, and returns its output.
pub(crate) fn shell(host: &Host, script: &str) -> Result<String> {
    let dir = host.dir().to_string_lossy();
    let in_dir = format!("export LC_ALL=C PATH=\"$PATH:/usr/sbin\"; cd \"$0\"; {script}");
    let output = host.exec(&["sh", "-ec", &in_dir, &dir])?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "on {}: {script}: {errors}",
        host.name()
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Runs Starling's command line against the host, in the run's directory, for at most `DEADLINE`.
pub(crate) fn starling(run: &Run, host: &Host, line: &str) -> Result<()> {
    let output = Command::new("timeout")
        .args(["--foreground", "-sKILL", &DEADLINE.as_secs().to_string()])
        .arg(host.binary()?)
        .args(line.split_whitespace())
        .env("STARLING_HOST", host.docker_host())
        .current_dir(run.cluster.dir())
        .stdin(Stdio::null())
        .output()
        .context("cannot run timeout")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "starling {line}: {}: {errors}",
        output.status
    );
    Ok(())
}
