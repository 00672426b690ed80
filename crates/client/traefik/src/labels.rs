//! Groups labels into Traefik's routers, services and middlewares.

use crate::{Service, Translation};
use std::cell::Cell;
use std::collections::BTreeMap;

/// Values by the rest of their keys, in lower case.
pub(crate) type Settings<'a> = BTreeMap<String, &'a str>;
/// Settings by the name of what they define, and the index of the service that has the labels.
pub(crate) type Named<'a> = BTreeMap<(String, usize), Settings<'a>>;

/// What the labels of all services define.
#[derive(Default)]
pub(crate) struct Definitions<'a> {
    pub(crate) services: &'a [Service<'a>],
    pub(crate) routers: Named<'a>,
    /// Traefik calls them services.
    pub(crate) balancers: Named<'a>,
    pub(crate) middlewares: Named<'a>,
    /// The end of the names of the secrets for `basicAuth`.
    pub(crate) secret_suffix: &'a str,
    /// The bytes of settings that routes have read.
    read: Cell<usize>,
}

/// The labels that Traefik reads.
pub(crate) fn of(labels: &BTreeMap<String, String>) -> Settings<'_> {
    let labels = Settings::from_iter(labels.iter().filter_map(|(key, value)| {
        let key = key.to_ascii_lowercase();
        Some((key.strip_prefix("traefik.")?.into(), value.trim()))
    }));
    match labels.get("enable").is_none_or(|it| is_true(it)) {
        true => labels,
        false => Settings::new(),
    }
}

/// Whether the labels define a router for HTTP.
pub fn has_router(labels: &BTreeMap<String, String>) -> bool {
    of(labels).keys().any(|it| it.starts_with("http.routers."))
}

/// The network on which Traefik reaches a container with these labels. It is empty if they name none, and `None` if
/// Traefik does not read them.
pub fn network(labels: &BTreeMap<String, String>) -> Option<&str> {
    let settings = of(labels);
    let named = (settings.get("docker.network")).or(settings.get("swarm.network"));
    (!settings.is_empty()).then(|| named.copied().unwrap_or_default())
}

/// Adds what Traefik's provider for containers implies: `port` for each load balancer without one, and a load balancer
/// with this `name` if the labels define none.
pub fn add_port(labels: &mut BTreeMap<String, String>, name: &str, port: u16) {
    let settings = of(labels);
    let keys = settings.keys();
    let names = keys.filter_map(|it| it.strip_prefix("http.services.")?.split('.').next());
    let (mut names, name) = (Vec::from_iter(names), name.replace('.', "-"));
    if names.is_empty() && has_router(labels) {
        names.push(&name);
    }
    let keys = names.iter();
    let keys = keys.map(|it| format!("http.services.{it}.loadbalancer.server.port"));
    for key in Vec::from_iter(keys.filter(|it| !settings.contains_key(it))) {
        labels.insert(format!("traefik.{key}"), port.to_string());
    }
}

impl<'a> Definitions<'a> {
    /// Adds the labels that define nothing for HTTP to the translation of their service.
    pub(crate) fn read(services: &'a [Service<'a>], translations: &mut [Translation]) -> Self {
        let mut all = Definitions {
            services,
            ..Definitions::default()
        };
        for (owner, found) in translations.iter_mut().enumerate() {
            for (key, value) in of(services[owner].labels) {
                found.missing.extend(all.add(owner, &key, value).err());
            }
        }
        all
    }

    pub(crate) fn is_too_large(&self) -> bool {
        self.read.get() > crate::MAX_READ_BYTES
    }

    /// Counts these bytes as read.
    pub(crate) fn count(&self, bytes: usize) {
        self.read.set(self.read.get().saturating_add(bytes));
    }

    fn add(&mut self, owner: usize, key: &str, value: &'a str) -> Result<(), String> {
        let parts = Vec::from_iter(key.splitn(4, '.'));
        let (named, name, rest) = match parts[..] {
            ["http", "routers", name, rest] => (&mut self.routers, name, rest),
            ["http", "services", name, rest] => (&mut self.balancers, name, rest),
            ["http", "middlewares", name, rest] => (&mut self.middlewares, name, rest),
            // These only tell Traefik how to find the tasks.
            ["enable" | "constraint-label" | "tags"] | ["docker" | "swarm", _] => return Ok(()),
            [kind @ ("tcp" | "udp"), ..] => {
                return Err(format!(
                    "traefik.{kind}.*: routes carry only HTTP, so publish the port"
                ));
            }
            _ => {
                return Err(format!(
                    "traefik.{key}: it is unknown, or a label of Traefik 1"
                ));
            }
        };
        named
            .entry((name.into(), owner))
            .or_default()
            .insert(rest.into(), value);
        Ok(())
    }
}

/// Looks up a name such as `auth@swarm`, and returns the services that define it too.
pub(crate) fn find<'a>(
    all: &Definitions,
    named: &'a Named<'a>,
    reference: &str,
) -> Result<(Vec<usize>, &'a Settings<'a>), String> {
    ensure(!all.is_too_large(), "the labels are too large")?;
    let reference = reference.to_ascii_lowercase();
    let name = match reference.split_once('@') {
        None => &reference,
        Some((name, "docker" | "swarm")) => name,
        Some(_) => return Err("it is defined in Traefik, not in labels".into()),
    };
    let found = named.range((name.to_owned(), 0)..=(name.to_owned(), usize::MAX));
    let settings = found.clone().flat_map(|it| it.1);
    all.count(settings.map(|(key, value)| key.len() + value.len()).sum());
    let (_, first) = found
        .clone()
        .next()
        .ok_or("no service's labels define it")?;
    ensure(
        found.clone().all(|it| it.1 == first),
        "several services define it differently",
    )?;
    Ok((found.map(|((_, owner), _)| *owner).collect(), first))
}

pub(crate) fn is_true(value: &str) -> bool {
    matches!(value, "1" | "t" | "T" | "true" | "True" | "TRUE")
}

pub(crate) fn list(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|it| !it.is_empty())
}

pub(crate) fn get<'a>(settings: &Settings<'a>, key: &str) -> &'a str {
    settings.get(key).copied().unwrap_or_default()
}

pub(crate) fn ensure(holds: bool, why: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(why.into()) }
}
