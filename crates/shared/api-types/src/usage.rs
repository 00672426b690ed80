//! Resource usage of containers: processes, CPU, memory, disks and networks.

use crate::macros::go_json;
use crate::time::Timestamp;
use crate::{container, image, volume};
use serde_json::Value;
use std::collections::BTreeMap;

go_json! {
    /// The response to `GET /containers/{id}/top`.
    pub struct Top {
        /// One row for each process, with a cell for each title.
        processes: Vec<Vec<String>> = "Processes",
        titles: Vec<String> = "Titles",
    }

    /// One sample of `GET /containers/{id}/stats`. For a container that is not running, all but name and ID is zero.
    pub struct Stats {
        /// With its leading slash.
        name: String = "name" omitempty,
        id: String = "id" omitempty,
        os_type: String = "os_type" omitempty,
        read: Timestamp = "read",
        preread: Timestamp = "preread",
        pids_stats: PidsStats = "pids_stats",
        blkio_stats: BlkioStats = "blkio_stats",
        /// Windows only.
        num_procs: u32 = "num_procs",
        /// Windows only.
        storage_stats: BTreeMap<String, u64> = "storage_stats",
        cpu_stats: CpuStats = "cpu_stats",
        /// The `cpu_stats` of the previous sample; zeros in the first sample of a stream.
        precpu_stats: CpuStats = "precpu_stats",
        memory_stats: MemoryStats = "memory_stats",
        /// By interface name inside the container.
        networks: BTreeMap<String, NetworkStats> = "networks" omitempty,
    }

    /// Processes and threads.
    pub struct PidsStats {
        current: u64 = "current" omitempty,
        limit: u64 = "limit" omitempty,
    }

    /// Block I/O statistics. Current kernels report only the first two fields.
    pub struct BlkioStats {
        io_service_bytes_recursive: Option<Vec<BlkioEntry>> = "io_service_bytes_recursive",
        io_serviced_recursive: Option<Vec<BlkioEntry>> = "io_serviced_recursive",
        io_queue_recursive: Option<Vec<BlkioEntry>> = "io_queue_recursive",
        io_service_time_recursive: Option<Vec<BlkioEntry>> = "io_service_time_recursive",
        io_wait_time_recursive: Option<Vec<BlkioEntry>> = "io_wait_time_recursive",
        io_merged_recursive: Option<Vec<BlkioEntry>> = "io_merged_recursive",
        io_time_recursive: Option<Vec<BlkioEntry>> = "io_time_recursive",
        sectors_recursive: Option<Vec<BlkioEntry>> = "sectors_recursive",
    }

    /// One counter of one block device.
    pub struct BlkioEntry {
        major: u64 = "major",
        minor: u64 = "minor",
        /// `read` and `write`; with cgroup v1 `Read`, `Write`, `Total` and others.
        op: String = "op",
        value: u64 = "value",
    }

    /// CPU time, in nanoseconds.
    pub struct CpuStats {
        cpu_usage: CpuUsage = "cpu_usage",
        /// The total of all of the host's CPUs, including idle time.
        system_cpu_usage: u64 = "system_cpu_usage" omitempty,
        online_cpus: u32 = "online_cpus" omitempty,
        throttling_data: Throttling = "throttling_data",
    }

    /// The CPU time that the container used.
    pub struct CpuUsage {
        total_usage: u64 = "total_usage",
        /// Only with cgroup v1.
        percpu_usage: Vec<u64> = "percpu_usage" omitempty,
        usage_in_kernelmode: u64 = "usage_in_kernelmode",
        usage_in_usermode: u64 = "usage_in_usermode",
    }

    /// How often the container was throttled by its CPU limit.
    pub struct Throttling {
        periods: u64 = "periods",
        throttled_periods: u64 = "throttled_periods",
        throttled_time: u64 = "throttled_time",
    }

    /// Memory, in bytes.
    pub struct MemoryStats {
        usage: u64 = "usage" omitempty,
        /// Only with cgroup v1.
        max_usage: u64 = "max_usage" omitempty,
        /// The kernel's `memory.stat`.
        stats: BTreeMap<String, u64> = "stats" omitempty,
        failcnt: u64 = "failcnt" omitempty,
        limit: u64 = "limit" omitempty,
    }

    /// One network device.
    pub struct NetworkStats {
        rx_bytes: u64 = "rx_bytes",
        rx_packets: u64 = "rx_packets",
        rx_errors: u64 = "rx_errors",
        rx_dropped: u64 = "rx_dropped",
        tx_bytes: u64 = "tx_bytes",
        tx_packets: u64 = "tx_packets",
        tx_errors: u64 = "tx_errors",
        tx_dropped: u64 = "tx_dropped",
    }

    /// The response to `GET /system/df`. Object types that were not requested are `null`.
    pub struct DiskUsage {
        /// Bytes of all layers, each counted once.
        layers_size: i64 = "LayersSize",
        images: Option<Vec<image::Summary>> = "Images",
        containers: Option<Vec<container::Summary>> = "Containers",
        volumes: Option<Vec<volume::Volume>> = "Volumes",
        build_cache: Option<Vec<Value>> = "BuildCache",
        /// Bytes of the build cache. Only before API 1.42.
        builder_size: Option<i64> = "BuilderSize" omitempty,
    }

    /// What API 1.52 adds to [`DiskUsage`], and with `verbose` sends instead of it.
    pub struct UsageByType {
        images: Option<TypeUsage> = "ImageUsage" omitempty,
        containers: Option<TypeUsage> = "ContainerUsage" omitempty,
        volumes: Option<TypeUsage> = "VolumeUsage" omitempty,
        build_cache: Option<TypeUsage> = "BuildCacheUsage" omitempty,
    }

    /// The disk usage of one type of object. Sizes are in bytes.
    pub struct TypeUsage {
        active_count: i64 = "ActiveCount" omitempty,
        /// Only with `verbose`.
        items: Vec<Value> = "Items" omitempty,
        reclaimable: i64 = "Reclaimable" omitempty,
        total_count: i64 = "TotalCount" omitempty,
        total_size: i64 = "TotalSize" omitempty,
    }

    /// The response to `POST /build/prune`.
    pub struct BuildPruneResponse {
        caches_deleted: Option<Vec<String>> = "CachesDeleted",
        /// Bytes.
        space_reclaimed: u64 = "SpaceReclaimed",
    }
}
