//! A route: the requests that it matches, what they do, and their handler.

use super::Call;
use crate::ApiError;
use crate::body::Body;
use futures_util::future::BoxFuture;
use http::Response;

/// Handles a request, given the value of the path parameter.
type Handler = fn(Call, String) -> BoxFuture<'static, Result<Response<Body>, ApiError>>;

/// One entry of the route table.
pub(crate) struct Route {
    /// An HTTP method, or `ANY`.
    pub(super) method: &'static str,
    /// The path without a version. `{id}` matches one segment. `{name..}` matches any number of segments, because image
    /// names contain slashes.
    pub(super) path: &'static str,
    /// A unique name.
    pub(crate) name: &'static str,
    pub(crate) action: Action,
    pub(crate) resource: Resource,
    pub(crate) access: Access,
    pub(super) handler: Handler,
}

/// What a request does with its resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Read,
    Write,
    /// Uses the streams or the terminal of a container's main process.
    Attach,
    /// Runs another process in a container.
    Exec,
    /// Passes the request to another node, which admits it again.
    Forward,
}

/// The kind of object that a request is about.
#[derive(Clone, Copy)]
pub(crate) enum Resource {
    Build,
    Config,
    Container,
    Exec,
    Image,
    Network,
    Node,
    Plugin,
    Registry,
    Secret,
    Service,
    Swarm,
    System,
    Task,
    User,
    Volume,
}

/// The callers that may use a route.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// Only clients of this host's sockets, and the users that `roles` admits.
    Client,
    /// Also a manager through its tunnel. A container or exec must then belong to a task.
    Tunnel,
    /// Only a manager's own requests through its tunnel. Their bodies name a repository and have its key.
    Manager,
}

impl Route {
    /// Returns the value of the path parameter if the request matches. It is empty if the path has no parameter.
    pub(super) fn matches(&self, method: &str, mut segments: &[String]) -> Option<String> {
        if self.method != method && self.method != "ANY" {
            return None;
        }
        // Most routes differ in the first segment, and splitting their paths would cost more.
        let is_fixed = !self.path.starts_with("/{");
        if is_fixed && !self.path.get(1..)?.starts_with(segments.first()?.as_str()) {
            return None;
        }
        let (mut parts, mut parameter) = (self.path.split('/').skip(1), &segments[..0]);
        while let Some(part) = parts.next() {
            let count = match part.ends_with("..}") {
                true => segments.len().checked_sub(parts.clone().count())?,
                false => 1,
            };
            let (taken, rest) = segments.split_at_checked(count)?;
            if part.starts_with('{') {
                parameter = taken;
            } else if taken != [part] {
                return None;
            }
            segments = rest;
        }
        segments.is_empty().then(|| parameter.join("/"))
    }
}
