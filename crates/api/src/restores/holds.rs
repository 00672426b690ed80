//! What a restore writes to the repositories of its volumes: holds before its services stop, and records beside the switch.
//! So a destination that fails does not prolong the outage.

use crate::Api;
use crate::routes::volume_backups::history::{Files, Replacement};
use futures_util::{StreamExt, stream};
use leader::restores::Facts;
use model::stack::{RestoredVolume, StackRestore};
use model::volume::copies::VolumeCopy;
use model::{Mark, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

/// The repositories that are read at once. Each takes a process.
const AT_ONCE: usize = 8;
/// How long the services stay stopped for the records, which a restore that follows at once needs.
const RECORD_WAIT: Duration = Duration::from_secs(3);

/// What the holds of a volume depend on.
#[derive(PartialEq)]
struct Basis {
    restore: u64,
    mark: Mark,
    last_backup: Option<Timestamp>,
}

/// It is kept in memory. A new leader prepares the volumes again that are not switched yet.
#[derive(Default)]
pub(super) struct Holds {
    prepared: BTreeMap<String, (Basis, Replacement)>,
    records: Vec<(String, JoinHandle<Vec<String>>)>,
}

/// `copy` is what the node has reported of the volume's next data.
async fn hold(
    api: Api,
    volume: RestoredVolume,
    is_undo: bool,
    copy: Option<VolumeCopy>,
) -> (String, Replacement) {
    let files = match (is_undo, volume.source.as_str()) {
        (true, _) => Files::Former(volume.source_until),
        (false, "") => copy.as_ref().map_or(Files::Other, Files::Copy),
        (false, id) => Files::Backup {
            id,
            is_of_swarm: false,
        },
    };
    let replacement = Replacement::begin(&api, &volume.name, files).await;
    (volume.name, replacement)
}

fn unrecorded_warning(volume: &str) -> String {
    format!(
        "the backups of volume {volume} do not show yet that its files were replaced, so a restore may take the former ones until its next backup"
    )
}

impl Holds {
    /// Holds the backups that the restore passes over, unless that is done, and the volume has got no backup since.
    pub(super) async fn prepare(&mut self, api: &Api, restore: &StackRestore, facts: &Facts) {
        let (mut bases, mut holds) = (BTreeMap::new(), Vec::new());
        // A copy that has the volume's name already only gets a claim, and that request writes the history.
        for volume in restore
            .volumes
            .iter()
            .filter(|it| !it.is_switched && it.copy != it.name)
        {
            let Some(claim) = facts.claim(&volume.name) else {
                continue;
            };
            let saved = claim.backups.as_ref().and_then(|it| it.last_good.as_ref());
            let basis = Basis {
                restore: restore.number,
                mark: claim.mark.clone(),
                last_backup: saved.map(|it| it.at),
            };
            if (self.prepared.get(&volume.name)).is_none_or(|it| it.0 != basis) {
                bases.insert(volume.name.clone(), basis);
                let copy = facts.reported(&volume.to, &volume.copy).cloned();
                holds.push(hold(
                    api.clone(),
                    volume.clone(),
                    restore.at.is_none(),
                    copy,
                ));
            }
        }
        let mut holds = stream::iter(holds).buffer_unordered(AT_ONCE);
        while let Some((name, replacement)) = holds.next().await {
            let basis = bases.remove(&name);
            (self.prepared).extend(basis.map(|it| (name, (it, replacement))));
        }
    }

    /// Begins to record the switch of a volume, and returns what the operator must know about its holds.
    pub(super) fn record(&mut self, volume: &str, at: Timestamp) -> Vec<String> {
        let Some((_, mut replacement)) = self.prepared.remove(volume) else {
            return vec![unrecorded_warning(volume)];
        };
        let notices = replacement.happened_at(at);
        let record = isolation::plain::spawn(async move {
            let warnings = replacement.end().await;
            warnings.iter().for_each(|it| tracing::warn!("{it}"));
            warnings
        });
        self.records.push((volume.into(), record));
        notices
    }

    /// The warnings about the records. Those that take longer go on while the services start.
    pub(super) async fn finish(&mut self) -> Vec<String> {
        let (end, mut warnings) = (Instant::now() + RECORD_WAIT, Vec::new());
        for (volume, record) in std::mem::take(&mut self.records) {
            match timeout_at(end, record).await {
                Ok(Ok(own)) => warnings.extend(own),
                _ => warnings.push(unrecorded_warning(&volume)),
            }
        }
        warnings
    }
}
