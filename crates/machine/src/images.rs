//! The images that a swarm would lose with a node.

use crate::daemon::Daemon;
use crate::failed;
use api_types::swarm_images::SwarmImage;
use client::Result;

/// Returns the images from no registry that this node may be the only one to hold.
pub(crate) async fn last_copies(manager: &Daemon, node: &str) -> Result<Vec<SwarmImage>> {
    let mut images: Vec<SwarmImage> = match manager.client.get("/swarm/images", &[]).await {
        // Older managers keep no copies.
        Err(err) if err.is_not_found() => Vec::new(),
        images => images?,
    };
    images.retain(|image| is_last_copy(image, node));
    Ok(images)
}

/// A node that is down reports nothing, so it may hold an image without holders.
fn is_last_copy(image: &SwarmImage, node: &str) -> bool {
    image.pinned && (image.nodes == [node] || image.nodes.is_empty() && image.current)
}

pub(crate) fn warning(image: &SwarmImage) -> String {
    let (name, services) = (&image.image, image.services.join(", "));
    let consequence = match (image.nodes.is_empty(), image.current) {
        (true, _) => "no new task can start until you build or load it again",
        (false, true) => "it is copied first, if an active node remains",
        (false, false) => "a rollback to it may fail",
    };
    let has = if image.nodes.is_empty() {
        "may have"
    } else {
        "has"
    };
    format!("it {has} the last copy of image {name} of {services}: {consequence}")
}

/// Fails while the leader has yet to copy a service's current image from this drained node to an active one.
pub(crate) async fn check_copied(manager: &Daemon, node: &str) -> Result<()> {
    let images = last_copies(manager, node).await?;
    let Some(image) = images
        .iter()
        .find(|image| image.current && !image.nodes.is_empty())
    else {
        return Ok(());
    };
    let nodes = manager.nodes().await?;
    let mut others = nodes.iter().filter(|other| other.id != node);
    match others.any(|other| other.status.state == "ready" && other.spec.availability != "drain") {
        true => Err(failed(format!(
            "no other node has image {} yet",
            image.image
        ))),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_images_that_nothing_can_replace_count() {
        for (nodes, pinned, current, is_last) in [
            (&["n1"][..], true, false, true),
            (&[], true, true, true),
            (&[], true, false, false),
            (&["n1"], false, true, false),
            (&["n2"], true, true, false),
            (&["n1", "n2"], true, true, false),
        ] {
            let nodes = nodes.iter().map(|it| (*it).to_owned()).collect();
            let image = SwarmImage {
                nodes,
                pinned,
                current,
                ..SwarmImage::default()
            };
            assert_eq!(is_last_copy(&image, "n1"), is_last, "{image:?}");
        }
    }
}
