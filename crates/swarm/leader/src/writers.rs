//! No service becomes a second writer of a protected volume unasked.
//!
//! A volume is protected if it can be claimed, and one of its writers belongs to a protected stack or asks for backups or
//! standbys. Its writers must come from one file, or one must name the other in [`WRITES_WITH_LABEL`]. Services without a
//! stack count as one file. A service without replicas keeps its volumes.
//!
//! Only a write that adds a writer is refused, so stored services that share a volume can still be updated. Rollbacks and
//! one-off tasks are not checked.

use crate::requests::{FOREIGN_SERVICE, Rejected, RequestContext, precondition};
use model::container::MountKind;
use model::control::Write;
use model::stack::{self, StackAction};
use model::volume::claim::LocalVolume;
use model::volume::storage::{Declared, Storage};
use model::{Change, Mode, Service, ServiceId, ServiceSpec, Timestamp};
use notation::writers::{Program, WRITES_WITH_LABEL, lists};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::{MAX_EMPTY_SLOTS, Store, templated_volumes};

/// The names of the volumes that a service writes to, and whether it protects each.
type Volumes = BTreeMap<String, bool>;

/// A service that writes to named volumes.
struct Writer {
    spec: Arc<ServiceSpec>,
    /// The services of one deploy have the same.
    created_at: Timestamp,
    /// Whether it has left its stack's files: the request says so, or a deploy has pruned it, and has then failed.
    has_left: bool,
    volumes: Volumes,
}

/// Why two services must not write to the same protected volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conflict {
    /// They are not in the same stack.
    OtherStack,
    /// One has taken the place of the other in their stack's file.
    Renamed,
}

pub(crate) fn asks_for_protection(spec: &ServiceSpec) -> bool {
    spec.asks_for_protection() || stack::is_protected(&spec.labels)
}

/// A stopped service does not count, because a restore must be able to start all that it has stopped.
fn is_scaled_to_zero(spec: &ServiceSpec) -> bool {
    matches!(spec.mode, Mode::Replicated { .. }) && spec.concurrent_tasks() == 0
}

fn program(spec: &ServiceSpec) -> Program<'_> {
    let container = &spec.task.container;
    Program {
        image: &container.image,
        command: [&container.command, &container.args],
        env: &container.env,
        aliases: BTreeSet::from_iter(spec.task.networks.iter().flat_map(|it| &it.aliases)),
    }
}

/// Adds the `wanted` volumes that `spec` writes to. A mount that follows no claim counts too, because it gets the claimed
/// volume on that volume's node.
fn add_written(
    volumes: &mut Volumes,
    spec: &ServiceSpec,
    of_slot: &dyn Fn(u64) -> Arc<[LocalVolume]>,
    wanted: &dyn Fn(&str) -> bool,
) {
    let (protects, declared) = (asks_for_protection(spec), Declared::of(&spec.labels));
    for mount in &spec.task.container.mounts {
        let is_plain = !mount.source.is_empty() && !mount.source.contains("{{");
        let is_written = matches!(mount.kind, MountKind::Volume(_)) && !mount.read_only;
        if is_plain && is_written && wanted(&mount.source) {
            let storage = declared.storage(mount, spec.mode.is_global());
            *volumes.entry(mount.source.clone()).or_default() |=
                protects && storage == Storage::Claimable;
        }
    }
    if templated_volumes(&spec.task) == 0 {
        return;
    }
    let completions = spec.completions().map_or(0, |(_, total)| total);
    let slots = spec.concurrent_tasks().max(completions);
    for slot in 1..=slots.clamp(1, MAX_EMPTY_SLOTS) {
        let list = of_slot(slot);
        for volume in list.iter().filter(|it| it.writable && wanted(&it.name)) {
            volumes.entry(volume.name.clone()).or_insert(protects);
        }
        if !list.iter().any(|it| it.per_slot) {
            break;
        }
    }
}

impl Writer {
    /// `None` if the service writes to none of the `wanted` volumes.
    fn stored(view: &Store, service: &Service, wanted: &dyn Fn(&str) -> bool) -> Option<Writer> {
        let mut volumes = Volumes::new();
        let of_slot = |slot| match service.held_back() {
            None => view.volumes_of_slot(&service.id, slot),
            // Its templates exceed the limits on the leader's work.
            Some(_) => Arc::default(),
        };
        for spec in service.specs_in_use() {
            add_written(&mut volumes, spec, &of_slot, wanted);
        }
        let history = || stack::of(&service.spec.labels).and_then(|it| view.stack(it));
        (!volumes.is_empty() && !service.spec.is_one_off_job()).then(|| Writer {
            spec: Arc::clone(&service.spec),
            created_at: service.meta.created_at,
            has_left: service.handover.is_leaving && history().is_none_or(|it| it.open().is_none()),
            volumes,
        })
    }

    fn conflict(&self, other: &Writer) -> Option<Conflict> {
        let (a, b) = (&*self.spec, &*other.spec);
        let stack = stack::of(&a.labels);
        let is_foreign = stack != stack::of(&b.labels);
        let names = |one: &ServiceSpec, other: &ServiceSpec| {
            let list = one.labels.get(WRITES_WITH_LABEL);
            let stack = stack::of(&other.labels).filter(|_| is_foreign);
            lists(list, &other.name) || stack.is_some_and(|it| lists(list, it))
        };
        if !(asks_for_protection(a) || asks_for_protection(b)) || names(a, b) || names(b, a) {
            return None;
        }
        if is_foreign {
            return Some(Conflict::OtherStack);
        }
        // A job without a schedule does not run on after it has left the file.
        let is_renamed = stack.is_some()
            && !(a.is_one_off() || b.is_one_off())
            && (self.has_left != other.has_left
                || (self.created_at != other.created_at && program(a).is_like(&program(b))));
        is_renamed.then_some(Conflict::Renamed)
    }
}

/// A service as a request writes it.
pub(crate) struct Proposed {
    writer: Writer,
    /// The volumes that it has written to before.
    had: Volumes,
    /// Whether it gets replicas after it has had none.
    wakes: bool,
}

impl Proposed {
    /// `None` if it begins to write to no volume.
    fn of(context: &RequestContext<'_>, id: &ServiceId, spec: &Arc<ServiceSpec>) -> Option<Self> {
        let old = context.view.service(id);
        let mut volumes = Volumes::new();
        let of_slot = |slot| spec.volumes_of_slot(id, slot).into();
        add_written(&mut volumes, spec, &of_slot, &|_| true);
        let before = old.and_then(|it| Writer::stored(context.view, it, &|_| true));
        let has_left = before.as_ref().is_some_and(|it| it.has_left);
        let proposed = Proposed {
            wakes: old.is_some_and(|it| is_scaled_to_zero(&it.spec)) && !is_scaled_to_zero(spec),
            had: before.map(|it| it.volumes).unwrap_or_default(),
            writer: Writer {
                spec: Arc::clone(spec),
                created_at: old.map_or(context.now, |it| it.meta.created_at),
                has_left,
                volumes,
            },
        };
        let is_new = |name| proposed.wakes || !proposed.had.contains_key(name);
        let adds = proposed.writer.volumes.keys().any(is_new);
        adds.then_some(proposed)
    }

    /// A protected volume that it begins to write to beside `other`.
    fn joins<'a>(&self, other: &'a Writer) -> Option<&'a String> {
        let wakes = self.wakes && !is_scaled_to_zero(&other.spec);
        other.volumes.iter().find_map(|(name, theirs)| {
            let is_protected = *self.writer.volumes.get(name)? || *theirs;
            (is_protected && (wakes || !self.had.contains_key(name))).then_some(name)
        })
    }
}

/// The check of one request.
pub(crate) struct Check {
    /// The services that the request writes or prunes.
    names: BTreeSet<String>,
    /// For a deploy, the services that have left the files, and stay.
    orphans: Option<BTreeSet<String>>,
}

impl Check {
    /// `None` for a write that is not checked.
    pub(crate) fn of(write: &Write) -> Option<Check> {
        let (names, orphans) = match write {
            Write::CreateService(spec) | Write::UpdateService { spec, .. } => {
                (BTreeSet::from([spec.name.clone()]), None)
            }
            Write::Stack(write) => {
                let StackAction::Deploy(plan) = &write.action else {
                    return None;
                };
                let written = plan.services.iter().map(|it| &it.spec.name);
                let orphans = plan.source.orphans.iter().cloned().collect();
                (
                    written.chain(&plan.remove).cloned().collect(),
                    Some(orphans),
                )
            }
            _ => return None,
        };
        Some(Check { names, orphans })
    }

    /// Checks the `changes` of the request against the state, and against the writers that other requests have proposed.
    /// Returns the writers that they add.
    pub(crate) fn run<'a>(
        &self,
        context: &RequestContext<'_>,
        changes: &[Change],
        in_flight: impl Iterator<Item = &'a Proposed>,
    ) -> Result<Vec<Proposed>, Rejected> {
        let mut added = Vec::from_iter(changes.iter().filter_map(|change| match change {
            Change::CreateService { id, spec } | Change::UpdateService { id, spec, .. } => {
                Proposed::of(context, id, spec)
            }
            _ => None,
        }));
        if added.is_empty() {
            return Ok(added);
        }
        // A deploy writes only the services of its file.
        (added.iter_mut()).for_each(|it| it.writer.has_left &= self.orphans.is_none());
        let volumes = added.iter().flat_map(|it| it.writer.volumes.keys());
        let volumes = BTreeSet::from_iter(volumes.map(String::as_str));
        let is_other = |spec: &ServiceSpec| !self.names.contains(&spec.name);
        let view = context.view;
        let stored = view.services().filter(|it| is_other(&it.spec));
        let stored = stored.filter_map(|it| Writer::stored(view, it, &|it| volumes.contains(it)));
        for mut other in stored {
            other.has_left |= self.orphans.iter().any(|it| it.contains(&other.spec.name));
            self.beside(context, &added, &other)?;
        }
        for other in in_flight.filter(|it| is_other(&it.writer.spec)) {
            self.beside(context, &added, &other.writer)?;
        }
        Ok(added)
    }

    fn beside(
        &self,
        context: &RequestContext<'_>,
        added: &[Proposed],
        other: &Writer,
    ) -> Result<(), Rejected> {
        for new in added {
            let conflict = new.writer.conflict(other);
            if let Some((conflict, volume)) = conflict.and_then(|it| Some((it, new.joins(other)?)))
            {
                let named = Some(&*other.spec).filter(|it| context.may_name_spec(it));
                return precondition(refusal(&new.writer.spec.name, volume, named, conflict));
            }
        }
        Ok(())
    }
}

fn refusal(new: &str, volume: &str, other: Option<&ServiceSpec>, conflict: Conflict) -> String {
    let start = format!("{new} would be a second writer of the protected volume {volume}, beside");
    let another =
        "mount the volume read-only, or use another one (in a stack file, change its `name`)";
    let Some(ServiceSpec { name, .. }) = other else {
        return format!("{start} {FOREIGN_SERVICE}: {another}, or ask an admin");
    };
    let cure = match conflict {
        Conflict::OtherStack => format!("{another}, or remove {name}"),
        Conflict::Renamed => {
            "remove the one that has left the file, as a deploy does with `--prune`".into()
        }
    };
    format!(
        "{start} {name}: {cure}. If both may write at once, give {new} the label {WRITES_WITH_LABEL}={name}"
    )
}

/// Two services that write to a protected volume, although a request for that would be refused.
pub struct Shared {
    /// The volume.
    pub volume: String,
    /// The older service first.
    pub services: [Arc<ServiceSpec>; 2],
    /// What is wrong with them.
    pub conflict: Conflict,
}

/// The protected volumes that have a second writer, as an earlier version or a rollback can leave them.
pub fn shared(view: &Store) -> Vec<Shared> {
    if !view.services().any(|it| asks_for_protection(&it.spec)) {
        return Vec::new();
    }
    let active = view.services().filter(|it| !is_scaled_to_zero(&it.spec));
    let mut writers = Vec::from_iter(active.filter_map(|it| Writer::stored(view, it, &|_| true)));
    writers.sort_by_key(|it| it.created_at);
    let mut of_volume = BTreeMap::<&String, Vec<(usize, bool)>>::new();
    for (at, writer) in writers.iter().enumerate() {
        for (name, protects) in &writer.volumes {
            of_volume.entry(name).or_default().push((at, *protects));
        }
    }
    let first_conflict = |users: &[(usize, bool)]| {
        users.iter().enumerate().find_map(|(count, second)| {
            let mut earlier = users[..count].iter().filter(|it| it.1 || second.1);
            earlier.find_map(|first| {
                let pair = [first, second].map(|it| &writers[it.0]);
                Some((pair, pair[0].conflict(pair[1])?))
            })
        })
    };
    // Services may have hundreds of volumes in common.
    let mut known = BTreeMap::new();
    let shared = of_volume.iter().filter(|(_, users)| users.len() > 1);
    Vec::from_iter(shared.filter_map(|(volume, users)| {
        let (pair, conflict) = (*known.entry(users).or_insert_with(|| first_conflict(users)))?;
        Some(Shared {
            volume: (*volume).clone(),
            services: pair.map(|it| Arc::clone(&it.spec)),
            conflict,
        })
    }))
}
