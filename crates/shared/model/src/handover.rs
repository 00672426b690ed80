//! What passes from one service of a stack to another, so that no request fails meanwhile.
//!
//! A route has at most one *owner*: the service whose spec has it, and which has not ceded it. Until the owner is ready, a
//! former owner *lends* its tasks to the route. Exactly one of them has it [in force](Service::routes_in_force).

use crate::container::MountKind;
use crate::network::PublishMode;
use crate::route::Route;
use crate::service::UpdateOrder;
use crate::{Service, ServiceSpec};
use std::borrow::Cow;

/// A service's part in the handovers of its stack. Routes are named by [`Route::key`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Handover {
    /// Whether the stack's last revision lacks the service. It is removed when that revision has succeeded.
    pub is_leaving: bool,
    /// The routes of its specs that belong to another service.
    pub ceded: Vec<String>,
    /// The former routes that its tasks can still serve.
    pub lent: Vec<LentRoute>,
    /// The service's own routes that a former owner still serves. The store derives this list.
    pub awaited: Vec<String>,
}

/// A route that a former owner can still serve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LentRoute {
    /// The route. The store keeps its options [in line](Route::under) with the owner's route.
    pub route: Route,
    /// Whether the lender gets the route's requests. If not, its port still stays open, for routers that lag behind
    /// and in case the owner fails.
    pub is_serving: bool,
}

impl Handover {
    /// Whether the service takes part in none.
    pub fn is_empty(&self) -> bool {
        *self == Handover::default()
    }

    /// The lent routes that get requests.
    pub fn serving(&self) -> impl Iterator<Item = &Route> {
        self.lent
            .iter()
            .filter(|it| it.is_serving)
            .map(|it| &it.route)
    }

    /// The ports of its tasks that routers must reach for lent routes.
    pub fn lent_ports(&self) -> impl Iterator<Item = u16> {
        let routes = self.lent.iter().map(|it| &it.route);
        routes.filter(|it| it.redirect.is_none()).map(|it| it.port)
    }
}

impl Route {
    /// Whether it has the host and the path of `other`.
    pub fn is_at(&self, other: &Route) -> bool {
        self.host == other.host && self.path == other.path
    }

    /// The `owner`'s route, but leading to the tasks of this lent route. If the owner's route has no login or no
    /// `allow` list, this route keeps its own, because its tasks may rely on them.
    #[must_use]
    pub fn under(&self, owner: &Route) -> Route {
        let login = if owner.has_login() { owner } else { self };
        let restricted = if owner.allow.is_empty() { self } else { owner };
        Route {
            port: self.port,
            h2c: self.h2c,
            tls: self.tls,
            rewrite: self.rewrite.clone(),
            strip: self.strip,
            sticky: self.sticky,
            redirect: self.redirect.clone(),
            canary: self.canary,
            ready: self.ready.clone(),
            ready_seconds: self.ready_seconds,
            allow: restricted.allow.clone(),
            auth: login.auth.clone(),
            forward_auth: login.forward_auth.clone(),
            ..owner.clone()
        }
    }
}

impl Service {
    /// Whether another service has taken `route` from it.
    pub fn has_ceded(&self, route: &Route) -> bool {
        let ceded = &self.handover.ceded;
        !ceded.is_empty() && ceded.contains(&route.key())
    }

    /// Its own route with the host and path of `route`, if it is the owner.
    pub fn owned_route(&self, route: &Route) -> Option<&Route> {
        let own = self.spec.routes.iter().find(|it| it.is_at(route));
        own.filter(|it| !self.has_ceded(it))
    }

    /// Its `own` routes without those that others serve, and with those that it serves for others.
    pub(crate) fn after_handover<'a>(&self, own: Cow<'a, [Route]>) -> Cow<'a, [Route]> {
        if self.handover.is_empty() {
            return own;
        }
        let mut routes = own.into_owned();
        routes.retain(|it| !self.has_ceded(it) && !self.handover.awaited.contains(&it.key()));
        routes.extend(self.handover.serving().cloned());
        Cow::Owned(routes)
    }
}

impl ServiceSpec {
    /// Whether this spec's tasks must end before those of `next` start. That is so if both need the same port of the
    /// host, or write to the same volume and this spec never has two writers on it.
    pub fn excludes(&self, next: &ServiceSpec) -> bool {
        let host_ports = |spec: &ServiceSpec| {
            let ports = spec.endpoint.iter().flat_map(|it| &it.ports);
            let fixed = ports.filter(|it| it.mode == PublishMode::Host && it.published != 0);
            Vec::from_iter(fixed.map(|it| (it.protocol, it.published)))
        };
        let written = |spec: &ServiceSpec| {
            let mounts = spec.task.container.mounts.iter();
            let kept = mounts.filter(|it| !matches!(it.kind, MountKind::Tmpfs(_)));
            let written = kept.filter(|it| !it.read_only && !it.source.is_empty());
            Vec::from_iter(written.map(|it| it.source.clone()))
        };
        // A template gives each replica a volume of its own.
        let has_one_writer = |source: &str| {
            self.update_config().order != Some(UpdateOrder::StartFirst)
                && (self.replicas() <= 1 || source.contains("{{"))
        };
        let (ports, sources) = (host_ports(next), written(next));
        host_ports(self).iter().any(|it| ports.contains(it))
            || (written(self).iter()).any(|it| sources.contains(it) && has_one_writer(it))
    }
}
