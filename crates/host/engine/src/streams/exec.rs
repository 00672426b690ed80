//! Execs: additional processes in a running container.

use super::execs::{Exec, ExecConfig, ExecPhase, ExecView};
use super::relay::{Hangup, LiveProcess, Relay, Stdin};
use super::{StreamError, TerminalSize, Wanted};
use crate::container::{Container, run_to_completion};
use crate::engine::Engine;
use crate::events::ContainerAction;
use crate::record::{EXIT_UNKNOWN, Phase};
use futures_util::future::BoxFuture;
use notation::keys::DetachKeys;
use sandbox::streams::{Process, Session};
use sandbox::{ClientError, ExecError, ExecSpec};
use std::sync::Arc;
use std::time::Duration;

/// How long a resize waits for the start, which clients request concurrently. The value is Docker's.
const START_PATIENCE: Duration = Duration::from_secs(10);
/// Maximum bytes of the user and of the detach keys, which the supervisor stores. Real values are far shorter.
const MAX_WORD: usize = 256;
/// Exit code of a command that was not found.
const NOT_FOUND: i32 = 127;
/// Exit code of a command that could not be executed for any other reason.
const NOT_EXECUTED: i32 = 126;

impl Engine {
    /// Creates an exec without starting it, and returns its ID.
    ///
    /// # Errors
    /// When the container is not running, or the request is invalid.
    pub fn create_exec(
        &self,
        reference: &str,
        mut config: ExecConfig,
    ) -> Result<String, StreamError> {
        check(&config).map_err(StreamError::Invalid)?;
        let container = self.enterable(reference)?;
        let process = &container.record().process;
        if config.user.is_empty() {
            config.user.clone_from(&process.user);
        }
        let mut env = process.env.iter().chain(&config.env);
        if config.tty && !env.any(|entry| entry.starts_with("TERM=")) {
            config.env.push("TERM=xterm".into());
        }
        let id = crate::create::new_id().map_err(|error| StreamError::Failed(error.to_string()))?;
        let created = ContainerAction::ExecCreate {
            id: id.clone(),
            command: config.args.join(" "),
        };
        self.0
            .execs
            .add(id.clone(), &container, config, ExecPhase::Created);
        self.0.emit(&container, created);
        Ok(id)
    }

    /// Returns an exec's current state.
    ///
    /// # Errors
    /// When there is no such exec.
    pub fn inspect_exec(&self, id: &str) -> Result<ExecView, StreamError> {
        let exec = self.0.execs.get(id)?;
        let phase = *exec.phase.borrow();
        Ok(ExecView {
            container: exec.container.clone(),
            config: exec.config.clone(),
            phase,
        })
    }

    /// The execs of the container with this id that run or may still be started.
    pub fn exec_ids(&self, container: &str) -> Vec<String> {
        self.0.execs.open_in(container)
    }

    /// Starts an exec and returns once its command has been executed. Reattaches to a running exec whose client is gone
    /// (it detached, or the daemon restarted). With `detach` there is nothing to relay.
    ///
    /// # Errors
    /// When the container is not running, the exec was already started, or its command cannot be executed.
    pub fn start_exec<'a>(
        &'a self,
        id: &'a str,
        detach: bool,
        size: Option<TerminalSize>,
    ) -> BoxFuture<'a, Result<Relay, StreamError>> {
        Box::pin(async move {
            let exec = self.0.execs.get(id)?;
            let container = self.enterable(&exec.container)?;
            let attaches = !detach && exec.config.wanted != Wanted::default();
            let lease = Arc::clone(&exec.lease).try_lock_owned().ok();
            let phase = *exec.phase.borrow();
            let started = |how| Err(StreamError::Started(format!("exec command {id} {how}")));
            match phase {
                ExecPhase::Created if lease.is_some() => {}
                ExecPhase::Running { .. } if lease.is_some() && attaches => {}
                ExecPhase::Ended { .. } => return started("has already run"),
                _ => return started("is already running"),
            }
            let mut relay = Relay::default();
            if attaches {
                let live = self.attach_to_exec(&exec).await?;
                relay.live = Some(LiveProcess { lease, ..live });
            }
            if phase == ExecPhase::Created {
                exec.phase.send_replace(ExecPhase::Starting);
                let spec = spec(&exec.config, attaches, size);
                let engine = self.clone();
                run_to_completion(async move { engine.launch_exec(&container, exec, spec).await })
                    .await?;
            } else if let Some(size) = size {
                self.resize_exec(id, size).await?;
            }
            Ok(relay)
        })
    }

    /// Lets the exec get SIGHUP when its relay ends, like a login shell whose connection is lost.
    pub fn hang_up_with(&self, id: &str, relay: &mut Relay) {
        let exec = self.0.execs.get(id).ok().filter(|_| relay.live.is_some());
        relay.hangup = exec.map(|it| Hangup(it.phase.subscribe()));
    }

    /// Resizes an exec's terminal. Succeeds if it has none, or no longer has one.
    ///
    /// # Errors
    /// When there is no such exec, or it is not started soon.
    pub fn resize_exec<'a>(
        &'a self,
        id: &'a str,
        size: TerminalSize,
    ) -> BoxFuture<'a, Result<(), StreamError>> {
        Box::pin(async move {
            let exec = self.0.execs.get(id)?;
            let mut phases = exec.phase.subscribe();
            let started =
                phases.wait_for(|phase| !matches!(phase, ExecPhase::Created | ExecPhase::Starting));
            if tokio::time::timeout(START_PATIENCE, started).await.is_err() {
                return Err(StreamError::Conflict(format!(
                    "exec command {id} is not started"
                )));
            }
            let process = Process::Session(id.into());
            match self
                .0
                .supervisor()
                .resize(&exec.container, process, size)
                .await
            {
                Ok(()) | Err(ClientError::Conflict(_) | ClientError::NotRunning(_)) => Ok(()),
                Err(error) => Err(error.into()),
            }
        })
    }

    /// Adopts the execs that earlier daemons started. Their containers must be adopted first.
    pub(crate) async fn adopt_execs(&self) -> Result<(), ClientError> {
        for held in self.0.supervisor().sessions().await? {
            let (Session { id, note }, pid) = (held.session, held.pid);
            let container = self.0.get(&held.container);
            let Some(container) = container.filter(|_| self.0.execs.get(&id).is_err()) else {
                continue;
            };
            let config = serde_json::from_str(&note).unwrap_or_default();
            let phase = match held.exit_code {
                Some(exit_code) => ExecPhase::Ended { pid, exit_code },
                None => ExecPhase::Running { pid },
            };
            let exec = self.0.execs.add(id, &container, config, phase);
            if !phase.has_ended() {
                self.await_exec(exec, pid);
            }
        }
        Ok(())
    }

    fn enterable(&self, reference: &str) -> Result<Arc<Container>, StreamError> {
        let container = self.0.find(reference)?;
        let state = container.view().state;
        let why = match state.phase {
            _ if state.restarting => "is restarting, wait until the container is running",
            _ if state.lacks_lease => &format!("is paused, because {}", state.reason()),
            _ if state.paused => "is paused, unpause the container before exec",
            Phase::Running => return Ok(container),
            _ => return Err(StreamError::not_running(&container.id)),
        };
        Err(StreamError::Conflict(format!(
            "Container {reference} {why}"
        )))
    }

    async fn attach_to_exec(&self, exec: &Exec) -> Result<LiveProcess, StreamError> {
        let (config, id) = (&exec.config, exec.id.clone());
        let keys = DetachKeys::parse(&config.detach_keys).map_err(StreamError::Invalid)?;
        let stdin = match config.wanted.stdin {
            false => Stdin::Ignored,
            true if config.tty => Stdin::Terminal(keys),
            true => Stdin::Once,
        };
        let (supervisor, process) = (self.0.supervisor(), Process::Session(id.clone()));
        let mut phases = exec.phase.subscribe();
        Ok(LiveProcess {
            attachment: supervisor
                .attach(&exec.container, process, config.wanted)
                .await?,
            stdin,
            over: Box::pin(async move { drop(phases.wait_for(ExecPhase::has_ended).await) }),
            detached: self.emit_later(&exec.container, ContainerAction::ExecDetach { id }),
            lease: None,
        })
    }

    async fn launch_exec(
        &self,
        container: &Container,
        exec: Arc<Exec>,
        spec: ExecSpec,
    ) -> Result<(), StreamError> {
        let (id, command) = (exec.id.clone(), spec.args.join(" "));
        let session = Session {
            id: id.clone(),
            note: exec.config.note(),
        };
        self.0
            .emit(container, ContainerAction::ExecStart { id, command });
        let error = match self
            .0
            .supervisor()
            .start_session(&container.id, spec, session)
            .await
        {
            Ok(pid) => {
                exec.phase.send_replace(ExecPhase::Running { pid });
                self.await_exec(exec, pid);
                return Ok(());
            }
            Err(error) => error,
        };
        let exit_code = match error {
            ExecError::Failed {
                exit_code: NOT_FOUND,
                ..
            } => NOT_FOUND,
            _ => NOT_EXECUTED,
        };
        self.exec_ended(&exec, 0, exit_code);
        Err(StreamError::NotExecuted(error.to_string()))
    }

    fn await_exec(&self, exec: Arc<Exec>, pid: i32) {
        let (engine, supervisor) = (Arc::downgrade(&self.0), self.0.supervisor());
        isolation::plain::spawn(async move {
            let ended = supervisor.await_session(&exec.container, &exec.id).await;
            if let Some(inner) = engine.upgrade() {
                Engine(inner).exec_ended(&exec, pid, ended.unwrap_or(EXIT_UNKNOWN));
            }
        });
    }

    fn exec_ended(&self, exec: &Exec, pid: i32, exit_code: i32) {
        // Emit under the lock, so that an observer of either the event or the exit also finds the other.
        let container = self.0.get(&exec.container);
        exec.phase.send_modify(|phase| {
            *phase = ExecPhase::Ended { pid, exit_code };
            if let Some(container) = container {
                let id = exec.id.clone();
                self.0
                    .emit(&container, ContainerAction::ExecDie { id, exit_code });
            }
        });
    }
}

fn check(config: &ExecConfig) -> Result<(), String> {
    if config.args.is_empty() {
        return Err("No exec command specified".into());
    }
    if config.user.len().max(config.detach_keys.len()) > MAX_WORD {
        return Err(format!(
            "user and detach keys must be at most {MAX_WORD} bytes"
        ));
    }
    DetachKeys::parse(&config.detach_keys)?;
    spec(config, false, None).check()
}

fn spec(config: &ExecConfig, attached: bool, size: Option<TerminalSize>) -> ExecSpec {
    ExecSpec {
        args: config.args.clone(),
        env: config.env.clone(),
        cwd: config.working_dir.clone(),
        user: config.user.clone(),
        tty: config.tty,
        terminal_size: size.unwrap_or(config.size),
        open_stdin: config.wanted.stdin && attached,
        privileged: config.privileged,
        max_output: 0,
    }
}
