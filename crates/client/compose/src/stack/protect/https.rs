//! `--https`: a route that the file does not have, and the ports that routes take the place of.

use std::collections::BTreeSet;
use std::net::IpAddr;

use api_types::routing::ROUTE_LABEL;
use api_types::service::{PortConfig, ServiceSpec};
use notation::stack_options::{HTTPS_LABEL, TRAEFIK_ROUTES_LABEL};

use super::traefik_routes::{self, is_on_host_network};
use super::{Decision, Facts, Options, invalid, key_of};
use crate::stack::{Stack, full_name};
use crate::{Error, Project, Warning, routes};

/// The ports of the routers.
const ROUTER_PORTS: [u32; 2] = [80, 443];
/// The port of plain HTTP, which is chosen among several.
const HTTP: u32 = 80;

/// One `--https SERVICE=HOST[:PORT][/PATH]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Https {
    /// The service's key in the file.
    service: String,
    /// Empty removes the service's names.
    host: String,
    /// The port of its containers.
    port: Option<u32>,
    /// Empty for the whole host, or else without a final slash.
    path: String,
}

impl Https {
    /// Parses the flag's value.
    ///
    /// # Errors
    /// Fails with an example.
    pub fn parse(text: &str) -> Result<Https, String> {
        let example = "write SERVICE=NAME[:PORT][/PATH], such as web=shop.example.com:8000 or api=shop.example.com/api";
        let (service, name) = text.split_once('=').ok_or(example)?;
        let name = name
            .strip_prefix("https://")
            .unwrap_or(name)
            .trim_end_matches('/');
        let (name, path) = name.split_at(name.find('/').unwrap_or(name.len()));
        let (host, port) = match name.split_once(':') {
            Some((host, port)) => (
                host,
                Some(port.parse::<std::num::NonZeroU16>().or(Err(example))?),
            ),
            None => (name, None),
        };
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-.*".contains(it);
        let is_segment = |it: &str| {
            let is_plain = |it: char| it.is_ascii_alphanumeric() || "-._~@".contains(it);
            !host.is_empty() && !matches!(it, "" | "." | "..") && it.chars().all(is_plain)
        };
        let has_plain_path = path.split('/').skip(1).all(is_segment);
        if service.is_empty() || !host.chars().all(is_plain) || !has_plain_path {
            return Err(example.into());
        }
        Ok(Https {
            service: service.into(),
            host: host.to_ascii_lowercase(),
            port: port.map(|it| it.get().into()),
            path: path.into(),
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
    kept: &crate::Texts,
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
        let texts = kept.get(&full_name(project, key)).into_iter();
        let names = texts.flat_map(|it| it.split(','));
        remembered.extend(names.filter_map(|it| Https::parse(&format!("{key}={it}")).ok()));
    }
    remembered.retain(|old| {
        flags
            .iter()
            .all(|it| it.service != old.service && (&it.host, &it.path) != (&old.host, &old.path))
    });
    flags.retain(|it| !it.host.is_empty());
    flags.extend(remembered);
    Ok(flags)
}

/// Gives the services the routes of `--traefik-routes` and `--https`, and names those options where they would help.
///
/// # Errors
/// Fails if a port is in doubt, or another service publishes a port of the routers.
pub fn route(
    stack: &mut Stack,
    project: &Project,
    options: &Options,
    facts: &Facts,
    warnings: &mut Vec<Warning>,
) -> Result<Vec<Decision>, Error> {
    let mut rows = match options.traefik_routes {
        Some(true) => traefik_routes::add(stack, project, facts, warnings),
        _ => Vec::new(),
    };
    let (names, has_translated) = (&options.https, !rows.is_empty());
    // Such a service may reach the others through 127.0.0.1.
    let uses_loopback = stack.services.iter().any(is_on_host_network);
    for spec in &mut stack.services {
        let (key, first) = (key_of(project, spec), rows.len());
        let own = Vec::from_iter(names.iter().filter(|it| it.service == key));
        let (mut remembered, mut routed) = (Vec::new(), Vec::new());
        for (
            index,
            Https {
                host, port, path, ..
            },
        ) in own.iter().enumerate()
        {
            let port = port.map_or_else(|| only_port(spec, key, (host, path), facts), Ok)?;
            remembered.push(format!("{host}:{port}{path}"));
            routed.push(port);
            let source = format!("{host}{path}");
            let label = format!("https://{source},port={port}");
            let is_in_file = routes::of(&spec.labels).any(|(_, text)| routes::key(text) == source);
            rows.push(Decision {
                source,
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
        // Something on its host may use a port that a service has had beside its names.
        let deployed = facts.deployed.iter().map(|it| &it.spec);
        let named =
            deployed.filter(|it| it.name == spec.name && it.labels.contains_key(HTTPS_LABEL));
        let kept = Vec::from_iter(named.flat_map(published).map(|it| it.target_port));
        let ports = &mut spec.endpoint_spec.get_or_insert_default().ports;
        let is_replaced = |it: &mut PortConfig| match is_of_routers(it) {
            true => has_translated || !names.is_empty(),
            false => {
                is_local(it)
                    && !uses_loopback
                    && routed.contains(&it.target_port)
                    && !kept.contains(&it.target_port)
            }
        };
        for port in ports.extract_if(.., is_replaced) {
            let number = port.published_port;
            let at = routed.iter().rposition(|it| *it == port.target_port);
            let Some(at) = at.or(routed.len().checked_sub(1)) else {
                let (flag, way) = match names.first() {
                    Some(it) => (
                        "--https",
                        format!("remove the name with `--https {}=`", it.service),
                    ),
                    None => (
                        "--traefik-routes",
                        "remove that service from the files".into(),
                    ),
                };
                return invalid(format!(
                    "services.{key}.ports: it publishes {number}, which {flag} needs on every host. If it is the application's own proxy, leave out {flag}, or {way}"
                ));
            };
            rows[first + at].detail += &match is_of_routers(&port) {
                true => format!(", instead of publishing {number}"),
                false => format!(", instead of publishing {number} at {}", port.host_ip),
            };
        }
        for port in published(spec).filter(|it| !is_local(it)) {
            if let Some(at) = routed.iter().rposition(|it| *it == port.target_port)
                && port.published_port != 0
            {
                let number = port.published_port;
                rows[first + at].detail += &format!(", and {number} stays open without TLS");
            }
        }
        if !own.is_empty() {
            spec.labels.insert(HTTPS_LABEL.into(), remembered.join(","));
        }
        if let Some(value) = options.traefik_routes {
            (spec.labels).insert(TRAEFIK_ROUTES_LABEL.into(), value.to_string());
        }
    }
    let all = || stack.services.iter().flat_map(published);
    // The stack's own proxy runs beside the services.
    if options.traefik_routes.is_none() && !all().any(is_of_routers) {
        warnings.extend(traefik_routes::hints(stack, project));
    }
    if options.mode.is_some() && !uses_loopback && all().all(is_local) {
        warnings.extend(hints(stack, project, facts));
    }
    Ok(rows)
}

fn published(spec: &ServiceSpec) -> impl Iterator<Item = &PortConfig> {
    let ports = spec.endpoint_spec.iter().flat_map(|it| &it.ports);
    ports.filter(|it| it.protocol == "tcp")
}

/// The public ports of a service that lead to a port which `--https` serves.
pub(super) fn plain_ports(spec: &ServiceSpec) -> Vec<u32> {
    let names = spec.labels.get(HTTPS_LABEL).into_iter();
    let names = names.flat_map(|it| it.split(','));
    let routed =
        Vec::from_iter(names.filter_map(|it| Https::parse(&format!("service={it}")).ok()?.port));
    let open = published(spec).filter(|it| !is_local(it) && routed.contains(&it.target_port));
    open.map(|it| it.published_port)
        .filter(|it| *it != 0)
        .collect()
}

fn is_of_routers(port: &PortConfig) -> bool {
    port.protocol == "tcp" && ROUTER_PORTS.contains(&port.published_port)
}

fn is_local(port: &PortConfig) -> bool {
    port.protocol == "tcp"
        && port
            .host_ip
            .parse()
            .is_ok_and(|it: IpAddr| it.is_loopback())
}

/// Names `--https` for the ports of a stack that has all of them on 127.0.0.1. Once it has a route, those that remain
/// are probably meant to be private, so only a new service is told.
fn hints(stack: &Stack, project: &Project, facts: &Facts) -> Vec<Warning> {
    let has_route = |spec: &ServiceSpec| routes::of(&spec.labels).next().is_some();
    let is_served = stack.services.iter().any(has_route);
    let mut all = Vec::new();
    for spec in stack.services.iter().filter(|it| !has_route(it)) {
        if is_served && facts.deployed.iter().any(|it| it.spec.name == spec.name) {
            continue;
        }
        let key = key_of(project, spec);
        all.extend(published(spec).map(|port| Warning {
            about: format!("services.{key}.ports"),
            message: format!(
                "a proxy on one host loses port {} when the stack leaves that host: if it is for the public, replace it with `--https {key}=NAME:{}[/PATH]`",
                port.published_port, port.target_port
            ),
        }));
    }
    all
}

/// The port that the service publishes, or else that its image exposes.
fn only_port(
    spec: &ServiceSpec,
    key: &str,
    (host, path): (&str, &str),
    facts: &Facts,
) -> Result<u32, Error> {
    let published = Vec::from_iter(published(spec));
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
            "--https: the port on which {key} serves HTTP is unknown: write `--https {key}={host}:PORT{path}`"
        )),
    }
}
