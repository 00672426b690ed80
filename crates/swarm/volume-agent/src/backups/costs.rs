//! Remembers what each volume's last run has cost, from which `every=auto` follows.

use isolation::lock;
use model::volume::backup::{Cost, Saved, Stretch, Traffic};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// By volume: the cost of its last run, and its size then.
#[derive(Clone, Default)]
pub(super) struct Costs(Arc<Mutex<BTreeMap<String, (Cost, u64)>>>);

impl Costs {
    /// Notes a run that has taken `cpu`, caused `traffic` and made these backups, and returns the interval that they need.
    pub(super) fn note(
        &self,
        backups: &[(&str, &Saved)],
        mut cpu: Duration,
        mut traffic: Traffic,
        is_periodic: bool,
    ) -> Option<Stretch> {
        let mut all = lock(&self.0);
        // Any interval has the periodic work. If all runs have it, the falling cost lets a shorter interval be tried again.
        if is_periodic {
            let last = all.get(backups.first()?.0).map(|it| it.0);
            let last = last.unwrap_or_default();
            cpu = cpu.min(last.cpu * 3 / 4);
            traffic.requests = traffic.requests.min(last.traffic.requests * 3 / 4);
            traffic.downloaded = traffic.downloaded.min(last.traffic.downloaded * 3 / 4);
        }
        let rewritten = |(name, saved): &(&str, &Saved)| {
            let before = all.get(*name).map_or(0, |it| it.1);
            saved
                .added
                .saturating_sub(saved.bytes.saturating_sub(before))
        };
        let cost = Cost {
            cpu,
            pause: backups.first()?.1.pause,
            rewritten: backups.iter().map(rewritten).sum(),
            traffic,
        };
        let previous = backups
            .iter()
            .filter_map(|(name, saved)| all.insert((*name).into(), (cost, saved.bytes)));
        let stretches = previous.filter_map(|(previous, _)| Stretch::after(previous, cost));
        stretches.max_by_key(|it| it.every)
    }

    pub(super) fn retain(&self, exists: impl Fn(&str) -> bool) {
        lock(&self.0).retain(|name, _| exists(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hourly_work_stretches_nothing_and_keeps_nothing_stretched() {
        for (seconds, requests, downloaded) in [(200, 0, 0), (0, 1400, 0), (0, 0, 23_000_000)] {
            let (costs, saved) = (Costs::default(), Saved::default());
            let cpu = Duration::from_secs(seconds);
            let traffic = Traffic {
                requests,
                downloaded,
            };
            let run = |is_periodic| {
                let stretch = costs.note(&[("data", &saved)], cpu, traffic, is_periodic);
                stretch.map_or(1, |it| it.every.as_secs() / 60)
            };
            assert_eq!([true, true, false, false, true].map(run), [1, 1, 1, 60, 30]);
        }
    }

    #[test]
    fn data_by_which_a_volume_grows_stretches_nothing() {
        let costs = Costs::default();
        let run = |bytes: u64, added: u64| {
            let saved = Saved {
                bytes: bytes << 20,
                added: added << 20,
                ..Saved::default()
            };
            let stretch = costs.note(
                &[("data", &saved)],
                Duration::ZERO,
                Traffic::default(),
                false,
            );
            stretch.map_or(1, |it| it.every.as_secs() / 60)
        };
        assert_eq!([run(500, 500), run(1000, 500), run(1500, 500)], [1; 3]);
        assert_eq!([run(1500, 20), run(1500, 20), run(1500, 1)], [1, 5, 1]);
    }
}
