//! The return of a deploy. It undoes only that deploy's own changes, and only with its user's present rights.

use super::draft::Draft;
use super::{judge, record};
use crate::requests::{Rejected, RequestContext};
use model::route::while_waiting;
use model::stack::{RollbackStep, Stack, StackCause, StackFailure, StackOutcome, StackRevision};
use model::{Change, ServiceSpec};
use std::sync::Arc;
use store::Store;

/// The most services whose reasons a return lists. Each takes a line or two, and the rest is counted.
const MAX_REASONS: usize = 10;

/// Why a service stays as it is, with its name.
type Left = (String, String);

/// Whether `current` has nothing but parts of the specs `before` and `after` the deploy, as an automatic rollback combines
/// them. Replicas and restarts do not count.
fn is_made_of(current: &ServiceSpec, before: &ServiceSpec, after: &ServiceSpec) -> bool {
    let is = |mut spec: ServiceSpec| {
        Arc::make_mut(&mut spec.task).force_update = current.task.force_update;
        // The labels of equal routes may be spelled differently.
        let has_routes = spec.routes == current.routes;
        let spec = ServiceSpec {
            mode: current.mode.clone(),
            stopped: current.stopped,
            registry_auth: current.registry_auth.clone(),
            progress_deadline: current.progress_deadline,
            ..spec.with_routes_of(current)
        };
        has_routes && *current == spec
    };
    let both = [after, before];
    both.iter().any(|settings| {
        both.iter().any(|template| {
            let spec = settings.back_to(template);
            let waited = spec.with_routes(while_waiting(&after.routes, &before.routes));
            let own = [spec.with_upstreams_of(template), waited];
            let whole = both.iter().map(|routes| spec.with_routes_of(routes));
            whole.chain(own).any(is)
        })
    })
}

/// The part of `step` that undoes the deploy `failed`, if there is one. Fails if somebody has changed the service since.
fn own_part<'a>(
    view: &Store,
    stack: &str,
    (target, failed): (&StackRevision, &StackRevision),
    mut step: RollbackStep<'a>,
) -> Result<Option<RollbackStep<'a>>, String> {
    let name = step.spec().name.clone();
    let current = view.service_in(stack, &name);
    let Some(member) = failed.service(&name) else {
        // It was stopped until the deploy, so nobody has asked for its start.
        if let RollbackStep::Create(spec) = &mut step
            && target
                .service(&name)
                .is_some_and(|it| it.spec.stopped.is_some())
        {
            Arc::make_mut(spec).set_stopped(true);
        }
        // The deploy has removed it, and nobody has created it again.
        return Ok(current.is_none().then_some(step));
    };
    if !member.is_written || matches!(step, RollbackStep::Keep(_) | RollbackStep::Stay(_)) {
        return Ok(None);
    }
    let Some(current) = current.map(|it| &it.spec) else {
        return Ok(None);
    };
    let before = target.service(&name).map_or(&member.spec, |it| &it.spec);
    let size = |spec: &ServiceSpec| (spec.mode.clone(), spec.stopped);
    let is_scaled = size(current) != size(&member.spec) && size(current) != size(before);
    match &mut step {
        _ if !is_made_of(current, before, &member.spec) => {}
        _ if !is_scaled => return Ok(Some(step)),
        RollbackStep::Update(_, spec) if !spec.runs_once() => {
            let spec = Arc::make_mut(spec);
            (spec.mode, spec.stopped) = size(current);
            return Ok(Some(step));
        }
        _ => {}
    }
    Err("somebody has changed it since the deploy".into())
}

/// Keeps the services that one which stays depends on.
fn keep_dependencies(view: &Store, steps: &mut Vec<RollbackStep<'_>>, left: &mut Vec<Left>) {
    let mut at = 0;
    while let Some((name, _)) = left.get(at).cloned() {
        let needs = view.service_by_name(&name).into_iter();
        for on in needs.flat_map(|it| &it.spec.depends_on) {
            let is_it = |it: &mut RollbackStep<'_>| matches!(it, RollbackStep::Remove(old) if old.spec.name == on.service);
            if steps.extract_if(.., is_it).count() > 0 {
                left.push((on.service.clone(), format!("{name} depends on it")));
            }
        }
        at += 1;
    }
}

fn failure(left: &[Left]) -> Option<StackFailure> {
    let ((service, why), others) = left.split_first()?;
    let mut message = format!("it could not be returned: {why}");
    for (other, why) in others.iter().take(MAX_REASONS - 1) {
        message += &format!("; nor could {other}: {why}");
    }
    if left.len() > MAX_REASONS {
        message += &format!("; nor could {} more", left.len() - MAX_REASONS);
    }
    Some(StackFailure {
        service: service.clone(),
        task: None,
        message,
        obstacle: String::new(),
    })
}

/// Undoes what the open deploy `failed` has written and removed. Nobody could correct a refusal, so a service that
/// cannot go back stays, and the return records that as its failure.
pub(crate) fn undo(
    context: &mut RequestContext<'_>,
    stack: &Stack,
    failed: &StackRevision,
    why: StackFailure,
) -> Vec<Change> {
    let (view, name, empty) = (context.view, &stack.name, StackRevision::default());
    let target = stack.fallback().unwrap_or(&empty);
    let (mut steps, mut left) = (Vec::new(), Vec::new());
    for step in view.rollback_steps(name, target) {
        let service = step.spec().name.clone();
        let allowed = own_part(view, name, (target, failed), step).and_then(|own| {
            let check = |it| access::may_return(view, &failed.user, name, it);
            own.iter().try_for_each(check)?;
            Ok(own)
        });
        match allowed {
            Ok(step) => steps.extend(step),
            Err(why) => left.push((service, why)),
        }
    }
    // A service whose mode has changed has two steps.
    left.dedup_by(|a, b| a.0 == b.0);
    let message = format!(
        "stack {name} was returned, because service {} failed",
        why.service
    );
    let mut draft = Draft::new(context, name);
    draft.note(judge(StackOutcome::Returned, Some(why)));
    loop {
        keep_dependencies(view, &mut steps, &mut left);
        steps.retain(|step| left.iter().all(|it| it.0 != step.spec().name));
        let refusals = draft.go_back(&steps, &message, &|_| true);
        if refusals.is_empty() {
            break;
        }
        left.extend(
            (refusals.into_iter()).map(|(service, Rejected(why))| (service, why.to_string())),
        );
    }
    draft.note(record(StackCause::Return, target.number));
    if let Some(failure) = failure(&left) {
        draft.note(judge(StackOutcome::Running, Some(failure)));
    }
    draft.changes
}
