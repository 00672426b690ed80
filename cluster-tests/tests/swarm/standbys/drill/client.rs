//! A client outside of the swarm, which keeps adding numbered rows through the site.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::eventually;
use test_support::DEADLINE;

use super::shop::Shop;

/// The time limit of a request. A shorter gap between two writes does not count as an outage.
pub(super) const PATIENCE: Duration = Duration::from_secs(3);
/// The pause before each request, which starts curl.
const PAUSE: Duration = Duration::from_millis(300);

/// What the client has seen.
#[derive(Clone, Default)]
pub(super) struct Run {
    /// Each row, with the time of its answer.
    pub(super) acknowledged: Vec<(u64, Instant)>,
    /// The standby has all that was written before this.
    pub(super) copied: Option<Instant>,
}

impl Run {
    pub(super) fn longest_gap(&self) -> Duration {
        let gaps = self.acknowledged.windows(2).map(|it| it[1].1 - it[0].1);
        gaps.max().unwrap_or_default()
    }

    /// When the rows were acknowledged that are not among `stored`.
    pub(super) fn lost(&self, stored: &BTreeSet<u64>) -> Vec<Instant> {
        let lost = self
            .acknowledged
            .iter()
            .filter(|it| !stored.contains(&it.0));
        lost.map(|it| it.1).collect()
    }
}

pub(super) struct Client<'a> {
    shop: &'a Shop<'a>,
    /// Whether a request begins while earlier ones wait. Otherwise an outage in which requests hang is rounded up to a
    /// multiple of [`PATIENCE`], which is too coarse for the short ones.
    overlaps: bool,
    run: Mutex<Run>,
}

/// Ends the writer, also after a panic.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

impl<'a> Client<'a> {
    pub(super) fn new(shop: &'a Shop<'a>, overlaps: bool) -> Client<'a> {
        Client {
            shop,
            overlaps,
            run: Mutex::default(),
        }
    }

    /// Writes while `work` runs.
    pub(super) fn writing<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<(Run, T)> {
        // On an emulated processor, frequent requests would keep the database from starting.
        eventually("the site answers", 4 * DEADLINE, || {
            let asked = Instant::now();
            self.shop
                .ask("GET", "/", PATIENCE)
                .inspect_err(|_| std::thread::sleep(PAUSE + 3 * asked.elapsed()))
        })?;
        let is_over = &AtomicBool::new(false);
        let result = std::thread::scope(|scope| {
            let _stop = Stop(is_over);
            scope.spawn(move || {
                for row in (1..).take_while(|_| !is_over.load(Relaxed)) {
                    std::thread::sleep(PAUSE);
                    if self.overlaps {
                        scope.spawn(move || self.write(row));
                    } else {
                        self.write(row);
                    }
                }
            });
            work()
        })?;
        Ok((self.run().clone(), result))
    }

    fn write(&self, row: u64) {
        if self.shop.ask("POST", &format!("/{row}"), PATIENCE).is_ok() {
            self.run().acknowledged.push((row, Instant::now()));
        }
    }

    fn run(&self) -> std::sync::MutexGuard<'_, Run> {
        self.run.lock().expect("no holder panics")
    }

    pub(super) fn note_copied(&self, time: Instant) {
        self.run().copied = Some(time);
    }

    /// Waits for several writes in a row, so that no replica and no connection of a pool is still stuck.
    pub(super) fn writes_again(&self) -> Result<()> {
        const IN_A_ROW: usize = 4;
        let before = self.run().acknowledged.len();
        eventually("the site accepts writes", 2 * DEADLINE, || {
            std::thread::sleep(PAUSE);
            let mut rows = Vec::from_iter(self.run().acknowledged[before..].iter().map(|it| it.0));
            rows.sort_unstable();
            let last = rows.last_chunk::<IN_A_ROW>();
            ensure!(
                last.is_some_and(|it| it[IN_A_ROW - 1] - it[0] < IN_A_ROW as u64),
                "it has acknowledged {rows:?}"
            );
            Ok(())
        })
        // Only afterwards: a request takes a replica's only connection, so that a write beside it fails.
        .with_context(|| format!("it answers {:?}", self.shop.ask("GET", "/", PATIENCE)))
    }

    /// The numbers that have both a row and an upload.
    pub(super) fn stored(&self) -> Result<BTreeSet<u64>> {
        let page = eventually("the site lists its rows", DEADLINE, || {
            self.shop.ask("GET", "/", PATIENCE)
        })?;
        page.lines().map(|it| Ok(it.parse()?)).collect()
    }
}
