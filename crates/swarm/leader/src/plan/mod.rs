//! Dry runs: predicts the effect of a write by running the real loops on a copy of the state, with simulated agents.
//! This is pure. Among equally good nodes the real outcome may differ, depending on which agent is faster.

pub(crate) mod agents;
pub(super) mod compare;
mod drain;
mod parts;
mod simulation;

pub use simulation::{MAX_NEW_SLOTS, MAX_PASSES};
pub(crate) use simulation::{SequentialIds, Simulation};

use super::Limits;
use super::requests::{self, Rejected, RequestContext};
use compare::Note;
use model::actor::UserRole;
use model::control::{ControlError, Write};
use model::plan::WritePlan;
use model::stack::StackAction;
use model::{Change, NodeId, ServiceId, Timestamp};
use std::collections::BTreeSet;
use store::Store;

/// The number of a schedule's times in a plan: enough to see the pattern.
const SHOWN_RUNS: usize = 3;

/// Predicts the effect of `write`, assuming that nothing else happens. `state` is a copy.
///
/// # Errors
/// Fails if the write itself would fail, or if its kind cannot be planned.
pub fn plan(
    state: Store,
    now: Timestamp,
    limits: &Limits,
    write: Write,
) -> Result<WritePlan, ControlError> {
    plan_as(
        &model::Actor::root(),
        |_| Ok(()),
        &|_, _, _| (),
        state,
        now,
        limits,
        write,
    )
}

/// Like [`plan`], but its refusals and notes name only the services that `actor` may see, and it checks keys.
/// `review` gets the states before and after the write, and adds to the plan.
///
/// # Errors
/// As [`plan`].
pub fn plan_as(
    actor: &model::Actor,
    check_key: crate::CheckKey,
    review: &dyn Fn(&Store, &mut Store, &mut WritePlan),
    mut state: Store,
    now: Timestamp,
    limits: &Limits,
    write: Write,
) -> Result<WritePlan, ControlError> {
    let (subject, grant) = (Subject::of(&write)?, &actor.grant);
    let is_reviewed = matches!(write, Write::MoveVolume { .. });
    let stack = match &write {
        Write::Stack(write) => Some(write.name.clone()),
        _ => None,
    };
    let before = state.clone();
    let mut ids = SequentialIds::default();
    let mut context = RequestContext {
        proposed_networks: &[],
        now,
        view: &state,
        ids: &mut ids,
        grant,
        check_key,
    };
    let predicted = requests::stacks::predict_any_size(&mut context, write, &actor.risks());
    let (changes, unrecorded) = predicted.map_err(|Rejected(e)| e)?;
    if matches!(subject, Subject::NoTask) {
        let mut plan = WritePlan::default();
        if is_reviewed
            && Simulation::new(&mut state, now, limits, ids)
                .apply(changes)
                .is_ok()
        {
            review(&before, &mut state, &mut plan);
        }
        return Ok(plan);
    }
    // Changes that would happen anyway are not attributed to the write.
    let mut without = before.clone();
    Simulation::new(&mut without, now, limits, SequentialIds::default()).run();
    let anyway = compare::notes(&before, &without);
    let without = compare::compare(&before, &without);

    let mut world = Simulation::new(&mut state, now, limits, ids);
    world
        .apply(changes)
        .map_err(|refusal| ControlError::FailedPrecondition(refusal.to_string()))?;
    let own = subject.services(&before);
    let mut routes = Vec::new();
    for name in &own {
        let texts = compare::routes(&before, world.state, name).into_iter();
        routes.extend(texts.map(|text| Note::about(name, text)));
    }
    let is_own = BTreeSet::from_iter(own.iter().copied());
    let node = match &subject {
        Subject::Node(id) => Some(id),
        _ => None,
    };
    let moves = node.map(|id| drain::move_protected_volumes(&mut world, id));
    let ended_after = world.run();
    let of_drain = node
        .filter(|_| ended_after.is_none())
        .map(|id| drain::notes(&world, id));
    let has_all_slots = world.room > 0;
    let mut plan = compare::compare(&before, &state);
    compare::leave_out(&mut plan, &without, &is_own);
    let mut notes = compare::notes(&before, &state);
    notes.retain(|note| is_own.contains(note.service.as_str()) || !anyway.contains(note));
    if grant.role == UserRole::Deployer {
        notes.retain(|note| {
            let service = state.service_by_name(&note.service);
            service.is_some_and(|it| grant.owns(&it.spec.labels))
        });
    }
    if ended_after.is_some() {
        compare::leave_out_unfinished(&mut plan, &mut notes, &state);
    }
    if let Subject::Stack(name) = &subject {
        plan.unchanged = compare::unchanged_in(name, &before, &state);
    }
    if let Subject::Service(_) = &subject {
        plan.unchanged = compare::unchanged_of(&is_own, &before, &state);
    }
    plan.version = subject.version(&before);
    let is_waiting = |it: &mut model::plan::Unplaced| awaits_failover(&state, &it.service_name);
    let waiting = Vec::from_iter(plan.unplaced.extract_if(.., is_waiting));
    plan.fails = !plan.unplaced.is_empty() || notes.iter().any(|note| note.is_failure);
    notes.extend(waiting.iter().map(|it| {
        let name = &it.service_name;
        Note::about(
            name,
            format!("service {name} would start once its volumes have failed over"),
        )
    }));
    notes.extend(routes);
    if matches!(subject, Subject::Deploy(_)) {
        plan.parts = parts::of(&plan, notes, &own, (&before, &state));
        plan.open_exit = stack.map(|it| state.open_exit(&it).unwrap_or_default());
        plan.unrecorded = unrecorded;
    } else {
        plan.notes = Vec::from_iter(notes.into_iter().map(|note| note.text));
    }
    plan.notes
        .extend(moves.into_iter().chain(of_drain).flatten());
    review(&before, &mut state, &mut plan);
    let runs = |name: &str| next_runs(&state.service_by_name(name)?.spec, now);
    for part in &mut plan.parts {
        part.notes.extend(runs(&part.service));
    }
    if plan.parts.is_empty() {
        plan.notes.extend(own.into_iter().filter_map(runs));
    }
    if let Some(passes) = ended_after {
        plan.notes.push(format!(
            "only the first {passes} steps are shown: there would be more"
        ));
    }
    if !has_all_slots {
        let shown = plan.start.len() + plan.unplaced.len();
        plan.notes.push(format!(
            "only the first {shown} new tasks are shown: there may be more"
        ));
    }
    Ok(plan)
}

/// Whether a standby is about to take over a volume of the service, or of the stack whose host it shares.
fn awaits_failover(view: &Store, name: &str) -> bool {
    let Some(service) = view.service_by_name(name) else {
        return false;
    };
    let stack = view.sharing_host(service).into_iter();
    let services = stack
        .flat_map(|it| view.services_sharing_host(it))
        .chain([&**service]);
    let volumes = services.flat_map(|it| it.spec.local_volumes(&it.id));
    volumes.filter_map(|it| view.claim(&it.name)).any(|claim| {
        let is_down =
            (view.node(&claim.node)).is_some_and(|it| it.status.state == model::NodeState::Down);
        let may_begin =
            (claim.standbys.iter()).any(|it| it.policy.is_automatic && !it.members.is_empty());
        claim.failing_over().is_some() || (is_down && may_begin)
    })
}

/// The state at rest after `changes`, unless they are refused or that is too much work.
pub(crate) fn outcome(
    view: &Store,
    now: Timestamp,
    limits: &Limits,
    changes: Vec<Change>,
) -> Option<Store> {
    let mut state = view.clone();
    let mut world = Simulation::new(&mut state, now, limits, SequentialIds::default());
    world.apply(changes).ok()?;
    world.run().is_none().then_some(state)
}

/// A note on when a scheduled job would run, which lets the user check the expression.
fn next_runs(spec: &model::ServiceSpec, now: Timestamp) -> Option<String> {
    let schedule = spec.schedule.as_ref().filter(|_| spec.stopped.is_none())?;
    let calendar = orchestrator::Calendar::of(schedule).ok()?;
    let times = std::iter::successors(calendar.after(now), |at| calendar.after(*at));
    let times = Vec::from_iter(times.take(SHOWN_RUNS).map(|at| calendar.show(at)));
    Some(format!(
        "job {} would run at {}, ...",
        spec.name,
        times.join(", ")
    ))
}

/// The object that a write affects.
enum Subject {
    /// A new service, identified by its name.
    NewService(String),
    Service(ServiceId),
    /// The services that a deploy writes, by their names.
    Deploy(Vec<String>),
    Stack(String),
    Node(NodeId),
    Cluster,
    /// The write affects no task and is only validated.
    NoTask,
}

impl Subject {
    fn of(write: &Write) -> Result<Subject, ControlError> {
        match write {
            Write::CreateService(spec) => Ok(Subject::NewService(spec.name.clone())),
            Write::UpdateService { id, .. } | Write::RollbackService { id, .. } => {
                Ok(Subject::Service(id.clone()))
            }
            Write::PromoteService { id, .. } | Write::RollbackCode { id, .. } => Ok(Subject::Service(id.clone())),
            Write::UpdateNode { id, .. } => Ok(Subject::Node(id.clone())),
            Write::Stack(write) => Ok(match &write.action {
                StackAction::Deploy(plan) => Subject::Deploy(plan.services.iter().map(|it| it.spec.name.clone()).collect()),
                _ => Subject::Stack(write.name.clone()),
            }),
            Write::Rebalance(_) => Ok(Subject::Cluster),
            Write::CreateSecretOrConfig { .. } | Write::UpdateSecretOrConfig { .. } | Write::CreateNetwork(_) | Write::MoveVolume { .. } => {
                Ok(Subject::NoTask)
            }
            Write::RemoveService(_)
            | Write::RunOneOff { .. }
            | Write::RestartTasks(_)
            | Write::Record { .. }
            | Write::Backup(_)
            | Write::Receivers(_)
            | Write::Reboots(_)
            | Write::VolumeBackups(_)
            | Write::Routing(_)
            | Write::ClaimVolume { .. }
            | Write::GiveUpClaim(_)
            | Write::GiveUpUnused { .. }
            | Write::CancelMove(_) | Write::FailOver { .. }
            | Write::RemoveSecretOrConfig { .. }
            | Write::RemoveNetwork(_)
            | Write::RemoveNode { .. }
            | Write::UpdateCluster { .. }
            | Write::CreateToken { .. }
            | Write::User(_)
            | Write::RotateCa { .. }
            | Write::RemoveToken { .. } => Err(ControlError::InvalidArgument(
                "a dry run is only supported for creating, updating, promoting and rolling back services, for updating nodes, for rebalancing, and for creating networks, secrets and configs".into(),
            )),
        }
    }

    fn version(&self, before: &Store) -> u64 {
        let version = match self {
            Subject::Service(id) => before.service(id).map(|s| s.meta.version),
            Subject::Node(id) => before.node(id).map(|n| n.meta.version),
            Subject::NewService(_)
            | Subject::Deploy(_)
            | Subject::Stack(_)
            | Subject::Cluster
            | Subject::NoTask => None,
        };
        version.unwrap_or(0)
    }

    /// The names of the services that it writes.
    fn services<'a>(&'a self, before: &'a Store) -> Vec<&'a str> {
        match self {
            Subject::NewService(name) => vec![name],
            Subject::Service(id) => {
                Vec::from_iter(before.service(id).map(|s| s.spec.name.as_str()))
            }
            Subject::Deploy(names) => names.iter().map(String::as_str).collect(),
            Subject::Node(_) | Subject::Stack(_) | Subject::Cluster | Subject::NoTask => Vec::new(),
        }
    }
}
