//! Decides whether a waiting service may proceed. Its update status names the unmet dependency, and is `updating` while
//! that makes progress or `paused` if an operator must act. Either way, the service proceeds once it is met.

use crate::plan::{Member, PlacementState, ServicePlan};
use crate::{Decision, global, jobs, schedule, slot};
use model::dependency::{Condition, Dependency};
use model::reason::{Reason, released};
use model::service::{UpdateState, UpdateStatus};
use model::{Change, Mode, Service, ServiceSpec, TaskState, Timestamp};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::Store;

/// Why a dependency is not met.
#[derive(Clone)]
pub(crate) enum Unmet {
    NotYet,
    Promotion,
    Stuck(String),
}

/// The results of [`check`] in one decision. Each visits all tasks of a service, on which hundreds may depend.
#[derive(Default)]
pub(crate) struct Verdicts(BTreeMap<(String, &'static str, bool), Result<(), Unmet>>);

/// The service as this decision should reconcile it; `None` if its tasks must be left alone.
pub(crate) fn admit<'a>(
    now: Timestamp,
    view: &Store,
    service: &'a Service,
    decision: &mut Decision,
    verdicts: &mut Verdicts,
) -> Option<Cow<'a, Service>> {
    let Some(wait) = &service.dependency_wait else {
        return Some(Cow::Borrowed(service));
    };
    let (id, if_spec_version) = (service.id.clone(), service.spec_version);
    let Some(mut status) = waiting(now, view, service, verdicts) else {
        decision.changes.push(Change::ReleaseService {
            id,
            if_spec_version,
        });
        return Some(Cow::Owned(Service {
            dependency_wait: None,
            update_status: None,
            ..service.clone()
        }));
    };
    if service.update_status.as_ref() != Some(&status) {
        let status = Some(status.clone());
        decision.changes.push(Change::SetUpdateStatus {
            id,
            if_spec_version,
            status,
        });
    }
    let mut seen = service.clone();
    // The updater sees a paused update, so it neither replaces tasks nor writes the status.
    status.state = UpdateState::Paused;
    seen.update_status = Some(status);
    match &wait.meanwhile {
        Some((spec, version)) => {
            let mut meanwhile = service.spec.back_to(spec).with_routes_of(spec);
            // The volume's new writer waits for the earlier task to end, and may be the dependency.
            if view.has_passed_volume(service, spec) {
                meanwhile.mode = Mode::Replicated { replicas: Some(0) };
            }
            seen.spec = Arc::new(meanwhile);
            seen.spec_version = *version;
        }
        // A job still has to stop its earlier runs.
        None if service.spec.mode.is_job() => {}
        None => return None,
    }
    Some(Cow::Owned(seen))
}

/// The update status of a service that must wait. A stuck dependency is reported before a pending one.
fn waiting(
    now: Timestamp,
    view: &Store,
    service: &Service,
    verdicts: &mut Verdicts,
) -> Option<UpdateStatus> {
    let all = needs(view, &service.spec).into_iter();
    let is_scheduled = service.spec.schedule.is_some();
    let unmet = all.filter_map(|on| {
        let known = (verdicts.0).entry((on.service.clone(), on.condition.name(), is_scheduled));
        let verdict = known.or_insert_with(|| check(now, view, on, is_scheduled));
        Some((on, verdict.clone().err()?))
    });
    // Requests that create a cycle are refused, but a rollback or two concurrent requests can still create one. Its
    // members would copy each other's status forever.
    let (on, why) =
        match cycle_through(view, &service.spec, |other| other.dependency_wait.is_some()) {
            Some(on) => (
                on,
                Unmet::Stuck("they wait for each other; update one with --depends-on ''".into()),
            ),
            None => unmet.min_by_key(|(_, why)| matches!(why, Unmet::NotYet))?,
        };
    let waits = format!("waits for {} to be {}", on.service, on.condition.name());
    let reason = match why {
        Unmet::Promotion => Reason::DependencyPromotion,
        Unmet::NotYet | Unmet::Stuck(_) => Reason::Dependency,
    };
    let (state, message) = match why {
        Unmet::NotYet => (UpdateState::Updating, waits),
        Unmet::Promotion => (
            UpdateState::Paused,
            format!("{waits}: an update awaits promotion"),
        ),
        Unmet::Stuck(why) => (UpdateState::Paused, format!("{waits}: {why}")),
    };
    let since = service.update_status.as_ref().and_then(|s| s.started_at);
    Some(UpdateStatus {
        state,
        started_at: since.or(Some(now)),
        completed_at: None,
        message,
        reason: Some(reason),
        total_slots: 0,
        failures: 0,
        replaced_at: None,
        progressed_at: None,
    })
}

/// The direct dependencies, plus the jobs that they wait for transitively: a migration may have changed although the
/// services in between have not.
fn needs<'a>(view: &'a Store, spec: &'a ServiceSpec) -> Vec<&'a Dependency> {
    let mut all = Vec::from_iter(&spec.depends_on);
    if circular(view, spec).is_some() {
        return all;
    }
    let (mut open, mut seen) = (all.clone(), BTreeSet::new());
    while let Some(on) = open.pop() {
        let other = view
            .service_by_name(&on.service)
            .filter(|other| seen.insert(&other.id));
        for next in other.into_iter().flat_map(|other| &other.spec.depends_on) {
            // A job that was removed after it completed blocks only its direct dependents.
            if next.condition == Condition::Completed
                && view.service_by_name(&next.service).is_some()
            {
                all.push(next);
            }
            open.push(next);
        }
    }
    all
}

/// `is_scheduled` is whether the waiting service has a schedule.
fn check(now: Timestamp, view: &Store, on: &Dependency, is_scheduled: bool) -> Result<(), Unmet> {
    let stuck = |why: &str| Err(Unmet::Stuck(why.into()));
    let Some(other) = view.service_by_name(&on.service) else {
        return stuck("there is no such service; create it, or update with --depends-on ''");
    };
    let state = other.update_status.as_ref().map(|status| status.state);
    let paused = matches!(
        state,
        Some(UpdateState::Paused | UpdateState::RollbackPaused)
    );
    let is_behind = other
        .update_status
        .iter()
        .any(UpdateStatus::is_behind_promotion);
    // The plan is only used to read the slots; its decision is discarded.
    let (mut decision, mut moves, mut capacity) = Default::default();
    let plan = ServicePlan::new(now, view, other, &mut decision, &mut moves, &mut capacity);
    // A promotion may take days, and a scheduled run is due now.
    if is_scheduled
        && (other.canary.is_some() || is_behind)
        && check_tasks(&plan, on.condition, |_| true).is_ok()
    {
        return Ok(());
    }
    if state == Some(UpdateState::AwaitingPromotion) || is_behind {
        return Err(Unmet::Promotion);
    }
    match (&other.dependency_wait, paused) {
        (Some(_), true) => return stuck("it waits for a service that has failed or is missing"),
        (Some(_), false) => return Err(Unmet::NotYet),
        (None, _) if other.spec.stopped.is_some() => return stuck("it is stopped"),
        (None, true) if other.canary.is_some() => return stuck("its canaries have failed"),
        (None, false) if other.canary.is_some() => return Err(Unmet::NotYet),
        (None, _) => {}
    }
    // The next run of a scheduled job may be months away.
    let rests = schedule::is_between_runs(&plan);
    if rests && on.condition != Condition::Completed {
        return Ok(());
    }
    let watched =
        on.condition == Condition::Healthy && state.is_some_and(UpdateState::is_under_way);
    match check_tasks(&plan, on.condition, |m| !m.dirty) {
        Err(Unmet::NotYet) if rests => {
            stuck("it runs on a schedule; 'service restart' runs it now")
        }
        Err(Unmet::NotYet) if paused => stuck("its update is paused"),
        Ok(()) if watched => Err(Unmet::NotYet),
        verdict => verdict,
    }
}

pub(crate) fn check_tasks(
    plan: &ServicePlan<'_>,
    condition: Condition,
    counts: fn(&Member) -> bool,
) -> Result<(), Unmet> {
    if plan.service.is_skipped() {
        return Ok(());
    }
    let spec = &plan.service.spec;
    let (slots, needed) = if spec.mode.is_global() {
        let slots = global::wanted_slots(plan);
        // A service that suits no node is like one with no replicas. One whose nodes are only away is waited for.
        let has_a_node = plan.view.nodes().any(|node| plan.needs_on(node).suit(node));
        let needed = slots.len().max(has_a_node.into()) as u64;
        (slots, needed)
    } else {
        let completions = spec.completions().map(|(_, total)| total);
        (plan.keys(), completions.unwrap_or(spec.replicas()))
    };
    let current = |m: &&Member| counts(m) && jobs::is_of_this_run(plan, m);
    let mut reached = 0;
    for members in slots.iter().filter_map(|slot| plan.slots.get(slot)) {
        let is_done = slot::is_done(members);
        let has_reached = |m: &Member| {
            let lives = m.is_wanted()
                && !matches!(m.placement, PlacementState::Lost | PlacementState::Silent);
            match m.state() {
                TaskState::Starting => lives && condition == Condition::Started,
                TaskState::Running => lives && condition != Condition::Completed,
                TaskState::Complete => is_done || condition != Condition::Healthy,
                _ => false,
            }
        };
        let last = members.last().filter(current).and_then(|m| m.task.as_ref());
        if members.iter().filter(current).any(has_reached) {
            reached += 1;
        } else if let Some(task) = last.filter(|_| is_done) {
            let error = released::without_task_prefix(&task.status.error);
            return Err(Unmet::Stuck(format!(
                "its task {} has failed: {error}",
                task.id
            )));
        }
    }
    if reached < needed {
        Err(Unmet::NotYet)
    } else {
        Ok(())
    }
}

/// The dependency through which `spec` would wait for itself.
pub fn circular<'a>(view: &Store, spec: &'a ServiceSpec) -> Option<&'a Dependency> {
    cycle_through(view, spec, |_| true)
}

fn cycle_through<'a>(
    view: &Store,
    spec: &'a ServiceSpec,
    counts: fn(&Service) -> bool,
) -> Option<&'a Dependency> {
    let mut seen = BTreeSet::new();
    spec.depends_on.iter().find(|first| {
        let mut open = vec![*first];
        while let Some(on) = open.pop() {
            if on.service.eq_ignore_ascii_case(&spec.name) {
                return true;
            }
            let other = view.service_by_name(&on.service);
            let other = other.filter(|other| counts(other) && seen.insert(&other.id));
            open.extend(other.into_iter().flat_map(|other| &other.spec.depends_on));
        }
        false
    })
}
