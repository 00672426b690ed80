//! Tells each leader which copies of claimed volumes this node has, and which other named volumes.

use super::{Moves, with_engine};
use crate::volume_link::Reported;
use engine::Engine;
use model::volume::copies::{Copies, MAX_COPIES, Usage, VolumeCopy, bounded};
use model::volume::named::{NamedVolume, NamedVolumes};
use model::volume::orders::Part;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// The least time between two measurements of the copies' sizes. The period doubles up to [`LONGEST_PERIOD`] while no
/// container starts or stops.
const MEASURE_AGAIN: Duration = Duration::from_secs(2);
const LONGEST_PERIOD: Duration = Duration::from_secs(10 * 60);
/// After a measurement, the disk is left alone for this many times as long as the measurement took.
const MEASURE_REST: u32 = 20;
/// The same factor for listing the copies. It is smaller, because the leader needs the list sooner than the sizes.
const LIST_REST: u32 = 10;
/// The pause after the marks could not be read.
const LIST_AGAIN: Duration = Duration::from_secs(2);

/// The last measurements, by name and mark.
type Measured = BTreeMap<(String, String), Usage>;

fn measure(engine: &Engine) -> io::Result<Measured> {
    let copies = bounded(engine.volume_copies()?).into_iter();
    let usage = |copy: VolumeCopy| {
        let usage = engine.volume_usage(&copy.name)?;
        Some(((copy.name, copy.mark), usage))
    };
    Ok(copies.filter_map(usage).collect())
}

fn list(engine: &Engine) -> io::Result<(Vec<VolumeCopy>, Vec<NamedVolume>)> {
    Ok((engine.volume_copies()?, engine.named_volumes()))
}

/// Replaces the new figures in `all` with those that were reported already, because each changed report adds an entry to
/// the Raft log. A size that has more than doubled stays, or a new database would be listed as empty for minutes.
fn keep_reported(all: &mut Measured, reported: &Measured) {
    for (copy, usage) in all {
        let kept = reported
            .get(copy)
            .filter(|it| usage.bytes <= it.bytes.saturating_mul(2));
        *usage = kept.copied().unwrap_or(*usage);
    }
}

impl Moves {
    /// Measures and reports the copies, and never returns. Measuring has its own loop, because a large volume takes long,
    /// and no report should wait for that.
    pub(super) async fn report_copies(&self) {
        let (measured, usage) = watch::channel(Measured::new());
        tokio::join!(self.keep_measuring(&measured), self.keep_telling(usage));
    }

    async fn keep_measuring(&self, measured: &watch::Sender<Measured>) {
        let (mut changes, mut period) = (self.engine.volume_changes(), MEASURE_AGAIN);
        let mut renewed = Instant::now();
        loop {
            changes.mark_unchanged();
            let began = Instant::now();
            // `keep_telling` lists the same copies, and logs the error.
            let mut all = with_engine(&self.engine, measure).await.unwrap_or_default();
            if renewed.elapsed() < LONGEST_PERIOD {
                keep_reported(&mut all, &measured.borrow());
            } else {
                renewed = Instant::now();
            }
            if !all.is_empty() {
                measured.send_replace(all);
            }
            sleep(MEASURE_AGAIN.max(began.elapsed() * MEASURE_REST)).await;
            period = match timeout(period, changes.changed()).await {
                Ok(_) => MEASURE_AGAIN,
                Err(_) => LONGEST_PERIOD.min(period * 2),
            };
        }
    }

    async fn keep_telling(&self, mut measured: watch::Receiver<Measured>) {
        let (mut calls, mut changes) = (self.link.calls(), self.engine.volume_changes());
        let mut told: Option<(Copies, Reported)> = None;
        // The link outlives this loop.
        let _ = calls.wait_for(|has_called| *has_called).await;
        loop {
            changes.mark_unchanged();
            let began = Instant::now();
            let listed = with_engine(&self.engine, list).await;
            let (rest, has_failed) = (began.elapsed() * LIST_REST, listed.is_err());
            let usage = measured.borrow_and_update().clone();
            match listed {
                Ok((list, named)) => {
                    let (count, copies) = (list.len(), with_usage(list, named, &usage));
                    told.take_if(|(last, _)| *last != copies);
                    if told.is_none() {
                        if count > MAX_COPIES {
                            tracing::warn!(
                                count,
                                "the swarm knows only {MAX_COPIES} of this host's copies of volumes"
                            );
                        }
                        told = Some((copies.clone(), self.link.report(Part::Copies(copies))));
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot list this host's copies of claimed volumes");
                }
            }
            sleep(rest).await;
            tokio::select! {
                _ = calls.changed() => told = None,
                _ = measured.changed() => told = None,
                _ = changes.changed() => {}
                () = sleep(LIST_AGAIN), if has_failed => {}
            }
        }
    }
}

fn with_usage(list: Vec<VolumeCopy>, named: Vec<NamedVolume>, usage: &Measured) -> Copies {
    let mut list = bounded(list);
    for copy in &mut list {
        copy.usage = usage.get(&(copy.name.clone(), copy.mark.clone())).copied();
    }
    Copies {
        is_reported: true,
        named: Some(NamedVolumes::bounded(named, &list)),
        list: list.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_or_much_larger_copy_gets_its_figures_early() {
        let sized = |name: &str, bytes| {
            let usage = Usage {
                bytes,
                ..Usage::default()
            };
            ((name.to_owned(), "mark".to_owned()), usage)
        };
        let mut all = Measured::from([sized("old", 2), sized("new", 3)]);
        keep_reported(
            &mut all,
            &Measured::from([sized("old", 1), sized("gone", 1)]),
        );
        assert_eq!(all, Measured::from([sized("old", 1), sized("new", 3)]));
        keep_reported(&mut all, &Measured::from([sized("new", 1)]));
        assert_eq!(all, Measured::from([sized("old", 1), sized("new", 3)]));
    }
}
