//! Follows the volumes and tasks that have left the host, and brings them back if they do not run elsewhere.

use super::{Action, Halt, Next, Turn, health};
use crate::starts::watch;
use crate::volumes::moves::undo;
use model::reboot::{Run, Step};
use model::volume::moves::{Move, Phase};
use model::{Claim, IdSource, MoveId, Task, Timestamp};

/// A task whose volume has left the host.
struct MovedTask<'a> {
    task: &'a Task,
    /// The claim of that volume.
    claim: &'a Claim,
    /// The move that took the volume away.
    last: &'a Move,
}

impl Turn<'_> {
    pub(super) fn follow_move(&self, id: &MoveId) -> Next {
        let mut moves = self
            .view
            .claims()
            .filter_map(|claim| Some((&claim.volume, claim.moved.as_deref()?)));
        let found = moves.find(|(_, moved)| {
            moved.id == *id || moved.undoes.as_ref().is_some_and(|it| it.id == *id)
        });
        let Some((
            volume,
            Move {
                from,
                to,
                phase,
                error,
                undoes,
                ..
            },
        )) = found
        else {
            return Ok(self.propose(self.at(Step::Moving), Vec::new()));
        };
        let why = match (undoes, *phase) {
            (None, Phase::Done) => return Ok(self.propose(self.at(Step::Moving), Vec::new())),
            (None, Phase::Failed) => {
                format!("the move of volume {volume} to {to} has failed: {error}")
            }
            (None, _) => return Ok(self.show(&format!("volume {volume} moves to {to}"))),
            (Some(undone), Phase::Done) => format!(
                "volume {volume} is back on {to}, because on {from}, {}",
                undone.error
            ),
            (Some(undone), Phase::Failed) => format!(
                "volume {volume} could not move back to {to} ({error}), so run 'starling volume move {volume} {to}': on {from}, {}",
                undone.error
            ),
            (Some(_), _) => return Ok(self.show(&format!("volume {volume} moves back to {to}"))),
        };
        Err(Halt::Fails(why))
    }

    /// The tasks that should run but do not, of the services that were healthy on the host.
    fn awaited_tasks(&self) -> impl Iterator<Item = &Task> {
        let tasks = self
            .run
            .services
            .iter()
            .flat_map(|id| self.view.tasks_of_service(id));
        tasks
            .map(AsRef::as_ref)
            .filter(|task| watch::is_awaited(task) && task.job_iteration.is_none())
    }

    /// The awaited tasks whose volume has left the host in this run.
    fn moved_tasks(&self) -> impl Iterator<Item = MovedTask<'_>> {
        self.awaited_tasks().filter_map(|task| {
            let volumes = self.view.local_volumes(task);
            volumes.iter().find_map(|volume| {
                let claim = self.view.claim(&volume.name)?;
                let last = claim
                    .moved
                    .as_deref()
                    .filter(|it| it.phase == Phase::Done && it.since >= self.run.began_at)?;
                let has_left = last.from == self.node.hostname() && claim.node == last.receiver;
                has_left.then_some(MovedTask { task, claim, last })
            })
        })
    }

    fn failure_after(&self, task: &Task, since: Timestamp) -> Option<String> {
        watch::failure_since_run(self.view, task, since, self.facts.now)
    }

    /// Waits until the tasks of the moved volumes run. A move ends once its tasks have started or are late, so they
    /// may still fail. The host stays in service meanwhile, and gets the volume back if they do.
    pub(super) fn await_moved_tasks(&self, ids: &mut dyn IdSource) -> Result<Option<Action>, Halt> {
        let Some(MovedTask { task, claim, last }) = self.moved_tasks().next() else {
            return Ok(None);
        };
        let waits = format!("service {} does not run", task.service_name);
        let failure = self
            .failure_after(task, last.since)
            .or_else(|| self.is_overdue().then(|| waits.clone()));
        let error = failure.ok_or_else(|| Halt::Waits(format!("{waits} on {} yet", last.to)))?;
        let Some(change) = undo::begin(self.view, claim, task, &error, self.facts.now, ids) else {
            let (volume, Move { from, to, .. }) = (&claim.volume, last);
            return Err(Halt::Fails(format!(
                "volume {volume} stays on {to} until you run 'starling volume move {volume} {from}': there, {error}"
            )));
        };
        let moving = Some(last.id.clone());
        Ok(Some(self.propose(
            Run {
                moving,
                ..self.at(Step::Moving)
            },
            vec![change],
        )))
    }

    /// Ends the drain if a service fails on the other nodes. If its volume has moved, the run returns to
    /// [`Step::Moving`], which brings the volume back. Otherwise the run fails.
    pub(super) fn watch_drain(&self) -> Result<Option<Action>, Halt> {
        if self
            .moved_tasks()
            .any(|it| self.failure_after(it.task, it.last.since).is_some())
        {
            return Ok(Some(self.undrain(self.at(Step::Moving))));
        }
        let is_down =
            |task: &&Task| !health::runs_elsewhere(self.view, &task.service, &self.node.id);
        let failure = self
            .awaited_tasks()
            .filter(is_down)
            .find_map(|task| self.failure_after(task, self.run.since));
        failure.map_or(Ok(None), |error| {
            Err(Halt::Fails(format!("on another node, {error}")))
        })
    }
}
