//! Turns Docker's services into Starling's, and decides what a run does with one that exists.

use super::{Source, Swarms};
use crate::MigrateArgs;
use crate::report::{Level, Report};
use api_types::service::{Service, ServiceSpec};
use api_types::starling::{Change, Stopped};
use api_types::task::{ContainerSpec, Task};
use ring::digest::{SHA256, digest};
use std::collections::{BTreeMap, BTreeSet};

const STACK_LABEL: &str = "com.docker.stack.namespace";
/// The hash of the spec as it was copied. While Docker's spec has the same, edits in Starling are kept.
const SPEC_LABEL: &str = "starling.migrate.spec";
/// Set by `--start`, which has seen that the service's volumes are complete.
const STARTED_LABEL: &str = "starling.migrate.started";
/// The bytes of that hash, which only has to tell revisions apart.
const HASH_BYTES: usize = 8;
/// Paths through which a container reaches Docker itself.
const DOCKER_PATHS: [&str; 3] = [
    "/var/run/docker.sock",
    "/run/docker.sock",
    "/var/lib/docker",
];

/// A service of Docker, and its spec for Starling.
pub(crate) struct Migrant<'a> {
    pub(crate) docker: &'a Service,
    /// As it runs, with names instead of IDs.
    pub(crate) spec: ServiceSpec,
    pub(crate) state: State<'a>,
    /// Whether the command line asks for it.
    pub(crate) is_selected: bool,
}

/// What Starling has under a service's name.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum State<'a> {
    Absent,
    /// An earlier run created it, and it is stopped.
    Copied(&'a Service),
    /// `--start` has started it, so it and its volumes belong to Starling.
    Switched,
    /// A user has created or started it.
    Foreign,
}

impl Migrant<'_> {
    pub(crate) fn object(&self) -> String {
        format!("service {}", self.spec.name)
    }

    /// Whether this run may create or change it.
    pub(crate) fn is_open(&self) -> bool {
        self.is_selected && matches!(self.state, State::Absent | State::Copied(_))
    }

    pub(crate) fn container(&self) -> Option<&ContainerSpec> {
        self.spec.task_template.container_spec.as_ref()
    }

    /// The networks, secrets and configs that it uses, such as `secret key`.
    pub(crate) fn needs(&self) -> Vec<String> {
        let networks = self.spec.task_template.networks.iter();
        let mut needs = Vec::from_iter(networks.map(|it| format!("network {}", it.target)));
        if let Some(container) = self.container() {
            needs.extend(
                container
                    .secrets
                    .iter()
                    .map(|it| format!("secret {}", it.secret_name)),
            );
            needs.extend(
                container
                    .configs
                    .iter()
                    .map(|it| format!("config {}", it.config_name)),
            );
        }
        needs
    }
}

/// Translates all services, since those that are not selected may share volumes with those that are.
pub(crate) fn translate<'a>(
    swarms: &'a Swarms,
    only: &[String],
    report: &mut Report,
) -> Result<Vec<Migrant<'a>>, String> {
    let services = &swarms.source.services;
    let names = |name: &String, it: &Service| {
        it.spec.name == *name || it.spec.labels.get(STACK_LABEL) == Some(name)
    };
    if let Some(name) = only
        .iter()
        .find(|name| !services.iter().any(|it| names(name, it)))
    {
        return Err(format!("Docker has no stack or service {name}"));
    }
    let mut migrants = Vec::new();
    for docker in services {
        let mut migrant = Migrant {
            docker,
            spec: docker.spec.clone(),
            state: state(swarms.target.service(&docker.spec.name)),
            is_selected: only.is_empty() || only.iter().any(|name| names(name, docker)),
        };
        replace_ids(swarms, &mut migrant.spec);
        let mut notes = keep_ports(docker, &mut migrant.spec);
        notes.extend(keep_replicas(&mut migrant));
        notes.extend(binds(swarms, &migrant));
        if migrant.is_open() {
            for note in notes {
                report.add(Level::Note, &migrant.object(), note);
            }
        }
        migrants.push(migrant);
    }
    suggest_routes(&migrants, report);
    Ok(migrants)
}

/// Only reports the routes: the copies keep their labels, so that Traefik still serves them after the switch.
fn suggest_routes(migrants: &[Migrant<'_>], report: &mut Report) {
    let services = Vec::from_iter(migrants.iter().map(|migrant| {
        let networks = migrant.spec.task_template.networks.iter();
        traefik::Service {
            name: &migrant.spec.name,
            labels: &migrant.spec.labels,
            aliases: networks.flat_map(|it| &it.aliases).collect(),
        }
    }));
    let translations = traefik::translate(&services);
    for migrant in migrants.iter().filter(|it| it.is_open()) {
        if let Some(found) = translations.get(migrant.spec.name.as_str()) {
            report.add(Level::Note, &migrant.object(), found.text("    "));
        }
    }
}

fn state(ours: Option<&Service>) -> State<'_> {
    let Some(ours) = ours else {
        return State::Absent;
    };
    let has = |label| ours.spec.labels.contains_key(label);
    match stopped_replicas(&ours.spec) {
        _ if has(STARTED_LABEL) => State::Switched,
        Some(_) if has(SPEC_LABEL) => State::Copied(ours),
        _ => State::Foreign,
    }
}

/// The finding for a service that `--start` has started and a user has stopped since.
pub(crate) fn stopped_after_switch(
    swarms: &Swarms,
    docker: &Service,
) -> Option<(Level, &'static str)> {
    let ours = swarms.target.service(&docker.spec.name)?;
    stopped_replicas(&ours.spec)?;
    // The task that runs after a return was created by the drain, so only the time of its status tells.
    let tasks = swarms.source.tasks_that_ran(docker);
    let has_returned =
        swarms.source.runs(docker) || tasks.iter().any(|it| it.status.timestamp > ours.updated_at);
    Some(match has_returned {
        true => (
            Level::Error,
            "Docker has run it again since the switch, so Starling's copy and its volumes are outdated: remove it with 'starling service rm', and repeat the command",
        ),
        false => (
            Level::Note,
            "it was stopped after the switch, and is left with its volumes: start it with 'starling service start', or remove it to migrate it again",
        ),
    })
}

/// Whether a service is written. Credentials are not part of its spec, and cannot be read back to compare them.
pub(crate) fn needs_write(is_current: bool, args: &MigrateArgs) -> bool {
    !is_current || args.with_registry_auth
}

pub(crate) fn stopped_replicas(spec: &ServiceSpec) -> Option<u64> {
    Some(spec.starling.as_ref()?.stopped.value()?.replicas)
}

fn replace_ids(swarms: &Swarms, spec: &mut ServiceSpec) {
    let (task, deprecated) = (&mut spec.task_template, std::mem::take(&mut spec.networks));
    if task.networks.is_empty() {
        task.networks = deprecated;
    }
    for attachment in &mut task.networks {
        if let Some(network) = swarms
            .source
            .networks
            .iter()
            .find(|it| it.id == attachment.target)
        {
            attachment.target.clone_from(&network.name);
        }
    }
    if let Some(container) = &mut task.container_spec {
        container
            .secrets
            .iter_mut()
            .for_each(|it| it.secret_id.clear());
        container
            .configs
            .iter_mut()
            .for_each(|it| it.config_id.clear());
    }
    for constraint in task.placement.iter_mut().flat_map(|it| &mut it.constraints) {
        let Some((key, operator, value)) = parts_of(constraint) else {
            continue;
        };
        let hostname = match key.to_ascii_lowercase().as_str() {
            "node.id" if swarms.source.node(value).is_some() => swarms.source.hostname(value),
            "node.hostname" if swarms.renamed(value) != value => value,
            _ => continue,
        };
        *constraint = format!("node.hostname{operator}{}", swarms.renamed(hostname));
    }
}

/// The key, operator and value of a constraint.
pub(super) fn parts_of(constraint: &str) -> Option<(&str, &str, &str)> {
    ["==", "!="].into_iter().find_map(|operator| {
        let (key, value) = constraint.split_once(operator)?;
        Some((key.trim(), operator, value.trim()))
    })
}

/// Clients know the ports that Docker has chosen, so the spec names them.
fn keep_ports(docker: &Service, spec: &mut ServiceSpec) -> Vec<String> {
    let mut ports = Vec::from_iter(spec.endpoint_spec.iter_mut().flat_map(|it| &mut it.ports));
    let mut chosen = Vec::from_iter(docker.endpoint.ports.iter().filter(|chosen| {
        let mut asked = ports.iter();
        !asked
            .any(|it| it.published_port == chosen.published_port && it.protocol == chosen.protocol)
    }));
    let mut notes = Vec::new();
    for port in ports.iter_mut().filter(|it| it.published_port == 0) {
        let mut candidates = chosen.iter();
        if let Some(at) = candidates
            .position(|it| it.target_port == port.target_port && it.protocol == port.protocol)
        {
            port.published_port = chosen.remove(at).published_port;
            notes.push(format!(
                "the published port {} that Docker chose is now part of its spec",
                port.published_port
            ));
        }
    }
    notes
}

/// Scaling to 0 is a way to stop a service for the switch.
fn keep_replicas(migrant: &mut Migrant) -> Option<String> {
    let replicas = &mut migrant.spec.mode.replicated.as_mut()?.replicas;
    let State::Copied(ours) = migrant.state else {
        return None;
    };
    let before = stopped_replicas(&ours.spec).filter(|it| *it > 0 && *replicas == Some(0))?;
    *replicas = Some(before);
    Some(format!(
        "it is scaled to 0 in Docker, and keeps the number of replicas that was copied before: {before}"
    ))
}

fn binds(swarms: &Swarms, migrant: &Migrant) -> Vec<String> {
    let stays = swarms.source.nodes.iter().all(|it| swarms.shares_host(it));
    let mounts = migrant.container().into_iter().flat_map(|it| &it.mounts);
    let notes = mounts.filter_map(|mount| {
        let driver = mount.volume_options.as_ref().and_then(|it| it.driver_config.as_ref());
        let device = driver.and_then(|it| it.options.get("device"));
        // Two slashes start the name of a CIFS share.
        let device = device.filter(|it| it.starts_with('/') && !it.starts_with("//"));
        let path = device.or((mount.kind == "bind").then_some(&mount.source))?;
        match DOCKER_PATHS.iter().any(|it| path.starts_with(it)) {
            true => Some(format!("it mounts {path}, which is Docker's while Docker is installed; Starling's socket is /run/starling.sock")),
            false => (!stays).then(|| format!("it mounts {path} of its host, which is not copied")),
        }
    });
    notes.collect()
}

/// Records the spec's hash in it.
pub(crate) fn stamp(spec: &mut ServiceSpec) {
    let hash = digest(&SHA256, &serde_json::to_vec(spec).unwrap_or_default());
    let hex = notation::text::hex(&hash.as_ref()[..HASH_BYTES]);
    spec.labels.insert(SPEC_LABEL.into(), hex);
}

/// Whether both specs were copied from the same spec of Docker.
pub(crate) fn has_same_origin(a: &ServiceSpec, b: &ServiceSpec) -> bool {
    a.labels.get(SPEC_LABEL) == b.labels.get(SPEC_LABEL)
}

/// Fills in Starling's IDs, and omits what Starling lacks. `ids` has keys such as `secret key`.
pub(crate) fn with_ids(mut spec: ServiceSpec, ids: &BTreeMap<String, String>) -> ServiceSpec {
    let task = &mut spec.task_template;
    task.networks
        .retain(|it| ids.contains_key(&format!("network {}", it.target)));
    let fill =
        |object: String, id: &mut String| ids.get(&object).map(|it| id.clone_from(it)).is_some();
    if let Some(container) = &mut task.container_spec {
        container
            .secrets
            .retain_mut(|it| fill(format!("secret {}", it.secret_name), &mut it.secret_id));
        container
            .configs
            .retain_mut(|it| fill(format!("config {}", it.config_name), &mut it.config_id));
    }
    spec
}

/// The spec as `service stop` leaves it.
pub(crate) fn stopped(mut spec: ServiceSpec) -> ServiceSpec {
    let replicated = spec.mode.replicated.as_mut();
    let replicas = replicated.map_or(0, |it| it.replicas.replace(0).unwrap_or(1));
    spec.starling.get_or_insert_default().stopped = Change::Set(Stopped { replicas });
    spec
}

/// The spec as `--start` leaves it.
pub(crate) fn started(mut spec: ServiceSpec) -> ServiceSpec {
    if let (Some(replicas), Some(replicated)) = (stopped_replicas(&spec), &mut spec.mode.replicated)
    {
        replicated.replicas = Some(replicas);
    }
    spec.starling.get_or_insert_default().stopped = Change::Clear;
    spec.labels.insert(STARTED_LABEL.into(), "true".into());
    spec
}

pub(super) fn is_scaled_to_zero(service: &Service) -> bool {
    let replicated = service.spec.mode.replicated.as_ref();
    replicated.is_some_and(|it| it.replicas == Some(0))
}

/// The newest task of each slot, or of each node of a global service, that got as far as a container.
pub(crate) fn last_tasks<'a>(source: &'a Source, service: &Service) -> Vec<&'a Task> {
    let (mut tasks, mut seen) = (source.tasks_that_ran(service), BTreeSet::new());
    tasks.retain(|it| seen.insert((it.slot, (it.slot == 0).then(|| it.node_id.clone()))));
    tasks
}

/// Whether starting it would repeat work: it is a job, or its tasks ended by themselves and Docker left it at that.
pub(crate) fn runs_once(source: &Source, service: &Service) -> bool {
    let policy = service.spec.task_template.restart_policy.as_ref();
    let is_final = |task: &&Task| {
        let condition = policy.map_or("any", |it| &it.condition);
        matches!(
            (condition, task.status.state.as_str()),
            ("none", "complete" | "failed") | ("on-failure", "complete")
        )
    };
    let tasks = last_tasks(source, service);
    is_job(&service.spec) || (!tasks.is_empty() && tasks.iter().all(is_final))
}

fn is_job(spec: &ServiceSpec) -> bool {
    spec.mode.replicated_job.is_some() || spec.mode.global_job.is_some()
}
