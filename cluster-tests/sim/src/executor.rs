//! The fake engine: containers that take their time, fail, exit and are stopped.

use super::events::{Event, Id, Work};
use super::host::{Container, State};
use super::world::World;
use agent::worker::{Action, Exit, Failure, Health, Input, Outcome, SecretsAndConfigs};
use model::assignment::AssignedTask;
use model::container::Healthcheck;
use model::task::{ContainerDetails, ContainerStatus};
use model::{TaskId, Timestamp, secret_or_config};
use std::time::Duration;

/// Images whose pull fails now and then while faults last.
pub(super) const FLAKY_IMAGE: &str = "flaky";
/// Images whose process sometimes exits while faults are injected.
pub(super) const CRASHY_IMAGE: &str = "crashy";
/// Images whose process exits by itself, usually successfully.
pub(super) const JOB_IMAGE: &str = "work";
/// Images with a health check that succeeds after a while.
pub(super) const SLOW_IMAGE: &str = "slow";
/// Images whose health check never succeeds while faults last.
pub(super) const SICK_IMAGE: &str = "sick";
/// Images whose health check succeeds, and fails later while faults last.
pub(super) const WEAK_IMAGE: &str = "weak";
/// An image whose name ends with this and a number fails after so many seconds.
const EXITS_AFTER: &str = "-exits:";
/// Pause between two runs of a health check.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The number of runs after which a health check that never succeeded makes its container unhealthy. A slow check
/// succeeds after a third of them.
const CHECKS: u32 = 12;

fn has_check(image: &str) -> bool {
    [SLOW_IMAGE, SICK_IMAGE, WEAK_IMAGE]
        .iter()
        .any(|checked| image.starts_with(checked))
}

impl World {
    /// Starts an action of a host's worker.
    pub(super) fn execute(&mut self, host: Id, action: Action) {
        let begins = matches!(action, Action::Prepare(..) | Action::Start(_));
        if begins && !self.hosts[host].daemon.as_ref().is_some_and(|d| d.synced) {
            self.fail(|| {
                format!("host {host} acts before it has complete assignments: {action:?}")
            });
        }
        let (task, what, time) = match action {
            Action::Prepare(task, secrets_and_configs) => {
                let id = task.id.clone();
                self.check_secrets_and_configs(host, &task, &secrets_and_configs);
                self.hosts[host].preparing.insert(id.clone(), *task);
                (id, Work::Prepare, self.rng.millis(30, 1200))
            }
            Action::Start(id) => {
                if self.hosts[host].given_up.contains(&id) {
                    self.fail(|| format!("host {host} starts {id}, which it had given up"));
                }
                (id, Work::Start, self.rng.millis(20, 200))
            }
            Action::Stop(id) => {
                self.check_stop(host, &id);
                self.hosts[host].given_up.insert(id.clone());
                let slow = self.rng.chance(10);
                let time = if slow {
                    self.rng.millis(2000, 10_000)
                } else {
                    self.rng.millis(5, 500)
                };
                (id, Work::Stop, time)
            }
            Action::Reach(id, _) => (id, Work::Reach, self.rng.millis(1, 300)),
            Action::Remove(id) => (id, Work::Remove, self.rng.millis(5, 50)),
        };
        // Later actions do not wait for a prepare, because a stop cancels it.
        let free = self.hosts[host].busy.get(&task).copied();
        let at = free.map_or(self.now, |free| free.max(self.now)) + time;
        if !matches!(what, Work::Prepare | Work::Reach) {
            self.hosts[host].busy.insert(task.clone(), at);
        }
        let (boot, life) = (self.hosts[host].boot, self.hosts[host].life);
        self.at(
            at,
            Event::Executed {
                host,
                boot,
                life,
                task,
                what,
            },
        );
    }

    /// Completes an action. If the daemon died meanwhile, the outcome is not reported, and it may not have happened.
    pub(super) fn executed(&mut self, host: Id, boot: u64, life: u64, task: TaskId, what: Work) {
        if self.hosts[host].boot != boot {
            return;
        }
        // A dead daemon's action completes or is lost before the next daemon inspects the containers.
        if !self.daemon_is_alive(host, life)
            && (self.hosts[host].daemon.is_some() || self.rng.chance(50))
        {
            return;
        }
        let outcomes = match what {
            Work::Prepare => self.prepared(host, life, &task),
            Work::Start => self.started(host, life, &task),
            Work::Reach => vec![Outcome::Reached],
            Work::Stop => self.stopped(host, &task),
            Work::Remove => self.removed(host, &task),
        };
        for outcome in outcomes {
            if self.daemon_is_alive(host, life) {
                self.step_worker(host, Input::Did(task.clone(), outcome));
            }
        }
    }

    fn prepared(&mut self, host: Id, life: u64, id: &TaskId) -> Vec<Outcome> {
        let Some(task) = self.hosts[host].preparing.remove(id) else {
            return Vec::new(); // A stop came first.
        };
        if !self.calm && task.spec.container.image.starts_with(FLAKY_IMAGE) && self.rng.chance(35) {
            let permanent = self.rng.chance(70);
            let message = format!("No such image: {}", task.spec.container.image);
            return vec![Outcome::PrepareFailed(Failure { message, permanent })];
        }
        self.hosts[host].next_pid += 1;
        let status = ContainerStatus {
            id: format!("c-{host}-{}", self.hosts[host].next_pid),
            pid: 0,
            exit_code: 0,
            details: None,
        };
        let container = Container {
            task,
            state: State::Created,
            status,
            prepared_in: life,
            health: None,
            was_healthy: false,
            was_seen_healthy: false,
        };
        let container = self.hosts[host]
            .containers
            .entry(id.clone())
            .or_insert(container);
        container.prepared_in = life;
        vec![Outcome::Prepared]
    }

    fn started(&mut self, host: Id, life: u64, id: &TaskId) -> Vec<Outcome> {
        let now = self.now;
        let boot = self.hosts[host].boot;
        self.hosts[host].next_pid += 1;
        let pid = self.hosts[host].next_pid;
        let permanent = |message: &str| {
            let failure = Failure {
                message: message.into(),
                permanent: true,
            };
            vec![Outcome::StartFailed(failure)]
        };
        self.note_start(id);
        let Some(container) = self.hosts[host].containers.get_mut(id) else {
            return permanent("no such container");
        };
        if !matches!(container.state, State::Created) {
            return permanent("the container was started before");
        }
        let spec = container.task.spec.clone();
        let lacks =
            !secret_or_config::used_by(&spec.container).is_empty() && container.prepared_in != life;
        container.state = State::Running { since: now };
        container.status.pid = pid;
        let image = spec.container.image.clone();
        container.status.details = Some(ContainerDetails {
            probe_interval: has_check(&image).then_some(Healthcheck::DEFAULT_INTERVAL),
            has_writable_volume: spec.written_data().next().is_some(),
            ..ContainerDetails::default()
        });
        let status = container.status.clone();
        container.health = has_check(&image).then(|| Health::Starting(String::new()));
        if lacks {
            self.fail(|| format!("host {host} starts {id} without its secrets"));
        }
        self.check_volume_at_start(host, id);
        self.hosts[host].started.insert(id.clone());
        self.trace(|| format!("host {host} runs {id}"));
        let works = image.starts_with(JOB_IMAGE);
        if works || (!self.calm && image.starts_with(CRASHY_IMAGE) && self.rng.chance(60)) {
            let codes: &[i64] = if works { &[0, 0, 0, 1] } else { &[0, 1, 137] };
            let code = *self.rng.pick(codes);
            let time = self.rng.millis(50, 20_000);
            let exit = Event::Exit {
                host,
                boot,
                task: id.clone(),
                started: now,
                code,
            };
            self.after(time, exit);
        }
        if let Some(seconds) = image
            .split_once(EXITS_AFTER)
            .and_then(|it| it.1.parse().ok())
        {
            let (task, started, code) = (id.clone(), now, 1);
            let exit = Event::Exit {
                host,
                boot,
                task,
                started,
                code,
            };
            self.after(Duration::from_secs(seconds), exit);
        }
        if has_check(&image) {
            let (task, started) = (id.clone(), now);
            let number = 1;
            let check = Event::HealthCheck {
                host,
                boot,
                task,
                started,
                number,
            };
            self.after(CHECK_EVERY, check);
            return vec![Outcome::Checked(status)];
        }
        vec![Outcome::Started(status)]
    }

    /// A health check is run.
    pub(super) fn health_check(
        &mut self,
        host: Id,
        boot: u64,
        task: TaskId,
        started: Timestamp,
        number: u32,
    ) {
        let calm = self.calm;
        let falters = self.rng.chance(7);
        if self.hosts[host].boot != boot {
            return;
        }
        let container = self.hosts[host].containers.get_mut(&task);
        let Some(container) =
            container.filter(|c| matches!(c.state, State::Running { since } if since == started))
        else {
            return;
        };
        let image = &container.task.spec.container.image;
        let why = format!("check {number} failed");
        let weak = image.starts_with(WEAK_IMAGE);
        let health = match &container.health {
            // It stays so until it is stopped, or until `finish_initializing`.
            Some(Health::Unhealthy(_)) => return,
            Some(Health::Healthy) if weak && falters && !calm => Health::Unhealthy(why),
            _ if calm || weak => Health::Healthy,
            _ if image.starts_with(SLOW_IMAGE) && number >= CHECKS / 3 => Health::Healthy,
            _ if number >= CHECKS => Health::Unhealthy(why),
            _ => Health::Starting(why),
        };
        let is_healthy = health == Health::Healthy;
        container.was_healthy |= is_healthy;
        let changed = container.health.replace(health.clone()) != Some(health.clone());
        let number = number + 1;
        let check = Event::HealthCheck {
            host,
            boot,
            task: task.clone(),
            started,
            number,
        };
        self.after(CHECK_EVERY, check);
        if changed {
            self.trace(|| format!("host {host}: {task} is {health:?}"));
            self.step_worker(host, Input::Did(task.clone(), Outcome::Health(health)));
        }
        // This comes last, because the daemon may die before it has recorded the result.
        let state = &mut self.hosts[host];
        if let Some(container) = state.containers.get_mut(&task) {
            container.was_seen_healthy |= is_healthy && state.daemon.is_some();
        }
    }

    /// Lets the checks of the unhealthy containers that may be initializing or recovering their data succeed. Their hosts
    /// leave them running, and a real engine keeps probing them, so they recover when the faults end.
    pub(super) fn finish_initializing(&mut self, host: Id) {
        let mut recovered = Vec::new();
        for (task, container) in &mut self.hosts[host].containers {
            let has_data = container.task.spec.written_data().next().is_some();
            let is_spared = has_data && !container.was_seen_healthy;
            let is_unhealthy = matches!(container.health, Some(Health::Unhealthy(_)));
            if is_spared && is_unhealthy && container.is_running() {
                container.health = Some(Health::Healthy);
                (container.was_healthy, container.was_seen_healthy) = (true, true);
                recovered.push(task.clone());
            }
        }
        for task in recovered {
            self.trace(|| format!("host {host}: {task} is Healthy"));
            self.step_worker(host, Input::Did(task, Outcome::Health(Health::Healthy)));
        }
    }

    /// A task is prepared with all its secrets and configs, and with no others.
    fn check_secrets_and_configs(
        &mut self,
        host: Id,
        task: &AssignedTask,
        secrets_and_configs: &SecretsAndConfigs,
    ) {
        let used = secret_or_config::used_by(&task.spec.container);
        if !secrets_and_configs.keys().eq(used.iter()) {
            let given: Vec<_> = secrets_and_configs.keys().collect();
            self.fail(|| {
                let id = &task.id;
                format!("host {host} prepares {id}, which uses {used:?}, with {given:?}")
            });
        }
    }

    fn stopped(&mut self, host: Id, id: &TaskId) -> Vec<Outcome> {
        self.hosts[host].preparing.remove(id);
        if self.rng.chance(2) {
            return vec![Outcome::StopFailed("the engine is busy".into())];
        }
        let ended = self.end_process(host, id, 143);
        ended
            .map(Outcome::Exited)
            .into_iter()
            .chain([Outcome::Stopped])
            .collect()
    }

    fn removed(&mut self, host: Id, id: &TaskId) -> Vec<Outcome> {
        if self.rng.chance(2) {
            return vec![Outcome::RemoveFailed("the file system is busy".into())];
        }
        if let Some(container) = self.hosts[host].containers.remove(id)
            && container.is_running()
        {
            self.fail(|| format!("host {host} removed the container of {id} while it ran"));
        }
        vec![Outcome::Removed]
    }

    fn end_process(&mut self, host: Id, id: &TaskId, code: i64) -> Option<Exit> {
        let at = Timestamp(self.now.0 + self.hosts[host].skew);
        let container = self.hosts[host].containers.get_mut(id)?;
        if !container.is_running() {
            return None;
        }
        let exit = Exit {
            code,
            oom_killed: false,
            at,
            error: String::new(),
            ..Exit::default()
        };
        container.state = State::Exited(exit.clone());
        container.status.pid = 0;
        container.status.exit_code = code;
        Some(exit)
    }

    /// A process ends by itself.
    pub(super) fn exit(
        &mut self,
        host: Id,
        boot: u64,
        task: TaskId,
        started: Timestamp,
        code: i64,
    ) {
        let container = self.hosts[host].containers.get(&task);
        let same = container
            .is_some_and(|c| matches!(c.state, State::Running { since } if since == started));
        let works = container.is_some_and(|c| c.task.spec.container.image.starts_with(JOB_IMAGE));
        if self.hosts[host].boot != boot || !same || (self.calm && !works) {
            return;
        }
        self.exit_with(host, task, if self.calm { 0 } else { code });
    }

    /// Ends the task's process, if it runs on this host.
    pub(super) fn exit_with(&mut self, host: Id, task: TaskId, code: i64) {
        if let Some(exit) = self.end_process(host, &task, code) {
            self.trace(|| format!("host {host}: the process of {task} exits with {code}"));
            self.step_worker(host, Input::Did(task, Outcome::Exited(exit)));
        }
    }
}
