//! Who is at the other end of a connection, and what he may ask.

use crate::ApiError;
use crate::router::Call;
use http::{Method, StatusCode};

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// Who was let in at a socket of this host: he may do everything.
    Client,
    /// A manager, through a tunnel. It decides what tasks run, and may look into them; the rest of the host is not its.
    Manager {
        /// This host lets services have privileges.
        allows_privileged: bool,
    },
}

impl Peer {
    /// Refuses what this peer may not ask.
    pub(crate) fn admit(self, call: &Call, method: &Method, path: &[&str]) -> Result<(), ApiError> {
        if self == Peer::Client {
            return Ok(());
        }
        let id = match (method.as_str(), path) {
            ("GET" | "HEAD", ["_ping"]) => return Ok(()),
            ("GET", ["containers", id, "json" | "stats" | "top"])
            | ("GET" | "HEAD" | "PUT", ["containers", id, "archive"])
            | ("POST", ["containers", id, "attach" | "exec" | "resize" | "wait"]) => {
                (*id).to_owned()
            }
            ("GET", ["exec", id, "json"]) | ("POST", ["exec", id, "start" | "resize"]) => {
                let exec = call.engine()?.inspect_exec(id)?;
                // A client of this host may have made it, and the task's `ExecIDs` name it.
                if exec.config.privileged {
                    self.admit_privileges()?;
                }
                exec.container
            }
            _ => {
                return Err(forbidden(
                    "a manager may only inspect, exec, attach, copy, and ask for stats and top of tasks: use the node's own socket for the rest",
                ));
            }
        };
        // By the whole id: a name may be another container's by the time that the handler looks.
        let found = call.engine()?.inspect(&id);
        match found {
            Ok(container) if container.record.id == id && container.record.config.managed => Ok(()),
            _ => Err(ApiError::not_found(format!(
                "no task of this node has a container with the id {id}"
            ))),
        }
    }

    /// Refuses a peer that may have no privileged exec.
    pub(crate) fn admit_privileges(self) -> Result<(), ApiError> {
        match self {
            Peer::Manager {
                allows_privileged: false,
            } => Err(forbidden(
                "this node gives a manager no privileges: its daemon needs --allow-privileged-services",
            )),
            _ => Ok(()),
        }
    }
}

fn forbidden(text: &str) -> ApiError {
    ApiError::new(StatusCode::FORBIDDEN, text)
}
