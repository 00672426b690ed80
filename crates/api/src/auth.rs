//! `X-Registry-Auth`: base64 of JSON, as Docker's clients send credentials.

use crate::ApiError;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use http::HeaderMap;
use images::Auth;
use model::service::RegistryAuth;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

const HEADER: &str = "X-Registry-Auth";

/// Returns the header's text and its decoded credentials, or `None` if the header was not sent.
fn read(headers: &HeaderMap) -> Result<Option<(&str, Option<Auth>)>, ApiError> {
    let Some(value) = headers.get(HEADER).filter(|v| !v.is_empty()) else {
        return Ok(None);
    };
    let bad =
        || ApiError::bad_request("invalid X-Registry-Auth header: send base64url of a JSON object");
    let text = value.to_str().map_err(|_| bad())?;
    match Auth::from_header(text) {
        Ok(auth) => Ok(Some((text, auth))),
        Err(_) => Err(bad()),
    }
}

/// The credentials for a request from this host to a registry.
pub(crate) fn credentials(headers: &HeaderMap) -> Result<Option<Auth>, ApiError> {
    Ok(read(headers)?.and_then(|(_, auth)| auth))
}

/// Decodes `X-Registry-Config`: all credentials of a build client, by domain. As in Docker, invalid entries are
/// skipped, because most builds need none of them.
pub(crate) fn of_build(headers: &HeaderMap) -> BTreeMap<String, Auth> {
    let sent = headers.get("X-Registry-Config").and_then(|value| {
        let text = value.to_str().ok()?.trim_end_matches('=');
        let json = BASE64_URL_SAFE_NO_PAD
            .decode(text.replace('+', "-").replace('/', "_"))
            .ok()?;
        serde_json::from_slice::<BTreeMap<String, Box<RawValue>>>(&json).ok()
    });
    let mut sent = Vec::from_iter(sent.unwrap_or_default());
    // The last entry of a domain wins. Docker Desktop stores non-registry tokens under Docker Hub's address.
    sent.sort_by_key(|(address, _)| std::cmp::Reverse(address.len()));
    let read = |(address, json): (String, Box<RawValue>)| {
        let domain = match address.rsplit("://").next()?.split('/').next()? {
            "index.docker.io" => "docker.io",
            domain => domain,
        };
        Some((
            domain.to_owned(),
            Auth::from_json(json.get().as_bytes()).ok()??,
        ))
    };
    sent.into_iter().filter_map(read).collect()
}

/// The credentials that a client sent for a service.
pub(crate) enum SentCredentials {
    /// No header: the stored credentials stay.
    Nothing,
    /// New credentials, or `None` to clear them. Docker's CLI sends `{}` if it has none.
    Auth(Option<RegistryAuth>),
}

/// As [`of_service`], for the value of the header in a body.
pub(crate) fn of_text(text: &str) -> Result<SentCredentials, ApiError> {
    if text.is_empty() {
        return Ok(SentCredentials::Nothing);
    }
    let auth = Auth::from_header(text).map_err(|_| {
        ApiError::bad_request("invalid RegistryAuth: send base64url of a JSON object")
    })?;
    Ok(SentCredentials::Auth(
        auth.map(|_| RegistryAuth(text.to_owned())),
    ))
}

/// The credentials to store with a service.
pub(crate) fn of_service(headers: &HeaderMap) -> Result<SentCredentials, ApiError> {
    let Some((text, auth)) = read(headers)? else {
        return Ok(SentCredentials::Nothing);
    };
    Ok(SentCredentials::Auth(
        auth.map(|_| RegistryAuth(text.to_owned())),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::prelude::BASE64_URL_SAFE;
    use http::HeaderValue;

    fn sent(json: &str) -> Result<SentCredentials, ApiError> {
        let mut headers = HeaderMap::new();
        let value = HeaderValue::from_str(&BASE64_URL_SAFE.encode(json)).expect("base64");
        headers.insert(HEADER, value);
        of_service(&headers)
    }

    #[test]
    fn credentials_are_stored_verbatim() {
        assert!(matches!(
            of_service(&HeaderMap::new()),
            Ok(SentCredentials::Nothing)
        ));
        assert!(matches!(sent("{}"), Ok(SentCredentials::Auth(None))));
        let json = r#"{"username":"u","password":"p"}"#;
        match sent(json) {
            Ok(SentCredentials::Auth(Some(auth))) => {
                assert_eq!(auth.0, BASE64_URL_SAFE.encode(json))
            }
            _ => panic!("no credentials"),
        }
        assert!(matches!(
            sent(r#"{"auth":"dTpw"}"#),
            Ok(SentCredentials::Auth(Some(_)))
        ));
        assert!(sent(r#"{"auth":"dQ"}"#).is_err_and(|e| e.status == 400));
        assert!(matches!(
            sent(r#"{"identitytoken":"t"}"#),
            Ok(SentCredentials::Auth(Some(_)))
        ));
        assert!(sent("[]").is_err_and(|e| e.status == 400));
        let mut headers = HeaderMap::new();
        headers.insert(HEADER, HeaderValue::from_static("not base64!"));
        assert!(of_service(&headers).is_err_and(|e| e.status == 400));
    }
}
