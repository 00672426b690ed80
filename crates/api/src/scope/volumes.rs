//! This host's volumes, as a deployer sees them.

use crate::backend::{Error, ListedVolume, Volumes, WantedVolume};
use api_types::volume::{Volume, VolumeCreateRequest, VolumePruneResponse};
use async_impl::async_impl;
use http::StatusCode;
use model::Actor;
use std::sync::Arc;

pub(super) struct Scoped {
    pub(super) all: Arc<dyn Volumes>,
    pub(super) actor: Arc<Actor>,
}

impl Scoped {
    /// Driver options can contain the password of a network file system.
    fn shown(&self, mut volume: Volume) -> Option<Volume> {
        volume.options = Default::default();
        self.actor
            .grant
            .owns(volume.labels.as_ref()?)
            .then_some(volume)
    }

    fn refusal(&self) -> Error {
        Error::Control(access::denied(
            &self.actor,
            "only an admin may create and remove a host's volumes",
        ))
    }
}

#[async_impl]
impl Volumes for Scoped {
    async fn list(&self) -> Result<Vec<ListedVolume>, Error> {
        let shown = |ListedVolume { volume, in_use }| {
            self.shown(volume)
                .map(|volume| ListedVolume { volume, in_use })
        };
        Ok(self
            .all
            .list()
            .await?
            .into_iter()
            .filter_map(shown)
            .collect())
    }

    async fn inspect(&self, name: &str) -> Result<Volume, Error> {
        let volume = self.shown(self.all.inspect(name).await?);
        volume.ok_or_else(|| {
            Error::Status(StatusCode::NOT_FOUND, format!("get {name}: no such volume"))
        })
    }

    async fn create(&self, _: VolumeCreateRequest) -> Result<Volume, Error> {
        Err(self.refusal())
    }

    async fn remove(&self, _: &str, _: crate::backend::VolumeRemoval) -> Result<(), Error> {
        Err(self.refusal())
    }

    async fn prune(&self, _: WantedVolume) -> Result<VolumePruneResponse, Error> {
        Err(self.refusal())
    }
}
