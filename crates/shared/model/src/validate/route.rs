//! Routes, whether they come from labels or not.

use super::{Invalid, first_duplicate, invalid, name};
use crate::ServiceSpec;
use crate::route::{MAX_ROUTES_PER_SERVICE, RESTART, Route, UNHEALTHY_LABEL, UNREADY};

/// The maximum bytes of a host name, as in DNS.
const MAX_HOST_BYTES: usize = 253;
/// The maximum bytes of a route's path, and of the URL of a redirect. Real ones have a few dozen.
const MAX_URL_BYTES: usize = 1024;
/// The maximum `allow` options of a route. The router reads them all for each request.
const MAX_ALLOWED: usize = 128;
/// The maximum `header` options of a route.
const MAX_HEADERS: usize = 32;
/// The maximum bytes of a route's headers, which leaves room for the task's own in what clients accept.
const MAX_HEADER_BYTES: usize = 8 << 10;
/// The maximum `redirect-exact` options of a route.
const MAX_EXACT_REDIRECTS: usize = 32;
/// The maximum `rate` and `burst`, which is more than a router serves in a second.
const MAX_RATE: u32 = 1_000_000;
/// The router writes these headers into each request, so `auth-header` cannot pass them on from a server for authentication.
const ROUTER_HEADERS: [&str; 6] = [
    "host",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-port",
    "x-forwarded-proto",
    "x-real-ip",
];
/// These frame a message or belong to one connection, so a fixed value would corrupt responses.
const RESERVED_HEADERS: [&str; 12] = [
    "connection",
    "content-encoding",
    "content-length",
    "content-range",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

pub(super) fn of_service(spec: &ServiceSpec) -> Result<(), Invalid> {
    for labels in [&spec.labels, &spec.task.container.labels] {
        let value = labels.get(UNHEALTHY_LABEL);
        if let Some(value) = value.filter(|it| *it != UNREADY && *it != RESTART) {
            return invalid(format!(
                "invalid value {value:?} of the label {UNHEALTHY_LABEL}: use {UNREADY} or {RESTART}"
            ));
        }
    }
    if !spec.routes.is_empty() && spec.mode.is_job() {
        return invalid("a job cannot have routes: put them on a replicated or global service");
    }
    if !spec.routes.is_empty() && spec.task.uses_host_network() {
        return invalid(
            "a service on the host's network cannot have routes, because routers reach tasks on the ingress network: remove the network host",
        );
    }
    routes(&spec.routes)
}

/// Validates the routes of one service.
pub(crate) fn routes(routes: &[Route]) -> Result<(), Invalid> {
    if routes.len() > MAX_ROUTES_PER_SERVICE {
        return invalid(format!(
            "a service can have at most {MAX_ROUTES_PER_SERVICE} routes: use a wildcard, or several services"
        ));
    }
    routes.iter().try_for_each(route)?;
    if let Some(label) = first_duplicate(routes.iter().map(Route::label)) {
        return invalid(format!("the route {label} is given twice"));
    }
    if let Some(key) = first_duplicate(routes.iter().map(Route::key)) {
        return invalid(format!(
            "two routes are for {key}: keep one; an https route also redirects plain requests"
        ));
    }
    fn source(route: &Route) -> (bool, Option<&String>) {
        (route.internal, route.cert.as_ref().map(|it| &it.name))
    }
    let mut first = std::collections::BTreeMap::new();
    for route in routes.iter().filter(|it| it.https) {
        if *first.entry(&route.host).or_insert(source(route)) != source(route) {
            return invalid(format!(
                "{} has one certificate: give all of its https routes the same cert and issuer options",
                route.host
            ));
        }
    }
    Ok(())
}

pub(crate) fn invalid_route(route: &Route, why: &str) -> Invalid {
    let label = crate::audit::object_name(&route.label());
    Invalid(format!("invalid route {label}: {why}"), None)
}

pub(crate) fn route(route: &Route) -> Result<(), Invalid> {
    let check = || {
        if !route.name.is_empty() && name::secret_or_config_name(&route.name).is_err() {
            return Err(
                "its name may have up to 64 letters, digits, '-', '_' and '.', and begins and ends with a letter or digit"
                    .into(),
            );
        }
        host(&route.host)?;
        path(&route.path)?;
        target(route)?;
        options(route)?;
        readiness(route)?;
        other_paths(route)?;
        forward_auth(route)?;
        headers(route)
    };
    check().map_err(|why: String| invalid_route(route, &why))
}

fn ensure(holds: bool, why: impl Into<String>) -> Result<(), String> {
    if holds { Ok(()) } else { Err(why.into()) }
}

/// Validates a host name in its normal form, which may be a wildcard.
pub(super) fn host(host: &str) -> Result<(), String> {
    ensure(
        (1..=MAX_HOST_BYTES).contains(&host.len()),
        format!("a host name has 1 to {MAX_HOST_BYTES} characters"),
    )?;
    ensure(
        host.is_ascii(),
        format!("the host name {host:?} is not ASCII: write it in punycode (xn--...)"),
    )?;
    ensure(
        !host.contains('/'),
        "write only the host name: leave out the scheme, such as https://, and the path",
    )?;
    let last = host.rsplit('.').next().unwrap_or_default();
    let is_number = !last.is_empty() && last.bytes().all(|b| b.is_ascii_digit());
    ensure(
        !is_number && !host.starts_with('['),
        format!(
            "{host:?} is an IP address: use a host name, by which routes and certificates are selected"
        ),
    )?;
    ensure(
        !host.contains('@'),
        "the URL cannot have a user or a password: use auth=SECRET",
    )?;
    ensure(
        !host.contains(':'),
        "the host name cannot have a port: routers listen on 80 and 443, and the option port=N names the tasks' port",
    )?;
    let is_label = |label: &str| {
        (1..=name::MAX_NAME_LEN).contains(&label.len())
            && !label.starts_with('-')
            && !label.ends_with('-')
            && (label.bytes()).all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-'))
    };
    let mut labels = host.strip_prefix("*.").unwrap_or(host).split('.');
    ensure(
        labels.all(is_label),
        format!(
            "{host:?} is not a host name: use lower-case letters, digits and inner hyphens, at most 63 between dots; a wildcard begins with *."
        ),
    )
}

/// Validates a route's path. Servers disagree on what the refused paths mean, so with one of them a request could
/// pass one route's checks and reach another route's files.
fn path(path: &str) -> Result<(), String> {
    ensure(
        path.len() <= MAX_URL_BYTES,
        format!("the path may have at most {MAX_URL_BYTES} bytes"),
    )?;
    let is_plain = |c: &char| c.is_ascii_alphanumeric() || "/-._~!$&'()+,=:@".contains(*c);
    if let Some(bad) = path.chars().find(|c| !is_plain(c)) {
        return Err(format!(
            "the path cannot contain {bad:?}: use a plain prefix such as /api, which also matches everything below it"
        ));
    }
    let is_normal = |rest: &str| rest.split('/').all(|it| !matches!(it, "" | "." | ".."));
    ensure(
        path == "/" || path.strip_prefix('/').is_some_and(is_normal),
        format!(
            "the path {path:?} must begin with a slash, and cannot have an empty segment, '.' or '..'"
        ),
    )
}

fn target(route: &Route) -> Result<(), String> {
    let Some(url) = &route.redirect else {
        return ensure(
            route.port != 0,
            "add port=N with the port on which the tasks listen, or redirect=URL",
        );
    };
    ensure(
        route.port == 0 && !route.h2c && !route.strip && !route.sticky && route.canary.is_none(),
        "a redirect reaches no task: remove port, protocol, strip, sticky and canary",
    )?;
    ensure(
        !route.tls && route.rewrite.is_none(),
        "a redirect reaches no task: remove protocol and rewrite",
    )?;
    let rest = url.strip_prefix("https://").or(url.strip_prefix("http://"));
    let is_plain = |b: u8| b.is_ascii_graphic() && !br#"?#\"<>*"#.contains(&b);
    let is_url = |rest: &str| {
        rest.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '[')
            && rest.bytes().all(is_plain)
    };
    ensure(
        url.len() <= MAX_URL_BYTES && rest.is_some_and(is_url),
        format!(
            "redirect needs a URL such as https://example.com, in ASCII, without a query or a fragment, and of at most {MAX_URL_BYTES} bytes"
        ),
    )?;
    ensure(
        !url.eq_ignore_ascii_case(&route.url()),
        "it redirects to itself: name another URL",
    )
}

fn is_path_and_query(text: &str) -> bool {
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || b"/-._~!$&'()*+,;=:@%?".contains(&b);
    text.starts_with('/') && text.len() <= MAX_URL_BYTES && text.bytes().all(is_plain)
}

fn other_paths(route: &Route) -> Result<(), String> {
    if let Some(prefix) = &route.rewrite {
        ensure(
            prefix.len() > 1 && !route.strip,
            "rewrite needs a path such as /app, and strip removes the prefix: use one of them",
        )?;
        path(prefix)?;
    }
    ensure(
        route.exact_redirects.len() <= MAX_EXACT_REDIRECTS,
        format!("it may have at most {MAX_EXACT_REDIRECTS} redirect-exact options"),
    )?;
    for (from, to) in &route.exact_redirects {
        path(
            from.strip_suffix('/')
                .filter(|it| !it.is_empty())
                .unwrap_or(from),
        )?;
        let rest = from.strip_prefix(route.path.trim_end_matches('/'));
        ensure(
            rest.is_some_and(|it| it.is_empty() || it.starts_with('/')),
            format!(
                "redirect-exact needs a path within {}, which {from} is not",
                route.path
            ),
        )?;
        let after_scheme = to.strip_prefix("https:/").or(to.strip_prefix("http:/"));
        ensure(
            is_path_and_query(after_scheme.unwrap_or(to)) && to.split('?').next() != Some(from),
            format!(
                "redirect-exact needs another path or a URL after {from}:, URL-encoded and of at most {MAX_URL_BYTES} bytes"
            ),
        )?;
    }
    Ok(())
}

fn forward_auth(route: &Route) -> Result<(), String> {
    let Some(server) = &route.forward_auth else {
        return Ok(());
    };
    ensure(
        route.auth.is_none(),
        "auth and forward-auth both say who may log in: remove one",
    )?;
    let is_name = |it: &str| name::service_name(it).is_ok();
    let (_, full_name) = server.server("");
    ensure(
        is_name(&server.service)
            && is_name(&full_name)
            && server.port != 0
            && is_path_and_query(&server.path),
        "forward-auth needs a service, its port and a URL-encoded path, as in forward-auth=login:4180/check",
    )?;
    ensure(
        server.headers.len() <= MAX_HEADERS && first_duplicate(server.headers.iter()).is_none(),
        format!("it may have at most {MAX_HEADERS} auth-header options, each once"),
    )?;
    server.headers.iter().try_for_each(|name| {
        let is_ours = RESERVED_HEADERS
            .iter()
            .chain(&ROUTER_HEADERS)
            .any(|it| it == name);
        ensure(
            is_header_name(name) && !is_ours,
            format!("auth-header cannot pass {name:?}: name a header such as Remote-User"),
        )
    })
}

fn is_header_name(name: &str) -> bool {
    let is_token = |b| matches!(b, b'a'..=b'z' | b'0'..=b'9') || b"!#$%&'*+-.^_`|~".contains(&b);
    !name.is_empty() && name.bytes().all(is_token)
}

fn readiness(route: &Route) -> Result<(), String> {
    ensure(
        route.forwards() || (route.ready.is_none() && route.ready_seconds.is_none()),
        "a redirect reaches no task: remove ready and ready-timeout",
    )?;
    ensure(
        route.ready.as_deref().is_none_or(is_path_and_query),
        format!(
            "ready needs a path as the task gets it, such as /health, URL-encoded and of at most {MAX_URL_BYTES} bytes"
        ),
    )?;
    ensure(
        route.ready_seconds != Some(0),
        "ready-timeout must be at least 1s",
    )
}

fn options(route: &Route) -> Result<(), String> {
    ensure(
        route.https || !(route.hsts || route.internal || route.cert.is_some()),
        "hsts, cert and issuer need a URL that begins with https://",
    )?;
    ensure(
        !(route.internal && route.cert.is_some()),
        "cert and issuer both say where the certificate comes from: remove one",
    )?;
    ensure(
        route.canary.is_none_or(|share| share <= 100),
        "canary must be from 0% to 100%",
    )?;
    ensure(
        route.allow.len() <= MAX_ALLOWED,
        format!("it may have at most {MAX_ALLOWED} allow options: use larger subnets"),
    )?;
    let is_count = |it: u32| (1..=MAX_RATE).contains(&it);
    ensure(
        route
            .rate
            .is_none_or(|it| is_count(it.requests) && it.burst.is_none_or(is_count)),
        format!("rate and burst must be from 1 to {MAX_RATE}, as in rate=10/s,burst=50"),
    )?;
    let mut secrets = route.secrets();
    ensure(
        secrets.all(|it| name::secret_or_config_name(&it.name).is_ok()),
        "auth and cert take the name of a secret, as in auth=users",
    )
}

fn headers(route: &Route) -> Result<(), String> {
    let sizes = route.headers.iter().map(|(name, it)| name.len() + it.len());
    ensure(
        route.headers.len() <= MAX_HEADERS && sizes.sum::<usize>() <= MAX_HEADER_BYTES,
        format!("it may set at most {MAX_HEADERS} headers, with {MAX_HEADER_BYTES} bytes in all"),
    )?;
    for (name, value) in &route.headers {
        ensure(
            is_header_name(name),
            format!("{name:?} is not the name of a header: use header=Name:value"),
        )?;
        ensure(
            !RESERVED_HEADERS.contains(&name.as_str()),
            format!(
                "the header {name} describes the connection or the framing, so a route cannot set it"
            ),
        )?;
        ensure(
            value.bytes().all(|b| matches!(b, b' '..=b'~')) && value.trim() == value,
            format!(
                "the value of the header {name} may only have printable ASCII, without spaces at its ends"
            ),
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_url_is_not_a_host_name() {
        let why = super::host("https://x.example.com").unwrap_err();
        assert!(why.contains("leave out the scheme"), "{why}");
    }
}
