//! The limits on the bytes of routes' secrets, which every router reads and keeps in memory.
//!
//! Each service counts by itself, with the largest of the specs to which it can return without a request. So a secret can
//! always be exchanged for one of the same size, and only a spec that needs more than its service has is refused.

use super::{FOREIGN_SERVICE, Rejected, RequestContext, invalid, precondition};
use model::actor::UserRole;
use model::{Service, ServiceSpec};
use notation::units::binary_size;
use std::collections::BTreeSet;
use store::Store;

/// The maximum bytes for one service: a certificate for each of its routes, or four of the largest secrets.
const MAX_SERVICE_BYTES: usize = 2 << 20;
/// The maximum bytes for the stacks of one deployer, which leaves most of the room to the others.
const MAX_DEPLOYER_BYTES: usize = 8 << 20;
/// The maximum bytes for the swarm: thousands of certificates. A router reads them in about a second.
const MAX_SWARM_BYTES: usize = 32 << 20;

fn bytes(view: &Store, spec: &ServiceSpec) -> usize {
    let ids = BTreeSet::from_iter(spec.route_secrets());
    let secrets = ids.into_iter().filter_map(|id| view.secret_or_config(id));
    secrets.map(|it| it.spec.data.0.len()).sum()
}

/// The bytes that count for a service.
fn held(view: &Store, service: &Service) -> usize {
    let specs = service.specs_in_use().chain(&service.previous_spec);
    specs.map(|it| bytes(view, it)).max().unwrap_or(0)
}

fn size(bytes: usize) -> String {
    binary_size(bytes as i64)
}

/// Checks that there is room for the secrets of a spec's resolved routes.
pub(super) fn fit(
    context: &RequestContext<'_>,
    old: Option<&Service>,
    spec: &ServiceSpec,
) -> Result<(), Rejected> {
    let view = context.view;
    let wanted = bytes(view, spec);
    if wanted <= old.map_or(0, |it| held(view, it)) {
        return Ok(());
    }
    // Versions without this limit may have stored a larger revision.
    let mut revisions = old.iter().flat_map(|it| &it.history);
    if wanted > MAX_SERVICE_BYTES && revisions.all(|it| bytes(view, &it.spec) < wanted) {
        return invalid(format!(
            "the secrets of the routes have {}, and a service may have {}: use fewer or smaller ones for auth and cert",
            size(wanted),
            size(MAX_SERVICE_BYTES)
        ));
    }
    let others = view
        .services()
        .filter(|it| old.is_none_or(|old| old.id != it.id));
    let others = Vec::from_iter(others.map(|it| (held(view, it), it)));
    let check = |whose: &str, limit: usize, counts: &dyn Fn(&Service) -> bool| {
        let counted = others.iter().filter(|(_, it)| counts(it));
        let total = wanted + counted.clone().map(|(bytes, _)| bytes).sum::<usize>();
        if total <= limit {
            return Ok(());
        }
        let largest = counted.max_by_key(|(bytes, _)| *bytes);
        let largest = largest.map_or("this service".into(), |(_, service)| {
            match context.may_name(service) {
                true => format!("service {}", service.spec.name),
                false => FOREIGN_SERVICE.to_owned(),
            }
        });
        precondition(format!(
            "the secrets of routes in {whose} would have {}, and the limit is {}: take some from their routes and remove them; {largest} has the most",
            size(total),
            size(limit)
        ))
    };
    if context.grant.role == UserRole::Deployer {
        let is_own = |it: &Service| context.grant.owns(&it.spec.labels);
        check("your stacks", MAX_DEPLOYER_BYTES, &is_own)?;
    }
    check("the swarm", MAX_SWARM_BYTES, &|_| true)
}
