//! Carries out the [restores of stacks](model::stack::StackRestore) while this manager is the leader.
//!
//! [`leader::restores::next`] chooses each step from the swarm's state alone, so a new leader continues wherever the last one has
//! stopped. The steps are the requests that a client would make, and each can be repeated.

mod holds;
mod own_api;

use crate::routes::stacks;
use crate::{Api, ApiError};
use backoff::Backoff;
use holds::Holds;
use leader::restores::{Facts, Step};
use model::control::{Query, Selector, TaskSelector};
use model::stack::{RestorePhase, StackAction, StackRestore};
use model::{NodeId, NodeState, Timestamp};
use own_api::OwnApi;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// The pause while tasks stop, which adds to the outage.
const SHORT_PAUSE: Duration = Duration::from_millis(100);
/// The longest pause after a step that has failed or must wait. Each one doubles it up to this.
const LONG_PAUSE: Duration = Duration::from_secs(3);
/// The time between two looks at a copy in progress. Each writes its progress to the log.
const PROGRESS_PERIOD: Duration = Duration::from_secs(3);
/// The copies that may fail in a row, on a node that works, before a restore that has changed nothing gives up. The
/// same holds for the switches to a chosen copy.
const MAX_FAILURES: u32 = 3;
/// The characters of an obstacle. It may quote a node.
const MAX_OBSTACLE_CHARS: usize = 1000;
/// The warnings that a restore keeps. Each step writes them to the log.
const MAX_WARNINGS: usize = 20;

/// Carries out the restores of the `open` stacks, until `stop`.
pub async fn restore_stacks(
    api: Api,
    mut open: watch::Receiver<BTreeSet<String>>,
    stop: CancellationToken,
) {
    let own = OwnApi::start(api.clone(), stop.clone());
    let mut running = BTreeMap::new();
    loop {
        let names = open.borrow_and_update().clone();
        running.retain(|name, _| names.contains(name));
        for name in names {
            let runner = Runner {
                api: api.clone(),
                own: own.clone(),
                name: name.clone(),
                failures: 0,
                holds: Holds::default(),
            };
            (running.entry(name))
                .or_insert_with(|| AbortOnDropHandle::new(isolation::plain::spawn(runner.run())));
        }
        if !matches!(stop.run_until_cancelled(open.changed()).await, Some(Ok(()))) {
            return;
        }
    }
}

/// Writes the next step of a restore. `after` is the number of the stack's last revision.
pub(crate) async fn record(
    api: &Api,
    name: &str,
    after: u64,
    restore: &mut StackRestore,
) -> Result<(), ApiError> {
    restore.step += 1;
    let action = StackAction::Restore(Box::new(restore.clone()));
    Ok(api
        .write(stacks::write(name, after, action))
        .await
        .map(drop)?)
}

struct Runner {
    api: Api,
    own: OwnApi,
    name: String,
    failures: u32,
    holds: Holds,
}

impl Runner {
    /// It ends by being dropped, because another restore may follow before the list of open ones has changed.
    async fn run(mut self) {
        let mut backoff = Backoff::new(SHORT_PAUSE, LONG_PAUSE);
        loop {
            match self.step().await {
                Ok(Some(short)) => {
                    sleep(short).await;
                    backoff.reset();
                    continue;
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::info!(stack = self.name, %error, "a step of a restore is repeated")
                }
            }
            sleep(backoff.next_pause()).await;
        }
    }

    async fn facts(&self, restore: &StackRestore) -> Result<Facts, ApiError> {
        let swarm = &self.api.swarm;
        let mut found = swarm.query(Query::Claims).await?;
        found.nodes = swarm.query(Query::Nodes(Selector::All)).await?.nodes;
        if restore.phase != RestorePhase::Switching {
            let own = found
                .claims
                .iter()
                .filter(|it| restore.volumes.iter().any(|own| own.name == it.volume));
            let nodes = Vec::from_iter(BTreeSet::from_iter(own.map(|it| it.node.clone())));
            found.tasks = swarm
                .query(Query::Tasks(TaskSelector::Nodes(nodes)))
                .await?
                .tasks;
        }
        Ok(Facts {
            found,
            now: Timestamp(self.api.host.now()),
        })
    }

    /// Completes when a request to `node` can get no answer any more.
    async fn is_lost(&self, node: &NodeId) -> ApiError {
        loop {
            sleep(LONG_PAUSE).await;
            let found = self
                .api
                .swarm
                .query(Query::Nodes(Selector::Id(node.clone())))
                .await;
            if found.is_ok_and(|it| {
                it.nodes
                    .iter()
                    .all(|it| it.node.status.state == NodeState::Down)
            }) {
                return ApiError::internal("its node is down");
            }
        }
    }

    /// Returns the pause before the next step, or `None` if the restore has not advanced.
    async fn step(&mut self) -> Result<Option<Duration>, ApiError> {
        let stack = stacks::find(&self.api, &self.name).await?.0;
        let Some(mut stored) = stack.open_restore().cloned() else {
            return Ok(None);
        };
        let (facts, mut next) = (self.facts(&stored).await?, stored.clone());
        let done = match leader::restores::next(&mut next, &facts) {
            Step::Record => {
                // The answer to these switches was lost.
                for (is, was) in next.volumes.iter().zip(&stored.volumes) {
                    if is.is_switched && !was.is_switched && is.copy != is.name {
                        next.warnings.extend(self.holds.record(&is.name, facts.now));
                    }
                }
                if next.phase == RestorePhase::Stopping {
                    self.holds.prepare(&self.api, &next, &facts).await;
                } else if next.phase == RestorePhase::Succeeded {
                    next.warnings.extend(self.holds.finish().await);
                }
                Ok(())
            }
            Step::AwaitTasks if stored.obstacle.is_empty() => return Ok(Some(SHORT_PAUSE)),
            Step::AwaitTasks => Ok(()),
            Step::Wait(why) => Err(why),
            Step::Copy(at) => {
                self.copy(stack.number(), (&mut stored, &mut next), at)
                    .await
            }
            Step::Switch { at, node, copy } => {
                self.holds.prepare(&self.api, &next, &facts).await;
                let (volume, began) = (&next.volumes[at], Timestamp(self.api.host.now()));
                let switched = tokio::select! {
                    switched = self.own.switch(volume, &node, &copy) => switched,
                    error = self.is_lost(&node) => Err(error),
                };
                let switched = switched.map_err(|it| format!("volume {}: {it}", volume.name));
                if next.is_of_chosen_copy() && switched.is_err() {
                    self.failures += 1;
                    if self.failures >= MAX_FAILURES {
                        (next.phase, self.failures) = (RestorePhase::Failed, 0);
                    }
                }
                switched.map(|answer| {
                    // An older manager could not store it.
                    if next.is_of_chosen_copy() {
                        next.volumes[at].retired = answer.retired;
                    }
                    let name = &next.volumes[at].name;
                    let notices = (copy != *name).then(|| self.holds.record(name, began));
                    next.warnings.extend(
                        answer
                            .warnings
                            .into_iter()
                            .chain(notices.into_iter().flatten()),
                    );
                    next.volumes[at].is_switched = true;
                })
            }
            Step::Relocate(candidates) => self.relocate(&mut next, &facts, candidates).await,
        };
        next.warnings.truncate(MAX_WARNINGS);
        for warning in &mut next.warnings {
            *warning = warning.chars().take(MAX_OBSTACLE_CHARS).collect();
        }
        if next.phase != RestorePhase::Failed || done.is_err() {
            next.obstacle = done
                .clone()
                .err()
                .unwrap_or_default()
                .chars()
                .take(MAX_OBSTACLE_CHARS)
                .collect();
        }
        if next != stored {
            // The end of the restore drops this future, so the rest has a task of its own.
            let (api, own, name, mut written) = (
                self.api.clone(),
                self.own.clone(),
                self.name.clone(),
                next.clone(),
            );
            let has_given_up = next.phase == RestorePhase::Failed || next.number != stored.number;
            let mut unused = stored.volumes.clone();
            unused.retain(|it| {
                has_given_up && !it.is_switched && !it.is_chosen && !it.copy.is_empty()
            });
            let recorded = isolation::plain::spawn(async move {
                record(&api, &name, stack.number(), &mut written).await?;
                isolation::plain::spawn(async move { own.remove_copies(unused).await });
                Ok::<_, ApiError>(())
            });
            recorded
                .await
                .map_err(|it| ApiError::internal(it.to_string()))??;
            if (next.phase, &next.obstacle) != (stored.phase, &stored.obstacle) {
                let (phase, obstacle) = (next.phase.name(), &next.obstacle);
                tracing::info!(
                    stack = self.name,
                    number = next.number,
                    phase,
                    obstacle,
                    "the restore of a stack"
                );
            }
        }
        Ok(done.ok().map(|()| Duration::ZERO))
    }

    /// Copies one backup, and records its progress in both. That fails if the restore has changed, as by an undo.
    async fn copy(
        &mut self,
        after: u64,
        (stored, next): (&mut StackRestore, &mut StackRestore),
        at: usize,
    ) -> Result<(), String> {
        let (volume, (progress, reported)) = (next.volumes[at].clone(), watch::channel((0, 0)));
        let report = async {
            loop {
                sleep(PROGRESS_PERIOD).await;
                (next.volumes[at].bytes, next.volumes[at].total) = *reported.borrow();
                next.obstacle.clear();
                // A write that changes nothing would only fill the log.
                let outcome = match next == stored {
                    true => stacks::find(&self.api, &self.name)
                        .await
                        .map(|it| it.0.open_restore().is_some_and(|it| it.step == next.step)),
                    false => record(&self.api, &self.name, after, next)
                        .await
                        .map(|()| true),
                };
                if !matches!(outcome, Ok(true)) {
                    return;
                }
                stored.clone_from(next);
            }
        };
        let copied = tokio::select! {
            copied = self.own.copy(&volume, progress) => copied,
            error = self.is_lost(&volume.to) => return Err(format!("volume {}: {error}", volume.name)),
            () = report => return Ok(()),
        };
        self.failures = if copied.is_ok() { 0 } else { self.failures + 1 };
        next.volumes[at].is_copied = copied.is_ok();
        if self.failures >= MAX_FAILURES
            && !next.has_begun_to_switch()
            && self.own.reaches(&volume.to).await
        {
            (next.phase, self.failures) = (RestorePhase::Failed, 0);
        }
        copied.map_err(|it| format!("volume {}: {it}", volume.name))
    }

    /// Gives the volumes of a lost node to the first candidate that can take all of them.
    async fn relocate(
        &self,
        next: &mut StackRestore,
        facts: &Facts,
        candidates: Vec<NodeId>,
    ) -> Result<(), String> {
        let has_begun = next.has_begun_to_switch();
        let lost = Vec::from_iter(
            next.volumes
                .iter_mut()
                .filter(|it| facts.is_down(&it.to) && (has_begun || it.is_forced)),
        );
        let mut why = "no other node is ready".to_owned();
        'nodes: for node in candidates {
            for volume in &lost {
                if let Err(error) = self.own.may_take(volume, &node).await {
                    why = error.to_string();
                    continue 'nodes;
                }
            }
            for volume in lost {
                (volume.to, volume.is_copied, volume.is_switched) = (node.clone(), false, false);
            }
            next.phase = RestorePhase::Copying;
            return Ok(());
        }
        Err(format!("the node of its volumes is down, and {why}"))
    }
}
