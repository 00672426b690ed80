//! The images that a swarm would lose with a node.

use crate::daemon::Daemon;
use crate::failed;
use api_types::swarm_images::SwarmImage;
use client::Result;

/// Returns the images from no registry that this node may be the only one to hold.
pub(crate) async fn last_copies(manager: &Daemon, node: &str) -> Result<Vec<SwarmImage>> {
    let mut images: Vec<SwarmImage> = match manager.client.get("/swarm/images", &[]).await {
        // Docker's managers keep no copies.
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
    use client::{Client, Host};
    use serde_json::{Value, json};
    use std::io::{BufRead, BufReader, Write};
    use std::os::unix::net::UnixListener;
    use tempfile::TempDir;

    /// A manager that responds with these images, and with these nodes to any other request.
    fn manager(dir: &TempDir, images: Value, nodes: Value) -> Daemon {
        let socket = dir.path().join("socket");
        let listener = UnixListener::bind(&socket).unwrap();
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(std::io::Result::ok) {
                let lines = BufReader::new(&stream)
                    .lines()
                    .map_while(std::io::Result::ok);
                let head: String = lines.take_while(|line| !line.is_empty()).collect();
                let body = if head.contains("/images") {
                    &images
                } else {
                    &nodes
                };
                let head = "HTTP/1.1 200 OK\r\nApi-Version: 1.50\r\nConnection: close";
                let _ = write!(&stream, "{head}\r\n\r\n{body}");
            }
        });
        Daemon {
            client: Client::new(Host::parse(socket.to_str().unwrap()).unwrap(), None),
            info: Default::default(),
        }
    }

    #[tokio::test]
    async fn a_last_copy_is_named_and_awaited_while_another_node_can_take_it() {
        for (availability, waits) in [("active", true), ("drain", false)] {
            let image = SwarmImage {
                image: "shop".into(),
                services: vec!["web".into()],
                nodes: vec!["n1".into()],
                pinned: true,
                current: true,
                ..SwarmImage::default()
            };
            let node = |id| json!({"ID": id, "Spec": {"Availability": availability}, "Status": {"State": "ready"}});
            let dir = TempDir::new().unwrap();
            let manager = manager(&dir, json!([image]), json!([node("n1"), node("n2")]));
            let said = warning(&last_copies(&manager, "n1").await.unwrap()[0]);
            assert!(said.starts_with("it has the last copy of image shop of web"));
            assert_eq!(check_copied(&manager, "n1").await.is_err(), waits);
            check_copied(&manager, "n2").await.unwrap();
        }
    }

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
