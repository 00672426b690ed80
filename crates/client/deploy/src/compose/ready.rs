//! Waits for containers. A container is inspected again after each of its events, and never polled.

use super::containers::CONTAINER;
use super::context::ProjectContext;
use super::events::Events;
use api_types::Filters;
use api_types::container::State;
use clap::Args;
use client::{Error, Result};
use commands::container::inspect_container;
use compose::Condition;
use compose::containers::{Peer, Peers, is_one_shot};
use futures_util::future::try_join_all;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// How often the restart policy may restart a container before it is healthy. Some exit until their dependencies are
/// available.
const TOLERATED_CRASHES: usize = 3;

#[derive(Debug, Clone, Copy, Default, Args)]
pub(super) struct WaitFlags {
    /// Wait until all containers are healthy, running, or have completed
    #[arg(long)]
    pub(super) wait: bool,
    /// Fail if the wait takes longer than this
    #[arg(long, value_name = "SECONDS")]
    wait_timeout: Option<u64>,
}

impl WaitFlags {
    /// Runs `start`, then waits for the started containers if the flags request it.
    pub(super) async fn after(
        &self,
        ctx: &ProjectContext,
        start: impl Future<Output = Result<Peers>>,
    ) -> Result<()> {
        let seconds = self.wait_timeout.filter(|seconds| *seconds > 0);
        let deadline = |seconds| {
            Some((
                Instant::now().checked_add(Duration::from_secs(seconds))?,
                seconds,
            ))
        };
        ctx.deadline.set(seconds.and_then(deadline));
        let peers = start.await?;
        let each = ctx
            .project
            .services
            .keys()
            .filter(|_| self.wait)
            .map(|name| {
                let goal = if is_one_shot(&ctx.project, name) {
                    Goal::Completed
                } else {
                    Goal::Well
                };
                ctx.await_service(name, goal, &peers)
            });
        try_join_all(each).await?;
        // `--watch` continues without the deadline.
        ctx.deadline.set(None);
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Goal {
    Healthy,
    Completed,
    /// Healthy if the container has a health check and otherwise running, or exited with code 0.
    Well,
}

impl ProjectContext {
    /// Applies `--wait-timeout` to a wait. Nothing else may time out, or a replacement would be left half done.
    pub(super) async fn with_deadline<T>(
        &self,
        wait: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let Some((end, seconds)) = self.deadline.get() else {
            return wait.await;
        };
        let late = |_| Error::Failed(format!("application not healthy after {seconds}s"));
        tokio::time::timeout_at(end, wait).await.map_err(late)?
    }

    /// Waits until `judge` returns a result.
    pub(super) async fn until<T>(
        &self,
        peer: &Peer,
        judge: impl Fn(&State) -> Option<Result<T>>,
    ) -> Result<T> {
        let mut events: Option<Events> = None;
        loop {
            let found = self
                .limited(inspect_container(&self.client, &peer.id))
                .await?;
            if let Some(verdict) = judge(&found.state.unwrap_or_default()) {
                return verdict;
            }
            if let Some(events) = &mut events {
                events.more().await?;
            } else {
                // Inspect once more, in case the state changed before the subscription.
                let mut filters = Filters::new();
                filters.add("container", &peer.id);
                events = Some(Events::open(&self.client, filters, None, None).await?);
            }
        }
    }

    /// Waits until a service's `depends_on` conditions are met. Only the services selected for this command count.
    pub(super) async fn await_dependencies(
        &self,
        service: &compose::Service,
        peers: &Peers,
    ) -> Result<()> {
        let needs = service
            .depends_on
            .iter()
            .filter(|(other, _)| self.project.services.contains_key(*other));
        let each = needs.map(|(other, how)| async move {
            let goal = match how.condition {
                Condition::Started => return Ok(()),
                Condition::Healthy => Goal::Healthy,
                Condition::Completed => Goal::Completed,
            };
            match self.await_service(other, goal, peers).await {
                Err(Error::Failed(why)) if !how.required => {
                    self.progress
                        .warn(format!("optional dependency {other:?} failed: {why}"));
                    Ok(())
                }
                Err(Error::Failed(why)) if goal == Goal::Healthy => {
                    Err(Error::Failed(format!("dependency failed to start: {why}")))
                }
                done => done,
            }
        });
        try_join_all(each).await.map(drop)
    }

    async fn await_service(&self, service: &str, goal: Goal, peers: &Peers) -> Result<()> {
        let each = peers
            .get(service)
            .into_iter()
            .flatten()
            .map(|peer| async move {
                self.progress.say(CONTAINER, &peer.name, "Waiting");
                let crashes = RefCell::new(BTreeSet::new());
                let reached = self.until(peer, |state| {
                    if state.status == "restarting" && state.health.is_some() {
                        crashes.borrow_mut().insert(state.finished_at.clone());
                        if crashes.borrow().len() <= TOLERATED_CRASHES {
                            return None;
                        }
                    }
                    judge(service, peer, goal, state)
                });
                let reached = self.with_deadline(reached).await;
                self.progress
                    .say(CONTAINER, &peer.name, reached.as_ref().unwrap_or(&"Error"));
                reached
            });
        try_join_all(each).await.map(drop)
    }

    /// Waits until a new container is healthy, and returns whether it has a health check. A restart counts as a
    /// failure.
    pub(super) async fn await_health(&self, peer: &Peer) -> Result<bool> {
        let judge = |state: &State| match (trouble(peer, state), &state.health) {
            (Some(err), _) => Some(Err(err)),
            (None, None) => Some(Ok(false)),
            (None, Some(health)) => (health.status == "healthy").then_some(Ok(true)),
        };
        self.with_deadline(self.until(peer, judge)).await
    }

    /// Watches a container for this long, and fails as soon as the container does.
    pub(super) async fn observe_for(&self, peer: &Peer, time: Duration) -> Result<()> {
        let failure = self.until(peer, |state| trouble(peer, state).map(Err));
        tokio::time::timeout(time, failure).await.unwrap_or(Ok(()))
    }
}

/// Returns the state to report once the container has reached the goal.
fn judge(service: &str, peer: &Peer, goal: Goal, state: &State) -> Option<Result<&'static str>> {
    let failed = |why: String| Some(Err(Error::Failed(why)));
    match (goal, state.status.as_str(), state.exit_code) {
        (Goal::Completed | Goal::Well, "exited", 0) => return Some(Ok("Exited")),
        (Goal::Completed, "exited", code) => {
            return failed(format!(
                "service {service:?} didn't complete successfully: exit {code}"
            ));
        }
        (Goal::Completed, "running" | "restarting", _) => return None,
        _ => {}
    }
    match (trouble(peer, state), &state.health) {
        (Some(err), _) => Some(Err(err)),
        (None, Some(health)) => (health.status == "healthy").then_some(Ok("Healthy")),
        (None, None) if goal == Goal::Well => Some(Ok("Healthy")),
        (None, None) => failed(format!(
            "container {} has no healthcheck configured",
            peer.name
        )),
    }
}

fn trouble(peer: &Peer, state: &State) -> Option<Error> {
    let what = match (state.status.as_str(), &state.health) {
        ("running", Some(health)) if health.status == "unhealthy" => {
            let last = health.log.iter().flatten().next_back();
            match last.and_then(|probe| probe.output.trim().lines().next_back()) {
                Some(line) => format!("is unhealthy; its health check reported {line:?}"),
                None => "is unhealthy".to_owned(),
            }
        }
        ("running", _) => return None,
        ("exited" | "restarting", _) => format!("exited ({})", state.exit_code),
        (status, _) => format!("is {status}"),
    };
    Some(Error::Failed(format!("container {} {what}", peer.name)))
}
