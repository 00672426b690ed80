//! Moves of volumes: the loop that takes each move from phase to phase, or ends it.
//!
//! All progress is in the claims, so a new leader resumes every move. While a claim is paused, the orchestrator stops
//! the tasks that mount the volume and the scheduler holds back their replacements.

mod disposal;
mod orders;
pub(crate) mod undo;

pub use disposal::may_allow_discard;
pub(crate) use orders::{images, reason};
pub(crate) use orders::{orders, report};

use crate::starts::watch;
use model::container::MountKind;
use model::node::Away;
use model::service::SAVING_LIMIT;
use model::service::UpdateState;
use model::volume::moves::{Fault, Move, MoveChange, Phase};
use model::{
    Availability, Change, Claim, DesiredState, IdSource, MoveId, Node, NodeId, NodeState, Task,
    Timestamp,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::Store;

/// The moves in which a node takes part at the same time. More would share its disk and link, and lengthen the pauses.
pub const MOVES_PER_NODE: usize = 2;
/// How long the tasks stay stopped without progress. It outlasts an election and the restart of a daemon.
pub const PAUSE_LIMIT: Duration = Duration::from_secs(60);
/// How long the first pass may go without progress. It includes the pull of an image, and nodes notice stalls earlier.
const COPY_LIMIT: Duration = Duration::from_secs(30 * 60);

/// How long a task whose volume is paused may take to stop, beyond [`PAUSE_LIMIT`].
pub(crate) fn stop_limit(task: &Task) -> Duration {
    match task.spec.container.stop_grace_period {
        None if watch::has_data(task) => SAVING_LIMIT,
        written => written.unwrap_or_default(),
    }
}

fn is_ordered(view: &Store, task: &Task) -> bool {
    let service = view.service(&task.service);
    service.is_some_and(|it| orchestrator::is_ordered(view, it))
}

/// The `when` of [`must_keep_running`] for a move: its tasks restart on the source only if it fails.
pub(crate) const IF_FAILED: &str = "if the move failed";

/// The steps to propose, each on its own, and when to decide again without an event.
#[derive(Default)]
pub(crate) struct Decided {
    pub(crate) changes: Vec<Change>,
    pub(crate) wake: Option<Timestamp>,
}

/// The claims of one move.
struct Group<'a> {
    view: &'a Store,
    /// The move, as the first claim has it.
    moving: &'a Move,
    claims: Vec<&'a Claim>,
}

enum Next {
    Enter(Phase, String),
    Undo(Box<Change>),
    WaitUntil(Timestamp),
    /// An event will cause another decision.
    Wait,
}

/// Decides the next step of each move.
pub(crate) fn decide(view: &Store, now: Timestamp, ids: &mut dyn IdSource) -> Decided {
    let mut decided = Decided::default();
    let mut groups: BTreeMap<&MoveId, Group<'_>> = BTreeMap::new();
    for claim in view.claims() {
        for copy in claim
            .retired
            .iter()
            .filter(|it| view.node(&it.node).is_none())
        {
            let (id, volume) = (copy.id.clone(), claim.volume.clone());
            decided
                .changes
                .push(Change::Move(MoveChange::Forget { id, volume }));
        }
        if let Some(moving) = claim.moved.as_deref().filter(|it| it.phase < Phase::Done) {
            let claims = Vec::new();
            let group = groups.entry(&moving.id).or_insert(Group {
                view,
                moving,
                claims,
            });
            group.claims.push(claim);
        }
    }
    let mut groups: Vec<Group<'_>> = groups.into_values().collect();
    // Moves that have begun are counted before the others get their turns, oldest first.
    groups.sort_by_key(|group| (group.moving.phase == Phase::Waiting, group.moving.since));
    let mut busy: Vec<&NodeId> = Vec::new();
    for group in &groups {
        let nodes = [&group.claims[0].node, &group.moving.receiver];
        let is_free =
            |node: &&NodeId| busy.iter().filter(|it| *it == node).count() < MOVES_PER_NODE;
        // A node must not lose a claim while it writes to the volume's repository.
        let is_backed_up = group.claims.iter().any(|it| it.backup_run().is_some());
        let has_turn =
            group.moving.phase != Phase::Waiting || (nodes.iter().all(is_free) && !is_backed_up);
        if has_turn && group.moving.is_under_way() {
            busy.extend(nodes);
        }
        let next = match group.moving.phase {
            Phase::Starting => group.watch_start(now, ids),
            _ => group.next(now, has_turn),
        };
        match next {
            Next::Undo(change) => decided.changes.push(*change),
            Next::Enter(phase, error) => {
                let id = group.moving.id.clone();
                decided.changes.push(Change::Move(match phase {
                    Phase::Failed => MoveChange::Fail {
                        id,
                        fault: Fault::Other,
                        error,
                    },
                    _ => MoveChange::Enter { id, phase, error },
                }));
            }
            Next::WaitUntil(at) => decided.wake = Some(decided.wake.map_or(at, |it| it.min(at))),
            Next::Wait => {}
        }
    }
    decided
}

/// Why a node cannot take part in a move, if it cannot.
pub(crate) fn absence(node: &Node) -> Option<String> {
    let why = match (node.status.state, node.status.away) {
        (NodeState::Down, _) => "is down",
        (_, Away::Host) => "is shutting down",
        _ => return None,
    };
    Some(format!("node {} {why}", node.hostname()))
}

/// Why a node takes no tasks although it is up, if it does not.
pub(crate) fn unavailability(node: &Node) -> Option<String> {
    let state = match node.spec.availability {
        Availability::Active => return None,
        Availability::Pause => "paused",
        Availability::Drain => "drained",
    };
    let host = node.hostname();
    Some(format!(
        "node {host} is {state}: run 'starling node activate {host}' first"
    ))
}

/// Whether the task's successor would get the spec of an update that has failed.
fn is_spared_by_update(view: &Store, task: &Task, node: &Node) -> bool {
    view.service(&task.service).is_some_and(|service| {
        let state = service.update_status.as_ref().map(|it| it.state);
        matches!(
            state,
            Some(UpdateState::Paused | UpdateState::RollbackPaused)
        ) && service.canary.is_none()
            && service.dependency_wait.is_none()
            && orchestrator::dirty::is_dirty(service, task, Some(node))
    })
}

/// Names a task on `source` that mounts one of `volumes` without following its claim, so that no move stops it.
fn unclaimed_use(view: &Store, volumes: &BTreeSet<String>, source: &Node) -> Option<String> {
    let tasks = view.tasks_on_node(&source.id);
    let mut tasks = tasks.filter(|task| task.is_wanted() && task.holds_resources());
    tasks.find_map(|task| {
        let mount = task.spec.container.mounts.iter().find(|mount| {
            matches!(mount.kind, MountKind::Volume(_))
                && volumes.contains(&mount.source)
                && !view.mounts(task, &mount.source)
        })?;
        let (service, volume, host) = (&task.service_name, &mount.source, source.hostname());
        Some(format!(
            "service {service} mounts volume {volume} on {host} and does not follow its claim: stop the service first"
        ))
    })
}

/// Why the tasks that mount `volumes` must not or cannot be stopped, if so. `when` says when they would restart.
pub(crate) fn must_keep_running(
    view: &Store,
    volumes: &BTreeSet<String>,
    source: &Node,
    when: &str,
) -> Option<String> {
    if let Some(why) = unclaimed_use(view, volumes, source) {
        return Some(why);
    }
    let claims = volumes.iter().filter_map(|name| view.claim(name));
    let tasks: Vec<&Task> = claims.flat_map(|claim| view.tasks_using(claim)).collect();
    let mut wanted = tasks.into_iter().filter(|task| task.is_wanted());
    wanted.find_map(|task| {
        let service = &task.service_name;
        if view.is_frozen(&task.service) {
            return Some(format!(
                "service {service} is frozen since the restore: update it first"
            ));
        }
        if is_spared_by_update(view, task, source) {
            return Some(format!(
                "service {service} would restart with its paused update: complete the update or roll it back first"
            ));
        }
        let why =
            unavailability(source).filter(|_| source.spec.availability == Availability::Pause)?;
        Some(format!(
            "service {service} could not restart {when}, because {why}"
        ))
    })
}

impl Group<'_> {
    fn next(&self, now: Timestamp, has_turn: bool) -> Next {
        let (moving, view) = (self.moving, self.view);
        let moves = || {
            self.claims
                .iter()
                .filter_map(|claim| claim.moved.as_deref())
        };
        let since = moves().map(|it| it.since).max().unwrap_or(moving.since);
        let enter = |phase| Next::Enter(phase, String::new());
        let limit = |limit: Duration, phase, error: String| match since + limit {
            end if end > now => Next::WaitUntil(end),
            _ => Next::Enter(phase, error),
        };
        if let Some(doubt) = self.claims.iter().find_map(|it| view.doubt(&it.volume)) {
            return Next::Enter(Phase::Failed, doubt.problem);
        }
        let (source, receiver) = match self.nodes() {
            Ok(nodes) => nodes,
            Err(why) => return Next::Enter(Phase::Failed, why),
        };
        let is_copied = moves().all(|it| it.copied) && receiver.status.state == NodeState::Ready;
        let running = || self.claims.iter().flat_map(|claim| view.tasks_using(claim));
        let is_job = |task: &Task| task.desired == DesiredState::Complete;
        let stalled = |time: Duration| {
            let error = format!("the copy made no progress for {} s", time.as_secs());
            limit(time, Phase::Failed, error)
        };
        let if_fit = |phase| match self.misfit(source, receiver) {
            Some(why) => Next::Enter(Phase::Failed, why),
            None => enter(phase),
        };
        match moving.phase {
            Phase::Waiting if has_turn => enter(Phase::Copying),
            // A job that is stopped starts again from the beginning.
            Phase::Copying if is_copied && running().any(is_job) => Next::Wait,
            Phase::Copying if is_copied => if_fit(Phase::Stopping),
            Phase::Copying => stalled(COPY_LIMIT),
            Phase::Stopping => {
                let grace = |task: &Task| match is_ordered(view, task) {
                    true => stop_limit(task).saturating_add(orchestrator::STOP_WAIT),
                    false => stop_limit(task),
                };
                match running().max_by_key(|task| grace(task)) {
                    None => enter(Phase::Finishing),
                    Some(task) => {
                        let error = format!("task {} did not stop", task.name());
                        limit(
                            PAUSE_LIMIT.saturating_add(grace(task)),
                            Phase::Failed,
                            error,
                        )
                    }
                }
            }
            Phase::Finishing if running().next().is_some() => Next::Enter(
                Phase::Failed,
                "a task used the volume during the last copy".into(),
            ),
            Phase::Finishing if is_copied => if_fit(Phase::Starting),
            Phase::Finishing => stalled(PAUSE_LIMIT),
            _ => Next::Wait,
        }
    }

    /// The source and the receiver, or why the move cannot continue with them.
    fn nodes(&self) -> Result<(&Node, &Node), String> {
        let node = |id: &NodeId, host: &str| {
            let node: &Node = self
                .view
                .node(id)
                .ok_or_else(|| format!("node {host} was removed"))?;
            absence(node).map_or(Ok(node), Err)
        };
        let source = node(&self.claims[0].node, &self.moving.from)?;
        let receiver = node(&self.moving.receiver, &self.moving.to)?;
        unavailability(receiver).map_or(Ok((source, receiver)), Err)
    }

    /// What has changed since the request so that the tasks would not run on the receiver.
    fn misfit(&self, source: &Node, receiver: &Node) -> Option<String> {
        let volumes: BTreeSet<String> = self.claims.iter().map(|it| it.volume.clone()).collect();
        let tied = scheduler::tied_volumes(self.view, &self.claims).into_iter();
        let mut added = tied.filter(|name| !volumes.contains(name));
        let added = added.next().map(|name| {
            format!("a service now mounts volume {name} too, which must move with it: start the move again")
        });
        added
            .or_else(|| must_keep_running(self.view, &volumes, source, IF_FAILED))
            .or_else(|| scheduler::misfit(self.view, &volumes, receiver))
    }

    /// Ends the move once the tasks that mount its volumes run, or undoes it.
    fn watch_start(&self, now: Timestamp, ids: &mut dyn IdSource) -> Next {
        let (view, since) = (self.view, self.moving.since);
        let ours = BTreeSet::from_iter(self.claims.iter().map(|claim| &claim.volume));
        let tasks = view.tasks().map(AsRef::as_ref).filter(|task: &&Task| {
            task.is_wanted() && (view.local_volumes(task).iter()).any(|it| ours.contains(&it.name))
        });
        let mut tasks = Vec::from_iter(self.moving.stopped_at.map(|_| tasks).into_iter().flatten());
        // Any of the tasks may still crash until the slowest has started, so the longest limit applies to all.
        let limit = tasks
            .iter()
            .map(|task| watch::limit(task))
            .max()
            .unwrap_or_default();
        // In a protected stack, a task's time begins when those that it needs are healthy.
        let ordered = tasks.iter().filter(|task| is_ordered(view, task));
        let waited = ordered.filter_map(|task| task.running_at).max();
        let limit = limit
            + waited.map_or(Duration::ZERO, |at| {
                at.since(since).min(orchestrator::START_WAIT)
            });
        // The others may crash for as long as a task with data recovers.
        let with_data = tasks.iter().filter(|task| watch::has_data(task));
        let recovered = with_data.filter_map(|task| task.start_time).max();
        let limit = limit
            + recovered
                .unwrap_or_default()
                .saturating_sub(orchestrator::START_WAIT);
        tasks.retain(|task| watch::is_awaited(task));
        // A task that its health check spares fails only later, and the move must then still be undone.
        let is_spared = |task: &Task| {
            task.awaits_checks()
                && watch::has_data(task)
                && !task.status.error.is_empty()
                && !task.is_out_of_reach()
        };
        let spared = tasks.iter().filter(|task| is_spared(task));
        let spared = spared
            .map(|task| watch::spared_until(task).since(since))
            .max();
        let longer = limit.max(spared.unwrap_or_default().min(watch::LONGEST_LIMIT));
        let failed = tasks.iter().find_map(|task| {
            let limit = if is_spared(task) { limit } else { longer };
            Some((task, watch::failure(view, task, (since, limit), now)?))
        });
        let limit = longer;
        match (failed, tasks.first()) {
            (Some((task, error)), _) => {
                match undo::begin(view, self.claims[0], task, &error, now, ids) {
                    Some(change) => Next::Undo(Box::new(change)),
                    None => Next::Enter(Phase::Done, error),
                }
            }
            (None, None) => Next::Enter(Phase::Done, String::new()),
            (None, Some(_)) if now < since + limit => Next::WaitUntil(since + limit),
            (None, Some(task)) => {
                let error = format!(
                    "service {} did not run within {} s",
                    task.service_name,
                    limit.as_secs()
                );
                Next::Enter(Phase::Done, error)
            }
        }
    }
}
