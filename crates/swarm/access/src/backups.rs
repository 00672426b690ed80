//! The command that runs in a task before each snapshot. Setting it is like `exec`, so the same tasks are open to it.

use crate::{Verdict, references, service, volumes};
use model::actor::Grant;
use model::volume_backup::BEFORE_LABEL;
use model::{Service, ServiceSpec};
use store::Store;

/// Checks a new or changed command. `spec` is as it will be stored. A change of labels replaces no task, so the command
/// may run in one from an earlier template.
pub(crate) fn command(
    view: &Store,
    grant: &Grant,
    stack: &str,
    old: Option<&Service>,
    spec: &ServiceSpec,
) -> Verdict {
    let command = spec.labels.get(BEFORE_LABEL);
    if command.is_none() || old.is_some_and(|it| it.spec.labels.get(BEFORE_LABEL) == command) {
        return Ok(());
    }
    let check = || -> Verdict {
        volumes::were_checked(stack, &spec.task)?;
        let tasks = old.into_iter().flat_map(|it| view.tasks_of_service(&it.id));
        for task in tasks.filter(|it| it.is_wanted() && it.may_run()) {
            service::template(stack, &task.service_name, &task.spec)?;
            references::check(view, grant, stack, &task.spec)?;
            volumes::were_checked(stack, &task.spec)?;
        }
        Ok(())
    };
    check().map_err(|why| format!("the label {BEFORE_LABEL} runs a command in a task, but {why}"))
}
