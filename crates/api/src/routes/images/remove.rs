//! `DELETE /images/{name}` and `POST /images/prune`.

use super::list::dangling;
use super::users;
use crate::body::{Body, json};
use crate::error::image_error;
use crate::events::{event, of_removal};
use crate::query::until;
use crate::router::Call;
use crate::{Api, ApiError};
use api_types::StringMap;
use api_types::image::{DeleteResponse, PruneReport};
use http::Response;
use images::{ContainerUse, ImageRecord, Reference, Removal, Removed};

const PRUNE_FILTERS: [&str; 4] = ["dangling", "label", "label!", "until"];

pub(crate) async fn remove(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    if !call.query.get("platforms").is_empty() {
        return Err(ApiError::not_built(
            "removing one platform of an image (each image here has one)",
        ));
    }
    let (api, name) = (call.api, name.to_owned());
    let (force, keeps_parents) = (call.query.flag("force"), call.query.flag("noprune"));
    let work = move || {
        let image = api.images.inspect(&name);
        let steps = api.images.remove(&name, force, &|id| users(&api, id));
        let steps = steps.map_err(|e| image_error(e.kind(), e.to_string()))?;
        // A damaged image was never listed and needs no event. Its name may be a prefix of another image's ID.
        let deleted = steps.iter().find_map(|step| match step {
            Removed::Deleted(id) => Some(id.as_str()),
            Removed::Untagged(_) => None,
        });
        let Some(image) = image
            .ok()
            .filter(|image| deleted.is_none_or(|id| id == image.id.as_str()))
        else {
            return Ok(steps.into_iter().map(line).collect());
        };
        let mut removals = vec![Removal {
            id: image.id.clone(),
            steps,
        }];
        if !keeps_parents {
            let parents = api
                .images
                .prune_parents(&image, &|id| !users(&api, id).is_empty());
            removals.extend(
                parents
                    .map_err(|e| ApiError::internal(e.to_string()))?
                    .images,
            );
        }
        Ok(report(&api, removals))
    };
    Ok(json(&isolation::blocking::<_, ApiError>(work).await?))
}

pub(crate) async fn prune(call: Call) -> Result<Response<Body>, ApiError> {
    let filters = call.query.filters(&PRUNE_FILTERS)?;
    let (only_dangling, until) = (dangling(&filters)?.unwrap_or(true), until(&filters)?);
    let api = call.api;
    let work = move || {
        let is_selected = |image: &ImageRecord| {
            let labels = &image.config.labels;
            (image.tags.is_empty() || !only_dangling)
                && until.is_none_or(|time| image.created_unix_nanos() < time)
                && filters.labels("label", labels)
                && !(filters.contains("label!") && filters.labels("label!", labels))
                && !api.images.is_pinned(&image.id)
                && !is_shared(image)
        };
        let mut pruned = api
            .images
            .prune(&|image| is_selected(image) && users(&api, &image.id).is_empty())
            .map_err(|e| ApiError::internal(e.to_string()))?;
        for image in api.images.list().iter().filter(|it| is_selected(it)) {
            pruned.images.extend(remove_spare_tags(&api, image));
        }
        let deleted = report(&api, pruned.images);
        let reclaimed = StringMap::from([("reclaimed".into(), pruned.bytes.to_string())]);
        api.events.publish(event(
            "image",
            "prune",
            "",
            reclaimed,
            "local",
            api.host.now(),
        ));
        Ok(PruneReport {
            images_deleted: (!deleted.is_empty()).then_some(deleted),
            space_reclaimed: pruned.bytes,
        })
    };
    Ok(json(&isolation::blocking::<_, ApiError>(work).await?))
}

/// Removes the tags of an image in use that no container was created with. The image keeps at least one.
fn remove_spare_tags(api: &Api, image: &ImageRecord) -> Option<Removal> {
    let (engine, containers) = (api.engine.as_ref()?, users(api, &image.id));
    let tag_of = |container: &ContainerUse| {
        let view = engine.inspect(&container.id).ok()?;
        let tagged = view.record.config.image.split('@').next()?;
        Some(Reference::parse_normalized(tagged).ok()?.or_latest())
    };
    let used = Vec::from_iter(containers.iter().filter_map(tag_of));
    let mut spare = Vec::from_iter(image.tags.iter().filter(|tag| !used.contains(tag)));
    if containers.is_empty() {
        return None;
    }
    if spare.len() == image.tags.len() {
        spare.pop();
    }
    let untag = |tag: &Reference| {
        let name = tag.familiar();
        // The tag may have been moved meanwhile.
        api.images
            .inspect(&name)
            .ok()
            .filter(|it| it.id == image.id)?;
        api.images.remove(&name, false, &|id| users(api, id)).ok()
    };
    let steps = Vec::from_iter(spare.into_iter().filter_map(untag).flatten());
    (!steps.is_empty()).then(|| Removal {
        id: image.id.clone(),
        steps,
    })
}

/// Whether an admin has shared it with deployers' builds. Without it, they would get the public image of that name.
fn is_shared(image: &ImageRecord) -> bool {
    let prefix = format!("{}/", builder::SHARED_WITH_DEPLOYERS);
    image
        .tags
        .iter()
        .any(|tag| tag.familiar_name().starts_with(&prefix))
}

/// Publishes the events and returns the response entries.
fn report(api: &Api, removals: Vec<Removal>) -> Vec<DeleteResponse> {
    for event in removals
        .iter()
        .flat_map(|removal| of_removal(removal, api.host.now()))
    {
        api.events.publish(event);
    }
    removals
        .into_iter()
        .flat_map(|removal| removal.steps)
        .map(line)
        .collect()
}

fn line(step: Removed) -> DeleteResponse {
    let (untagged, deleted) = match step {
        Removed::Untagged(name) => (name, String::new()),
        Removed::Deleted(id) => (String::new(), id),
    };
    DeleteResponse { deleted, untagged }
}
