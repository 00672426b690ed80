//! The peer of a connection, and the requests that it may make.

use crate::ApiError;
use crate::router::Call;
use http::{Method, StatusCode};

/// The remote end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// A client that was admitted at one of this host's sockets. It may do everything.
    Client,
    /// A manager, through a tunnel. It decides which tasks run and may access them, but not the rest of the host.
    Manager {
        /// Whether this host allows privileged services.
        allows_privileged: bool,
    },
}

impl Peer {
    /// Refuses requests that this peer may not make.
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
                // A local client may have created the exec, and the task's `ExecIDs` reveal its ID.
                if exec.config.privileged {
                    self.admit_privileges()?;
                }
                exec.container
            }
            _ => {
                return Err(forbidden(
                    "a manager may only inspect, exec, attach, copy, and request stats and top of tasks: use the node's own socket for anything else",
                ));
            }
        };
        // Require the full ID: a name may belong to another container by the time the handler resolves it.
        let found = call.engine()?.inspect(&id);
        match found {
            Ok(container) if container.record.id == id && container.record.config.managed => Ok(()),
            _ => Err(ApiError::not_found(format!(
                "no task of this node has a container with the id {id}"
            ))),
        }
    }

    /// Refuses a peer that may not run a privileged exec.
    pub(crate) fn admit_privileges(self) -> Result<(), ApiError> {
        match self {
            Peer::Manager {
                allows_privileged: false,
            } => Err(forbidden(
                "this node does not allow privileged access by a manager: its daemon needs --allow-privileged-services",
            )),
            _ => Ok(()),
        }
    }
}

fn forbidden(text: &str) -> ApiError {
    ApiError::new(StatusCode::FORBIDDEN, text)
}
