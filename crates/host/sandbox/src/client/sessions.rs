//! Exec sessions (`docker exec`), which outlive the daemon.

use super::Supervisor;
use super::error::{ClientError, ExecError, exec_error, unexpected};
use crate::protocol::{Reply, Request};
use crate::spec::ExecSpec;
use crate::streams::{Session, SessionState};

impl Supervisor {
    /// Like [`Supervisor::start_exec`], but the process is killed only when the container exits, and clients attach to
    /// its streams. Returns its process ID.
    pub async fn start_session(
        &self,
        container: &str,
        spec: ExecSpec,
        session: Session,
    ) -> Result<i32, ExecError> {
        let link = self.link_of(container);
        let request = Request::Exec {
            id: container.into(),
            exec: Box::new(spec),
            session: Some(session),
        };
        match link.request(request).await.map_err(ExecError::Client)? {
            Ok(Reply::ExecStarted { pid }) => Ok(pid),
            Err(refusal) => Err(exec_error(refusal)),
            other => Err(ExecError::Client(unexpected(other))),
        }
    }

    /// Waits for a started session to exit and returns its exit code.
    pub async fn await_session(&self, container: &str, id: &str) -> Result<i32, ClientError> {
        let request = Request::AwaitSession { id: id.into() };
        match self.link_of(container).request(request).await? {
            Ok(Reply::SessionEnded { exit_code }) => Ok(exit_code),
            other => Err(unexpected(other)),
        }
    }

    /// Lists the running sessions and the most recently exited ones.
    pub async fn sessions(&self) -> Result<Vec<SessionState>, ClientError> {
        let mut all = Vec::new();
        for link in Vec::from_iter(self.links()) {
            match link.request(Request::Sessions).await? {
                Ok(Reply::Sessions(list)) => all.extend(list),
                other => return Err(unexpected(other)),
            }
        }
        Ok(all)
    }
}
