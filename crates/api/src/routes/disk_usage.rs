//! `/system/df`.

use crate::ApiError;
use crate::body::{Body, json};
use crate::container::{signed, summary};
use crate::router::Call;
use api_types::container::Summary;
use api_types::usage::DiskUsage;
use api_types::volume::{Volume, VolumeUsage};
use engine::Engine;
use http::Response;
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
    Ok(json(&usage))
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
