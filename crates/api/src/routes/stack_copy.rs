//! `/stacks/{name}/copy`: starts a closed copy of a stack, in which an operator looks at restored data.
//!
//! The copy has the original's secrets and code, so nothing may reach it but its operator, and it may reach nothing.

use super::stacks;
use crate::ApiError;
use crate::body::{Body, json, read_json};
use crate::router::Call;
use api_types::stack_restore::{StackCopy, StackCopyRequest};
use http::{Response, StatusCode};
use model::actor::STACK_LABEL;
use model::container::{MONITOR_SOCKET_LABEL, Mount, MountKind};
use model::control::{Query, Selector};
use model::stack::{DeployedService, StackAction, StackDeploy};
use model::task::NetworkAttachment;
use model::{Labels, Mode, ServiceSpec, TaskSpec};
use notation::mounts::{HOST_LABEL, HOST_NAME_LABEL, WRITABLE_UPLOADS_LABEL};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The labels that a copy keeps. Any other may ask for backups or routes, or lead a proxy to it.
const KEPT_LABELS: [&str; 4] = [
    HOST_LABEL,
    HOST_NAME_LABEL,
    WRITABLE_UPLOADS_LABEL,
    "com.docker.stack.image",
];
/// The directories of a host that a copy may read. Any other may have a socket, which a read-only mount does not close.
const WITHOUT_SOCKETS: [&str; 6] = ["/bin", "/etc", "/lib", "/lib64", "/sbin", "/usr"];

/// Why the copy cannot have this service.
fn objection(spec: &ServiceSpec) -> Option<&'static str> {
    if spec.mode.is_job() {
        Some("it is a job")
    } else if spec.task.container.has_host_privileges() {
        Some("its privileges reach its host")
    } else {
        (spec.mode.is_global()).then_some("it is global")
    }
}

/// The mount in the copy; `None` if it is left out.
fn closed_mount(mount: &Mount, request: &StackCopyRequest) -> Option<Mount> {
    let mut mount = mount.clone();
    match &mut mount.kind {
        MountKind::Volume(options) => {
            let restored = request
                .volumes
                .get(&mount.source.replace("{{.Task.Slot}}", "1"));
            mount.source = restored.cloned().unwrap_or_default();
            match options.as_mut().filter(|_| restored.is_some()) {
                Some(options) => drop(
                    options
                        .labels
                        .insert(STACK_LABEL.into(), request.name.clone()),
                ),
                None => (*options, mount.read_only) = (None, false),
            }
        }
        MountKind::Bind(_) => {
            let path = notation::path::clean(&mount.source);
            let is_system = WITHOUT_SOCKETS
                .iter()
                .any(|it| std::path::Path::new(&path).starts_with(it));
            if !is_system || path.ends_with(".sock") || path.ends_with(".socket") {
                return None;
            }
            mount.read_only = true;
        }
        MountKind::Tmpfs(_) => {}
    }
    Some(mount)
}

fn closed(
    stack: &str,
    specs: &[&ServiceSpec],
    request: &StackCopyRequest,
) -> (Vec<ServiceSpec>, Vec<String>) {
    let (mut all, mut notes) = (Vec::new(), BTreeSet::new());
    let short = |name: &str| {
        name.strip_prefix(&format!("{stack}_"))
            .unwrap_or(name)
            .to_owned()
    };
    let renamed = |name: &str| format!("{}_{}", request.name, short(name));
    let is_copied = |name: &String| {
        specs
            .iter()
            .any(|it| it.name == *name && objection(it).is_none())
    };
    for spec in specs {
        if let Some(why) = objection(spec) {
            notes.insert(format!("service {} is left out, because {why}", spec.name));
            continue;
        }
        let mut task = TaskSpec::clone(&spec.task);
        let aliases = task.networks.iter().flat_map(|it| it.aliases.clone());
        let aliases = BTreeSet::from_iter(aliases.chain([spec.name.clone(), short(&spec.name)]));
        task.networks = vec![NetworkAttachment {
            target: request.network.clone(),
            aliases: aliases.into_iter().collect(),
            driver_options: Labels::new(),
        }];
        // It must fit beside the original, and its logs are not that one's.
        task.resources
            .iter_mut()
            .for_each(|it| it.reservations = None);
        task.log_driver = None;
        task.volumes_of = task.volumes_of.map(|_| request.name.clone());
        let container = &mut task.container;
        container.monitor_socket = None;
        (container.labels)
            .retain(|key, _| key.starts_with("starling.") && key != MONITOR_SOCKET_LABEL);
        (container.labels).insert(STACK_LABEL.into(), request.name.clone());
        for mount in std::mem::take(&mut container.mounts) {
            let new = closed_mount(&mount, request);
            if new.as_ref().is_none_or(|it| it.source.is_empty()) && !mount.source.is_empty() {
                notes.insert(format!(
                    "service {} lacks {} at {}",
                    renamed(&spec.name),
                    mount.source,
                    mount.target
                ));
            }
            container.mounts.extend(new);
        }
        let labels = spec
            .labels
            .iter()
            .filter(|it| KEPT_LABELS.contains(&it.0.as_str()));
        let labels = labels.map(|(key, value)| (key.clone(), value.clone()));
        let mut depends_on = spec.depends_on.clone();
        depends_on.retain(|it| is_copied(&it.service));
        depends_on
            .iter_mut()
            .for_each(|it| it.service = renamed(&it.service));
        all.push(ServiceSpec {
            name: renamed(&spec.name),
            labels: labels
                .chain([(STACK_LABEL.into(), request.name.clone())])
                .collect(),
            task: Arc::new(task),
            mode: Mode::Replicated {
                replicas: Some(spec.stopped.unwrap_or(spec.replicas()).min(1)),
            },
            registry_auth: spec.registry_auth.clone(),
            depends_on,
            ..ServiceSpec::default()
        });
    }
    all.sort_by(|a, b| a.name.cmp(&b.name));
    (all, Vec::from_iter(notes))
}

/// Route `stack.copy`: Starts a stack's services under another name: without ports, routes, jobs and shared networks.
/// - Query `dryRun` (`bool`): Only returns the services and notes. The network and the volumes need not exist.
/// - Body (`stack_restore::StackCopyRequest`)
/// - Response 200 (`stack_restore::StackCopy`)
pub(crate) async fn start(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let (api, is_dry_run) = (&call.api, call.query.boolean("dryRun")?);
    let request: StackCopyRequest = read_json(&call.headers, call.body).await?;
    let conflict = |text: String| Err(ApiError::new(StatusCode::CONFLICT, text));
    let (stack, services) = stacks::find(api, name).await?;
    let specs = match (request.revision, stack.revision(request.revision)) {
        (0, _) => Vec::from_iter(services.iter().map(|it| &*it.spec)),
        (_, Some(revision)) => Vec::from_iter(revision.services.iter().map(|it| &*it.spec)),
        (number, None) => return conflict(format!("stack {name} has no revision {number}")),
    };
    let (specs, notes) = closed(name, &specs, &request);
    if specs.is_empty() {
        return conflict(format!(
            "stack {name} has no service that can be copied: restore only its volumes, and deploy them from a checkout"
        ));
    }
    let (copy, present) = stacks::find(api, &request.name).await?;
    if !present.is_empty() {
        return conflict(format!(
            "stack {} exists: choose another name",
            request.name
        ));
    }
    if request
        .volumes
        .values()
        .any(|it| request.volumes.contains_key(it))
    {
        return conflict("a copy cannot mount a volume of the original".into());
    }
    let services = Vec::from_iter(specs.iter().map(|it| it.name.clone()));
    if !is_dry_run {
        let network = Query::Networks(Selector::Id(request.network.as_str().into()));
        if !(api.swarm.query(network).await?.networks.iter()).any(|it| it.spec.internal) {
            return conflict("the network of a copy must be internal".into());
        }
        let created = |spec| DeployedService {
            version: 0,
            spec: Arc::new(spec),
        };
        let plan = StackDeploy {
            services: specs.into_iter().map(created).collect(),
            ..StackDeploy::default()
        };
        // A copy is never protected, also if a removed stack of its name was.
        let mut api = api.clone();
        Arc::make_mut(&mut api.actor).accepted =
            vec![notation::conditions::Risk::Unprotected.name().into()];
        api.write(stacks::write(
            &request.name,
            copy.number(),
            StackAction::Deploy(plan),
        ))
        .await?;
    }
    Ok(json(&StackCopy { services, notes }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_mounts_nothing_through_which_it_could_change_the_original() {
        let request = StackCopyRequest {
            volumes: [("shop_db".into(), "old_db".into())].into(),
            ..StackCopyRequest::default()
        };
        let (volume, bind) = (MountKind::Volume(None), MountKind::Bind(None));
        for (kind, source, read_only, expected) in [
            (&volume, "shop_db", false, Some(("old_db", false))),
            (&volume, "shop_cache", true, Some(("", false))),
            (&bind, "/srv/shared", false, None),
            (&bind, "/srv/shop/run", true, None),
            (&bind, "/usr/../run", true, None),
            (
                &bind,
                "/etc/localtime",
                false,
                Some(("/etc/localtime", true)),
            ),
            (&bind, "/var/run/docker.sock", true, None),
            (&bind, "/usr/local/app.socket", true, None),
            (&bind, "/", true, None),
        ] {
            let mount = Mount {
                kind: kind.clone(),
                source: source.into(),
                target: "/t".into(),
                read_only,
                consistency: String::new(),
            };
            let closed = closed_mount(&mount, &request);
            assert_eq!(
                closed.as_ref().map(|it| (&*it.source, it.read_only)),
                expected,
                "{source}"
            );
        }
    }
}
