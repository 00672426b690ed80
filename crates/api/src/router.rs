//! Finds the route of a request, admits the request and calls its handler.

pub(crate) mod audit;
pub(crate) mod once;
pub(crate) mod roles;
pub(crate) mod route;
mod table;
#[cfg(test)]
mod tests;

use crate::body::{Body, RequestBody};
use crate::hijack::Connection;
use crate::login::Login;
use crate::peer::{self, Peer};
use crate::query::Query;
use crate::routes::node_engine::Target;
use crate::routes::routing::counters::SharedSums;
use crate::version::{self, Version};
use crate::{Api, ApiError, origin};
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use route::{Action, Route};
use std::sync::Arc;

/// A request as handlers see it.
pub(crate) struct Call {
    pub(crate) api: Api,
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    pub(crate) version: Version,
    pub(crate) query: Query,
    pub(crate) headers: HeaderMap,
    pub(crate) body: RequestBody,
    /// The connection, if the client requests an upgrade.
    pub(crate) upgrade: Option<OnUpgrade>,
    /// The connection, for a client that requests no upgrade. `None` if other requests share it.
    pub(crate) connection: Option<Connection>,
    /// Present on a connection of HTTP/2.
    pub(crate) grpc: Option<crate::build::native::Services>,
    pub(crate) peer: Peer,
    /// The state of the connection, if the peer is a user.
    pub(crate) login: Option<Arc<Login>>,
    /// The counters of routes, as this listener has summed them up.
    pub(crate) sums: SharedSums,
}

impl Call {
    /// The engine that runs this host's containers.
    pub(crate) fn engine(&self) -> Result<engine::Engine, ApiError> {
        let none = || {
            ApiError::new(
                StatusCode::NOT_IMPLEMENTED,
                "this API cannot run containers",
            )
        };
        self.api.engine.clone().ok_or_else(none)
    }
}

pub(crate) async fn route(
    api: Api,
    peer: Peer,
    request: Request<Incoming>,
) -> Result<Response<Body>, ApiError> {
    origin::check(&request)?;
    let (mut parts, body) = request.into_parts();
    let body = RequestBody::new(body);
    let version = match version::split(parts.uri.path()) {
        Ok((version, _)) => version,
        // OPTIONS is answered for any version.
        Err(_) if parts.method == Method::OPTIONS => Version::newest(),
        Err(error) => return Err(error),
    };
    let (route, parameter) = resolve(peer, parts.method.as_str(), &parts.uri);
    let mut call = Call {
        api,
        version,
        query: Query::parse(parts.uri.query().unwrap_or_default()),
        method: parts.method,
        uri: parts.uri,
        headers: parts.headers,
        body,
        upgrade: parts.extensions.remove::<OnUpgrade>(),
        connection: parts.extensions.remove(),
        grpc: parts.extensions.remove(),
        login: parts.extensions.remove(),
        sums: parts.extensions.remove().unwrap_or_default(),
        peer,
    };
    call.api.actor = peer::identify(&call.api, peer, call.login.as_deref()).await?;
    let audited = audit::Audited::new(&call, route, &parameter);
    audited.ended(peer::admit(&call, route, &parameter)).await?;
    audited.admitted(&mut call).await;
    crate::scope::confine(&mut call.api);
    let is_monitor = call.api.actor.grant.role == model::actor::UserRole::Monitor;
    let response = audited
        .ended(once::handle(call, route, parameter).await)
        .await?;
    let response = version::Fields(version).apply(route.name, response).await?;
    match is_monitor {
        true => crate::monitor::trim(route.name, response).await,
        false => Ok(response),
    }
}

/// Returns the first route that matches, and the value of its path parameter.
fn resolve(peer: Peer, method: &str, uri: &Uri) -> (&'static Route, String) {
    let mut segments = segments(uri);
    // Docker has this one route with a trailing slash too, because clients use it.
    if segments == ["networks", ""] {
        segments.pop();
    }
    let matches = |route: &'static Route| {
        let parameter = match route.action {
            // The path is passed on as it was sent, so it is matched undecoded. A tunnel never leads to a third node.
            Action::Forward => {
                Target::of(uri)
                    .filter(|_| matches!(peer, Peer::Client | Peer::User))?
                    .node
            }
            _ => route.matches(method, &segments)?,
        };
        Some((route, parameter))
    };
    let found = table::ROUTES.iter().find_map(matches);
    found.expect("the last route matches every request")
}

/// Whether only a manager may make this request. A node cannot tell what a manager has merely forwarded, so that counts too.
pub(crate) fn is_for_managers(route: &Route, method: &str, uri: &Uri) -> bool {
    let access = match Target::of(uri).filter(|_| route.action == Action::Forward) {
        Some(target) => resolve(Peer::Client, method, &target.uri).0.access,
        None => route.access,
    };
    access == route::Access::Manager
}

/// Whether a request that is forwarded to a node connects to a port there.
pub(crate) fn forwards_port(method: &str, uri: &Uri) -> bool {
    resolve(Peer::Client, method, uri).0.name == "container.forward"
}

/// The decoded segments of a path, without the version prefix.
pub(crate) fn segments(uri: &Uri) -> Vec<String> {
    let path = version::split(uri.path()).map_or(uri.path(), |(_, path)| path);
    let segments = path.trim_start_matches('/').split('/');
    segments.map(notation::url::unescape_query).collect()
}
