//! Decides what a new stack still lacks. No I/O.

use api_types::network::Network;
use api_types::routing::Route;
use api_types::service::Service;
use api_types::stack::StackProtection;
use api_types::starling::VolumeClaim;
use api_types::task::Task;
use api_types::what_if::WhatIf;
use std::collections::BTreeSet;

/// The ways in which visitors reach a service.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Ports {
    /// The ports of its containers that are published, or that a route leads to.
    pub(super) tcp: BTreeSet<u32>,
    /// Whether it publishes one that cannot be probed, such as for UDP.
    pub(super) has_other: bool,
    /// Whether one is published in host mode.
    has_host_mode: bool,
    /// Whether it has the host's network, and so any port.
    pub(super) has_host_network: bool,
}

impl Ports {
    pub(super) fn of(service: &Service, routes: &[Route], networks: &[Network]) -> Ports {
        let published = service.spec.endpoint_spec.iter().flat_map(|it| &it.ports);
        let (tcp, other): (Vec<_>, Vec<_>) =
            published.partition(|it| matches!(&*it.protocol, "" | "tcp"));
        let routed = routes.iter().filter(|it| it.service_id == service.id);
        let routed = routed.map(|it| u32::from(it.options.port));
        let all = tcp.iter().map(|it| it.target_port).chain(routed);
        let is_host = |target: &str| {
            target == "host"
                || networks
                    .iter()
                    .any(|it| it.id == target && it.name == "host")
        };
        let mut attachments = service.spec.task_template.networks.iter();
        Ports {
            has_host_mode: tcp.iter().chain(&other).any(|it| it.publish_mode == "host"),
            has_host_network: attachments.any(|it| is_host(&it.target)),
            tcp: all.filter(|it| *it != 0).collect(),
            has_other: !other.is_empty(),
        }
    }

    /// Whether visitors can reach a task, or could, whatever its health check says.
    pub(super) fn reach_before_health(&self, task: &Task) -> bool {
        let container = task.status.container_status.as_ref();
        (self.has_host_mode || self.has_host_network)
            && container.is_some_and(|it| !it.container_id.is_empty())
    }

    pub(super) fn exist(&self) -> bool {
        self.has_other || !self.tcp.is_empty()
    }
}

/// Whether a task gets connections.
pub(super) fn serves(task: &Task) -> bool {
    task.status.state == "running" && !task.status.unready
}

/// Why a service does not do its work yet. `is_open` tells whether one of its ports has accepted a connection.
pub(super) fn lack(
    service: &Service,
    tasks: &[&Task],
    ports: &Ports,
    is_open: bool,
    may_exit: bool,
) -> Option<String> {
    let (spec, serving) = (&service.spec, tasks.iter().filter(|it| serves(it)).count());
    if (spec.starling.as_ref()).is_some_and(|it| it.stopped.value().is_some()) {
        return Some("it is stopped".into());
    }
    let replicated = spec.mode.replicated.as_ref();
    let wanted = replicated.and_then(|it| it.replicas).unwrap_or(1);
    let has_completed = may_exit && tasks.iter().any(|it| it.status.state == "complete");
    if wanted == 0 || spec.schedule().is_some() || (has_completed && !ports.exist()) {
        return None;
    }
    if serving as u64 >= wanted {
        let numbers = Vec::from_iter(ports.tcp.iter().map(u32::to_string)).join(" or ");
        let text = format!("it runs, but nothing listens on its port {numbers}");
        return (ports.exist() && !is_open).then_some(text);
    }
    let others = tasks.iter().filter(|it| !serves(it));
    let telling = others.max_by_key(|it| (!it.status.err.is_empty(), it.created_at));
    Some(match telling.map(|it| &it.status) {
        None => "it has no task".into(),
        Some(status) if status.unready => "its task fails its health check".into(),
        Some(status) if status.err.is_empty() => {
            format!("its task is {}: {}", status.state, status.message)
        }
        Some(status) => format!("its task is {}: {}", status.state, status.err),
    })
}

/// What the protection of a stack lacks, and whether some of that comes by itself. `claims` are those of its volumes.
pub(super) fn unprotected(
    stack: &str,
    swarm: &StackProtection,
    claims: &[VolumeClaim],
    what_if: &WhatIf,
) -> (BTreeSet<String>, bool) {
    let (mut lacks, mut is_coming) = (BTreeSet::new(), false);
    let effects = what_if.hosts.iter().flat_map(|it| &it.effects);
    let effects = Vec::from_iter(effects.filter(|it| it.needs_person));
    let keeps_quorum = effects.iter().all(|it| it.kind != "quorum");
    for effect in effects {
        let is_own_volume =
            effect.kind == "volume" && claims.iter().any(|it| it.volume == effect.name);
        is_coming |= is_own_volume && keeps_quorum;
        // Without a quorum, all others follow from it.
        if effect.kind == "quorum" || (keeps_quorum && (is_own_volume || effect.stack == stack)) {
            let text = [&*effect.summary, &effect.reason, &effect.remedy];
            let text = Vec::from_iter(text.into_iter().filter(|it| !it.is_empty())).join(": ");
            lacks.insert(format!("if a host is lost, {text}"));
        }
    }
    if what_if.unexamined > 0 {
        lacks.insert("some hosts were not examined: run 'starling swarm what-if NODE'".into());
    }
    for claim in claims {
        let backups = claim.backups.clone().unwrap_or_default();
        if !swarm.has_backups {
            lacks.insert("backups have no destination: run 'starling backup set'".into());
        } else if backups.last_good.is_none() {
            // A run that has failed is repeated.
            is_coming = true;
            lacks.insert(format!(
                "volume {} has no backup yet: see 'starling swarm doctor'",
                claim.volume
            ));
        }
    }
    (lacks, is_coming)
}
