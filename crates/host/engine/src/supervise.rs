//! Handles the supervisor's reports and adopts its containers.

use crate::DEFAULT_STOP_TIMEOUT;
use crate::clock;
use crate::engine::{Container, Engine, Inner};
use crate::record::{ContainerRecord, ContainerView, EXIT_UNKNOWN, Phase};
use crate::stop::KILL_TIMEOUT;
use sandbox::{
    ContainerState, Event, Exit, Started, Status, StopRule, Supervisor, SupervisorConfig,
};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::os::fd::AsFd as _;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, Weak};
use std::time::Duration;
use tokio::sync::mpsc;

/// Initial backoff for reconnecting to a lost supervisor.
const RECONNECT_MIN: Duration = Duration::from_millis(50);
/// Maximum backoff.
const RECONNECT_MAX: Duration = Duration::from_secs(2);
/// How long to wait for a start that an earlier daemon requested. A start takes milliseconds.
const STARTING_PATIENCE: Duration = Duration::from_secs(5);
/// The poll interval during that wait.
const STARTING_POLL: Duration = Duration::from_millis(20);
/// The poll interval while waiting for containers to exit at host shutdown.
const END_POLL: Duration = Duration::from_millis(20);
/// The name under which the supervisor holds the presence port's socket.
const PRESENCE: &str = "presence";
/// The exit cause of a container that was running but is unknown to the supervisor.
const HOST_RESTARTED: &str = "the host was restarted, or the supervisor of containers was lost";

/// Handles the supervisor's reports until the engine is dropped, and replaces a lost supervisor.
pub(crate) async fn run(
    engine: Weak<Inner>,
    config: SupervisorConfig,
    mut reports: mpsc::UnboundedReceiver<Event>,
) {
    loop {
        let report = reports.recv().await;
        let Some(inner) = engine.upgrade() else {
            return;
        };
        let engine = Engine(inner);
        match report {
            Some(Event::Exited { id, exit }) => {
                drop(isolation::plain::spawn(engine.reported(id, exit)))
            }
            Some(Event::Fencing { id, run, fencing }) => engine.note_fencing(&id, run, fencing),
            Some(Event::SupervisorLost) | None => {
                // At the host's shutdown, it exits after its last container.
                if !engine.0.closing.load(Ordering::Acquire) {
                    tracing::error!("lost the container supervisor; starting a new one");
                }
                reports = engine.reconnect(&config).await;
            }
        }
    }
}

/// How the supervisor stops a container without a daemon. A managed container is then replaced.
pub(crate) fn stop_rule(record: &ContainerRecord) -> StopRule {
    let grace = record.config.stop_timeout.unwrap_or(DEFAULT_STOP_TIMEOUT);
    StopRule {
        signal: record.process.stop_signal,
        grace_ms: u64::try_from(grace.as_millis()).unwrap_or(u64::MAX),
        replaced: record.config.managed,
    }
}

/// Adopts the supervisor's containers. Runs once before the engine is used, and after each reconnection.
pub(crate) async fn adopt(engine: &Engine) -> Result<(), sandbox::ClientError> {
    let supervisor = engine.0.supervisor();
    // Take this before the list, so that a run that starts in between is not considered lost.
    let known: Vec<_> = engine.0.all().iter().map(|it| it.view()).collect();
    let list = settled_list(&supervisor).await?;
    let mut held: BTreeMap<&str, &ContainerState> = list
        .iter()
        .map(|state| (state.id.as_str(), state))
        .collect();
    let mut work = Vec::new();
    for view in known {
        let held = held.remove(view.record.id.as_str());
        work.push(adopt_one(engine, view, held));
    }
    // Run concurrently: each exit waits for the disk.
    futures_util::future::join_all(work).await;
    // Leave alone containers that are new, or that exist but cannot be read.
    held.retain(|id, _| !engine.0.unreadable.contains(*id) && engine.0.get(id).is_none());
    for (id, state) in held {
        tracing::warn!(
            container = id,
            "the supervisor holds a container without a record: stopping it"
        );
        match state.status {
            Status::Exited(_) => supervisor.acknowledge(id, state.run).await?,
            // Its exit is reported and then acknowledged.
            Status::Running | Status::Starting => supervisor.kill_all(id).await?,
        }
    }
    engine.adopt_execs().await
}

async fn adopt_one(engine: &Engine, known: ContainerView, held: Option<&ContainerState>) {
    let Some(container) = engine.0.get(&known.record.id) else {
        return;
    };
    let _busy = container.busy.lock().await;
    match held {
        Some(held) if held.status == Status::Starting => {
            isolation::plain::spawn(adopt_late(
                Arc::downgrade(&engine.0),
                Arc::clone(&container),
            ));
        }
        Some(held) => take(engine, &container, held).await,
        None if known.state.phase == Phase::Running => {
            let exit = Exit {
                run: known.state.run,
                exit_code: EXIT_UNKNOWN,
                oom_killed: false,
                finished_at: clock::now(),
                error: HOST_RESTARTED.into(),
            };
            engine.exited(&container, exit).await;
        }
        None => {}
    }
}

/// Adopts a start that outlasts [`STARTING_PATIENCE`], since its reply goes to a daemon that is gone.
async fn adopt_late(engine: Weak<Inner>, container: Arc<Container>) -> Option<()> {
    loop {
        let supervisor = engine.upgrade()?.supervisor();
        let list = settled_list(&supervisor).await.ok()?;
        let held = list.into_iter().find(|held| held.id == container.id)?;
        if held.status == Status::Starting && container.phase() != Phase::Removed {
            continue;
        }
        let _busy = container.busy.lock().await;
        if container.phase() == Phase::Removed {
            return supervisor.kill_all(&held.id).await.ok();
        }
        take(&Engine(engine.upgrade()?), &container, &held).await;
        return Some(());
    }
}

/// The supervisor's list, after waiting for starts that an earlier daemon requested.
async fn settled_list(
    supervisor: &Supervisor,
) -> Result<Vec<ContainerState>, sandbox::ClientError> {
    let patience = tokio::time::Instant::now() + STARTING_PATIENCE;
    loop {
        let list = supervisor.list().await?;
        let starting = list.iter().any(|held| held.status == Status::Starting);
        if !starting || tokio::time::Instant::now() > patience {
            return Ok(list);
        }
        tokio::time::sleep(STARTING_POLL).await;
    }
}

/// Updates a container to match the supervisor's state. The caller holds `busy`.
pub(crate) async fn take(engine: &Engine, container: &Arc<Container>, held: &ContainerState) {
    let started = Started {
        pid: held.pid,
        start_time: held.start_time,
        started_at: held.started_at,
    };
    if held.status == Status::Starting {
        return;
    }
    let run = held.run;
    engine.now_running(container, run, started);
    if let Status::Exited(exit) = &held.status {
        engine.exited(container, exit.clone()).await;
    } else if container.state.borrow().is_in(run) {
        container
            .state
            .send_modify(|state| state.paused = held.frozen);
        engine
            .0
            .volumes
            .adopt(container.volume_names(), &container.id);
    }
}

impl Engine {
    async fn reported(self, id: String, exit: Exit) {
        let Some(container) = self.0.get(&id) else {
            if crate::step::is_step(&id) {
                // An earlier daemon's step, which may have written to its files until now.
                self.leave_networks(&id).await;
                self.0.trash.notify_one();
            }
            return self.acknowledge(&id, exit.run).await;
        };
        let _busy = container.busy.lock().await;
        self.exited(&container, exit).await;
    }

    async fn reconnect(&self, config: &SupervisorConfig) -> mpsc::UnboundedReceiver<Event> {
        let mut pauses = backoff::Backoff::new(RECONNECT_MIN, RECONNECT_MAX);
        loop {
            match Supervisor::connect_or_start(config).await {
                Ok((supervisor, reports)) => {
                    // Do this before it runs any container.
                    if let Err(error) = self.answer(&supervisor).await {
                        tracing::error!(%error, "the new supervisor cannot listen on the presence port");
                    }
                    if let Err(error) = self.hand_over_listeners(&supervisor).await {
                        tracing::error!(%error, "the new supervisor does not keep the API's sockets");
                    }
                    *isolation::write_lock(&self.0.supervisor) = supervisor;
                    match adopt(self).await {
                        Ok(()) => return reports,
                        Err(error) => tracing::error!(%error, "the new supervisor is lost, too"),
                    }
                }
                Err(error) => {
                    tracing::error!(%error, "cannot connect to or start the container supervisor")
                }
            }
            tokio::time::sleep(pauses.next_pause()).await;
        }
    }

    /// The presence port's socket that an earlier daemon gave to the supervisor.
    pub async fn presence(&self) -> Option<TcpListener> {
        let kept = self.0.supervisor().kept().await.ok()?;
        let ours = kept.into_iter().find(|(name, _)| name == PRESENCE);
        ours.map(|(_, socket)| socket.into())
    }

    /// Sets the presence port's socket. The supervisor accepts and closes connections on it, even without a daemon, to
    /// show that it is alive. Without a supervisor no container runs.
    ///
    /// # Errors
    /// When the supervisor is lost or rejects the socket.
    pub async fn set_presence(&self, at: Option<TcpListener>) -> Result<(), sandbox::ClientError> {
        let given_up = at.is_none();
        *self.held_presence() = at.map(Arc::new);
        let supervisor = self.0.supervisor();
        match given_up {
            true => supervisor.forget(PRESENCE).await,
            false => self.answer(&supervisor).await,
        }
    }

    async fn answer(&self, supervisor: &Supervisor) -> Result<(), sandbox::ClientError> {
        let at = self.held_presence().clone();
        match at {
            Some(at) => supervisor.answer_on(PRESENCE, at.as_fd()).await,
            None => Ok(()),
        }
    }

    fn held_presence(&self) -> MutexGuard<'_, Option<Arc<TcpListener>>> {
        isolation::lock(&self.0.presence)
    }

    /// How long service containers keep running without a daemon. The leader that replaces them assumes Docker's
    /// default grace period, so any longer grace period of this host is added.
    pub fn absence_limit(&self) -> Duration {
        let grace = self.defaults().stop_timeout;
        let more = grace.map_or(Duration::ZERO, |grace| {
            grace.saturating_sub(DEFAULT_STOP_TIMEOUT)
        });
        self.0.config.absence_limit + more
    }

    /// Announces the daemon's shutdown. Containers keep running; those of services are stopped unless a daemon is back
    /// within [`Engine::absence_limit`] from now.
    pub async fn leave(&self) {
        self.0.closing.store(true, Ordering::Release);
        if let Err(error) = self.0.supervisor().leave().await {
            // The supervisor also notices the closed connection.
            tracing::debug!(%error, "cannot notify the supervisor of the daemon's shutdown");
        }
    }

    /// For host shutdown: stops all containers concurrently, each with its stop signal and grace period, and returns
    /// when their exits are persisted.
    pub async fn stop_with_host(&self) {
        self.0.closing.store(true, Ordering::Release);
        let all = self.0.all().into_iter();
        let running = all.filter(|c| c.phase() == Phase::Running);
        let graces = running.map(|c| stop_rule(&c.record()).grace_ms);
        let grace = Duration::from_millis(graces.max().unwrap_or(0));
        if let Err(error) = self.0.supervisor().stop_all().await {
            tracing::error!(%error, "cannot send the stop request to the supervisor");
        }
        // The supervisor drops each container once its exit is persisted and acknowledged.
        let ended = async {
            loop {
                // One without containers exits at once, while an older one may still stop its own. The list then fails.
                let held = self.0.supervisor().list().await;
                let runs = (self.0.all().iter()).any(|c| c.phase() == Phase::Running);
                if !runs && !held.is_ok_and(|held| !held.is_empty()) {
                    break;
                }
                tokio::time::sleep(END_POLL).await;
            }
        };
        if tokio::time::timeout(grace + KILL_TIMEOUT, ended)
            .await
            .is_err()
        {
            tracing::error!("some containers did not exit before the host shuts down");
        }
    }
}
