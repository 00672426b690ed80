//! The images that nodes keep even when unused, because a task may be moved there or rolled back.

use crate::Connector;
use std::collections::BTreeSet;
use std::io;
use store::Store;
use wire::pb::dispatcher::dispatcher_client::DispatcherClient;
use wire::pb::dispatcher::{ImageNames, WhichImages};

pub(super) fn of_services(view: &Store) -> ImageNames {
    let specs = view
        .services()
        .flat_map(|service| service.specs_in_use().chain(&service.previous_spec));
    let names = specs.map(|spec| spec.task.container.image.as_str());
    // No registry has a pinned image, so it stays as long as any revision names it.
    let revisions = view.specs_with_history();
    let pins = revisions.filter_map(|spec| spec.task.pinned_id());
    let names: BTreeSet<&str> = names.chain(pins).collect();
    ImageNames {
        names: names.into_iter().map(str::to_owned).collect(),
    }
}

impl Connector {
    /// The images of all services' current and previous revisions, and the pinned ones of all revisions.
    ///
    /// # Errors
    /// Fails if the manager at `leader` is unreachable or is not the leader.
    pub async fn service_images(&self, leader: &str) -> io::Result<Vec<String>> {
        let mut client = DispatcherClient::new(self.channel(leader).await?);
        let answer = client.service_images(WhichImages {}).await;
        Ok(answer.map_err(io::Error::other)?.into_inner().names)
    }
}
