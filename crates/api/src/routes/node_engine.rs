//! `/nodes/{id}/engine/...`: a manager forwards a request to the API of a node, which decides whether to allow it.

use super::nodes;
use crate::body::{self, Body, RequestBody};
use crate::hijack::{LINGER, pass_output};
use crate::router::Call;
use crate::{Api, ApiError, scope, version};
use futures_util::TryStreamExt;
use http::{Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http1;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use model::NodeId;
use model::control::ControlError;
use std::io;
use tokio::io::{AsyncWriteExt, copy, sink, split};
use tokio::time::timeout;

/// The node that a request is for, and the URI to request there.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) node: String,
    pub(crate) uri: Uri,
}

impl Target {
    /// Returns `None` if the request is for this host.
    pub(crate) fn of(uri: &Uri) -> Option<Target> {
        let (_, path) = version::split(uri.path()).ok()?;
        let (node, rest) = path.strip_prefix("/nodes/")?.split_once('/')?;
        let rest = rest.strip_prefix("engine/")?;
        let version = uri.path().strip_suffix(path)?;
        let query = uri
            .query()
            .map(|query| format!("?{query}"))
            .unwrap_or_default();
        Some(Target {
            node: notation::url::unescape_query(node),
            uri: format!("{version}/{rest}{query}").parse().ok()?,
        })
    }
}

/// Route `node.forward`: Sends the request to `path` of a node's API, as in `GET /nodes/NODE/engine/containers/ID/top`. The
/// node admits only the routes that managers may use. Viewers and deployers may ping it, and inspect and measure the
/// containers of tasks; deployers may also use `top`, exec, `forward` and one-off tasks.
/// - Response 200 (`*/*`): The node's response, with its status.
pub(crate) async fn forward(call: Call) -> Result<Response<Body>, ApiError> {
    let target = Target::of(&call.uri).ok_or_else(|| {
        ApiError::not_found("page not found").with_code(model::reason::Code::NoSuchRoute)
    })?;
    let (api, client) = (&call.api, call.upgrade);
    let node = nodes::find(api, &target.node).await?.node;
    let mut headers = call.headers;
    let body = scope::exec::admit(api, &node.id, &target.uri, &mut headers, call.body).await?;
    let is_port = crate::router::forwards_port(call.method.as_str(), &target.uri);
    crate::router::audit::forwarded(api, &node.id, &call.method, &target.uri).await?;
    let mut request = Request::new(body);
    *request.method_mut() = call.method;
    *request.uri_mut() = target.uri;
    *request.headers_mut() = headers;
    let mut response = exchange(api, &node.id, request).await?;
    refuse_redirect(&target.node, response.status())?;
    if let Some(client) = client.filter(|_| response.status() == StatusCode::SWITCHING_PROTOCOLS) {
        isolation::spawn(splice(client, hyper::upgrade::on(&mut response), is_port));
    }
    Ok(response.map(|body| body.map_err(io::Error::other).boxed_unsync()))
}

/// A request's body, to be passed on as it arrives.
pub(crate) fn streamed(sent: RequestBody) -> Body {
    match sent.is_empty() {
        true => body::full(""),
        false => StreamBody::new(body::incoming(sent).map_ok(Frame::data)).boxed_unsync(),
    }
}

/// Sends one request to a node's API.
pub(crate) async fn exchange(
    api: &Api,
    node: &NodeId,
    request: Request<Body>,
) -> Result<Response<Incoming>, ApiError> {
    let tunnel = api.swarm.tunnel(node).await.map_err(|error| match error {
        ControlError::FailedPrecondition(why) => {
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, why)
        }
        error => error.into(),
    })?;
    let broken = |error: hyper::Error| {
        let text = format!("the connection to node {node} broke: {error}");
        ApiError::new(StatusCode::BAD_GATEWAY, text)
    };
    let (mut sender, connection) = http1::handshake(TokioIo::new(tunnel))
        .await
        .map_err(broken)?;
    isolation::spawn(connection.with_upgrades());
    sender.send_request(request).await.map_err(broken)
}

/// A client that followed a redirect would send a request of the node's choice to this manager, with full rights.
pub(super) fn refuse_redirect(node: &str, status: StatusCode) -> Result<(), ApiError> {
    if !status.is_redirection() {
        return Ok(());
    }
    let text = format!(
        "node {node} responded with {status}, which Starling never does here: check what is running on that node"
    );
    Err(ApiError::new(StatusCode::BAD_GATEWAY, text))
}

/// Joins two hijacked connections until the node's output ends. EOF on the client's input is forwarded. A port may
/// still read after the end of its output.
async fn splice(client: OnUpgrade, node: OnUpgrade, is_port: bool) {
    let Ok((client, node)) = tokio::try_join!(client, node) else {
        return;
    };
    if is_port {
        return crate::hijack::join(TokioIo::new(client), TokioIo::new(node)).await;
    }
    let (mut from_client, to_client) = split(TokioIo::new(client));
    let (from_node, mut to_node) = split(TokioIo::new(node));
    // On any error, that side is gone and the other side receives EOF.
    let input = async {
        let _ = copy(&mut from_client, &mut to_node).await;
        let _ = to_node.shutdown().await;
        std::future::pending().await
    };
    tokio::select! {
        () = input => {}
        _ = pass_output(from_node, to_client) => {}
    }
    let _ = timeout(LINGER, copy(&mut from_client, &mut sink())).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_cannot_redirect_a_client() {
        let passes = |code| refuse_redirect("w1", StatusCode::from_u16(code).unwrap()).is_ok();
        assert_eq!([301, 302, 303, 307, 308].map(passes), [false; 5]);
        assert_eq!([101, 200, 201, 404, 500].map(passes), [true; 5]);
    }

    #[test]
    fn version_and_query_are_forwarded() {
        let of =
            |uri: &str| Target::of(&uri.parse().unwrap()).map(|t| format!("{} {}", t.node, t.uri));
        assert_eq!(
            of("/v1.41/nodes/w%31/engine/containers/c/archive?path=%2Fa").unwrap(),
            "w1 /v1.41/containers/c/archive?path=%2Fa"
        );
        assert_eq!(of("/nodes/w1/engine/_ping").unwrap(), "w1 /_ping");
        assert_eq!(of("/nodes/w1/update"), None);
        assert_eq!(of("/nodes/engine"), None);
    }
}
