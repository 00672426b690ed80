//! The one check of what a client's write does to protected data. A dry run passes the same check.
//!
//! It decides by the write, and by the [risks](Risk) that the request accepts. Any client may accept them, so this prevents
//! accidents, and grants no right. What the swarm does by itself is not checked, because nobody could correct a refusal.

use super::{Rejected, RequestContext, decide, precondition};
use crate::writers::{self, Proposed, asks_for_protection};
use model::container::{Mount, MountKind};
use model::control::{ControlError, Write, Written};
use model::stack::{self, StackAction, StackWrite, is_protected};
use model::volume::backup::BACKUP_LABEL;
use model::volume::standby::STANDBY_LABEL;
use model::{Change, Service, ServiceSpec};
use notation::conditions::{ACCEPTED_LABEL, Condition, Risk};
use notation::mounts::{HOST_LABEL, PROTECTED_LABEL};
use std::collections::BTreeSet;
use store::Store;

/// Each client gives this label to the services of a stack file.
const IMAGE_LABEL: &str = "com.docker.stack.image";

/// As [`decide`], for a client's request. Also returns the writers that it adds to those `in_flight`.
pub(super) fn decide_guarded<'a>(
    context: &mut RequestContext<'_>,
    (write, accepted): (Write, &[Risk]),
    in_flight: impl Iterator<Item = &'a Proposed>,
) -> Result<(Vec<Change>, Written, Vec<Proposed>), Rejected> {
    let view = context.view;
    ensure_stays_protected(view, &write, accepted).map_err(Rejected)?;
    // A file declares how many replicas share a volume.
    let risk = match &write {
        Write::UpdateService { .. } => Some(Risk::SeveralWriters),
        Write::RollbackService { .. }
        | Write::Stack(StackWrite {
            action: StackAction::Rollback(_),
            ..
        }) => Some(Risk::OtherVolumes),
        _ => None,
    };
    let check = writers::Check::of(&write);
    let (changes, written) = decide(context, write)?;
    for change in &changes {
        if let Change::UpdateService { id, spec, .. } = change
            && let Some(old) = view.service(id).filter(|_| !view.is_disposable(id))
            && (asks_for_protection(&old.spec) || asks_for_protection(spec))
        {
            match risk.filter(|it| !accepted.contains(it)) {
                Some(Risk::SeveralWriters) => ensure_one_writer(old, spec)?,
                Some(Risk::OtherVolumes) => ensure_same_volumes(&old.spec, spec)?,
                Some(Risk::Unprotected) | None => {}
            }
        }
    }
    super::stacks::ensure_stays_whole(view, &changes)?;
    let added = check.map(|it| it.run(context, &changes, in_flight));
    Ok((changes, written, added.transpose()?.unwrap_or_default()))
}

fn ensure_one_writer(old: &Service, new: &ServiceSpec) -> Result<(), Rejected> {
    let had = match (old.spec.concurrent_tasks(), &old.previous_spec) {
        (0, Some(previous)) => previous.concurrent_tasks(),
        (count, _) => count,
    };
    let (count, condition) = (new.concurrent_tasks(), Condition::SeveralWriters);
    if had > 1 || count <= 1 || condition.is_in(&new.labels) {
        return Ok(());
    }
    let volumes = new.volumes_of_slot(&old.id, 1);
    let Some(shared) = volumes.iter().find(|it| it.writable && !it.per_slot) else {
        return Ok(());
    };
    let (name, risk) = (&new.name, condition.name());
    precondition(format!(
        "{count} replicas of {name} would write to the protected volume {} at once, which damages a database. If they may, run 'starling service scale --accept {risk} {name}={count}', or give the service the label {ACCEPTED_LABEL}={risk}",
        shared.name
    ))
}

fn ensure_same_volumes(old: &ServiceSpec, new: &ServiceSpec) -> Result<(), Rejected> {
    let name = &new.name;
    let switch = stack::switched_volume(old, new).map(|[path, was, is]| {
        format!(
            "switch {path} of service {name} from {was} to {is}, which lacks what was written since"
        )
    });
    match switch.or_else(|| dropped(old, new).map(|it| format!("take {it} from {name}"))) {
        None => Ok(()),
        Some(effect) => precondition(format!(
            "this rollback would {effect}. Use Starling's 'service rollback' or 'stack rollback': --code-only keeps the present volumes and their protection, and --yes goes back whole"
        )),
    }
}

fn is_named_volume(mount: &Mount) -> bool {
    matches!(mount.kind, MountKind::Volume(_)) && !mount.source.is_empty()
}

/// What `new` lacks of the protection of `old`. A mount that is only removed does not count.
fn dropped(old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    if !is_protected(&old.labels) {
        return None;
    }
    if !is_protected(&new.labels) {
        return Some(format!("the label {PROTECTED_LABEL}"));
    }
    let mounts = &new.task.container.mounts;
    // These are the file's own mounts, in place of which `--protect` has put volumes.
    let unnamed = mounts.iter().filter(|it| !is_named_volume(it));
    let unnamed = BTreeSet::from_iter(unnamed.map(|it| it.target.trim_end_matches('/')));
    let mut named = (old.task.container.mounts.iter()).filter(|it| is_named_volume(it));
    if let Some(mount) = named.find(|it| unnamed.contains(it.target.trim_end_matches('/'))) {
        return Some(format!("volume {}", mount.source));
    }
    let is_lost = |key: &&str| old.labels.contains_key(*key) && !new.labels.contains_key(*key);
    let label = [STANDBY_LABEL, BACKUP_LABEL].into_iter().find(is_lost);
    let label = label.filter(|_| mounts.iter().any(is_named_volume));
    let label = label.or(Some(HOST_LABEL).filter(is_lost));
    label.map(|key| format!("the label {key}"))
}

/// Whether a service of the stack is protected, or was when the stack was removed.
fn is_protected_stack(view: &Store, name: &str) -> bool {
    let mut services = view.services_in(name).peekable();
    match services.peek() {
        Some(_) => services.any(|it| is_protected(&it.spec.labels)),
        None => (view.stack(name).and_then(|it| it.settings.as_ref()))
            .is_some_and(|it| it.options.protect.is_some()),
    }
}

/// The part of the check that needs only the write: a client that knows nothing of `--protect` must not end it.
///
/// # Errors
/// If a service would lose its protection, or lack that of its stack.
pub fn ensure_stays_protected(
    view: &Store,
    write: &Write,
    accepted: &[Risk],
) -> Result<(), ControlError> {
    let written = match write {
        _ if accepted.contains(&Risk::Unprotected) => return Ok(()),
        Write::CreateService(spec) => vec![(None, spec)],
        Write::UpdateService { id, spec, .. } => vec![(view.service(id), spec)],
        Write::Stack(StackWrite {
            name,
            action: StackAction::Deploy(plan),
            ..
        }) => {
            let specs = plan.services.iter().map(|it| &it.spec);
            Vec::from_iter(specs.map(|it| (view.service_in(name, &it.name), it)))
        }
        _ => return Ok(()),
    };
    for (old, new) in written {
        let Some(stack) = stack::of(&old.map_or(new, |it| &it.spec).labels) else {
            continue;
        };
        let effect = match old {
            Some(old) => dropped(&old.spec, new).map(|it| format!("take {it} from {}", new.name)),
            // Docker's client writes services one by one, and would leave this one behind when it fails at the next.
            None => (!is_protected(&new.labels)
                && new.labels.contains_key(IMAGE_LABEL)
                && is_protected_stack(view, stack))
            .then(|| format!("create {} without that", new.name)),
        };
        if let Some(effect) = effect {
            return Err(ControlError::FailedPrecondition(format!(
                "stack {stack} is protected, and this would {effect}: use Starling's client of the swarm's version, as in 'starling stack deploy {stack}'; with --protect=false, that ends the protection"
            )));
        }
    }
    Ok(())
}
