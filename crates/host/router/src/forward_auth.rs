//! Asks another service whether to admit a request, in the way of Traefik and Caddy. Only a status of 2xx admits it, and
//! the client gets any other answer, such as a redirect to a login page.
//!
//! The authentication server may admit some paths without a login. So the server and the task must never read one request
//! as two different paths.

use crate::body::Content;
use crate::decide::{Step, admitted};
use crate::exchange::Exchange;
use crate::outbound::{Origin, Outbound};
use crate::page::Failure;
use crate::service::Served;
use crate::upstream;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri};
use hyper::body::Incoming;
use routes::fields::is_alike;
use std::future::poll_fn;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::timeout;

/// The time for the server's answer, as in Traefik.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);
/// How long the body of an answer with status 2xx is read and discarded. The connection to the server is used again only if
/// the body was read to its end.
const BODY_LIMIT: Duration = Duration::from_millis(50);
/// The headers that are removed from a client's request. Authentication servers that also work with nginx, and some
/// applications, take the request's URL or method from them.
const OVERRIDES: [&str; 6] = [
    "x-forwarded-method",
    "x-forwarded-uri",
    "x-original-method",
    "x-original-uri",
    "x-original-url",
    "x-rewrite-url",
];

/// A request that waits for the answer of the authentication server.
pub(crate) struct Question {
    pub(crate) served: Rc<Served>,
    pub(crate) host: String,
    pub(crate) origin: Origin,
    pub(crate) request: Request<Incoming>,
}

impl Question {
    pub(crate) async fn ask(self: Box<Self>, exchange: &mut Exchange) -> Result<Step, Failure> {
        let Question {
            served,
            host,
            origin,
            mut request,
        } = *self;
        let server = served
            .route()
            .forward_auth
            .as_ref()
            .ok_or(Failure::NoAuthServer)?;
        let name = server.server(&served.service.stack);
        let route = exchange
            .client
            .worker
            .state
            .borrow()
            .route_to(&name, server.port)
            .cloned();

        *request.uri_mut() = with_normal_path(request.uri()).ok_or(Failure::AmbiguousForLogin)?;
        remove(request.headers_mut(), &OVERRIDES);
        let field = |name, value| {
            Ok((
                HeaderName::from_static(name),
                HeaderValue::try_from(value).map_err(|_| Failure::Ambiguous)?,
            ))
        };
        let target = request.uri().path_and_query().map_or("/", |it| it.as_str());
        let added = [
            field("x-forwarded-method", request.method().as_str())?,
            field("x-forwarded-uri", target)?,
        ];
        let question = Outbound::question(
            &exchange.client,
            route.ok_or(Failure::NoAuthServer)?,
            (&host, &server.path),
            request.headers(),
            origin,
            &added,
        );
        let mut question = question.ok_or(Failure::Forbidden)?;
        let answer = timeout(ANSWER_LIMIT, upstream::forward(exchange, &mut question)).await;
        let mut answer = answer
            .ok()
            .and_then(Result::ok)
            .ok_or(Failure::NoAuthServer)?;
        if !answer.status().is_success() {
            if request.method() == Method::HEAD {
                *answer.body_mut() = Content::Fixed(Default::default());
            }
            return Ok(Step::Answer(Box::new(answer)));
        }
        let rest =
            async { while let Some(Ok(_)) = poll_fn(|cx| answer.body_mut().poll(cx)).await {} };
        let _ = timeout(BODY_LIMIT, rest).await;

        remove(request.headers_mut(), &server.headers);
        let passed = answer
            .headers()
            .iter()
            .filter(|(name, _)| server.headers.iter().any(|it| it == name.as_str()));
        let identity = Vec::from_iter(passed.map(|(name, value)| (name.clone(), value.clone())));
        admitted(exchange, served, request, origin, &identity)
    }
}

fn with_normal_path(uri: &Uri) -> Option<Uri> {
    let mut target = routes::path::normal(uri.path())?;
    target.extend(uri.query().into_iter().flat_map(|query| ["?", query]));
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(target.try_into().ok()?);
    Uri::from_parts(parts).ok()
}

/// Removes the fields that could be taken for one of `names`.
fn remove(headers: &mut HeaderMap, names: &[impl AsRef<str>]) {
    let is_named = |field: &&HeaderName| {
        names
            .iter()
            .any(|name| is_alike(field.as_str(), name.as_ref()))
    };
    for name in Vec::from_iter(headers.keys().filter(is_named).cloned()) {
        headers.remove(name);
    }
}
