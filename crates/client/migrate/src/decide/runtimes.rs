//! Finds the services that depend on the default runtime of Docker's daemon. Starling has no runtimes to choose from.

use super::Source;
use api_types::service::{Service, ServiceSpec};
use std::collections::BTreeSet;

/// The runtimes that give a container what Starling does.
const PLAIN: [&str; 5] = ["", "runc", "io.containerd.runc.v2", "crun", "youki"];
/// Parts of the names of runtimes that are runc, plus GPUs for the containers that ask for them.
const FOR_GPUS: [&str; 2] = ["nvidia", "amd"];
/// The variables with which a container asks those runtimes.
const GPU_VARIABLES: [&str; 2] = ["NVIDIA_VISIBLE_DEVICES", "AMD_VISIBLE_DEVICES"];

pub(super) fn is_plain(runtime: &str) -> bool {
    PLAIN.contains(&runtime)
}

/// The nodes of a service whose default runtime is not plain, with that runtime; `None` if no `--from` names the node.
pub(crate) fn special<'a>(
    source: &'a Source,
    docker: &Service,
) -> BTreeSet<(&'a str, Option<&'a str>)> {
    let tasks = source.tasks_that_ran(docker);
    let nodes = source.nodes.iter();
    let nodes = nodes.filter(|it| tasks.is_empty() || tasks.iter().any(|t| t.node_id == it.id));
    let runtimes = nodes.map(|node| {
        let host = source.host_of(&node.id).map(|at| &source.hosts[at]);
        let runtime = host.map(|it| it.info.default_runtime.as_str());
        (node.description.hostname.as_str(), runtime)
    });
    runtimes.filter(|it| !it.1.is_some_and(is_plain)).collect()
}

/// What a service would lose, and the remedy. `spec` is Starling's, so an update there ends the problem. `image_env` has
/// the variables of its image.
pub(crate) fn problem(
    special: &BTreeSet<(&str, Option<&str>)>,
    spec: &ServiceSpec,
    image_env: &[String],
) -> Option<String> {
    let name = &spec.name;
    for (host, runtime) in special {
        if let Some(runtime) = runtime.filter(|it| !FOR_GPUS.iter().any(|gpu| it.contains(gpu))) {
            return Some(format!(
                "Docker runs it on {host} with the default runtime {runtime}, and Starling would run it as runc does: if that is enough, run 'starling service start {name}' after the switch, and first add any GPU with 'starling service update --gpus 1 {name}'"
            ));
        }
    }
    let (host, runtime) = special.iter().max_by_key(|it| it.1.is_some())?;
    let reserved = spec.task_template.resources.iter();
    let reserved = reserved.flat_map(|it| &it.reservations);
    let kinds = reserved
        .flat_map(|it| &it.generic_resources)
        .flat_map(|it| {
            let named = it.named.iter().map(|it| &it.kind);
            named.chain(it.discrete.iter().map(|it| &it.kind))
        });
    // The kind of a CDI device is `VENDOR/CLASS`.
    if kinds.clone().any(|kind| kind.contains('/')) {
        return None;
    }
    let plain_gpus = kinds.filter(|kind| kind.to_ascii_lowercase().contains("gpu"));
    let removals = String::from_iter(plain_gpus.map(|it| format!(" --generic-resource-rm {it}")));
    if removals.is_empty() && !asks_for_gpus(spec, image_env) {
        return None;
    }
    let source = match runtime {
        Some(runtime) => format!("gets its GPUs from Docker's default runtime {runtime} on {host}"),
        None => {
            format!("may get GPUs from Docker's default runtime on {host}, which no --from names")
        }
    };
    Some(format!(
        "it {source}, and would run without them: once it is copied, request them with 'starling service update --gpus 1{removals} {name}', or with --device for another vendor than NVIDIA"
    ))
}

fn asks_for_gpus(spec: &ServiceSpec, image_env: &[String]) -> bool {
    let own = spec.task_template.container_spec.iter();
    let all = image_env.iter().chain(own.flat_map(|it| &it.env));
    GPU_VARIABLES.iter().any(|name| {
        let mut pairs = all.clone().filter_map(|it| it.split_once('='));
        let last = pairs.rfind(|(key, _)| key == name);
        last.is_some_and(|(_, value)| !["", "void", "none"].contains(&value))
    })
}
