//! Selects the spec that a failed update rolls back to.

use model::{Service, ServiceSpec};
use std::sync::Arc;

/// The spec to roll back to: the complete previous spec, as in Docker, but never its stop.
///
/// If that has the same template (the service was scaled during the update), it would fail too. The template then comes
/// from the newest older revision that has a different one. A revision that was not promoted stands for the stable one
/// before it, so there is no target if the failed update has returned to that.
pub(crate) fn of(service: &Service) -> Option<Arc<ServiceSpec>> {
    let differs = |old: &ServiceSpec| service.spec.replaces_tasks_of(old);
    if let Some(previous) = service.rollback_spec().filter(|old| differs(old)) {
        return Some(previous);
    }
    let newest_first = service.history.iter().rev();
    let mut older = newest_first.skip_while(|r| !differs(&r.spec));
    let older = older
        .find(|r| !r.is_unpromoted)
        .filter(|r| differs(&r.spec))?;
    let spec = service.spec.back_to(&older.spec);
    let mut spec = spec.with_upstreams_of(&older.spec);
    if !(spec.routed_ports().into_iter()).all(|port| older.spec.listens_on(port)) {
        // The update that failed added the first route.
        spec = spec.with_routes_of(&older.spec);
    }
    Some(Arc::new(ServiceSpec {
        // The current credentials may be for another registry.
        registry_auth: older.spec.registry_auth.clone(),
        ..spec
    }))
}
