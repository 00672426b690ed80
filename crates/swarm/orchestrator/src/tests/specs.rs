//! Edits of a service's spec, for the scenarios.

use model::ServiceSpec;
use model::service::UpdateConfig;
use model::task::{
    GenericResource, GenericValue, Placement, ResourceRequirements, Resources, RestartCondition,
    RestartPolicy,
};
use std::sync::Arc;

pub(super) fn config(edit: impl FnOnce(&mut UpdateConfig)) -> Option<UpdateConfig> {
    let mut config = UpdateConfig::default();
    edit(&mut config);
    Some(config)
}
pub(super) fn restart(spec: &mut ServiceSpec, condition: RestartCondition, max_attempts: u64) {
    let task = Arc::make_mut(&mut spec.task);
    task.restart = Some(RestartPolicy {
        condition,
        max_attempts,
        ..Default::default()
    });
}
pub(super) fn force(spec: &mut ServiceSpec) {
    Arc::make_mut(&mut spec.task).force_update += 1;
}
pub(super) fn image(spec: &mut ServiceSpec, image: &str) {
    Arc::make_mut(&mut spec.task).container.image = image.into();
}
pub(super) fn constraints(spec: &mut ServiceSpec, constraints: &[&str]) {
    let constraints = constraints.iter().map(|c| (*c).to_owned()).collect();
    Arc::make_mut(&mut spec.task).placement = Some(Placement {
        constraints,
        ..Default::default()
    });
}
/// Reserves memory, and one unit of each of these generic resources.
pub(super) fn reserve(spec: &mut ServiceSpec, memory_bytes: i64, generic: &[&str]) {
    let generic = generic.iter().map(|kind| GenericResource {
        kind: (*kind).into(),
        value: GenericValue::Discrete(1),
    });
    Arc::make_mut(&mut spec.task).resources = Some(ResourceRequirements {
        reservations: Some(Resources {
            nano_cpus: 0,
            memory_bytes,
        }),
        generic: generic.collect(),
        ..Default::default()
    });
}
