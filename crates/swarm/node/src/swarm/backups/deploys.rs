//! Makes a backup due after each deploy.
//!
//! Each run records a digest of what was deployed in its state. The leader compares that with the present one, so it also
//! notices a deploy during a run, or one that an earlier leader had not saved.

use super::{RECORD_RETRY, next_event, request};
use crate::host::unix_nanos;
use manager::Manager;
use model::Timestamp;
use model::backup::BackupChange;
use model::snapshot::Snapshot;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;
use store::{Event, Store};
use tokio::time::{sleep, timeout};

/// The time without a change after which a deploy is saved. The writes of one deploy follow each other faster.
const QUIET: Duration = Duration::from_secs(3);
/// The longest wait for that, so that constant changes are saved too, but no more often than this.
const MAX_MERGE: Duration = Duration::from_secs(60);

/// Changes with each deploy, and at its end: a state from the middle of one has unfinished migrations, which a restore
/// does not run again. Tasks, nodes and the records of backups do not count. If a later version computes another
/// digest, that only costs one more backup.
pub(crate) fn specs_digest(state: &Snapshot) -> u64 {
    let mut hasher = DefaultHasher::new();
    for service in &state.services {
        let update = service
            .update_status
            .as_ref()
            .map(|status| status.state as u8);
        (
            service.id.as_str(),
            service.spec_version,
            update,
            service.dependency_wait.is_some(),
        )
            .hash(&mut hasher);
    }
    for stack in &state.stacks {
        stack.meta.changed.hash(&mut hasher);
    }
    for object in &state.secrets_and_configs {
        (object.id.as_str(), object.meta.version).hash(&mut hasher);
    }
    for network in &state.networks {
        network.id.as_str().hash(&mut hasher);
    }
    // The swarm's settings, its users, and its unlock key.
    (state.cluster.as_ref().map(|cluster| cluster.meta.version)).hash(&mut hasher);
    hasher.finish()
}

/// The cluster object also changes at the end of a run, and of a restore's wait.
fn may_be_deploy(event: &Event) -> bool {
    !matches!(
        event,
        Event::Task(_) | Event::Node(_) | Event::Claim(_) | Event::SiteCertificate(_)
    )
}

/// Whether the last backup lacks a deploy, and the next one is not due yet.
fn is_unsaved(view: &Store) -> bool {
    view.cluster()
        .map(|cluster| &cluster.backups)
        .is_some_and(|backups| {
            backups.use_destination()
                && backups.active_schedule().is_some()
                && backups.due > Timestamp(unix_nanos())
                && backups.saved_specs != specs_digest(&view.snapshot())
        })
}

/// Runs on the leader. Returns when the manager stops.
pub(super) async fn follow(manager: &Manager) {
    let mut events = manager.all_events();
    loop {
        if manager.local(is_unsaved)
            && let Err(error) = manager.write(request(BackupChange::Deployed)).await
        {
            tracing::warn!(%error, "cannot ask for a backup after a deploy");
            sleep(RECORD_RETRY).await;
            continue;
        }
        if !next_event(&mut events, may_be_deploy).await {
            return;
        }
        let burst = async {
            while timeout(QUIET, next_event(&mut events, may_be_deploy)).await == Ok(true) {}
        };
        let _ = timeout(MAX_MERGE, burst).await;
    }
}
