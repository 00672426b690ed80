//! The keys that mean something else in a swarm than under Compose.

use api_types::service::ServiceSpec;
use api_types::task::RestartPolicy;

use super::{Work, container, is_job, key_of};
use crate::stack::Stack;

/// The fields that a swarm's templates have. A text with one of them was written for a swarm.
const TEMPLATE_FIELDS: [&str; 3] = [".Service.", ".Task.", ".Node."];

pub(super) fn adapt(work: &mut Work<'_>, stack: &mut Stack) {
    for spec in &mut stack.services {
        refuse(work, spec);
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
    for (network, attachment) in &service.networks {
        let addresses = [&attachment.ipv4_address, &attachment.ipv6_address];
        for address in addresses.into_iter().filter(|it| !it.is_empty()) {
            if let Some((user, _)) = project.services.iter().find(|it| names(it.1, address)) {
                let why = format!(
                    "tasks get no fixed address, but service {user} names {address}: write the name {key} there, and remove both"
                );
                work.refuse(spec, &format!("networks.{network}"), why);
            }
        }
    }
}

/// Whether the settings of a service have an IP address.
fn names(service: &crate::Service, address: &str) -> bool {
    let variables = crate::containers::variables(&service.environment);
    let words = [&service.command, &service.entrypoint]
        .into_iter()
        .flatten()
        .flatten();
    let hosts = service.extra_hosts.iter().map(|it| &it.address);
    let mut texts = variables
        .iter()
        .chain(words)
        .chain(hosts)
        .chain(&service.dns);
    texts.any(|text| {
        let mut rests = text.split(address).skip(1);
        rests.any(|rest| !rest.starts_with(|it: char| it.is_ascii_hexdigit()))
    })
}
