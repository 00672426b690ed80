//! Pauses that were too long or nearly so, for errors and for the doctor.

use crate::contents::FilesError;
use crate::engine::Engine;
use isolation::lock;
use model::doctor::Problem;
use sandbox::FreezeEnd;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

/// A pause that takes half of its limit or more gets a warning. That leaves time to act while a volume grows.
const NEAR_DIVISOR: u32 = 2;

/// The problem of each volume whose last pause had one.
#[derive(Default)]
pub(crate) struct Pauses(Mutex<BTreeMap<String, Problem>>);

fn text(duration: Duration) -> String {
    let millis = i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
    notation::units::format_duration(millis.saturating_mul(1_000_000))
}

fn remedy(is_incremental: bool) -> &'static str {
    match is_incremental {
        true => {
            "set a larger max-pause or, without standbys, mode=stop in the label starling.snapshot (for an export, use --max-pause)"
        }
        false => {
            "add track=writes to the label starling.backup, keep the data root on XFS, where files are cloned instead of read (ext4 reads the changed ones during the pause, ZFS and others all), or set a larger max-pause or, without standbys, mode=stop in the label starling.snapshot (for an export, use --max-pause)"
        }
    }
}

pub(super) fn interrupted() -> FilesError {
    FilesError::Conflict("a writer of the volume was stopped during the snapshot: try again".into())
}

/// The error for writers that could not be paused.
pub(super) fn never_still(end: FreezeEnd, limit: Duration) -> FilesError {
    if end == FreezeEnd::Stopped {
        return interrupted();
    }
    FilesError::Conflict(format!(
        "the volume's writers could not be paused within {}, possibly because they wait for a disk: {}",
        text(limit),
        remedy(true)
    ))
}

impl Pauses {
    /// Records a pause that lasted until the end of the last pass.
    pub(super) fn note(
        &self,
        volumes: &[String],
        pause: Duration,
        limit: Duration,
        is_incremental: bool,
    ) {
        self.forget(volumes);
        if pause >= limit / NEAR_DIVISOR {
            let how = format!(
                "paused its writers for {} of at most {}",
                text(pause),
                text(limit)
            );
            self.record(volumes, &how, is_incremental);
        }
    }

    /// Records a last pass that missed the deadline, and returns its error.
    pub(super) fn missed(
        &self,
        volumes: &[String],
        limit: Duration,
        is_incremental: bool,
    ) -> FilesError {
        let how = format!("needed a longer pause than {}", text(limit));
        self.record(volumes, &how, is_incremental);
        let remedy = remedy(is_incremental);
        FilesError::Conflict(format!(
            "the snapshot {how}, so its writers were resumed: {remedy}"
        ))
    }

    pub(super) fn forget(&self, volumes: &[String]) {
        lock(&self.0).retain(|name, _| !volumes.contains(name));
    }

    fn record(&self, volumes: &[String], how: &str, is_incremental: bool) {
        for name in volumes {
            let problem = match is_incremental {
                true => format!("the last snapshot of volume {name} {how}"),
                false => format!(
                    "volume {name} has outgrown a file system without reflinks, such as ext4: its last snapshot {how}"
                ),
            };
            let problem = Problem::warning("volumes", problem, remedy(is_incremental));
            lock(&self.0).insert(name.clone(), problem);
        }
    }
}

impl Engine {
    /// A warning for each volume whose last snapshot under this daemon missed its deadline, or came near it, and for
    /// each container that did not start again after one.
    pub fn snapshot_problems(&self) -> Vec<Problem> {
        let mut problems = lock(&self.0.pauses.0);
        problems.retain(|name, _| self.volume(name).is_ok());
        let pauses = problems.values().cloned();
        let others = self.failed_starts();
        pauses
            .chain(others)
            .chain(self.tracking_problems())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_pause_is_a_problem_until_a_short_one() {
        let (pauses, volumes) = (Pauses::default(), ["db".to_owned()]);
        let problem = || lock(&pauses.0).get("db").map(Problem::to_string);
        let seconds = Duration::from_secs;
        let error = pauses.missed(&volumes, seconds(5), false).to_string();
        assert!(
            error.contains("XFS") && error.contains("mode=stop"),
            "{error}"
        );
        assert!(problem().unwrap().contains("outgrown"));
        pauses.note(&volumes, seconds(3), seconds(5), true);
        let near = problem().unwrap();
        assert!(
            near.contains("3s of at most 5s") && !near.contains("XFS"),
            "{near}"
        );
        pauses.note(&volumes, seconds(2), seconds(5), false);
        assert_eq!(problem(), None);
    }
}
