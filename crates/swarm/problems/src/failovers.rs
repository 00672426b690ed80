//! Tells of a host's failure once, for all its volumes, also if it has lost nothing and is back already.

use crate::{Kind, on_host, since};
use model::Timestamp;
use model::problem::Problem;
use model::volume::relocation::{Cause, Relocation};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::Store;

/// How long it is a problem. That outlasts the delay of a notification, and a change of the leader.
const WARNING: Duration = Duration::from_secs(15 * 60);
/// The volumes that the text names.
const MAX_NAMES: usize = 5;

pub(crate) fn of_swarm(view: &Store, now: Timestamp) -> Vec<Problem> {
    let mut by_host = BTreeMap::<&str, Vec<&Relocation>>::new();
    let recent = view
        .relocations()
        .rev()
        .take_while(|it| !it.at.is_future(now) && now.since(it.at) < WARNING);
    for entry in recent
        .filter(|it| it.cause != Cause::Request && (it.is_failover || it.cause == Cause::FullDisk))
    {
        by_host.entry(&entry.from).or_default().push(entry);
    }
    let problem = |(host, entries): (&str, Vec<&Relocation>)| {
        let volumes = BTreeSet::from_iter(entries.iter().map(|it| it.volume.as_str()));
        let names = notation::text::listed(&volumes, MAX_NAMES);
        let worst = entries
            .iter()
            .max_by_key(|it| (it.age, !it.has_all_writes))?;
        let text = format!(
            "standbys have taken over {names}, because {}; they lost {}{}",
            entries[0].why(),
            worst.loss(),
            // A program may answer from its memory, as Redis does by default.
            if worst.age.is_zero() {
                " that had reached the volumes"
            } else {
                ""
            }
        );
        let remedy = format!(
            "see 'starling volume history', and 'starling stack logs' for the last lines from {host}; this warning ends by itself {} minutes after the failover",
            WARNING.as_secs() / 60
        );
        Some(since(
            entries.last()?.at,
            on_host(host, Kind::HostFailedOver.warning(host, text, remedy)),
        ))
    };
    by_host.into_iter().filter_map(problem).collect()
}
