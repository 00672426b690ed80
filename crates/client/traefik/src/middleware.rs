//! Turns middlewares into options. Reasons quote no values, which may be hashes or tokens.

use crate::labels::{Definitions, Settings, ensure, find, get, is_true, list};
use crate::route::{MAX_URL_BYTES, Route, is_made_of};
use crate::{Service, headers, paths};
use std::num::{NonZeroU16, NonZeroU32};

/// The maximum middlewares of a router, with those in chains. It ends a chain that contains itself.
const MAX_MIDDLEWARES: usize = 64;
/// The maximum bytes of a secret's name, as in Docker.
const MAX_SECRET_BYTES: usize = 64;
/// The maximum requests in `rate` and `burst`, as the daemon accepts them.
const MAX_REQUESTS: u64 = 1_000_000;
/// The units of a period, with their seconds.
const UNITS: [(&str, u64); 3] = [("s", 1), ("m", 60), ("h", 3600)];
const ONE_LOGIN: &str = "a route has only one kind of authentication";

pub(crate) fn apply_all(route: &mut Route, all: &Definitions, names: &str) {
    chain(route, all, names, &mut 0);
    let headers = route
        .headers
        .iter()
        .map(|(name, value)| ("header", format!("{name}:{value}")));
    route.options.extend(headers);
}

fn chain(route: &mut Route, all: &Definitions, names: &str, count: &mut usize) {
    for name in list(names) {
        // No request gets past a redirect.
        if *count > MAX_MIDDLEWARES || route.has(&["redirect"]) {
            return;
        }
        *count += 1;
        let applied = apply(route, all, name, count);
        route.require(&format!("middleware {name}"), applied);
    }
}

fn apply(
    route: &mut Route,
    all: &Definitions,
    name: &str,
    count: &mut usize,
) -> Result<(), String> {
    ensure(*count <= MAX_MIDDLEWARES, "the chain is too long")?;
    let (owners, labels) = find(all, &all.middlewares, name)?;
    let (mut kind, mut settings) = ("", Settings::new());
    for (key, value) in labels {
        let (first, rest) = key.split_once('.').unwrap_or((key, ""));
        ensure(kind.is_empty() || kind == first, "it has several types")?;
        kind = first;
        settings.insert(rest.into(), value);
    }
    let value = |key| get(&settings, key);
    let only = |known: &str| match settings
        .keys()
        .find(|key| !list(known).any(|it| it == *key))
    {
        Some(key) => Err(format!("routes lack {kind}.{key}")),
        None => Ok(()),
    };
    let lacks = |what: &str| format!("middleware {name}: routes lack {what}");
    match kind {
        "stripprefix" | "replacepathregex" | "redirectregex" | "forwardauth"
            if route.has(&["strip", "rewrite"]) =>
        {
            return Err("it follows a change of the path, which a route makes last".into());
        }
        "chain" => {
            only("middlewares")?;
            chain(route, all, value("middlewares"), count);
        }
        "redirectscheme" => {
            ensure(
                value("scheme") == "https" && matches!(value("port"), "" | "443"),
                "routes redirect only to HTTPS on port 443",
            )?;
            route.upgrades = true;
        }
        "redirectregex" => {
            paths::redirect(route, value("regex"), value("replacement"))?;
            if route.has(&["redirect"]) && !is_true(value("permanent")) {
                route.steps.push(format!(
                    "check that the redirect of {} may be permanent, unlike that of middleware {name}",
                    route.url()
                ));
            }
        }
        "replacepathregex" => paths::replace(route, value("regex"), value("replacement"))?,
        "stripprefix" => {
            only("prefixes,forceslash")?;
            paths::strip(route, value("prefixes"))?;
        }
        "addprefix" => paths::add(route, value("prefix"))?,
        "basicauth" => {
            only("users,usersfile,realm,removeheader,headerfield")?;
            basic_auth(route, name, all.secret_suffix, &settings)?;
        }
        "forwardauth" => {
            only("address,authresponseheaders,trustforwardheader,maxresponsebodysize")?;
            forward_auth(route, all.services, owners[0], &settings)?;
        }
        "ipallowlist" | "ipwhitelist" => {
            only("sourcerange,rejectstatuscode")?;
            route.allow(list(value("sourcerange")).map(String::from).collect())?;
        }
        "headers" => headers::apply(route, name, &settings),
        "compress" if value("") == "false" => {}
        "compress" => {
            route.set("compress", "")?;
            route.missing.extend(
                settings
                    .keys()
                    .filter(|it| !it.is_empty())
                    .map(|it| lacks(it)),
            );
        }
        "buffering" => {
            let others = ["maxresponsebodybytes", "retryexpression"].into_iter();
            route.missing.extend(
                others
                    .filter(|it| !matches!(value(it), "" | "0"))
                    .map(lacks),
            );
            if let bytes @ 1.. = number(value("maxrequestbodybytes"))? {
                route.set("max-body", bytes)?;
            }
        }
        "ratelimit" => {
            only("average,period,burst")?;
            rate(route, &settings)?;
        }
        // These never decide who is admitted.
        "retry" | "errors" | "circuitbreaker" | "contenttype" | "grpcweb" => {
            route.missing.push(lacks(kind))
        }
        "plugin" => return Err("routes have no plugins".into()),
        _ => return Err(format!("routes lack {kind}")),
    }
    Ok(())
}

fn number(text: &str) -> Result<u64, &'static str> {
    let number = if text.is_empty() {
        Ok(0)
    } else {
        text.parse::<i64>()
    };
    number
        .ok()
        .and_then(|it| it.try_into().ok())
        .ok_or("a number cannot be read")
}

fn rate(route: &mut Route, settings: &Settings) -> Result<(), String> {
    let average = number(get(settings, "average"))?;
    if average == 0 {
        return Ok(());
    }
    let period = *settings.get("period").unwrap_or(&"1");
    let split = UNITS
        .iter()
        .find_map(|it| Some((period.strip_suffix(it.0)?, it.1)));
    let (count, unit) = split.unwrap_or((period, 1));
    let count: NonZeroU32 = count.parse().or(Err("its period is not in s, m or h"))?;
    let seconds = u64::from(count.get()) * unit;
    let rates = UNITS.map(|it| (it.0, average.saturating_mul(it.1)));
    let (unit, total) = rates
        .into_iter()
        .find(|it| it.1 % seconds == 0)
        .unwrap_or(rates[2]);
    // Traefik's default burst is one request.
    let (rate, burst) = (total / seconds, number(get(settings, "burst"))?.max(1));
    ensure(
        rate > 0 && rate.max(burst) <= MAX_REQUESTS,
        "its rate is out of range",
    )?;
    route.set("rate", format!("{rate}/{unit}"))?;
    route.set("burst", burst)
}

fn basic_auth(
    route: &mut Route,
    name: &str,
    suffix: &str,
    settings: &Settings,
) -> Result<(), String> {
    ensure(!route.has(&["forward-auth"]), ONE_LOGIN)?;
    let name = name.split('@').next().unwrap_or(name);
    let secret = format!("htpasswd-{name}{suffix}");
    let is_name = is_made_of(name, "-_") && !name.ends_with(['-', '_']);
    ensure(
        is_name && secret.len() <= MAX_SECRET_BYTES,
        "its name does not suit a secret",
    )?;
    route.set("auth", &secret)?;
    route.steps.push(format!(
        "write the users of middleware {name} to FILE, one per line and with $ for $$, and run 'starling secret create {secret} FILE'"
    ));
    if !list(get(settings, "users")).all(|it| it.contains(":$2") || it.contains(":$apr1$")) {
        route.steps.push(format!(
            "hash the passwords of middleware {name} again with 'htpasswd -B'"
        ));
    }
    if !is_true(get(settings, "removeheader")) {
        route.steps.push(format!(
            "check that the tasks behind middleware {name} do not need the header Authorization: auth removes it, and sends X-Forwarded-User"
        ));
    }
    // A client could forge any other header that the task trusts.
    let field = get(settings, "headerfield");
    ensure(
        field.is_empty() || field.eq_ignore_ascii_case("x-forwarded-user"),
        "tasks get the user only in X-Forwarded-User",
    )
}

fn forward_auth(
    route: &mut Route,
    services: &[Service],
    definer: usize,
    settings: &Settings,
) -> Result<(), String> {
    const NO_SERVICE: &str = "its address is not http://SERVICE:PORT/PATH with one known service";
    ensure(!route.has(&["auth"]), ONE_LOGIN)?;
    let address = get(settings, "address")
        .strip_prefix("http://")
        .ok_or(NO_SERVICE)?;
    ensure(
        address.len() <= MAX_URL_BYTES && is_made_of(address, "/-._~&+,=:%?"),
        NO_SERVICE,
    )?;
    let (authority, path) = address.split_once('/').unwrap_or((address, ""));
    let (host, port) = authority.split_once(':').unwrap_or((authority, "80"));
    let port: NonZeroU16 = port.parse().or(Err(NO_SERVICE))?;
    let host = host.strip_prefix("tasks.").unwrap_or(host);
    let answers = |it: &&Service| it.name == host || it.aliases.iter().any(|alias| *alias == host);
    let mut servers = Vec::from_iter(services.iter().filter(answers));
    if servers.len() > 1 {
        servers.retain(|it| it.stack() == services[definer].stack());
    }
    let [server] = servers[..] else {
        return Err(NO_SERVICE.into());
    };
    let short = |stack| {
        server
            .name
            .strip_prefix(&format!("{stack}_"))
            .ok_or(NO_SERVICE)
    };
    let name = match (server.stack(), services[route.owner].stack()) {
        (None, None) => server.name.into(),
        (None, Some(_)) => return Err("a stack cannot name a server outside of any stack".into()),
        (Some(stack), own) if own == Some(stack) => short(stack)?.into(),
        (Some(stack), _) => format!("{}@{stack}", short(stack)?),
    };
    route.set("forward-auth", format!("{name}:{port}/{path}"))?;
    route.steps.push(format!(
        "check that service {} has a route with port={port}",
        server.name
    ));
    for header in list(get(settings, "authresponseheaders")) {
        let option = ("auth-header", header.to_ascii_lowercase());
        headers::check_name(&option.1)?;
        if !route.options.contains(&option) {
            route.options.push(option);
        }
    }
    Ok(())
}
