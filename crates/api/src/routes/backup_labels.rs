//! Warnings about the labels of a service that ask for backups or standbys, but have no effect.

use super::claims::query_with_timeout;
use crate::Api;
use model::control::Query;
use model::standby::STANDBY_LABEL;
use model::volume_backup::BACKUP_LABEL;
use model::{Cluster, ServiceId, ServiceSpec};

/// The write has already succeeded, so if the cluster does not respond, only the warning is lost.
pub(super) async fn warning(api: &Api, id: &ServiceId, spec: &ServiceSpec) -> Option<String> {
    let has = |key: &str| spec.labels.contains_key(key);
    let subject = match (has(BACKUP_LABEL), has(STANDBY_LABEL)) {
        (true, true) => format!("{BACKUP_LABEL} and {STANDBY_LABEL} have"),
        (true, false) => format!("{BACKUP_LABEL} has"),
        (false, true) => format!("{STANDBY_LABEL} has"),
        (false, false) => return None,
    };
    let cluster = query_with_timeout(api, Query::Cluster)
        .await
        .ok()?
        .cluster?;
    if let Some(why) = without_claims(&cluster, id, spec) {
        return Some(format!("{subject} no effect yet, because {why}"));
    }
    let lacks_target = has(BACKUP_LABEL) && cluster.volume_backups.active_target().is_none();
    lacks_target.then(|| format!(
        "{BACKUP_LABEL} has no effect yet, because the swarm has no target of its own for backups: run 'starling volume backup target set'"
    ))
}

fn without_claims(cluster: &Cluster, id: &ServiceId, spec: &ServiceSpec) -> Option<&'static str> {
    // A service without replicas claims its volumes when it gets one.
    let may_claim = |it: &model::claim::LocalVolume| {
        it.is_claimed_by(spec) || (it.writable && spec.replicas() == 0 && !spec.mode.is_job())
    };
    if !spec.local_volumes(id).iter().any(may_claim) {
        return Some(
            "the service claims no volume: mount a named volume in a single replica, or put {{.Task.Slot}} in its name",
        );
    }
    (!cluster.spec.volume_claims)
        .then_some("volume claims are off: run 'starling swarm update --volume-claims'")
}
