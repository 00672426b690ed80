//! Programs that run in containers beside the container's own, as long as their asker waits: health checks.

use tokio::sync::oneshot;

use super::error::{exec_error, unexpected};
use super::link::{Link, lock};
use super::{ClientError, ExecError, Supervisor};
use crate::protocol::{FEATURE_LEVEL, Reply, Request};
use crate::spec::ExecSpec;
use crate::state::ExecResult;

/// Why something is not asked of an older supervisor, which would ignore what it does not know.
const TOO_OLD: &str = "this container was started by an earlier version of Starling, whose supervisor cannot run programs in it: start \
     it anew (a service's with service update --force)";

/// A program that was executed in a container. Dropping it before its end kills the program.
#[derive(Debug)]
pub struct ExecHandle {
    /// Process id, in the supervisor's PID namespace.
    pub pid: i32,
    link: Link,
    end: End,
}

/// Where its end comes to; forgets itself.
#[derive(Debug)]
struct End {
    seq: u64,
    link: Link,
    receiver: oneshot::Receiver<ExecResult>,
    result: Option<ExecResult>,
}

impl Drop for End {
    fn drop(&mut self) {
        if let Some(execs) = lock(&self.link.execs).as_mut()
            && execs.remove(&self.seq).is_some()
        {
            // Nobody waits for it any more.
            self.link.send_soon(Request::KillExec { exec: self.seq });
        }
    }
}

impl ExecHandle {
    /// Waits for its end. May be given up (a time-out) and called again, also after the end.
    pub async fn wait(&mut self) -> Result<ExecResult, ExecError> {
        if let Some(result) = &self.end.result {
            return Ok(result.clone());
        }
        let result = (&mut self.end.receiver).await;
        let result = result.map_err(|_| ExecError::Client(ClientError::Lost))?;
        self.end.result = Some(result.clone());
        Ok(result)
    }

    /// Kills it, with its process group; [`ExecHandle::wait`] then yields exit code 137 and what it
    /// wrote. A program that ended already is no error.
    pub async fn kill(&self) -> Result<(), ClientError> {
        let exec = self.end.seq;
        self.link.done(Request::KillExec { exec }).await
    }
}

impl Supervisor {
    /// Runs a program in a container to its end, see [`Supervisor::start_exec`]. Giving up (a
    /// time-out) kills it.
    pub async fn exec(&self, container_id: &str, spec: ExecSpec) -> Result<ExecResult, ExecError> {
        self.start_exec(container_id, spec).await?.wait().await
    }

    /// Runs a program in a container that runs, with the namespaces, cgroup, capabilities and filter
    /// of the container. Returns when it has been executed; giving up before that kills it. The
    /// container's end ends it, and so does the end of this connection. A seccomp profile that forbids
    /// `clone` forbids this, too.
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
        if self.hello.level < FEATURE_LEVEL {
            return Err(ExecError::InvalidSpec(TOO_OLD.into()));
        }
        let seq = self.next_seq();
        let (sender, receiver) = oneshot::channel();
        lock(&self.execs)
            .as_mut()
            .ok_or(ExecError::Client(ClientError::Lost))?
            .insert(seq, sender);
        let end = End {
            seq,
            link: self.clone(),
            receiver,
            result: None,
        };
        let request = Request::Exec {
            id: container_id.to_owned(),
            exec: Box::new(spec),
            session: None,
        };
        let reply = self.request_as(seq, request).await;
        let reply = reply.map_err(ExecError::Client)?;
        if !matches!(reply, Ok(Reply::ExecStarted { .. })) {
            // There is nothing to kill.
            if let Some(execs) = lock(&self.execs).as_mut() {
                execs.remove(&seq);
            }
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
