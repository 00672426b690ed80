//! Whether the commits of served volumes complete, and what they wait for.

use super::lock;
use crate::container::Container;
use crate::engine::Engine;
use metrics::{Labels, Page};
use model::doctor::Problem;
use std::collections::{BTreeMap, BTreeSet};
use volume_fs::{DiskWatch, Failure};

/// Finds the served volumes whose disks hang.
#[derive(Default)]
pub struct DiskWatches(BTreeMap<String, DiskWatch>);

impl DiskWatches {
    /// The time between two looks.
    pub const PERIOD: std::time::Duration = DiskWatch::PERIOD;

    /// Returns those of these volumes whose disks hang. This blocks, but only the first look at a server needs its disk.
    pub fn look(&mut self, engine: &Engine, volumes: &[String]) -> BTreeSet<String> {
        let (store, mut old) = (&engine.0.volumes, std::mem::take(&mut self.0));
        let mut hanging = BTreeSet::new();
        for name in volumes {
            let begin = || DiskWatch::of(&store.server_of(name)?, &store.data_of(name)).ok();
            if let Some(mut watch) = old.remove(name).or_else(begin)
                && let Some(hangs) = watch.look()
            {
                hanging.extend(hangs.then(|| name.clone()));
                self.0.insert(name.clone(), watch);
            }
        }
        hanging
    }
}

impl Engine {
    /// Logs and returns why the server of one of a container's volumes has failed, if one has.
    pub(crate) async fn server_failure(&self, container: &Container) -> Option<String> {
        let (engine, id) = (self.clone(), container.id.clone());
        let volumes = Vec::from_iter(container.volume_names());
        let look = move || {
            volumes.into_iter().find_map(|volume| {
                let Failure { cause, log } = engine.0.volumes.server_of(&volume)?.failure()?;
                tracing::error!(volume, container = id, log, "a volume's server {cause}");
                Some(format!("the server of volume {volume} {cause}"))
            })
        };
        isolation::plain::spawn_blocking(look).await.ok()?
    }

    /// The volumes whose servers run another version, each with that version.
    pub(crate) fn volumes_with_old_servers(&self) -> Vec<String> {
        let statuses = lock(&self.0.volumes.servers.statuses);
        let old = (statuses.iter()).filter(|(_, it)| it.version != env!("CARGO_PKG_VERSION"));
        Vec::from_iter(old.map(|(name, it)| format!("{name} ({})", it.version)))
    }

    /// A warning for each volume with a slow standby, or whose writers mostly wait for theirs.
    pub fn server_problems(&self) -> Vec<Problem> {
        let statuses = lock(&self.0.volumes.servers.statuses);
        let slow = statuses.iter().filter(|(_, it)| it.has_slow_standby);
        let waiting = statuses
            .iter()
            .filter(|(_, it)| it.mostly_waits && !it.has_slow_standby);
        let waiting = waiting.map(|(name, _)| {
            Problem::warning(
                "volumes",
                format!("the writers of volume {name} spend most of their time waiting for its standby"),
                "if the program syncs its commits, as PostgreSQL and MariaDB do, write sync=commit in its label starling.standby; otherwise use a closer standby, or rounds, which can lose the last minutes",
            )
        });
        let slow = slow.map(|(name, _)| {
            Problem::warning(
                "volumes",
                format!(
                    "a standby of volume {name} is far slower than this host's disk, so commits go on without it, or with alone=wait are as slow"
                ),
                "check that standby's disk and the network to it, and this ends once it has kept up for some minutes",
            )
        });
        slow.chain(waiting).collect()
    }

    pub(crate) fn write_server_metrics(&self, page: &mut Page) {
        let all = Vec::from_iter(
            lock(&self.0.volumes.servers.statuses)
                .iter()
                .map(|(name, it)| (Labels::of([("volume", name.as_str())]), it.waits)),
        );
        if all.is_empty() {
            return;
        }
        let help = "The syncs of a volume with synchronous standbys";
        let mut family = page.counters("starling_volume_commits_total", help);
        for (labels, waits) in &all {
            family.add(labels, waits.commits);
        }
        let help = "Those of them that were sent to its standbys";
        let mut family = page.counters("starling_volume_commit_round_trips_total", help);
        for (labels, waits) in &all {
            family.add(labels, waits.round_trips);
        }
        let help = "Its other changes that have waited for standbys";
        let mut family = page.counters("starling_volume_awaited_changes_total", help);
        for (labels, waits) in &all {
            family.add(labels, waits.changes);
        }
        let help = "Its changes and syncs for which the stack's gate has waited instead";
        let mut family = page.counters("starling_volume_early_answers_total", help);
        for (labels, waits) in &all {
            family.add(labels, waits.early);
        }
        let help = "The time that packets have waited at the gate of its stack";
        let mut family = page.counters("starling_volume_gate_wait_seconds_total", help);
        for (labels, waits) in &all {
            family.add(labels, waits.gate.as_secs_f64());
        }
        let help =
            "The time that its writers have waited for this host's disk, and then for standbys";
        let mut family = page.counters("starling_volume_commit_wait_seconds_total", help);
        for (labels, waits) in &all {
            for (cause, time) in [("disk", waits.disk), ("standby", waits.standby)] {
                family.add_with(labels, Some(("cause", cause)), time.as_secs_f64());
            }
        }
    }
}
