//! A container's resource usage: `top` and `stats`.

use crate::ApiError;
use crate::body::{self, Body};
use crate::router::Call;
use api_types::Timestamp;
use api_types::usage::{
    BlkioEntry, BlkioStats, CpuStats, CpuUsage, MemoryStats, NetworkStats, PidsStats, Stats,
    Throttling, Top,
};
use engine::usage::{DiskCounter, Sample, Traffic, UsageError};
use engine::{ContainerRecord, FindError};
use futures_util::StreamExt;
use http::{Response, StatusCode};

pub(crate) async fn top(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let table = call.engine()?.top(id, call.query.get("ps_args")).await?;
    Ok(body::json(&Top {
        titles: table.titles,
        processes: table.rows,
    }))
}

pub(crate) async fn stats(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let streams = call.query.get("stream").is_empty() || call.query.flag("stream");
    let is_one_shot = call.query.flag("one-shot");
    if streams && is_one_shot {
        return Err(ApiError::bad_request(
            "cannot have stream=true and one-shot=true",
        ));
    }
    let mut before = <(Timestamp, CpuStats)>::default();
    let mut documents = call.engine()?.samples(id)?.map(move |(record, sample)| {
        let mut stats = document(&record, sample);
        (stats.preread, stats.precpu_stats) =
            std::mem::replace(&mut before, (stats.read, stats.cpu_stats.clone()));
        stats
    });
    if streams {
        let lines = documents.map(|stats| Ok((serde_json::to_string(&stats)? + "\n").into()));
        return Ok(body::stream("application/json", lines));
    }
    let mut stats = documents
        .next()
        .await
        .ok_or_else(|| FindError::NotFound(id.into()))?;
    // Computing the CPU percentage needs two samples.
    if !is_one_shot && !stats.read.is_zero() {
        stats = documents.next().await.unwrap_or(stats);
    }
    Ok(body::json(&stats))
}

fn document(record: &ContainerRecord, sample: Sample) -> Stats {
    let (cpu, memory) = (sample.usage.cpu, sample.usage.memory);
    Stats {
        name: format!("/{}", record.config.name),
        id: record.id.clone(),
        os_type: "linux".into(),
        read: match sample.time {
            0 => Timestamp::default(),
            time => Timestamp::from_unix_nanos(time.cast_signed()),
        },
        pids_stats: PidsStats {
            current: sample.usage.pids,
            limit: sample.usage.pids_limit,
        },
        blkio_stats: BlkioStats {
            io_service_bytes_recursive: Some(disks(sample.usage.disk_bytes)),
            io_serviced_recursive: Some(disks(sample.usage.disk_requests)),
            ..BlkioStats::default()
        },
        cpu_stats: CpuStats {
            cpu_usage: CpuUsage {
                total_usage: cpu.total,
                percpu_usage: cpu.each,
                usage_in_kernelmode: cpu.kernel,
                usage_in_usermode: cpu.user,
            },
            system_cpu_usage: sample.host_cpu,
            online_cpus: sample.cpus,
            throttling_data: Throttling {
                periods: cpu.periods,
                throttled_periods: cpu.throttled_periods,
                throttled_time: cpu.throttled,
            },
        },
        memory_stats: MemoryStats {
            usage: memory.used,
            max_usage: memory.peak,
            stats: memory.details,
            failcnt: memory.failures,
            limit: memory.limit,
        },
        networks: sample
            .networks
            .into_iter()
            .map(|(name, both)| (name, network(both)))
            .collect(),
        ..Stats::default()
    }
}

fn disks(counters: Vec<DiskCounter>) -> Vec<BlkioEntry> {
    let entry = |counter: DiskCounter| BlkioEntry {
        major: counter.device.0,
        minor: counter.device.1,
        op: counter.operation,
        value: counter.value,
    };
    counters.into_iter().map(entry).collect()
}

fn network([received, sent]: [Traffic; 2]) -> NetworkStats {
    NetworkStats {
        rx_bytes: received.bytes,
        rx_packets: received.packets,
        rx_errors: received.errors,
        rx_dropped: received.dropped,
        tx_bytes: sent.bytes,
        tx_packets: sent.packets,
        tx_errors: sent.errors,
        tx_dropped: sent.dropped,
    }
}

impl From<UsageError> for ApiError {
    fn from(error: UsageError) -> ApiError {
        let status = match error {
            UsageError::Find(error) => return error.into(),
            UsageError::NotRunning(_) => StatusCode::CONFLICT,
            UsageError::Invalid(_) => StatusCode::BAD_REQUEST,
            UsageError::Host(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        ApiError::new(status, error.to_string())
    }
}
