//! Where the certificate of each host name comes from.

use model::Cluster;
use model::route::{RouteSecret, is_public};
use std::collections::BTreeMap;
use store::Store;

/// The issuer in force for a host name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source<'a> {
    /// A route of the host names this secret.
    Secret(&'a RouteSecret),
    /// The swarm's CA for routes.
    Internal(WhyInternal),
    /// The ACME server with this directory.
    Acme(&'a str),
}

/// Why the swarm's CA for routes signs a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhyInternal {
    /// A route has `issuer=internal`, or the name is not public.
    Intended,
    /// The name is a public wildcard, which HTTP-01 cannot validate, in no provider's zone.
    Wildcard,
    /// The name is public, and ACME is off.
    AcmeOff,
}

/// The source for each host name that has a route with HTTPS. A secret or `issuer=internal` on one of its routes
/// applies to all, because the certificate is chosen before the path is known.
pub fn sources(view: &Store) -> BTreeMap<&str, Source<'_>> {
    let mut sources = BTreeMap::new();
    let Some(cluster) = view.cluster() else {
        return sources;
    };
    let routes = (view.routed_services()).flat_map(|service| service.certified_routes());
    for route in routes.filter(|route| route.https) {
        let host = route.host.as_str();
        let source = (sources.entry(host)).or_insert_with(|| by_name(cluster, host));
        match (&route.cert, &*source) {
            (_, Source::Secret(_)) => {}
            (Some(secret), _) => *source = Source::Secret(secret),
            (None, _) if route.internal => *source = Source::Internal(WhyInternal::Intended),
            (None, _) => {}
        }
    }
    sources
}

/// The directory of the ACME server in force; empty while ACME is off.
pub(super) fn directory(view: &Store) -> &str {
    let directory = view.cluster().and_then(|it| it.spec.routing.acme());
    directory.unwrap_or_default()
}

fn by_name<'a>(cluster: &'a Cluster, host: &str) -> Source<'a> {
    let settings = &cluster.spec.routing;
    let parent = host.strip_prefix("*.");
    let public = is_public(parent.unwrap_or(host));
    // A private CA may certify names that are not public.
    let is_custom = !settings.acme_directory.is_empty();
    let can_validate = parent.is_none() || cluster.routing.dns_provider(host).is_some();
    match settings.acme() {
        Some(directory) if can_validate && (public || is_custom) => Source::Acme(directory),
        _ if !public => Source::Internal(WhyInternal::Intended),
        _ if !can_validate => Source::Internal(WhyInternal::Wildcard),
        _ => Source::Internal(WhyInternal::AcmeOff),
    }
}

/// Why nothing is requested from an ACME server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pause {
    /// The swarm is a clone.
    Suspended,
    /// The swarm was restored, and waits for its nodes.
    Recovering,
}

impl Pause {
    /// What users are told.
    pub fn reason(self) -> &'static str {
        match self {
            Pause::Suspended => {
                "this swarm is a clone, and orders no certificate until you run `starling route resume`"
            }
            Pause::Recovering => {
                "no certificate is ordered while the restored swarm waits for its nodes"
            }
        }
    }
}

/// Why nothing is ordered now, if so.
pub fn pause(view: &Store) -> Option<Pause> {
    match view.cluster()?.routing.suspended {
        true => Some(Pause::Suspended),
        false => crate::recovery::wait_until(view).map(|_| Pause::Recovering),
    }
}
