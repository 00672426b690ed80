//! A client outside of all hosts, which writes to a site and remembers what was acknowledged.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, eventually};

use super::{FILES, PATIENCE};

/// The pause between two writes. It is also the resolution of an outage.
const PAUSE: Duration = Duration::from_millis(250);
/// A write without an answer for this long no longer holds up the next, since its host may be gone.
const OVERTAKE_AFTER: Duration = Duration::from_secs(1);
/// The writes that show that the site works. Half of them are rows, and half are uploads.
const WRITES: usize = 6;

/// Where a site answers.
#[derive(Clone)]
pub(super) struct SiteAddress {
    pub(super) url: String,
    /// The address that the URL's name stands for.
    pub(super) address: String,
}

/// An acknowledged write. Even numbers are rows, and odd ones are uploads.
#[derive(Clone, Copy)]
struct Write {
    number: u32,
    begun: Instant,
    acknowledged: Instant,
}

pub(super) struct Visitor<'a> {
    cluster: &'a Cluster,
    /// The script in `sites` that speaks the application's protocol.
    script: &'static str,
    last_number: AtomicU32,
    writes: Mutex<Vec<Write>>,
    last_error: Mutex<String>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Ends the writes, also if the test panics.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl<'a> Visitor<'a> {
    pub(super) fn new(cluster: &'a Cluster, script: &'static str) -> Visitor<'a> {
        Visitor {
            cluster,
            script,
            last_number: AtomicU32::new(0),
            writes: Mutex::default(),
            last_error: Mutex::default(),
        }
    }

    /// Calls a function of the site's script, and returns its output.
    pub(super) fn calls(&self, place: &SiteAddress, call: &str) -> Result<String> {
        let script = format!(
            ". '{FILES}/sites/common.sh'; . '{FILES}/sites/{}'; {call}",
            self.script
        );
        let mut shell = Command::new("sh");
        shell.args(["-ec", &script]).current_dir(self.cluster.dir());
        shell.env("URL", &place.url).env("ADDRESS", &place.address);
        let output = self.cluster.in_outside_network(|| Ok(shell.output()?))?;
        let [said, error] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        ensure!(
            output.status.success(),
            "{call} at {}: {said}{error}",
            place.address
        );
        Ok(said.into_owned())
    }

    fn write(&self, places: &[&SiteAddress]) {
        let (number, begun) = (
            self.last_number.fetch_add(1, Ordering::Relaxed),
            Instant::now(),
        );
        let kind = if number.is_multiple_of(2) {
            "add_row"
        } else {
            "upload"
        };
        for place in places {
            match self.calls(place, &format!("{kind} visit-{number}-end")) {
                Ok(_) => {
                    let mut writes = lock(&self.writes);
                    return writes.push(Write {
                        number,
                        begun,
                        acknowledged: Instant::now(),
                    });
                }
                Err(error) => *lock(&self.last_error) = error.to_string(),
            }
        }
    }

    /// A site that answers slowly gets more time, or else the writes would pile up until none succeeds.
    fn overtake_after(&self) -> Duration {
        let last = lock(&self.writes).last().copied();
        OVERTAKE_AFTER.max(last.map_or(Duration::ZERO, |it| 2 * (it.acknowledged - it.begun)))
    }

    /// Writes to the first of these places that answers: before `event`, while it runs, and until the site works after it.
    pub(super) fn writes_during<T>(
        &self,
        places: &[&SiteAddress],
        event: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let is_over = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let _stop = Stop(&is_over);
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    let (begun, write) = (Instant::now(), scope.spawn(|| self.write(places)));
                    std::thread::sleep(PAUSE);
                    while !write.is_finished() && begun.elapsed() < self.overtake_after() {
                        std::thread::sleep(PAUSE);
                    }
                }
            });
            self.await_writes()?;
            let outcome = event()?;
            self.await_writes().map(|()| outcome)
        })
    }

    /// Waits until rows and uploads succeed that are begun from now on.
    pub(super) fn await_writes(&self) -> Result<()> {
        let now = Instant::now();
        eventually("writes succeed", PATIENCE, || {
            let numbers = self.numbers(|write| write.begun >= now);
            let rows = numbers.iter().filter(|it| it.is_multiple_of(2)).count();
            ensure!(
                rows.min(numbers.len() - rows) >= WRITES / 2,
                "only {numbers:?}; {}",
                lock(&self.last_error)
            );
            Ok(())
        })
    }

    /// The longest time without an acknowledged write, from `since` on.
    pub(super) fn outage(&self, since: Instant) -> Result<Duration> {
        let mut times = vec![since];
        times.extend(
            lock(&self.writes)
                .iter()
                .map(|it| it.acknowledged)
                .filter(|it| *it > since),
        );
        let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
        let outage = gaps.max().context("no write has succeeded")?;
        println!("            no write succeeded for {outage:.1?}");
        Ok(outage)
    }

    fn numbers(&self, is_wanted: impl Fn(&Write) -> bool) -> BTreeSet<u32> {
        let writes = lock(&self.writes);
        writes
            .iter()
            .filter(|it| is_wanted(it))
            .map(|it| it.number)
            .collect()
    }

    /// The writes that the site returns intact.
    fn found(&self, place: &SiteAddress) -> Result<BTreeSet<u32>> {
        let text = eventually("the site is read", PATIENCE, || {
            self.calls(place, "read_all")
        })?;
        let number = |rest: &str| rest.split_once("-end")?.0.parse().ok();
        Ok(text.split("visit-").filter_map(number).collect())
    }

    /// Fails unless the site has each acknowledged write.
    pub(super) fn finds_all(&self, place: &SiteAddress) -> Result<()> {
        let (all, found) = (self.numbers(|_| true), self.found(place)?);
        let lost = Vec::from_iter(all.difference(&found));
        ensure!(
            !all.is_empty() && lost.is_empty(),
            "of {} acknowledged writes, these are lost: {lost:?}",
            all.len()
        );
        println!(
            "            all {} acknowledged writes are there",
            all.len()
        );
        Ok(())
    }

    /// Fails unless the site has gone back to a moment between these two, and forgets the writes that this has undone.
    pub(super) fn finds_the_past(
        &self,
        place: &SiteAddress,
        earliest: Instant,
        latest: Instant,
    ) -> Result<()> {
        let (later, found) = (self.numbers(|it| it.begun > latest), self.found(place)?);
        ensure!(
            !later.is_empty() && later.is_disjoint(&found),
            "of the later writes {later:?}, some are among {found:?}"
        );
        lock(&self.writes).retain(|it| it.acknowledged < earliest || found.contains(&it.number));
        self.finds_all(place)
    }
}
