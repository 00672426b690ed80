//! Labels the services for standbys and backups, and refuses the volumes that can have neither.

use std::collections::BTreeSet;

use api_types::mount::Mount;
use api_types::service::ServiceSpec;
use api_types::standby::STANDBY_LABEL;
use notation::conditions::Condition;
use notation::mounts::{
    DISPOSABLE_MOUNTS_LABEL, PROTECTED_STANDBY as SYNC, SHARED_MOUNTS_LABEL, Storage, VolumeMount,
};

use super::backups::{self, BACKUP_LABEL};
use super::hosts::shares_host;
use super::volumes::is_single;
use super::{Decision, Loss, Mode, PROTECTED, Report, Work, is_listed, mounts};
use crate::Warning;
use crate::stack::Stack;

const SNAPSHOT_LABEL: &str = "starling.snapshot";
const BEFORE_LABEL: &str = "starling.snapshot.before";

const ROUNDS: &str = "every=1m,failover=auto";
const ROUNDS_LOSE: &str = "with `--protect=rounds`, a lost host loses up to 5 minutes of writes";

/// The round trip from which a deploy whose writes would wait asks for the kind of standbys, in nanoseconds. A client would get
/// under 100 writes a second.
const DISTANT: i64 = 10_000_000;
/// Rounds stay down to this one, so that hosts near the limit do not replace their tasks with each deploy.
const CLOSE: i64 = DISTANT / 2;
/// The hosts that keep a majority of managers when one is lost.
const ENOUGH_HOSTS: u64 = 3;

fn volume_of(mount: &Mount) -> VolumeMount<'_> {
    let options = mount.volume_options.as_ref();
    let driver = options.and_then(|it| it.driver_config.as_ref());
    VolumeMount {
        name: &mount.source,
        driver: driver.map_or("", |it| &it.name),
        options: driver.map(|it| &it.options),
        labels: options.map(|it| &it.labels),
    }
}

/// Whether a mount has a volume whose data a task would miss on another host.
pub(in crate::stack) fn needs_claim(spec: &ServiceSpec, mount: &Mount) -> bool {
    mount.kind == "volume"
        && !is_listed(spec, SHARED_MOUNTS_LABEL, mount)
        && !is_listed(spec, DISPOSABLE_MOUNTS_LABEL, mount)
        && matches!(
            volume_of(mount).storage(),
            Storage::Claimable | Storage::Host
        )
}

/// Whether a mount has a named volume whose files are worth keeping.
pub fn has_data(spec: &ServiceSpec, mount: &Mount) -> bool {
    mount.kind == "volume"
        && !is_listed(spec, DISPOSABLE_MOUNTS_LABEL, mount)
        && !matches!(
            volume_of(mount).storage(),
            Storage::Nothing | Storage::Anonymous
        )
}

/// No lease stops a task that writes to a share. Several replicas are made for that, but a single one may not be.
fn ask_about_share(work: &mut Work<'_>, spec: &ServiceSpec) {
    let is_share = |it: &&Mount| {
        !it.read_only
            && has_data(spec, it)
            && volume_of(it).storage() == Storage::Shared
            && !is_listed(spec, SHARED_MOUNTS_LABEL, it)
    };
    let waits = |it: &ServiceSpec| it.starling.iter().any(|it| it.host_wait.value().is_some());
    let is_decided = !is_single(spec) || waits(spec) || work.deployed(spec).is_some_and(waits);
    if let Some(mount) = mounts(spec).iter().find(is_share).filter(|_| !is_decided) {
        let what = format!(
            "writes to the share {}, also from a host that is cut off while its replacement runs",
            mount.source
        );
        let remedy = "if only one task may write there, give it `x-host-wait: forever`".into();
        let running = work.protected(spec).map_or(&[][..], mounts);
        let has_it = running.iter().any(|it| it.source == mount.source);
        work.ask(spec, Condition::SharedWriter, has_it, (what, remedy));
    }
}

/// The swarm does not choose between hosts that have files.
fn ask_about_split(work: &mut Work<'_>, spec: &ServiceSpec, own: &Uses) {
    let mut split = work.facts.swarm.data.iter().flat_map(|it| &it.split);
    if let Some(volume) = split.find(|it| own.writes && own.all.contains(*it)) {
        let what = format!(
            "has volume {volume}, which has files on several hosts, and so would not be protected"
        );
        let remedy =
            format!("choose the host whose files count with `starling volume claim {volume} NODE`");
        let has_it = work.protected(spec).is_some();
        work.ask(spec, Condition::SplitVolume, has_it, (what, remedy));
    }
}

/// Whether it also can have a claim. Refuses a volume whose data would stay on its host.
fn is_claimable(work: &mut Work<'_>, spec: &ServiceSpec, mount: &Mount) -> bool {
    if !needs_claim(spec, mount) {
        return false;
    }
    let volume = volume_of(mount);
    if volume.has_network_type() {
        // 0.6.0 accepts this bind, and its directory may well be a share.
        let what = format!(
            "has volume {}, which binds a directory of its host whatever its type says, and is not protected",
            mount.source
        );
        let remedy = format!(
            "if each host mounts the same share there, write `{SHARED_MOUNTS_LABEL}: {}` below deploy.labels",
            mount.target
        );
        let running = work.protected(spec).map_or(&[][..], mounts);
        let has_it = running.iter().any(|it| it.source == mount.source);
        work.ask(spec, Condition::HostDirectory, has_it, (what, remedy));
        return false;
    }
    let is_shared = !mount.source.contains(".Task.Slot");
    let (why, cure) = if !volume.option("device").is_empty() {
        ("has a device of its host", "remove its driver_opts")
    } else if !volume.is_in_data_root() {
        (
            "is not in the data root",
            "remove its driver and driver_opts",
        )
    } else if spec.mode.global.is_some() || spec.mode.global_job.is_some() {
        ("is another one on each host", "remove `mode: global`")
    } else if !volume.is_claimable() {
        (
            "is another one on each host",
            "remove the node from its name",
        )
    } else if is_shared && needs_several_hosts(spec) {
        let cure = "write `replicas: 1`, or remove the placement or the port in host mode that spreads the tasks";
        ("is another one on each host", cure)
    } else {
        return true;
    };
    let (volume, target) = (&mount.source, &mount.target);
    if !mount.read_only {
        let why = format!(
            "volume {volume} {why}, so it cannot be protected: {cure}; if its files may be lost, write `{DISPOSABLE_MOUNTS_LABEL}: {target}` below deploy.labels"
        );
        work.refuse(spec, "volumes", why);
    }
    false
}

fn needs_several_hosts(spec: &ServiceSpec) -> bool {
    let tasks = (spec.mode.replicated.as_ref())
        .and_then(|it| it.replicas)
        .unwrap_or(1);
    let placement = spec.task_template.placement.clone().unwrap_or_default();
    let mut ports = spec.endpoint_spec.iter().flat_map(|it| &it.ports);
    tasks > 1
        && ((1..tasks).contains(&placement.max_replicas)
            || !placement.preferences.is_empty()
            || ports.any(|it| it.publish_mode == "host" && it.published_port != 0))
}

/// Such a service gets no standbys.
pub(super) fn stops_for_snapshots(spec: &ServiceSpec) -> bool {
    (spec.labels.get(SNAPSHOT_LABEL)).is_some_and(|it| it.contains("mode=stop"))
}

/// The volumes of a service.
#[derive(Default)]
struct Uses {
    all: BTreeSet<String>,
    writes: bool,
}

/// What protects the volumes of a group of services.
struct Protection {
    /// The value of the label for standbys. A group that stops for its snapshots has none.
    standby: Option<String>,
    /// The value of the label for backups.
    backup: String,
    has_own_labels: bool,
}

pub(super) fn label(work: &mut Work<'_>, stack: &mut Stack) {
    let uses = uses_of(work, stack);
    let Some(first) = uses.iter().position(|own| !own.all.is_empty()) else {
        return;
    };
    if !work.facts.swarm.has_claims {
        let why = "the swarm does not keep tasks with their volumes: run `starling swarm update --volume-claims`";
        return work.refuse(&stack.services[first], "volumes", why.into());
    }
    if work.facts.is_disposable {
        let text = "The stack is disposable, so its volumes get no standbys or backups.";
        return work.report.summary.push(text.into());
    }
    let (standby, question) = match choose(work) {
        Ok(standby) => (standby, None),
        Err(question) => (ROUNDS, Some(question)),
    };
    // All are chosen before any is labelled, so that only the file's labels count.
    let protections = Vec::from_iter(uses.iter().map(|own| {
        let group = group_of(own, &uses).into_iter();
        let group = Vec::from_iter(group.map(|index| &stack.services[index]));
        Protection::choose(work, &group, standby)
    }));
    for ((spec, own), protection) in stack.services.iter_mut().zip(&uses).zip(protections) {
        protection.label(spec, own, &uses);
        protection.report(work, spec, own, &uses);
    }
    let is_used = |spec: &ServiceSpec| {
        spec.labels
            .get(STANDBY_LABEL)
            .is_some_and(|it| it == standby)
    };
    if let Some(message) = question.filter(|_| stack.services.iter().any(is_used)) {
        let about = format!("stack {}", stack.name);
        work.refusals.push(Warning { about, message });
    }
    summarize(work, standby);
}

/// For each service, the volumes that have or get a claim.
fn uses_of(work: &mut Work<'_>, stack: &Stack) -> Vec<Uses> {
    // A volume that services only read has a claim if it was imported.
    let mut written = BTreeSet::from_iter(work.facts.swarm.volumes.iter().cloned());
    let mut uses = Vec::new();
    for spec in &stack.services {
        let mut own = Uses::default();
        for mount in mounts(spec) {
            if !is_claimable(work, spec, mount) {
                continue;
            }
            own.all.insert(mount.source.clone());
            if !mount.read_only {
                own.writes = true;
                written.insert(mount.source.clone());
            }
        }
        ask_about_share(work, spec);
        ask_about_split(work, spec, &own);
        uses.push(own);
    }
    for own in &mut uses {
        own.all.retain(|volume| written.contains(volume));
    }
    uses
}

impl Protection {
    /// The strictest label of a group counts, so a default would override the file's.
    fn choose(work: &Work<'_>, group: &[&ServiceSpec], default: &str) -> Protection {
        let in_file = |key: &str| group.iter().find_map(|spec| spec.labels.get(key)).cloned();
        let stops = in_file(SNAPSHOT_LABEL).is_some_and(|text| text.contains("mode=stop"));
        let standby = in_file(STANDBY_LABEL).or((!stops).then(|| default.into()));
        // A command before each snapshot is too much for each minute.
        let is_tracked = is_sync(standby.as_deref()) && in_file(BEFORE_LABEL).is_none();
        Protection {
            standby,
            backup: in_file(BACKUP_LABEL).unwrap_or_else(|| backups::label(work, is_tracked)),
            has_own_labels: group.iter().any(|spec| has_own_labels(spec)),
        }
    }

    fn label(&self, spec: &mut ServiceSpec, own: &Uses, uses: &[Uses]) {
        // A reader follows one writer's volumes by itself. Its label would join those of several, which only
        // the stack's one host should do.
        let follows = !shares_host(spec)
            && (uses.iter()).any(|other| other.writes && own.all.is_subset(&other.all));
        if let Some(standby) = &self.standby
            && (own.writes || !(follows || own.all.is_empty()))
        {
            let entry = spec.labels.entry(STANDBY_LABEL.into());
            entry.or_insert(standby.clone());
        }
        if own.writes {
            let entry = spec.labels.entry(BACKUP_LABEL.into());
            entry.or_insert(self.backup.clone());
        }
    }

    /// Adds the rows of a service's volumes, and its warnings.
    fn report(&self, work: &mut Work<'_>, spec: &ServiceSpec, own: &Uses, uses: &[Uses]) {
        let prefix = format!("{}_", work.project.name);
        for volume in &own.all {
            let row = Decision {
                source: volume.strip_prefix(&prefix).unwrap_or(volume).into(),
                kind: "volume",
                name: volume.clone(),
                detail: format!("volume {volume}"),
                ..Decision::default()
            };
            let row = work.decide(spec, row);
            row.standby = self.standby.clone().unwrap_or_default();
            if (uses.iter()).any(|other| other.writes && other.all.contains(volume)) {
                row.backup = self.backup.clone();
            } else {
                note(row, ", without backups, because no service writes to it");
            }
            if self.has_own_labels {
                note(row, ", with the file's labels");
            }
        }
        let replicas = spec.mode.replicated.as_ref().and_then(|it| it.replicas);
        if replicas > Some(1) && own.all.iter().any(|name| !name.contains(".Task.Slot")) {
            let why = "they share a volume, so all run on its host, and fail over together";
            work.warn(spec, "deploy.replicas", why.into());
        }
    }
}

pub(super) fn is_sync(standby: Option<&str>) -> bool {
    standby.is_some_and(|text| text.contains("sync="))
}

/// Several services may mount the volume of one row.
fn note(row: &mut Decision, text: &str) {
    if !row.detail.contains(text) {
        row.detail += text;
    }
}

fn has_own_labels(spec: &ServiceSpec) -> bool {
    [STANDBY_LABEL, BACKUP_LABEL, SNAPSHOT_LABEL]
        .iter()
        .any(|key| spec.labels.contains_key(*key))
}

/// The indexes of the services that volumes connect with this one.
fn group_of(own: &Uses, uses: &[Uses]) -> BTreeSet<usize> {
    let (mut volumes, mut group) = (own.all.clone(), BTreeSet::new());
    let next = |volumes: &BTreeSet<String>, group: &BTreeSet<usize>| {
        (0..uses.len()).find(|it| !group.contains(it) && !uses[*it].all.is_disjoint(volumes))
    };
    while let Some(index) = next(&volumes, &group) {
        volumes.extend(uses[index].all.iter().cloned());
        group.insert(index);
    }
    group
}

/// Whether a protected service of the stack runs with these standbys.
fn has_had(work: &Work<'_>, standby: &str) -> bool {
    let mut labels = work.facts.deployed.iter().map(|it| &it.spec.labels);
    labels.any(|it| {
        it.contains_key(PROTECTED) && it.get(STANDBY_LABEL).is_some_and(|value| value == standby)
    })
}

/// How far apart the hosts of a stack with `sync=write` are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Distance {
    millis: i64,
    /// Whether the stack does not run with such standbys yet.
    is_new: bool,
}

/// Completes a report with the leader's word on why the stack's writes would wait, which is empty if only its answers do.
/// Returns a warning, if one is due.
///
/// # Errors
/// With a question for the user, if the writes would begin to wait for distant hosts.
pub fn judge_waits(report: &mut Report, open_exit: Option<&str>) -> Result<Option<String>, String> {
    if open_exit == Some("") {
        return Ok(None);
    }
    let because = open_exit
        .map(|it| format!(", because {it}"))
        .unwrap_or_default();
    let has_waits = report
        .decisions
        .iter()
        .any(|it| it.standby.contains("sync=write"));
    if has_waits && open_exit.is_some() {
        let text = format!(
            "Each write waits for a standby{because}. Otherwise only the stack's answers would."
        );
        report.summary.push(text);
    }
    match report.distance {
        Some(Distance {
            millis,
            is_new: true,
        }) => Err(format!(
            "the hosts are {millis} ms apart: with `--protect=sync`, no write is lost, but each waits that long{because}; {ROUNDS_LOSE}"
        )),
        Some(Distance { millis, .. }) => Ok(Some(format!(
            "the hosts are {millis} ms apart, and each write waits that long: --protect=rounds is faster, but a lost host then loses up to 5 minutes"
        ))),
        None => Ok(None),
    }
}

/// Only a user chooses to lose writes, so a measurement never leads to rounds. Fails with the question for that user.
fn choose(work: &Work<'_>) -> Result<&'static str, String> {
    let had = |text: &str| has_had(work, text);
    let round_trip = work.facts.swarm.round_trip;
    match work.options.mode {
        Some(Mode::Sync) => Ok(SYNC),
        Some(Mode::Rounds) => Ok(ROUNDS),
        _ if had(SYNC) => Ok(SYNC),
        _ if had(ROUNDS) && (work.facts.remaps_users || !(1..CLOSE).contains(&round_trip)) => {
            Ok(ROUNDS)
        }
        _ if work.facts.remaps_users => Err(format!(
            "with userns-remap, standbys cannot get every write: {ROUNDS_LOSE}"
        )),
        _ => Ok(SYNC),
    }
}

fn summarize(work: &mut Work<'_>, standby: &str) {
    let (swarm, rows) = (&work.facts.swarm, &work.report.decisions);
    let is_chosen = work.options.mode != Some(Mode::Auto);
    let mut warnings = Vec::new();
    if rows.iter().any(|it| it.standby == standby) {
        work.report.summary.push(match standby {
            SYNC => "Standbys get every write, and take over by themselves.".into(),
            _ => "Standbys get a copy each minute, and take over by themselves. A lost host loses the writes since then, at most those of 5 minutes.".into(),
        });
        let is_slow = standby == SYNC && !is_chosen && swarm.round_trip >= DISTANT;
        work.report.distance = is_slow.then_some(Distance {
            millis: swarm.round_trip / 1_000_000,
            is_new: !has_had(work, SYNC),
        });
    }
    let new = rows
        .iter()
        .filter(|it| it.standby.contains("sync=") && !swarm.volumes.contains(&it.name));
    let new = BTreeSet::from_iter(new.map(|it| &it.name)).len() as u64;
    if let Some(room) = swarm.sync_room.filter(|room| new > *room) {
        let what = format!(
            "no two hosts have room for {new} more synchronous volumes, only for {room}, so they would get no standbys"
        );
        let remedies = vec!["add a host".into(), "use `--protect=rounds`".into()];
        work.losses
            .push(Loss::named(what, remedies, "no-standbys".into()));
    }
    let lines = backups::summary(work);
    work.report.summary.extend(lines);
    let lacking = [
        (swarm.hosts < ENOUGH_HOSTS).then_some("failovers need three hosts"),
        (!swarm.has_backups).then_some("backups need `starling backup set`"),
    ];
    let lacking = Vec::from_iter(lacking.into_iter().flatten()).join(", and ");
    if !lacking.is_empty() {
        let text = format!("This is not in force yet: {lacking}.");
        work.report.summary.push(text);
    }
    if swarm.hosts < ENOUGH_HOSTS {
        warnings.push(format!(
            "the swarm has {} of the {ENOUGH_HOSTS} hosts that a failover needs: standbys begin as soon as hosts join as managers, as with `starling machine create --role manager`",
            swarm.hosts
        ));
    }
    let about = format!("stack {}", work.project.name);
    work.warnings
        .extend(warnings.into_iter().map(|message| Warning {
            about: about.clone(),
            message,
        }));
}
