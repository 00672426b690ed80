//! One task on this node: its state, its container and the action in progress.

use super::patience;
use super::types::{
    Action, Checks, Existing, Exit, Failure, Health, Listeners, Outcome, SecretsAndConfigs,
    TaskRecord,
};
use crate::listeners::MAX_PORTS;
use model::assignment::AssignedTask;
use model::route::{self, stays_when_unhealthy};
use model::secret_or_config::{self, SecretOrConfigKind};
use model::task::{ContainerDetails, ContainerStatus};
use model::{DesiredState, SecretOrConfigId, TaskState, TaskStatus, Timestamp};
use std::time::Duration;

/// Delay before a failed action is retried, as in swarmkit's agent.
pub(super) const ACTION_RETRY: Duration = Duration::from_secs(1);

/// Attempts to prepare or start a container, a second apart. A failure that lasts longer (a full disk, for example) is
/// specific to this node, and the task may succeed on another.
const MAX_TRIES: u32 = 15;

/// Error of a task whose container was started but no longer exists.
const CONTAINER_GONE: &str =
    "task: its container is gone: the host was restarted or its data was removed";
/// Error of a task whose container was killed by the kernel for lack of memory.
const OOM_CAUSE: &str = "killed by the kernel: out of memory";

/// A task's message until its health check passes.
const CHECKING: &str = "starting: waiting for the health check to succeed";
/// A task's message until it answers on its routes.
const REACHING: &str = "starting: waiting until routers can reach it";
/// A task's message until it has opened its ports.
const LISTENING: &str = "starting: waiting until it listens where its predecessor did";
/// Maximum transient errors (failing probes, retried actions) reported per state. Each may have a different text and
/// costs a Raft log write. After that, only the next state is reported. This covers the first failing probe in the
/// start period and, as reports come at doubling counts, more than a hundred after it.
const MAX_TRANSIENT_ERRORS: u32 = 8;
/// Docker's exit cause for a task whose container became unhealthy.
const UNHEALTHY_CAUSE: &str = "unhealthy container";
/// Precedes the probe's result while a failing health check does not stop the task.
const INITIALIZING: &str =
    "not healthy yet, and left running because it may be initializing its data";
/// Exit code of a container that was stopped as unhealthy and whose exit was not observed.
const KILLED: i64 = 137;

/// The known state of a task's container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Container {
    /// No action has been requested, so nothing exists.
    None,
    /// The container may exist, but has no running process.
    Made,
    /// The container is running.
    Running,
    /// The container ran and exited.
    Ended,
}

/// The action that the executor is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Busy {
    Prepare,
    Start,
    Stop,
    Remove,
}

/// How far the check has come that clients can reach the container.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Reach {
    NotYet,
    Due(Checks),
    UnderWay,
}

/// Whether the manager has received the status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReportState {
    /// Not sent yet.
    Due,
    /// Sent under this sequence number, not yet acknowledged.
    Sent(u64),
    /// Acknowledged by the manager.
    Acknowledged,
}

/// What has to be done next for a task.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Next {
    /// Nothing to do, or an outcome is pending.
    Wait,
    /// Run an action on the executor.
    Do(Action),
    /// Drop the task: its container is gone and the manager no longer lists it.
    Forget,
}

/// A task on this node.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// The task to run. `desired` only advances.
    pub(super) task: AssignedTask,
    /// The manager's desired state, while it lists the task.
    pub(super) listed: Option<DesiredState>,
    pub(super) status: TaskStatus,
    pub(super) container: Container,
    /// Whether the health check has failed too often. The container is then stopped regardless of later results.
    unhealthy: bool,
    reach: Reach,
    /// The number of transient errors reported in the current state.
    transient_errors: u32,
    /// The number of failed attempts in the current state.
    tries: u32,
    /// Whether the task is waiting for a secret or a config.
    pub(super) lacks_secret_or_config: bool,
    pub(super) busy: Option<Busy>,
    pub(super) retry_at: Option<Timestamp>,
    pub(super) report_state: ReportState,
    /// The journal holds an older state.
    pub(super) unwritten: bool,
    /// The earlier attempts of its slot that never became healthy.
    pub(super) attempts: u32,
    /// When this process first saw its container wait for the health check.
    pub(super) checked_at: Timestamp,
    /// The health check's verdict, while that does not stop the task yet.
    spared: Option<String>,
    /// Whether it has just stopped being spared.
    pub(super) has_used_up_time: bool,
}

impl Entry {
    /// A task that was just assigned.
    pub(super) fn new(task: AssignedTask, now: Timestamp) -> Entry {
        Entry {
            listed: Some(task.desired),
            task,
            status: TaskStatus::new(TaskState::Accepted, now, "accepted"),
            container: Container::None,
            unhealthy: false,
            reach: Reach::NotYet,
            transient_errors: 0,
            tries: 0,
            lacks_secret_or_config: false,
            busy: None,
            retry_at: None,
            report_state: ReportState::Due,
            unwritten: true,
            attempts: 0,
            checked_at: Timestamp::default(),
            spared: None,
            has_used_up_time: false,
        }
    }

    /// A task from the journal.
    pub(super) fn restored(record: TaskRecord) -> Entry {
        Entry {
            listed: record.listed.then_some(record.task.desired),
            task: record.task,
            status: record.status,
            container: Container::None,
            unhealthy: false,
            reach: Reach::NotYet,
            transient_errors: 0,
            tries: 0,
            lacks_secret_or_config: false,
            busy: None,
            retry_at: None,
            report_state: ReportState::Due,
            unwritten: false,
            attempts: 0,
            checked_at: Timestamp::default(),
            spared: None,
            has_used_up_time: false,
        }
    }

    /// The journal record. It omits credentials, which arrive again with the complete set.
    pub(super) fn record(&self) -> TaskRecord {
        TaskRecord {
            task: AssignedTask {
                registry_auth: None,
                attachments: Vec::new(),
                ports: Vec::new(),
                ..self.task.clone()
            },
            listed: self.listed.is_some(),
            status: self.status.clone(),
        }
    }

    /// Whether the task must never run again.
    pub(super) fn given_up(&self) -> bool {
        self.listed.is_none() || self.task.desired >= DesiredState::Shutdown
    }

    /// Sets the desired state. The effective desired state never goes backwards.
    pub(super) fn want(&mut self, desired: DesiredState) {
        self.listed = Some(desired);
        if desired > self.task.desired {
            self.task.desired = desired;
            self.unwritten = true;
            self.retry_at = None;
        }
    }

    /// Marks the task as no longer listed by the manager.
    pub(super) fn unlist(&mut self) {
        if self.listed.take().is_some() {
            self.task.desired = DesiredState::Remove;
            self.unwritten = true;
            self.retry_at = None;
        }
    }

    fn settle(&mut self, state: TaskState, at: Timestamp, message: &str) {
        let container = self.status.container.take();
        self.status = TaskStatus::new(state, at, message);
        self.status.container = container;
        self.transient_errors = 0;
        self.tries = 0;
        self.report_state = ReportState::Due;
        // Starts and exits are persisted before they are reported. Other states can be recovered after a crash.
        self.unwritten |= state >= TaskState::Running;
    }

    fn fail(&mut self, state: TaskState, at: Timestamp, error: String) {
        let message = std::mem::take(&mut self.status.message);
        self.settle(state, at, &message);
        self.status.error = error;
    }

    /// Adopts the container that was found at startup, if any.
    pub(super) fn adopt(&mut self, mut found: Option<Existing>, now: Timestamp) {
        if let Some(Existing::Running(it) | Existing::Checked(it, _) | Existing::Exited(it, _)) =
            &mut found
            && let Some((new, known)) = it.details.as_mut().zip(self.details())
        {
            (new.ports, new.busiest_port) = (known.ports.clone(), known.busiest_port);
        }
        let over = self.status.state.is_terminal();
        let ran = self.status.state >= TaskState::Running;
        match found {
            None if ran && !over => self.fail(TaskState::Failed, now, CONTAINER_GONE.into()),
            None if !over => self.back_to(TaskState::Accepted, now, "accepted"),
            None => {}
            Some(Existing::Created) => {
                self.container = Container::Made;
                if ran && !over {
                    self.fail(TaskState::Failed, now, CONTAINER_GONE.into());
                } else if !over && self.needs_volatile_state() {
                    self.back_to(TaskState::Accepted, now, "accepted");
                } else if !over {
                    self.back_to(TaskState::Ready, now, "prepared");
                }
            }
            Some(Existing::Checked(container, health)) => {
                self.container = Container::Running;
                self.checked_at = now;
                if self.status.unready {
                    // Only a check that passes makes it ready.
                    self.status.container = Some(container);
                } else if ran && !over {
                    self.running(container, now);
                } else if !over {
                    self.back_to(TaskState::Starting, now, CHECKING);
                    self.status.container = Some(container);
                }
                self.health(health, now);
            }
            Some(Existing::Running(container)) => {
                self.container = Container::Running;
                if !over {
                    self.passed(container, now);
                }
            }
            Some(Existing::Exited(container, exit)) => {
                self.container = Container::Running;
                self.status.container = Some(container);
                self.exited(exit);
            }
        }
    }

    /// Whether a start needs state that is not on disk: secrets, configs, network attachments or the check of its claims.
    fn needs_volatile_state(&self) -> bool {
        let spec = &self.task.spec.container;
        let uses_secrets_and_configs =
            !(spec.secrets.is_empty() && spec.configs.is_empty() && spec.secret_env.is_empty());
        uses_secrets_and_configs
            || !self.task.spec.uses_host_network()
            || !self.task.claims.is_empty()
    }

    /// Resets the state to match the container after a restart. It may be lower than the last reported state.
    fn back_to(&mut self, state: TaskState, now: Timestamp, message: &str) {
        self.status = TaskStatus::new(state, now, message);
    }

    /// The container is up, and healthy if it has a check. It must also be within its clients' reach before it first runs.
    fn passed(&mut self, container: ContainerStatus, now: Timestamp) {
        if self.status.state < TaskState::Running && self.reach != Reach::NotYet {
            return;
        }
        let checks = match self.status.state {
            TaskState::Running => Checks::default(),
            _ => Checks {
                routes: route::to_check(&self.task.service_labels),
                ports: self.task.awaited.clone(),
            },
        };
        let has_routes = !checks.routes.is_empty();
        if !has_routes && checks.ports.ports.is_empty() {
            return self.running(container, now);
        }
        self.status.container = Some(container);
        if let Some(details) = self.details() {
            details.awaits_ports = !has_routes;
        }
        let message = if has_routes { REACHING } else { LISTENING };
        self.settle(TaskState::Starting, now, message);
        self.reach = Reach::Due(checks);
    }

    fn details(&mut self) -> Option<&mut ContainerDetails> {
        self.status.container.as_mut()?.details.as_mut()
    }

    /// A container that is being stopped closes its ports, but its successor must still learn of them.
    fn listens(&mut self, Listeners { ports, busiest }: Listeners) {
        let is_ending = self.given_up() || self.unhealthy || self.container != Container::Running;
        let is_new = |it: &&mut ContainerDetails| it.ports != ports || it.busiest_port != busiest;
        let Some(details) = self.details().filter(is_new).filter(|_| !is_ending) else {
            return;
        };
        (details.ports, details.busiest_port) = (ports, busiest);
        // Before that, the next state carries them.
        if self.status.state == TaskState::Running {
            (self.report_state, self.unwritten) = (ReportState::Due, true);
        }
    }

    /// Only adds to what the watch of the ports has reported, because that watch does not repeat itself.
    fn opened(&mut self, mut ports: Vec<u16>) {
        let Some(known) = self.details() else { return };
        let busiest = known.busiest_port;
        ports.extend(&known.ports);
        ports.sort_unstable();
        ports.dedup();
        ports.truncate(MAX_PORTS);
        self.listens(Listeners { ports, busiest });
    }

    fn awaits_reach(&self) -> bool {
        self.status.state == TaskState::Starting
            && self.container == Container::Running
            && !self.unhealthy
            && !self.given_up()
    }

    fn unreached(&mut self, why: String, is_late: bool) {
        if is_late && !self.status.unready {
            (self.status.unready, self.report_state) = (true, ReportState::Due);
            self.set_error(why);
        } else {
            self.transient_error(why);
        }
    }

    fn running(&mut self, mut container: ContainerStatus, now: Timestamp) {
        if let Some(details) = &mut container.details {
            details.awaits_ports = false;
        }
        let known = self.status.state == TaskState::Running;
        let has_reason = self.status.unready || !self.status.error.is_empty();
        // A newer daemon may know more details of a container that it adopts, which the next session reports.
        let is_same = |it: &ContainerStatus| it.id == container.id && it.pid == container.pid;
        let is_same = self.status.container.as_ref().is_some_and(is_same);
        self.status.container = Some(container);
        if !known || has_reason || !is_same {
            self.settle(TaskState::Running, now, "started");
        }
    }

    fn exited(&mut self, mut exit: Exit) {
        self.container = Container::Ended;
        if self.unhealthy && !exit.stopped {
            exit.error = self.unhealthy_cause(&exit.error);
        }
        if self.status.state.is_terminal() {
            return;
        }
        let container = self.status.container.get_or_insert_default();
        container.pid = 0;
        container.exit_code = exit.code;
        if self.given_up() {
            self.settle(TaskState::Shutdown, exit.at, "shutdown");
        } else if exit.stopped {
            // The process did not exit by itself, so the task is replaced regardless of its restart policy.
            self.settle(TaskState::Shutdown, exit.at, "shutdown");
            self.status.error = exit.error;
        } else if exit.code == 0 && exit.error.is_empty() {
            self.settle(TaskState::Complete, exit.at, "finished");
        } else {
            self.fail(TaskState::Failed, exit.at, exit_error(&exit));
        }
    }

    /// Why an unhealthy container has exited: the `known` cause or Docker's, and the last result of its probe.
    fn unhealthy_cause(&self, known: &str) -> String {
        let cause = if known.is_empty() {
            UNHEALTHY_CAUSE
        } else {
            known
        };
        format!("{cause}: {}", self.status.message)
    }

    /// Applies an outcome from the executor.
    pub(super) fn apply_outcome(&mut self, outcome: Outcome, now: Timestamp) {
        match outcome {
            Outcome::Prepared if self.finish(Busy::Prepare) => {
                self.settle(TaskState::Ready, now, "prepared");
            }
            Outcome::PrepareFailed(failure) if self.finish(Busy::Prepare) => {
                self.action_failed(TaskState::Rejected, failure, now);
            }
            Outcome::Progress(what) if self.busy == Some(Busy::Prepare) => self.set_message(what),
            Outcome::Waits(why) if self.busy == Some(Busy::Start) => self.transient_error(why),
            Outcome::Started(container) => self.started(container, now),
            Outcome::Checked(container) => self.checked(container, now),
            Outcome::Health(health) => self.health(health, now),
            Outcome::Listens(listeners) => self.listens(listeners),
            Outcome::Opened(ports) => self.opened(ports),
            Outcome::Reached if self.awaits_reach() => {
                let container = self.status.container.clone().unwrap_or_default();
                self.running(container, now);
            }
            Outcome::Unreached { why, is_late } if self.awaits_reach() => {
                self.unreached(why, is_late);
            }
            Outcome::StartFailed(failure) if self.finish(Busy::Start) => {
                self.action_failed(TaskState::Failed, failure, now);
            }
            Outcome::CannotRun(container, why) if self.finish(Busy::Start) => {
                self.cannot_run(container, why, now);
            }
            Outcome::Exited(exit) => self.exited(exit),
            Outcome::Stopped if self.finish(Busy::Stop) => self.stopped(now),
            Outcome::StopFailed(error) if self.finish(Busy::Stop) => self.try_again(error, now),
            Outcome::Removed if self.finish(Busy::Remove) => self.container = Container::None,
            Outcome::RemoveFailed(error) if self.finish(Busy::Remove) => self.try_again(error, now),
            // The outcome of an action that a stop has superseded.
            _ => {}
        }
    }

    /// Clears the pending action if it is `action`, and returns whether it was.
    fn finish(&mut self, action: Busy) -> bool {
        let awaited = self.busy == Some(action);
        if awaited {
            self.busy = None;
        }
        awaited
    }

    fn started(&mut self, container: ContainerStatus, now: Timestamp) {
        let awaited = self.finish(Busy::Start);
        if self.container == Container::Ended {
            return;
        }
        self.container = Container::Running;
        if awaited && !self.status.state.is_terminal() {
            self.passed(container, now);
        } else {
            self.status.container = Some(container);
        }
    }

    /// Records a started container that must still pass its health check.
    fn checked(&mut self, container: ContainerStatus, now: Timestamp) {
        self.checked_at = now;
        let awaited = self.finish(Busy::Start);
        if self.container == Container::Ended {
            return;
        }
        self.container = Container::Running;
        self.status.container = Some(container);
        if awaited && !self.status.state.is_terminal() {
            self.set_message(CHECKING.into());
        }
    }

    fn health(&mut self, health: Health, now: Timestamp) {
        let over = self.status.state.is_terminal() || self.given_up();
        if over || self.container != Container::Running || self.unhealthy {
            return;
        }
        let starting = self.status.state == TaskState::Starting;
        self.spared = None;
        match health {
            Health::Starting(why) if starting && !why.is_empty() => self.transient_error(why),
            Health::Healthy if starting || self.status.unready => {
                let container = self.status.container.clone().unwrap_or_default();
                self.passed(container, now);
            }
            // A task whose routes or ports are being checked has been healthy.
            Health::Unhealthy(why)
                if starting && self.task.initializes && self.reach == Reach::NotYet =>
            {
                self.set_error(format!("{INITIALIZING}: {why}"));
            }
            Health::Unhealthy(why)
                if starting && self.has_data() && self.reach == Reach::NotYet =>
            {
                let minutes = patience::after(self.attempts).as_secs() / 60;
                self.set_error(format!(
                    "not healthy yet, and left running for up to {minutes} minutes because it may be recovering its data: {why}"
                ));
                self.spared = Some(why);
            }
            Health::Unhealthy(why) => {
                let why = match why.as_str() {
                    "" => "unhealthy".into(),
                    _ => why,
                };
                let why = if self.status.state == TaskState::Running && self.may_be_unready() {
                    self.status.unready = true;
                    format!("unready: {why}")
                } else {
                    self.unhealthy = true;
                    why
                };
                self.set_error(why.clone());
                self.set_message(why);
            }
            Health::Starting(_) | Health::Healthy => {}
        }
    }

    /// Whether it can write to a volume or a bind mount.
    pub(super) fn has_data(&self) -> bool {
        let container = self.status.container.as_ref();
        let details = container.and_then(|it| it.details.as_ref());
        details.is_some_and(|it| it.has_writable_volume)
            || self.task.spec.written_data().next().is_some()
    }

    /// When a failing health check stops it after all. There is no verdict before the end of a start period.
    fn spared_until(&self) -> Option<Timestamp> {
        let is_spared =
            self.spared.is_some() && self.status.state == TaskState::Starting && !self.given_up();
        is_spared.then(|| self.checked_at + patience::after(self.attempts))
    }

    /// When [`Entry::next`] may have another answer without an event.
    pub(super) fn due(&self) -> Option<Timestamp> {
        self.retry_at.or_else(|| self.spared_until())
    }

    /// Whether the container keeps running when it becomes unhealthy.
    fn may_be_unready(&self) -> bool {
        stays_when_unhealthy(&self.task.service_labels, &self.task.spec.container.labels)
    }

    /// Sets the status message without changing the state.
    fn set_message(&mut self, message: String) {
        if self.status.message != message {
            self.status.message = message;
            self.report_state = ReportState::Due;
            self.unwritten |= self.status.state >= TaskState::Running;
        }
    }

    /// Sets the reason why the task is stalled or about to stop. The next state clears it.
    fn set_error(&mut self, error: String) {
        if self.status.error != error {
            self.status.error = error;
            self.report_state = ReportState::Due;
        }
    }

    /// Sets a transient error. It may differ on each attempt, so only a limited number are reported.
    fn transient_error(&mut self, error: String) {
        if self.transient_errors < MAX_TRANSIENT_ERRORS && self.status.error != error {
            self.transient_errors += 1;
            self.set_error(error);
        }
    }

    fn stopped(&mut self, now: Timestamp) {
        if self.container == Container::Running {
            self.container = Container::Ended;
        }
        if self.status.state.is_terminal() {
            return;
        }
        if let Some(container) = &mut self.status.container {
            container.pid = 0;
        }
        if self.unhealthy && !self.given_up() {
            let exit = Exit {
                code: KILLED,
                error: self.unhealthy_cause(""),
                ..Exit::default()
            };
            self.fail(TaskState::Failed, now, exit_error(&exit));
            return;
        }
        self.settle(TaskState::Shutdown, now, "shutdown");
    }

    fn cannot_run(&mut self, container: ContainerStatus, why: String, now: Timestamp) {
        if !self.status.state.is_terminal() {
            self.status.container = Some(container);
            self.fail(TaskState::Failed, now, why);
        }
    }

    fn action_failed(&mut self, end: TaskState, failure: Failure, now: Timestamp) {
        if self.status.state.is_terminal() {
            return;
        }
        self.tries += 1;
        if failure.permanent || self.tries >= MAX_TRIES {
            self.fail(end, now, failure.message);
        } else {
            self.try_again(failure.message, now);
        }
    }

    /// Schedules a retry and reports the error, unless the task is in a terminal state.
    fn try_again(&mut self, error: String, now: Timestamp) {
        self.retry_at = Some(now + ACTION_RETRY);
        if !self.status.state.is_terminal() {
            self.transient_error(error);
        }
    }

    /// Returns the next action and advances the state to match. `may_begin` allows preparing and starting.
    pub(super) fn next(
        &mut self,
        now: Timestamp,
        may_begin: bool,
        secrets_and_configs: &SecretsAndConfigs,
    ) -> Next {
        self.lacks_secret_or_config = false;
        if self.retry_at.is_some_and(|at| at > now) {
            return Next::Wait;
        }
        self.retry_at = None;
        let is_late = self.spared_until().is_some_and(|end| end <= now);
        if let Some(why) = self.spared.take_if(|_| is_late) {
            (self.unhealthy, self.has_used_up_time) = (true, true);
            self.set_error(why.clone());
            self.set_message(why);
        }
        if self.given_up() && !self.status.state.is_terminal() {
            return self.give_up(now);
        }
        if self.busy.is_some() {
            return Next::Wait;
        }
        if self.status.state.is_terminal() {
            return self.clean_up();
        }
        if self.container == Container::Running {
            if let Reach::Due(checks) = &mut self.reach {
                let action = Action::Reach(self.task.id.clone(), std::mem::take(checks));
                self.reach = Reach::UnderWay;
                if !self.unhealthy {
                    return Next::Do(action);
                }
            }
            // The task is running, or its checks have yet to pass.
            return match self.unhealthy {
                true => self.ask(Busy::Stop, Action::Stop(self.task.id.clone())),
                false => Next::Wait,
            };
        }
        if !may_begin {
            return Next::Wait;
        }
        match self.status.state {
            TaskState::Accepted | TaskState::Preparing => self.prepare(now, secrets_and_configs),
            TaskState::Ready if self.task.desired >= DesiredState::Running => self.start(now),
            // Only reached after a transient start failure.
            TaskState::Starting => self.start(now),
            _ => Next::Wait,
        }
    }

    fn give_up(&mut self, now: Timestamp) -> Next {
        match (self.busy, self.container) {
            (Some(Busy::Stop | Busy::Remove), _) => Next::Wait,
            (None, Container::None) => {
                self.settle(TaskState::Shutdown, now, "shutdown");
                self.clean_up()
            }
            _ => self.ask(Busy::Stop, Action::Stop(self.task.id.clone())),
        }
    }

    fn clean_up(&mut self) -> Next {
        if self.container == Container::Running {
            return self.ask(Busy::Stop, Action::Stop(self.task.id.clone()));
        }
        match (self.listed, self.container) {
            (Some(_), _) => Next::Wait,
            (None, Container::None) => Next::Forget,
            (None, _) => self.ask(Busy::Remove, Action::Remove(self.task.id.clone())),
        }
    }

    fn prepare(&mut self, now: Timestamp, secrets_and_configs: &SecretsAndConfigs) -> Next {
        let mut own = SecretsAndConfigs::new();
        for id in secret_or_config::used_by(&self.task.spec.container) {
            let Some(secret_or_config) = secrets_and_configs.get(&id) else {
                self.lacks_secret_or_config = true;
                let why = format!("waiting for {}", self.describe(&id));
                self.set_error(why.clone());
                self.set_message(why);
                return Next::Wait;
            };
            own.insert(id, secret_or_config.clone());
        }
        self.container = Container::Made;
        self.advance(TaskState::Preparing, now, "preparing");
        let task = Box::new(self.task.clone());
        self.ask(Busy::Prepare, Action::Prepare(task, own))
    }

    /// Returns `secret NAME` or `config NAME`, with the name from the task's spec.
    fn describe(&self, id: &SecretOrConfigId) -> String {
        let spec = &self.task.spec.container;
        let files = spec.secrets.iter().map(|secret| (&secret.id, &secret.name));
        let variables = spec
            .secret_env
            .iter()
            .map(|secret| (&secret.id, &secret.name));
        let configs = spec.configs.iter().map(|config| (&config.id, &config.name));
        let secret = SecretOrConfigKind::Secret.name();
        let secrets = files.chain(variables).map(|used| (secret, used));
        let configs = configs.map(|used| (SecretOrConfigKind::Config.name(), used));
        let found = secrets.chain(configs).find(|(_, (used, _))| *used == id);
        match found {
            Some((kind, (_, name))) => format!("{kind} {name}"),
            None => format!("secret or config {id}"),
        }
    }

    fn start(&mut self, now: Timestamp) -> Next {
        self.advance(TaskState::Starting, now, "starting");
        self.ask(Busy::Start, Action::Start(self.task.id.clone()))
    }

    fn advance(&mut self, state: TaskState, now: Timestamp, message: &str) {
        if self.status.state < state {
            self.settle(state, now, message);
        }
    }

    fn ask(&mut self, busy: Busy, action: Action) -> Next {
        self.busy = Some(busy);
        Next::Do(action)
    }
}

/// Docker's error text for a process that failed.
fn exit_error(exit: &Exit) -> String {
    let cause = match (exit.error.as_str(), exit.oom_killed) {
        ("", true) => OOM_CAUSE,
        (cause, _) => cause,
    };
    match cause {
        "" => format!("task: non-zero exit ({})", exit.code),
        // The process exited cleanly, but only because it was stopped.
        cause if exit.code == 0 => format!("task: {cause}"),
        cause => format!("task: non-zero exit ({}): {cause}", exit.code),
    }
}
