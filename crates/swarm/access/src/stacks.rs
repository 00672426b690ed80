//! Writes of whole stacks. Each service passes the rules of the write that would change it alone.

use crate::{Verdict, require, service, stacks, volumes};
use model::actor::{Grant, ROOT, UserRole};
use model::stack::{RollbackStep, StackAction, StackDeploy, StackRevision, StackWrite};
use model::{Service, ServiceSpec, TaskSpec};
use std::sync::Arc;
use store::Store;

pub(crate) fn write(view: &Store, grant: &Grant, write: &mut StackWrite) -> Verdict {
    let name = &write.name;
    require(grant.has_stack(name), || {
        format!(
            "stack {name} is not one of your stacks ({}): ask an admin",
            stacks(grant)
        )
    })?;
    match &mut write.action {
        StackAction::Deploy(plan) => deploy(view, grant, name, plan),
        StackAction::Rollback(to) => {
            let target = view.stack(name).and_then(|it| it.revision(*to));
            target.map_or(Ok(()), |it| rollback(view, grant, name, it))
        }
        StackAction::RollbackCode(to) => {
            let target = view.stack(name).and_then(|it| it.revision(*to));
            let target = target.map(|it| it.code_for(view.services_in(name)));
            target.map_or(Ok(()), |it| rollback(view, grant, name, &it))
        }
        StackAction::Promote => {
            let mut waiting = view.services_in(name).filter(|it| it.canary.is_some());
            waiting.try_for_each(|it| service::existing(view, grant, it))
        }
        StackAction::Restore(_) => require(false, || "only an admin restores a stack".into()),
        StackAction::Variables(_) | StackAction::Forget => Ok(()),
    }
}

fn deploy(view: &Store, grant: &Grant, stack: &str, plan: &mut StackDeploy) -> Verdict {
    // A return could not create these again.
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

/// The templates that `old` has had since that of `spec`, if its own history reaches back so far.
fn templates_since<'a>(old: &'a Service, spec: &ServiceSpec) -> Option<Vec<&'a TaskSpec>> {
    let specs = old.history.iter().map(|it| &it.spec).chain([&old.spec]);
    let mut all = Vec::from_iter(specs.map(|it| &*it.task));
    let at = all.iter().rposition(|it| **it == *spec.task)?;
    Some(all.split_off(at))
}

/// The steps of a requested rollback. A deployer's marks the templates whose volumes may have been dropped since, so that
/// nodes check those as for a new service.
pub fn rollback_steps<'a>(
    view: &'a Store,
    grant: &Grant,
    stack: &str,
    target: &StackRevision,
) -> Vec<RollbackStep<'a>> {
    let mut steps = view.rollback_steps(stack, target);
    for step in &mut steps {
        let (is_known, spec) = match step {
            RollbackStep::Create(spec) => (false, spec),
            RollbackStep::Update(old, spec) => (templates_since(old, spec).is_some(), spec),
            RollbackStep::Remove(_) | RollbackStep::Keep(_) | RollbackStep::Stay(_) => continue,
        };
        if grant.role != UserRole::Admin && !is_known && volumes::named(&spec.task).next().is_some()
        {
            Arc::make_mut(&mut Arc::make_mut(spec).task).volumes_of = Some(stack.to_owned());
        }
    }
    steps
}

fn rollback(view: &Store, grant: &Grant, name: &str, target: &StackRevision) -> Verdict {
    for step in rollback_steps(view, grant, name, target) {
        let (old, spec) = match &step {
            RollbackStep::Create(spec) => (None, spec),
            RollbackStep::Update(old, spec) => (Some(*old), spec),
            RollbackStep::Remove(_) | RollbackStep::Keep(_) | RollbackStep::Stay(_) => continue,
        };
        let later = old.and_then(|old| templates_since(old, spec));
        old.map_or(Ok(()), |old| service::existing(view, grant, old))?;
        service::earlier(view, grant, old, spec, later.into_iter().flatten())
            .map_err(|why| format!("service {}: {why}", spec.name))?;
    }
    Ok(())
}

/// Checks a step of the return of an atomic deploy against the rights that its `user` has now.
///
/// # Errors
/// Fails with the reason, for the stack's history.
pub fn may_return(view: &Store, user: &str, stack: &str, step: &RollbackStep<'_>) -> Verdict {
    if user == ROOT {
        return Ok(());
    }
    let known = view.cluster().and_then(|it| it.users.named(user));
    let grant = match known.map(|it| &it.grant) {
        Some(grant) if grant.role == UserRole::Admin => return Ok(()),
        Some(grant) if grant.has_stack(stack) => grant,
        _ => return Err(format!("user {user} may no longer deploy this stack")),
    };
    let checked = match step {
        RollbackStep::Create(spec) => service::returned(view, grant, None, spec),
        RollbackStep::Update(old, spec) => service::returned(view, grant, Some(old), spec),
        RollbackStep::Remove(_) | RollbackStep::Keep(_) | RollbackStep::Stay(_) => Ok(()),
    };
    checked.map_err(|why| format!("user {user} lacks the rights for its earlier spec: {why}"))
}

/// Whether a service that the caller removes may stay until the revision has succeeded. Its routes could then get the
/// caller's `auth` and `allow`, which is a change of the service.
pub fn may_lend(view: &Store, grant: &Grant, old: &Service) -> bool {
    grant.role == UserRole::Admin
        || old.routes_in_force().is_empty()
        || service::existing(view, grant, old).is_ok()
}
