//! `/addresses`: floating addresses.

use super::routing::{hostname, write};
use super::{nodes, swarm};
use crate::body::{Body, json, read_json};
use crate::router::Call;
use crate::{ApiError, convert};
use api_types::routing::{Address, AddressSpec};
use http::{Response, StatusCode};
use model::address::FloatingAddress;
use model::control::{Query, Selector};
use model::routing::RoutingWrite;
use std::net::IpAddr;

/// Route `address.list`: Lists the floating addresses.
/// - Response 200 (`Vec<routing::Address>`)
pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let nodes = call.api.swarm.query(Query::Nodes(Selector::All));
    let (nodes, cluster) = tokio::join!(nodes, swarm::cluster(&call.api));
    let (nodes, cluster) = (nodes?.nodes, cluster?);
    let shown = |floating: &FloatingAddress| {
        let mut nodes = nodes.iter().map(|found| &found.node);
        let holder = nodes.find(|node| Some(&node.id) == floating.holder.as_ref());
        Address {
            spec: AddressSpec {
                address: floating.spec.address.to_string(),
                interface: floating.spec.interface.clone(),
                constraints: floating.spec.constraints.clone(),
                on_move: floating.spec.on_move.clone(),
                provider: floating.spec.provider.clone(),
            },
            node_id: floating
                .holder
                .as_ref()
                .map(ToString::to_string)
                .unwrap_or_default(),
            hostname: holder.map(|node| hostname(node)).unwrap_or_default(),
            since: (floating.moved_at.0 != 0)
                .then(|| api_types::Timestamp::from_unix_nanos(floating.moved_at.0)),
            reason: floating.reason.clone(),
            pending: !floating.former_holders.is_empty(),
            suspended: cluster.routing.suspended,
        }
    };
    Ok(json(&Vec::from_iter(
        cluster.routing.addresses.iter().map(shown),
    )))
}

/// Route `address.create`: Adds a floating address, for which the leader chooses a node.
/// - Body (`routing::AddressSpec`)
/// - Response 201
pub(crate) async fn create(call: Call) -> Result<Response<Body>, ApiError> {
    let spec = convert::address_spec(read_json(&call.headers, call.body).await?)?;
    write(
        &call.api,
        RoutingWrite::AddAddress(spec),
        StatusCode::CREATED,
    )
    .await
}

/// Route `address.move`: Moves a floating address, which is named without its prefix length.
/// - Query `node` (`String`): Its next holder. Without it, the leader chooses one.
/// - Response 204
pub(crate) async fn relocate(call: Call, address: &str) -> Result<Response<Body>, ApiError> {
    let address = parse(address)?;
    let to = match call.query.get("node") {
        "" => None,
        node => Some(nodes::find(&call.api, node).await?.node.id.clone()),
    };
    let moved = RoutingWrite::MoveAddress { address, to };
    write(&call.api, moved, StatusCode::NO_CONTENT).await
}

/// Route `address.remove`: Removes a floating address, which is named without its prefix length.
/// - Response 204
pub(crate) async fn remove(call: Call, address: &str) -> Result<Response<Body>, ApiError> {
    let remove = RoutingWrite::RemoveAddress(parse(address)?);
    write(&call.api, remove, StatusCode::NO_CONTENT).await
}

fn parse(text: &str) -> Result<IpAddr, ApiError> {
    text.parse().map_err(|_| {
        ApiError::bad_request(format!(
            "invalid address {text:?}: write it without a prefix length, such as 192.0.2.10"
        ))
    })
}
