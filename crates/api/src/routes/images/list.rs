//! `GET /images/json`, and the images' part of `GET /system/df`.

use super::{signed, unix_seconds, users};
use crate::ApiError;
use crate::body::{Body, json};
use crate::error::image_error;
use crate::pattern::Patterns;
use crate::query::all_until;
use crate::router::Call;
use crate::version::Version;
use api_types::Filters;
use api_types::image::Summary;
use http::Response;
use images::{ImageRecord, Reference, Usage};

const FILTERS: [&str; 6] = ["before", "dangling", "label", "reference", "since", "until"];

pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let filters = call.query.filters(&FILTERS)?;
    let is_costly = filters.contains("reference") || !call.query.get("filter").is_empty();
    crate::filter::apply(is_costly, move || filtered(call, filters)).await
}

fn filtered(call: Call, filters: Filters) -> Result<Response<Body>, ApiError> {
    let images = &call.api.images;
    let dangling = dangling(&filters)?;
    // Clients before API 1.41 send the name in a separate parameter.
    let name = Some(call.query.get("filter"))
        .filter(|name| !name.is_empty() && call.version < Version(1, 41));
    let references = Vec::from_iter(filters.values("reference").chain(name));
    let patterns = Patterns::read("reference", &references)?;
    let times = |filter| -> Result<Vec<i64>, ApiError> {
        let found = filters
            .values(filter)
            .map(|name| images.inspect(name).map(|image| image.created_unix_nanos()));
        found
            .collect::<Result<_, _>>()
            .map_err(|e| image_error(e.kind(), e.to_string()))
    };
    let before = times("before")?
        .into_iter()
        .chain(all_until(&filters)?)
        .min();
    let since = times("since")?.into_iter().max();
    let usage = call.query.flag("shared-size").then(|| images.usage());
    let mut records = if call.query.flag("all") {
        images.list()
    } else {
        images.list_top()
    };
    records.retain(|image| {
        before.is_none_or(|time| image.created_unix_nanos() < time)
            && since.is_none_or(|time| image.created_unix_nanos() > time)
            && dangling.is_none_or(|wanted| wanted == image.tags.is_empty())
            && filters.labels("label", &image.config.labels)
    });
    let line = |image: &ImageRecord| {
        let mut line = summary(&call, image, usage.as_ref(), call.version >= Version(1, 51));
        if references.is_empty() {
            return Some(line);
        }
        line.repo_tags = matching(&image.tags, &patterns);
        line.repo_digests = matching(&image.digests, &patterns);
        (!line.repo_tags.is_empty() || !line.repo_digests.is_empty()).then_some(line)
    };
    let lines: Vec<_> = records.iter().filter_map(|image| line(image)).collect();
    Ok(json(&lines))
}

/// Bytes on disk of all images, and the images with theirs and their numbers of containers.
pub(crate) fn disk_usage(call: &Call) -> (i64, Vec<Summary>) {
    let usage = call.api.images.disk_usage();
    let images = call.api.images.list_top();
    let lines = images
        .iter()
        .map(|image| summary(call, image, Some(&usage), true));
    (signed(usage.total), lines.collect())
}

pub(super) fn dangling(filters: &Filters) -> Result<Option<bool>, ApiError> {
    filters
        .boolean("dangling")
        .map_err(|error| ApiError::bad_request(error.to_string()))
}

/// The names that match in their short or full form, with or without their tag or digest.
fn matching(names: &[Reference], patterns: &Patterns) -> Vec<String> {
    let matches = |text: String| patterns.is_match(&text);
    let found = names.iter().filter(|name| {
        let forms = [
            name.familiar(),
            name.familiar_name(),
            name.to_string(),
            name.name(),
        ];
        forms.into_iter().any(matches)
    });
    found.map(Reference::familiar).collect()
}

fn summary(call: &Call, image: &ImageRecord, usage: Option<&Usage>, count: bool) -> Summary {
    let size = usage.and_then(|usage| usage.sizes.get(&image.id));
    let size = signed(size.copied().unwrap_or(image.size));
    let shared = usage.and_then(|usage| usage.shared.get(&image.id));
    let mut line = Summary {
        containers: if count {
            signed(users(&call.api, &image.id).len() as u64)
        } else {
            -1
        },
        created: unix_seconds(&image.created),
        id: image.id.to_string(),
        labels: (!image.config.labels.is_empty()).then(|| image.config.labels.clone()),
        parent_id: image
            .parent
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        repo_digests: image.repo_digests(),
        repo_tags: image.repo_tags(),
        shared_size: shared.copied().map_or(-1, signed),
        size,
    };
    // Older clients print no line for an image without names.
    if call.version < Version(1, 43) && image.tags.is_empty() && image.digests.is_empty() {
        line.repo_tags = vec!["<none>:<none>".into()];
        line.repo_digests = vec!["<none>@<none>".into()];
    }
    line
}
