//! `/auth`: the route behind `docker login`.

use crate::ApiError;
use crate::body::{Body, json, read_json};
use crate::error::image_error;
use crate::router::Call;
use api_types::system::AuthResponse;
use http::Response;
use images::Auth;
use serde_json::{Map, Value};

/// Checks credentials against their registry. The daemon does not store them; the client does.
pub(crate) async fn login(call: Call) -> Result<Response<Body>, ApiError> {
    let sent: Map<String, Value> = read_json(&call.headers, call.body).await?;
    let bad = || {
        ApiError::bad_request(
            "send username and password, or identitytoken, and serveraddress, all as strings",
        )
    };
    let address = sent
        .iter()
        .find(|(key, _)| key.eq_ignore_ascii_case("serveraddress"))
        .map_or(Ok(""), |(_, value)| match value {
            Value::Null => Ok(""),
            value => value.as_str().ok_or_else(bad),
        })?;
    let bytes = serde_json::to_vec(&sent).map_err(|_| bad())?;
    let auth = Auth::from_json(&bytes).ok().flatten().ok_or_else(bad)?;
    let done = call.api.images.login(address, auth).await;
    let identity_token = done.map_err(|e| image_error(e.kind(), e.to_string()))?;
    Ok(json(&AuthResponse {
        status: "Login Succeeded".to_owned(),
        identity_token: identity_token.unwrap_or_default(),
    }))
}
