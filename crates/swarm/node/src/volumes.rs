//! This host's volumes, as the HTTP API shows them.

mod guard;

use crate::Swarm;
use crate::claims::Claims;
use api_types::Timestamp;
use api_types::volume::{Volume, VolumeCreateRequest, VolumePruneResponse};
use async_impl::async_impl;
use backend::{Error, ListedVolume, LocalState, VolumeRemoval, VolumeUse, Volumes, WantedVolume};
use engine::{Engine, LOCAL_DRIVER, Phase, RemoveError, VolumeError, VolumeRequest, VolumeView};
use http::StatusCode;
use notation::error::with_causes;
use std::sync::Arc;
use volume_agent::{Backups, LocalBackups};

/// The engine behind the API's trait, the swarm that may have claimed its volumes, and the data root.
pub struct EngineVolumes(pub Engine, pub Swarm, pub std::path::PathBuf);

impl Swarm {
    /// This host's backups of volumes, which follow their own schedule only outside of a swarm.
    pub fn volume_backups(&self, engine: Engine, local: LocalBackups) -> Backups {
        let swarm = self.clone();
        let is_in_swarm = move || swarm.info().state != LocalState::Inactive;
        Backups::new(engine, Arc::new(is_in_swarm), local)
    }
}

/// Converts to an API error whose text includes all causes.
fn refused(error: VolumeError) -> Error {
    let status = match &error {
        VolumeError::NotFound(_) | VolumeError::Driver(_) => StatusCode::NOT_FOUND,
        VolumeError::InUse { .. } => StatusCode::CONFLICT,
        VolumeError::Invalid(_) => StatusCode::BAD_REQUEST,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    Error::Status(status, with_causes(&error))
}

/// Converts a volume for the API. Empty maps become `null`, as in Docker.
fn shown(engine: &engine::Engine, volume: &engine::Volume) -> Volume {
    let map = |map: &std::collections::BTreeMap<String, String>| {
        (!map.is_empty()).then(|| map.clone().into_iter().collect())
    };
    let created = i64::try_from(volume.created_at).unwrap_or(i64::MAX);
    Volume {
        created_at: Timestamp::from_unix_nanos(created).to_string(),
        driver: LOCAL_DRIVER.into(),
        labels: map(&volume.labels),
        mountpoint: engine
            .served_at(&volume.name)
            .as_ref()
            .unwrap_or(&volume.mountpoint)
            .display()
            .to_string(),
        name: volume.name.clone(),
        options: map(&volume.options),
        scope: "local".into(),
        usage_data: None,
    }
}

#[async_impl]
impl Volumes for EngineVolumes {
    async fn list(&self) -> Result<Vec<ListedVolume>, Error> {
        let listed = |view: VolumeView| ListedVolume {
            volume: shown(&self.0, &view.volume),
            in_use: !view.users.is_empty(),
        };
        Ok(self.0.volumes().into_iter().map(listed).collect())
    }

    async fn inspect(&self, name: &str) -> Result<Volume, Error> {
        let found = self.0.volume(name);
        Ok(shown(&self.0, &found.map_err(refused)?.volume))
    }

    async fn create(&self, request: VolumeCreateRequest) -> Result<Volume, Error> {
        let request = VolumeRequest {
            name: request.name,
            driver: request.driver,
            options: request.driver_opts.into_iter().collect(),
            labels: request.labels.into_iter().collect(),
        };
        let made = self.0.create_volume(request).await;
        made.map(|view| shown(&self.0, &view.volume))
            .map_err(refused)
    }

    async fn check_uses(
        &self,
        uses: Vec<VolumeUse>,
        writes_with: Option<String>,
    ) -> Result<(), Error> {
        if uses.is_empty() || self.1.info().state == LocalState::Inactive {
            return Ok(());
        }
        let (engine, data_root) = (self.0.clone(), self.2.clone());
        let refusal = isolation::blocking(move || {
            guard::refusal(&engine, &data_root, &uses, writes_with.as_ref())
        });
        match refusal.await {
            Ok(None) => Ok(()),
            Ok(Some(why)) => Err(Error::Status(StatusCode::CONFLICT, why)),
            Err::<_, std::io::Error>(error) => Err(Error::Status(
                StatusCode::INTERNAL_SERVER_ERROR,
                format!("cannot tell whether the swarm protects the volume: {error}"),
            )),
        }
    }

    async fn remove(&self, name: &str, how: VolumeRemoval) -> Result<(), Error> {
        let engine = &self.0;
        // If the volume is in use or does not exist, the engine returns Docker's error.
        if let Ok(view) = engine.volume(name)
            && self.is_unused(&view)
        {
            let conflict =
                |why: String| Error::Status(StatusCode::CONFLICT, format!("remove {name}: {why}"));
            let claims = Claims::ask(&self.1).await;
            claims
                .give_up(engine, name, how.may_be_mounted)
                .await
                .map_err(conflict)?;
            for id in &view.users {
                match engine.remove(id, false).await {
                    Ok(()) | Err(RemoveError::Find(_)) => {}
                    Err(error) => return Err(Error::Container(error)),
                }
            }
        }
        engine
            .remove_volume(name, how.may_be_missing)
            .await
            .map_err(refused)
    }

    async fn prune(&self, wanted: WantedVolume) -> Result<VolumePruneResponse, Error> {
        let (claims, engine) = (Claims::ask(&self.1).await, self.0.clone());
        let (keep, kept) = std::sync::mpsc::channel();
        let wanted = move |volume: &engine::Volume| {
            if !wanted(&shown(&engine, volume)) {
                return false;
            }
            let Some(why) = claims.reason_to_keep(&engine, volume) else {
                return true;
            };
            let name = &volume.name;
            // Sending fails only if the client has gone.
            let _ = keep.send(format!("volume {name} is kept: {why}"));
            false
        };
        let pruned = self.0.prune_volumes(wanted).await;
        Ok(VolumePruneResponse {
            volumes_deleted: Some(pruned.names),
            space_reclaimed: pruned.bytes,
            warnings: kept.try_iter().collect(),
        })
    }
}

impl EngineVolumes {
    /// Whether no container uses the volume. For a copy of a claimed volume, the containers of ended tasks do not count:
    /// they never run again, and a manager has no way to remove them.
    fn is_unused(&self, view: &VolumeView) -> bool {
        let has_ended = |id: &String| {
            (self.0.inspect(id))
                .is_ok_and(|it| it.record.config.managed && it.state.phase == Phase::Exited)
        };
        view.users.is_empty()
            || (view.users.iter().all(has_ended)
                && matches!(self.0.as_copy(&view.volume), Ok(Some(_))))
    }
}
