//! Checks a request, finds its route, and decides who answers it.

use crate::auth::{Credentials, Users};
use crate::body::Content;
use crate::exchange::Exchange;
use crate::forward_auth::Question;
use crate::limits::MAX_HEADERS;
use crate::outbound::{Identity, Origin, Outbound};
use crate::page::{self, Failure};
use crate::service::Served;
use crate::worker::State;
use http::header::{AUTHORIZATION, HOST, RETRY_AFTER, TRANSFER_ENCODING};
use http::{HeaderName, HeaderValue, Method, Request, Response};
use http_body::Body;
use hyper::body::Incoming;
use routes::head::{MAX_URI_BYTES, Seen};
use routes::host::Authority;
use routes::table::Miss;
use routes::{client, fields, host, path};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

#[allow(
    clippy::large_enum_variant,
    reason = "the large variant is the usual one"
)]
pub(crate) enum Step {
    Answer(Box<Response<Content>>),
    Forward(Outbound),
    Verify(Box<Login>),
    Ask(Box<Question>),
}

/// A request that waits for the check of its password.
pub(crate) struct Login {
    users: Arc<Users>,
    given: Credentials,
    served: Rc<Served>,
    origin: Origin,
    request: Request<Incoming>,
}

impl Login {
    pub(crate) async fn verify(self: Box<Self>, exchange: &Exchange) -> Result<Step, Failure> {
        let shared = &exchange.client.worker.shared;
        let client = self.origin.address.unwrap_or(exchange.client.peer);
        let user = shared
            .verifier
            .verify(client, self.users, self.given)
            .await?;
        isolation::lock(&shared.guesses).take_back(client);
        logged_in(exchange, self.served, self.request, self.origin, &user)
    }
}

pub(crate) fn decide(exchange: &mut Exchange, request: Request<Incoming>) -> Result<Step, Failure> {
    let client = exchange.client.clone();
    let state = client.worker.state.borrow();
    check_head(
        &request,
        client.end_head(&request).ok_or(Failure::Ambiguous)?,
    )?;
    // Balancers check by address, or without any host.
    if request.uri().path() == model::route::HEALTH_PATH {
        return Ok(Step::Answer(Box::new(crate::balancer::health(&client)?)));
    }
    let Authority { host, .. } = authority(&request)?;
    let path = request.uri().path();
    // Challenges are also answered over TLS, because an ACME server follows a CDN's redirect to HTTPS.
    if let Some(answer) = challenge(&state, &host, path) {
        return Ok(Step::Answer(Box::new(page::text(answer.into()))));
    }
    let served = state.table.find(&host, path, |served| {
        let route = served.route();
        route.has_login()
            || !route.allow.is_empty()
            || route.rate.is_some()
            || route.max_body.is_some()
    });
    let served = served.map_err(|miss| match miss {
        Miss::Unknown => Failure::NoRoute,
        Miss::Ambiguous => Failure::Ambiguous,
    })?;
    if let Some(name) = &client.server_name
        && *name != host
        && !client.worker.shared.certificates.are_same(name, &host)
    {
        return Err(Failure::Misdirected);
    }

    let (route, trusted) = (served.route(), &state.settings.trusted_proxies);
    let values = |name| {
        request
            .headers()
            .get_all(name)
            .into_iter()
            .map(HeaderValue::as_bytes)
    };
    let mut origin = Origin {
        is_proxy: false,
        address: Some(client.peer),
        is_secure: client.server_name.is_some(),
    };
    if client::is_in(trusted, client.peer) {
        let scheme = values(FORWARDED_PROTO).flat_map(fields::list).next_back();
        origin.is_proxy = true;
        origin.address = client::real(trusted, client.peer, values(FORWARDED_FOR));
        origin.is_secure |= scheme.is_some_and(|it| it.eq_ignore_ascii_case(b"https"));
    }
    exchange.set_route(served, &request, &host, origin);
    if !origin.is_proxy && client.active_of_address.get() > client.limits().client_requests {
        return Err(Failure::TooManyRequests);
    }
    if !client::is_allowed(&route.allow, origin.address) {
        return Err(Failure::Forbidden);
    }
    if route.https && !origin.is_secure {
        return redirect(&format!("https://{host}"), path, &request);
    }
    if let Some(refusal) = exceeds_rate(exchange, served, origin) {
        return Ok(refusal);
    }
    if route
        .max_body
        .is_some_and(|most| request.body().size_hint().lower() > most)
    {
        return Err(Failure::LargeBody);
    }
    if route.forward_auth.is_some() {
        let (served, host) = (served.clone(), host.into_owned());
        return Ok(Step::Ask(Box::new(Question {
            served,
            host,
            origin,
            request,
        })));
    }
    let Some(secret) = &route.auth else {
        return admitted(exchange, served.clone(), request, origin, &[]);
    };
    let users = secret
        .id
        .as_ref()
        .and_then(|id| state.users.get(id))
        .ok_or(Failure::NoUsers)?;
    let given = values(AUTHORIZATION)
        .next()
        .and_then(Credentials::parse)
        .ok_or(Failure::Unauthorized)?;
    let (address, now) = (origin.address.unwrap_or(client.peer), exchange.started);
    let guesses = &client.worker.shared.guesses;
    if isolation::lock(guesses).are_spent(address, client.limits().guesses, now) {
        return Err(Failure::TooManyRequests);
    }
    if users.remembers(&given) {
        return logged_in(exchange, served.clone(), request, origin, &given.user);
    }
    isolation::lock(guesses).count(address, now);
    Ok(Step::Verify(Box::new(Login {
        users: users.clone(),
        given,
        served: served.clone(),
        origin,
        request,
    })))
}

fn check_head(request: &Request<Incoming>, seen: Seen) -> Result<(), Failure> {
    if request.method() == Method::CONNECT {
        return Err(Failure::Connect);
    }
    if seen.is_cut
        || request
            .uri()
            .path_and_query()
            .is_some_and(|it| it.as_str().len() > MAX_URI_BYTES)
    {
        return Err(Failure::LongUri);
    }
    // Distinct names are counted instead of fields, because HTTP/2 sends each cookie as a separate field.
    if request.headers().keys_len() > MAX_HEADERS {
        return Err(Failure::LargeHead);
    }
    let mut codings = request.headers().get_all(TRANSFER_ENCODING).into_iter();
    match codings.next() {
        None => Ok(()),
        Some(_) if seen.has_length || codings.next().is_some() => Err(Failure::Ambiguous),
        Some(coding) if coding.as_bytes().eq_ignore_ascii_case(b"chunked") => Ok(()),
        Some(_) => Err(Failure::UnknownCoding),
    }
}

/// The one host that a request names.
fn authority(request: &Request<Incoming>) -> Result<Authority<'_>, Failure> {
    fn read(text: Option<&str>) -> Result<Authority<'_>, Failure> {
        text.and_then(host::parse).ok_or(Failure::Ambiguous)
    }
    let in_target = request.uri().authority().map(|it| it.as_str());
    let mut fields = request.headers().get_all(HOST).into_iter();
    let named = match (fields.next(), fields.next()) {
        (Some(field), None) => read(field.to_str().ok())?,
        (None, _) if request.version() == http::Version::HTTP_2 => return read(in_target),
        _ => return Err(Failure::Ambiguous),
    };
    if in_target.is_some() && read(in_target)? != named {
        return Err(Failure::Ambiguous);
    }
    Ok(named)
}

/// The answer to an ACME challenge, if the swarm may have ordered a certificate for `host`. If the host has its own route
/// for challenges, tokens that are not the swarm's go to that route instead.
fn challenge(state: &State, host: &str, path: &str) -> Option<String> {
    let (token, settings) = (path::challenge_token(path)?, &state.settings);
    let routes = || state.table.exact(host).map(|it| it.route());
    let orders = routes().any(|it| it.https && it.cert.is_none() && !it.internal);
    let tokens = &settings.acme_tokens;
    let is_foreign = settings.lists_tokens
        && routes().any(|it| path::is_for_challenges(&it.path))
        && tokens
            .binary_search_by(|it| it.as_str().cmp(token))
            .is_err();
    let thumbprint = &settings.acme_thumbprint;
    (orders && !is_foreign && !thumbprint.is_empty()).then(|| format!("{token}.{thumbprint}"))
}

fn exceeds_rate(exchange: &Exchange, served: &Served, origin: Origin) -> Option<Step> {
    let (rate, shared) = (served.route().rate?, &exchange.client.worker.shared);
    let interval = Duration::from_secs(rate.seconds.into()).checked_div(rate.requests)?;
    let client = origin.address.unwrap_or(exchange.client.peer);
    let wait = isolation::lock(&shared.rates)
        .admit(
            served.rate_key,
            client,
            interval,
            rate.burst.unwrap_or(rate.requests),
            shared.started.elapsed(),
        )
        .err()?;
    let mut response = Failure::TooManyRequests.response();
    response
        .headers_mut()
        .insert(RETRY_AFTER, (wait.as_secs() + 1).into());
    Some(Step::Answer(Box::new(response)))
}

/// Admits a request whose password was right. The task gets the user's name in place of the password.
fn logged_in(
    exchange: &Exchange,
    served: Rc<Served>,
    mut request: Request<Incoming>,
    origin: Origin,
    user: &str,
) -> Result<Step, Failure> {
    request.headers_mut().remove(AUTHORIZATION);
    let user = HeaderValue::try_from(user).map_err(|_| Failure::NoUsers)?;
    admitted(
        exchange,
        served,
        request,
        origin,
        &[(HeaderName::from_static("x-forwarded-user"), user)],
    )
}

pub(crate) fn admitted(
    exchange: &Exchange,
    served: Rc<Served>,
    request: Request<Incoming>,
    origin: Origin,
    identity: &Identity,
) -> Result<Step, Failure> {
    let route = served.route();
    if let Some(location) = route.exact_redirects.get(request.uri().path()) {
        let query = request.uri().query().filter(|_| !location.contains('?'));
        let mut response = page::redirect(
            query.map_or_else(|| location.clone(), |it| format!("{location}?{it}")),
        )?;
        // The redirect is temporary, because browsers would remember a permanent one, even for a start page.
        *response.status_mut() = http::StatusCode::TEMPORARY_REDIRECT;
        return Ok(Step::Answer(Box::new(response)));
    }
    if let Some(url) = &route.redirect {
        let rest = path::below(&route.path, request.uri().path()).unwrap_or_default();
        return redirect(url, rest, &request);
    }
    Outbound::new(&exchange.client, served, request, origin, identity).map(Step::Forward)
}

fn redirect(base: &str, path: &str, request: &Request<Incoming>) -> Result<Step, Failure> {
    let location = match request.uri().query() {
        Some(query) => format!("{base}{path}?{query}"),
        None => format!("{base}{path}"),
    };
    Ok(Step::Answer(Box::new(page::redirect(location)?)))
}
