//! `/containers/{id}/forward`.

use crate::body::Body;
use crate::router::Call;
use crate::{ApiError, hijack};
use http::Response;
use hyper_util::rt::TokioIo;
use std::num::NonZeroU16;

/// The port that a request for this route names.
pub(crate) fn port_of(uri: &http::Uri) -> Option<NonZeroU16> {
    let query = crate::query::Query::parse(uri.query()?);
    query.get("port").parse().ok()
}

/// Route `container.forward`: Connects to a TCP port inside the network namespace of a task of this node, and upgrades the
/// connection. Either side may close its half.
/// - Query `port` (`u64`): The port.
/// - Response 200 (`*/*`): The bytes that the port sends, on the upgraded connection.
pub(crate) async fn connect(mut call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let port = call.query.get("port").parse::<NonZeroU16>();
    let port =
        port.map_err(|_| ApiError::bad_request("invalid port: give a number from 1 to 65535"))?;
    let (engine, upgrade) = (call.engine()?, hijack::upgrade(&mut call)?);
    let inside = engine.connect_to_port(id, port.get()).await?;
    // Without it, small requests are only slower.
    let _ = inside.set_nodelay(true);
    isolation::spawn(async move {
        if let Ok(client) = upgrade.await {
            hijack::join(TokioIo::new(client), inside).await;
        }
    });
    Ok(hijack::switching_to("tcp"))
}
