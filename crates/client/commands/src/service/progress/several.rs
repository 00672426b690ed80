//! Waits for all services of a stack concurrently, with a progress line for each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use api_types::task::Task;
use notation::reason::Reason;

use super::{
    Snapshot, Wait, Watch, awaits_promotion, crashed, given_up, last_lines, nowhere, snapshot,
};
use client::{BoxedFuture, Error, Result};
use console::progress_lines::ProgressLines;
use console::session::Session;
use console::wait::poll;

/// The number of failures in one slot after which a service counts as stuck. The count restarts whenever another
/// service comes up, since many applications exit until their database is available.
const MAX_FAILURES: usize = 5;
/// How long a task may find no node. A task that is replaced frees its resources within the usual grace period of 10 s.
const NO_NODE_PATIENCE: Duration = Duration::from_secs(30);
/// How long a service may report that its dependency has failed, since the leader may not have seen the fix yet.
const STALE_PATIENCE: Duration = Duration::from_secs(2);
/// How long a task may fail its health check beyond the time that the check allows. Only one with data
/// is left running that long. It equals the default timeout of an atomic deploy.
const UNHEALTHY_PATIENCE: Duration = Duration::from_secs(600);
/// How long a state must last before it is worth a line in a log.
const LONG_WAIT: Duration = Duration::from_secs(30);
/// What to do about a service that exits with 0, and is always restarted.
const EXIT_CURES: &str = "if it is meant to end, write 'restart: on-failure' or 'mode: replicated-job'; if it should not run, 'replicas: 0' or a profile";

enum State {
    InProgress(String),
    /// The service is waiting for a dependency.
    Held(String),
    /// The service can only recover if another service starts.
    Stuck(String),
    Done(&'static str),
}

struct Member {
    watch: Watch,
    is_written: bool,
    /// Whether, at the first poll, the service was rolling back or had rolled back to the spec that is now requested.
    was_rolled_back: Option<bool>,
    /// The tasks that were seen to exit, or `None` before the first poll.
    ended: Option<BTreeSet<String>>,
    /// The slot of each failure.
    failures: Vec<(i64, String)>,
    no_node_since: Option<Instant>,
    paused_since: Option<Instant>,
    /// The task that is failing its first health checks, and since when.
    checked: Option<(String, Instant)>,
}

/// Returns whether a service has a slot whose task has exited and will not be replaced.
pub async fn has_given_up(session: &Session, name: &str) -> Result<bool> {
    Ok(snapshot(session, name).await?.given_up.is_some())
}

/// Returns whether a service that is not a job has nevertheless completed.
pub async fn has_completed(session: &Session, name: &str) -> Result<bool> {
    Ok(is_complete(&snapshot(session, name).await?).unwrap_or(false))
}

/// Returns whether the service is a one-shot with no more tasks to start. Fails if some tasks succeeded and others did
/// not.
fn is_complete(snapshot: &Snapshot) -> Result<bool> {
    let finished = given_up::finished(&snapshot.service, &snapshot.tasks);
    if !finished.iter().any(|it| it.status.state == "complete") {
        return Ok(false);
    }
    if let Some(task) = finished.iter().find(|it| it.status.state != "complete") {
        return Err(Error::Failed(given_up::reason(&snapshot.service, task)));
    }
    let wanted = || snapshot.tasks.iter().filter(|it| given_up::is_wanted(it));
    let replicated = snapshot.service.spec.mode.replicated.as_ref();
    let replicas = replicated.and_then(|it| it.replicas).unwrap_or(0);
    Ok((finished.len() + wanted().count()) as u64 >= replicas
        && wanted().all(|it| it.status.state == "running"))
}

/// Waits until every service is running or has completed, or one fails. Each name is paired with whether the service
/// was just created or updated.
pub fn wait_for_all<'a>(
    session: &'a mut Session,
    services: Vec<(&'a str, bool)>,
    quiet: bool,
) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        let mut open: Vec<Member> = services.into_iter().map(Member::new).collect();
        let mut progress_lines = ProgressLines::default();
        let mut is_retried = false;
        let end = poll(session, async |session: &mut Session| {
            let (mut stuck, mut can_progress, mut at) = (Vec::new(), false, 0);
            while let Some(member) = open.get_mut(at) {
                let name = member.watch.wait.name.clone();
                let state = match member.state(session).await {
                    Err(Error::Failed(why)) => return Ok(Some(Err(vec![(name, why)]))),
                    other => other?,
                };
                can_progress |= matches!(state, State::InProgress(_) | State::Done(_));
                if let State::Stuck(why) = &state {
                    stuck.push((name.clone(), why.clone()));
                }
                let text = match &state {
                    State::InProgress(text) | State::Held(text) | State::Stuck(text) => {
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
                    progress_lines.set(&mut session.console, &name, text)?;
                }
            }
            if !can_progress && !stuck.is_empty() {
                is_retried = true;
                return Ok(Some(Err(stuck)));
            }
            Ok(open.is_empty().then_some(Ok(())))
        });
        let failures = match end.await? {
            Some(Ok(())) => return Ok(()),
            Some(Err(failures)) => failures,
            None => {
                session
                    .console
                    .line("Operation continuing in background.")?;
                return Err(Error::Detached);
            }
        };
        let mut lines = Vec::new();
        for (name, why) in failures {
            let output = last_lines::of(session, &name).await;
            lines.push(format!("{name}: {why}{output}"));
        }
        lines.extend(is_retried.then(|| "The swarm keeps retrying.".to_owned()));
        Err(Error::Failed(lines.join("\n")))
    })
}

/// The time for which the task's spec lets its health check fail at the start.
fn allowed_start(task: &Task) -> Duration {
    let container = task.spec.container_spec.as_ref();
    let check = container.and_then(|it| it.healthcheck.as_ref());
    let nanos = check.map_or(0, |it| {
        it.interval
            .saturating_mul(it.retries)
            .saturating_add(it.start_period)
    });
    Duration::from_nanos(nanos.unsigned_abs())
}

/// Returns whether a condition has held for at least `patience`.
fn lasts(since: &mut Option<Instant>, is_so: bool, patience: Duration) -> bool {
    *since = is_so.then(|| since.unwrap_or_else(Instant::now));
    since.is_some_and(|it| it.elapsed() >= patience)
}

/// The progress lines of services whose outcome the leader decides. Without a terminal, only a long wait gets a line.
pub struct Overview {
    open: Vec<Member>,
    lines: ProgressLines,
    /// The text of each service, and since when it has had it.
    texts: BTreeMap<String, (String, Instant)>,
}

impl Overview {
    /// Takes the names of services that were just created or updated.
    pub fn new(services: &[&str]) -> Self {
        Overview {
            open: services
                .iter()
                .map(|name| Member::new((name, true)))
                .collect(),
            lines: ProgressLines::default(),
            texts: BTreeMap::new(),
        }
    }

    /// Reads the services, and updates their lines.
    pub fn show<'a>(&'a mut self, session: &'a mut Session) -> BoxedFuture<'a, ()> {
        Box::pin(async move {
            let mut done = Vec::new();
            for member in &mut self.open {
                let name = member.watch.wait.name.clone();
                let text = match member.state(session).await {
                    Ok(State::InProgress(text) | State::Held(text) | State::Stuck(text)) => text,
                    Ok(State::Done(text)) => {
                        done.push(name.clone());
                        text.to_owned()
                    }
                    // The leader reports failures, and may have removed the service because of one.
                    Err(_) => continue,
                };
                let known = self.texts.remove(&name).filter(|it| it.0 == text);
                let since = known.map_or_else(Instant::now, |it| it.1);
                if session.console.redraws || since.elapsed() >= LONG_WAIT {
                    self.lines.set(&mut session.console, &name, &text)?;
                }
                self.texts.insert(name, (text, since));
            }
            self.open.retain(|it| !done.contains(&it.watch.wait.name));
            Ok(())
        })
    }

    /// Erases the lines from a terminal, where the outcome takes their place.
    pub fn clear(&mut self, session: &mut Session) -> Result<()> {
        self.lines.clear(&mut session.console)
    }
}

impl Member {
    fn new((name, is_written): (&str, bool)) -> Self {
        Member {
            watch: Watch::new(Wait::new(name, true)),
            is_written,
            was_rolled_back: None,
            ended: None,
            failures: Vec::new(),
            no_node_since: None,
            paused_since: None,
            checked: None,
        }
    }

    async fn state(&mut self, session: &mut Session) -> Result<State> {
        let mut snapshot = snapshot(session, &self.watch.wait.name).await?;
        if snapshot.service.spec.schedule().is_some() {
            return Ok(State::Done("scheduled"));
        }
        // The outcome of an earlier update is irrelevant to this deploy.
        if let Some(status) = snapshot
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
                    snapshot.service.update_status = None
                }
                _ => {}
            }
        }
        let status = snapshot.service.update_status.clone().unwrap_or_default();
        let awaits_dependency = status.awaits_dependency();
        if lasts(
            &mut self.paused_since,
            awaits_dependency && status.state == "paused",
            STALE_PATIENCE,
        ) {
            return match status.waits_for() == Some(Reason::DependencyPromotion) {
                true => Ok(State::Done("waits until a dependency is promoted")),
                false => Err(Error::Failed(status.message)),
            };
        }
        if awaits_promotion(&snapshot.service) {
            let text = "canaries are healthy: run 'service promote' or 'service rollback'";
            return Ok(State::Done(text));
        }
        if awaits_dependency {
            return Ok(State::Held(status.message));
        }
        if is_complete(&snapshot)? {
            return Ok(State::Done("completed"));
        }
        // The service's other tasks are still in progress.
        snapshot
            .given_up
            .take_if(|it| it.status.state == "complete");
        let end = self.watch.judge(session, &snapshot)?.transpose()?;
        if end.is_some()
            || (self.watch.converged
                && !self.is_written
                && status.state.is_empty()
                && crashed::newest(&snapshot).is_none())
        {
            return Ok(State::Done(if snapshot.service.job_status.is_some() {
                "completed"
            } else {
                "converged"
            }));
        }
        if self.watch.lacks_tasks()
            && let Some(why) = nowhere::reason(session, &snapshot.service).await?
        {
            return Err(Error::Failed(why));
        }
        Ok(self.progress(&snapshot))
    }

    fn progress(&mut self, snapshot: &Snapshot) -> State {
        let is_job = snapshot.service.job_status.is_some();
        let has_failed = |task: &&Task| {
            matches!(
                (task.status.state.as_str(), is_job),
                ("failed" | "rejected", _) | ("complete", false)
            )
        };
        let failed = || snapshot.tasks.iter().filter(has_failed);
        let seen = self
            .ended
            .get_or_insert_with(|| failed().map(|it| it.id.clone()).collect());
        for task in failed().filter(|it| seen.insert(it.id.clone())) {
            let (slot, node) = given_up::slot(&snapshot.service, task);
            self.failures.push((slot, node.to_owned()));
        }
        if self.watch.converged {
            return State::InProgress("verifying that tasks are stable".to_owned());
        }
        let wanted = || snapshot.tasks.iter().filter(|it| given_up::is_wanted(it));
        let lacks_node = |task: &&Task| match task.status.waits_for() {
            Some(Reason::Volume) => task.status.state == "pending",
            reason => reason == Some(Reason::NoSuitableNode),
        };
        let unplaced = wanted().find(lacks_node).map(|it| &it.status.err);
        let is_overdue = lasts(
            &mut self.no_node_since,
            unplaced.is_some(),
            NO_NODE_PATIENCE,
        );
        self.failures.sort();
        let keeps_failing = self
            .failures
            .chunk_by(|a, b| a == b)
            .any(|it| it.len() >= MAX_FAILURES);
        let running = wanted().filter(|it| it.status.state == "running").count();
        let replicas = snapshot
            .service
            .spec
            .mode
            .replicated
            .as_ref()
            .and_then(|it| it.replicas);
        // The tasks of the old spec are not counted, but may still serve.
        let status = snapshot.service.update_status.as_ref();
        let is_replacing =
            status.is_some_and(|it| matches!(it.state.as_str(), "updating" | "rollback_started"));
        let tasks = if is_replacing { "new tasks" } else { "tasks" };
        let count = format!(
            "{running} of {} {tasks} run",
            replicas.unwrap_or(wanted().count() as u64)
        );
        let last = failed().max_by_key(|it| it.created_at);
        let exits_cleanly = last.is_some_and(|it| it.status.state == "complete");
        let checked = wanted().find(|it| {
            let has_process = it
                .status
                .container_status
                .as_ref()
                .is_some_and(|it| it.pid != 0);
            it.status.state == "starting" && has_process && !it.status.err.is_empty()
        });
        if let Some(task) = checked.filter(|_| !keeps_failing && unplaced.is_none()) {
            self.checked.take_if(|it| it.0 != task.id);
            let since = self
                .checked
                .get_or_insert_with(|| (task.id.clone(), Instant::now()))
                .1;
            let why = &task.status.err;
            return match since.elapsed() >= allowed_start(task) + UNHEALTHY_PATIENCE {
                true => State::Stuck(why.clone()),
                false => State::InProgress(format!("{count}: {why}")),
            };
        }
        match (
            unplaced,
            crashed::newest(snapshot).filter(|_| !self.failures.is_empty()),
        ) {
            (Some(why), _) if is_overdue => State::Stuck(why.clone()),
            (_, Some(why)) if keeps_failing && exits_cleanly => {
                State::Stuck(format!("its tasks keep exiting: {why}: {EXIT_CURES}"))
            }
            (_, Some(why)) if keeps_failing => {
                State::Stuck(format!("its tasks keep exiting: {why}"))
            }
            (Some(why), _) => State::InProgress(format!("{count}: {why}")),
            (_, Some(why)) => State::InProgress(format!("{count}: {why}")),
            (None, None) => State::InProgress(count),
        }
    }
}
