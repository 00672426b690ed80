//! Lists and prunes the build cache.

use crate::{BuildServer, Host, signed};
use builder::{Error, Prune, Record, RecordKind, Result, Space};
use buildkit::proto::{DiskUsageRequest, DiskUsageResponse, PruneRequest, UsageRecord};
use std::time::Duration;

impl BuildServer {
    /// Removes records from the cache and publishes the event. Returns the removed records.
    pub async fn prune(&self, host: &dyn Host, prune: Prune) -> Result<Vec<Record>> {
        let records = self.builder.prune(prune).await?;
        host.publish_prune_event(reclaimed(&records));
        Ok(records)
    }
}

/// The reclaimed bytes. A layer that an image uses stays on disk.
pub fn reclaimed(records: &[Record]) -> u64 {
    records
        .iter()
        .filter(|record| !record.shared)
        .map(|record| record.size)
        .sum()
}

/// `Control/DiskUsage`.
pub(crate) async fn usage_records(
    server: &BuildServer,
    request: DiskUsageRequest,
) -> Result<DiskUsageResponse> {
    let age = Duration::from_nanos(unsigned(request.age_limit)?);
    let mut records = server.builder.usage(&conditions(request.filter)).await?;
    records.retain(|record| record.last_used.elapsed().unwrap_or_default() >= age);
    Ok(DiskUsageResponse {
        record: records.into_iter().map(usage_record).collect(),
    })
}

/// `Control/Prune`.
pub(crate) async fn prune_records(
    host: &dyn Host,
    server: &BuildServer,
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
    Ok(server
        .prune(host, prune)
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
