//! `--https`: a route that the file does not have.

use std::collections::BTreeSet;

use api_types::routing::ROUTE_LABEL;
use api_types::service::{Service, ServiceSpec};

use super::{Decision, Facts, invalid, key_of};
use crate::stack::{Stack, full_name};
use crate::{Error, Project, routes};

/// The label in which a service remembers its names, as `HOST:PORT,HOST:PORT`.
const REMEMBERED: &str = "starling.stack.https";
/// The ports of the routers.
const ROUTER_PORTS: [u32; 2] = [80, 443];
/// The port of plain HTTP, which is chosen among several.
const HTTP: u32 = 80;

/// One `--https SERVICE=HOST[:PORT]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Https {
    /// The service's key in the file.
    service: String,
    /// Empty removes the service's names.
    host: String,
    /// The port of its containers.
    port: Option<u32>,
}

impl Https {
    /// Parses the flag's value.
    ///
    /// # Errors
    /// Fails with an example.
    pub fn parse(text: &str) -> Result<Https, String> {
        let example = "write SERVICE=NAME or SERVICE=NAME:PORT, such as web=shop.example.com:8000";
        let (service, name) = text.split_once('=').ok_or(example)?;
        let name = name
            .strip_prefix("https://")
            .unwrap_or(name)
            .trim_end_matches('/');
        let (host, port) = match name.split_once(':') {
            Some((host, port)) => (
                host,
                Some(port.parse::<std::num::NonZeroU16>().or(Err(example))?),
            ),
            None => (name, None),
        };
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-.*".contains(it);
        if service.is_empty() || !host.chars().all(is_plain) {
            return Err(example.into());
        }
        Ok(Https {
            service: service.into(),
            host: host.to_ascii_lowercase(),
            port: port.map(|it| it.get().into()),
        })
    }

    /// Whether the port must be found out.
    pub fn lacks_port(&self) -> bool {
        self.port.is_none()
    }
}

/// Adds the remembered names of the services that no flag names, unless a flag gives them to another service.
pub(super) fn complete(
    mut flags: Vec<Https>,
    project: &Project,
    deployed: &[Service],
) -> Result<Vec<Https>, Error> {
    if let Some(Https { service, .. }) = flags
        .iter()
        .find(|it| !project.services.contains_key(&it.service))
    {
        let hint = crate::problem::suggestion(service, project.services.keys().map(String::as_str));
        return invalid(format!(
            "--https: the files have no service {service}{hint}"
        ));
    }
    let mut remembered = Vec::new();
    for key in project.services.keys() {
        let name = full_name(project, key);
        let labels = deployed.iter().filter(|it| it.spec.name == name);
        let texts = labels.filter_map(|it| it.spec.labels.get(REMEMBERED));
        let names = texts.flat_map(|it| it.split(','));
        remembered.extend(names.filter_map(|it| Https::parse(&format!("{key}={it}")).ok()));
    }
    remembered.retain(|old| {
        flags
            .iter()
            .all(|it| it.service != old.service && it.host != old.host)
    });
    flags.retain(|it| !it.host.is_empty());
    flags.extend(remembered);
    Ok(flags)
}

/// Gives the services their routes.
///
/// # Errors
/// Fails if a port is in doubt, or another service publishes a port of the routers.
pub fn route(
    stack: &mut Stack,
    project: &Project,
    names: &[Https],
    facts: &Facts,
) -> Result<Vec<Decision>, Error> {
    let mut rows = Vec::new();
    for spec in stack.services.iter_mut().filter(|_| !names.is_empty()) {
        let key = key_of(project, spec);
        let own = Vec::from_iter(names.iter().filter(|it| it.service == key));
        let mut remembered = Vec::new();
        for (index, Https { host, port, .. }) in own.iter().enumerate() {
            let port = port.map_or_else(|| only_port(spec, key, host, facts), Ok)?;
            remembered.push(format!("{host}:{port}"));
            let label = format!("https://{host},port={port}");
            let is_in_file = routes::of(&spec.labels).any(|(_, text)| routes::key(text) == *host);
            rows.push(Decision {
                source: host.clone(),
                services: [key.to_owned()].into(),
                kind: "route",
                detail: match is_in_file {
                    true => "the route of the file".into(),
                    false => format!("HTTPS to port {port}"),
                },
                name: label.clone(),
                ..Decision::default()
            });
            if !is_in_file {
                spec.labels
                    .insert(format!("{ROUTE_LABEL}.https-{}", index + 1), label);
            }
        }
        let ports = &mut spec.endpoint_spec.get_or_insert_default().ports;
        let taken = ports.extract_if(.., |it| {
            it.protocol == "tcp" && ROUTER_PORTS.contains(&it.published_port)
        });
        for port in taken.map(|it| it.published_port) {
            match rows.last_mut().filter(|_| !own.is_empty()) {
                Some(row) => row.detail += &format!(", instead of publishing {port}"),
                None => {
                    return invalid(format!(
                        "services.{key}.ports: it publishes {port}, which --https needs on every host. If it is the application's own proxy, leave out --https, or remove the name with `--https {}=`",
                        names[0].service
                    ));
                }
            }
        }
        if !own.is_empty() {
            spec.labels.insert(REMEMBERED.into(), remembered.join(","));
        }
    }
    Ok(rows)
}

/// The port that the service publishes, or else that its image exposes.
fn only_port(spec: &ServiceSpec, key: &str, host: &str, facts: &Facts) -> Result<u32, Error> {
    let published = spec.endpoint_spec.iter().flat_map(|it| &it.ports);
    let published = Vec::from_iter(published.filter(|it| it.protocol == "tcp"));
    let as_http = published.iter().find(|it| it.published_port == HTTP);
    let mut ports = BTreeSet::from_iter(as_http.map(|it| it.target_port));
    if ports.is_empty() {
        ports.extend(published.iter().map(|it| it.target_port));
    }
    if ports.is_empty() {
        let exposed = facts
            .images
            .get(&spec.name)
            .into_iter()
            .flat_map(|it| &it.ports);
        ports.extend(exposed.filter_map(|it| it.trim_end_matches("/tcp").parse::<u32>().ok()));
    }
    match Vec::from_iter(ports)[..] {
        [port] => Ok(port),
        ref all if all.contains(&HTTP) => Ok(HTTP),
        _ => invalid(format!(
            "--https: the port on which {key} serves HTTP is unknown: write `--https {key}={host}:PORT`"
        )),
    }
}
