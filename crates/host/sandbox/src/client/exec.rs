//! Exec processes that run only as long as the caller waits for them, such as health checks.

use std::sync::Once;

use tokio::sync::oneshot;

use super::error::{exec_error, unexpected};
use super::link::{Link, lock};
use super::{ClientError, ExecError, Supervisor};
use crate::ending::Ending;
use crate::protocol::{REAPER_LEVEL, Reply, Request};
use crate::spec::ExecSpec;
use crate::state::ExecResult;
use crate::sys;

/// A process executed in a container. Dropping the handle kills the process if it is still running.
#[derive(Debug)]
pub struct ExecHandle {
    /// The process ID, in the supervisor's PID namespace.
    pub pid: i32,
    link: Link,
    end: End,
}

/// Receives the process's result, and unregisters itself when dropped.
#[derive(Debug)]
struct End {
    seq: u64,
    link: Link,
    receiver: oneshot::Receiver<ExecResult>,
    result: Option<ExecResult>,
    /// Present if the supervisor would kill the whole process group at once.
    own_kill: Option<OwnKill>,
}

/// A process that this client kills by itself.
#[derive(Debug)]
struct OwnKill {
    pid: i32,
    start_time: u64,
    begun: Once,
}

impl OwnKill {
    /// Kills it in a thread, which outlives the handle. Returns false if the supervisor has to do it.
    fn begin(&self) -> bool {
        let (pid, start_time, mut has_begun) = (self.pid, self.start_time, true);
        let kill = move || {
            let mut ending = Ending::of(pid);
            while sys::start_time(pid) == Some(start_time)
                && let Some(pause) = ending.step()
            {
                std::thread::sleep(pause);
            }
        };
        let thread = std::thread::Builder::new();
        self.begun
            .call_once(|| has_begun = thread.spawn(kill).is_ok());
        has_begun
    }
}

impl Drop for End {
    fn drop(&mut self) {
        if let Some(execs) = lock(&self.link.execs).as_mut()
            && execs.remove(&self.seq).is_some()
            && !self.own_kill.as_ref().is_some_and(OwnKill::begin)
        {
            // The caller no longer waits for the process.
            self.link
                .send_and_forget(Request::KillExec { exec: self.seq });
        }
    }
}

impl ExecHandle {
    /// Waits for the process to exit. Cancel safe, and may be called again after the exit.
    pub async fn wait(&mut self) -> Result<ExecResult, ExecError> {
        if let Some(result) = &self.end.result {
            return Ok(result.clone());
        }
        let result = (&mut self.end.receiver).await;
        let result = result.map_err(|_| ExecError::Client(ClientError::Lost))?;
        self.end.result = Some(result.clone());
        Ok(result)
    }

    /// Begins to kill the process and its descendants. [`ExecHandle::wait`] then returns the output so far. Succeeds if
    /// the process has already exited.
    pub async fn kill(&self) -> Result<(), ClientError> {
        if self.end.own_kill.as_ref().is_some_and(OwnKill::begin) {
            return Ok(());
        }
        let exec = self.end.seq;
        self.link.done(Request::KillExec { exec }).await
    }
}

impl Supervisor {
    /// Runs a command in a container until it exits, see [`Supervisor::start_exec`]. Cancelling the future kills it.
    pub async fn exec(&self, container_id: &str, spec: ExecSpec) -> Result<ExecResult, ExecError> {
        self.start_exec(container_id, spec).await?.wait().await
    }

    /// Runs a command in a running container, with the container's namespaces, cgroup, capabilities and seccomp filter.
    /// Returns once it has been executed; cancelling before that kills it. It is also killed when the container exits
    /// or this connection closes. Fails under a seccomp profile that forbids `clone`.
    pub async fn start_exec(
        &self,
        container_id: &str,
        spec: ExecSpec,
    ) -> Result<ExecHandle, ExecError> {
        self.link_of(container_id)
            .start_exec(container_id, spec)
            .await
    }
}

impl Link {
    pub(super) async fn start_exec(
        &self,
        container_id: &str,
        spec: ExecSpec,
    ) -> Result<ExecHandle, ExecError> {
        let seq = self.next_seq();
        let (sender, receiver) = oneshot::channel();
        lock(&self.execs)
            .as_mut()
            .ok_or(ExecError::Client(ClientError::Lost))?
            .insert(seq, sender);
        let mut end = End {
            seq,
            link: self.clone(),
            receiver,
            result: None,
            own_kill: None,
        };
        let request = Request::Exec {
            id: container_id.to_owned(),
            exec: Box::new(spec),
            session: None,
        };
        let reply = self.request_as(seq, request, None).await;
        let reply = reply.map_err(ExecError::Client)?;
        if !matches!(reply, Ok(Reply::ExecStarted { .. })) {
            // There is nothing to kill.
            if let Some(execs) = lock(&self.execs).as_mut() {
                execs.remove(&seq);
            }
        }
        if let Ok(Reply::ExecStarted { pid }) = reply
            && self.hello.level < REAPER_LEVEL
        {
            end.own_kill = sys::start_time(pid).map(|start_time| OwnKill {
                pid,
                start_time,
                begun: Once::new(),
            });
        }
        match reply {
            Ok(Reply::ExecStarted { pid }) => Ok(ExecHandle {
                pid,
                link: self.clone(),
                end,
            }),
            Err(refusal) => Err(exec_error(refusal)),
            other => Err(ExecError::Client(unexpected(other))),
        }
    }
}
