//! The items that all routers get. A certificate or a secret is among them only while a route in force uses it.

use super::upstreams;
use model::routing::{
    RoutedService, RouterSettings, RoutingItem, RoutingKey, RoutingUpdate, ServedCertificate,
};
use model::{Service, Task};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::{Changed, Event, Store};

/// The items, as of the last entry that was followed.
#[derive(Default)]
pub(super) struct Table {
    items: BTreeMap<RoutingKey, RoutingItem>,
    /// How often services use each item other than a service. A certificate may be in use before it exists.
    uses: BTreeMap<RoutingKey, usize>,
    servers: super::servers::Servers,
}

impl Table {
    pub(super) fn of(view: &Store) -> Table {
        let mut table = Table::default();
        let services = view.services();
        let services = services.filter(|it| !crate::outdated::routes(view, it).is_empty());
        let services = services.map(|it| RoutingKey::Service(it.id.clone()));
        table.refresh(view, services.collect(), BTreeSet::new());
        table
    }

    pub(super) fn has_routes(&self) -> bool {
        !self.uses.is_empty()
    }

    pub(super) fn items(&self) -> impl Iterator<Item = &RoutingItem> {
        self.items.values()
    }

    /// Applies the events of an entry, and returns the changes.
    pub(super) fn follow(&mut self, view: &Store, events: &[Event]) -> RoutingUpdate {
        if !self.has_routes() && !view.has_routes() {
            return RoutingUpdate::default();
        }
        let (mut services, mut others) = (BTreeSet::new(), BTreeSet::new());
        for event in events {
            match event {
                Event::Service(Changed { id, .. }) => {
                    services.insert(RoutingKey::Service(id.clone()));
                }
                Event::Task(Changed { old, new, .. }) => {
                    let listed = |task: &Option<Arc<Task>>| {
                        let task = task.as_ref()?;
                        let service = view.service(&task.service)?;
                        is_canary(service, task).then(|| service.id.clone())
                    };
                    services.extend(listed(old).xor(listed(new)).map(RoutingKey::Service));
                    let with_upstreams = upstreams::changed(view, old.as_deref(), new.as_deref());
                    services.extend(with_upstreams.map(|it| RoutingKey::Service(it.id.clone())));
                }
                Event::Cluster(Changed { old, .. }) => {
                    others.insert(RoutingKey::Router);
                    if old
                        .iter()
                        .any(|it| it.routing.suspended != view.is_closed())
                    {
                        let routed = view.routed_services();
                        services.extend(routed.map(|it| RoutingKey::Service(it.id.clone())));
                    }
                }
                Event::SecretOrConfig(Changed { id, .. }) => {
                    others.insert(RoutingKey::Secret(id.clone()));
                }
                Event::SiteCertificate(Changed { id, .. }) => {
                    others.extend([RoutingKey::Certificate(id.clone()), RoutingKey::Router]);
                }
                Event::Node(_) | Event::Network(_) | Event::Claim(_) | Event::Stack(_) => {}
            }
        }
        self.refresh(view, services, others)
    }

    /// Reads these items again, and those that the services have begun or ceased to use.
    fn refresh(
        &mut self,
        view: &Store,
        services: BTreeSet<RoutingKey>,
        mut others: BTreeSet<RoutingKey>,
    ) -> RoutingUpdate {
        let mut changes = RoutingUpdate::default();
        for key in self.servers.with_partners(view, services) {
            let (old, new) = (self.items.get(&key), find(view, &key));
            if old == new.as_ref() {
                continue;
            }
            for used in used_by(new.as_ref()) {
                *self.uses.entry(used.clone()).or_default() += 1;
                others.insert(used);
            }
            for used in used_by(old) {
                match self.uses.get_mut(&used) {
                    Some(count) if *count > 1 => *count -= 1,
                    _ => _ = self.uses.remove(&used),
                }
                others.insert(used);
            }
            self.set(key, new, &mut changes);
        }
        for key in others {
            let is_used = self.uses.contains_key(&key);
            let new = is_used.then(|| find(view, &key)).flatten();
            if self.items.get(&key) != new.as_ref() {
                self.set(key, new, &mut changes);
            }
        }
        changes
    }

    fn set(&mut self, key: RoutingKey, item: Option<RoutingItem>, changes: &mut RoutingUpdate) {
        match item {
            Some(item) => {
                changes.put.push(item.clone());
                self.items.insert(key, item);
            }
            None => {
                self.items.remove(&key);
                changes.removed.push(key);
            }
        }
    }
}

/// A canary is listed from its creation on, so that routers know it before it serves.
fn is_canary(service: &Service, task: &Task) -> bool {
    let canary = service.canary.as_ref();
    canary.is_some_and(|it| task.spec_version >= it.since) && task.may_run()
}

/// The items that routers need for a service: its secrets, its certificates, and the settings of routers.
fn used_by(item: Option<&RoutingItem>) -> BTreeSet<RoutingKey> {
    let Some(RoutingItem::Service(service)) = item else {
        return BTreeSet::new();
    };
    let mut used = BTreeSet::from([RoutingKey::Router]);
    for route in &service.routes {
        let secrets = route.secrets().filter_map(|secret| secret.id.clone());
        used.extend(secrets.map(RoutingKey::Secret));
        if route.https && route.cert.is_none() {
            used.insert(RoutingKey::Certificate(route.host.clone()));
        }
    }
    used
}

fn find(view: &Store, key: &RoutingKey) -> Option<RoutingItem> {
    Some(match key {
        RoutingKey::Router => {
            let cluster = view.cluster()?;
            let account = cluster.routing.account.as_ref();
            RoutingItem::Router(Arc::new(RouterSettings {
                trusted_proxies: cluster.spec.routing.trusted_proxies.clone(),
                acme_thumbprint: account.map(|it| it.thumbprint.clone()).unwrap_or_default(),
                acme_tokens: crate::certificates::open_tokens(view),
                lists_tokens: true,
            }))
        }
        RoutingKey::Service(id) => {
            let service = view.service(id)?;
            let mut routes =
                Some(crate::outdated::routes(view, service)).filter(|it| !it.is_empty())?;
            if view.is_closed() {
                routes.to_mut().iter_mut().for_each(super::admit_nobody);
            }
            let tasks = service
                .canary
                .iter()
                .flat_map(|_| view.tasks_of_service(id));
            let canaries = tasks.filter(|task| is_canary(service, task));
            RoutingItem::Service(Arc::new(RoutedService {
                id: id.clone(),
                name: service.spec.name.clone(),
                stack: model::stack::of(&service.spec.labels)
                    .unwrap_or_default()
                    .into(),
                upstreams: upstreams::of_service(view, service, &routes),
                routes: routes.into_owned(),
                canaries: canaries.map(|task| task.id.clone()).collect(),
            }))
        }
        RoutingKey::Certificate(host) => {
            let issued = view.site_certificate(host)?.issued.as_ref()?;
            RoutingItem::Certificate(Arc::new(ServedCertificate {
                host: host.clone(),
                chain_pem: issued.chain_pem.clone(),
                key: issued.key.clone(),
            }))
        }
        RoutingKey::Secret(id) => RoutingItem::Secret(Arc::clone(view.secret_or_config(id)?)),
        RoutingKey::Drained | RoutingKey::Address(_) => return None,
    })
}
