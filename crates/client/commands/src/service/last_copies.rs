//! Warnings for the removal of a node whose images no other node holds.

use api_types::swarm::Node;
use api_types::swarm_images::SwarmImage;
use client::{Client, Result};

use console::session::object;

/// The warnings for a node, given by name or ID. Errors are ignored, because they must not prevent the removal.
pub async fn warnings(client: &Client, node: &str) -> Vec<String> {
    let images: Result<Vec<SwarmImage>> = client.get("/swarm/images", &[]).await;
    let mut images = images.unwrap_or_default();
    images.retain(|image| image.pinned && image.nodes.len() <= 1);
    let (false, Ok(path)) = (images.is_empty(), object("/nodes", node, "")) else {
        return Vec::new();
    };
    let Ok(node) = client.get::<Node>(&path, &[]).await else {
        return Vec::new();
    };
    let of_node = |image: &SwarmImage| warning(image, &node.id, &node.description.hostname);
    images.iter().filter_map(of_node).collect()
}

fn warning(image: &SwarmImage, node_id: &str, node: &str) -> Option<String> {
    let holder = match image.nodes.as_slice() {
        [only] if only == node_id => format!("{node} has the last copy"),
        // A node that is down reports nothing.
        [] if image.current => format!("{node} may have the last copy"),
        _ => return None,
    };
    let consequence = match image.current {
        true => "no new task can start until you build or load it on a manager and deploy again",
        false => "a rollback to it will fail",
    };
    Some(format!(
        "{holder} of image {} ({:.19}) of {}: {consequence}",
        image.image,
        image.id,
        image.services.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_image_that_no_other_node_holds_is_named() {
        let of = |nodes: &[&str], current| {
            let image = SwarmImage {
                image: "app:1".into(),
                id: "sha256:0123456789abcdef".into(),
                pinned: true,
                current,
                services: vec!["web".into()],
                nodes: nodes.iter().map(|it| (*it).to_owned()).collect(),
            };
            warning(&image, "n1", "w1")
        };
        assert_eq!(
            of(&["n1"], false).unwrap(),
            "w1 has the last copy of image app:1 (sha256:0123456789ab) of web: a rollback to it will fail"
        );
        assert!(of(&[], true).unwrap().contains("may have the last copy"));
        assert_eq!(of(&[], false), None);
        assert_eq!(of(&["n2"], true), None);
        assert_eq!(of(&["n1", "n2"], true), None);
    }
}
