//! Which routes are in force while a service has tasks of several specs, and where each task gets their requests.
//!
//! A route that gets another port or protocol replaces the tasks, by a higher `ForceUpdate`. So the last spec with a
//! task's template names the ports on which that task listens.

use super::{Route, is_route_label, of_labels};
use crate::{Service, ServiceSpec, Task, TaskSpec};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// Where a task takes the requests of a route.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Upstream {
    /// 0 if it takes none.
    pub port: u16,
    /// As in [`Route`].
    pub h2c: bool,
    /// As in [`Route`].
    pub tls: bool,
}

impl Route {
    /// Where tasks of its own spec take its requests.
    pub fn upstream(&self) -> Upstream {
        let Route { port, h2c, tls, .. } = *self;
        Upstream { port, h2c, tls }
    }

    /// Whether its requests go to tasks.
    pub fn forwards(&self) -> bool {
        self.redirect.is_none()
    }

    /// Whether this route's tasks would get the requests of `other` if `other` were removed.
    fn covers(&self, other: &Route) -> bool {
        let domain = other.host.split_once('.').map(|(_, domain)| domain);
        let has_host = self.host == other.host
            || (self.host.strip_prefix("*.")).is_some_and(|it| Some(it) == domain);
        let rest = other.path.strip_prefix(self.path.trim_end_matches('/'));
        self.forwards() && has_host && rest.is_some_and(|it| it.is_empty() || it.starts_with('/'))
    }

    /// Whether it lacks a kind of restriction that `other` has.
    fn is_laxer_than(&self, other: &Route) -> bool {
        (!self.has_login() && other.has_login())
            || (self.allow.is_empty() && !other.allow.is_empty())
    }

    /// This route with the options of `other` that depend on the tasks' code.
    fn with_upstream_of(&self, other: &Route) -> Route {
        Route {
            port: other.port,
            h2c: other.h2c,
            tls: other.tls,
            rewrite: other.rewrite.clone(),
            strip: other.strip,
            ready: other.ready.clone(),
            ready_seconds: other.ready_seconds,
            ..self.clone()
        }
    }

    /// Where a task whose spec has the routes `own` takes this route's requests.
    pub fn upstream_among(&self, own: &[Route]) -> Upstream {
        let forwarding = || own.iter().filter(|it| it.forwards());
        let same = forwarding().find(|it| it.is_at(self));
        match same.or_else(|| forwarding().find(|it| it.upstream() == self.upstream())) {
            Some(it) if it.upstream() == self.upstream() => it.upstream(),
            // The task has another upstream for this route. It is used only if this route keeps the restrictions of
            // the task's own.
            Some(it) if self.forwards() && !self.is_laxer_than(it) => it.upstream(),
            _ => Upstream::default(),
        }
    }
}

/// The routes in force while an update waits, so that tasks with the routes `serving` still run in place of those
/// with `wanted`. Removed routes and new restrictions apply at once. A changed upstream and a lifted restriction wait,
/// because they need the new code.
pub fn while_waiting(wanted: &[Route], serving: &[Route]) -> Vec<Route> {
    let in_force = |new: &Route| {
        let Some(old) = serving.iter().find(|it| it.is_at(new)) else {
            let takes_it =
                |old: &Route| old.upstream() == new.upstream() && !new.is_laxer_than(old);
            return (!new.forwards() || serving.iter().any(takes_it)).then(|| new.clone());
        };
        let mut route = match new.forwards() && old.forwards() {
            true => new.with_upstream_of(old),
            false => Route {
                name: new.name.clone(),
                ..old.clone()
            },
        };
        let secure = if new.https { new } else { old };
        (route.https, route.hsts, route.internal) = (secure.https, secure.hsts, secure.internal);
        route.cert.clone_from(&secure.cert);
        let login = if new.has_login() { new } else { old };
        route.auth.clone_from(&login.auth);
        route.forward_auth.clone_from(&login.forward_auth);
        let limited = if new.allow.is_empty() { old } else { new };
        route.allow.clone_from(&limited.allow);
        Some(route)
    };
    let mut routes = Vec::from_iter(wanted.iter().filter_map(in_force));
    // The requests of a removed route go to the route that covers it. If that one has fewer restrictions, the removed
    // route stays.
    let is_exposed = |old: &&Route| {
        routes.iter().all(|it| !it.is_at(old))
            && (routes.iter()).any(|it| it.covers(old) && it.is_laxer_than(old))
    };
    let kept = Vec::from_iter(serving.iter().filter(is_exposed));
    add_former(&mut routes, kept);
    routes
}

/// Adds routes of an earlier spec, each under a free name.
fn add_former(routes: &mut Vec<Route>, former: Vec<&Route>) {
    for mut route in former.into_iter().cloned() {
        let is_free = |name: &String| routes.iter().all(|it| it.name != *name);
        let mut names = std::iter::once(route.name).chain((1..).map(|it| format!("former{it}")));
        route.name = names.find(is_free).expect("the names never end");
        routes.push(route);
    }
    routes.sort_by_cached_key(Route::label);
}

/// Whether two templates differ at most in their placement, so that a task of one may keep running under the other.
fn runs_like(a: &TaskSpec, b: &TaskSpec) -> bool {
    let placed_like_a = || TaskSpec {
        placement: a.placement.clone(),
        ..b.clone()
    };
    a == b || (a.placement != b.placement && *a == placed_like_a())
}

impl ServiceSpec {
    /// This spec with other routes, and the labels that set them.
    #[must_use]
    pub fn with_routes(&self, routes: Vec<Route>) -> ServiceSpec {
        let mut labels = self.labels.to_map();
        if !self.routes.is_empty() {
            labels.retain(|key, _| !is_route_label(key));
        }
        for route in &routes {
            let written = self.labels.get(&route.label());
            let kept = written.filter(|_| self.routes.contains(route)).cloned();
            labels.insert(route.label(), kept.unwrap_or_else(|| route.text()));
        }
        ServiceSpec {
            labels: labels.into(),
            routes,
            ..self.clone()
        }
    }

    /// Whether its tasks are meant to listen on this port.
    pub fn listens_on(&self, port: u16) -> bool {
        let mut published = self.endpoint.iter().flat_map(|it| &it.ports);
        self.routes.iter().any(|it| it.port == port) || published.any(|it| it.target == port)
    }

    /// This spec with its routes fitted to the code of `old`, for a rollback to the template of `old`. The routes
    /// keep their restrictions. If `old` had routes, a route to a port on which `old` did not listen is left out, because
    /// no task would become ready. If no route to the tasks remains, the spec gets the routes of `old`.
    #[must_use]
    pub fn with_upstreams_of(&self, old: &ServiceSpec) -> ServiceSpec {
        let fitted = |route: &Route| {
            let mut former = old.routes.iter();
            match former.find(|it| it.is_at(route) && it.forwards()) {
                _ if !route.forwards() => Some(route.clone()),
                Some(same) if same.upstream() != route.upstream() && route.is_laxer_than(same) => {
                    while_waiting(std::slice::from_ref(route), &old.routes).pop()
                }
                Some(same) => Some(route.with_upstream_of(same)),
                None => (!old.is_routed() || old.listens_on(route.port)).then(|| Route {
                    // The old code may not have the path for readiness.
                    ready: None,
                    ..route.clone()
                }),
            }
        };
        self.with_routes_or_those_of(self.routes.iter().filter_map(fitted).collect(), old)
    }

    /// This spec with `routes`. If that would leave its tasks without any, it gets those of `old` too.
    #[must_use]
    pub fn with_routes_or_those_of(
        &self,
        mut routes: Vec<Route>,
        old: &ServiceSpec,
    ) -> ServiceSpec {
        if self.is_routed() && !routes.iter().any(Route::forwards) {
            routes.retain(|it| old.routes.iter().all(|old| !old.is_at(it)));
            add_former(&mut routes, old.routes.iter().collect());
        }
        self.with_routes(routes)
    }

    /// Whether this spec needs a port, a protocol or a check of readiness for which the tasks of `old` were not started.
    pub(crate) fn changes_upstreams(&self, old: &ServiceSpec) -> bool {
        let is_new = |route: &Route| {
            let former = || old.routes.iter().filter(|it| it.forwards());
            let covers = |it: &Route| it.upstream() == route.upstream();
            match former().find(|it| it.is_at(route)) {
                Some(same) => !covers(same),
                None if former().any(|it| it.port == route.port) => !former().any(covers),
                None => !old.listens_on(route.port),
            }
        };
        // A task keeps the checks that it was created with, so one that fails a wrong check would never run.
        let checks = |spec: &ServiceSpec| {
            let all = spec.routes.iter().filter(|it| it.has_ready_options());
            let kept = all.filter(|it| self.routes.iter().any(|own| own.port == it.port));
            BTreeSet::from_iter(kept.map(|it| (it.port, it.ready.clone(), it.ready_seconds)))
        };
        self.routes.iter().filter(|it| it.forwards()).any(is_new) || checks(self) != checks(old)
    }
}

impl Service {
    /// The routes that routers have for it.
    pub fn routes_in_force(&self) -> Cow<'_, [Route]> {
        self.after_handover(self.routes_of_specs())
    }

    /// The routes that would be in force without [handovers](crate::handover); see [`while_waiting`].
    pub fn routes_of_specs(&self) -> Cow<'_, [Route]> {
        match &self.serving_spec().routes {
            same if *same == self.spec.routes => Cow::Borrowed(same),
            serving => Cow::Owned(while_waiting(&self.spec.routes, serving)),
        }
    }

    /// For each route in force, the stored route from which it has its HTTPS and certificate options.
    pub fn certified_routes(&self) -> Vec<&Route> {
        let origin = |route: &Route| {
            let own = self.specs_in_use().flat_map(|it| &it.routes);
            let mut all = self.handover.serving().chain(own);
            all.find(|it| it.is_at(route) && it.https == route.https)
        };
        match self.routes_in_force() {
            Cow::Borrowed(all) => all.iter().collect(),
            Cow::Owned(all) => all.iter().filter_map(origin).collect(),
        }
    }

    /// The last spec with this template.
    fn last_with(&self, template: &TaskSpec) -> Option<&ServiceSpec> {
        let earlier = self.history.iter().rev().map(|it| &it.spec);
        let mut all = self.specs_in_use().chain(earlier);
        all.find(|it| runs_like(&it.task, template)).map(|it| &**it)
    }

    /// The routes of the spec that a task was created from; `None` if the task has the template of the serving spec.
    pub fn own_routes(&self, task: &Task) -> Option<Cow<'_, [Route]>> {
        let serving = self.serving_spec();
        if std::sync::Arc::ptr_eq(&serving.task, &task.spec) || runs_like(&serving.task, &task.spec)
        {
            return None;
        }
        match self.last_with(&task.spec) {
            Some(spec) => Some(Cow::Borrowed(&spec.routes)),
            None => of_labels(&task.service_labels).ok().map(Cow::Owned),
        }
    }

    /// The `ForceUpdate` with which `spec` keeps no task that was started for other upstreams.
    pub fn force_update_for(&self, spec: &ServiceSpec) -> u64 {
        let mut template = Cow::Borrowed(&*spec.task);
        while (self.last_with(&template)).is_some_and(|old| spec.changes_upstreams(old)) {
            template.to_mut().force_update = template.force_update.wrapping_add(1);
        }
        template.force_update
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(texts: &[&str]) -> ServiceSpec {
        let label = |(at, text): (usize, &&str)| (format!("starling.route.{at}"), (*text).into());
        let labels: crate::ServiceLabels = texts.iter().enumerate().map(label).collect();
        ServiceSpec {
            routes: of_labels(&labels).unwrap(),
            labels,
            ..ServiceSpec::default()
        }
    }

    fn texts(routes: &[Route]) -> String {
        Vec::from_iter(routes.iter().map(Route::text)).join(" ")
    }

    #[test]
    fn restrictions_and_removals_apply_at_once_and_what_needs_new_code_waits() {
        #[rustfmt::skip]
        let cases = [
            ("http://a.b,port=1", "http://a.b,port=2,auth=u", "http://a.b,port=1,auth=u"),
            ("http://a.b,port=1,auth=u", "https://a.b,port=1,allow=192.0.2.0/24", "https://a.b,port=1,allow=192.0.2.0/24,auth=u"),
            ("https://a.b,port=1,allow=192.0.2.0/24", "http://a.b,port=1,log", "https://a.b,port=1,log,allow=192.0.2.0/24"),
            ("http://a.b,redirect=http://c.d", "http://a.b,port=1,auth=u", "http://a.b,redirect=http://c.d,auth=u"),
            ("http://a.b,port=1", "http://c.d,port=1", "http://c.d,port=1"),
            ("http://a.b,port=1", "http://c.d,port=2", ""),
            ("http://a.b,port=1,auth=u", "http://c.d,port=1", ""),
        ];
        for (serving, wanted, expected) in cases {
            let routes = while_waiting(&spec(&[wanted]).routes, &spec(&[serving]).routes);
            assert_eq!(texts(&routes), expected);
        }
        assert_eq!(while_waiting(&[], &spec(&["http://a.b,port=1"]).routes), []);
    }

    #[test]
    fn a_task_takes_only_what_its_own_spec_has_a_port_for() {
        let own = spec(&["http://a.b,port=1", "http://admin.b,port=2,auth=u"]).routes;
        for (route, port) in [
            ("http://a.b,port=9,protocol=h2c", 1),
            ("http://new.b,port=1", 1),
            ("http://new.b,port=9", 0),
            ("http://admin.b,port=9,auth=v", 2),
            ("http://admin.b,port=9", 0),
            ("http://admin.b,port=2", 2),
        ] {
            let upstream = Route::parse("", route).unwrap().upstream_among(&own);
            assert_eq!(
                upstream,
                Upstream {
                    tls: false,
                    port,
                    h2c: false
                },
                "{route}"
            );
        }
    }

    #[test]
    fn a_rollback_returns_the_ports_and_keeps_the_restrictions() {
        let old = spec(&["http://a.b,port=1", "http://admin.b,port=2,auth=u"]);
        let new = spec(&[
            "http://a.b,port=8,ready=/up,auth=v",
            "http://admin.b,port=9",
            "HTTP://c.d/,port=1",
            "http://e.f,port=7",
        ]);
        let back = new.with_upstreams_of(&old);
        let labels = Vec::from_iter(back.labels.values().map(String::as_str));
        let expected = [
            "http://a.b,port=1,auth=v",
            "http://admin.b,port=2,auth=u",
            "HTTP://c.d/,port=1",
        ];
        assert_eq!(labels, expected);
        assert_eq!(of_labels(&back.labels).unwrap(), back.routes);
    }

    #[test]
    fn a_rollback_leaves_no_service_without_a_route() {
        let new = spec(&["http://www.a.b,port=8"]);
        for (old, expected) in [
            (&[][..], "http://www.a.b,port=8"),
            (&["http://a.b,port=1"], "http://a.b,port=1"),
        ] {
            assert_eq!(texts(&new.with_upstreams_of(&spec(old)).routes), expected);
        }
    }

    #[test]
    fn a_removal_that_would_lift_a_restriction_waits() {
        let admin = "http://a.b/admin,port=1,auth=u";
        let serving = spec(&[admin, "http://a.b,port=1"]).routes;
        for (wanted, stays) in [
            ("http://a.b,port=1", true),
            ("http://*.b,port=1", true),
            ("http://a.b,port=1,auth=v", false),
            ("http://a.b/ad,port=1", false),
        ] {
            let wanted = spec(&[wanted]);
            let spec = wanted.with_routes(while_waiting(&wanted.routes, &serving));
            assert_eq!(texts(&spec.routes).contains(admin), stays, "{spec:?}");
            assert_eq!(of_labels(&spec.labels).unwrap(), spec.routes);
        }
    }

    #[test]
    fn any_other_check_replaces_the_tasks() {
        let old = spec(&["http://a.b,port=1,ready=/helth"]);
        for (new, replaces) in [
            (&["http://a.b,port=1"][..], true),
            (&["http://a.b,port=1,ready=/helth,ready-timeout=5m"], true),
            (&["http://c.d,port=1,ready=/helth,log"], false),
            (&[], false),
        ] {
            assert_eq!(spec(new).changes_upstreams(&old), replaces, "{new:?}");
        }
    }

    #[test]
    fn earlier_code_gets_its_own_port_unless_a_variable_sets_it() {
        let (then, mut now) = (
            spec(&["http://a.b,port=1"]),
            spec(&["http://a.b,port=90,ready=/new"]),
        );
        assert_eq!(texts(&now.with_code_of(&then).routes), "http://a.b,port=1");
        std::sync::Arc::make_mut(&mut now.task).container.env = vec!["BIND=[::]:90".into()];
        assert_eq!(texts(&now.with_code_of(&then).routes), "http://a.b,port=90");
    }

    #[test]
    fn a_route_is_written_as_it_is_read() {
        for text in [
            r#"https://*.a.b/c,port=1,protocol=h2c,strip,sticky,hsts,compress,log,allow=192.0.2.0/24,allow=2001:db8::/32,auth=u,cert=c,"header=vary:a,""b""",header=x:,canary=5%,"ready=/a?b,c",ready-timeout=90s"#,
            "https://a.b,redirect=https://c.d/e,issuer=internal",
        ] {
            assert_eq!(Route::parse("", text).unwrap().text(), text);
        }
    }
}
