//! Admits each request and finds its handler.

use crate::answer::{self, Answer, Refusal};
use crate::websocket::{self, Kind};
use crate::{State, assets, guard};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// The size of a request for the daemon. The largest are service specs, which the daemon limits further.
const MAX_API_BYTES: usize = 4 << 20;
/// The size of a request for a token or a ticket: a code, or a path with its filters.
const MAX_OWN_BYTES: usize = 16 << 10;
/// The time for the body of such a request. Anyone on this computer can begin one.
const OWN_BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the page's start waits for the user's role: longer than an election.
const WHOAMI_TIMEOUT: Duration = Duration::from_secs(10);

/// The headers that reach the daemon. The token, the origin and the cookies of other local servers do not.
const REQUEST_HEADERS: [&str; 2] = ["content-type", "x-registry-auth"];
/// The headers that reach the browser. A node's response cannot redirect it or set a cookie.
const RESPONSE_HEADERS: [&str; 3] = ["api-version", "date", "swarm"];
/// The beginnings of the media types that are passed on. No browser renders them.
const MEDIA_TYPES: [&str; 2] = ["application/json", "application/vnd.docker."];

pub(crate) async fn answer(state: Arc<State>, request: Request<Incoming>) -> Answer {
    let file = assets::find(request.uri().path()).filter(|_| request.method().is_safe());
    let (mut answer, policy) = match (guard::check(request.headers()), file) {
        (Err(refusal), _) => (refusal.answer(), guard::DATA_POLICY),
        (Ok(()), Some(file)) => (file, guard::PAGE_POLICY),
        (Ok(()), None) => {
            let answer = route(state, request).await;
            (answer.unwrap_or_else(Refusal::answer), guard::DATA_POLICY)
        }
    };
    guard::protect(answer.headers_mut(), policy);
    answer
}

async fn route(state: Arc<State>, request: Request<Incoming>) -> Result<Answer, Refusal> {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    match (method.as_str(), uri.path()) {
        ("POST", "/session") => {
            let code = field(request, "Code").await?;
            let used = || unauthorized("this address was used already, or has expired");
            state.codes.take(&code).ok_or_else(used)?;
            Ok(answer::json(&json!({ "Token": state.tokens.issue(()) })))
        }
        ("GET", "/stream") => websocket::open(state, request, Kind::Stream),
        ("GET", "/terminal") => websocket::open(state, request, Kind::Terminal),
        _ if !has_token(&state, request.headers()) => {
            Err(unauthorized("this browser is not signed in"))
        }
        ("GET", "/session") => Ok(session(&state).await),
        ("POST", "/ticket") => {
            let path = api_path(&field(request, "Path").await?)?;
            Ok(answer::json(
                &json!({ "Ticket": state.tickets.issue(path) }),
            ))
        }
        (_, path) if path.starts_with("/api/") => {
            let whole = uri.path_and_query().map_or(path, |whole| whole.as_str());
            forward(&state, api_path(&whole["/api".len()..])?, request).await
        }
        _ => Err(Refusal::new(StatusCode::NOT_FOUND, "page not found")),
    }
}

/// Describes the context. The user is absent if the daemon is Docker's, or cannot be reached.
async fn session(state: &State) -> Answer {
    let asking = async {
        let mut request = Request::new(Full::default());
        *request.uri_mut() = Uri::from_static("/whoami");
        let response = state.daemon.send(request).await.ok()?;
        let body = read(response.into_body(), MAX_API_BYTES).await.ok()?;
        serde_json::from_slice::<Value>(&body).ok()
    };
    let caller = tokio::time::timeout(WHOAMI_TIMEOUT, asking).await;
    let caller = caller.ok().flatten().unwrap_or_default();
    let host = &state.daemon.host;
    let mut session = json!({ "Context": host.context, "Endpoint": host.to_string() });
    if let Some(role) = caller["Spec"].get("Role") {
        session["User"] = caller["Name"].clone();
        session["Role"] = role.clone();
    }
    answer::json(&session)
}

fn unauthorized(why: &str) -> Refusal {
    let text = format!("{why}: press Enter where `starling ui` runs, and open the new address");
    Refusal::new(StatusCode::UNAUTHORIZED, text)
}

fn has_token(state: &State, headers: &HeaderMap) -> bool {
    let value = headers.get(header::AUTHORIZATION);
    let token = value.and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
    token.is_some_and(|token| state.tokens.contains(token))
}

fn api_path(text: &str) -> Result<Uri, Refusal> {
    let path = text.parse().ok().filter(|_| text.starts_with('/'));
    let wrong = "the path must be one of the API, such as /events";
    path.ok_or_else(|| Refusal::new(StatusCode::BAD_REQUEST, wrong))
}

/// Reads a whole body of at most `limit` bytes.
pub(crate) async fn read(body: Incoming, limit: usize) -> Result<Bytes, Refusal> {
    match Limited::new(body, limit).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        Err(err) => {
            let text = format!("cannot read a body of at most {limit} bytes: {err}");
            Err(Refusal::new(StatusCode::BAD_REQUEST, text))
        }
    }
}

/// Returns a string of the JSON object in the request's body.
async fn field(request: Request<Incoming>, name: &str) -> Result<String, Refusal> {
    let body = tokio::time::timeout(OWN_BODY_TIMEOUT, read(request.into_body(), MAX_OWN_BYTES));
    let late = |_| Refusal::new(StatusCode::REQUEST_TIMEOUT, "send the body at once");
    let body = body.await.map_err(late)??;
    let object: Value = serde_json::from_slice(&body).unwrap_or_default();
    let missing = || {
        let text = format!("send a JSON object with the string {name}");
        Refusal::new(StatusCode::BAD_REQUEST, text)
    };
    object[name].as_str().map(String::from).ok_or_else(missing)
}

async fn forward(state: &State, path: Uri, request: Request<Incoming>) -> Result<Answer, Refusal> {
    let (asked, body) = request.into_parts();
    let mut request = Request::new(read(body, MAX_API_BYTES).await?);
    *request.method_mut() = asked.method;
    *request.uri_mut() = path;
    *request.headers_mut() = only(&REQUEST_HEADERS, &asked.headers);

    let (answered, body) = state.daemon.call(request).await?.into_parts();
    let mut answer = Response::new(body);
    *answer.status_mut() = answered.status;
    *answer.headers_mut() = only(&RESPONSE_HEADERS, &answered.headers);
    let media_type = media_type(&answered.headers);
    answer
        .headers_mut()
        .insert(header::CONTENT_TYPE, media_type);
    Ok(answer)
}

fn only(names: &[&'static str], headers: &HeaderMap) -> HeaderMap {
    let mut kept = HeaderMap::new();
    for name in names {
        if let Some(value) = headers.get(*name) {
            kept.insert(*name, value.clone());
        }
    }
    kept
}

/// Returns the media type of the daemon's response, or that of plain bytes if a browser might render it.
fn media_type(headers: &HeaderMap) -> HeaderValue {
    let is_data = |value: &&HeaderValue| {
        // Of a list of types browsers use the last, and they render every type that ends in `+xml`.
        let text = value.to_str().unwrap_or_default();
        MEDIA_TYPES.iter().any(|start| text.starts_with(start)) && !text.contains([',', '+'])
    };
    let passed = headers.get(header::CONTENT_TYPE).filter(is_data).cloned();
    passed.unwrap_or(HeaderValue::from_static("application/octet-stream"))
}
