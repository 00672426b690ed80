//! Claimed volumes and their backups.

use crate::{Kind, SWARM, on_host, since, stack_of, standbys};
use leader::volumes::advice::{backup_label, deploy_protected, standby_label};
use leader::volumes::backups::{check_obstacle, images, obstacle};
use model::problem::Problem;
use model::volume::backup::{
    BACKUP_LABEL, Failure, IMAGES_REPOSITORY, RunError, Stretch, StretchedBy, VolumeBackups,
};
use model::volume::claim::{LocalVolume, Mounted};
use model::volume::copies::Doubt;
use model::volume::restore::{advice, import_command};
use model::volume::standby::Status;
use model::{
    Availability, Claim, ClaimState, Cluster, Feature, NodeState, Service, Task, Timestamp,
};
use notation::units::human_duration;
use std::collections::BTreeMap;
use store::Store;

/// The volumes that one problem names.
const MAX_NAMED: usize = 10;
/// The age at which a backup without a schedule no longer counts as protection. It outlasts a weekly one by a script.
const OLD_BACKUP: std::time::Duration = std::time::Duration::from_secs(8 * 24 * 3600);
pub(crate) const SET_DESTINATION: &str = "run 'starling backup set'";
pub(crate) const TURN_ON: &str = "'starling swarm update --volume-claims'";

pub(crate) fn of_swarm(
    view: &Store,
    cluster: &Cluster,
    heard: &[Status],
    now: Timestamp,
) -> Vec<Problem> {
    let (state, are_on) = (&cluster.volume_backups, cluster.spec.volume_claims);
    let mut all = Vec::from_iter(of_destination(view, state));
    all.extend(unversioned(view, state));
    if !are_on {
        all.extend(claims_off(view.services().map(AsRef::as_ref)));
    }
    let mut add = |volume: &str, problem: Problem| {
        let service = view
            .claim(volume)
            .and_then(|it| view.service_by_name(&it.service));
        let stack = service.map(|it| stack_of(it)).unwrap_or_default();
        all.push(Problem {
            volume: volume.into(),
            stack,
            ..problem
        });
    };
    for volume in view.volumes_in_doubt().filter(|_| are_on) {
        if let Some(doubt) = view.doubt(volume) {
            let copies = view
                .copies_of(volume)
                .into_iter()
                .filter(|(_, it)| !it.is_settled);
            let hosts = copies.map(|(node, _)| node.hostname().into()).collect();
            add(
                volume,
                Problem {
                    hosts,
                    ..in_doubt(volume, &doubt)
                },
            );
        }
    }
    let heard = BTreeMap::from_iter(
        heard
            .iter()
            .flat_map(|it| it.volumes.iter().map(move |name| (name, it))),
    );
    let mounted = std::cell::LazyCell::new(|| Mounted::by(view.services().map(AsRef::as_ref)));
    let mut unused = BTreeMap::<_, Vec<&Claim>>::new();
    for claim in view.claims() {
        let lost = stranded(view, claim, now).filter(|_| are_on);
        if lost.is_some() && !mounted.has(claim) {
            unused.entry(&claim.node).or_default().push(claim);
            continue;
        }
        let mut own = standbys::of_claim(
            claim,
            heard.get(&claim.volume).copied(),
            lost.is_some(),
            now,
        );
        own.extend(lost);
        own.extend(standbys::of_deferred_sync(view, claim));
        // Without a destination, nothing would ever end an old failure.
        if state.active_destination().is_some() && claim.state != ClaimState::New {
            own.extend(of_backups(view, claim, now));
        }
        let lacks_protection =
            is_unprotected(claim) || (has_only_old_backup(claim, now) && mounted.has(claim));
        if lacks_protection && !view.has_disposable_data(claim) {
            own.push(unprotected(view, claim, state, mounted.has(claim)));
        }
        own.into_iter().for_each(|it| add(&claim.volume, it));
    }
    all.extend(unused.values().map(|claims| of_unused(claims)));
    all
}

/// One note for the claims on a lost host that no task waits for. There is at least one.
fn of_unused(claims: &[&Claim]) -> Problem {
    let names = notation::text::listed(claims.iter().map(|claim| claim.volume.as_str()), MAX_NAMED);
    let Claim { node, host, .. } = claims[0];
    let text =
        format!("{host} is down or removed, and has volumes that no service mounts: {names}");
    let remedy = "if you no longer need one, run 'starling volume release VOLUME'";
    on_host(host, Kind::VolumesUnused.note(node.as_str(), text, remedy))
}

/// The problem of a swarm without claims, if any of its services needs them.
pub fn claims_off<'a>(services: impl Iterator<Item = &'a Service>) -> Option<Problem> {
    let names = model::volume::claim::at_risk(services).join(", ");
    let text = format!(
        "volume claims are off, so these services can start on an empty volume of another host: {names}"
    );
    let remedy = format!("{TURN_ON} keeps them with their data");
    (!names.is_empty()).then(|| Kind::ClaimsOff.warning(SWARM, text, remedy))
}

/// The problem of a volume of which an operator has to choose a copy.
pub fn in_doubt(volume: &str, doubt: &Doubt) -> Problem {
    let text = format!("{}, so no task starts with it", doubt.problem);
    Kind::VolumeInDoubt.warning(volume, text, &doubt.remedy)
}

fn has_standby(claim: &Claim) -> bool {
    claim.standbys.iter().any(|it| !it.members.is_empty())
}

/// Whether a volume exists, and has no standby, no backup and no schedule for one.
pub fn is_unprotected(claim: &Claim) -> bool {
    let is_backed_up = claim
        .backups
        .iter()
        .any(|it| it.last_good.is_some() || it.policy.every.is_some());
    claim.state != ClaimState::New && !is_backed_up && !has_standby(claim)
}

/// Whether nothing but a backup protects the volume, and nobody seems to make further ones.
fn has_only_old_backup(claim: &Claim, now: Timestamp) -> bool {
    let unscheduled = claim
        .backups
        .as_ref()
        .filter(|it| it.policy.every.is_none());
    let saved = unscheduled.and_then(|it| it.last_good.as_ref());
    !has_standby(claim) && saved.is_some_and(|it| now.since(it.at) > OLD_BACKUP)
}

fn unprotected(view: &Store, claim: &Claim, state: &VolumeBackups, is_mounted: bool) -> Problem {
    let volume = &claim.volume;
    // A claim does not know the backups from before it, such as the one from which its volume was restored.
    let text = format!(
        "volume {volume} has no standby and is not being backed up, so what is written to it is lost with its host"
    );
    if !is_mounted {
        let remedy = format!(
            "no service mounts it: deploy its service again, or run 'starling volume rm {volume}' if you no longer need it"
        );
        return Kind::VolumeUnprotected.note(volume, text, remedy);
    }
    let first = match state.destination {
        Some(_) => String::new(),
        None => format!("{SET_DESTINATION}, and "),
    };
    // A new label for standbys would replace the options of the one that the service has.
    let (labels, shortage) = match &claim.standbys {
        Some(standbys) => (
            backup_label(standbys.policy.is_sync),
            "; the standby that it asks for needs another active node",
        ),
        None => (
            format!("{} and {}", standby_label(), backup_label(true)),
            "",
        ),
    };
    let service = view.service_by_name(&claim.service);
    let protect = service.and_then(|it| deploy_protected(it));
    let protect = protect.unwrap_or_else(|| format!("label its service {labels}"));
    let remedy = format!("{first}{protect}{shortage}");
    Kind::VolumeUnprotected.note(volume, text, remedy)
}

/// The remedy for a task that waits for a volume on a drained or paused node.
pub(crate) fn on_inactive_node(view: &Store, task: &Task) -> Option<String> {
    let volumes = task.node.is_none().then(|| view.local_volumes(task))?;
    volumes.iter().find_map(|LocalVolume { name, .. }| {
        let node = view.node(&view.claim(name)?.node)?;
        let (host, is_up) = (node.hostname(), node.status.state == NodeState::Ready);
        (is_up && node.spec.availability != Availability::Active).then(|| {
            format!("run 'starling volume move {name} NODE', or 'starling node activate {host}'")
        })
    })
}

/// Advises to choose other data, and names the standby and the last backup that the claim knows of.
pub(crate) fn choice_advice(claim: &Claim, now: Timestamp) -> String {
    let saved = claim.backups.as_ref().and_then(|it| it.last_good.as_ref());
    let age = saved.map(|saved| human_duration(now.since(saved.at)).to_lowercase());
    let known = match (has_standby(claim), age) {
        (true, Some(age)) => format!(" (it has a standby, and a backup that is {age} old)"),
        (false, Some(age)) => format!(" (it has a backup that is {age} old)"),
        (true, None) => " (it has a standby)".into(),
        (false, None) => String::new(),
    };
    advice(&claim.volume) + &known
}

pub(crate) fn stranded(view: &Store, claim: &Claim, now: Timestamp) -> Option<Problem> {
    let (host, status, at) = match view.node(&claim.node) {
        None => (claim.host.as_str(), "removed", None),
        Some(node) if node.status.state == NodeState::Down => {
            (node.hostname(), "down", Some(node.status.since))
        }
        Some(_) => return None,
    };
    let (volume, service) = (&claim.volume, &claim.service);
    let text = format!(
        "volume {volume} of service {service} is claimed on {host}, which is {status}: its tasks wait"
    );
    let mut remedy = format!("bring the host back, or {}", choice_advice(claim, now));
    let stack = view.service_by_name(service).map(|it| stack_of(it));
    if let Some(stack) = stack.filter(|it| !it.is_empty())
        && claim.backups.iter().any(|it| it.last_good.is_some())
    {
        remedy += &format!(
            "; once the host is off, 'starling stack restore --at 0s --force {stack}' restores the whole stack from its last backups"
        );
    }
    if !has_standby(claim) && claim.backups.iter().all(|it| it.last_good.is_none()) {
        remedy += &format!(
            "; if there is none, use an archive with {}, or start without the data after 'starling volume release {volume}'",
            import_command(volume)
        );
    }
    Some(since(
        at,
        on_host(host, Kind::VolumeStranded.warning(volume, text, remedy)),
    ))
}

/// Whether anything will try a failed backup again. If not, the failure is not reported: the removal of a service
/// also fails a backup in progress, and nothing would clear that.
fn awaits_backups(view: &Store, claim: &Claim) -> bool {
    let is_used = view.service_by_name(&claim.service).is_some()
        || view.tasks_using(claim).any(Task::is_wanted);
    claim.backups.iter().any(|it| it.policy.every.is_some())
        || (is_used && !view.has_disposable_data(claim))
}

/// The problems of a claim's backups. They are at most warnings, because a missing backup breaks no service.
pub(crate) fn of_backups(view: &Store, claim: &Claim, now: Timestamp) -> Vec<Problem> {
    let (volume, mut all) = (&claim.volume, Vec::new());
    let Some(backups) = &claim.backups else {
        return all;
    };
    if let Some(damage) = &backups.damage {
        let (text, remedy) = model::volume::backup::damage_problem(volume, damage);
        all.push(Kind::VolumeBackupDamaged.warning(volume, text, remedy));
    }
    if let Some((text, remedy)) = model::volume::backup::shrink_problem(volume, backups) {
        all.push(Kind::VolumeShrunk.warning(volume, text, remedy));
    }
    all.extend(backups.stretch().map(|it| stretched(volume, it)));
    if let Some((text, remedy)) = backups.check_problem(volume, now) {
        let kind = if backups.checks.error.is_none() {
            Kind::VolumeCheckOverdue
        } else {
            Kind::VolumeCheckFailed
        };
        all.push(kind.warning(
            volume,
            text,
            check_obstacle(view, claim, now).unwrap_or(remedy),
        ));
    }
    let mut add = |kind: Kind, text: String| {
        let remedy = match &backups.run {
            Some(_) => "wait for the backup that is running".to_owned(),
            None => obstacle(view, claim).unwrap_or_else(|| {
                format!("remove the cause, and run 'starling volume backup create {volume}'")
            }),
        };
        all.push(on_host(&claim.host, kind.warning(volume, text, remedy)));
    };
    if let Some(Failure {
        run,
        error: RunError::Failed(error),
        ..
    }) = &backups.failure
        && awaits_backups(view, claim)
    {
        let text = match backups.last_good.iter().any(|good| good.run == *run) {
            true => format!(
                "older backups of volume {volume} are damaged or could not be deleted ({error})"
            ),
            false => format!("the last backup of volume {volume} has failed ({error})"),
        };
        add(Kind::VolumeBackupFailed, text);
    }
    if backups.is_overdue(now) {
        let why = match backups.is_misdated(now) {
            true => ", because the last one is dated in the future",
            false => "",
        };
        add(
            Kind::VolumeBackupOverdue,
            format!("the backup of volume {volume} is overdue{why}"),
        );
    }
    all
}

fn stretched(volume: &str, Stretch { every, by }: Stretch) -> Problem {
    let why = match by {
        StretchedBy::Cpu => "each takes too much CPU time",
        StretchedBy::Pause => "each pauses its writers for too long",
        StretchedBy::Traffic => "each causes too much traffic with the destination",
        StretchedBy::Untracked => "its writes are not tracked",
    };
    let minutes = every.as_secs() / 60;
    let text = format!("volume {volume} gets a backup only every {minutes} minutes, because {why}");
    let remedy = format!(
        "to choose the interval yourself, deploy with --backup-every, or write it in the label {BACKUP_LABEL}"
    );
    Kind::VolumeBackupStretched.note(volume, text, remedy)
}

/// The note about a bucket that has not shown that it keeps versions, also because it was never asked.
fn unversioned(view: &Store, state: &VolumeBackups) -> Option<Problem> {
    let destination = state.active_destination()?;
    let text = format!(
        "{} is not known to keep versions, so any host that makes backups can destroy them all",
        destination.location.destination
    );
    let when = match view.has(Feature::BucketVersions) {
        true => "",
        false => " once the upgrade of the managers has ended",
    };
    let remedy = format!("turn on the bucket's versioning, and {SET_DESTINATION} again{when}");
    (destination.location.s3.is_some() && !destination.keeps_versions)
        .then(|| Kind::BucketUnversioned.note(SWARM, text, remedy))
}

pub(crate) fn of_destination(view: &Store, state: &VolumeBackups) -> Option<Problem> {
    if state.destination.as_ref()?.paused {
        let text = "no volume is backed up, because this swarm is a clone and the destination is the original's";
        return Some(Kind::VolumeBackupTarget.note(
            SWARM,
            text,
            format!("{SET_DESTINATION} with another destination"),
        ));
    }
    let failure = state.images_failure.as_ref()?;
    let (pinned, why) = (images::pinned(view), &failure.error);
    let (text, remedy) = match pinned.difference(&state.images).count() {
        0 => (
            format!(
                "the backups of the images that no registry has are damaged or could not be checked ({why})"
            ),
            format!(
                "remove the cause, and run 'starling volume backup verify --repair {IMAGES_REPOSITORY}'"
            ),
        ),
        missing => (
            format!(
                "the destination for backups lacks {missing} of the images that no registry has ({why})"
            ),
            "remove the cause, and the leader tries again".into(),
        ),
    };
    (!pinned.is_empty()).then(|| Kind::ImageBackup.warning(SWARM, text, remedy))
}
