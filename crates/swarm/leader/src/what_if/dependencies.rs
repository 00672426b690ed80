//! The outages of services whose own tasks may run, but whose dependencies have stopped.

use super::effects::{is_protected, length, of_service, serving};
use super::loss::Loss;
use super::ways_in::{has_ports, takes_requests};
use model::Service;
use model::what_if::{Effect, EffectKind};
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// The services that a loss stops.
pub(super) struct Stopped<'a> {
    view: &'a Store,
    by_name: BTreeMap<&'a str, &'a Effect>,
    /// For each protected stack, the longest outage of its services that have a volume and take no requests.
    of_stores: BTreeMap<&'a str, &'a Effect>,
}

impl<'a> Stopped<'a> {
    pub(super) fn of(view: &'a Store, effects: &'a [Effect]) -> Stopped<'a> {
        let mut all = Vec::from_iter(effects.iter().filter(|it| it.kind == EffectKind::Service));
        all.sort_by_key(|it| length(it));
        let is_store = |effect: &&&Effect| {
            view.service_by_name(&effect.name).is_some_and(|it| {
                let has_volume = view.volumes_of_slot(&it.id, 1).iter().any(|it| it.writable);
                is_protected(it) && has_volume && !takes_requests(it)
            })
        };
        let stores = all.iter().filter(is_store);
        Stopped {
            view,
            by_name: all.iter().map(|it| (it.name.as_str(), *it)).collect(),
            of_stores: stores.map(|it| (it.stack.as_str(), *it)).collect(),
        }
    }

    /// The longest outage of the service and of all that it depends on, also through others. A file for one host often
    /// lacks `depends_on`, so what takes requests is assumed to need the stores of its protected stack.
    pub(super) fn longest_behind(&self, service: &Service) -> Option<&'a Effect> {
        let stack = model::stack::of(&service.spec.labels).filter(|_| takes_requests(service));
        let mut all = Vec::from_iter(stack.and_then(|it| self.of_stores.get(it)));
        let (mut seen, mut open) = (BTreeSet::new(), vec![service]);
        while let Some(next) = open.pop() {
            if seen.insert(&next.spec.name) {
                all.extend(self.by_name.get(next.spec.name.as_str()));
                let needed = next.spec.depends_on.iter();
                let needed = needed.filter_map(|on| self.view.service_by_name(&on.service));
                open.extend(needed.map(AsRef::as_ref));
            }
        }
        all.into_iter().copied().max_by_key(|it| length(it))
    }
}

impl Loss<'_> {
    /// Lengthens the outage of each service with ports to that of its dependencies. Routes have effects of their own.
    pub(super) fn add_dependencies(&self, all: &mut Vec<Effect>) {
        let (view, stopped) = (self.before.view, Stopped::of(self.before.view, all));
        let longer = |service: &Service| {
            let (name, cause) = (&service.spec.name, stopped.longest_behind(service)?);
            let own = stopped.by_name.get(name.as_str());
            serving(view, service).next()?;
            own.is_none_or(|it| length(it) < length(cause)).then(|| {
                let reason = format!("it needs service {}", cause.name);
                let remedy = own.map_or("", |it| &it.remedy);
                let effect = Effect::new(EffectKind::Service, name, cause.bound, reason, remedy);
                of_service(service, effect)
            })
        };
        let services = view.services().filter(|it| has_ports(it));
        let longer = Vec::from_iter(services.filter_map(|it| longer(it)));
        let names = BTreeSet::from_iter(longer.iter().map(|it| &it.name));
        all.retain(|it| it.kind != EffectKind::Service || !names.contains(&it.name));
        all.extend(longer);
    }
}
