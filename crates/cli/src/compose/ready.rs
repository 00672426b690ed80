//! Waiting for containers. One is looked at again when an event tells of it, never by the clock.

use super::containers::CONTAINER;
use super::events::Events;
use super::site::Site;
use crate::container::look;
use crate::error::{Error, Result};
use api_types::Filters;
use api_types::container::State;
use clap::Args;
use compose::Condition;
use compose::containers::{Peer, Peers, is_one_shot};
use futures_util::future::try_join_all;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// So often a container may be restarted by its policy before it is healthy: some end until what they need is there.
const CRASHES_FORGIVEN: usize = 3;

#[derive(Debug, Clone, Copy, Default, Args)]
pub(super) struct WaitFlags {
    /// Return when all containers are healthy, run, or have done their work
    #[arg(long)]
    pub(super) wait: bool,
    /// Fail when that takes longer
    #[arg(long, value_name = "SECONDS")]
    wait_timeout: Option<u64>,
}

impl WaitFlags {
    /// Does `start` and waits for what it has started, as far as that is asked for.
    pub(super) async fn after(
        &self,
        site: &Site,
        start: impl Future<Output = Result<Peers>>,
    ) -> Result<()> {
        let seconds = self.wait_timeout.filter(|seconds| *seconds > 0);
        let deadline = |seconds| {
            Some((
                Instant::now().checked_add(Duration::from_secs(seconds))?,
                seconds,
            ))
        };
        site.deadline.set(seconds.and_then(deadline));
        let peers = start.await?;
        let each = site
            .project
            .services
            .keys()
            .filter(|_| self.wait)
            .map(|name| {
                let goal = if is_one_shot(&site.project, name) {
                    Goal::Completed
                } else {
                    Goal::Well
                };
                site.await_service(name, goal, &peers)
            });
        try_join_all(each).await?;
        // `--watch` goes on.
        site.deadline.set(None);
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Goal {
    Healthy,
    Completed,
    /// Healthy if it has a check, else running; or ended with 0.
    Well,
}

impl Site {
    /// A wait that `--wait-timeout` ends. It cuts nothing else short, or a replacement would be left half done.
    pub(super) async fn in_time<T>(&self, wait: impl Future<Output = Result<T>>) -> Result<T> {
        let Some((end, seconds)) = self.deadline.get() else {
            return wait.await;
        };
        let late = |_| Error::Failed(format!("application not healthy after {seconds}s"));
        tokio::time::timeout_at(end, wait).await.map_err(late)?
    }

    /// Until `judge` has something to say.
    pub(super) async fn until<T>(
        &self,
        peer: &Peer,
        judge: impl Fn(&State) -> Option<Result<T>>,
    ) -> Result<T> {
        let mut events: Option<Events> = None;
        loop {
            let found = self.in_turn(look(&self.client, &peer.id)).await?;
            if let Some(verdict) = judge(&found.state.unwrap_or_default()) {
                return verdict;
            }
            if let Some(events) = &mut events {
                events.more().await?;
            } else {
                // One more look follows, for what has happened in between.
                let mut filters = Filters::new();
                filters.add("container", &peer.id);
                events = Some(Events::open(&self.client, filters, None, None).await?);
            }
        }
    }

    /// Until the conditions of a service's `depends_on` are met, by those that this command is about.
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
                        if crashes.borrow().len() <= CRASHES_FORGIVEN {
                            return None;
                        }
                    }
                    judge(service, peer, goal, state)
                });
                let reached = self.in_time(reached).await;
                self.progress
                    .say(CONTAINER, &peer.name, reached.as_ref().unwrap_or(&"Error"));
                reached
            });
        try_join_all(each).await.map(drop)
    }

    /// Until a new container is healthy, and whether it has a check at all. A restart is a failure here.
    pub(super) async fn await_health(&self, peer: &Peer) -> Result<bool> {
        let judge = |state: &State| match (trouble(peer, state), &state.health) {
            (Some(err), _) => Some(Err(err)),
            (None, None) => Some(Ok(false)),
            (None, Some(health)) => (health.status == "healthy").then_some(Ok(true)),
        };
        self.in_time(self.until(peer, judge)).await
    }

    /// Fails as soon as it does within this time.
    pub(super) async fn observe_for(&self, peer: &Peer, time: Duration) -> Result<()> {
        let failure = self.until(peer, |state| trouble(peer, state).map(Err));
        tokio::time::timeout(time, failure).await.unwrap_or(Ok(()))
    }
}

/// The word for what it has reached.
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
                Some(line) => format!("is unhealthy; its check says {line:?}"),
                None => "is unhealthy".to_owned(),
            }
        }
        ("running", _) => return None,
        ("exited" | "restarting", _) => format!("exited ({})", state.exit_code),
        (status, _) => format!("is {status}"),
    };
    Some(Error::Failed(format!("container {} {what}", peer.name)))
}
