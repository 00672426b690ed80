//! Finds the image that a service runs, and names its copy.
//!
//! An archive of an image has no registry digest. A copied image is therefore named by a tag, which the manager pins to
//! the image's ID, so the same image runs without a registry or credentials.

use super::{Source, Swarms, container_of};
use api_types::image::Image;
use api_types::service::Service;
use console::reference::Reference;
use std::collections::BTreeSet;

/// The length of an RFC 3339 time without its fraction and zone.
const SECONDS_LENGTH: usize = 19;
/// The characters of a tag that are kept before a suffix. A tag has at most 128.
const TAG_PREFIX_LENGTH: usize = 100;

/// The hosts to ask for a service's image, each with the name to ask for, the best first. A tag may have moved since a
/// task started, so the image of the newest container comes first.
pub(crate) fn candidates(source: &Source, service: &Service, image: &str) -> Vec<(usize, String)> {
    let used = source.tasks_that_ran(service).into_iter().find_map(|task| {
        task.spec
            .container_spec
            .as_ref()
            .filter(|it| it.image == image)?;
        let (host, id) = (source.host_of(&task.node_id)?, container_of(task)?);
        let container = source.hosts[host]
            .containers
            .iter()
            .find(|it| it.id == id)?;
        Some((host, container.image_id.clone()))
    });
    let named = (0..source.hosts.len()).map(|host| (host, image.to_owned()));
    used.into_iter().chain(named).collect()
}

/// A host has the image of one platform, while a digest in a registry may stand for several.
pub(crate) fn needs_registry(swarms: &Swarms, reference: &Reference) -> bool {
    let nodes = swarms.source.nodes.iter().chain(&swarms.target.nodes);
    let architectures = BTreeSet::from_iter(nodes.map(|it| &it.description.platform.architecture));
    reference.digest.is_some() && architectures.len() > 1
}

/// Why the nodes pull an image.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Pull {
    Architectures,
    NotFound,
    PulledByManager,
}

impl Pull {
    pub(crate) fn note(self, name: &str, has_credentials: bool) -> String {
        let why = match self {
            Pull::Architectures => "the nodes have different architectures",
            Pull::NotFound => "no host of --from has it",
            Pull::PulledByManager => "Starling's manager has it from a registry",
        };
        let advice = match has_credentials {
            true => "",
            false => "; for a private registry, log in and pass --with-registry-auth",
        };
        format!("the nodes pull its image {name}, because {why}{advice}")
    }
}

/// The tags for a copy: its own, and one for the case that its own means another image in Starling.
pub(crate) fn tags(reference: &Reference, image: &Image) -> [String; 2] {
    let tag = reference.tag.as_deref().unwrap_or("latest");
    let id = image.id.trim_start_matches("sha256:");
    [
        tag.to_owned(),
        format!("{tag:.TAG_PREFIX_LENGTH$}-{id:.12}"),
    ]
}

/// With containerd's image store, Docker's ID of an image is that of its manifest, so IDs alone do not tell.
pub(crate) fn is_same(a: &Image, b: &Image) -> bool {
    let [made_a, made_b] = [a, b].map(|it| it.created.get(..SECONDS_LENGTH));
    a.id == b.id
        || (a.root_fs.layers == b.root_fs.layers && made_a == made_b && a.config == b.config)
}
