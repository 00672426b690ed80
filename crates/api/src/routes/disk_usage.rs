//! `/system/df`.

use crate::ApiError;
use crate::body::{Body, json};
use crate::container::{signed, summary};
use crate::router::Call;
use crate::version::Version;
use api_types::container::Summary;
use api_types::usage::{DiskUsage, TypeUsage, UsageByType};
use api_types::volume::{Volume, VolumeUsage};
use engine::Engine;
use http::Response;
use serde::Serialize;
use std::cmp::Reverse;

const KINDS: [&str; 4] = ["container", "image", "volume", "build-cache"];

pub(crate) async fn measure(call: Call) -> Result<Response<Body>, ApiError> {
    let (engine, kinds) = (call.engine()?, call.query.all("type"));
    if let Some(kind) = kinds.iter().find(|kind| !KINDS.contains(&kind.as_str())) {
        return Err(ApiError::bad_request(format!(
            "unknown object type: {kind} (use one of {})",
            KINDS.join(", ")
        )));
    }
    let is_wanted = |kind| kinds.is_empty() || kinds.iter().any(|asked| asked == kind);
    let mut usage = DiskUsage::default();
    if is_wanted("build-cache") {
        usage.build_cache = Some(crate::build::cache::usage(&call.api).await?);
    }
    if is_wanted("image") {
        let (bytes, images) = super::images::disk_usage(&call);
        (usage.layers_size, usage.images) = (bytes, Some(images));
    }
    if is_wanted("container") {
        usage.containers = Some(containers(&engine, call.api.host.now()).await);
    }
    if is_wanted("volume") {
        let listed = call
            .api
            .volumes
            .list()
            .await?
            .into_iter()
            .map(|listed| listed.volume);
        usage.volumes = Some(volumes(&engine, listed.collect()).await);
    }
    let verbose = call.query.flag("verbose");
    let by_type = by_type(&usage, verbose);
    if call.version < Version(1, 42) {
        usage.builder_size = by_type.build_cache.as_ref().map(|it| it.total_size);
    }
    let is_new = call.version >= Version(1, 52);
    Ok(json(&Forms {
        // A client that sends `verbose` knows the new form.
        lists: (!is_new || !verbose).then_some(usage),
        by_type: is_new.then_some(by_type),
    }))
}

/// The two forms of the response, in one object.
#[derive(Serialize)]
struct Forms {
    #[serde(flatten)]
    lists: Option<DiskUsage>,
    #[serde(flatten)]
    by_type: Option<UsageByType>,
}

fn by_type(usage: &DiskUsage, verbose: bool) -> UsageByType {
    let mut images = total(usage.images.as_deref(), verbose, |it| {
        (it.containers > 0, it.size, it.shared_size.max(0))
    });
    if let Some(images) = &mut images {
        // Each layer counts once, and shared layers are freed with the last image.
        images.total_size = usage.layers_size;
        if images.active_count == 0 {
            images.reclaimable = usage.layers_size;
        }
    }
    UsageByType {
        images,
        containers: total(usage.containers.as_deref(), verbose, |it| {
            let is_up = matches!(it.state.as_str(), "running" | "paused" | "restarting");
            (is_up, it.size_rw, 0)
        }),
        volumes: total(usage.volumes.as_deref(), verbose, |it| {
            let data = it.usage_data.clone().unwrap_or_default();
            (data.ref_count > 0, data.size.max(0), 0)
        }),
        build_cache: total(usage.build_cache.as_deref(), verbose, |it| {
            let size = it["Size"].as_i64().unwrap_or(0);
            let shared = if it["Shared"] == true { size } else { 0 };
            (it["InUse"] == true, size, shared)
        }),
    }
}

/// `measure` tells whether an object is in use, its size, and how much of that it shares with others.
fn total<T: Serialize>(
    objects: Option<&[T]>,
    verbose: bool,
    measure: impl Fn(&T) -> (bool, i64, i64),
) -> Option<TypeUsage> {
    let mut total = TypeUsage::default();
    for object in objects? {
        let (is_active, size, shared) = measure(object);
        total.total_count += 1;
        total.total_size += size;
        match is_active {
            true => total.active_count += 1,
            false => total.reclaimable += size - shared,
        }
        total
            .items
            .extend(verbose.then(|| serde_json::json!(object)));
    }
    Some(total)
}

/// Skips containers that are removed during the measurement.
async fn containers(engine: &Engine, now: i64) -> Vec<Summary> {
    let (mut views, mut lines) = (engine.list(), Vec::new());
    views.sort_by_key(|view| Reverse(view.record.created_at));
    for view in views {
        if let Ok(size) = engine.container_size(&view.record.id).await {
            lines.push(Summary {
                size_rw: signed(size.writable),
                size_root_fs: signed(size.total),
                ..summary(engine, &view, now)
            });
        }
    }
    lines
}

async fn volumes(engine: &Engine, listed: Vec<Volume>) -> Vec<Volume> {
    let mut lines = Vec::new();
    for line in listed {
        if let Ok(view) = engine.volume(&line.name) {
            let usage_data = Some(VolumeUsage {
                ref_count: signed(view.users.len()),
                size: view.volume.size().await.map_or(-1, signed),
            });
            lines.push(Volume { usage_data, ..line });
        }
    }
    lines
}
