//! Pairs the nodes of both swarms by hostname, and compares the hosts and the swarms' settings.

use super::{Swarms, is_ready};
use crate::report::{Level, Report};
use api_types::swarm::Node;

/// The VXLAN port of a swarm that reports none.
const DEFAULT_DATA_PATH_PORT: u32 = 4789;
/// Starling uses its data path port and the next two.
const DATA_PATH_PORTS: u32 = 3;
/// Docker must keep a stopped task beside its pending replacement, or it removes the task's container.
const MIN_TASK_HISTORY: i64 = 2;
/// The label of the containers that belong to tasks.
pub(super) const TASK_LABEL: &str = "com.docker.swarm.task.id";

impl Swarms {
    /// The hostname that a Docker node has in Starling.
    pub(crate) fn renamed<'a>(&'a self, hostname: &'a str) -> &'a str {
        let mut renames = self.renames.iter();
        let rename = renames.find(|(old, _)| old.eq_ignore_ascii_case(hostname));
        rename.map_or(hostname, |(_, new)| new)
    }

    /// Starling's node for a Docker node. A host that has joined again leaves a node of its name that is down.
    pub(crate) fn counterpart(&self, id: &str) -> Option<&Node> {
        let name = self.renamed(self.source.hostname(id));
        let is_named = |node: &&Node| node.description.hostname.eq_ignore_ascii_case(name);
        let mut named = Vec::from_iter(self.target.nodes.iter().filter(is_named));
        if named.len() > 1 {
            named.retain(|node| is_ready(node));
        }
        match named[..] {
            [only] => Some(only),
            _ => None,
        }
    }

    /// Whether both swarms run on this Docker node's host.
    pub(crate) fn shares_host(&self, node: &Node) -> bool {
        let mut ours = self.target.nodes.iter();
        ours.any(|it| it.status.addr == node.status.addr)
    }
}

/// Refuses a `--node` that names no node.
pub(crate) fn check_renames(swarms: &Swarms) -> Result<(), String> {
    for (old, new) in &swarms.renames {
        for (name, nodes, swarm) in [
            (old, &swarms.source.nodes, "Docker"),
            (new, &swarms.target.nodes, "Starling"),
        ] {
            let mut hostnames = nodes.iter().map(|it| &it.description.hostname);
            if !hostnames.any(|it| it.eq_ignore_ascii_case(name)) {
                return Err(format!("--node {old}={new}: {swarm} has no node {name}"));
            }
        }
    }
    Ok(())
}

/// Reports the differences, and returns Starling's nodes that lack labels, with those labels added.
pub(crate) fn compare(swarms: &Swarms, report: &mut Report) -> Vec<Node> {
    settings(swarms, report);
    let mut nodes = Vec::from_iter(&swarms.source.nodes);
    nodes.retain(|node| {
        let replaces =
            |it: &Node| is_ready(it) && it.description.hostname == node.description.hostname;
        is_ready(node) || !swarms.source.nodes.iter().any(replaces)
    });
    let is_switching = nodes.iter().all(|it| it.spec.availability != "active");
    let mut changed = Vec::new();
    for node in nodes {
        let object = format!("node {}", node.description.hostname);
        let mut note = |text: String| report.add(Level::Note, &object, text);
        host(swarms, node, &mut note);
        let Some(ours) = swarms.counterpart(&node.id) else {
            note("Starling has no single node of this name: join the host, or pair it with --node OLD=NEW".into());
            continue;
        };
        let (theirs, spec) = (&node.spec, &ours.spec);
        if theirs.role != spec.role {
            note(format!(
                "is a {} in Docker, and a {} in Starling",
                theirs.role, spec.role
            ));
        }
        if theirs.availability != spec.availability && !is_switching {
            note(format!(
                "its availability is {} in Docker, and stays {} in Starling",
                theirs.availability, spec.availability
            ));
        }
        for (key, value) in &node.description.engine.labels {
            if ours.description.engine.labels.get(key) != Some(value) {
                note(format!(
                    "Starling's daemon lacks the label {key}={value}: add it to its configuration"
                ));
            }
        }
        let mut labelled = ours.clone();
        for (key, value) in &theirs.labels {
            let kept = labelled
                .spec
                .labels
                .entry(key.clone())
                .or_insert_with(|| value.clone());
            if kept != value {
                note(format!(
                    "its label {key} is {value:?} in Docker, and stays {kept:?} in Starling"
                ));
            }
        }
        if labelled != *ours {
            changed.push(labelled);
        }
    }
    changed
}

fn host(swarms: &Swarms, node: &Node, note: &mut impl FnMut(String)) {
    let Some(host) = swarms.source.host_of(&node.id) else {
        return note("no --from names it, so its volumes and images are not read".into());
    };
    let host = &swarms.source.hosts[host];
    let standalone = host
        .containers
        .iter()
        .filter(|it| it.state == "running" && !it.labels.contains_key(TASK_LABEL));
    let names = Vec::from_iter(
        standalone
            .flat_map(|it| it.names.first())
            .map(|it| it.trim_start_matches('/')),
    );
    if !names.is_empty() {
        note(format!(
            "its standalone containers are not copied: {}",
            names.join(", ")
        ));
    }
    let runtime = &host.info.default_runtime;
    if !super::runtimes::is_plain(runtime) {
        note(format!(
            "Docker's default runtime is {runtime}, which Starling does not use: a service gets GPUs only with --gpus or --device"
        ));
    }
    let (theirs, ours) = (
        &host.info.logging_driver,
        &swarms.target.info.logging_driver,
    );
    if theirs != ours {
        note(format!(
            "Docker's default log driver is {theirs}, and that of Starling's manager is {ours}"
        ));
    }
}

fn settings(swarms: &Swarms, report: &mut Report) {
    let (theirs, ours) = (&swarms.source.cluster, &swarms.target.cluster);
    let [taken, first] = [theirs, ours].map(|it| match it.data_path_port {
        0 => DEFAULT_DATA_PATH_PORT,
        port => port,
    });
    let is_shared = swarms.source.nodes.iter().any(|it| swarms.shares_host(it));
    if is_shared && (first..first + DATA_PATH_PORTS).contains(&taken) {
        report.add(Level::Error, "swarm", format!(
            "both swarms use UDP port {taken} on the same hosts, which breaks their overlay networks: create Starling's swarm again, with 'swarm init --data-path-port {}'",
            taken + 10
        ));
    }
    if is_shared {
        report.add(Level::Note, "swarm", "Docker's firewall rules on the same hosts may drop Starling's traffic: before the switch, run a global test service and 'starling swarm doctor'");
    }
    let history = theirs.spec.orchestration.task_history_retention_limit;
    if history.is_some_and(|limit| (0..MIN_TASK_HISTORY).contains(&limit)) {
        report.add(Level::Note, "swarm", "Docker removes the containers of stopped tasks, through which volumes are read: before the switch, run 'docker swarm update --task-history-limit 5'");
    }
    if theirs.spec.encryption_config.auto_lock_managers
        && !ours.spec.encryption_config.auto_lock_managers
    {
        report.refuse(
            "swarm",
            "autolock",
            "Docker has autolock, and Starling does not, so a manager's disk would reveal the secrets: run 'starling swarm update --autolock'",
        );
    }
}
