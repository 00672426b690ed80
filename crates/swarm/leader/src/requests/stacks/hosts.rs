//! Refuses the changes of a protected stack after which it would wait for a host for ever, or run on two.

use crate::requests::{Rejected, precondition};
use model::{Change, Claim, ServiceId, ServiceSpec, stack};
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// Two claims of the service's next task that are on different nodes, and that no operation is changing.
fn apart<'a>(view: &'a Store, id: &ServiceId, spec: &ServiceSpec) -> Option<[&'a Claim; 2]> {
    let volumes = spec.local_volumes(id);
    let claims = volumes.iter().filter_map(|it| view.claim(&it.name));
    let claims = Vec::from_iter(claims.map(AsRef::as_ref));
    let is_busy = |it: &&Claim| it.moving().is_some() || it.failing_over().is_some();
    let first = *claims.first().filter(|_| !claims.iter().any(is_busy))?;
    let other = claims.into_iter().find(|it| it.node != first.node)?;
    Some([first, other])
}

/// Refuses a deploy after which the stack fits no host.
pub(super) fn ensure_fits_one_host(
    before: &Store,
    after: &Store,
    name: &str,
) -> Result<(), Rejected> {
    match scheduler::too_large(before, after, name) {
        None => Ok(()),
        Some(why) => precondition(format!(
            "stack {name} is too large for one host, because {why}: deploy it with --spread"
        )),
    }
}

fn ensure_service_stays_whole(
    view: &Store,
    id: &ServiceId,
    spec: &ServiceSpec,
) -> Result<(), Rejected> {
    if stack::is_protected(&spec.labels)
        && let Some([first, other]) = apart(view, id, spec)
        && view
            .service(id)
            .is_none_or(|old| apart(view, id, &old.spec).is_none())
    {
        let (volume, host) = (&other.volume, &first.host);
        return precondition(format!(
            "service {} would need volume {} on {host} and volume {volume} on {}: first run 'starling volume move {volume} {host}'",
            spec.name, first.volume, other.host
        ));
    }
    Ok(())
}

/// The names of the volumes that these services mount.
fn mounted(specs: &BTreeMap<&ServiceId, &ServiceSpec>) -> BTreeSet<String> {
    let volumes = specs.iter().flat_map(|(id, spec)| spec.local_volumes(id));
    volumes.map(|it| it.name).collect()
}

/// Refuses to give a service, or a stack that runs on one host, a volume that is on another, such as one that it has left
/// there. Only what the changes cause counts, so that a stack in such a state can still be changed.
pub(in crate::requests) fn ensure_stays_whole(
    view: &Store,
    changes: &[Change],
) -> Result<(), Rejected> {
    let written = Vec::from_iter(changes.iter().filter_map(|change| match change {
        Change::CreateService { id, spec } | Change::UpdateService { id, spec, .. } => {
            Some((id, Some(&**spec)))
        }
        Change::RemoveService { id } => Some((id, None)),
        _ => None,
    }));
    for (id, spec) in written.iter().filter_map(|(id, spec)| Some((id, (*spec)?))) {
        ensure_service_stays_whole(view, id, spec)?;
    }
    let mut volumes =
        (written.iter()).flat_map(|(id, spec)| spec.iter().flat_map(|it| it.local_volumes(id)));
    if !volumes.any(|it| view.claim(&it.name).is_some()) {
        return Ok(());
    }
    for name in BTreeSet::from_iter(written.iter().filter_map(|it| stack::sharing_host(it.1?))) {
        let mut specs = BTreeMap::from_iter(
            view.services_sharing_host(name)
                .map(|it| (&it.id, &*it.spec)),
        );
        // A service that begins to share the host brings its volumes along later.
        let before = mounted(&BTreeMap::from_iter(
            view.services_in(name).map(|it| (&it.id, &*it.spec)),
        ));
        let together = mounted(&specs);
        for (id, spec) in &written {
            match spec.filter(|it| stack::sharing_host(it) == Some(name)) {
                Some(spec) => specs.insert(id, spec),
                None => specs.remove(id),
            };
        }
        let after = mounted(&specs);
        let staying = Vec::from_iter(
            after
                .intersection(&together)
                .filter_map(|it| view.claim(it)),
        );
        let mut added = after.difference(&before).filter_map(|it| view.claim(it));
        if let Some(home) = staying.first()
            && let Some(other) = added.find(|it| staying.iter().all(|own| own.node != it.node))
        {
            let (volume, host) = (&other.volume, &home.host);
            return precondition(format!(
                "stack {name} runs on {host}, and volume {volume} is on {}: first run 'starling volume move {volume} {host}'",
                other.host
            ));
        }
    }
    Ok(())
}
