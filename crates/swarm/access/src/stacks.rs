//! Writes of whole stacks. Each service passes the rules of the write that would change it alone.

use crate::{Verdict, require, service, stacks};
use model::TaskSpec;
use model::actor::Grant;
use model::stack::{RollbackStep, StackAction, StackDeploy, StackWrite};
use store::Store;

pub(crate) fn write(view: &Store, grant: &Grant, write: &mut StackWrite) -> Verdict {
    let name = &write.name;
    require(grant.stacks.contains(name), || {
        format!(
            "stack {name} is not one of your stacks ({}): ask an admin",
            stacks(grant)
        )
    })?;
    match &mut write.action {
        StackAction::Deploy(plan) => deploy(view, grant, name, plan),
        StackAction::Rollback(to) => rollback(view, grant, name, *to),
        StackAction::Promote => {
            let mut waiting = view.services_in(name).filter(|it| it.canary.is_some());
            waiting.try_for_each(|it| service::existing(view, grant, it))
        }
        StackAction::Forget => Ok(()),
    }
}

fn deploy(view: &Store, grant: &Grant, stack: &str, plan: &mut StackDeploy) -> Verdict {
    // The leader would create these again without asking for rights.
    let returning = plan.remove.iter().filter(|_| plan.timeout.is_some());
    for old in returning.filter_map(|name| view.service_in(stack, name)) {
        service::existing(view, grant, old)?;
    }
    for sent in &mut plan.services {
        let old = view.service_in(stack, &sent.spec.name);
        match old.filter(|_| sent.version != 0) {
            Some(old) => service::update(view, grant, old, &mut sent.spec),
            None => service::create(view, grant, &mut sent.spec),
        }
        .map_err(|why| format!("service {}: {why}", sent.spec.name))?;
    }
    Ok(())
}

fn rollback(view: &Store, grant: &Grant, name: &str, to: u64) -> Verdict {
    let Some(target) = view.stack(name).and_then(|it| it.revision(to)) else {
        return Ok(());
    };
    let absent = TaskSpec::default();
    for step in view.rollback_steps(name, target) {
        let (old, spec) = match &step {
            RollbackStep::Create(spec) => (None, spec),
            RollbackStep::Update(old, spec) => (Some(*old), spec),
            RollbackStep::Remove(_) | RollbackStep::Keep(_) | RollbackStep::Stay(_) => continue,
        };
        // Only the service's own history has every template since. Where it does not reach, a volume may have been dropped.
        let history = old.map_or(&[][..], |it| &it.history);
        let later = match history.iter().rposition(|it| it.spec.task == spec.task) {
            Some(at) => Vec::from_iter(history[at..].iter().map(|it| &*it.spec.task)),
            None => vec![&absent],
        };
        old.map_or(Ok(()), |old| service::existing(view, grant, old))?;
        service::earlier(view, grant, old, spec, later.into_iter())
            .map_err(|why| format!("service {}: {why}", spec.name))?;
    }
    Ok(())
}
