//! Connects each run of a container to its networks, and disconnects it afterwards.

use super::{Driver, NetworkError, NetworkSandbox, invalid};
use crate::config::NetworkMode;
use crate::engine::Engine;
use crate::files::{self, HOST_GATEWAY, NetworkFileInputs};
use crate::record::{ContainerRecord, ContainerView, Phase};
use network::local::Request;
use sandbox::spec::{ContainerSpec, Network};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum length of a chain of containers that share a network namespace. Renames can turn a chain into a cycle.
const LONGEST_CHAIN: usize = 16;

impl Engine {
    /// Sets up the next run's namespace and files. Call [`Engine::leave_networks`] afterwards, even if this fails.
    pub(crate) async fn join_networks(
        &self,
        record: &ContainerRecord,
        spec: &mut ContainerSpec,
    ) -> Result<(), NetworkError> {
        let _timer = metrics::RECORDED.network_actions.time("allocate");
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
        let mut around = NetworkFileInputs::of(config);
        if names_host {
            around.host_gateway = self.networks().host_gateway().await?;
        }
        if matches!(config.network, NetworkMode::Connected(_)) {
            let mut linked = self.linked(record)?;
            let needs_resolver = config.dns.nameservers.is_empty() && !around.has_nameserver();
            let place = self
                .join_sandbox(
                    record,
                    Request {
                        needs_resolver,
                        ..record.network_request()
                    },
                )
                .await?;
            spec.network = Network::Joined(place.namespace.clone());
            let own = BTreeSet::from_iter(spec.env.iter().map(|it| it.split('=').next()));
            linked.env.retain(|it| !own.contains(&it.split('=').next()));
            spec.env.extend(linked.env);
            around.has_resolver = place.has_resolver();
            around.hosts = [linked.hosts, own_lines(record, &place)].concat();
            if spec.run > 1 {
                self.renew_links_to(record);
            }
        }
        let dir = self.0.paths.container(&record.id);
        files::renew(&dir, config, &record.process.hostname, &around).map_err(|error| {
            NetworkError::Failed(format!(
                "cannot write the container's hosts and resolv.conf: {error}"
            ))
        })
    }

    async fn join_sandbox(
        &self,
        record: &ContainerRecord,
        request: Request,
    ) -> Result<Arc<NetworkSandbox>, NetworkError> {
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
                self.release_lease(&record.id, &lease.id).await;
            }
        }
        place
    }

    /// Makes `spec` share another container's network namespace, host name and network files.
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
        invalid(
            "the chain of containers sharing a network namespace is too long: name the container that owns it",
        )
    }

    /// Disconnects a container. Its addresses, names and ports are free on return.
    pub(crate) async fn leave_networks(&self, container: &str) {
        let _timer = metrics::RECORDED.network_actions.time("release");
        let Some(place) = self.networks().leave(container).await else {
            return;
        };
        for endpoint in place.endpoints() {
            if endpoint.driver == Driver::Overlay {
                self.release_lease(container, &endpoint.network_id).await;
            }
        }
    }

    /// Cleans up after starts and connections that an earlier daemon did not finish. `held` lists the supervisor's
    /// containers.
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
                    && let Err(error) = self.disconnect_endpoint(&record, &place, endpoint).await
                {
                    tracing::warn!(container = id, %error, "the container stays connected to a network until it exits");
                }
            }
        }
    }
}

/// A container's lines about itself in its `/etc/hosts`.
pub(super) fn own_lines(record: &ContainerRecord, place: &NetworkSandbox) -> Vec<String> {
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
