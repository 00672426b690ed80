//! Routes, their certificates and floating addresses.

use crate::{Kind, SWARM};
use model::problem::{Problem, Severity};
use model::routing::{RouteStatus, RoutingState};
use model::site_certificate::CertificateSource;
use model::{Cluster, Node, NodeState, Timestamp};
use std::collections::BTreeSet;
use store::Store;

/// What the problems are derived from.
struct Routing<'a> {
    routes: &'a [RouteStatus],
    state: &'a RoutingState,
    /// Whether a ready node may run a router.
    has_router: bool,
    /// Whether there are several nodes, and an ingress network without encryption.
    crosses_in_clear: bool,
    now: Timestamp,
}

pub(crate) fn of_swarm(
    view: &Store,
    cluster: &Cluster,
    routes: &[RouteStatus],
    now: Timestamp,
) -> Vec<Problem> {
    let may_route =
        |node: &Node| node.status.state == NodeState::Ready && cluster.spec.routing.admits(node);
    let mut networks = view.networks().map(|network| &network.spec);
    let routing = Routing {
        routes,
        state: &cluster.routing,
        has_router: view.nodes().any(|node| may_route(node)),
        crosses_in_clear: view.nodes().len() > 1
            && cluster.encryption < model::encryption::Encryption::Sending
            && networks.any(|it| it.ingress && !it.is_encrypted()),
        now,
    };
    let mut all = routing.problems();
    all.extend(crate::addresses::of_holders(view, &cluster.routing));
    let is_expected = |name: &str| {
        let service = view.service_by_name(name);
        service.is_some_and(|it| it.is_idle() || awaits_first_task(view, it))
    };
    all.retain(|it| Kind::of(it) != Some(Kind::RouteWithoutTasks) || !is_expected(&it.service));
    all
}

/// Whether a deploy that is under way has created the service, and none of its tasks has run. A task that fails or is
/// late is a problem of the service.
fn awaits_first_task(view: &Store, service: &model::Service) -> bool {
    let stack = model::stack::of(&service.spec.labels).and_then(|name| view.stack(name));
    let open = stack.and_then(|it| it.open());
    open.is_some_and(|it| service.meta.created_at >= it.created_at)
        && view
            .tasks_of_service(&service.id)
            .all(|it| it.running_at.is_none())
}

impl Routing<'_> {
    fn problems(&self) -> Vec<Problem> {
        [
            self.of_swarm(),
            self.of_tasks(),
            self.of_auth_servers(),
            self.of_certificates(),
            self.of_addresses(),
        ]
        .concat()
    }

    fn of_auth_servers(&self) -> Vec<Problem> {
        let remedy =
            "give that service a route to this port; write one of another stack as SERVICE@STACK";
        let describe = |status: &RouteStatus| {
            let text = format!("route {} {}", status.route.url(), status.error);
            Problem {
                stack: status.stack.clone(),
                service: status.service_name.clone(),
                ..Kind::RouteAuth.error(&status.route.key(), text, remedy)
            }
        };
        let broken = self.routes.iter().filter(|it| !it.error.is_empty());
        broken.map(describe).collect()
    }

    fn of_swarm(&self) -> Vec<Problem> {
        let mut all = Vec::new();
        if !self.routes.is_empty() && !self.has_router {
            let problem = "there are routes, but no ready node may run a router";
            let remedy = "start a node that meets the routers' constraints, or change those with 'starling swarm update --router-constraint'";
            all.push(Kind::RouterMissing.error(SWARM, problem, remedy));
        }
        if self.state.suspended {
            let problem = "this swarm is a clone, and is closed: its tasks reach only each other, and it has no published port, route, new certificate or floating address";
            let remedy = "if it has replaced the original, run 'starling route resume'";
            all.push(Kind::RoutesSuspended.warning(SWARM, problem, remedy));
        }
        let is_decrypted = |it: &RouteStatus| it.route.https && it.route.redirect.is_none();
        if self.crosses_in_clear && self.routes.iter().any(is_decrypted) {
            let problem =
                "HTTPS requests cross the ingress network between hosts without encryption";
            let remedy = "unless the network between the hosts is trusted, run 'starling swarm update --encrypt'";
            all.push(Kind::IngressUnencrypted.note(SWARM, problem, remedy));
        }
        all
    }

    /// One problem for each service.
    fn of_tasks(&self) -> Vec<Problem> {
        let mut seen = BTreeSet::new();
        let routes = self.routes.iter();
        let unserved = routes.filter(|it| it.ready == 0 && it.route.redirect.is_none());
        let describe = |status: &RouteStatus| {
            let (url, name) = (status.route.url(), &status.service_name);
            let problem = format!("{url} answers 503, because {name} has no ready task");
            let remedy = format!("see 'starling service ps {name}'");
            Problem {
                service: name.clone(),
                stack: status.stack.clone(),
                ..Kind::RouteWithoutTasks.error(name, problem, remedy)
            }
        };
        let services = unserved.filter(|it| seen.insert(&it.service));
        services.map(describe).collect()
    }

    /// One problem for each host name.
    fn of_certificates(&self) -> Vec<Problem> {
        let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
        for entry in self.routes {
            let (host, Some(status)) = (&entry.route.host, &entry.certificate) else {
                continue;
            };
            let is_valid = status.not_after.is_some_and(|end| end > self.now);
            if (is_valid && status.problem.is_empty()) || !seen.insert(host) {
                continue;
            }
            let problem = match (is_valid, status.problem.as_str()) {
                (true, why) if status.ends_soon => {
                    format!("the certificate of {host} expires soon ({why})")
                }
                (true, why) => format!("the certificate of {host} has a problem ({why})"),
                (false, "") => format!("{host} has no valid certificate yet"),
                (false, why) => format!("{host} has no valid certificate ({why})"),
            };
            let remedy = match status.source {
                CertificateSource::Secret => {
                    "name a secret with a valid chain and its key in the route's option cert".into()
                }
                CertificateSource::Acme => format!(
                    "correct that cause (the leader must reach the ACME server, and that must reach a router under this name on port 80, directly or through a CDN), then run 'starling route renew {host}'"
                ),
                CertificateSource::Internal => {
                    "see 'starling route ls' and the log of the leader's daemon".into()
                }
            };
            let severity = match (is_valid, status.source) {
                (false, _) => Severity::Error,
                // The certificate of the swarm's own CA is not trusted by browsers, or is not valid yet and is being replaced.
                (true, CertificateSource::Internal) => Severity::Note,
                (true, _) if status.ends_soon => Severity::Error,
                (true, _) => Severity::Warning,
            };
            all.push(Problem {
                severity,
                stack: entry.stack.clone(),
                ..Kind::RouteCertificate.warning(host, problem, remedy)
            });
        }
        all
    }

    fn of_addresses(&self) -> Vec<Problem> {
        // A clone holds no address, which is already reported as a problem of the swarm.
        let addresses = self.state.addresses.iter();
        let unheld = addresses.filter(|it| it.holder.is_none() && !self.state.suspended);
        let remedy =
            "it needs a ready, active node that meets its constraints and has its interface";
        let problems = unheld.map(|address| {
            let mut problem = format!(
                "no node holds the floating address {}",
                address.spec.address
            );
            if !address.reason.is_empty() {
                problem = format!("{problem} ({})", address.reason);
            }
            Kind::AddressUnheld.error(&address.spec.address.addr().to_string(), problem, remedy)
        });
        problems.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::address::FloatingAddress;
    use model::route::Route;
    use model::site_certificate::CertificateStatus;

    fn route(service: &str, text: &str) -> RouteStatus {
        let route = Route::parse("", text).unwrap();
        RouteStatus {
            service: service.into(),
            service_name: service.into(),
            stack: String::new(),
            ready: 1,
            error: String::new(),
            certificate: route.https.then(|| CertificateStatus {
                not_after: Some(Timestamp(2)),
                ..CertificateStatus::default()
            }),
            route,
        }
    }

    /// The problems, with `!` before those that are severe.
    fn found(
        routes: &[RouteStatus],
        state: &RoutingState,
        change: fn(&mut Routing<'_>),
    ) -> Vec<String> {
        let mut routing = Routing {
            routes,
            state,
            has_router: true,
            crosses_in_clear: false,
            now: Timestamp(1),
        };
        change(&mut routing);
        let text = |it: Problem| {
            format!(
                "{}{}",
                if it.severity == Severity::Error {
                    "!"
                } else {
                    ""
                },
                it.text
            )
        };
        routing.problems().into_iter().map(text).collect()
    }

    #[test]
    fn problems_about_the_swarm_need_routes_that_they_affect() {
        let state = RoutingState::default();
        let secure = [route("web", "https://a.example.com,port=80")];
        let plain = [route("web", "http://a.example.com,port=80")];
        assert!(found(&secure, &state, |_| {}).is_empty());
        assert!(found(&[], &state, |it| it.has_router = false).is_empty());
        assert!(found(&plain, &state, |it| it.has_router = false)[0].starts_with("!there are"));
        assert!(found(&plain, &state, |it| it.crosses_in_clear = true).is_empty());
        assert!(found(&secure, &state, |it| it.crosses_in_clear = true)[0].starts_with("HTTPS"));
    }

    #[test]
    fn a_name_has_one_problem_which_is_severe_without_a_valid_certificate() {
        let state = RoutingState::default();
        let mut routes =
            ["/x", "/y"].map(|path| route("web", &format!("https://a.test{path},port=80")));
        for it in &mut routes {
            it.certificate.as_mut().unwrap().problem = "no DNS".into();
        }
        assert_eq!(
            found(&routes, &state, |_| {}),
            ["the certificate of a.test has a problem (no DNS)"]
        );
        let status = routes[0].certificate.as_mut().unwrap();
        (status.source, status.ends_soon) = (CertificateSource::Acme, true);
        let urgent = found(&routes, &state, |_| {});
        assert_eq!(urgent, ["!the certificate of a.test expires soon (no DNS)"]);
        let expired = found(&routes, &state, |it| it.now = Timestamp(2));
        assert_eq!(expired, ["!a.test has no valid certificate (no DNS)"]);
    }

    #[test]
    fn services_without_tasks_are_listed_once() {
        let mut routes = vec![route("old", "http://old.test,redirect=http://a.test")];
        routes.extend(
            (0..2000).map(|n| route(&format!("s{}", n / 2), &format!("http://h{n}.test,port=80"))),
        );
        routes.iter_mut().for_each(|it| it.ready = 0);
        let found = found(&routes, &RoutingState::default(), |_| {});
        assert!(found[0].ends_with("s0 has no ready task"), "{found:?}");
        assert_eq!(found.len(), 1000);
    }

    #[test]
    fn an_address_needs_a_holder_except_in_a_clone() {
        let mut address = FloatingAddress::default();
        address.spec.address = "192.0.2.10/24".parse().unwrap();
        address.reason = "all are drained".into();
        let mut state = RoutingState {
            addresses: vec![address],
            ..RoutingState::default()
        };
        let unheld = "!no node holds the floating address 192.0.2.10/24 (all are drained)";
        assert_eq!(found(&[], &state, |_| {}), [unheld]);
        state.suspended = true;
        assert!(matches!(&found(&[], &state, |_| {})[..], [only] if only.contains("clone")));
        state.suspended = false;
        state.addresses[0].holder = Some("n".into());
        assert!(found(&[], &state, |_| {}).is_empty());
    }
}
