//! Predicts the deploy of a stack that is too large for a revision, whose client then writes the services one by one.
//!
//! One prediction of all those writes takes about as long as that of one, and sees what each leaves for the next.

use super::draft::{Draft, about};
use crate::requests::{Rejected, RequestContext, predict};
use model::Change;
use model::control::{ControlError, Write};
use model::stack::{DeployedService, StackAction, StackWrite};
use notation::conditions::Risk;

/// As [`predict`]. For such a deploy, it also returns why there would be no revision.
pub(crate) fn predict_any_size(
    context: &mut RequestContext<'_>,
    write: Write,
    accepted: &[Risk],
) -> Result<(Vec<Change>, Option<String>), Rejected> {
    let (why, name, plan) = match (predict(context, write.clone(), accepted), &write) {
        (
            Err(Rejected(ControlError::Unimplemented(why))),
            Write::Stack(StackWrite {
                name,
                action: StackAction::Deploy(plan),
                ..
            }),
        ) if plan.timeout.is_none() => (why, name, plan),
        (predicted, _) => return Ok((predicted?.0, None)),
    };
    let view = context.view;
    let mut draft = Draft::with_state(context, name, view.clone());
    let mut add = |service: &str, write| {
        let added = draft.add(|it| predict(it, write, accepted));
        added.map_err(|why| about(service, why))
    };
    for old in (plan.remove.iter()).filter_map(|it| view.service_in(name, it)) {
        add(&old.spec.name, Write::RemoveService(old.id.clone()))?;
    }
    for DeployedService { version, spec } in &plan.services {
        let old = view.service_in(name, &spec.name).map(|it| it.id.clone());
        let write = match (*version, old, spec.clone()) {
            (0, _, spec) => Write::CreateService(spec),
            (version, Some(id), spec) => Write::UpdateService { id, version, spec },
            (_, None, _) => return Err(Rejected(ControlError::OutOfSequence)),
        };
        add(&spec.name, write)?;
    }
    Ok((draft.changes, Some(why)))
}
