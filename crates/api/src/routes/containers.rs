//! `/containers`: create, inspect, update and list.

mod list;

pub(crate) use list::list;

use crate::backend::VolumeUse;
use crate::body::{Body, json, json_with, malformed, read_json, read_json_if_any};
use crate::container::{self, discarded, signed};
use crate::convert::own_labels::{self, Labelled};
use crate::error::image_error;
use crate::router::Call;
use crate::version::values;
use crate::{ApiError, names};
use api_types::container::{CreateRequest, CreateResponse, UpdateConfig, UpdateResponse};
use engine::{CreateError, ResourceConfig, UpdateError};
use http::{Response, StatusCode};
use images::{ImageRecord, WantedPlatform};

/// How many generated names are tried for an unnamed container. With ten million names, a retry is rarely needed.
const NAME_TRIES: usize = 6;

pub(crate) async fn create(call: Call) -> Result<Response<Body>, ApiError> {
    let engine = call.engine()?;
    let body = read_json_if_any(&call.headers, call.body).await?;
    let request = body
        .map(CreateRequest::from_value)
        .transpose()
        .map_err(malformed)?;
    let Some(mut request) = request.filter(|request| !request.config.image.is_empty()) else {
        return Err(ApiError::bad_request(
            "config cannot be empty in order to create a container: name an Image",
        ));
    };
    values::fill_defaults(&mut request.host_config, call.version);
    let mut warnings = discarded::of_network(&mut request);
    let mut config = container::read(&request, &engine.defaults())?;
    let image = engine
        .images()
        .inspect(&config.image)
        .map_err(CreateError::from)?;
    warnings.extend(config.discard_unsupported());
    warnings.extend(own_labels::check(
        Labelled::Container,
        &request.config.labels,
        None,
    )?);
    warnings.extend(model::validate::log_warning(&config.log.asked()));
    warnings.extend(check_platform(
        &config.image,
        &image,
        call.query.get("platform"),
    )?);
    warnings.extend(discarded::of_resources(&request.host_config));
    warnings.extend(config.mounts.iter().filter_map(|mount| match &mount.kind {
        engine::MountKind::Bind { source, .. } => call.api.host.bind_warning(source),
        _ => None,
    }));
    if config.network == engine::NetworkMode::Host && !config.networking.ports.is_empty() {
        warnings.push("Published ports are discarded when using host network mode".into());
    }
    // Unlike `[""]`, an empty list keeps the image's command.
    if config.command.is_empty() && request.config.entrypoint.is_some_and(|it| it.0.is_empty()) {
        config.command = image.config.cmd.clone().unwrap_or_default();
    }
    let writes_with = config
        .labels
        .get(notation::writers::WRITES_WITH_LABEL)
        .cloned();
    (call.api.volumes)
        .check_uses(volume_uses(&engine, &config), writes_with)
        .await?;
    let name = call.query.get("name");
    let mut tries = 1;
    let id = loop {
        config.name = match name {
            "" => names::generate(call.api.host.random()),
            name => name.strip_prefix('/').unwrap_or(name).into(),
        };
        match engine.create(config.clone()).await {
            Err(CreateError::NameInUse { .. }) if name.is_empty() && tries < NAME_TRIES => {
                tries += 1
            }
            made => break made?,
        }
    };
    if let Ok(created) = engine.inspect(&id) {
        warnings.extend(created.record.config.propagation_warnings());
    }
    Ok(json_with(
        StatusCode::CREATED,
        &CreateResponse { id, warnings },
    ))
}

/// The named volumes of a new container, with those of `--volumes-from`. The engine reports what is invalid.
fn volume_uses(engine: &engine::Engine, config: &engine::ContainerConfig) -> Vec<VolumeUse> {
    let mounts = engine.mounts_with_inherited(config).into_iter();
    Vec::from_iter(mounts.filter_map(|mount| match mount.kind {
        engine::MountKind::Volume(volume) if !volume.name.is_empty() => Some(VolumeUse {
            name: volume.name,
            writes: !mount.read_only,
        }),
        _ => None,
    }))
}

/// Treats an image that does not match the requested platform as missing, so that clients pull. If no platform was
/// requested, a mismatch with the host only produces a warning.
fn check_platform(
    name: &str,
    image: &ImageRecord,
    asked: &str,
) -> Result<Option<String>, ApiError> {
    let wanted = match asked {
        "" => WantedPlatform::host(),
        text => {
            WantedPlatform::parse(text).map_err(|error| ApiError::bad_request(error.to_string()))?
        }
    };
    if image.architecture.is_empty() || wanted.fits(image) {
        return Ok(None);
    }
    let actual = format!("{}/{}", image.os, image.architecture);
    match asked {
        "" => Ok(Some(format!(
            "The requested image's platform ({actual}) does not match the detected host platform ({wanted}) and no specific platform was requested"
        ))),
        _ => Err(ApiError::not_found(format!(
            "image with reference {name} was found but its platform ({actual}) does not match the specified platform ({wanted})"
        ))),
    }
}

pub(crate) async fn inspect(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    // Clients try this route first when they inspect an object of unknown type.
    let engine = call
        .engine()
        .map_err(|_| engine::FindError::NotFound(id.into()))?;
    let view = engine.inspect_recent(id)?;
    let is_removed = view.state.phase == engine::Phase::Removed;
    if is_removed {
        engine.removal_was_seen(&view.record.id);
    }
    let mut shown = container::inspected(&engine, &view);
    values::add_aliases(&mut shown, call.version);
    if call.query.flag("size") && !is_removed {
        let size = engine.container_size(&shown.id).await?;
        shown.size_rw = Some(signed(size.writable));
        shown.size_root_fs = Some(signed(size.total));
    }
    Ok(json(&shown))
}

pub(crate) async fn update(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let engine = call.engine()?;
    let asked: UpdateConfig = read_json(&call.headers, call.body).await?;
    container::resources::check(&asked)?;
    let restart = Some(&asked.restart_policy).filter(|policy| !policy.name.is_empty());
    let restart = restart.map(container::restart_policy).transpose()?;
    let discarded = discarded::of_resources(&asked);
    let edit = move |limits: &mut ResourceConfig| {
        limits.pids_updated |= asked.pids_limit.is_some();
        container::resources::read(&asked, limits).map_err(|error| error.message)
    };
    let mut warnings = engine.update(id, restart, edit).await.map_err(|error| {
        let status = match error {
            UpdateError::Find(error) => return error.into(),
            UpdateError::Invalid(_) => StatusCode::BAD_REQUEST,
            UpdateError::Conflict(_) => StatusCode::CONFLICT,
            UpdateError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        ApiError::new(status, format!("Cannot update container {id}: {error}"))
    })?;
    warnings.extend(discarded);
    Ok(json(&UpdateResponse { warnings }))
}

impl From<CreateError> for ApiError {
    fn from(error: CreateError) -> ApiError {
        let status = match &error {
            CreateError::Image(error) => return image_error(error.kind(), error.to_string()),
            CreateError::Network(error) => return error.clone().into(),
            CreateError::NameInUse { .. } => StatusCode::CONFLICT,
            CreateError::Volume(engine::VolumeError::Driver(_)) => StatusCode::NOT_FOUND,
            error if error.is_permanent() => StatusCode::BAD_REQUEST,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        ApiError::new(status, notation::error::with_causes(&error))
    }
}
