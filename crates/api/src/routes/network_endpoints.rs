//! `/networks/{id}/connect` and `disconnect`.

use crate::ApiError;
use crate::body::{self, Body, read_json};
use crate::convert::local_network::read_endpoint;
use crate::router::Call;
use api_types::network::{ConnectRequest, DisconnectRequest};
use http::{Response, StatusCode};

pub(crate) async fn connect(call: Call, network: &str) -> Result<Response<Body>, ApiError> {
    let engine = call.engine()?;
    let asked: ConnectRequest = read_json(&call.headers, call.body).await?;
    let endpoint = read_endpoint(network, &asked.endpoint_config.unwrap_or_default())?;
    engine.connect(&asked.container, endpoint).await?;
    Ok(body::empty(StatusCode::OK))
}

/// `Force` is never needed, because no endpoint outlives its container.
pub(crate) async fn disconnect(call: Call, network: &str) -> Result<Response<Body>, ApiError> {
    let engine = call.engine()?;
    let asked: DisconnectRequest = read_json(&call.headers, call.body).await?;
    engine.disconnect(&asked.container, network).await?;
    Ok(body::empty(StatusCode::OK))
}
