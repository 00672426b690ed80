//! Waits until a service converges, and shows its progress.

mod crashed;
mod given_up;
mod last_lines;
mod modes;
mod nowhere;
mod recorder;
mod several;

pub use last_lines::last_lines_of_task;
pub use recorder::Recorder;
pub use several::{Overview, has_completed, has_given_up, wait_for_all};

use super::running::stopped;
use super::schedule;
use api_types::Filters;
use api_types::service::{Service, UpdateStatus};
use api_types::swarm::Node;
use api_types::task::{Task, ended};
use client::{Error, Result};
use console::program;
use console::progress_lines::ProgressLines;
use console::session::{Session, object};
use console::wait::{POLL, poll, poll_from};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How long tasks must stay up if the spec sets no monitor period.
const DEFAULT_MONITOR: Duration = Duration::from_secs(5);

/// The first pause between polls of a new service, whose tasks often run within a few of these.
const FIRST_POLL: Duration = Duration::from_millis(20);

/// How long a global service or job may have no tasks before the client checks whether it will get any. The
/// orchestrator creates them in milliseconds, or in a few seconds during a leader change.
const NO_TASK_PATIENCE: Duration = Duration::from_secs(5);

/// The task states in the order in which a task advances through them.
const STATE_ORDER: &[&str] = &[
    "new",
    "allocated",
    "pending",
    "assigned",
    "accepted",
    "preparing",
    "ready",
    "starting",
    "running",
    "complete",
    "shutdown",
    "failed",
    "rejected",
];
const RUNNING: usize = 9;
const COMPLETE: usize = 10;

/// Returns a state's position in that order, starting at 1, or `None` for other states.
fn step(state: &str) -> Option<usize> {
    STATE_ORDER
        .iter()
        .position(|known| *known == state)
        .map(|index| index + 1)
}

/// Returns the state of a service's canaries, which is empty unless its update has yet to be promoted.
fn canaries(service: &Service) -> &str {
    service.starling.as_ref().map_or("", |ours| &ours.canary)
}

/// Returns whether a service's update is paused only because its healthy canaries await promotion.
pub fn awaits_promotion(service: &Service) -> bool {
    canaries(service) == "healthy"
}

/// The target of a wait.
#[derive(Debug, Clone, Default)]
pub(super) struct Wait {
    name: String,
    quiet: bool,
    /// Whether the user requested the rollback, in which case it is not a failure.
    rollback: bool,
    /// Whether the service has just been created.
    is_new: bool,
    /// The tasks that are being replaced, which do not count even while they run.
    leaving: BTreeSet<String>,
}

impl Wait {
    /// Waits for a service to converge.
    pub(super) fn new(name: &str, quiet: bool) -> Self {
        Wait {
            name: name.to_owned(),
            quiet,
            ..Wait::default()
        }
    }

    /// Marks the wait as following the creation of the service.
    pub(super) fn of_creation(mut self) -> Self {
        self.is_new = true;
        self
    }

    /// Marks the wait as following a requested rollback.
    pub(super) fn of_rollback(mut self) -> Self {
        self.rollback = true;
        self
    }

    /// Marks these tasks as being replaced.
    pub(super) fn replacing(mut self, tasks: Vec<String>) -> Self {
        self.leaving = tasks.into_iter().collect();
        self
    }
}

/// The state of the service and its tasks at one poll.
struct Snapshot {
    service: Service,
    tasks: Vec<Task>,
    active: BTreeSet<String>,
    /// The last task of a slot that stays empty, if there is such a slot.
    given_up: Option<Task>,
}

/// Waits until the service converges or stops trying, or the user interrupts.
pub(super) async fn wait(session: &mut Session, wait: Wait) -> Result<()> {
    let pause = if wait.is_new { FIRST_POLL } else { POLL };
    let mut watch = Watch::new(wait);
    let end = poll_from(session, pause, async |session: &mut Session| {
        let snapshot = snapshot(session, &watch.wait.name).await?;
        let end = watch.judge(session, &snapshot)?;
        if end.is_none() && watch.lacks_tasks() {
            let why = nowhere::reason(session, &snapshot.service).await?;
            return Ok(why.map(failed));
        }
        Ok(end)
    });
    match end.await? {
        Some(Ok(())) => Ok(()),
        Some(Err(error)) => Err(last_lines::add_to(error, session, &watch.wait.name).await),
        None => {
            if !watch.converged && !watch.wait.quiet {
                print_continuing(session, &watch.wait.name)?;
            }
            Err(Error::Detached)
        }
    }
}

fn print_continuing(session: &mut Session, name: &str) -> Result<()> {
    session
        .console
        .line("Operation continuing in background.")?;
    session.console.line(format!(
        "Use `{} service ps {name}` to check progress.",
        program::name()
    ))
}

/// Waits until a service has no running tasks.
pub(super) async fn wait_until_gone(
    session: &mut Session,
    id: &str,
    name: &str,
    quiet: bool,
) -> Result<()> {
    let mut filters = Filters::new();
    filters.add("service", id);
    let filters = filters.to_json();
    let mut progress_lines = ProgressLines::default();
    let end = poll(session, async |session: &mut Session| {
        let tasks: Vec<Task> = session
            .client
            .get("/tasks", &[("filters", &filters)])
            .await?;
        let left = tasks
            .iter()
            .filter(|task| !ended(&task.status.state))
            .count();
        if !quiet {
            let text = format!("{left} tasks left");
            progress_lines.set(&mut session.console, "stopping", &text)?;
        }
        Ok((left == 0).then_some(()))
    });
    if end.await?.is_some() {
        return Ok(());
    }
    if !quiet {
        print_continuing(session, name)?;
    }
    Err(Error::Detached)
}

struct Watch {
    wait: Wait,
    progress_lines: ProgressLines,
    converged: bool,
    converged_at: Option<Instant>,
    rollback: bool,
    /// Why the update was rolled back, if it was.
    rolled_back: Option<String>,
    /// Contiguous numbers for slots, in the order in which they were seen.
    slots: BTreeMap<i64, u64>,
    /// The nodes that a global job had at the start. Nodes that join later are not waited for.
    job_nodes: Option<BTreeSet<String>>,
    started: bool,
    /// The abandoned task that the previous poll found.
    given_up: Option<String>,
    /// Since when a global service or job has had no tasks.
    no_task_since: Option<Instant>,
}

/// The result of a wait, or `None` while it continues.
type End = Option<Result<()>>;

impl Watch {
    fn new(wait: Wait) -> Self {
        Watch {
            wait,
            progress_lines: ProgressLines::default(),
            converged: false,
            converged_at: None,
            rollback: false,
            rolled_back: None,
            slots: BTreeMap::new(),
            job_nodes: None,
            started: false,
            given_up: None,
            no_task_since: None,
        }
    }

    /// Returns whether it is time to check why there are no tasks, and if so resets the timer.
    fn lacks_tasks(&mut self) -> bool {
        let due = |since: &mut Instant| since.elapsed() >= NO_TASK_PATIENCE;
        self.no_task_since.take_if(due).is_some()
    }

    /// Evaluates one poll.
    fn judge(&mut self, session: &mut Session, snapshot: &Snapshot) -> Result<End> {
        if stopped(&snapshot.service).is_some() {
            let text = format!(
                "nothing runs until '{} service start {}'",
                program::name(),
                self.wait.name
            );
            self.show(session, "stopped", &text)?;
            return Ok(Some(Ok(())));
        }
        if let Some(status) = schedule::status(&snapshot.service) {
            match schedule::forced_run(&snapshot.service).map(|run| run.state.as_str()) {
                Some("running" | "succeeded") => {}
                Some(state) => {
                    let (program, name) = (program::name(), &self.wait.name);
                    return Ok(Some(failed(format!(
                        "the run ended as {state}: see '{program} service ps {name}'"
                    ))));
                }
                None => {
                    let Some(at) = status.next_run else {
                        return Ok(None);
                    };
                    let at = schedule::time(at, api_types::Timestamp::now());
                    self.show(session, "next run", &at)?;
                    return Ok(Some(Ok(())));
                }
            }
        }
        if let Some(status) = &snapshot.service.update_status {
            // The other tasks keep the old spec, so the service does not converge.
            if awaits_promotion(&snapshot.service) {
                self.show(session, "canary", &status.message)?;
                return Ok(Some(Ok(())));
            }
            // Replacing individual tasks does not change the status of the last update.
            if (self.wait.leaving.is_empty() || canaries(&snapshot.service) == "failed")
                && let Some(end) = self.status(session, status)?
            {
                return Ok(Some(end));
            }
        }
        let monitor = monitor(&snapshot.service);
        let is_stable = self.converged_at.is_some_and(|at| at.elapsed() >= monitor);
        // If all tasks are canaries, they converge just before the update can be promoted.
        if self.converged && is_stable && canaries(&snapshot.service).is_empty() {
            let text = format!("Service {} converged", self.wait.name);
            self.show(session, "verify", &text)?;
            return Ok(Some(self.outcome(session, snapshot)?));
        }
        self.converged = self.update(session, snapshot)?;
        if self.converged && snapshot.service.job_status.is_some() {
            self.show(session, "", "job complete")?;
            return Ok(Some(Ok(())));
        }
        // The service and its tasks are read separately, so a single poll may see a partial change.
        let before = std::mem::replace(
            &mut self.given_up,
            snapshot.given_up.as_ref().map(|task| task.id.clone()),
        );
        if let Some(task) = &snapshot.given_up
            && before.as_ref() == Some(&task.id)
        {
            return Ok(Some(failed(self.lost(&snapshot.service, task))));
        }
        self.remember(session, snapshot, monitor)?;
        Ok(None)
    }

    /// Evaluates the update status, and returns a result if the update is over.
    fn status(&mut self, session: &mut Session, status: &UpdateStatus) -> Result<End> {
        let message = &status.message;
        match status.state.as_str() {
            "updating" => {
                self.rollback = false;
                if status.awaits_dependency() {
                    self.show(session, "depends on", message)?;
                }
            }
            "completed" if !self.converged => return Ok(Some(Ok(()))),
            "paused" => return Ok(Some(failed(format!("service update paused: {message}")))),
            "rollback_paused" => {
                return Ok(Some(failed(format!("service rollback paused: {message}"))));
            }
            "rollback_started" => {
                if !self.rollback && !message.is_empty() {
                    self.show(session, "rollback", message)?;
                }
                self.rollback = true;
                self.rolled_back = Some(message.clone());
            }
            "rollback_completed" => {
                self.rollback = true;
                self.rolled_back.get_or_insert_with(|| message.clone());
            }
            _ => {}
        }
        Ok(None)
    }

    /// Returns the result after convergence, which is a failure if the update was rolled back unrequested.
    fn outcome(&mut self, session: &mut Session, snapshot: &Snapshot) -> Result<Result<()>> {
        let Some(why) = self.rolled_back.clone() else {
            return Ok(Ok(()));
        };
        if let Some(status) = &snapshot.service.update_status {
            self.show(session, "rollback", &status.message.clone())?;
        }
        if self.wait.rollback {
            return Ok(Ok(()));
        }
        Ok(failed(format!(
            "service update rolled back: {why} (the spec that failed: starling service history {})",
            self.wait.name
        )))
    }

    /// Explains why the service cannot converge, including an earlier rollback.
    fn lost(&self, service: &Service, task: &Task) -> String {
        let why = given_up::reason(service, task);
        match self.rolled_back.as_ref().filter(|_| !self.wait.rollback) {
            Some(before) => format!("service update rolled back: {before}; {why}"),
            None => why,
        }
    }

    fn remember(
        &mut self,
        session: &mut Session,
        snapshot: &Snapshot,
        monitor: Duration,
    ) -> Result<()> {
        if self.converged {
            let since = self.converged_at.get_or_insert_with(Instant::now).elapsed();
            if let Some(left) = monitor.checked_sub(since) {
                let seconds = left.as_secs() + 1;
                let text = format!("Waiting {seconds} seconds to verify that tasks are stable...");
                self.show(session, "verify", &text)?;
            }
        } else if self.converged_at.take().is_some() {
            let text = match crashed::newest(snapshot) {
                Some(why) => format!("Detected task failure: {why}"),
                None => "Detected task failure".to_owned(),
            };
            self.show(session, "verify", &text)?;
        }
        Ok(())
    }

    fn show(&mut self, session: &mut Session, id: &str, text: &str) -> Result<()> {
        if self.wait.quiet {
            Ok(())
        } else {
            self.progress_lines.set(&mut session.console, id, text)
        }
    }
}

fn failed(why: String) -> Result<()> {
    Err(Error::Failed(why))
}

/// Returns how long tasks must stay up, which is zero if there are none.
fn monitor(service: &Service) -> Duration {
    let mode = &service.spec.mode;
    if mode.replicated.as_ref().and_then(|mode| mode.replicas) == Some(0) {
        return Duration::ZERO;
    }
    let config = service.spec.update_config.as_ref();
    config
        .map(|config| config.monitor)
        .filter(|nanos| *nanos > 0)
        .map_or(DEFAULT_MONITOR, |nanos| {
            Duration::from_nanos(nanos.unsigned_abs())
        })
}

async fn snapshot(session: &Session, name: &str) -> Result<Snapshot> {
    let service: Service = session
        .client
        .get(
            &object("/services", name, "")?,
            &[("insertDefaults", "false")],
        )
        .await?;
    let mut filters = Filters::new();
    filters
        .add("service", &service.id)
        .add("_up-to-date", "true");
    let tasks: Vec<Task> = session
        .client
        .get("/tasks", &[("filters", &filters.to_json())])
        .await?;
    let nodes: Vec<Node> = session.client.get("/nodes", &[]).await?;
    let mut given_up = given_up::find(&service, &nodes, &tasks, &tasks).cloned();
    if given_up.is_some() {
        // The slot may have a newer task with another spec. This is rare, so it is only queried now.
        let mut filters = Filters::new();
        filters.add("service", &service.id);
        let all: Vec<Task> = session
            .client
            .get("/tasks", &[("filters", &filters.to_json())])
            .await?;
        given_up = given_up::find(&service, &nodes, &all, &tasks).cloned();
    }
    let active = nodes
        .into_iter()
        .filter(|node| node.status.state != "down")
        .map(|node| node.id)
        .collect();
    Ok(Snapshot {
        service,
        tasks,
        active,
        given_up,
    })
}

#[cfg(test)]
mod tests;
