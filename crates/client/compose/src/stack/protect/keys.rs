//! The keys that mean something else in a swarm than under Compose.

use api_types::service::{ReplicatedService, ServiceMode, ServiceSpec};
use api_types::task::RestartPolicy;
use notation::conditions::Condition;
use notation::mounts::{ARCHIVE_MODE, WRITABLE_UPLOADS_LABEL};

use super::{Loss, Work, addresses, container, host_names, is_job, key_of, mounts, ports};
use crate::stack::Stack;

/// The fields that a swarm's templates have. A text with one of them was written for a swarm.
#[rustfmt::skip]
const TEMPLATE_FIELDS: [&str; 9] = [
    ".Service.ID", ".Service.Name", ".Service.Labels", ".Task.ID", ".Task.Name", ".Task.Slot",
    ".Node.ID", ".Node.Hostname", ".Node.Platform",
];

/// The runtimes that isolate no better than ours.
const PLAIN_RUNTIMES: [&str; 4] = ["", "runc", "io.containerd.runc.v2", "nvidia"];

pub(super) fn adapt(work: &mut Work<'_>, stack: &mut Stack) {
    addresses::check_file(work, stack);
    for spec in &mut stack.services {
        refuse(work, spec);
        ask(work, spec);
        ports::keep_private(work, spec);
        keep_mode(work, spec);
        // Compose does not restart it at all. After a success it is done, but a failure must not end a site.
        if !is_job(spec) {
            (spec.task_template.restart_policy).get_or_insert(RestartPolicy {
                condition: "on-failure".into(),
                ..RestartPolicy::default()
            });
        }
        for variable in &mut container(spec).env {
            if !TEMPLATE_FIELDS.iter().any(|it| variable.contains(it)) {
                *variable = variable.replace("{{", r#"{{"{{"}}"#);
            }
        }
    }
    for network in &mut stack.networks {
        let options = &mut network.request.options;
        options.retain(|key, _| !key.starts_with("com.docker.network.bridge."));
    }
}

/// Adds the labels for host names and writable uploads, once the mounts are decided. Labels replace no task.
pub(super) fn label(work: &Work<'_>, stack: &mut Stack) {
    host_names::label(work, stack, &work.facts.swarm.host_names);
    for spec in &mut stack.services {
        let files = container(spec)
            .secrets
            .iter()
            .flat_map(|it| it.file.clone());
        let mut targets =
            Vec::from_iter(files.filter(|it| it.mode == ARCHIVE_MODE).map(|it| it.name));
        if targets.is_empty() {
            continue;
        }
        let written = &work.project.services[key_of(work.project, spec)].volumes;
        let is_at =
            |one: &str, other: &str| crate::paths::join("/", one) == crate::paths::join("/", other);
        targets.retain(|target| {
            (written.iter()).any(|it| is_at(&it.target, target) && !it.read_only)
                && !mounts(spec).iter().any(|it| is_at(&it.target, target))
        });
        targets.sort();
        let targets = serde_json::json!(targets).to_string();
        spec.labels.insert(WRITABLE_UPLOADS_LABEL.into(), targets);
    }
}

/// A service becomes a job when another waits for it to complete, but a swarm cannot change a mode. A service that is not
/// restarted completes just as well, so one that is deployed keeps its mode when such a dependency comes or goes.
fn keep_mode(work: &Work<'_>, spec: &mut ServiceSpec) {
    let service = &work.project.services[key_of(work.project, spec)];
    let Some(old) = work.deployed(spec).map(|it| &it.mode) else {
        return;
    };
    if !matches!(service.deploy.mode.as_str(), "" | "replicated") || spec.schedule().is_some() {
        return;
    }
    let policy = &mut spec.task_template.restart_policy;
    let ends = policy.as_ref().is_none_or(|it| it.condition != "any");
    let count = Some(service.replicas());
    if old.replicated.is_some() && spec.mode.replicated_job.is_some() {
        if !ends && let Some(policy) = policy {
            // As in a job.
            policy.condition = "on-failure".into();
        }
        spec.mode = ServiceMode {
            replicated: Some(ReplicatedService { replicas: count }),
            ..ServiceMode::default()
        };
    } else if old.replicated_job.is_some()
        && spec.mode.replicated.is_some()
        && service.deploy.mode.is_empty()
        && ends
    {
        let was = work.deployed(spec).filter(|it| it.schedule().is_none());
        let Some(was) = was.filter(|it| runs_the_same(it, spec)) else {
            return;
        };
        (spec.mode, spec.update_config, spec.rollback_config) = (old.clone(), None, None);
        let policy = &mut spec.task_template.restart_policy;
        *policy = policy.take().or(was.task_template.restart_policy.clone());
    }
}

/// Whether a job that nobody waits for any more is still a job: with another command, it may have become a server.
fn runs_the_same(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let [old, new] = [old, new].map(|it| {
        let container = it.task_template.container_spec.as_ref();
        container.map(|it| (&it.command, &it.args))
    });
    old == new
}

/// Refuses what a stack ignores although the application depends on it.
fn refuse(work: &mut Work<'_>, spec: &ServiceSpec) {
    let (project, key) = (work.project, key_of(work.project, spec));
    let service = &project.services[key];
    let together = "tasks cannot share it, since they may run on different hosts: reach the other service by its name, or run both programs in one container";
    match project.network_modes.get(key).map(String::as_str) {
        Some("none") => {
            let why =
                "a task cannot do without a network: put it alone on one with `internal: true`";
            work.refuse(spec, "network_mode", why.into());
        }
        Some(mode) if mode.contains(':') => work.refuse(spec, "network_mode", together.into()),
        _ => {}
    }
    for (name, mode) in [("pid", &service.pid), ("ipc", &service.ipc)] {
        if mode.contains(':') {
            work.refuse(spec, name, together.into());
        }
    }
    if !service.post_start.is_empty() {
        let why = "tasks have no hooks: put the command into the entrypoint, or into a service that depends on this one";
        work.refuse(spec, "post_start", why.into());
    }
}

/// Asks about what a service can run without, although that may expose or lose its data.
fn ask(work: &mut Work<'_>, spec: &ServiceSpec) {
    let (project, key) = (work.project, key_of(work.project, spec));
    let (service, is_running) = (&project.services[key], work.deployed(spec).is_some());
    let ignored = if !PLAIN_RUNTIMES.contains(&service.runtime.as_str()) {
        Some(("would not be isolated by its `runtime`", "remove that key"))
    } else {
        let remedy =
            "run that command when its entrypoint gets the stop signal, and remove the key";
        (!service.pre_stop.is_empty()).then_some(("would stop without its `pre_stop`", remedy))
    };
    if let Some((what, remedy)) = ignored {
        let has_it = work.protected(spec).is_some();
        work.ask(
            spec,
            Condition::IgnoredKeys,
            has_it,
            (what.into(), remedy.into()),
        );
    }
    // For a running service, `losses` compares the ports.
    if let Some(name) = project
        .inputs
        .blank_addresses
        .get(key)
        .filter(|_| !is_running)
    {
        let what = format!(
            "service {} would open a port on all addresses, because {name} is not set",
            spec.name
        );
        let remedy = format!("set the variable {name}");
        work.losses
            .push(Loss::named(what, vec![remedy], format!("{key}:ports")));
    }
}
