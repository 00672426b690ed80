//! Refuses the deploy of a protected stack whose services would wait for a host for ever.

use crate::requests::{Rejected, precondition};
use model::{Claim, Service};
use notation::mounts::PROTECTED_LABEL;
use store::Store;

/// Two claims of the service's next task that are on different nodes, and that no operation is changing.
fn apart<'a>(view: &'a Store, service: &Service) -> Option<[&'a Claim; 2]> {
    let volumes = service.spec.local_volumes(&service.id);
    let claims = volumes.iter().filter_map(|it| view.claim(&it.name));
    let claims = Vec::from_iter(claims.map(AsRef::as_ref));
    let is_busy = |it: &&Claim| it.moving().is_some() || it.failing_over().is_some();
    let first = *claims.first().filter(|_| !claims.iter().any(is_busy))?;
    let other = claims.into_iter().find(|it| it.node != first.node)?;
    Some([first, other])
}

/// Only what the deploy itself causes counts, so that a stack in such a state can still be changed.
pub(super) fn ensure_placeable(before: &Store, after: &Store, name: &str) -> Result<(), Rejected> {
    if let Some(why) = scheduler::too_large(before, after, name) {
        return precondition(format!(
            "stack {name} is too large for one host, because {why}: deploy it with --spread"
        ));
    }
    for service in after.services_in(name) {
        let was_apart = |old: &Service| apart(before, old).is_some();
        if service.spec.labels.contains_key(PROTECTED_LABEL)
            && let Some([first, other]) = apart(after, service)
            && !before.service(&service.id).is_some_and(|it| was_apart(it))
        {
            let (volume, host) = (&other.volume, &first.host);
            return precondition(format!(
                "service {} would need volume {} on {host} and volume {volume} on {}: first run 'starling volume move {volume} {host}'",
                service.spec.name, first.volume, other.host
            ));
        }
    }
    Ok(())
}
