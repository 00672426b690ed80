//! `/users`.

use super::swarm::cluster;
use crate::body::{self, Body, json, json_with, read_json};
use crate::login::Login;
use crate::router::Call;
use crate::{Api, ApiError};
use api_types::user::{
    self as out, CertificateRequest, UserCreateRequest, UserCredentials, UserSpec,
};
use http::{Response, StatusCode};
use model::actor::{Grant, UserRole};
use model::cluster::RootCa;
use model::control::{ControlError, Write};
use model::user::{User, UserAction, UserCertificate, UserWrite};
use model::{Cluster, Timestamp};
use std::net::{IpAddr, Ipv6Addr};
use std::ops::RangeInclusive;
use std::time::Duration;

/// The default validity of a certificate: one year, as for the clients of Kubernetes.
const DEFAULT_EXPIRY: Duration = Duration::from_secs(365 * 24 * 3600);
/// The longest validity of a certificate: ten years, well within that of the CA.
const MAX_EXPIRY: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
/// The length limit of a DNS name, in bytes.
const MAX_HOST_LEN: usize = 253;

/// Route `user.whoami`: Returns the caller's name and rights.
/// - Response 200 (`user::Caller`)
pub(crate) fn whoami(call: &Call) -> Response<Body> {
    let actor = &call.api.actor;
    json(&out::Caller {
        name: actor.name.clone(),
        spec: spec(&actor.grant),
    })
}

/// Route `user.list`: Lists the users.
/// - Response 200 (`Vec<user::User>`)
pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let cluster = cluster(&call.api).await?;
    Ok(json(&Vec::from_iter(cluster.users.list.iter().map(shown))))
}

/// Route `user.inspect`: Returns a user.
/// - Response 200 (`user::User`)
pub(crate) async fn inspect(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let cluster = cluster(&call.api).await?;
    Ok(json(&shown(find(&cluster, name)?)))
}

/// Route `user.create`: Creates a user and its certificate. Users connect to `Starling.APIPort` of the swarm's spec.
/// - Query `confirm` (`String`): The existing stacks that may become disposable, separated by commas.
/// - Body (`user::UserCreateRequest`)
/// - Response 201 (`user::UserCredentials`)
pub(crate) async fn create(call: Call) -> Result<Response<Body>, ApiError> {
    let confirmed = confirmed(&call);
    let request: UserCreateRequest = read_json(&call.headers, call.body).await?;
    let grant = grant(&request.name, request.spec)?;
    let api = &call.api;
    let mut bytes = [0; model::id::ID_BYTES];
    bytes[1..].copy_from_slice(&api.host.random().to_be_bytes());
    let id = model::id::encode(bytes);
    loop {
        let cluster = cluster(api).await?;
        let own_address = api.swarm.local().node_addr;
        let issued = issue(api, &cluster, &id, &request.certificate, &own_address)?;
        let action = UserAction::Create {
            id: id.clone(),
            grant: grant.clone(),
            certificate: issued.stored,
            ca: issued.ca,
        };
        match write(
            api,
            call.login.as_deref(),
            &request.name,
            action,
            confirmed.clone(),
        )
        .await
        {
            // A concurrent request has created the CA, so the next attempt uses it.
            Err(ControlError::OutOfSequence) if cluster.users.ca.is_none() => {}
            Err(error) => return Err(error.into()),
            Ok(()) => return Ok(json_with(StatusCode::CREATED, &issued.answer)),
        }
    }
}

/// Route `user.update`: Replaces a user's rights.
/// - Query `version` (`Required<u64>`): The `Version.Index` that was read.
/// - Query `confirm` (`String`): The existing stacks that may become disposable, separated by commas.
/// - Body (`user::UserSpec`)
/// - Response 200
pub(crate) async fn update(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let (version, confirmed) = (call.query.version("user")?, confirmed(&call));
    let grant = grant(name, read_json(&call.headers, call.body).await?)?;
    let action = UserAction::Update { version, grant };
    write(&call.api, call.login.as_deref(), name, action, confirmed).await?;
    Ok(body::empty(StatusCode::OK))
}

/// Route `user.renew`: Replaces a user's certificate.
/// - Body (`user::CertificateRequest`)
/// - Response 200 (`user::UserCredentials`)
pub(crate) async fn renew(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let request: CertificateRequest = read_json(&call.headers, call.body).await?;
    let cluster = cluster(&call.api).await?;
    let user = find(&cluster, name)?;
    let issued = issue(
        &call.api,
        &cluster,
        &user.id,
        &request,
        &user.certificate.host,
    )?;
    let action = UserAction::Renew {
        id: user.id.clone(),
        certificate: issued.stored,
    };
    write(&call.api, call.login.as_deref(), name, action, Vec::new()).await?;
    Ok(json(&issued.answer))
}

/// Route `user.remove`: Removes a user.
/// - Response 204
pub(crate) async fn remove(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    write(
        &call.api,
        call.login.as_deref(),
        name,
        UserAction::Remove,
        Vec::new(),
    )
    .await?;
    Ok(body::empty(StatusCode::NO_CONTENT))
}

fn confirmed(call: &Call) -> Vec<String> {
    let names = call.query.get("confirm").split_terminator(',');
    names.map(str::to_owned).collect()
}

/// Applies a change. An admin who changes its own user still gets the response, which may hold its next certificate.
async fn write(
    api: &Api,
    login: Option<&Login>,
    name: &str,
    action: UserAction,
    confirmed: Vec<String>,
) -> Result<(), ControlError> {
    let _open = match login {
        Some(login) if api.actor.name == name => Some(login.keep_open().await),
        _ => None,
    };
    let name = name.to_owned();
    let write = Write::User(Box::new(UserWrite {
        name,
        action,
        confirmed,
    }));
    api.write(write).await.map(drop)
}

fn find<'a>(cluster: &'a Cluster, name: &str) -> Result<&'a User, ApiError> {
    let missing = || ApiError::not_found(format!("user {name} not found"));
    cluster.users.named(name).ok_or_else(missing)
}

/// A new certificate. It identifies nobody until `stored` is written.
struct Issued {
    ca: RootCa,
    stored: UserCertificate,
    answer: UserCredentials,
}

fn issue(
    api: &Api,
    cluster: &Cluster,
    id: &str,
    request: &CertificateRequest,
    default_host: &str,
) -> Result<Issued, ApiError> {
    let validity = match u64::try_from(request.expiry).map(Duration::from_nanos) {
        Ok(Duration::ZERO) => DEFAULT_EXPIRY,
        Ok(validity) if validity <= MAX_EXPIRY => validity,
        _ => {
            return Err(ApiError::bad_request(
                "the expiry must be positive and at most 87600h (ten years)",
            ));
        }
    };
    let host = match request.host.as_str() {
        "" => default_host,
        given => host(given)?,
    };
    let port = cluster.spec.api_port;
    if port == 0 {
        return Err(ApiError::bad_request(
            "the managers do not serve users yet: run 'starling swarm update --api-port 2376' first",
        ));
    }
    let signed = api
        .swarm
        .certify_user(cluster.users.ca.as_ref(), &request.csr, id, validity)?;
    let expires_at = Timestamp(api.host.now()) + validity;
    Ok(Issued {
        answer: UserCredentials {
            id: id.into(),
            certificate: signed.pem,
            ca: signed.ca.cert_pem.clone(),
            endpoint: match host.parse::<Ipv6Addr>() {
                Ok(_) => format!("tcp://[{host}]:{port}"),
                Err(_) => format!("tcp://{host}:{port}"),
            },
            expires_at: time(expires_at),
        },
        stored: UserCertificate {
            fingerprint: signed.fingerprint,
            expires_at,
            host: host.into(),
        },
        ca: signed.ca,
    })
}

fn host(given: &str) -> Result<&str, ApiError> {
    let host = given.trim_matches(['[', ']']);
    let is_label = |label: &str| {
        !label.is_empty()
            && label
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
    };
    if host.parse::<IpAddr>().is_ok()
        || (host.len() <= MAX_HOST_LEN && host.split('.').all(is_label))
    {
        return Ok(host);
    }
    Err(ApiError::bad_request(format!(
        "invalid address {given:?}: give a DNS name or an IP address, without a port"
    )))
}

fn grant(name: &str, spec: UserSpec) -> Result<Grant, ApiError> {
    let Some(role) = UserRole::ALL
        .into_iter()
        .find(|role| role.name() == spec.role)
    else {
        return Err(ApiError::bad_request(format!(
            "invalid role {:?}: use monitor, viewer, deployer or admin",
            spec.role
        )));
    };
    let ports = spec.ports.iter().map(|text| {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        match (first.parse(), last.parse()) {
            (Ok(first), Ok(last)) => Ok(first..=last),
            _ => Err(ApiError::bad_request(format!(
                "invalid port range {text:?}: write for example 8080 or 8000-8099"
            ))),
        }
    });
    let mut ports: Vec<RangeInclusive<u16>> = ports.collect::<Result<_, _>>()?;
    ports.sort_by_key(|range| (*range.start(), *range.end()));
    ports.dedup();
    let stacks = spec.stacks.into_iter().collect();
    let grant = Grant {
        builds: spec.build,
        disposable: spec.disposable,
        role,
        stacks,
        ports,
        hosts: spec
            .hosts
            .iter()
            .map(|it| model::route::normal_host(it))
            .collect(),
    };
    model::validate::user(name, &grant).map_err(|error| ApiError::bad_request(error.0))?;
    Ok(grant)
}

fn time(at: Timestamp) -> api_types::Timestamp {
    api_types::Timestamp::from_unix_nanos(at.0)
}

fn spec(grant: &Grant) -> UserSpec {
    let range = |range: &RangeInclusive<u16>| match (range.start(), range.end()) {
        (first, last) if first == last => first.to_string(),
        (first, last) => format!("{first}-{last}"),
    };
    UserSpec {
        role: grant.role.name().into(),
        stacks: grant.stacks.iter().cloned().collect(),
        ports: grant.ports.iter().map(range).collect(),
        hosts: grant.hosts.iter().cloned().collect(),
        build: grant.builds,
        disposable: grant.disposable,
    }
}

fn shown(user: &User) -> out::User {
    let digest = user.certificate.fingerprint.0;
    out::User {
        id: user.id.clone(),
        version: api_types::Version {
            index: user.version,
        },
        created_at: time(user.created_at),
        name: user.name.clone(),
        spec: spec(&user.grant),
        expires_at: time(user.certificate.expires_at),
        fingerprint: notation::text::hex(&digest),
    }
}
