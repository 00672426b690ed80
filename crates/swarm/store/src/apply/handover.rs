//! Keeps handovers in line with the services, so that after every change exactly one service serves a route.
//!
//! Nothing here acts unless a service has a handover, which needs log format 6.

use super::Run;
use crate::guard::ensure;
use model::handover::Handover;
use model::{Refusal, Service, ServiceId, ServiceSpec, stack};
use std::collections::{BTreeMap, BTreeSet};

type Handovers = BTreeMap<ServiceId, Handover>;

/// The handover of `old` after its update to `spec`. A route that the update adds no longer counts as ceded. A
/// service that changes its stack leaves all handovers.
pub(super) fn after_update(old: &Service, spec: &ServiceSpec) -> Handover {
    if old.handover.is_empty() || stack::of(&old.spec.labels) != stack::of(&spec.labels) {
        return Handover::default();
    }
    let has = |spec: &ServiceSpec, key: &str| spec.routes.iter().any(|it| it.key() == key);
    let mut handover = old.handover.clone();
    (handover.ceded).retain(|key| has(&old.spec, key) || !has(spec, key));
    handover
}

impl Run<'_> {
    pub(super) fn hand(
        &mut self,
        id: &ServiceId,
        from: &Handover,
        to: &Handover,
    ) -> Result<(), Refusal> {
        let old = self.tables.known_service(id)?;
        if old.handover != *from {
            return Err(Refusal::OutOfSequence);
        }
        let regained = old.specs_in_use().flat_map(|it| &it.routes);
        let mut regained = regained.filter(|it| old.has_ceded(it) && !to.ceded.contains(&it.key()));
        ensure(
            regained.all(|it| self.tables.owner_of(it).is_none()),
            "another service has the route",
        )?;
        let mut all = self.handovers();
        for lent in all.values_mut().flat_map(|it| &mut it.lent) {
            lent.is_serving &= !to.serving().any(|it| it.is_at(&lent.route));
        }
        all.insert(id.clone(), to.clone());
        self.settle(all);
        Ok(())
    }

    /// Adjusts the handovers after the update or removal of `old`. A route that `old` no longer has returns to a service that
    /// ceded it. If there is none, its lenders drop it too, unless `failed` says that `old` only failed to take it over.
    pub(super) fn give_up_routes(&mut self, old: &Service, failed: bool) {
        let mut all = self.handovers();
        if all.is_empty() {
            return;
        }
        let owned = old.spec.routes.iter().filter(|it| !old.has_ceded(it));
        for route in owned.filter(|it| self.tables.owner_of(it).is_none()) {
            let is_lent =
                |handover: &Handover| handover.lent.iter().any(|it| it.route.is_at(route));
            let has_it = |id: &ServiceId| {
                let service = self.tables.services.get(id);
                service.is_some_and(|service| service.spec.routes.iter().any(|it| it.is_at(route)))
            };
            let heirs = all.iter_mut().filter(|(id, _)| has_it(id));
            if let Some((_, heir)) = heirs.max_by_key(|(_, it)| is_lent(it)) {
                heir.ceded.retain(|it| *it != route.key());
            } else if !failed {
                for other in all.values_mut() {
                    other.lent.retain(|it| !it.route.is_at(route));
                }
            }
        }
        self.settle(all);
    }

    /// Adjusts the handovers after the creation of a service.
    pub(super) fn settle_handovers(&mut self) {
        self.settle(self.handovers());
    }

    fn handovers(&self) -> Handovers {
        let all = self.tables.handing_over();
        all.map(|it| (it.id.clone(), it.handover.clone())).collect()
    }

    /// Stores `all`. Each lent route gets the options of its owner's route. If it has no owner, one of its lenders serves it.
    fn settle(&mut self, mut all: Handovers) {
        // This first write is for `owner_of`, which reads the ceded routes from the tables.
        self.write_handovers(&all);
        let (mut served, mut awaited) = (BTreeSet::new(), Vec::new());
        for handover in all.values_mut() {
            handover.awaited.clear();
            served.extend(handover.serving().map(|it| it.key()));
        }
        for lent in all.values_mut().flat_map(|it| &mut it.lent) {
            match self.tables.owner_of(&lent.route) {
                Some((owner, route)) => {
                    lent.route = lent.route.under(route);
                    awaited.extend(lent.is_serving.then(|| (owner.id.clone(), route.key())));
                }
                None => lent.is_serving |= served.insert(lent.route.key()),
            }
        }
        for (owner, key) in awaited {
            all.entry(owner).or_default().awaited.push(key);
        }
        self.write_handovers(&all);
    }

    fn write_handovers(&mut self, all: &Handovers) {
        for (id, handover) in all {
            let old = self.tables.services.get(id);
            if let Some(old) = old.filter(|it| it.handover != *handover) {
                self.put(Service {
                    handover: handover.clone(),
                    ..Service::clone(old)
                });
            }
        }
    }
}
