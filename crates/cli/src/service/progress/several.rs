//! Waits for the services of a stack, all at the same time, with a line for each.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use api_types::task::Task;

use super::{Look, Wait, Watch, crashed, given_up, look, nowhere};
use crate::board::Board;
use crate::error::{Error, Result};
use crate::session::Session;
use crate::wait::poll;

/// Failures in one slot after which a service is taken not to come up. They count from when the last other service came
/// up, since many programs just end until their database is there.
const MOST_FAILURES: usize = 5;
/// How long a task may find no node: one that is replaced frees its room within its usual grace period of 10 s.
const NO_NODE_PATIENCE: Duration = Duration::from_secs(30);
/// How long a service may say that what it waits for has failed: the leader may not yet have seen that mended.
const STALE_PATIENCE: Duration = Duration::from_secs(2);

enum State {
    OnItsWay(String),
    /// It waits for another service.
    Held(String),
    /// Only another service's start could help it.
    Stuck(String),
    Done(&'static str),
}

struct Member {
    watch: Watch,
    is_written: bool,
    /// At the first look it was on its way back, or back, to what is asked for now.
    was_rolled_back: Option<bool>,
    /// The tasks whose end was seen; none before the first look.
    ended: Option<BTreeSet<String>>,
    /// The slot of each failure.
    failures: Vec<(i64, String)>,
    no_node_since: Option<Instant>,
    paused_since: Option<Instant>,
}

/// Whether a service has a slot whose task has ended and gets no successor.
pub(crate) async fn has_given_up(session: &Session, name: &str) -> Result<bool> {
    Ok(look(session, name).await?.given_up.is_some())
}

/// Whether a service that is no job has done its work all the same.
pub(crate) async fn has_completed(session: &Session, name: &str) -> Result<bool> {
    Ok(is_complete(&look(session, name).await?).unwrap_or(false))
}

/// Whether it is a one-shot that has no more tasks to start. It fails where some have ended well and others not.
fn is_complete(look: &Look) -> Result<bool> {
    let finished = given_up::finished(&look.service, &look.tasks);
    if !finished.iter().any(|it| it.status.state == "complete") {
        return Ok(false);
    }
    if let Some(task) = finished.iter().find(|it| it.status.state != "complete") {
        return Err(Error::Failed(given_up::reason(&look.service, task)));
    }
    let wanted = || look.tasks.iter().filter(|it| given_up::is_wanted(it));
    let replicated = look.service.spec.mode.replicated.as_ref();
    let replicas = replicated.and_then(|it| it.replicas).unwrap_or(0);
    Ok((finished.len() + wanted().count()) as u64 >= replicas
        && wanted().all(|it| it.status.state == "running"))
}

/// Waits until each service runs or has completed, or one will not. Each name comes with whether it was just written.
pub(crate) async fn wait_for_all(
    session: &mut Session,
    services: impl Iterator<Item = (&str, bool)>,
    quiet: bool,
) -> Result<()> {
    let member = |(name, is_written)| Member {
        watch: Watch::new(Wait::new(name, true)),
        is_written,
        was_rolled_back: None,
        ended: None,
        failures: Vec::new(),
        no_node_since: None,
        paused_since: None,
    };
    let mut open: Vec<Member> = services.map(member).collect();
    let mut board = Board::default();
    let end = poll(session, async |session: &mut Session| {
        let (mut stuck, mut has_hope, mut at) = (Vec::new(), false, 0);
        while let Some(member) = open.get_mut(at) {
            let name = member.watch.wait.name.clone();
            let state = member.state(session).await.map_err(|err| match err {
                Error::Failed(why) => Error::Failed(format!("{name}: {why}")),
                other => other,
            })?;
            has_hope |= matches!(state, State::OnItsWay(_) | State::Done(_));
            if let State::Stuck(why) = &state {
                stuck.push(format!("{name}: {why}"));
            }
            let text = match &state {
                State::OnItsWay(text) | State::Held(text) | State::Stuck(text) => {
                    at += 1;
                    text.as_str()
                }
                State::Done(text) => {
                    open.remove(at);
                    open.iter_mut().for_each(|other| other.failures.clear());
                    text
                }
            };
            if !quiet {
                board.set(&mut session.console, &name, text)?;
            }
        }
        if !has_hope && !stuck.is_empty() {
            return Err(Error::Failed(format!(
                "{}\nThe cluster goes on trying.",
                stuck.join("\n")
            )));
        }
        Ok(open.is_empty().then_some(()))
    });
    if end.await?.is_none() {
        session
            .console
            .line("Operation continuing in background.")?;
        return Err(Error::Detached);
    }
    Ok(())
}

/// Whether something has been so for that long.
fn lasts(since: &mut Option<Instant>, is_so: bool, patience: Duration) -> bool {
    *since = is_so.then(|| since.unwrap_or_else(Instant::now));
    since.is_some_and(|it| it.elapsed() >= patience)
}

impl Member {
    async fn state(&mut self, session: &mut Session) -> Result<State> {
        let mut look = look(session, &self.watch.wait.name).await?;
        // How an earlier update ended says nothing of today.
        if let Some(status) = look
            .service
            .update_status
            .as_mut()
            .filter(|_| !self.is_written)
        {
            let is_earlier = *self
                .was_rolled_back
                .get_or_insert(status.state.starts_with("rollback"));
            match (status.state.as_str(), is_earlier) {
                ("rollback_started", true) => "updating".clone_into(&mut status.state),
                ("completed", _) | ("rollback_completed", true) => {
                    look.service.update_status = None
                }
                _ => {}
            }
        }
        let status = look.service.update_status.clone().unwrap_or_default();
        let is_held = status.message.starts_with("waits for ");
        if lasts(
            &mut self.paused_since,
            is_held && status.state == "paused",
            STALE_PATIENCE,
        ) {
            return Err(Error::Failed(status.message));
        }
        if is_held {
            return Ok(State::Held(status.message));
        }
        if is_complete(&look)? {
            return Ok(State::Done("completed"));
        }
        // Its other tasks are still on their way.
        look.given_up.take_if(|it| it.status.state == "complete");
        let end = self.watch.judge(session, &look)?.transpose()?;
        if end.is_some()
            || (self.watch.converged
                && !self.is_written
                && status.state.is_empty()
                && crashed::newest(&look).is_none())
        {
            return Ok(State::Done(if look.service.job_status.is_some() {
                "completed"
            } else {
                "converged"
            }));
        }
        if self.watch.lacks_tasks()
            && let Some(why) = nowhere::reason(session, &look.service).await?
        {
            return Err(Error::Failed(why));
        }
        Ok(self.progress(&look))
    }

    fn progress(&mut self, look: &Look) -> State {
        let is_job = look.service.job_status.is_some();
        let has_failed = |task: &&Task| {
            matches!(
                (task.status.state.as_str(), is_job),
                ("failed" | "rejected", _) | ("complete", false)
            )
        };
        let failed = || look.tasks.iter().filter(has_failed);
        let seen = self
            .ended
            .get_or_insert_with(|| failed().map(|it| it.id.clone()).collect());
        for task in failed().filter(|it| seen.insert(it.id.clone())) {
            let (slot, node) = given_up::slot(&look.service, task);
            self.failures.push((slot, node.to_owned()));
        }
        if self.watch.converged {
            return State::OnItsWay("verifying that tasks are stable".to_owned());
        }
        let wanted = || look.tasks.iter().filter(|it| given_up::is_wanted(it));
        let unplaced = wanted()
            .map(|it| &it.status.err)
            .find(|it| it.starts_with("no suitable node"));
        let is_overdue = lasts(
            &mut self.no_node_since,
            unplaced.is_some(),
            NO_NODE_PATIENCE,
        );
        self.failures.sort();
        let keeps_failing = self
            .failures
            .chunk_by(|a, b| a == b)
            .any(|it| it.len() >= MOST_FAILURES);
        let running = wanted().filter(|it| it.status.state == "running").count();
        let replicas = look
            .service
            .spec
            .mode
            .replicated
            .as_ref()
            .and_then(|it| it.replicas);
        let count = format!(
            "{running} of {} tasks run",
            replicas.unwrap_or(wanted().count() as u64)
        );
        match (
            unplaced,
            crashed::newest(look).filter(|_| !self.failures.is_empty()),
        ) {
            (Some(why), _) if is_overdue => State::Stuck(why.clone()),
            (_, Some(why)) if keeps_failing => {
                State::Stuck(format!("its tasks end again and again: {why}"))
            }
            (Some(why), _) => State::OnItsWay(format!("{count}: {why}")),
            (_, Some(why)) => State::OnItsWay(format!("{count}: {why}")),
            (None, None) => State::OnItsWay(count),
        }
    }
}
