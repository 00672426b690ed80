//! The peer of a connection, and the requests that it may make.

use crate::login::Login;
use crate::router::route::{Access, Resource, Route};
use crate::router::{Call, is_for_managers, roles};
use crate::{Api, ApiError};
use http::StatusCode;
use model::actor::{Actor, Grant, UserRole};
use std::sync::Arc;

/// The remote end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// A client that was admitted at one of this host's sockets. It may do everything.
    Client,
    /// A user, at a manager's API port. It has the rights of its role.
    User,
    /// A task, through the socket that its service asked for. It has the rights of the monitor role.
    Monitor,
    /// A manager, through a tunnel. It decides which tasks run and may access them, but not the rest of the host.
    Manager {
        /// Whether this host allows privileged services.
        allows_privileged: bool,
    },
}

/// The caller of a request.
pub(crate) async fn identify(
    api: &Api,
    peer: Peer,
    login: Option<&Login>,
) -> Result<Arc<Actor>, ApiError> {
    match (peer, login) {
        (Peer::Client | Peer::Manager { .. }, _) => Ok(Arc::clone(&api.actor)),
        (Peer::User, Some(login)) => login.actor(api).await.map(Arc::new),
        (Peer::User, None) => Err(forbidden("the connection has no certificate")),
        (Peer::Monitor, _) => Ok(Arc::new(Actor::new(
            "this socket",
            Grant::of(UserRole::Monitor),
        ))),
    }
}

/// Refuses a request that the caller may not make. Every request passes through here before it is
/// handled, forwarded or upgraded. `id` is the route's path parameter.
pub(crate) fn admit(call: &Call, route: &Route, id: &str) -> Result<(), ApiError> {
    let caller = call.peer;
    tracing::trace!(?caller, route = route.name, action = ?route.action, "admitting a request");
    if !matches!(caller, Peer::Manager { .. }) {
        if is_for_managers(route, call.method.as_str(), &call.uri) {
            return Err(forbidden(
                "only a manager may name a repository and its key: use /volume-backups",
            ));
        }
        return roles::admit(&call.api.actor, route, call.method.as_str(), &call.uri);
    }
    let id = match (route.access, route.resource) {
        // A manager can mount any volume in a task, so an archive or a removal gives it no further access.
        (Access::Tunnel, Resource::System | Resource::Volume) => return Ok(()),
        // Their handlers find only the containers of one-off tasks.
        (Access::Tunnel, Resource::Task) => return Ok(()),
        (Access::Manager, _) => return Ok(()),
        (Access::Tunnel, Resource::Container) => id.to_owned(),
        (Access::Tunnel, Resource::Exec) => {
            let exec = call.engine()?.inspect_exec(id)?;
            // A local client may have created the exec, and the task's `ExecIDs` reveal its ID.
            if exec.config.privileged {
                caller.admit_privileges()?;
            }
            exec.container
        }
        _ => {
            return Err(forbidden(
                "a manager may only inspect, exec, attach, copy, and request stats, top and changes of tasks, export and import volumes, read their backups, remove copies of claimed ones, and read the router's counters and log: use the node's own socket for anything else",
            ));
        }
    };
    // Require the full ID: a name may belong to another container by the time the handler resolves it.
    match call.engine()?.inspect(&id) {
        Ok(container) if container.record.id == id && container.record.config.managed => Ok(()),
        _ => Err(ApiError::not_found(format!(
            "no task of this node has a container with the id {id}"
        ))),
    }
}

impl Peer {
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
