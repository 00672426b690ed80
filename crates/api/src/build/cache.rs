//! The build cache, for `/system/df` and `/build/prune`.

use crate::body::{Body, json};
use crate::query::{Query, until};
use crate::router::Call;
use crate::{Api, ApiError};
use api_types::Timestamp;
use api_types::usage::BuildPruneResponse;
use build_server::reclaimed;
use builder::{Prune, Record, Space};
use http::Response;
use serde_json::{Value, json};

/// The filters that the builder applies.
const FIELDS: [&str; 8] = [
    "id",
    "parent",
    "parents",
    "type",
    "description",
    "inuse",
    "shared",
    "private",
];
/// The other accepted filters. `docker system prune` sends the label filters for every object type.
const OTHER_FILTERS: [&str; 4] = ["until", "unused-for", "label", "label!"];

/// `BuildCache` of `/system/df`.
pub(crate) async fn usage(api: &Api) -> Result<Vec<Value>, ApiError> {
    let Some(builds) = &api.builds else {
        return Ok(Vec::new());
    };
    let line = |record: Record| {
        json!({
            "ID": record.id,
            "Parents": record.parent.as_slice(),
            "Type": record.kind.as_str(),
            "Description": record.description,
            "InUse": record.in_use,
            "Shared": record.shared,
            "Size": record.size,
            "CreatedAt": Timestamp::from(record.created),
            "LastUsedAt": Timestamp::from(record.last_used),
            "UsageCount": record.uses,
        })
    };
    Ok(builds
        .server
        .builder()
        .usage(&[])
        .await?
        .into_iter()
        .map(line)
        .collect())
}

pub(crate) async fn prune(call: Call) -> Result<Response<Body>, ApiError> {
    let Call { api, query, .. } = call;
    let (Some(builds), Some(prune)) = (&api.builds, read(&query)?) else {
        return Ok(json(&BuildPruneResponse::default()));
    };
    let records = builds.server.prune(&api, prune).await?;
    Ok(json(&BuildPruneResponse {
        space_reclaimed: reclaimed(&records),
        caches_deleted: (!records.is_empty())
            .then(|| records.into_iter().map(|record| record.id).collect()),
    }))
}

/// Returns `None` if a label filter is set, because no record has labels.
fn read(query: &Query) -> Result<Option<Prune>, ApiError> {
    let mut filters = query.filters(&[&FIELDS[..], &OTHER_FILTERS].concat())?;
    for age in filters.clone().values("unused-for") {
        filters.add("until", age);
    }
    let mut conditions = Vec::new();
    for key in FIELDS {
        match filters.values(key).collect::<Vec<_>>()[..] {
            [] => {}
            [""] => conditions.push(key.to_owned()),
            [value] if key == "id" => conditions.push(format!("id~={value}")),
            [value] => conditions.push(format!("{key}=={value}")),
            _ => {
                return Err(ApiError::bad_request(format!(
                    "the filter {key} expects only one value"
                )));
            }
        }
    }
    let bytes = |key| query.number(key).map(Option::unwrap_or_default);
    let age = |time| Timestamp::now().since(Timestamp::from_unix_nanos(time));
    let prune = Prune {
        all: query.flag("all"),
        filters: conditions,
        unused_for: until(&filters)?.map(age).unwrap_or_default(),
        space: Space {
            reserved: bytes("reserved-space")?.max(bytes("keep-storage")?),
            max_used: bytes("max-used-space")?,
            min_free: bytes("min-free-space")?,
        },
    };
    Ok((!filters.contains("label")).then_some(prune))
}
