//! The build cache, for `/system/df`, `/build/prune` and their gRPC equivalents.

use super::Builds;
use crate::body::{Body, json};
use crate::container::signed;
use crate::events::event;
use crate::query::{Query, until};
use crate::router::Call;
use crate::{Api, ApiError};
use api_types::usage::BuildPruneResponse;
use api_types::{StringMap, Timestamp};
use builder::{Error, Prune, Record, RecordKind, Result, Space};
use buildkit::proto::{DiskUsageRequest, DiskUsageResponse, PruneRequest, UsageRecord};
use http::Response;
use serde_json::{Value, json};
use std::time::Duration;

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
        .builder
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
    let records = remove(&api, builds, prune).await?;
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

async fn remove(api: &Api, builds: &Builds, prune: Prune) -> Result<Vec<Record>> {
    let records = builds.builder.prune(prune).await?;
    let attributes = StringMap::from([("reclaimed".into(), reclaimed(&records).to_string())]);
    api.events.publish(event(
        "builder",
        "prune",
        "",
        attributes,
        "local",
        api.host.now(),
    ));
    Ok(records)
}

/// The reclaimed bytes. A layer that an image uses stays on disk.
fn reclaimed(records: &[Record]) -> u64 {
    records
        .iter()
        .filter(|record| !record.shared)
        .map(|record| record.size)
        .sum()
}

/// `Control/DiskUsage`.
pub(super) async fn usage_records(
    builds: &Builds,
    request: DiskUsageRequest,
) -> Result<DiskUsageResponse> {
    let age = Duration::from_nanos(unsigned(request.age_limit)?);
    let mut records = builds.builder.usage(&conditions(request.filter)).await?;
    records.retain(|record| record.last_used.elapsed().unwrap_or_default() >= age);
    Ok(DiskUsageResponse {
        record: records.into_iter().map(usage_record).collect(),
    })
}

/// `Control/Prune`.
pub(super) async fn prune_records(
    api: &Api,
    builds: &Builds,
    request: PruneRequest,
) -> Result<Vec<UsageRecord>> {
    let prune = Prune {
        all: request.all,
        filters: conditions(request.filter),
        unused_for: Duration::from_nanos(unsigned(request.keep_duration)?),
        space: Space {
            reserved: unsigned(request.reserved_space)?,
            max_used: unsigned(request.max_used_space)?,
            min_free: unsigned(request.min_free_space)?,
        },
    };
    Ok(remove(api, builds, prune)
        .await?
        .into_iter()
        .map(usage_record)
        .collect())
}

/// Drops empty filters, which clients send to mean no filter.
fn conditions(mut filters: Vec<String>) -> Vec<String> {
    filters.retain(|filter| !filter.is_empty());
    filters
}

fn unsigned(number: i64) -> Result<u64> {
    u64::try_from(number).map_err(|_| Error::invalid("an age or a size cannot be negative"))
}

fn usage_record(record: Record) -> UsageRecord {
    UsageRecord {
        id: record.id,
        mutable: record.kind != RecordKind::Step,
        in_use: record.in_use,
        size: signed(record.size),
        created_at: Some(record.created.into()),
        last_used_at: Some(record.last_used.into()),
        usage_count: signed(record.uses),
        description: record.description,
        record_type: record.kind.as_str().to_owned(),
        shared: record.shared,
        parents: Vec::from_iter(record.parent),
    }
}
