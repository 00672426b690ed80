//! pgbench, again and again, and the check of what it was told against what the database has.

use std::collections::BTreeMap;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};

use super::Database;
use crate::hosts::eventually;

/// pgbench's own transaction, whose row in the history also says which one it is.
const SCRIPT: &str = r"\set number :number + 1
\set aid random(1, 100000 * :scale)
\set bid random(1, :scale)
\set tid random(1, 10 * :scale)
\set delta random(-5000, 5000)
BEGIN;
UPDATE pgbench_accounts SET abalance = abalance + :delta WHERE aid = :aid;
SELECT abalance FROM pgbench_accounts WHERE aid = :aid;
UPDATE pgbench_tellers SET tbalance = tbalance + :delta WHERE tid = :tid;
UPDATE pgbench_branches SET bbalance = bbalance + :delta WHERE bid = :bid;
INSERT INTO pgbench_history (tid, bid, aid, delta, mtime, run, client, number)
    VALUES (:tid, :bid, :aid, :delta, CURRENT_TIMESTAMP, :run, :client_id, :number);
END;
";
/// Four sums that each transaction changes by the same amount. One statement sees one snapshot.
const BALANCES: &str = "select (select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers), \
    (select sum(bbalance) from pgbench_branches), (select sum(delta) from pgbench_history)";
const HISTORY: &str =
    "select run, client, count(distinct number), max(number) from pgbench_history group by 1, 2";
/// How soon the clients connect again after a failure. It limits the precision of a measured pause.
const RETRY: Duration = Duration::from_millis(50);

/// What pgbench has logged. It logs a transaction once the server has acknowledged its commit.
#[derive(Default)]
struct Acknowledged {
    /// The number of commits, by run and client.
    counts: BTreeMap<(u64, u64), u64>,
    /// When each was acknowledged, since 1970.
    times: Vec<Duration>,
    last_failure: String,
}

/// Clients that write to the database.
pub struct Load<'a> {
    pub(super) database: &'a Database,
    acknowledged: Mutex<Acknowledged>,
    is_over: AtomicBool,
}

/// Ends the load, also after a panic.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

pub(super) fn now() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

impl Database {
    /// Runs `work` while four clients commit `rate` transactions a second in all.
    pub fn under_load<T>(&self, rate: u32, work: impl FnOnce(&Load<'_>) -> Result<T>) -> Result<T> {
        fs::write(self.clients().dir().join("script.sql"), SCRIPT)?;
        let load = Load {
            database: self,
            acknowledged: Mutex::default(),
            is_over: AtomicBool::new(false),
        };
        std::thread::scope(|scope| {
            scope.spawn(|| load.run(rate));
            let _end = End(&load.is_over);
            load.verify()?;
            work(&load)
        })
    }
}

impl Load<'_> {
    fn acknowledged(&self) -> MutexGuard<'_, Acknowledged> {
        self.acknowledged
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// pgbench does not reconnect, and its log is complete only when it exits. So each run lasts a second.
    fn run(&self, rate: u32) {
        for run in (0..).take_while(|_| !self.is_over.load(Ordering::Relaxed)) {
            let scale = self.database.scale;
            let command = format!(
                "pgbench -n -c 4 -T 1 -R {rate} -s {scale} -D run={run} -D number=0 -f script.sql -l --log-prefix=commits"
            );
            let ended = self.database.client(&command).map(drop);
            if let Err(error) = self.read_log(run).and(ended) {
                self.acknowledged().last_failure = format!("{error:#}");
                std::thread::sleep(RETRY);
            }
        }
    }

    fn read_log(&self, run: u64) -> Result<()> {
        for file in fs::read_dir(self.database.clients().dir())? {
            let file = file?;
            if !file.file_name().to_string_lossy().starts_with("commits.") {
                continue;
            }
            let log = fs::read_to_string(file.path())?;
            fs::remove_file(file.path())?;
            let mut acknowledged = self.acknowledged();
            for line in log.lines() {
                let [client, _, _, _, seconds, micros] = numbers(line, ' ')?;
                *acknowledged.counts.entry((run, client)).or_default() += 1;
                acknowledged
                    .times
                    .push(Duration::from_secs(seconds) + Duration::from_micros(micros));
            }
        }
        Ok(())
    }

    /// Waits for a commit after this call. Then checks that the database has every acknowledged commit, and that its
    /// balances agree. Returns the number of those commits.
    pub fn verify(&self) -> Result<u64> {
        let (database, begin) = (self.database, now());
        let counts = eventually("the clients commit", database.limit, || {
            let acknowledged = self.acknowledged();
            let has_resumed = acknowledged.times.last().is_some_and(|time| *time > begin);
            ensure!(
                has_resumed,
                "the last failure: {}",
                acknowledged.last_failure
            );
            Ok(acknowledged.counts.clone())
        })?;
        let ask = |sql| {
            eventually("the database answers", database.limit, || {
                database.query(sql)
            })
        };
        let mut stored = BTreeMap::new();
        for line in ask(HISTORY)?.lines() {
            let [run, client, rows, last] = numbers(line, '|')?;
            ensure!(
                rows == last,
                "client {client} of run {run} has only {rows} of its first {last} rows"
            );
            stored.insert((run, client), rows);
        }
        for (client, count) in &counts {
            let rows = stored.get(client).copied().unwrap_or(0);
            // The connection may have broken between a commit and its acknowledgment.
            ensure!(
                rows == *count || rows == count + 1,
                "run and client {client:?} had {count} commits acknowledged, and the database has {rows}"
            );
        }
        let balances = ask(BALANCES)?;
        let sums = Vec::from_iter(balances.trim().split('|'));
        ensure!(sums == [sums[0]; 4], "the balances differ: {balances}");
        Ok(counts.values().sum())
    }

    /// The longest time between two acknowledged commits that ended after `begin`.
    pub(super) fn longest_pause(&self, begin: Duration) -> Duration {
        let acknowledged = self.acknowledged();
        let pairs = acknowledged.times.windows(2).filter(|pair| pair[1] > begin);
        pairs
            .map(|pair| pair[1].saturating_sub(pair[0]))
            .max()
            .unwrap_or_default()
    }
}

/// The first numbers of a line.
fn numbers<const N: usize>(line: &str, separator: char) -> Result<[u64; N]> {
    let numbers: Option<Vec<u64>> = line
        .split(separator)
        .take(N)
        .map(|field| field.parse().ok())
        .collect();
    let numbers = numbers.and_then(|numbers| numbers.try_into().ok());
    numbers.with_context(|| format!("{line:?} does not begin with {N} numbers"))
}
