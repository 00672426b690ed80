//! Routes, the swarm's settings for them, and floating addresses.

use super::additions::pick;
use super::{invalid, timestamp};
use crate::ApiError;
use api_types::routing as json;
use api_types::starling::{Change, StarlingSwarmSpec};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ipnet::IpNet;
use model::address::AddressSpec;
use model::route::Route;
use model::routing::{RouteStatus, RoutingSettings};
use model::site_certificate::{AccountBinding, CertificateSource};
use model::{ClusterSpec, ServiceSpec};
use std::net::IpAddr;

const BINDING: &str = "--acme-eab-id and --acme-eab-key-file (ACMEBindingID, ACMEBindingKey)";

/// Reads the routes from the service's labels.
pub(super) fn of_labels(spec: &ServiceSpec) -> Result<Vec<Route>, ApiError> {
    let routes = model::route::of_labels(&spec.labels);
    routes.map_err(|why| {
        invalid(format!(
            "{} (set by a label, --route or --route-add)",
            why.0
        ))
    })
}

/// A route as clients see it.
pub(crate) fn route(status: RouteStatus) -> json::Route {
    let route = status.route;
    let protocol = match (&route.redirect, route.h2c) {
        (Some(_), _) => "",
        (None, true) => "h2c",
        _ if route.tls => "https",
        (None, false) => "http",
    };
    json::Route {
        url: route.url(),
        key: route.key(),
        host: route.host,
        name: route.name,
        service_id: status.service.to_string(),
        service_name: status.service_name,
        stack: status.stack,
        options: json::RouteOptions {
            port: route.port,
            protocol: protocol.into(),
            redirect: route.redirect.unwrap_or_default(),
            strip: route.strip,
            rewrite: route.rewrite.unwrap_or_default(),
            exact_redirects: route.exact_redirects,
            max_body: route.max_body.unwrap_or_default(),
            rate: route.rate.map(|it| it.to_string()).unwrap_or_default(),
            burst: route.rate.and_then(|it| it.burst),
            forward_auth: route
                .forward_auth
                .as_ref()
                .map(ToString::to_string)
                .unwrap_or_default(),
            auth_headers: route.forward_auth.unwrap_or_default().headers,
            sticky: route.sticky,
            hsts: route.hsts,
            compress: route.compress,
            log: route.log,
            allow: route.allow.iter().map(ToString::to_string).collect(),
            auth: route.auth.unwrap_or_default().name,
            cert: route.cert.unwrap_or_default().name,
            issuer: if route.internal { "internal" } else { "" }.into(),
            headers: route.headers,
            canary: route.canary,
            ready: route.ready.unwrap_or_default(),
            ready_seconds: route.ready_seconds,
        },
        ready: status.ready,
        error: status.error,
        certificate: status
            .certificate
            .map(|certificate| json::RouteCertificate {
                source: match certificate.source {
                    CertificateSource::Internal => "internal",
                    CertificateSource::Acme => "acme",
                    CertificateSource::Secret => "secret",
                }
                .into(),
                expires_at: certificate.not_after.map(timestamp),
                problem: certificate.problem,
                retry_at: certificate.retry_at.map(timestamp),
            }),
    }
}

/// The part of the swarm's spec that has these settings.
pub(super) fn settings_out(settings: &RoutingSettings) -> StarlingSwarmSpec {
    fn shown<T: Default + PartialEq>(value: T) -> Change<T> {
        Change::shown(Some(value).filter(|it| *it != T::default()))
    }
    let proxies = settings.trusted_proxies.iter().map(ToString::to_string);
    StarlingSwarmSpec {
        acme_email: shown(settings.acme_email.clone()),
        acme_directory: shown(settings.acme_directory.clone()),
        acme_ca: shown(settings.acme_ca.clone()),
        acme_binding_id: Change::shown(settings.acme_binding.as_ref().map(|it| it.id.clone())),
        trusted_proxies: shown(proxies.collect()),
        router_constraints: shown(settings.router_constraints.clone()),
        ..Default::default()
    }
}

/// The settings after an update. A setting that is omitted keeps its value, and Docker's client omits them all.
pub(super) fn settings(
    sent: StarlingSwarmSpec,
    base: &RoutingSettings,
) -> Result<RoutingSettings, ApiError> {
    const PROXIES: &str = "--trusted-proxy (TrustedProxies)";
    let subnet = |text: &String| {
        let single = || text.parse::<IpAddr>().ok().map(IpNet::from);
        let net = text.parse::<IpNet>().ok().or_else(single);
        let wrong = || format!("{PROXIES}: {text:?} is not a subnet such as 192.0.2.0/24");
        net.map(|it| it.trunc()).ok_or_else(|| invalid(wrong()))
    };
    // Each setting is checked as it is added, so that a refusal names it.
    let check = |spec: &ClusterSpec, what: &str| {
        model::validate::cluster(spec).map_err(|why| invalid(format!("{what}: {}", why.0)))
    };
    let mut spec = ClusterSpec::default();
    spec.routing.acme_email = pick(sent.acme_email, &base.acme_email, Ok)?;
    check(&spec, "--acme-email (ACMEEmail)")?;
    spec.routing.acme_directory = pick(sent.acme_directory, &base.acme_directory, Ok)?;
    check(&spec, "--acme-directory (ACMEDirectory)")?;
    spec.routing.acme_ca = pick(sent.acme_ca, &base.acme_ca, Ok)?;
    check(&spec, "--acme-ca (ACMECACert)")?;
    let (key, known) = (&sent.acme_binding_key.0, base.acme_binding.as_ref());
    spec.routing.acme_binding = binding(sent.acme_binding_id, key, known)?;
    check(&spec, BINDING)?;
    spec.routing.trusted_proxies = pick(sent.trusted_proxies, &base.trusted_proxies, |all| {
        all.iter().map(subnet).collect()
    })?;
    check(&spec, PROXIES)?;
    spec.routing.router_constraints = pick(sent.router_constraints, &base.router_constraints, Ok)?;
    check(&spec, "--router-constraint (RouterConstraints)")?;
    Ok(spec.routing)
}

/// The ACME account binding after an update. If a client sends back the known ID without a key, the known key is kept.
fn binding(
    id: Change<String>,
    key: &str,
    known: Option<&AccountBinding>,
) -> Result<Option<AccountBinding>, ApiError> {
    let known_id = known.map(|it| it.id.clone()).unwrap_or_default();
    let id = pick(id, &known_id, Ok)?;
    let refused = |why: &str| invalid(format!("{BINDING}: {why}"));
    match (id.is_empty(), key.is_empty()) {
        (true, true) => Ok(None),
        (false, true) if id == known_id => Ok(known.cloned()),
        (true, false) | (false, true) => Err(refused("give both the ID and its key")),
        (false, false) => {
            // Some CAs show the key with padding, or in the standard alphabet.
            let text = key.trim().trim_end_matches('=');
            let key = BASE64_URL_SAFE_NO_PAD.decode(text.replace('+', "-").replace('/', "_"));
            // The decoder's error is dropped, because it quotes a byte of the key.
            let key =
                key.map_err(|_| refused("the key must be in base64url, as the CA shows it"))?;
            Ok(Some(AccountBinding { id, key }))
        }
    }
}

/// Converts and validates a floating address.
pub(crate) fn address_spec(sent: json::AddressSpec) -> Result<AddressSpec, ApiError> {
    let address = sent.address.parse().map_err(|_| {
        invalid(format!(
            "invalid address {:?}: write it with its prefix length, such as 192.0.2.10/24",
            sent.address
        ))
    })?;
    // Each field is checked as it is added, so that a refusal names it.
    let check = |spec: &AddressSpec, what: &str| {
        (spec.validate()).map_err(|why| invalid(format!("{what}: {}", why.0)))
    };
    let mut spec = AddressSpec {
        address,
        ..Default::default()
    };
    spec.validate()?;
    spec.interface = sent.interface;
    check(&spec, "--interface (Interface)")?;
    spec.constraints = sent.constraints;
    check(&spec, "--constraint (Constraints)")?;
    spec.on_move = sent.on_move;
    check(&spec, "--on-move (OnMove)")?;
    spec.provider = sent.provider;
    check(&spec, "--provider (Provider)")?;
    Ok(spec)
}
