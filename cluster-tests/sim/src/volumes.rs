//! Which services keep data, and what operators do about its claims.

use super::world::World;
use model::container::{Mount, MountKind};
use model::control::Write;
use model::service::HostWait;
use model::{Mode, ServiceSpec};
use std::sync::Arc;
use std::time::Duration;

/// Adds volumes based on the service's name, so that a recreated service finds its old claims.
pub(super) fn add_volumes(spec: &mut ServiceSpec) {
    spec.host_wait = match spec.name.as_str() {
        "api" => Some(HostWait::For(Duration::from_secs(8))),
        "agent" => Some(HostWait::Forever),
        _ => None,
    };
    let (source, read_only) = match spec.name.as_str() {
        "db" => ("data", false),
        "job" => ("data", true),
        "queue" => ("queue-{{.Task.Slot}}", false),
        _ => return,
    };
    if let ("db", Mode::Replicated { replicas }) = (spec.name.as_str(), &mut spec.mode) {
        *replicas = Some(1);
    }
    Arc::make_mut(&mut spec.task).container.mounts = vec![Mount {
        kind: MountKind::Volume(None),
        source: source.into(),
        target: "/data".into(),
        read_only,
        consistency: String::new(),
    }];
}

impl World {
    pub(super) fn release_claim(&mut self) -> Option<Write> {
        let claims = self.checker.reference.claims();
        let volumes: Vec<String> = claims.map(|claim| claim.volume.clone()).collect();
        (!volumes.is_empty()).then(|| Write::ReleaseClaim(self.rng.pick(&volumes).clone()))
    }
}
