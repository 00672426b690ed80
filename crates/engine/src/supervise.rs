//! What the supervisor reports, and how its containers are found again.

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
use std::sync::{Arc, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::mpsc;

/// First pause before a lost supervisor is looked for again.
const RECONNECT_MIN: Duration = Duration::from_millis(50);
/// Longest pause.
const RECONNECT_MAX: Duration = Duration::from_secs(2);
/// A start that an earlier daemon asked for is waited for this long; it takes milliseconds.
const STARTING_PATIENCE: Duration = Duration::from_secs(5);
/// How often it is looked at meanwhile.
const STARTING_POLL: Duration = Duration::from_millis(20);
/// How often it is looked whether all containers have ended while the host shuts down.
const END_POLL: Duration = Duration::from_millis(20);
/// The name under which supervisors hold the socket that they answer on.
const PRESENCE: &str = "presence";
/// Why a container ended that was running before and that no supervisor knows.
const HOST_RESTARTED: &str = "the host was restarted, or the supervisor of containers was lost";

/// Listens to the supervisor until the engine is gone; finds a new one when it is lost.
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
            Some(Event::Exited { id, exit }) => drop(tokio::spawn(engine.reported(id, exit))),
            Some(Event::SupervisorLost) | None => {
                tracing::error!("the supervisor of containers is lost; a new one is started");
                reports = engine.reconnect(&config).await;
            }
        }
    }
}

/// How a container is stopped when no daemon does it. A managed one is replaced then.
pub(crate) fn stop_rule(record: &ContainerRecord) -> StopRule {
    let grace = record.config.stop_timeout.unwrap_or(DEFAULT_STOP_TIMEOUT);
    StopRule {
        signal: record.process.stop_signal,
        grace_ms: u64::try_from(grace.as_millis()).unwrap_or(u64::MAX),
        replaced: record.config.managed,
    }
}

/// Takes up what the supervisor holds. Once, before anybody else uses the engine, and after each reconnection.
pub(crate) async fn adopt(engine: &Engine) -> Result<(), sandbox::ClientError> {
    let supervisor = engine.0.supervisor();
    // Before the list: a run that begins meanwhile is not in it, and is not lost.
    let known: Vec<_> = engine.0.all().iter().map(|it| it.view()).collect();
    let list = settled_list(&supervisor).await?;
    let mut held: BTreeMap<&str, &ContainerState> = list
        .iter()
        .map(|state| (state.id.as_str(), state))
        .collect();
    let mut running = Vec::new();
    let mut work = Vec::new();
    for view in known {
        let held = held.remove(view.record.id.as_str());
        if let Some(state) = held.filter(|state| state.status == Status::Running) {
            running.push((state.clone(), stop_rule(&view.record)));
        }
        work.push(adopt_one(engine, view, held));
    }
    // Together: each end waits for the disk.
    futures_util::future::join_all(work).await;
    // What belongs to a container that is new, or is there but cannot be read, is left alone.
    held.retain(|id, _| !engine.0.unreadable.contains(*id) && engine.0.get(id).is_none());
    for (id, state) in held {
        tracing::warn!(
            container = id,
            "the supervisor holds a container without a record: it is ended"
        );
        match state.status {
            Status::Exited(_) => supervisor.acknowledge(id, state.run).await?,
            // Its end is reported, and acknowledged then.
            Status::Running | Status::Starting => supervisor.kill_all(id).await?,
        }
    }
    engine.adopt_execs().await?;
    supervisor.watch_over(running).await
}

async fn adopt_one(engine: &Engine, known: ContainerView, held: Option<&ContainerState>) {
    let Some(container) = engine.0.get(&known.record.id) else {
        return;
    };
    let _busy = container.busy.lock().await;
    match held {
        Some(held) if held.status == Status::Starting => {
            tokio::spawn(adopt_late(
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

/// Takes up a start that outlasts [`STARTING_PATIENCE`]: its answer goes to a daemon that is gone.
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

/// The supervisor's list, once starts that an earlier daemon asked for are over.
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

/// Brings a container to the state in which the supervisor has it. The caller holds `busy`.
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
                // An earlier daemon's, which may have written to its files until now.
                self.leave_networks(&id).await;
                self.0.trash.notify_one();
            }
            return self.acknowledge(&id, exit.run).await;
        };
        let _busy = container.busy.lock().await;
        self.exited(&container, exit).await;
    }

    async fn reconnect(&self, config: &SupervisorConfig) -> mpsc::UnboundedReceiver<Event> {
        let mut pause = RECONNECT_MIN;
        loop {
            match Supervisor::connect_or_start(config).await {
                Ok((supervisor, reports)) => {
                    // Before it runs anything.
                    if let Err(error) = self.answer(&supervisor).await {
                        tracing::error!(%error, "the new supervisor does not show that it is there");
                    }
                    if let Err(error) = self.hand_over_listeners(&supervisor).await {
                        tracing::error!(%error, "the new supervisor does not keep the API's sockets");
                    }
                    *self
                        .0
                        .supervisor
                        .write()
                        .unwrap_or_else(PoisonError::into_inner) = supervisor;
                    match adopt(self).await {
                        Ok(()) => return reports,
                        Err(error) => tracing::error!(%error, "the new supervisor is lost, too"),
                    }
                }
                Err(error) => tracing::error!(%error, "no supervisor of containers"),
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RECONNECT_MAX);
        }
    }

    /// The socket on which an earlier daemon had the supervisor answer.
    pub async fn presence(&self) -> Option<TcpListener> {
        let kept = self.0.supervisor().kept().await.ok()?;
        let ours = kept.into_iter().find(|(name, _)| name == PRESENCE);
        ours.map(|(_, socket)| socket.into())
    }

    /// From now on whoever connects there sees that a supervisor lives, also when this daemon is gone: the connection is
    /// taken, and closed. Without one nothing runs.
    ///
    /// # Errors
    /// When the supervisor is lost, or takes no socket.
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
        let held = self.0.presence.lock();
        held.unwrap_or_else(PoisonError::into_inner)
    }

    /// How long containers of services run on without a daemon. Who replaces them then expects them to have Docker's
    /// grace; where this host gives more, that is added here.
    pub fn absence_limit(&self) -> Duration {
        let grace = self.defaults().stop_timeout;
        let more = grace.map_or(Duration::ZERO, |grace| {
            grace.saturating_sub(DEFAULT_STOP_TIMEOUT)
        });
        self.0.config.absence_limit + more
    }

    /// This daemon ends, and containers run on. Those of services are stopped unless a daemon is back within
    /// [`Engine::absence_limit`] from now.
    pub async fn leave(&self) {
        self.0.closing.store(true, Ordering::Release);
        if let Err(error) = self.0.supervisor().leave().await {
            // It sees the end of the connection, too.
            tracing::debug!(%error, "the supervisor does not hear that this daemon ends");
        }
    }

    /// The host shuts down: stops all containers at once, each with its stop signal and grace, and returns when they
    /// have ended and that is written down.
    pub async fn stop_with_host(&self) {
        self.0.closing.store(true, Ordering::Release);
        let all = self.0.all().into_iter();
        let running = all.filter(|c| c.phase() == Phase::Running);
        let graces = running.map(|c| stop_rule(&c.record()).grace_ms);
        let grace = Duration::from_millis(graces.max().unwrap_or(0));
        if let Err(error) = self.0.supervisor().stop_all().await {
            tracing::error!(%error, "the supervisor cannot be asked to stop containers");
            return;
        }
        // What has ended is acknowledged, and forgotten there, once it is written down.
        let ended = async {
            while self
                .0
                .supervisor()
                .list()
                .await
                .is_ok_and(|held| !held.is_empty())
            {
                tokio::time::sleep(END_POLL).await;
            }
        };
        if tokio::time::timeout(grace + KILL_TIMEOUT, ended)
            .await
            .is_err()
        {
            tracing::error!("some containers do not end, and go with the host");
        }
    }

    /// Ends the supervisor, for a daemon that stops for good.
    ///
    /// # Errors
    /// When containers run, or it is lost already.
    pub async fn shutdown_supervisor(&self) -> Result<(), sandbox::ClientError> {
        self.0.supervisor().shutdown().await
    }
}
