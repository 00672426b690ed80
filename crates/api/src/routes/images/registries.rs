//! Registry queries: `/distribution` and `/images/search`.

use super::signed;
use crate::body::{Body, json, read_json};
use crate::error::image_error;
use crate::router::Call;
use crate::{ApiError, auth};
use api_types::image as out;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::{Response, StatusCode};
use images::{Access, Digest, ListEntry, Platform, Reference, RegistryError};

const SEARCH_FILTERS: [&str; 3] = ["is-automated", "is-official", "stars"];
/// The default number of search results, as in Docker.
const USUAL_RESULTS: u64 = 25;
/// The maximum number of search results, as in Docker.
const MAX_RESULTS: u64 = 100;

/// Route `registry.inspect`: Returns an image's digest and platforms from its registry.
/// - Query `declared` (`bool`): Adds the volumes and ports that the image declares.
/// - Response 200 (`image::DistributionInspect`)
pub(crate) async fn distribution(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let auth = auth::credentials(&call.headers)?;
    let found = call.api.images.distribution(name, auth.clone()).await;
    call.api.lookups.note(&call.api.actor, name);
    let found = found.map_err(|e| image_error(e.kind(), e.to_string()))?;
    let mut declared = None;
    if call.query.flag("declared") {
        let config = call.api.images.remote_config(name, auth).await;
        let config = config.map_err(|e| image_error(e.kind(), e.to_string()))?;
        declared = Some(out::Declared {
            volumes: config.volumes.iter().map(Into::into).collect(),
            ports: config.exposed_ports.iter().map(Into::into).collect(),
        });
    }
    Ok(json(&out::DistributionInspect {
        descriptor: descriptor(found.media_type, &found.digest, found.size),
        platforms: Some(found.platforms.into_iter().map(platform).collect()),
        declared,
    }))
}

/// Route `registry.manifest`: Returns a manifest from its registry. Docker's CLI queries registries itself, but Starling's
/// only talks to the daemon. Credentials are sent in `X-Registry-Auth`.
/// - Query `insecure` (`bool`): Allows a registry without trusted TLS.
/// - Response 200 (`image::RemoteManifest`)
pub(crate) async fn manifest(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let access = access(&call)?;
    let found = call.api.images.remote_manifest(name, &access).await;
    let found = found.map_err(|e| image_error(e.kind(), e.to_string()))?;
    Ok(json(&out::RemoteManifest {
        reference: reference(name)?.or_latest().to_string(),
        descriptor: out::Descriptor {
            platform: found.platform.map(platform),
            ..descriptor(found.media_type, &found.digest, found.bytes.len() as u64)
        },
        raw: BASE64_STANDARD.encode(found.bytes),
    }))
}

/// Route `registry.push_list`: Pushes a list of manifests, for `manifest push`. Credentials are sent in `X-Registry-Auth`.
/// - Query `insecure` (`bool`): Allows a registry without trusted TLS.
/// - Body (`Vec<image::RemoteManifest>`)
/// - Response 200 (`image::Descriptor`)
pub(crate) async fn push_list(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let access = access(&call)?;
    let sent: Vec<out::RemoteManifest> = read_json(&call.headers, call.body).await?;
    let entries = sent.into_iter().map(entry).collect::<Result<Vec<_>, _>>()?;
    let pushed = call.api.images.push_list(name, &entries, &access).await;
    let pushed = pushed.map_err(|e| image_error(e.kind(), e.to_string()))?;
    Ok(json(&descriptor(
        pushed.media_type,
        &pushed.digest,
        pushed.size,
    )))
}

fn entry(sent: out::RemoteManifest) -> Result<ListEntry, ApiError> {
    let lacks = |what| {
        ApiError::bad_request(format!(
            "manifest {} must have {what} to be pushed to a registry",
            sent.reference
        ))
    };
    let digest = Digest::parse(&sent.descriptor.digest).map_err(|_| lacks("a digest"))?;
    let platform = sent
        .descriptor
        .platform
        .filter(|p| !p.os.is_empty() && !p.architecture.is_empty());
    let platform = platform.ok_or_else(|| lacks("an OS and Architecture"))?;
    Ok(ListEntry {
        source: reference(&sent.reference)?.with_digest(digest),
        platform: serde_json::json!(platform),
    })
}

pub(crate) async fn search(call: Call) -> Result<Response<Body>, ApiError> {
    let filters = call.query.filters(&SEARCH_FILTERS)?;
    let switch = |name| {
        filters
            .boolean(name)
            .map_err(|e| ApiError::bad_request(e.to_string()))
    };
    let (official, automated) = (switch("is-official")?, switch("is-automated")?);
    let mut stars = 0;
    for text in filters.values("stars") {
        let bad =
            |_| ApiError::bad_request(format!("invalid filter 'stars={text}': send a number"));
        stars = text.parse::<i64>().map_err(bad)?.max(stars);
    }
    let limit = call
        .query
        .number("limit")?
        .filter(|limit| *limit > 0)
        .unwrap_or(USUAL_RESULTS);
    if limit > MAX_RESULTS {
        return Err(ApiError::bad_request(format!(
            "limit {limit} is outside the range of [1, {MAX_RESULTS}]"
        )));
    }
    let term = call.query.get("term");
    if term.is_empty() || term.contains("://") {
        return Err(ApiError::bad_request(
            "invalid term: send WORDS or REGISTRY/WORDS, without a scheme",
        ));
    }
    let auth = auth::credentials(&call.headers)?;
    let found = call
        .api
        .images
        .registries()
        .search(term, limit as usize, auth)
        .await;
    let mut found = found.map_err(|error| match error {
        RegistryError::Unauthorized { .. } | RegistryError::Denied { .. } => ApiError::new(
            StatusCode::UNAUTHORIZED,
            format!("{error}; log in as a user who may list the registry"),
        ),
        error => ApiError::internal(error.to_string()),
    })?;
    // No registry reports automated builds any more.
    found.retain(|one| {
        one.star_count >= stars
            && official.is_none_or(|is| is == one.is_official)
            && automated != Some(true)
    });
    let lines = found.into_iter().map(|one| out::SearchResult {
        star_count: one.star_count,
        is_official: one.is_official,
        name: one.name,
        is_automated: false,
        description: one.description.unwrap_or_default(),
    });
    Ok(json(&lines.collect::<Vec<_>>()))
}

fn access(call: &Call) -> Result<Access, ApiError> {
    Ok(Access {
        auth: auth::credentials(&call.headers)?,
        insecure: call.query.boolean("insecure")?,
    })
}

fn reference(text: &str) -> Result<Reference, ApiError> {
    Reference::parse_normalized(text).map_err(|e| ApiError::bad_request(e.to_string()))
}

fn descriptor(media_type: String, digest: &Digest, size: u64) -> out::Descriptor {
    out::Descriptor {
        media_type,
        digest: digest.to_string(),
        size: signed(size),
        ..Default::default()
    }
}

fn platform(platform: Platform) -> out::OciPlatform {
    out::OciPlatform {
        architecture: platform.architecture,
        os: platform.os,
        os_version: platform.os_version,
        os_features: Vec::new(),
        variant: platform.variant,
    }
}
