//! What services share only while they run on the same host, and what they no longer share with other projects.

use std::collections::BTreeSet;

use api_types::mount::Mount;
use api_types::service::ServiceSpec;
use base64::prelude::{BASE64_STANDARD, Engine};
use notation::mounts::{DISPOSABLE_MOUNTS_LABEL, SHARED_MOUNTS_LABEL};

use super::super::places::below;
use super::super::volumes::is_single;
use super::super::{Decision, Work, is_job, is_listed, mounts};
use crate::Warning;
use crate::paths::join;
use crate::stack::Stack;

/// The directories below which programs put their sockets.
const SOCKET_TREES: [&str; 3] = ["/run", "/tmp", "/dev/shm"];
/// The sockets and directories there that belong to the host's own daemons, so that each host has them.
#[rustfmt::skip]
const OF_THE_HOST: [&str; 10] = [
    "/run/docker.sock", "/run/docker", "/run/starling.sock", "/run/starling", "/run/containerd", "/run/podman",
    "/run/dbus", "/run/udev", "/run/systemd", "/tmp/.X11-unix",
];

/// Two services that need the same host.
pub(super) struct Tie {
    /// Their positions in the stack.
    pub(super) services: [usize; 2],
    /// The path or the volume that they share. Without one, the first reaches a port of the second on 127.0.0.1.
    pub(super) shared: Option<String>,
}

/// The numbers in a service's variables, command, secrets, configs and uploads.
fn settings_of(spec: &ServiceSpec, stack: &Stack) -> BTreeSet<String> {
    let container = spec
        .task_template
        .container_spec
        .clone()
        .unwrap_or_default();
    let is_used = |name: &String| {
        container.secrets.iter().any(|it| it.secret_name == *name)
            || container.configs.iter().any(|it| it.config_name == *name)
    };
    let files = stack
        .secrets_and_configs
        .iter()
        .filter(|it| is_used(&it.spec.name));
    let files = files.filter_map(|it| BASE64_STANDARD.decode(&it.spec.data).ok());
    let mut texts = [&container.env[..], &container.command, &container.args].concat();
    texts.extend(files.map(|it| String::from_utf8_lossy(&it).into_owned()));
    let numbers = texts
        .iter()
        .flat_map(|it| it.split(|it: char| !it.is_ascii_digit()));
    numbers.map(str::to_owned).collect()
}

/// A service in the host's network reaches a port on 127.0.0.1 only on its own host. It needs one if its settings have
/// that port's number.
fn of_ports(stack: &Stack) -> Vec<Tie> {
    let singles = || (stack.services.iter().enumerate()).filter(|it| is_single(it.1));
    let mut ties = Vec::new();
    for (from, client) in singles() {
        if !(client.task_template.networks.iter()).any(|it| it.target == "host") {
            continue;
        }
        let settings = settings_of(client, stack);
        for (to, server) in singles() {
            let ports = server.endpoint_spec.iter().flat_map(|it| &it.ports);
            let mut local =
                ports.filter(|it| it.host_ip.starts_with("127.") || it.host_ip == "::1");
            if local.any(|it| settings.contains(&it.published_port.to_string())) {
                ties.push(Tie {
                    services: [from, to],
                    shared: None,
                });
            }
        }
    }
    ties
}

/// The name of a volume in memory, or the path of a bind, if each host has its own and services may meet in it.
fn meeting_place(spec: &ServiceSpec, mount: &Mount) -> Option<String> {
    let drivers = mount.volume_options.iter().flat_map(|it| &it.driver_config);
    let mut kinds = drivers.filter_map(|it| it.options.get("type"));
    if mount.kind == "volume" && kinds.any(|it| it == "tmpfs" || it == "ramfs") {
        return Some(mount.source.clone()).filter(|it| !it.is_empty());
    }
    let path = join("/", &mount.source);
    let path = below(&path, "/var/run").map_or(path.clone(), |rest| join("/run", rest));
    let is_in = |trees: &[&str]| trees.iter().any(|tree| below(&path, tree).is_some());
    let is_local = is_listed(spec, DISPOSABLE_MOUNTS_LABEL, mount)
        || path.ends_with(".sock")
        || is_in(&SOCKET_TREES);
    let is_shared = is_listed(spec, SHARED_MOUNTS_LABEL, mount) || is_in(&OF_THE_HOST);
    (mount.kind == "bind" && is_local && !is_shared).then_some(path)
}

/// One service can create a socket or a file where another one sees it.
fn of_mounts(stack: &Stack) -> Vec<Tie> {
    let mut all = Vec::new();
    for (at, spec) in stack.services.iter().enumerate().filter(|it| !is_job(it.1)) {
        let place = |mount: &Mount| Some((at, meeting_place(spec, mount)?, mount.read_only));
        all.extend(mounts(spec).iter().filter_map(place));
    }
    let mut ties = Vec::new();
    // A socket that is mounted by itself existed before the container.
    let written = (all.iter()).filter(|(_, place, is_read)| !is_read && !place.ends_with(".sock"));
    for (writer, place, _) in written {
        // Monitors mount all of `/run`.
        let is_whole = SOCKET_TREES.contains(&place.as_str());
        let sees = |other: &String| other == place || (!is_whole && below(other, place).is_some());
        let others = all.iter().filter(|it| it.0 != *writer && sees(&it.1));
        ties.extend(others.map(|(other, ..)| Tie {
            services: [*writer, *other],
            shared: Some(place.clone()),
        }));
    }
    ties
}

pub(super) fn of(stack: &Stack) -> Vec<Tie> {
    let mut ties = of_ports(stack);
    ties.extend(of_mounts(stack));
    ties
}

/// Warns of each path outside the project that this deploy is the first to turn into a volume or an upload.
pub(super) fn warn_of_outer_paths(work: &mut Work<'_>) {
    let deployed = work.facts.deployed.iter().map(|it| &it.spec);
    let containers = Vec::from_iter(deployed.flat_map(|it| &it.task_template.container_spec));
    let is_new = |row: &Decision| {
        !containers.iter().any(|it| {
            it.mounts.iter().any(|it| it.source == row.name)
                || (it.secrets.iter()).any(|it| it.secret_name.starts_with(&row.name))
        })
    };
    for row in &work.report.decisions {
        let is_outside = row.source.starts_with(['/', '~']) || below(&row.source, "..").is_some();
        let what = match row.kind {
            "volume" => format!(
                "other projects do not see what it writes to volume {}",
                row.name
            ),
            "files" => "it gets what other projects write there only with the next deploy".into(),
            _ => continue,
        };
        if is_outside && is_new(row) {
            work.warnings.push(Warning {
                about: format!("stack {}", work.project.name),
                message: format!(
                    "{} is outside the project, and no longer shared: {what}. To share files between stacks, mount one named volume in both",
                    row.source
                ),
            });
        }
    }
}
