//! `/routes`: the routes of services, and their certificates.

pub(crate) mod counters;
mod fan_out;
pub(crate) mod logs;

pub(super) use fan_out::hostname;

use crate::body::{self, Body, json};
use crate::router::Call;
use crate::{Api, ApiError, convert};
use api_types::routing::RouteCa;
use http::{Response, StatusCode};
use model::ServiceSpec;
use model::control::{ControlError, Query, Selector, Write};
use model::routing::{RouteStatus, RoutingWrite};

/// The routes that the caller may see.
async fn visible(api: &Api) -> Result<Vec<RouteStatus>, ApiError> {
    Ok(api.swarm.query(Query::Routes).await?.routes)
}

/// Requests a change, and responds with `status`.
pub(super) async fn write(
    api: &Api,
    write: RoutingWrite,
    status: StatusCode,
) -> Result<Response<Body>, ApiError> {
    api.write(Write::Routing(Box::new(write))).await?;
    Ok(body::empty(status))
}

/// Route `route.list`: Lists the routes that are in force. A deployer gets those of its stacks.
/// - Response 200 (`Vec<routing::Route>`)
pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let routes = visible(&call.api).await?.into_iter();
    Ok(json(&Vec::from_iter(routes.map(convert::route))))
}

/// Route `route.ca`: Returns the certificate of the CA that signs for names without a public certificate.
/// - Response 200 (`routing::RouteCa`)
pub(crate) async fn ca(call: Call) -> Result<Response<Body>, ApiError> {
    let cluster = super::swarm::cluster(&call.api).await?;
    let Some(ca) = &cluster.routing.ca else {
        let text = "the swarm has no CA for routes yet: it is created for the first https route that needs it";
        return Err(ControlError::NotFound(text.into()).into());
    };
    let certificate = ca.cert_pem.clone();
    Ok(json(&RouteCa { certificate }))
}

/// Route `route.renew`: Requests a new certificate for a host name. `GET /routes` shows the outcome.
/// - Response 202
pub(crate) async fn renew(call: Call, host: &str) -> Result<Response<Body>, ApiError> {
    let renew = RoutingWrite::Renew(model::route::normal_host(host));
    write(&call.api, renew, StatusCode::ACCEPTED).await
}

/// Route `route.resume`: Opens a clone of a swarm: restarts its tasks with a way out, and serves its ports, routes and floating addresses.
/// - Response 204
pub(crate) async fn resume(call: Call) -> Result<Response<Body>, ApiError> {
    write(&call.api, RoutingWrite::Resume, StatusCode::NO_CONTENT).await
}

/// A warning if a service's first https route makes decrypted requests travel between hosts in the clear.
pub(super) async fn warning(
    api: &Api,
    old: Option<&ServiceSpec>,
    new: &ServiceSpec,
) -> Option<String> {
    let decrypts = |spec: &ServiceSpec| {
        spec.routes
            .iter()
            .any(|it| it.https && it.redirect.is_none())
    };
    if !decrypts(new) || old.is_some_and(decrypts) {
        return None;
    }
    let (networks, nodes) = tokio::join!(
        api.swarm.query(Query::Networks(Selector::All)),
        api.swarm.query(Query::Nodes(Selector::All))
    );
    // A deployer does not see the ingress network, and could not replace it.
    let mut networks = networks.ok()?.networks.into_iter();
    let ingress = networks.find(|it| it.spec.ingress)?;
    let is_encrypted = ingress.spec.is_encrypted()
        || super::swarm::cluster(api).await.ok()?.encryption
            >= model::encryption::Encryption::Sending;
    (!is_encrypted && nodes.ok()?.nodes.len() > 1).then(|| {
        format!(
            "the https requests for {} travel unencrypted between nodes, on the network {}: unless you trust the hosts' network, run 'starling swarm update --encrypt'",
            new.name, ingress.spec.name
        )
    })
}
