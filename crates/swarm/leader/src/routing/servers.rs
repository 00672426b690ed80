//! Which service the routers have for each route.
//!
//! The state may be ahead of the entry that the table follows. If a route has moved between two services by then,
//! both services are read together, so that no update leaves the route with two services or with none.

use model::ServiceId;
use model::routing::RoutingKey;
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// What identifies a route in the swarm.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct HostAndPath {
    host: String,
    path: String,
}

#[derive(Default)]
pub(super) struct Servers {
    by_place: BTreeMap<HostAndPath, ServiceId>,
    by_service: BTreeMap<ServiceId, BTreeSet<HostAndPath>>,
}

impl Servers {
    /// Reads the routes of `services` again. Returns them together with the services to or from which one of their
    /// routes has moved.
    pub(super) fn with_partners(
        &mut self,
        view: &Store,
        mut services: BTreeSet<RoutingKey>,
    ) -> BTreeSet<RoutingKey> {
        let mut left = Vec::from_iter(services.iter().cloned());
        while let Some(key) = left.pop() {
            let RoutingKey::Service(id) = key else {
                continue;
            };
            let partners = self.read(view, id).into_iter().map(RoutingKey::Service);
            left.extend(partners.filter(|it| services.insert(it.clone())));
        }
        services
    }

    fn read(&mut self, view: &Store, id: ServiceId) -> Vec<ServiceId> {
        let routes = view
            .service(&id)
            .map(|it| crate::outdated::routes(view, it).into_owned());
        let is = BTreeSet::from_iter(routes.into_iter().flatten().map(|route| HostAndPath {
            host: route.host,
            path: route.path,
        }));
        let was = self.by_service.remove(&id).unwrap_or_default();
        let (mut partners, mut hosts) = (Vec::new(), BTreeSet::new());
        for place in was.difference(&is) {
            if self.by_place.get(place) == Some(&id) {
                self.by_place.remove(place);
            }
            hosts.insert(&place.host);
        }
        for host in hosts {
            partners.extend(view.services_at(host).map(|it| it.id.clone()));
        }
        for place in is.difference(&was) {
            partners.extend(self.by_place.insert(place.clone(), id.clone()));
        }
        if !is.is_empty() {
            self.by_service.insert(id, is);
        }
        partners
    }
}
