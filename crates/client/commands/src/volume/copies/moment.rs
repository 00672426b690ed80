//! Finds one moment for the backups of several volumes.

use api_types::Timestamp;
use std::collections::BTreeSet;

/// Two volumes count as backed up together if this many of their newest backups have a time in common.
const RECENT: usize = 5;

/// Returns for each volume the newest time at which it has a backup, and so have all volumes that are backed up together
/// with it. `volumes` has the times of each volume's backups, up to the chosen one. The newest times may differ, because
/// one volume's last backup may have failed or be incomplete.
pub(super) fn common_times(volumes: &[BTreeSet<Timestamp>]) -> Vec<Option<Timestamp>> {
    let recent =
        |times: &BTreeSet<Timestamp>| BTreeSet::from_iter(times.iter().rev().take(RECENT).copied());
    let recent = Vec::from_iter(volumes.iter().map(recent));
    let common = |own: &BTreeSet<Timestamp>| {
        let others = Vec::from_iter(recent.iter().filter(|other| !other.is_disjoint(own)));
        own.iter()
            .copied()
            .rfind(|time| others.iter().all(|other| other.contains(time)))
    };
    recent.iter().map(common).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_that_are_taken_together_go_back_to_their_last_common_backup() {
        let time = |seconds: &i64| Timestamp::new(*seconds, 0);
        let all: [&[i64]; 4] = [&[60, 120, 180], &[60, 120], &[5, 170], &[]];
        let volumes = all.map(|times| times.iter().map(time).collect());
        let expected = [Some(120), Some(120), Some(170), None];
        assert_eq!(
            common_times(&volumes),
            expected.map(|it| it.as_ref().map(time))
        );
    }
}
