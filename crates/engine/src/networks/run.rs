//! A run of a container comes to its networks, and leaves them.

use super::{Driver, NetworkError, Place, invalid};
use crate::config::NetworkMode;
use crate::engine::Engine;
use crate::files::{self, HOST_GATEWAY, Surroundings};
use crate::record::{ContainerRecord, ContainerView, Phase};
use network::local::Request;
use sandbox::spec::{ContainerSpec, Network};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Containers that may lie between one and the owner of its network. Names can be changed so that they form a ring.
const LONGEST_CHAIN: usize = 16;

impl Engine {
    /// Gives the next run its namespace and its files. [`Engine::leave_networks`] follows, also when this fails.
    pub(crate) async fn join_networks(
        &self,
        record: &ContainerRecord,
        spec: &mut ContainerSpec,
    ) -> Result<(), NetworkError> {
        let config = &record.config;
        let names_host = config
            .extra_hosts
            .iter()
            .any(|line| line.starts_with(HOST_GATEWAY));
        match &config.network {
            NetworkMode::Container(other) => return self.share_network(other, spec),
            NetworkMode::Connected(_) => {}
            // The host's own files may have changed.
            NetworkMode::Host if spec.run > 1 => {}
            _ if names_host => {}
            _ => return Ok(()),
        }
        let mut around = Surroundings::of(config);
        if names_host {
            around.host_gateway = self.networks().host_gateway().await?;
        }
        if matches!(config.network, NetworkMode::Connected(_)) {
            let mut linked = self.linked(record)?;
            let needs_resolver = config.dns.nameservers.is_empty() && !around.has_nameserver();
            let place = self
                .take_place(
                    record,
                    Request {
                        needs_resolver,
                        ..record.network_request()
                    },
                )
                .await?;
            spec.network = Network::Joined(place.namespace.clone());
            let is_set = |new: &String| {
                spec.env
                    .iter()
                    .any(|own| own.split('=').next() == new.split('=').next())
            };
            linked.env.retain(|variable| !is_set(variable));
            spec.env.extend(linked.env);
            around.has_resolver = place.has_resolver();
            around.hosts = [linked.hosts, own_lines(record, &place)].concat();
            if spec.run > 1 {
                self.renew_links_to(record);
            }
        }
        let dir = self.0.paths.container(&record.id);
        files::renew(&dir, config, &record.process.hostname, &around).map_err(|error| {
            NetworkError::Failed(format!("cannot write its hosts and resolv.conf: {error}"))
        })
    }

    async fn take_place(
        &self,
        record: &ContainerRecord,
        request: Request,
    ) -> Result<Arc<Place>, NetworkError> {
        let mut networks = Vec::new();
        let place = async {
            for endpoint in &record.config.networking.endpoints {
                networks.push(self.joining(record, endpoint.clone()).await?);
            }
            self.networks().join(request, networks.clone()).await
        };
        let place = place.await;
        for joining in networks {
            if let Some(lease) = joining.lease {
                self.give_up_lease(&record.id, &lease.id).await;
            }
        }
        place
    }

    /// The namespace, the host name and the files of another container.
    fn share_network(&self, other: &str, spec: &mut ContainerSpec) -> Result<(), NetworkError> {
        let mut other = other.to_owned();
        for _ in 0..LONGEST_CHAIN {
            let ContainerView { record, state } = self.inspect(&other).map_err(|error| {
                NetworkError::Failed(format!("joining network namespace of container: {error}"))
            })?;
            if state.phase != Phase::Running {
                return Err(NetworkError::Conflict(format!(
                    "cannot join network namespace of a non running container: container {} is {}",
                    record.config.name,
                    state.name()
                )));
            }
            spec.network = match (&record.config.network, self.networks().place(&record.id)) {
                (NetworkMode::Container(next), _) => {
                    other.clone_from(next);
                    continue;
                }
                (NetworkMode::Host, _) => Network::Host,
                (NetworkMode::Joined { namespace, .. }, _) => Network::Joined(namespace.clone()),
                (_, Some(place)) => Network::Joined(place.namespace.clone()),
                (_, None) => Network::Joined(format!("/proc/{}/ns/net", state.pid).into()),
            };
            let dir = self.0.paths.container(&record.id);
            spec.hostname.clone_from(&record.process.hostname);
            spec.hostname_file = Some(dir.join("hostname"));
            spec.hosts_file = Some(dir.join("hosts"));
            spec.resolv_file = Some(dir.join("resolv.conf"));
            return Ok(());
        }
        invalid("too many containers join the network of one another: name the one that has it")
    }

    /// Its addresses, names and ports are free when this returns.
    pub(crate) async fn leave_networks(&self, container: &str) {
        let Some(place) = self.networks().leave(container).await else {
            return;
        };
        for endpoint in place.endpoints() {
            if endpoint.driver == Driver::Overlay {
                self.give_up_lease(container, &endpoint.network_id).await;
            }
        }
    }

    /// Takes away what an earlier daemon made for a start or a connection that it did not finish. The supervisor has `held`.
    pub(crate) async fn tidy_networks(&self, held: &BTreeSet<&str>) {
        for place in self.networks().places() {
            let id = &place.request.container;
            let Some(container) = self.0.get(id) else {
                if !held.contains(id.as_str()) {
                    self.leave_networks(id).await;
                }
                continue;
            };
            let _busy = container.busy.lock().await;
            if !held.contains(id.as_str()) && container.phase() != Phase::Running {
                self.leave_networks(id).await;
                continue;
            }
            let record = container.record();
            for endpoint in place.endpoints() {
                let mut wanted = record.config.networking.endpoints.iter();
                if !wanted.any(|wanted| place.on(&wanted.network) == Some(endpoint))
                    && let Err(error) = self.unplug(&record, &place, endpoint).await
                {
                    tracing::warn!(container = id, %error, "it stays on a network until it ends");
                }
            }
        }
    }
}

/// A container's lines about itself in its `/etc/hosts`.
pub(super) fn own_lines(record: &ContainerRecord, place: &Place) -> Vec<String> {
    let hostname = &record.process.hostname;
    let whole = match record.config.domain_name.as_str() {
        "" => hostname.clone(),
        domain => format!("{hostname}.{domain}"),
    };
    let names = match whole.split_once('.') {
        Some((first, _)) => format!("{whole} {first}"),
        None => whole,
    };
    let addresses = place.endpoints().flat_map(|endpoint| endpoint.ips());
    addresses
        .map(|address| format!("{address}\t{names}"))
        .collect()
}
