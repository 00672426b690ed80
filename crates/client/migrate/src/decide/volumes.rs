//! Decides which volumes of which hosts are copied, through which containers, and whether they are claimed.

use super::archive::Contents;
use super::nodes::TASK_LABEL;
use super::services::{Migrant, State, is_scaled_to_zero};
use super::{DockerHost, Source, Swarms, is_ready, path_of};
use crate::report::{Level, Report};
use api_types::container::{Container, MountPoint};
use api_types::events::Event;
use api_types::mount::Mount;
use api_types::swarm::Node;
use api_types::volume::Volume;
use notation::mounts::{CLAIM_LABEL, VolumeMount};
use notation::template::service as template;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The service of a claim that an import has created.
const IMPORTED: &str = "(imported)";
/// The length of the random name of an anonymous volume.
const ANONYMOUS_NAME_LENGTH: usize = 64;

/// The finding for a claimed copy that a user's service has in Starling.
const KEPT: &str =
    "Starling's is kept and not compared, because its service was deployed or started by hand";

/// A service's use of a volume.
pub(crate) struct User<'a> {
    pub(crate) service: &'a Migrant<'a>,
    mount: &'a Mount,
    /// Whether one task has the volume, as opposed to each host having its own.
    is_single: bool,
    /// The node of the newest task that mounted it.
    last_node: Option<&'a str>,
}

/// The users of each volume, by its name.
pub(crate) type Users<'a> = BTreeMap<String, Vec<User<'a>>>;

/// One host's volume that goes to Starling.
pub(crate) struct Transfer<'a> {
    pub(crate) volume: &'a Volume,
    /// The index of Docker's host.
    pub(crate) host: usize,
    pub(crate) node: &'a Node,
    pub(crate) claims: bool,
    /// Whether a user runs its service in Starling, so that files there are newer than Docker's.
    pub(crate) keeps_ours: bool,
    /// The container and the path at which it is read. `None` for a volume whose files are on a device or a server.
    pub(crate) reader: Option<(&'a str, &'a str)>,
}

pub(crate) fn users<'a>(
    swarms: &'a Swarms,
    migrants: &'a [Migrant<'a>],
    report: &mut Report,
) -> Users<'a> {
    let (source, mut users) = (&swarms.source, Users::new());
    for service in migrants {
        let (mode, tasks) = (&service.spec.mode, source.tasks_that_ran(service.docker));
        let count = mode.replicated.as_ref().map(|it| it.replicas.unwrap_or(1));
        let count = count.or(mode
            .replicated_job
            .as_ref()
            .map(|it| it.total_completions.unwrap_or(1)));
        let mounts = service.container().into_iter().flat_map(|it| &it.mounts);
        for mount in mounts.filter(|it| it.kind == "volume" && !it.source.is_empty()) {
            let fields = template::fields(&mount.source).unwrap_or_default();
            let has = |field: &str| fields.iter().any(|it| it == field);
            let is_renamed = has(".Node.Hostname") && !swarms.renames.is_empty();
            if (has(".Node.ID") || has(".Service.ID") || is_renamed) && service.is_open() {
                report.add(Level::Error, &service.object(), format!(
                    "the name of its volume {} contains an ID or hostname that changes: deploy the service yourself, and use 'starling volume import'",
                    mount.source
                ));
            }
            let volume = VolumeMount {
                labels: mount.volume_options.as_ref().map(|it| &it.labels),
                ..VolumeMount::default()
            };
            let is_single = count.is_some_and(|it| it <= 1 || has(".Task.Slot"))
                && !volume.opts_out()
                && !has(".Node.Hostname");
            // Slots and nodes without a task may have a volume too.
            let ran = tasks
                .iter()
                .map(|it| (it.slot.unsigned_abs(), it.node_id.as_str(), true));
            let slots = (1..=count.unwrap_or(1).max(1)).map(|slot| (slot, "", false));
            let nodes = source.nodes.iter().map(|it| (0, it.id.as_str(), false));
            let others = match has(".Node.Hostname") {
                true => Vec::from_iter(nodes),
                false => Vec::from_iter(slots),
            };
            let mut names = BTreeSet::new();
            for (slot, node, has_run) in ran.chain(others) {
                let context = json!({
                    "Service": {"Name": service.spec.name, "Labels": service.spec.labels},
                    "Node": {"Hostname": source.hostname(node)},
                    "Task": {"Slot": slot.to_string()},
                });
                if let Ok(name) = template::expand(&mount.source, &context)
                    && names.insert(name.clone())
                {
                    let last_node = has_run.then_some(node);
                    users.entry(name).or_default().push(User {
                        service,
                        mount,
                        is_single,
                        last_node,
                    });
                }
            }
        }
    }
    users
}

/// Reports what cannot be copied now, and returns the rest. `takes_all` includes the volumes that no service uses.
pub(crate) fn transfers<'a>(
    swarms: &'a Swarms,
    users: &Users,
    takes_all: bool,
    report: &mut Report,
) -> Vec<Transfer<'a>> {
    let mut found: BTreeMap<&str, Vec<(usize, &Volume)>> =
        users.keys().map(|it| (it.as_str(), Vec::new())).collect();
    for (index, host) in swarms.source.hosts.iter().enumerate() {
        for volume in &host.volumes {
            if !is_anonymous(&volume.name) || users.contains_key(&volume.name) {
                found.entry(&volume.name).or_default().push((index, volume));
            } else if takes_all {
                note_anonymous(host, volume, report);
            }
        }
    }
    let mut transfers: Vec<Transfer> = Vec::new();
    for (name, copies) in found {
        let users = users.get(name).map_or(&[][..], Vec::as_slice);
        let is_selected = takes_all || users.iter().any(|it| it.service.is_selected);
        // Starling creates a volume that its mount describes. The dry run of the service judges the driver.
        let is_described = |user: &User| {
            let driver = user
                .mount
                .volume_options
                .as_ref()
                .and_then(|it| it.driver_config.as_ref());
            driver.is_some_and(|it| {
                !it.options.is_empty() || !matches!(it.name.as_str(), "" | "local")
            })
        };
        let is_external =
            users.iter().any(is_described) && !copies.iter().any(|it| is_on_disk(it.1));
        if !is_selected || is_external || users.iter().any(|it| it.service.state == State::Switched)
        {
            continue;
        }
        let mut say = |level, text: String| {
            // Nothing waits for a volume that no service uses.
            let level = if users.is_empty() { Level::Note } else { level };
            report.add(level, &format!("volume {name}"), text);
        };
        let is_share = |it: &(usize, &Volume)| it.1.driver == "local" && !is_on_disk(it.1);
        if let Some(&(host, volume)) = copies.first()
            && copies.iter().all(is_share)
        {
            if users.is_empty() {
                say(Level::Note, "its files are on a device or a server, and no service uses it, so it is not created".into());
                continue;
            }
            // A node that lacks it would create an empty local volume, and claim that.
            let nodes = swarms.target.nodes.iter().filter(|it| is_ready(it));
            transfers.extend(nodes.map(|node| Transfer {
                volume,
                host,
                node,
                claims: false,
                keeps_ours: false,
                reader: None,
            }));
            continue;
        }
        let keeps_ours = users.iter().any(|it| it.service.state == State::Foreign);
        if keeps_ours && let Some((level, why)) = taken_over(swarms, name, users) {
            say(level, why);
            continue;
        }
        let home = match home(&swarms.source, users, &copies) {
            Ok(home) => home,
            Err(why) => {
                say(Level::Error, why);
                continue;
            }
        };
        if home.is_none()
            && !users.is_empty()
            && copies.iter().all(|it| is_on_disk(it.1))
            && (1..swarms.source.nodes.len()).contains(&copies.len())
        {
            let hosts = Vec::from_iter(
                copies
                    .iter()
                    .map(|it| swarms.source.hosts[it.0].info.name.as_str()),
            );
            say(
                Level::Note,
                format!(
                    "it gets no claim, so as in Docker, only tasks on {} find its files",
                    hosts.join(", ")
                ),
            );
        }
        for (host, volume) in copies {
            let hostname = &swarms.source.hosts[host].info.name;
            if home.is_some_and(|it| it != host) && users.iter().all(|it| it.is_single) {
                say(
                    Level::Note,
                    format!(
                        "the one on {hostname} is not copied, because its service last ran on another host"
                    ),
                );
                continue;
            }
            match transfer(swarms, users, host, volume) {
                Ok(new)
                    if transfers
                        .iter()
                        .any(|it| it.volume.name == name && it.node.id == new.node.id) =>
                {
                    transfers.retain(|it| it.volume.name != name);
                    say(
                        Level::Error,
                        format!(
                            "those of two hosts would go to {}: pair each host with its own node",
                            new.node.description.hostname
                        ),
                    );
                    break;
                }
                Ok(transfer) => transfers.push(Transfer {
                    keeps_ours,
                    claims: home == Some(host) && transfer.reader.is_some(),
                    ..transfer
                }),
                Err((level, why)) => say(level, format!("on {hostname}, {why}")),
            }
        }
    }
    transfers
}

/// Why a volume is left alone although a user has deployed or started its service in Starling.
fn taken_over(swarms: &Swarms, name: &str, users: &[User]) -> Option<(Level, String)> {
    let runs_twice = |it: &&User| {
        it.service.state == State::Foreign
            && !it.mount.read_only
            && swarms.source.runs(it.service.docker)
    };
    if let Some(user) = users.iter().find(runs_twice) {
        return Some((
            Level::Error,
            format!(
                "{} was deployed or started in Starling while Docker's still writes to the volume: remove it from Starling until the switch",
                user.service.object()
            ),
        ));
    }
    let claim = swarms.target.claims.iter().find(|it| it.volume == name)?;
    Some(match claim.service.as_str() {
        IMPORTED => (Level::Note, KEPT.into()),
        service => (
            Level::Error,
            format!(
                "Starling's service {service} has created its own, which is kept and may lack Docker's files: only if its files are not needed, remove that service and repeat the command"
            ),
        ),
    })
}

/// The finding for a volume without a claim that a user's service has in Starling. Its tasks may have created it.
pub(crate) fn kept(we_have_files: bool, docker_has_files: bool) -> (Level, &'static str) {
    match !we_have_files && docker_has_files {
        true => (
            Level::Error,
            "Starling's is empty and Docker's is not, but its service was deployed or started by hand: remove that service, and repeat the command",
        ),
        false => (
            Level::Note,
            "Starling's is kept and not compared, because its service was deployed or started by hand; it may lack Docker's files, unless an earlier run has copied them",
        ),
    }
}

pub(crate) fn is_anonymous(name: &str) -> bool {
    name.len() == ANONYMOUS_NAME_LENGTH && name.bytes().all(|it| it.is_ascii_hexdigit())
}

pub(crate) fn is_on_disk(volume: &Volume) -> bool {
    let described = VolumeMount {
        driver: &volume.driver,
        options: volume.options.as_ref(),
        ..VolumeMount::default()
    };
    described.is_in_data_root()
}

fn note_anonymous(host: &DockerHost, volume: &Volume, report: &mut Report) {
    for container in host.containers.iter().filter(|it| it.state == "running") {
        let service = container.labels.get("com.docker.swarm.service.name");
        if let Some((service, mount)) =
            service.zip(container.mounts.iter().find(|it| it.name == volume.name))
        {
            report.add(Level::Note, &format!("service {service}"), format!(
                "its anonymous volume at {} is not copied; as in Docker, each new task gets an empty one",
                mount.destination
            ));
        }
    }
}

/// The host whose volume is claimed, if any. Docker leaves a volume of the name on each host where a task ever ran.
fn home(
    source: &Source,
    users: &[User],
    copies: &[(usize, &Volume)],
) -> Result<Option<usize>, String> {
    let unread = |node: &str| {
        format!(
            "it may have files on {}: add a --from for that host",
            source.hostname(node)
        )
    };
    let unnamed = source
        .nodes
        .iter()
        .find(|it| source.host_of(&it.id).is_none());
    for user in users.iter().filter(|it| !it.is_single) {
        let tasks = source.tasks_that_ran(user.service.docker);
        // Scaling to 0 removes the tasks that tell where it ran.
        if let Some(node) = unnamed
            && (tasks.is_empty() || is_scaled_to_zero(user.service.docker))
        {
            return Err(unread(&node.id));
        }
        if let Some(task) = tasks
            .iter()
            .find(|it| source.host_of(&it.node_id).is_none() && source.node(&it.node_id).is_some())
        {
            return Err(unread(&task.node_id));
        }
    }
    let mut single = Vec::from_iter(users.iter().filter(|it| it.is_single));
    if single.iter().any(|it| !it.mount.read_only) {
        single.retain(|it| !it.mount.read_only);
    } else if single.len() < users.len() || users.is_empty() {
        return Ok(None);
    }
    let nodes = Vec::from_iter(BTreeSet::from_iter(
        single.iter().filter_map(|it| it.last_node),
    ));
    match nodes[..] {
        [node] => return source.host_of(node).map(Some).ok_or_else(|| unread(node)),
        [a, b, ..] => {
            return Err(format!(
                "services use different volumes of this name on {} and {}, but would share one in Starling: give their mounts the label {CLAIM_LABEL}=false",
                source.hostname(a),
                source.hostname(b)
            ));
        }
        [] => {}
    }
    if let Some(node) = unnamed {
        return Err(unread(&node.id));
    }
    let is_mounted = |(host, volume): &&(usize, &Volume)| {
        mounts(&source.hosts[*host].with_volumes, &volume.name)
            .next()
            .is_some()
    };
    match (copies, &Vec::from_iter(copies.iter().filter(is_mounted))[..]) {
        ([], _) => Ok(None),
        ([(host, _)], _) | (_, [(host, _)]) => Ok(Some(*host)),
        _ => Err("several hosts have one, and no task tells which is current: leave a container that mounts it on that host only".into()),
    }
}

fn transfer<'a>(
    swarms: &'a Swarms,
    users: &[User],
    host: usize,
    volume: &'a Volume,
) -> Result<Transfer<'a>, (Level, String)> {
    let (docker, name) = (&swarms.source.hosts[host], &volume.name);
    let error = |why: String| (Level::Error, why);
    if volume.driver != "local" {
        return Err(error(format!(
            "it has the driver {}, which Starling lacks: move its files to a local volume or a network share",
            volume.driver
        )));
    }
    let node = swarms.counterpart(&docker.info.swarm.node_id);
    let node = node.ok_or_else(|| {
        error(
            "it has no node to go to: join the host to Starling, or pair it with --node OLD=NEW"
                .into(),
        )
    })?;
    let mut transfer = Transfer {
        volume,
        host,
        node,
        claims: false,
        keeps_ours: false,
        reader: None,
    };
    if !is_on_disk(volume) {
        return Ok(transfer);
    }
    let mut readers = mounts(&docker.with_volumes, name)
        .filter(|(container, mount)| shows_exactly(&swarms.source, container, mount));
    let (container, mount) = readers.next().ok_or_else(|| {
        error(format!(
            "it cannot be read, because no container mounts all of it without other mounts inside: run 'docker create -v {name}:/volume:ro,nocopy IMAGE true' there, with any image"
        ))
    })?;
    transfer.reader = Some((&container.id, &mount.destination));
    // A service that is between two tasks has no running container.
    let services = users
        .iter()
        .filter(|it| !it.mount.read_only && swarms.source.runs(it.service.docker));
    let containers = mounts(&docker.with_volumes, name)
        .filter(|(container, mount)| mount.rw && is_running(container));
    let containers =
        containers.map(|(it, _)| format!("container {}", it.name.trim_start_matches('/')));
    match services
        .map(|it| it.service.object())
        .chain(containers)
        .next()
    {
        Some(writer) => Err((
            Level::Wait,
            format!("{writer} can write to it, so it is copied once that has stopped"),
        )),
        None => Ok(transfer),
    }
}

fn mounts<'a>(
    containers: &'a [Container],
    volume: &'a str,
) -> impl Iterator<Item = (&'a Container, &'a MountPoint)> {
    let all = containers
        .iter()
        .flat_map(|container| container.mounts.iter().map(move |it| (container, it)));
    all.filter(move |(_, mount)| mount.kind == "volume" && mount.name == volume)
}

fn is_running(container: &Container) -> bool {
    container
        .state
        .as_ref()
        .is_none_or(|it| it.running || it.restarting)
}

/// Whether an archive of the mount has the whole volume and nothing else. Docker descends into other mounts.
fn shows_exactly(source: &Source, container: &Container, mount: &MountPoint) -> bool {
    let mut asked = container.host_config.iter().flat_map(|it| &it.mounts);
    let is_part = asked.any(|it| {
        it.source == mount.name
            && it
                .volume_options
                .as_ref()
                .is_some_and(|it| !it.subpath.is_empty())
    });
    let mut paths = Vec::from_iter(container.mounts.iter().map(|it| it.destination.clone()));
    let task = container
        .config
        .as_ref()
        .and_then(|it| it.labels.get(TASK_LABEL));
    let task = source.tasks.iter().find(|it| Some(&it.id) == task);
    if let Some(spec) = task.and_then(|it| it.spec.container_spec.as_ref()) {
        paths.extend(
            spec.secrets
                .iter()
                .flat_map(|it| &it.file)
                .map(|it| path_of(it, "/run/secrets")),
        );
        paths.extend(
            spec.configs
                .iter()
                .flat_map(|it| &it.file)
                .map(|it| path_of(it, "")),
        );
    }
    let is_inside = |path: &String| {
        *path != mount.destination && Path::new(path).starts_with(&mount.destination)
    };
    let is_gone = container
        .state
        .as_ref()
        .is_some_and(|it| it.dead || it.status == "removing");
    !is_part && !is_gone && !paths.iter().any(is_inside)
}

/// A container that may have written to the volume between two looks at its containers.
pub(crate) fn writer_since<'a>(
    before: &[Container],
    now: &'a [Container],
    volume: &'a str,
) -> Option<&'a str> {
    let started = |it: &Container| {
        it.state
            .as_ref()
            .filter(|it| it.status != "created")
            .map(|it| it.started_at.clone())
    };
    let mut writers = mounts(now, volume)
        .filter(|(_, mount)| mount.rw)
        .map(|it| it.0);
    let writer = writers.find(|now| {
        is_running(now)
            || started(now) != before.iter().find(|it| it.id == now.id).and_then(started)
    })?;
    Some(writer.name.trim_start_matches('/'))
}

/// A container that mounted the volume for writing, by Docker's events, and no longer exists.
pub(crate) fn removed_writer(events: &[Event], now: &[Container], volume: &str) -> Option<String> {
    let mounts = events
        .iter()
        .filter(|it| it.action == "mount" && it.actor.id == volume);
    let attributes = mounts.map(|it| &it.actor.attributes);
    let writable = attributes.filter(|it| it.get("read/write").is_none_or(|it| it != "false"));
    let mut writers = writable.filter_map(|it| it.get("container"));
    writers
        .find(|id| !now.iter().any(|it| it.id == **id))
        .map(|id| format!("{id:.12}"))
}

/// What becomes of a volume that Starling has already.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Unchanged,
    /// With `force`, its files are replaced.
    Import {
        force: bool,
    },
    Conflict,
}

pub(crate) fn verdict(
    ours: &Contents,
    theirs: &Contents,
    lacks_claim: bool,
    may_overwrite: bool,
) -> Verdict {
    match ours == theirs {
        // An interrupted import may have stored the files without the claim.
        true if lacks_claim => Verdict::Import { force: true },
        true => Verdict::Unchanged,
        false if !ours.has_files() => Verdict::Import { force: false },
        false if may_overwrite => Verdict::Import { force: true },
        false => Verdict::Conflict,
    }
}
