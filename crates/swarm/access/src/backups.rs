//! The labels of volumes. The scheduler confines those of a marked template to the volumes that the stack owns.
//!
//! Setting a command for snapshots or restore tests is like `exec`, so the same tasks are open to it.

use crate::{Verdict, references, require, service, volumes};
use model::actor::Grant;
use model::volume::backup::COMMAND_LABELS;
use model::volume::labels::is_volume_label;
use model::{Claim, Service, ServiceSpec};
use std::collections::BTreeSet;
use store::Store;

/// Whether `new` adds or changes a label for backups, snapshots or standbys.
pub(crate) fn has_new_labels(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let mut labels = new.labels.iter();
    labels.any(|(key, value)| is_volume_label(key) && old.labels.get(key) != Some(value))
}

/// The claims of the volumes that the slots of `service` would mount with `spec`.
fn claims<'a>(view: &'a Store, service: &Service, spec: &ServiceSpec) -> Vec<&'a Claim> {
    let slots = view.tasks_of_service(&service.id).map(|task| task.slot);
    let slots = BTreeSet::from_iter(slots.chain([1])).into_iter();
    let volumes = slots.flat_map(|slot| spec.volumes_of_slot(&service.id, slot));
    volumes
        .filter_map(|volume| Some(&**view.claim(&volume.name)?))
        .collect()
}

/// Checks the request for a backup. That pauses the volume's writers and may prune older backups, so the deployer must
/// manage each service that mounts it, and own their volumes.
pub(crate) fn request(view: &Store, grant: &Grant, volume: &str) -> Verdict {
    let running = view
        .services()
        .filter_map(|it| model::stack::of(&it.spec.labels));
    let stacks = running.chain(grant.stacks.iter().map(String::as_str));
    let stacks = BTreeSet::from_iter(stacks.filter(|stack| grant.has_stack(stack)));
    let is_own = |claim: &&Claim| stacks.iter().any(|stack| view.stack_owns(stack, claim));
    let all = view.services().flat_map(|it| {
        it.specs_in_use()
            .map(move |spec| (it, claims(view, it, spec)))
    });
    let mut users = all
        .filter(|(_, claims)| claims.iter().any(|it| it.volume == volume))
        .peekable();
    let is_allowed = users.peek().is_some()
        && users.all(|(it, claims)| {
            service::existing(view, grant, it).is_ok() && claims.iter().all(is_own)
        });
    require(is_allowed, || {
        "only an admin may back up a volume that is not used by your stacks alone".into()
    })
}

/// Checks new or changed labels. A rollback keeps them, even an automatic one, and may bring back an admin's template,
/// which has no mark.
pub(crate) fn labels(view: &Store, stack: &str, old: &Service, spec: &ServiceSpec) -> Verdict {
    if !has_new_labels(&old.spec, spec) {
        return Ok(());
    }
    let earlier = old.history.iter().map(|revision| &revision.spec);
    let specs = earlier.chain(&old.previous_spec).chain([&old.spec]);
    for spec in specs.filter(|it| it.task.volumes_of.is_none()) {
        for claim in claims(view, old, spec) {
            require(view.stack_owns(stack, claim), || {
                format!(
                    "an admin gave this service the volume {}, which stack {stack} does not own: ask an admin to set the labels for backups and standbys",
                    claim.volume
                )
            })?;
        }
    }
    Ok(())
}

/// Checks a new or changed command. `spec` is as it will be stored. A change of labels replaces no task, so the command
/// may run in one from an earlier template.
pub(crate) fn command(
    view: &Store,
    grant: &Grant,
    stack: &str,
    old: Option<&Service>,
    spec: &ServiceSpec,
) -> Verdict {
    let is_new = |key: &&str| {
        let command = spec.labels.get(*key);
        command.is_some() && old.is_none_or(|it| it.spec.labels.get(*key) != command)
    };
    let Some(label) = COMMAND_LABELS.into_iter().find(is_new) else {
        return Ok(());
    };
    let check = || -> Verdict {
        volumes::were_checked(stack, &spec.task)?;
        let tasks = old.into_iter().flat_map(|it| view.tasks_of_service(&it.id));
        // A node may choose any running container of the service, also one in its stop delay or grace period.
        for task in tasks.filter(|it| it.may_run()) {
            service::template(stack, &task.service_name, &task.spec)?;
            references::check(view, grant, stack, &task.spec)?;
            volumes::were_checked(stack, &task.spec)?;
        }
        Ok(())
    };
    check().map_err(|why| format!("the label {label} runs a command in a task, but {why}"))
}
