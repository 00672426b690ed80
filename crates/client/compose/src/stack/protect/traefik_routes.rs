//! `--traefik-routes`: routes in place of a Traefik that reads the labels of containers.

use std::collections::{BTreeMap, BTreeSet};

use api_types::network::Network;
use api_types::routing::{ROUTE_LABEL, route_name};
use api_types::service::ServiceSpec;
use notation::text::{hex, printable};
use sha2::{Digest, Sha256};
use traefik::Translation;

use super::{Decision, Facts, is_job, key_of};
use crate::stack::{NAMESPACE, Stack, is_predefined};
use crate::{Project, Texts, Warning, routes};

/// The beginning of the names of the routes that the option adds.
const NAME: &str = "traefik-";
/// The bytes of the digest in the name of a secret for `basicAuth`, which leave room for the middleware's name.
const SUFFIX_BYTES: usize = 6;

/// The labels of a service's containers, with its own.
pub(super) fn labels(service: &crate::Service) -> Texts {
    let mut all = service.labels.clone();
    all.extend(service.deploy.labels.clone());
    all
}

/// Gives the stack its own network in place of each external one that only led to Traefik, and that the swarm lacks.
pub fn replace_traefik_networks(project: &mut Project, existing: &[Network]) -> Vec<Warning> {
    let mut keys = BTreeSet::new();
    for service in project.services.values() {
        let labels = labels(service);
        let Some(named) = traefik::network(&labels) else {
            continue;
        };
        let on = service.networks.keys();
        let on = on.filter_map(|key| project.networks.get_key_value(key));
        let mut external = Vec::from_iter(on.filter(|it| it.1.external));
        external.retain(|it| named.is_empty() || it.1.name == named);
        // Of several, any may lead to a database.
        if let [(key, _)] = external[..] {
            keys.insert(key.clone());
        }
    }
    let mut warnings = Vec::new();
    for (key, network) in project.networks.iter_mut().filter(|it| keys.contains(it.0)) {
        let is_it = |it: &Network| it.name == network.name && it.scope == "swarm";
        if existing.iter().any(is_it) || is_predefined(&network.name) {
            continue;
        }
        let own = format!("{}_{key}", project.name);
        warnings.push(Warning {
            about: format!("networks.{key}"),
            message: format!(
                "the swarm has no network {}, and routes need none, so the services get {own}, which no other stack is on",
                network.name
            ),
        });
        (network.name, network.external) = (own, false);
    }
    warnings
}

/// The routes that the option has given a service, by their labels.
pub(super) fn added(spec: &ServiceSpec) -> impl Iterator<Item = (&String, &String)> {
    routes::of(&spec.labels).filter(|it| route_name(it.0).is_some_and(|it| it.starts_with(NAME)))
}

/// Traefik takes the lowest port of a container. While the image cannot be read or is yet to be built, a service keeps the port that it has.
fn default_port(service: &crate::Service, name: &str, facts: &Facts) -> Option<u16> {
    let declared = facts.images.get(name).map_or(&[][..], |it| &it.ports);
    let deployed = facts.deployed.iter().filter(|it| it.spec.name == name);
    let fields = deployed.flat_map(|it| added(&it.spec).flat_map(|it| routes::fields(it.1)));
    let ports = fields.filter_map(|it| routes::option(it, "port")?.parse().ok());
    let earlier = BTreeSet::from_iter(ports);
    let exposed = declared.iter().chain(&service.expose).filter_map(|it| {
        let (ports, protocol) = it.split_once('/').unwrap_or((it, "tcp"));
        if protocol != "tcp" {
            return None;
        }
        ports.split('-').next()?.parse().ok()
    });
    let published = service.ports.iter().filter(|it| it.protocol == "tcp");
    let lowest = exposed.chain(published.map(|it| it.target)).min();
    // Of several, one may be meant only for the clients that another route admits.
    let only = match earlier.len() {
        1 => earlier.first().copied(),
        _ => None,
    };
    match facts.images.contains_key(name) || earlier.is_empty() {
        true => lowest.or(only),
        false => only,
    }
}

/// The translations, by the services' names. Other stacks have no say: their labels could open a service of this one.
pub(super) fn translate(
    stack: &Stack,
    project: &Project,
    facts: &Facts,
) -> BTreeMap<String, Translation> {
    let all = Vec::from_iter(stack.services.iter().map(|spec| {
        let key = key_of(project, spec);
        let (service, stack) = (&project.services[key], &stack.name);
        let mut labels = labels(service);
        // A written route replaces only the translation of its own URL.
        labels.retain(|key, _| route_name(key).is_none());
        labels.insert(NAMESPACE.into(), stack.clone());
        if let Some(port) = default_port(service, &spec.name, facts) {
            traefik::add_port(&mut labels, &format!("{key}-{stack}"), port);
        }
        (spec, labels)
    }));
    let services = Vec::from_iter(all.iter().map(|(spec, labels)| {
        let networks = spec.task_template.networks.iter();
        traefik::Service {
            name: &spec.name,
            labels,
            aliases: networks.flat_map(|it| &it.aliases).collect(),
        }
    }));
    // With another stack, or other users, the routes need another secret. Otherwise they would admit the old one's.
    let settings = all.iter().flat_map(|it| &it.1);
    let users =
        BTreeSet::from_iter(settings.filter(|it| it.0.to_lowercase().contains(".basicauth.users")));
    let users = users.iter().flat_map(|it| [it.0, it.1]).map(String::as_str);
    let text = Vec::from_iter(users.chain([stack.name.as_str()])).join("\n");
    let suffix = format!("-{}", hex(&Sha256::digest(text)[..SUFFIX_BYTES]));
    let translated = traefik::translate_with_suffix(&services, &suffix).into_iter();
    translated.map(|it| (it.0.to_owned(), it.1)).collect()
}

/// Adds the routes that admit nobody whom the labels keep out, and names the rest.
pub(super) fn add(
    stack: &mut Stack,
    project: &Project,
    facts: &Facts,
    warnings: &mut Vec<Warning>,
) -> Vec<Decision> {
    let (mut translations, mut rows) = (translate(stack, project, facts), Vec::new());
    let written = stack.services.iter().flat_map(|it| routes::of(&it.labels));
    let written = BTreeSet::from_iter(written.map(|it| routes::key(it.1)));
    for spec in &mut stack.services {
        let Some(mut found) = translations.remove(&spec.name) else {
            continue;
        };
        found
            .routes
            .retain(|it| !written.contains(&routes::key(&it.1)));
        found
            .withheld
            .retain(|it| !written.contains(&routes::key(it)));
        let key = key_of(project, spec);
        let mut warn = |message: String| {
            let (about, message) = (format!("services.{key}.labels"), printable(&message));
            warnings.push(Warning { about, message });
        };
        if is_job(spec) || is_on_host_network(spec) {
            warn("no route: jobs and services on the host's network cannot have one".into());
            continue;
        }
        for (at, (_, text)) in found.routes.into_iter().enumerate() {
            rows.push(Decision {
                source: routes::key(&text),
                services: [key.to_owned()].into(),
                kind: "route",
                detail: format!("route {}", printable(&text)),
                name: text.clone(),
                ..Decision::default()
            });
            (spec.labels).insert(format!("{ROUTE_LABEL}.{NAME}{}", at + 1), text);
        }
        for url in &found.withheld {
            warn(format!(
                "{url} gets no route, because that could admit more than Traefik does: write its route below deploy.labels"
            ));
        }
        for what in &found.missing {
            warn(format!("not translated: {what}"));
        }
        let mut deployed = facts.deployed.iter().map(|it| &it.spec);
        if !deployed.any(|it| it.name == spec.name && added(it).eq(added(spec))) {
            found.steps.into_iter().for_each(warn);
        }
    }
    let mut earlier = facts.deployed.iter().flat_map(|it| added(&it.spec));
    if !rows.is_empty() && earlier.next().is_none() {
        warnings.push(Warning {
            about: format!("stack {}", stack.name),
            message: "its routes come only from its own labels: check that Traefik's own configuration has not restricted who reaches it".into(),
        });
    }
    rows
}

pub(super) fn is_on_host_network(spec: &ServiceSpec) -> bool {
    (spec.task_template.networks.iter()).any(|it| it.target == "host")
}

/// Names the option for the routers in containers' labels. Traefik's provider for swarms reads only those of services.
pub(super) fn hints(stack: &Stack, project: &Project) -> Vec<Warning> {
    let unrouted = stack.services.iter();
    let unrouted = unrouted.filter(|it| routes::of(&it.labels).next().is_none());
    let keys = unrouted.map(|it| key_of(project, it));
    let labelled = keys.filter(|key| traefik::has_router(&project.services[*key].labels));
    Vec::from_iter(labelled.map(|key| Warning {
        about: format!("services.{key}.labels"),
        message: "a Traefik that reads containers finds it only on its own host: `--traefik-routes` serves it by routes instead, without Traefik or its network".into(),
    }))
}
