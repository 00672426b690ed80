//! `/images` and `/distribution`.

mod list;
pub(crate) mod progress;
mod registries;
mod remove;
mod transfer;

pub(crate) use list::{disk_usage, list};
pub(crate) use registries::{distribution, manifest, push_list, search};
pub(crate) use remove::{prune, remove};
pub(crate) use transfer::{create, load, push, save};

use crate::body::{self, Body, json};
use crate::error::image_error;
use crate::events::event;
use crate::router::Call;
use crate::{Api, ApiError};
use api_types::StringMap;
use api_types::image as out;
use http::{Response, StatusCode};
use images::{ImageRecord, WantedPlatform};
use std::sync::Arc;

/// The parameter `platform`: `os/architecture[/variant]`, or OCI's JSON.
fn platform(call: &Call) -> Result<Option<WantedPlatform>, ApiError> {
    Ok(platforms(call)?.into_iter().next())
}

/// All values of [`platform`], which save and load accept several times.
fn platforms(call: &Call) -> Result<Vec<WantedPlatform>, ApiError> {
    let read = |text: String| {
        let text = match serde_json::from_str::<out::OciPlatform>(&text) {
            Ok(p) => format!("{}/{}/{}", p.os, p.architecture, p.variant)
                .trim_end_matches('/')
                .to_owned(),
            Err(_) => text,
        };
        WantedPlatform::parse(&text).map_err(|e| ApiError::bad_request(e.to_string()))
    };
    let given = call.query.all("platform").into_iter();
    given.filter(|text| !text.is_empty()).map(read).collect()
}

/// Finds an image by name, and checks that it matches the requested platform.
fn find(call: &Call, name: &str) -> Result<Arc<ImageRecord>, ApiError> {
    let image =
        crate::scope::image(&call.api, name).map_err(|e| image_error(e.kind(), e.to_string()))?;
    if let Some(platform) = platform(call)? {
        platform
            .require(name, &image)
            .map_err(|e| image_error(e.kind(), e.to_string()))?;
    }
    Ok(image)
}

fn unix_seconds(time: &str) -> i64 {
    time.parse::<api_types::Timestamp>()
        .map_or(0, |t| t.unix_seconds())
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// The containers that were created from an image.
fn users(api: &Api, id: &images::ImageId) -> Vec<images::ContainerUse> {
    let engine = api.engine.as_ref();
    engine.map(|engine| engine.users_of(id)).unwrap_or_default()
}

/// The directories of an image's layers, by Docker's names. Layers are never mounted for an image alone.
fn layer_directories(api: &Api, id: &images::ImageId) -> api_types::StringMap {
    let layers = api.images.layer_directories(id);
    let mut layers = layers.iter().map(|it| it.display().to_string());
    let top = layers.next().map(|top| ("UpperDir".to_owned(), top));
    let lower = Some(Vec::from_iter(layers).join(":")).filter(|it| !it.is_empty());
    let lower = lower.map(|lower| ("LowerDir".to_owned(), lower));
    top.into_iter().chain(lower).collect()
}

pub(crate) fn inspect(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let record = find(&call, name)?;
    let config = serde_json::to_value(&record.config).and_then(serde_json::from_value);
    let config: out::ImageConfig =
        config.map_err(|e| ApiError::internal(format!("cannot show the image's config: {e}")))?;
    let size = i64::try_from(record.size).unwrap_or(i64::MAX);
    let image = out::Image {
        id: record.id.to_string(),
        repo_tags: record.repo_tags(),
        repo_digests: record.repo_digests(),
        parent: record
            .parent
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        comment: record.comment.clone(),
        created: record.created.clone(),
        docker_version: record.docker_version.clone(),
        author: record.author.clone(),
        container: match call.version < crate::version::Version(1, 45) {
            true => record.container.clone(),
            false => String::new(),
        },
        container_config: Some(out::ImageConfig {
            image: record.container_image.clone(),
            ..config.clone()
        }),
        config: Some(out::ImageConfig {
            image: String::new(),
            ..config
        }),
        architecture: record.architecture.clone(),
        variant: record.variant.clone(),
        os: record.os.clone(),
        os_version: record.os_version.clone(),
        size,
        graph_driver: out::DriverData {
            data: Some(layer_directories(&call.api, &record.id)),
            name: "overlay2".into(),
        },
        root_fs: out::RootFs {
            kind: "layers".into(),
            layers: record.layers.iter().map(ToString::to_string).collect(),
        },
        metadata: out::Metadata {
            last_tag_time: record
                .last_tagged
                .map(api_types::Timestamp::from_unix_nanos)
                .unwrap_or_default(),
            stack_tags: (record.tagged_for.iter())
                .filter_map(|(tag, stack)| Some((tag.familiar(), stack.clone()?)))
                .collect(),
        },
        descriptor: None,
    };
    Ok(json(&image))
}

pub(crate) fn history(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    find(&call, name)?;
    let entries = call
        .api
        .images
        .history(name)
        .map_err(|e| image_error(e.kind(), e.to_string()))?;
    let items: Vec<_> = entries
        .iter()
        .map(|entry| out::HistoryItem {
            comment: entry.comment.clone(),
            created: unix_seconds(&entry.created),
            created_by: entry.created_by.clone(),
            id: entry
                .id
                .as_ref()
                .map_or("<missing>".into(), ToString::to_string),
            size: i64::try_from(entry.size).unwrap_or(i64::MAX),
            tags: (!entry.tags.is_empty()).then(|| entry.tags.clone()),
        })
        .collect();
    Ok(json(&items))
}

pub(crate) async fn tag(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let (repo, tag) = (call.query.get("repo"), call.query.get("tag"));
    let target = if tag.is_empty() {
        repo.to_owned()
    } else {
        format!("{repo}:{tag}")
    };
    let (images, source) = (call.api.images.clone(), name.to_owned());
    let shown = target.clone();
    let id = isolation::blocking(move || {
        images
            .tag(&source, &target)
            .map_err(|e| image_error(e.kind(), e.to_string()))
    })
    .await?;
    publish_image_event(&call.api, "tag", id.as_str(), &shown);
    Ok(body::empty(StatusCode::CREATED))
}

/// Publishes an event about an image, with its labels if it still exists.
pub(crate) fn publish_image_event(api: &Api, action: &str, id: &str, name: &str) {
    let labels = api
        .images
        .inspect(id)
        .map(|image| image.config.labels.clone());
    let mut attributes: StringMap = labels.unwrap_or_default();
    attributes.insert("name".into(), name.into());
    api.events.publish(event(
        "image",
        action,
        id,
        attributes,
        "local",
        api.host.now(),
    ));
}
