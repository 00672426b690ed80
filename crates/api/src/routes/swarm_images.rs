//! `GET /swarm/images`: the images of services, and the nodes that hold them.

use crate::ApiError;
use crate::body::{Body, json};
use crate::router::Call;
use api_types::swarm_images::SwarmImage;
use http::Response;
use model::control::Query;

/// Route `swarm.images`: Lists the images of services, with the nodes that hold them.
/// - Response 200 (`Vec<swarm_images::SwarmImage>`)
pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let found = call.api.swarm.query(Query::Images(None)).await?;
    let images = found.images.into_iter().map(|image| SwarmImage {
        image: image.name,
        id: image.id,
        pinned: image.is_pinned,
        current: image.is_current,
        services: image.services,
        nodes: image.nodes.iter().map(ToString::to_string).collect(),
    });
    Ok(json(&Vec::from_iter(images)))
}
