//! Labels for backups and standbys that have no effect, or not on all data of their service.

use super::{about, names, split};
use crate::Kind;
use crate::volumes::{SET_DESTINATION, TURN_ON};
use model::Service;
use model::container::{Mount, MountKind};
use model::problem::Problem;
use model::volume::backup::BACKUP_LABEL;
use model::volume::claim::{CLAIM_LABEL, LocalVolume};
use model::volume::standby::STANDBY_LABEL;
use model::volume::storage::{Declared, Storage};
use scheduler::Mounter;
use store::Store;

/// Why a label falls short.
struct Gap {
    why: String,
    remedy: String,
    /// Whether the gap concerns only a mount that may well have no data, while another volume of the service is protected.
    is_minor: bool,
}

fn gap(why: impl Into<String>, remedy: impl Into<String>) -> Gap {
    Gap {
        why: why.into(),
        remedy: remedy.into(),
        is_minor: false,
    }
}

pub(super) fn of_service(view: &Store, service: &Service) -> Vec<Problem> {
    let (name, labels) = (&service.spec.name, service.spec.labels.volumes());
    let invalid = |why: &String| gap("its label is invalid", why);
    let has_destination = view
        .cluster()
        .is_some_and(|it| it.volume_backups.destination.is_some());
    let of_backups = match &labels.backups {
        Err(why) => Some(invalid(why)),
        Ok(_) if !labels.has_backup => None,
        Ok(_) => {
            let destination = (!has_destination)
                .then(|| gap("the swarm has no destination for them", SET_DESTINATION));
            of_swarm(view)
                .or(destination)
                .or_else(|| of_mounts(view, service, false))
        }
    };
    let of_standbys = match &labels.standbys {
        Err(why) => Some(invalid(why)),
        Ok(None) => None,
        Ok(Some(_)) => of_swarm(view).or_else(|| of_mounts(view, service, true)),
    };
    let problem = |kind: Kind, what: &str, found: Option<Gap>| {
        let Gap {
            why,
            remedy,
            is_minor,
        } = found?;
        let text = format!("service {name} asks for {what} of its volumes, but {why}");
        Some(match is_minor {
            true => kind.note(name, text, remedy),
            false => kind.warning(name, text, remedy),
        })
    };
    let both = [
        problem(Kind::BackupLabel, "backups", of_backups),
        problem(Kind::StandbyLabel, "standbys", of_standbys),
    ];
    both.into_iter().flatten().collect()
}

fn of_swarm(view: &Store) -> Option<Gap> {
    (!view.claims_are_on()).then(|| gap("volume claims are off", format!("run {TURN_ON}")))
}

/// `covers_readers` tells whether the label also applies to the claimed volumes that the service only reads.
fn of_mounts(view: &Store, service: &Service, covers_readers: bool) -> Option<Gap> {
    let spec = &service.spec;
    let volumes = spec.local_volumes(&service.id);
    let mut unclaimed = volumes
        .iter()
        .filter(|it| it.writable && view.claim(&it.name).is_none());
    if let Some(found) = unclaimed.find_map(|volume| of_unclaimed(view, service, volume)) {
        return Some(found);
    }
    let is_covered =
        |it: &LocalVolume| it.writable || (covers_readers && view.claim(&it.name).is_some());
    // A deploy labels a reader only for volumes that its stack writes to, which have no claim before their first task.
    let is_protected = covers_readers && model::stack::is_protected(&spec.labels);
    let is_minor = volumes.iter().any(|it| is_protected || is_covered(it));
    let declared = Declared::of(&spec.labels);
    let is_declared = |mount: &Mount| {
        matches!(mount.kind, MountKind::Bind(_)) && declared.storage(mount, false) != Storage::Host
    };
    let mounts = spec.task.container.mounts.iter();
    let mut written = mounts.filter(|mount| !mount.read_only && !is_declared(mount));
    match written.find_map(|mount| of_mount(mount, spec.mode.is_global())) {
        Some(found) => Some(Gap { is_minor, ..found }),
        None if is_minor => None,
        None => Some(gap(
            "it writes to no named volume",
            "mount one, or move the label to the service that writes the data",
        )),
    }
}

/// Why a volume that could have a claim gets none.
fn of_unclaimed(view: &Store, service: &Service, volume: &LocalVolume) -> Option<Gap> {
    let (spec, name) = (&service.spec, &volume.name);
    if !volume.is_shared_in(spec) {
        return None;
    }
    if let Some(setting) = spec.needs_several_hosts() {
        return Some(gap(
            format!("{setting} puts its tasks on several hosts, each with its own volume {name}"),
            "remove that setting, so that they share one host; or put {{.Task.Slot}} in the volume's name, if each task has its own data",
        ));
    }
    let hosts = Vec::from_iter(view.hosts_of_volume(&service.id, name));
    (hosts.len() > 1).then(|| {
        let why = format!(
            "volume {name} has no claim, because its data is split over {}",
            names(hosts)
        );
        gap(why, split::how_to_join(name, &spec.name))
    })
}

/// Why a mount that may be written to is never covered.
fn of_mount(mount: &Mount, is_global: bool) -> Option<Gap> {
    let (source, target) = (&mount.source, &mount.target);
    match &mount.kind {
        MountKind::Bind(_) => Some(gap(
            format!("the bind mount at {target} is not a volume"),
            "move its data to a named volume, or mount it read-only",
        )),
        MountKind::Volume(_) if source.is_empty() => Some(gap(
            format!("the volume at {target} is anonymous"),
            "give it a name, or use a tmpfs",
        )),
        MountKind::Volume(_) if is_global => Some(gap(
            format!("a global service has its own volume {source} on each host"),
            "run it as a replicated service, or remove the label",
        )),
        MountKind::Volume(_) if !mount.is_claimable() => Some(gap(
            format!("volume {source} cannot be claimed"),
            format!(
                "if it needs them, use a local volume without {CLAIM_LABEL}=false, a device, or a node or task ID in its name"
            ),
        )),
        _ => None,
    }
}

/// The labels of a deployer that would affect a volume outside of its stack.
pub(super) fn denied(mounter: &Mounter<'_>) -> Option<Problem> {
    let (volume, name) = (
        mounter.protection.denied.as_ref()?,
        &mounter.service.spec.name,
    );
    // A deployer may read this, so it names no volume of another service.
    let text = match mounter.volumes.contains(volume) {
        true => format!(
            "the labels of service {name} do not apply to volume {volume}, because a deployer set them and its stack does not own that volume"
        ),
        false => format!(
            "a label of service {name} has no effect, because a deployer set it, and another service ties its volumes to one that its stack does not own"
        ),
    };
    let remedy = format!(
        "ask an admin to put {BACKUP_LABEL} or {STANDBY_LABEL} on a service of their own that mounts the volume, and remove the label or the mount here"
    );
    Some(about(
        mounter.service,
        Kind::LabelDenied.warning(name, text, remedy),
    ))
}
