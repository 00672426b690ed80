//! The routes of a service: their secrets, and their conflicts with other services.

use super::{
    FOREIGN_SERVICE, Rejected, RequestContext, ensure_managers_have, invalid, networks,
    precondition,
};
use model::route::{BCRYPT_COSTS, HTTP_PORT, HTTPS_PORT, Route, RouteSecret};
use model::{Feature, Service, ServiceSpec};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The characters of a bcrypt hash after its cost: the salt and the digest.
const BCRYPT_CHARS: usize = 53;

/// A client's spec, with the IDs of its routes' secrets.
pub(super) fn resolve(
    context: &RequestContext<'_>,
    old: Option<&Service>,
    mut spec: Arc<ServiceSpec>,
) -> Arc<ServiceSpec> {
    let routes = access::resolve_routes(context.view, context.grant, old, &spec);
    if routes != spec.routes {
        Arc::make_mut(&mut spec).routes = routes;
    }
    spec
}

/// Checks the resolved routes of a spec, and that its ports leave room for the routers.
pub(super) fn check(
    context: &RequestContext<'_>,
    old: Option<&Service>,
    spec: &ServiceSpec,
) -> Result<(), Rejected> {
    let view = context.view;
    // An earlier version stored the label for unhealthy tasks like any other.
    let had = old.map(|old| old.spec.features()).unwrap_or_default();
    for feature in [Feature::Routes, Feature::Unready] {
        if spec.features().has(feature) && !had.has(feature) {
            ensure_managers_have(view, feature)?;
        }
    }
    let name = |other: &Service| match context.may_name(other) {
        true => format!("service {}", other.spec.name),
        false => FOREIGN_SERVICE.into(),
    };
    if let Some(why) = view.route_conflict(old.map(|it| &it.id), spec, &name) {
        return invalid(why);
    }
    if spec.routes.is_empty() {
        return Ok(());
    }
    let mut own = networks::manager_ports(context);
    own.extend(view.cluster().map(|it| it.spec.api_port));
    if let Some(port) = [HTTP_PORT, HTTPS_PORT].iter().find(|it| own.contains(it)) {
        return precondition(format!(
            "routes need port {port} of the hosts, on which the managers listen: move the managers to another port first"
        ));
    }
    secrets_are_usable(context, spec, |it| &it.auth, users)?;
    secrets_are_usable(context, spec, |it| &it.cert, certificate)
}

/// Checks the secrets of one option with `content`, whose errors must not quote what they read.
fn secrets_are_usable(
    context: &RequestContext<'_>,
    spec: &ServiceSpec,
    option: fn(&Route) -> &Option<RouteSecret>,
    content: fn(&str) -> Result<(), String>,
) -> Result<(), Rejected> {
    let mut seen = BTreeSet::new();
    let secrets = spec.routes.iter().flat_map(option);
    for RouteSecret { name, id } in secrets.filter(|it| seen.insert(&it.id)) {
        let Some(secret) = id.as_ref().and_then(|id| context.view.secret_or_config(id)) else {
            return invalid(format!(
                "secret not found: {name}: create it, and then set the route that names it"
            ));
        };
        let text = String::from_utf8_lossy(&secret.spec.data.0);
        if let Err(why) = content(text.trim_start_matches('\u{feff}')) {
            return invalid(format!(
                "a route cannot use secret {}: {why}",
                secret.spec.name
            ));
        }
    }
    Ok(())
}

/// Checks the form of a chain and its key. Routers check that they belong together.
fn certificate(text: &str) -> Result<(), String> {
    let has = |kind: &str| {
        let block = text.split_once(&format!("-----BEGIN {kind}-----"));
        block.is_some_and(|(_, rest)| rest.contains(&format!("-----END {kind}-----")))
    };
    if !has("CERTIFICATE") {
        return Err("it has no certificate in PEM: put the chain and its key into one file".into());
    }
    if has("ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err("its key is encrypted: remove the passphrase with 'openssl pkey'".into());
    }
    let mut kinds = ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY"].into_iter();
    match kinds.any(has) {
        true => Ok(()),
        false => {
            Err("it has no private key in PEM: put the chain and its key into one file".into())
        }
    }
}

fn users(text: &str) -> Result<(), String> {
    let lines = (1..).zip(text.lines().map(str::trim));
    let mut lines = lines
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
        .peekable();
    let why = match lines.peek().is_none() {
        true => Some("it has no user".to_owned()),
        false => lines
            .find(|(_, line)| !is_user(line))
            .map(|(number, _): (usize, _)| {
                let (least, most) = BCRYPT_COSTS.into_inner();
                format!(
                    "line {number} is not USER:HASH with a bcrypt hash of cost {least} to {most}"
                )
            }),
    };
    why.map_or(Ok(()), |why| {
        Err(format!("{why}: write it with 'htpasswd -nB USER'"))
    })
}

fn is_user(line: &str) -> bool {
    let (user, hash) = line.split_once(':').unwrap_or_default();
    let parts = Vec::from_iter(hash.splitn(4, '$'));
    let ["", "2a" | "2b" | "2y", cost, rest] = parts[..] else {
        return false;
    };
    let is_digit = |b: u8| b.is_ascii_alphanumeric() || b == b'.' || b == b'/';
    !user.is_empty()
        && cost.len() == 2
        && cost.parse().is_ok_and(|cost| BCRYPT_COSTS.contains(&cost))
        && rest.len() == BCRYPT_CHARS
        && rest.bytes().all(is_digit)
}
