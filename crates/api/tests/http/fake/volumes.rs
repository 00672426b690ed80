//! The host's volumes.

use super::Fake;
use api::backend::{Error, ListedVolume, VolumeRemoval, Volumes, WantedVolume};
use api_types::volume::{Volume, VolumeCreateRequest, VolumePruneResponse};
use async_trait::async_trait;
use http::StatusCode;

fn no_volume(name: &str) -> Error {
    Error::Status(StatusCode::NOT_FOUND, format!("get {name}: no such volume"))
}

#[async_trait]
impl Volumes for Fake {
    async fn list(&self) -> Result<Vec<ListedVolume>, Error> {
        let panics = self.state().panics;
        assert!(!panics, "hunter2");
        let state = self.state();
        let listed = state.volumes.values().map(|volume| ListedVolume {
            volume: volume.clone(),
            in_use: volume.name == "used",
        });
        Ok(listed.collect())
    }
    async fn inspect(&self, name: &str) -> Result<Volume, Error> {
        self.state()
            .volumes
            .get(name)
            .cloned()
            .ok_or_else(|| no_volume(name))
    }
    async fn create(&self, request: VolumeCreateRequest) -> Result<Volume, Error> {
        let volume = Volume {
            name: request.name.clone(),
            driver: "local".into(),
            labels: Some(request.labels),
            scope: "local".into(),
            ..Default::default()
        };
        self.state().volumes.insert(request.name, volume.clone());
        Ok(volume)
    }
    async fn remove(&self, name: &str, how: VolumeRemoval) -> Result<(), Error> {
        if name == "used" {
            return Err(Error::Status(
                StatusCode::CONFLICT,
                "remove used: volume is in use".into(),
            ));
        }
        let removed = self.state().volumes.remove(name);
        if removed.is_none() && !how.may_be_missing {
            return Err(no_volume(name));
        }
        Ok(())
    }
    async fn prune(&self, wanted: WantedVolume) -> Result<VolumePruneResponse, Error> {
        let mut state = self.state();
        let gone: Vec<_> = state
            .volumes
            .values()
            .filter(|v| v.name != "used" && wanted(v))
            .map(|v| v.name.clone())
            .collect();
        state.volumes.retain(|name, _| !gone.contains(name));
        Ok(VolumePruneResponse {
            warnings: Vec::new(),
            volumes_deleted: Some(gone),
            space_reclaimed: 7,
        })
    }
}
