//! Whole stacks: deploy, roll back, promote, and the return of a deploy. Each is one proposal.

mod draft;
mod hosts;
mod restore;
mod switch;
mod undo;
mod unrecorded;

pub(super) use hosts::ensure_stays_whole;
pub(super) use restore::ensure_stays_stopped;
pub(crate) use undo::undo;
pub(crate) use unrecorded::predict_any_size;

use super::{Planned, Rejected, RequestContext, invalid, precondition, services};
use draft::{Draft, about};
use model::actor::STACK_LABEL;
use model::control::{ControlError, Written};
use model::service::RevisionCause;
use model::stack::{
    self, DeployedService, Stack, StackAction, StackCause, StackChange, StackDeploy, StackFailure,
    StackOutcome, StackSource, StackStep, StackWrite, TIMEOUTS, VariableEdit,
};
use model::{Change, Feature, Service, validate};
use notation::mounts::MAX_RECORD_BYTES;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::Store;
use switch::Removal;

/// The most bytes of specs in one revision. They must fit into one log entry, and ten revisions into one answer.
const MAX_REVISION_BYTES: u64 = 3 << 20;
/// The most services in one revision. The leader does nothing else while it checks them.
const MAX_SERVICES: usize = 500;

pub(super) fn write(context: &mut RequestContext<'_>, write: StackWrite) -> Planned {
    let StackWrite {
        name,
        after,
        action,
    } = write;
    let none = Stack {
        name: name.clone(),
        ..Stack::default()
    };
    let stack = context.view.stack(&name).map_or(&none, |it| &**it);
    if stack.number() != after {
        return precondition(format!(
            "stack {name} is at revision {}, not {after}: nothing was changed; see 'starling stack history {name}', and try again",
            stack.number()
        ));
    }
    if stack.open_restore().is_some()
        && !matches!(
            action,
            StackAction::Restore(_) | StackAction::Variables(_) | StackAction::Forget
        )
    {
        return precondition(restore::in_progress(&name));
    }
    let changes = match action {
        StackAction::Restore(next) => restore::write(context, stack, *next)?,
        StackAction::Deploy(plan) => deploy(context, stack, plan)?,
        StackAction::Rollback(to) => rollback(context, stack, to, false)?,
        StackAction::RollbackCode(to) => rollback(context, stack, to, true)?,
        StackAction::Variables(edit) => set_variables(context.view, stack, edit)?,
        StackAction::Promote => promote(context, stack)?,
        StackAction::Forget => vec![change(stack, StackStep::Forget)],
    };
    Ok((changes, Written::Done))
}

pub(crate) fn change(stack: &Stack, step: StackStep) -> Change {
    let (name, after) = (stack.name.clone(), stack.number());
    Change::Stack(Box::new(StackChange { name, after, step }))
}

pub(crate) fn judge(outcome: StackOutcome, failure: Option<StackFailure>) -> StackStep {
    StackStep::Judge { outcome, failure }
}

fn record(cause: StackCause, restores: u64) -> StackStep {
    StackStep::Record {
        cause,
        restores,
        timeout: None,
        may_return: false,
        source: StackSource::default(),
    }
}

fn too_large<T>(name: &str) -> Result<T, Rejected> {
    Err(Rejected(ControlError::Unimplemented(format!(
        "stack {name} is too large for a revision, which holds {MAX_SERVICES} services and {} MiB of specs: split it",
        MAX_REVISION_BYTES >> 20
    ))))
}

fn ensure_fits(view: &Store, name: &str) -> Result<(), Rejected> {
    let size = |it: &Arc<Service>| it.specs_in_use().map(|it| store::spec_size(it)).max();
    let sizes = Vec::from_iter(view.services_in(name).filter_map(size));
    match sizes.len() <= MAX_SERVICES && sizes.iter().sum::<u64>() <= MAX_REVISION_BYTES {
        true => Ok(()),
        false => too_large(name),
    }
}

/// Whether the last revision describes the services. Unless that must be `exact`, they may have failed to reach it.
fn is_recorded(view: &Store, stack: &Stack, exact: bool) -> bool {
    let services = view.services_in(&stack.name);
    let services = Vec::from_iter(services.filter(|it| exact || !it.handover.is_leaving));
    let Some(last) = stack.last() else {
        return services.is_empty();
    };
    let is_in = |service: &&Arc<Service>| {
        let has_failed =
            (service.history.last()).is_some_and(|it| it.cause == RevisionCause::FailedUpdate);
        last.service(&service.spec.name).is_some_and(|it| {
            it.spec == *service.serving_spec()
                || (!exact && (has_failed || it.spec == service.spec))
        })
    };
    services.len() == last.services.len() && services.iter().all(is_in)
}

/// Begins the next revision, after one for the present state if that would be lost.
fn begin<'a, 'b>(
    context: &'a mut RequestContext<'b>,
    stack: &'a Stack,
    exact: bool,
) -> Result<Draft<'a, 'b>, Rejected> {
    let view = context.view;
    ensure_fits(view, &stack.name)?;
    let mut draft = Draft::new(context, &stack.name);
    if stack.open().is_some() && view.services_in(&stack.name).any(|it| it.canary.is_some()) {
        draft.note(judge(StackOutcome::Unpromoted, None));
    }
    if !is_recorded(view, stack, exact) {
        draft.note(record(StackCause::Found, 0));
    }
    Ok(draft)
}

/// The names of its services begin with it.
fn check_name(name: &str) -> Result<(), Rejected> {
    match name.len() {
        1..=validate::MAX_NAME_LEN => Ok(()),
        _ => invalid(format!(
            "the name of a stack must have 1 to {} characters",
            validate::MAX_NAME_LEN
        )),
    }
}

fn set_variables(view: &Store, stack: &Stack, edit: VariableEdit) -> Result<Vec<Change>, Rejected> {
    if !view.has(Feature::StackSettings) {
        return precondition(
            "the variables of a stack need Starling 0.8.0 on all managers: upgrade them, and run 'starling swarm end-hold'",
        );
    }
    check_name(&stack.name)?;
    edit.check(&stack.variables).or_else(invalid)?;
    let is_news = edit.applied_to(&stack.variables) != stack.variables;
    Ok(Vec::from_iter(
        is_news.then(|| change(stack, StackStep::Variables(edit))),
    ))
}

fn check_plan(name: &str, plan: &StackDeploy) -> Result<(), Rejected> {
    let StackSource {
        commit,
        message,
        record,
        ..
    } = &plan.source;
    if record.len() > MAX_RECORD_BYTES {
        return invalid(format!(
            "the record of a stack may have {} KiB",
            MAX_RECORD_BYTES >> 10
        ));
    }
    notation::release::check(commit, message).or_else(invalid)?;
    if plan.timeout.is_some_and(|it| !TIMEOUTS.contains(&it)) {
        return invalid("the timeout of an atomic deploy must be between 1s and 24h");
    }
    check_name(name)?;
    let specs = || plan.services.iter().map(|it| &it.spec);
    if let Some(spec) = specs().find(|it| stack::of(&it.labels) != Some(name)) {
        return invalid(format!(
            "service {} needs the label {STACK_LABEL}={name}",
            spec.name
        ));
    }
    let mut seen = BTreeSet::new();
    match specs().find(|it| !seen.insert(it.name.to_ascii_lowercase())) {
        Some(spec) => invalid(format!(
            "service {} is in the deploy twice: send it once",
            spec.name
        )),
        None if plan.services.len() > MAX_SERVICES => too_large(name),
        None => Ok(()),
    }
}

fn deploy(
    context: &mut RequestContext<'_>,
    stack: &Stack,
    plan: StackDeploy,
) -> Result<Vec<Change>, Rejected> {
    let name = &stack.name;
    check_plan(name, &plan)?;
    if let Some(open) = stack.open().filter(|it| it.timeout.is_some()) {
        return precondition(format!(
            "revision {} of stack {name}, an atomic deploy by {}, is still {}: wait for its end, or use 'stack promote' or 'stack rollback'",
            open.number,
            open.user,
            open.outcome.name()
        ));
    }
    // Deploys that change nothing must not displace the revisions that differ. After a failure, one accepts the state.
    let has_failed =
        stack.returned().is_some() || stack.last().is_some_and(|it| it.failure.is_some());
    let is_empty = plan.services.is_empty() && plan.remove.is_empty();
    if is_empty && !has_failed && is_recorded(context.view, stack, false) {
        let record = plan.source.record;
        let is_new = !record.is_empty() && record != stack.record() && stack.last().is_some();
        return Ok(Vec::from_iter(
            is_new.then(|| change(stack, StackStep::Amend(record))),
        ));
    }
    let (view, grant) = (context.view, context.grant);
    let may_return = plan.may_return
        && plan.timeout.is_none()
        && view.has(Feature::Returns)
        && view.services_in(name).next().is_some();
    let mut draft = match is_empty {
        true => Draft::new(context, name),
        false => begin(context, stack, plan.timeout.is_some() || may_return)?,
    };
    let removed = plan.remove.iter();
    let removed = removed.filter_map(|it| draft.state.service_in(name, it));
    let removals = Vec::from_iter(removed.map(|it| Removal {
        id: it.id.clone(),
        may_wait: access::may_lend(view, grant, it),
    }));
    let specs = Vec::from_iter(plan.services.iter().map(|it| &*it.spec));
    let refusals = draft.switch(&removals, &specs, &|draft, at| {
        let DeployedService { version, spec } = plan.services[at].clone();
        let old = draft.state.service_in(name, &spec.name);
        let id = old.map(|it| it.id.clone());
        let added = draft.add(|it| match (version, id) {
            (0, _) => services::create(it, spec),
            (_, Some(id)) => services::update(it, id, version, spec),
            (_, None) => Err(Rejected(ControlError::OutOfSequence)),
        });
        added.map(drop)
    });
    if let Some((service, why)) = refusals.into_iter().next() {
        return Err(about(&service, why));
    }
    draft.end_ownerless_routes();
    ensure_fits(&draft.state, name)?;
    hosts::ensure_fits_one_host(view, &draft.state, name)?;
    let mut source = plan.source;
    let is_kept = |it: &String| {
        view.has(Feature::StackSettings) && draft.state.service_in(name, it).is_some()
    };
    source.orphans.retain(is_kept);
    source.orphans.sort();
    source.orphans.dedup();
    draft.note(StackStep::Record {
        cause: StackCause::Deploy,
        restores: 0,
        timeout: plan.timeout,
        may_return,
        source,
    });
    Ok(draft.changes)
}

fn rollback(
    context: &mut RequestContext<'_>,
    stack: &Stack,
    to: u64,
    code_only: bool,
) -> Result<Vec<Change>, Rejected> {
    let name = &stack.name;
    let Some(target) = stack.revision(to) else {
        return invalid(format!(
            "stack {name} has no revision {to}: see 'starling stack history {name}'"
        ));
    };
    if target.services.is_empty() {
        return invalid(format!(
            "revision {to} of stack {name} has no services: use 'starling stack rm {name}'"
        ));
    }
    let (view, grant) = (context.view, context.grant);
    let code = code_only.then(|| target.code_for(view.services_in(name)));
    let target = code.as_ref().unwrap_or(target);
    let steps = access::rollback_steps(view, grant, name, target);
    let mut draft = begin(context, stack, false)?;
    let message = format!("rollback of stack {name} to revision {to}");
    let refusals = draft.go_back(&steps, &message, &|it| access::may_lend(view, grant, it));
    if let Some((service, mut why)) = refusals.into_iter().next() {
        let mut needed = target.secrets_and_configs();
        if let Rejected(ControlError::InvalidArgument(text)) = &mut why
            && needed.any(|id| view.secret_or_config(&id).is_none())
        {
            *text += "; --code-only keeps today's secrets and configs";
        }
        return Err(about(
            &format!("{service} cannot return to revision {to}"),
            why,
        ));
    }
    if !code_only {
        draft.end_ownerless_routes();
    }
    draft.note(StackStep::Record {
        cause: StackCause::Rollback,
        restores: to,
        timeout: None,
        may_return: false,
        source: StackSource {
            // Today's settings stay with the earlier code.
            record: if code_only { stack.record() } else { "" }.into(),
            ..StackSource::default()
        },
    });
    Ok(draft.changes)
}

fn promote(context: &RequestContext<'_>, stack: &Stack) -> Result<Vec<Change>, Rejected> {
    let (name, mut changes) = (&stack.name, Vec::new());
    for service in context.view.services_in(name) {
        // One that waits for another's promotion has started no canaries yet.
        if service.canary.is_some() && service.dependency_wait.is_none() {
            changes.extend(services::promote(context, service.id.clone(), service.meta.version)?.0);
        }
    }
    if changes.is_empty() {
        return precondition(format!(
            "stack {name} has no canaries to promote: see 'starling stack services {name}'"
        ));
    }
    if stack.open().is_some() {
        changes.push(change(stack, judge(StackOutcome::Running, None)));
    }
    Ok(changes)
}
