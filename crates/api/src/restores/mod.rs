//! Carries out the [restores of stacks](model::stack::StackRestore) while this manager is the leader.
//!
//! [`leader::restores`] makes all decisions, from the swarm's state, so a new leader continues wherever the last one has
//! stopped. This module only sends the requests of the steps. They are those that a client would make, and each can be repeated.

mod holds;
mod own_api;

use crate::routes::stacks;
use crate::{Api, ApiError};
use backoff::Backoff;
use holds::Holds;
use leader::restores::{Facts, Outcome, Runner, Step};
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
            let driver = Driver {
                api: api.clone(),
                own: own.clone(),
                name: name.clone(),
                runner: Runner::default(),
                removed: BTreeSet::new(),
                holds: Holds::default(),
            };
            (running.entry(name))
                .or_insert_with(|| AbortOnDropHandle::new(isolation::plain::spawn(driver.run())));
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

struct Driver {
    api: Api,
    own: OwnApi,
    name: String,
    runner: Runner,
    /// The leftovers whose removal was tried. One that a container uses stays.
    removed: BTreeSet<(NodeId, String)>,
    holds: Holds,
}

impl Driver {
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
        let Some(mut stored) = stack.restore.as_deref().cloned() else {
            return Ok(None);
        };
        if !stored.is_open() {
            return self.remove_leftovers(&stored).await.map(|()| None);
        }
        let (facts, mut next) = (self.facts(&stored).await?, stored.clone());
        let step = leader::restores::next(&mut next, &facts);
        let outcome = match &step {
            Step::Record => {
                self.keep_history(&stored, &mut next, &facts).await;
                Outcome::Done
            }
            Step::AwaitTasks if stored.obstacle.is_empty() => return Ok(Some(SHORT_PAUSE)),
            Step::AwaitTasks | Step::Wait(_) => Outcome::Done,
            Step::Copy(at) => match self
                .copy(stack.number(), (&mut stored, &mut next), *at)
                .await
            {
                Some(outcome) => outcome,
                None => return Ok(Some(SHORT_PAUSE)),
            },
            Step::Switch { at, node, copy } => {
                self.switch(&mut next, &facts, *at, (node, copy)).await
            }
            Step::Relocate(candidates) => self.find_node(&next, &facts, candidates).await,
        };
        let has_advanced = self.runner.conclude(&mut next, &facts, &step, outcome);
        if next != stored {
            self.write(stack.number(), &stored, next).await?;
        }
        Ok(has_advanced.then_some(Duration::ZERO))
    }

    async fn write(
        &self,
        after: u64,
        stored: &StackRestore,
        mut next: StackRestore,
    ) -> Result<(), ApiError> {
        let (api, own, name) = (self.api.clone(), self.own.clone(), self.name.clone());
        let unused = leader::restores::given_up(stored, &next);
        let is_news = (next.phase, &next.obstacle) != (stored.phase, &stored.obstacle);
        // The end of the restore drops this future, so the rest has a task of its own.
        let recorded = isolation::plain::spawn(async move {
            record(&api, &name, after, &mut next).await?;
            if is_news {
                let (number, phase, obstacle) = (next.number, next.phase.name(), &next.obstacle);
                tracing::info!(
                    stack = name,
                    number,
                    phase,
                    obstacle,
                    "the restore of a stack"
                );
            }
            isolation::plain::spawn(async move {
                for volume in unused {
                    own.remove_copy(&volume.to, &volume.copy).await;
                }
            });
            Ok(())
        });
        (recorded.await).map_err(|it| ApiError::internal(it.to_string()))?
    }

    async fn remove_leftovers(&mut self, ended: &StackRestore) -> Result<(), ApiError> {
        let found = self.api.swarm.query(Query::Claims).await?;
        for (node, copy) in ended.leftovers(found.nodes.iter().map(|it| &*it.node)) {
            if self.removed.insert((node.clone(), copy.clone())) {
                self.own.remove_copy(&node, &copy).await;
            }
        }
        Ok(())
    }

    /// Writes to the repositories what the change from `stored` to `next` needs.
    async fn keep_history(
        &mut self,
        stored: &StackRestore,
        next: &mut StackRestore,
        facts: &Facts,
    ) {
        // The answer to these switches was lost.
        for (is, was) in next.volumes.iter().zip(&stored.volumes) {
            if is.is_switched && !was.is_switched && is.copy != is.name {
                next.warnings.extend(self.holds.record(&is.name, facts.now));
            }
        }
        if next.phase == RestorePhase::Stopping {
            self.holds.prepare(&self.api, next, facts).await;
        } else if next.phase == RestorePhase::Succeeded {
            next.warnings.extend(self.holds.finish().await);
        }
    }

    /// Copies one backup, and records its progress in both. Returns `None` if the restore has changed, as by an undo.
    async fn copy(
        &self,
        after: u64,
        (stored, next): (&mut StackRestore, &mut StackRestore),
        at: usize,
    ) -> Option<Outcome> {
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
            error = self.is_lost(&volume.to) => return Some(Outcome::Unreachable(error.to_string())),
            () = report => return None,
        };
        Some(match copied {
            Ok(()) => Outcome::Done,
            Err(error) if self.own.reaches(&volume.to).await => Outcome::Failed(error.to_string()),
            Err(error) => Outcome::Unreachable(error.to_string()),
        })
    }

    async fn switch(
        &mut self,
        next: &mut StackRestore,
        facts: &Facts,
        at: usize,
        (node, copy): (&NodeId, &str),
    ) -> Outcome {
        self.holds.prepare(&self.api, next, facts).await;
        let (volume, began) = (&next.volumes[at], Timestamp(self.api.host.now()));
        let switched = tokio::select! {
            switched = self.own.switch(volume, node, copy) => switched,
            error = self.is_lost(node) => return Outcome::Unreachable(error.to_string()),
        };
        match switched {
            Ok(answer) => {
                next.warnings.extend(answer.warnings);
                if copy != volume.name {
                    next.warnings.extend(self.holds.record(&volume.name, began));
                }
                Outcome::Switched(answer.retired)
            }
            Err(error) => Outcome::Failed(error.to_string()),
        }
    }

    /// Finds the first candidate that can take all volumes of a lost node.
    async fn find_node(
        &self,
        restore: &StackRestore,
        facts: &Facts,
        candidates: &[NodeId],
    ) -> Outcome {
        let mut why = "no other node is ready".to_owned();
        'nodes: for node in candidates {
            for volume in leader::restores::stranded(restore, facts) {
                if let Err(error) = self.own.may_take(volume, node).await {
                    why = error.to_string();
                    continue 'nodes;
                }
            }
            return Outcome::Accepted(node.clone());
        }
        Outcome::Failed(why)
    }
}
