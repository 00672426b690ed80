//! Warnings about the labels of a service that ask for backups, but have no effect.

use super::claims::query_with_timeout;
use crate::Api;
use model::control::Query;
use model::volume_backup::BACKUP_LABEL;
use model::{Cluster, ServiceId, ServiceSpec};

/// The write has already succeeded, so if the cluster does not respond, only the warning is lost.
pub(super) async fn warning(api: &Api, id: &ServiceId, spec: &ServiceSpec) -> Option<String> {
    spec.labels.get(BACKUP_LABEL)?;
    let cluster = query_with_timeout(api, Query::Cluster)
        .await
        .ok()?
        .cluster?;
    let why = without_effect(&cluster, id, spec)?;
    Some(format!("{BACKUP_LABEL} has no effect yet, because {why}"))
}

fn without_effect(cluster: &Cluster, id: &ServiceId, spec: &ServiceSpec) -> Option<&'static str> {
    // A service without replicas claims its volumes when it gets one.
    let may_claim = |it: &model::claim::LocalVolume| {
        it.is_claimed_by(spec) || (it.writable && spec.replicas() == 0 && !spec.mode.is_job())
    };
    if !spec.local_volumes(id).iter().any(may_claim) {
        return Some(
            "the service claims no volume: mount a named volume in a single replica, or put {{.Task.Slot}} in its name",
        );
    }
    if !cluster.spec.volume_claims {
        return Some("volume claims are off: run 'starling swarm update --volume-claims'");
    }
    let has_target = cluster.volume_backups.active_target().is_some();
    (!has_target).then_some(
        "the swarm has no target of its own for backups: run 'starling volume backup target set'",
    )
}
