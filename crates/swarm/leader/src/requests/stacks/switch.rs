//! Writes and removes the services of a revision, in an order that works and without a gap in which nothing serves.

use super::draft::Draft;
use crate::handover;
use crate::requests::{Rejected, services};
use model::handover::LentRoute;
use model::{Service, ServiceId, ServiceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The writes that are refused, with the names of their services.
pub(super) type Refusals = Vec<(String, Rejected)>;

/// A service that the revision lacks.
pub(super) struct Removal {
    pub(super) id: ServiceId,
    /// Whether it stays until the revision has succeeded.
    pub(super) may_wait: bool,
}

impl Draft<'_, '_> {
    /// Makes the `removals` and writes all `specs`, or does nothing. `write` adds the spec with a given index.
    pub(super) fn switch(
        &mut self,
        removals: &[Removal],
        specs: &[&ServiceSpec],
        write: &dyn Fn(&mut Self, usize) -> Result<(), Rejected>,
    ) -> Refusals {
        let is_replaced = |id: &ServiceId| {
            let old = self.state.service(id);
            old.is_some_and(|old| specs.iter().any(|it| it.name == old.spec.name))
        };
        let waiting = removals
            .iter()
            .filter(|it| it.may_wait && !is_replaced(&it.id));
        let leaving = BTreeSet::from_iter(waiting.map(|it| &it.id));
        if !leaving.is_empty() {
            let refusals = self.whole(|it| it.attempt(removals, &leaving, specs, write));
            if refusals.is_empty() {
                return refusals;
            }
        }
        // Some things have one holder at a time, such as the ports of the routers.
        self.whole(|it| it.attempt(removals, &BTreeSet::new(), specs, write))
    }

    fn attempt(
        &mut self,
        removals: &[Removal],
        leaving: &BTreeSet<&ServiceId>,
        specs: &[&ServiceSpec],
        write: &dyn Fn(&mut Self, usize) -> Result<(), Rejected>,
    ) -> Refusals {
        let removed = BTreeSet::from_iter(removals.iter().map(|it| &it.id));
        self.hand_over(&removed, specs);
        for Removal { id, .. } in removals.iter().filter(|it| !leaving.contains(&it.id)) {
            self.remove(id);
        }
        let mut left = Vec::from_iter(0..specs.len());
        loop {
            let (before, mut refusals) = (left.len(), Refusals::new());
            left.retain(|at| {
                let refusal = write(self, *at).err();
                let is_refused = refusal.is_some();
                refusals.extend(refusal.map(|why| (specs[*at].name.clone(), why)));
                is_refused
            });
            if left.is_empty() {
                break;
            } else if left.len() == before {
                return refusals;
            }
        }
        for id in handover::in_the_way(&self.state, self.view(), self.name) {
            self.remove(&id);
        }
        Refusals::new()
    }

    /// Only a service that is gone already cannot be removed.
    fn remove(&mut self, id: &ServiceId) {
        let _ = self.add(|it| services::remove(it, id.clone()));
    }

    /// Marks the `removed` services as leaving, and frees each route for the service that has it once `specs` are written.
    fn hand_over(&mut self, removed: &BTreeSet<&ServiceId>, specs: &[&ServiceSpec]) {
        let services = Vec::from_iter(self.state.services_in(self.name).cloned());
        let staying = services.iter().filter(|it| !removed.contains(&it.id));
        let mut next = BTreeMap::from_iter(staying.map(|it| (it.spec.name.as_str(), &*it.spec)));
        next.extend(specs.iter().map(|it| (it.name.as_str(), *it)));
        let owners = owners(&services, &next);
        for service in &services {
            let (name, is_leaving) = (service.spec.name.as_str(), removed.contains(&service.id));
            let routes = next.get(name).filter(|_| !is_leaving).into_iter();
            let kept = BTreeSet::from_iter(routes.flat_map(|it| &it.routes).map(|it| it.key()));
            let gives = |key: &String| owners.contains_key(key) && !kept.contains(key);
            self.hand(&service.id, |it| {
                it.is_leaving = is_leaving;
                let held = service.specs_in_use().flat_map(|it| &it.routes);
                it.ceded.extend(held.map(|it| it.key()).filter(gives));
                it.ceded.sort();
                it.ceded.dedup();
                for route in service.routes_in_force().into_owned() {
                    if gives(&route.key()) && !it.lent.iter().any(|it| it.route.is_at(&route)) {
                        let is_serving = true;
                        it.lent.push(LentRoute { route, is_serving });
                    }
                }
            });
        }
        for service in services.iter().filter(|it| !removed.contains(&it.id)) {
            let is_own = |key: &String| owners.get(key) == Some(&service.spec.name.as_str());
            self.hand(&service.id, |it| it.ceded.retain(|key| !is_own(key)));
        }
    }

    /// Ends the routes that only lenders still have, because their owners have failed and a client no longer wants them.
    pub(super) fn end_ownerless_routes(&mut self) {
        for service in Vec::from_iter(self.state.handing_over(self.name).cloned()) {
            let mut lent = service.handover.lent.clone();
            lent.retain(|it| self.state.owner_of(&it.route).is_some());
            self.hand(&service.id, |it| it.lent = lent);
        }
    }
}

/// The name of each route's owner among the `next` specs. A service that has ceded it gets it only if no other wants it.
fn owners<'a>(
    services: &[Arc<Service>],
    next: &BTreeMap<&'a str, &ServiceSpec>,
) -> BTreeMap<String, &'a str> {
    let mut owners = BTreeMap::new();
    for (name, spec) in next {
        let old = services.iter().find(|it| it.spec.name == *name);
        for route in &spec.routes {
            let owner = owners.entry(route.key()).or_insert(*name);
            if !old.is_some_and(|it| it.has_ceded(route)) {
                *owner = *name;
            }
        }
    }
    owners
}
