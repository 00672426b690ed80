//! Attaches to a container's main process.

use super::relay::{LiveProcess, Relay, Stdin};
use super::{StreamError, TerminalSize, Wanted};
use crate::container::Container;
use crate::engine::Engine;
use crate::events::ContainerAction;
use crate::record::{ContainerView, Phase, State};
use futures_util::future::BoxFuture;
use model::Timestamp;
use model::logs::LogOptions;
use notation::keys::DetachKeys;
use sandbox::streams::Process;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// A client that asks for the log and the stream this soon after an exit may mean that run, which it has just started.
const LATE_ATTACH: Duration = Duration::from_secs(10);
/// Its stream ends after the log, unless the container is started again within this time.
const NEXT_START: Duration = Duration::from_secs(2);

/// Options for attaching to a container.
#[derive(Clone, Debug, Default)]
pub struct AttachOptions {
    /// The streams to attach.
    pub wanted: Wanted,
    /// Replay the log first.
    pub logs: bool,
    /// Stream new output until the current run exits, or the next one if the container is not running.
    pub stream: bool,
    /// Such as `ctrl-a,d`; empty for the default.
    pub detach_keys: String,
}

impl Engine {
    /// Attaches to a container. If it is started after this returns, no output is missed.
    ///
    /// # Errors
    /// When the container is paused or restarting, or the detach keys are invalid.
    pub fn attach<'a>(
        &'a self,
        reference: &'a str,
        options: &'a AttachOptions,
    ) -> BoxFuture<'a, Result<Relay, StreamError>> {
        Box::pin(async move {
            let keys = DetachKeys::parse(&options.detach_keys).map_err(StreamError::Invalid)?;
            let view = self.inspect_recent(reference)?;
            let (id, container) = (view.record.id.clone(), self.0.get(&view.record.id));
            if view.state.paused {
                let text =
                    format!("container {reference} is paused, unpause the container before attach");
                return Err(StreamError::Conflict(text));
            }
            if view.state.restarting {
                let text = format!(
                    "container {reference} is restarting, wait until the container is running"
                );
                return Err(StreamError::Conflict(text));
            }
            let mut relay = Relay::default();
            if let Some(container) = container.as_ref().filter(|_| options.stream) {
                relay.live = Some(self.attach_to_run(container, view, options, keys).await?);
            }
            if options.logs {
                let since = relay.live.as_ref().map(|live| live.attachment.since);
                let lines = LogOptions {
                    stdout: options.wanted.stdout,
                    stderr: options.wanted.stderr,
                    until: since.map(|at| Timestamp(at as i64)),
                    ..LogOptions::default()
                };
                relay.earlier = Some(self.log_batches(&id, &lines)?);
            }
            if let Some(container) = container {
                self.0.emit(&container, ContainerAction::Attach);
            }
            Ok(relay)
        })
    }

    async fn attach_to_run(
        &self,
        container: &Arc<Container>,
        ContainerView { record, state }: ContainerView,
        options: &AttachOptions,
        keys: DetachKeys,
    ) -> Result<LiveProcess, StreamError> {
        let mut wanted = options.wanted;
        wanted.stdin &= record.config.open_stdin;
        let stdin = match wanted.stdin {
            false => Stdin::Ignored,
            true if record.config.tty => Stdin::Terminal(keys),
            true if record.config.stdin_once => Stdin::Once,
            true => Stdin::Shared,
        };
        let run = state.run + u64::from(state.phase != Phase::Running);
        let is_over = move |now: &State| {
            let never = now.phase == Phase::Removed || now.failed_starts > state.failed_starts;
            !now.is_in(run) && (now.run >= run || never)
        };
        let mut states = container.state.subscribe();
        let since_exit =
            Duration::from_nanos(crate::clock::now().saturating_sub(state.finished_at));
        let may_be_late = options.logs && state.phase == Phase::Exited && since_exit < LATE_ATTACH;
        let mut starts = container.is_starting.subscribe();
        let over = async move {
            if may_be_late {
                let start = async { starts.wait_for(|it| *it).await.is_ok() };
                let _ = timeout(NEXT_START, start).await;
                if !*starts.borrow() && states.borrow().run < run {
                    return;
                }
            }
            drop(states.wait_for(is_over).await);
        };
        let supervisor = self.0.supervisor();
        Ok(LiveProcess {
            attachment: supervisor
                .attach(&container.id, Process::Run(run), wanted)
                .await?,
            stdin,
            over: Box::pin(over),
            detached: self.emit_later(&container.id, ContainerAction::Detach),
            lease: None,
        })
    }

    /// Returns a callback that emits the event. It keeps neither the engine nor the container alive.
    pub(super) fn emit_later(
        &self,
        container: &str,
        action: ContainerAction,
    ) -> Box<dyn FnOnce() + Send> {
        let (engine, id) = (Arc::downgrade(&self.0), container.to_owned());
        Box::new(move || {
            if let Some(engine) = engine.upgrade()
                && let Some(container) = engine.get(&id)
            {
                engine.emit(&container, action);
            }
        })
    }

    /// Resizes a container's terminal. Succeeds if it has none.
    ///
    /// # Errors
    /// When it does not run.
    pub fn resize<'a>(
        &'a self,
        reference: &'a str,
        size: TerminalSize,
    ) -> BoxFuture<'a, Result<(), StreamError>> {
        Box::pin(async move {
            self.finish_starting(reference).await;
            let ContainerView { record, state } = self.inspect_recent(reference)?;
            if state.phase != Phase::Running {
                return Err(StreamError::not_running(&record.id));
            }
            let container = self.0.find(&record.id)?;
            self.0
                .supervisor()
                .resize(&container.id, Process::Run(state.run), size)
                .await?;
            let TerminalSize { height, width } = size;
            self.0
                .emit(&container, ContainerAction::Resize { height, width });
            Ok(())
        })
    }
}
