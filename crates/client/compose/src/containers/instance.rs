//! The request for one container: a replica, a one-off container, or a `pre_start` container.

use std::collections::BTreeMap;

use api_types::container::{Config, CreateRequest, HostConfig, MountPoint, StrSlice};
use api_types::image::Image;
use api_types::mount::Mount;
use api_types::network::EndpointSettings;

use super::{Template, given, labels, list, variables};
use crate::{Error, InitContainer, Project, Service, Texts};

/// The number of hexadecimal digits in the name that the daemon gives an anonymous volume.
const ANONYMOUS_DIGITS: usize = 64;

/// A container of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its id.
    pub id: String,
    /// Its name.
    pub name: String,
}

/// Containers by service, lowest number first.
pub type Peers = BTreeMap<String, Vec<Peer>>;

/// The name of a replica's container.
pub fn container_name(project: &Project, template: &Template, number: u64) -> String {
    given(template.service.container_name.clone())
        .unwrap_or_else(|| format!("{}-{}-{number}", project.name, template.name))
}

/// Whether a service's request names containers of other services, which must exist first.
pub fn needs_peers(service: &Service) -> bool {
    !service.links.is_empty() || shared(service).next().is_some()
}

/// The services whose namespaces or volumes `service` shares.
pub(super) fn shared(service: &Service) -> impl Iterator<Item = &str> {
    let volumes = service
        .volumes_from
        .iter()
        .filter(|it| !it.starts_with("container:"));
    namespaces(service).chain(volumes.filter_map(|it| it.split(':').next()))
}

/// The services whose namespaces `service` shares.
pub fn namespaces(service: &Service) -> impl Iterator<Item = &str> {
    let modes = [
        &service.network_mode,
        &service.ipc,
        &service.pid,
        &service.uts,
    ];
    modes
        .into_iter()
        .filter_map(|mode| mode.strip_prefix("service:"))
}

impl Template {
    /// The request for one of the service's replicas.
    pub fn replica(&self, number: u64, peers: &Peers) -> Result<CreateRequest, Error> {
        let own = [
            (labels::ONE_OFF, "False"),
            (labels::NUMBER, &number.to_string()),
        ];
        self.instance(own, true, peers)
    }

    /// The request for a `run` container. It receives the service's traffic only with `aliases`.
    pub fn one_off(
        &self,
        slug: &str,
        aliases: bool,
        peers: &Peers,
    ) -> Result<CreateRequest, Error> {
        let mut request = self.instance(
            [(labels::ONE_OFF, "True"), (labels::SLUG, slug)],
            aliases,
            peers,
        )?;
        request.host_config.restart_policy = Default::default();
        Ok(request)
    }

    fn instance(
        &self,
        own: [(&str, &str); 2],
        aliases: bool,
        peers: &Peers,
    ) -> Result<CreateRequest, Error> {
        let mut request = self.request.clone();
        let (host, labels) = (&mut request.host_config, &mut request.config.labels);
        let first = |other: &str| first(&self.name, other, peers);
        labels.extend(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let shares = shared(&self.service)
            .map(first)
            .collect::<Result<Vec<_>, _>>()?;
        labels.extend(given(shares.join(",")).map(|ids| (labels::SHARES.to_owned(), ids)));
        for mode in [
            &mut host.network_mode,
            &mut host.ipc_mode,
            &mut host.pid_mode,
            &mut host.uts_mode,
        ] {
            if let Some(other) = mode.strip_prefix("service:") {
                *mode = format!("container:{}", first(other)?);
            }
        }
        for entry in &self.service.volumes_from {
            host.volumes_from
                .get_or_insert_default()
                .push(match entry.split_once(':') {
                    Some(("container", rest)) => rest.to_owned(),
                    Some((other, mode)) => format!("{}:{mode}", first(other)?),
                    None => first(entry)?.to_owned(),
                });
        }
        let links = list(self.links(peers));
        let endpoints = &mut request.networking_config.endpoints_config;
        for endpoint in endpoints.values_mut() {
            endpoint.links.clone_from(&links);
            match aliases {
                true => endpoint
                    .aliases
                    .get_or_insert_default()
                    .insert(0, self.name.clone()),
                false => endpoint.aliases = None,
            }
        }
        if endpoints.is_empty() {
            host.links = links;
        }
        Ok(request)
    }

    fn links(&self, peers: &Peers) -> Vec<String> {
        let mut links = Vec::new();
        for link in &self.service.links {
            let (other, alias) = link.split_once(':').unwrap_or((link, link));
            let peer = peers.get(other).and_then(|all| all.first());
            links.extend(peer.map(|peer| format!("{}:{alias}", peer.name)));
        }
        for link in &self.service.external_links {
            let (other, alias) = link.split_once(':').unwrap_or((link, link));
            links.push(format!("{other}:{alias}"));
        }
        links
    }
}

fn first<'a>(service: &str, other: &str, peers: &'a Peers) -> Result<&'a str, Error> {
    let peer = peers.get(other).and_then(|all| all.first());
    let missing = || {
        Error::new(format!(
            "service {service} shares with {other}, which has no container: start that service first"
        ))
    };
    peer.map(|peer| peer.id.as_str()).ok_or_else(missing)
}

impl InitContainer {
    /// The request for this container. It shares the volumes of `container`, and joins the service's networks without
    /// the service's aliases and addresses.
    pub fn request(
        &self,
        project: &Project,
        name: &str,
        container: &str,
        peers: &Peers,
    ) -> Result<CreateRequest, Error> {
        let InitContainer {
            image,
            command,
            user,
            privileged,
            working_dir,
            environment,
            per_replica: _,
        } = self.clone();
        let service = project.service(name)?;
        let mut all = service.environment.clone();
        all.extend(environment);
        let networks = service
            .networks
            .keys()
            .map(|key| super::networks::name(project, key));
        let network_mode = match service.network_mode.strip_prefix("service:") {
            Some(other) => format!("container:{}", first(name, other, peers)?),
            None => networks
                .clone()
                .next()
                .unwrap_or_else(|| service.network_mode.clone()),
        };
        let mut request = CreateRequest {
            config: Config {
                image: given(image).unwrap_or_else(|| project.image_of(name)),
                cmd: list(command).map(StrSlice),
                env: list(variables(&all)),
                labels: labels::with(
                    project,
                    &Texts::new(),
                    &[(labels::SERVICE, name), (labels::HOOK, "pre_start")],
                ),
                user,
                working_dir,
                ..Config::default()
            },
            host_config: HostConfig {
                privileged,
                network_mode,
                volumes_from: Some(vec![container.to_owned()]),
                ..HostConfig::default()
            },
            ..CreateRequest::default()
        };
        request.networking_config.endpoints_config = networks
            .map(|name| (name, EndpointSettings::default()))
            .collect();
        Ok(request)
    }
}

/// Gives a new container the anonymous volumes of its predecessor, wherever the file or the image declares one.
pub fn inherit_volumes(request: &mut CreateRequest, image: Option<&Image>, old: &[MountPoint]) {
    let is_anonymous = |name: &str| {
        name.len() == ANONYMOUS_DIGITS && name.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    let (host, mut names) = (&mut request.host_config, Vec::new());
    for point in old
        .iter()
        .filter(|it| it.kind == "volume" && is_anonymous(&it.name))
    {
        let is_there =
            |path: &String| path.trim_end_matches('/') == point.destination.trim_end_matches('/');
        let mut of_image = image
            .iter()
            .flat_map(|it| &it.config)
            .flat_map(|it| it.volumes.keys());
        match host.mounts.iter_mut().find(|mount| is_there(&mount.target)) {
            Some(mount) if mount.kind == "volume" && mount.source.is_empty() => {
                mount.source.clone_from(&point.name)
            }
            None if of_image.any(is_there) && !host.tmpfs.keys().any(is_there) => {
                host.mounts.push(Mount {
                    kind: point.kind.clone(),
                    source: point.name.clone(),
                    target: point.destination.clone(),
                    read_only: !point.rw,
                    ..Mount::default()
                })
            }
            _ => continue,
        }
        names.push(point.name.as_str());
    }
    let label = given(names.join(",")).map(|names| (labels::INHERITED.to_owned(), names));
    request.config.labels.extend(label);
}
