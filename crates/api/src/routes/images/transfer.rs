//! Image transfers: pull, push, import, load and save.

use super::progress::{OnDisconnect, progress_stream};
use super::{platform, platforms, publish_image_event};
use crate::body::{self, Body, incoming};
use crate::error::image_error;
use crate::router::Call;
use crate::{ApiError, auth};
use api_types::image as out;
use http::Response;
use images::{Commit, ErrorKind, Progress, Reference};
use serde_json::json;
use tokio_util::io::StreamReader;

/// Pull or import.
pub(crate) async fn create(call: Call) -> Result<Response<Body>, ApiError> {
    match (call.query.get("fromImage"), call.query.get("fromSrc")) {
        ("", "") => Err(ApiError::bad_request("fromImage or fromSrc must be given")),
        ("", _) => import(call).await,
        (image, _) => {
            let image = image.to_owned();
            pull(call, image).await
        }
    }
}

/// Combines a name with the `tag` parameter, which may be a digest.
fn with_tag(call: &Call, name: &str) -> String {
    match call.query.get("tag") {
        "" => name.to_owned(),
        digest if digest.contains(':') => format!("{name}@{digest}"),
        // The parameter replaces the name's own tag.
        tag => match name
            .rsplit_once(':')
            .filter(|(_, own)| !own.contains('/') && !name.contains('@'))
        {
            Some((repository, _)) => format!("{repository}:{tag}"),
            None => format!("{name}:{tag}"),
        },
    }
}

async fn pull(call: Call, image: String) -> Result<Response<Body>, ApiError> {
    let reference = with_tag(&call, &image);
    let parsed = Reference::parse_normalized(&reference)
        .map_err(|e| ApiError::bad_request(e.to_string()))?;
    let auth = auth::credentials(&call.headers)?;
    let platform = Some(call.query.get("platform").to_owned()).filter(|p| !p.is_empty());
    let api = call.api;
    let work = move |progress| async move {
        let (images, platform) = (&api.images, platform.as_deref());
        // A name without a tag or digest means all tags; clients add `latest` themselves.
        let pulled = if parsed.is_name_only() {
            let all = images.pull_all_tags(&reference, auth, platform, progress);
            all.await.map(drop)
        } else {
            let one = images.pull(&reference, auth, platform, progress);
            one.await.map(drop)
        };
        pulled.map_err(|e| match e.kind() {
            // Like Docker, do not distinguish a missing image from a private one.
            ErrorKind::Forbidden => ApiError::not_found(e.to_string()),
            kind => image_error(kind, e.to_string()),
        })?;
        publish_image_event(&api, "pull", &parsed.familiar(), &parsed.familiar_name());
        Ok(Vec::new())
    };
    progress_stream(OnDisconnect::Continue, work).await
}

pub(crate) async fn push(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let reference = Reference::parse_normalized(&with_tag(&call, name))
        .map_err(|e| ApiError::bad_request(e.to_string()))?;
    // Docker requires the header for a push but ignores invalid content, so clients without credentials send anything.
    let auth = auth::credentials(&call.headers).unwrap_or_default();
    let (platform, api) = (platform(&call)?, call.api);
    let work = move |progress| async move {
        let pushed = api.images.push(&reference, auth, platform, progress).await;
        let pushed = pushed.map_err(|e| image_error(e.kind(), e.to_string()))?;
        publish_image_event(
            &api,
            "push",
            &reference.familiar(),
            &reference.familiar_name(),
        );
        let lines = pushed.iter().map(|one| out::ProgressMessage {
            progress_detail: Some(Default::default()),
            aux: Some(json!({ "Tag": one.name.tag(), "Digest": one.digest, "Size": one.size })),
            ..Default::default()
        });
        Ok(lines.collect())
    };
    // A user who interrupts a push does not want the image to be published.
    progress_stream(OnDisconnect::Cancel, work).await
}

async fn import(call: Call) -> Result<Response<Body>, ApiError> {
    let repository = Some(call.query.get("repo")).filter(|name| !name.is_empty());
    let name = repository.map(|name| with_tag(&call, name));
    let (source, platform) = (call.query.get("fromSrc").to_owned(), platform(&call)?);
    let config = dockerfile::apply_changes(Default::default(), &call.query.all("changes"));
    let commit = Commit {
        config: config.map_err(ApiError::bad_request)?,
        comment: call.query.get("message").to_owned(),
        reference: name.clone(),
        ..Commit::default()
    };
    let (api, body) = (call.api, call.body);
    let work = move |progress| async move {
        let imported = if source == "-" {
            let reader = StreamReader::new(Box::pin(incoming(body)));
            api.images.import_for(reader, commit, platform).await
        } else {
            api.images
                .import_url(&source, commit, platform, progress)
                .await
        };
        let id = imported.map_err(|e| image_error(e.kind(), e.to_string()))?;
        publish_image_event(
            &api,
            "import",
            id.as_str(),
            name.as_deref().unwrap_or(id.as_str()),
        );
        Ok(vec![out::ProgressMessage::status("", id.as_str())])
    };
    progress_stream(OnDisconnect::Continue, work).await
}

pub(crate) async fn load(call: Call) -> Result<Response<Body>, ApiError> {
    let (platforms, api) = (platforms(&call)?, call.api);
    let (body, quiet) = (call.body, call.query.flag("quiet"));
    let work = move |progress| async move {
        let progress = if quiet { Progress::none() } else { progress };
        let reader = StreamReader::new(Box::pin(incoming(body)));
        let loaded = api.images.load_for(reader, platforms, progress).await;
        let loaded = match loaded.map_err(|e| image_error(e.kind(), e.to_string())) {
            // Docker has answered by the time that it reads the archive, so clients look in the stream.
            Err(error) if error.status == http::StatusCode::BAD_REQUEST => {
                return Ok(vec![out::ProgressMessage::failure(error.message)]);
            }
            loaded => loaded?,
        };
        let mut lines = Vec::new();
        for image in loaded {
            let name = image
                .name
                .as_ref()
                .map_or_else(|| image.id.to_string(), Reference::familiar);
            publish_image_event(&api, "load", image.id.as_str(), &name);
            lines.push(out::ProgressMessage::text(format!("{}\n", image.message())));
        }
        Ok(lines)
    };
    progress_stream(OnDisconnect::Continue, work).await
}

pub(crate) async fn save(call: Call, names: Vec<String>) -> Result<Response<Body>, ApiError> {
    if names.is_empty() {
        return Err(ApiError::bad_request("name at least one image to save"));
    }
    let saved = call
        .api
        .images
        .save(&names)
        .await
        .map_err(|e| image_error(e.kind(), e.to_string()))?;
    let platforms = platforms(&call)?;
    for image in saved.images() {
        let fitting = platforms.iter().find(|platform| platform.fits(image));
        if let Some(platform) = fitting.or(platforms.first()) {
            platform
                .require(image.id.as_str(), image)
                .map_err(|e| image_error(e.kind(), e.to_string()))?;
        }
    }
    for image in saved.images() {
        publish_image_event(&call.api, "save", image.id.as_str(), image.id.as_str());
    }
    Ok(body::stream("application/x-tar", saved))
}
