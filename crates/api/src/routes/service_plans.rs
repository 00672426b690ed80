//! The answers to the dry runs of a service, by its own routes or as a part of a deploy.

use crate::{convert, pins};
use api_types::starling::{Difference, DryRunPlan};
use api_types::swarm_images::ImageNote;
use model::plan::WritePlan;
use model::{Service, ServiceSpec};

/// `warnings` are about the spec that was sent.
pub(super) fn of_creation(
    plan: &WritePlan,
    spec: &ServiceSpec,
    warnings: Vec<String>,
) -> DryRunPlan {
    let mut diff = convert::differences(None, &convert::service_spec_out(spec, false));
    diff.extend(pins::difference(None, spec));
    let mut plan = convert::plan(plan, diff);
    plan.notes.extend(convert::selinux_warning(spec));
    plan.notes.extend(warnings);
    let log_driver = spec.task.log_driver.as_ref();
    (plan.notes).extend(log_driver.and_then(model::validate::log_warning));
    plan
}

/// The same for an update or a rollback.
pub(super) fn of_update(
    plan: &WritePlan,
    (old, new): (&Service, &ServiceSpec),
    warnings: Vec<String>,
    note: Option<ImageNote>,
) -> DryRunPlan {
    let printed = |spec: &ServiceSpec| convert::service_spec_out(spec, false);
    let diff = convert::differences(Some(&printed(&old.spec)), &printed(new));
    let mut plan = convert::plan(plan, diff);
    if new.registry_auth != old.spec.registry_auth {
        let hidden = |spec: &ServiceSpec| spec.registry_auth.as_ref().map(|_| "(hidden)").into();
        plan.diff.push(Difference {
            path: "RegistryAuth".into(),
            old: hidden(&old.spec),
            new: hidden(new),
        });
    }
    plan.diff.extend(pins::difference(Some(&old.spec), new));
    plan.notes.extend(warnings);
    (plan.notes).extend(super::backup_labels::of_scaling_down(
        &old.id, &old.spec, new,
    ));
    (plan.notes).extend(note.as_ref().map(|it| it.message.clone()));
    plan.notes.extend(convert::selinux_warning(new));
    plan.image_note = note;
    plan
}
