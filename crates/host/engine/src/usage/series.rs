//! The metrics of this host's containers, with the names and labels of dockerd and cAdvisor.

use super::{Traffic, devices};
use crate::config::NetworkMode;
use crate::engine::Engine;
use crate::health::HealthStatus;
use crate::record::{ContainerRecord, Phase};
use crate::{clock, step};
use metrics::{Family, Labels, Page};
use sandbox::totals::{DiskTotals, Totals, TotalsReader};
use std::collections::BTreeMap;
use std::sync::Arc;

const NANOS_PER_SECOND: u64 = 1_000_000_000;
/// From this number of containers, a second thread reads half of them. Below it, they take a few milliseconds.
const MANY_CONTAINERS: usize = 100;

/// A container label, and the name that it has as a label of series.
type Shown<'a> = (&'a str, String);

/// A container that has processes.
struct Running {
    record: Arc<ContainerRecord>,
    pid: i32,
    started_at: u64,
    health: Option<HealthStatus>,
    /// The CPU quota, if any, and its period, in microseconds.
    bandwidth: (Option<u64>, u64),
    labels: Labels,
    totals: Totals,
    networks: BTreeMap<String, [Traffic; 2]>,
}

impl Engine {
    /// Writes the containers' metrics. It blocks while it reads the kernel's counters, and holds no lock meanwhile.
    /// `shown` lists the container labels that become labels of series.
    pub fn write_metrics(&self, page: &mut Page, shown: &[&str]) {
        let mut counts = BTreeMap::from([("paused", 0), ("running", 0), ("stopped", 0)]);
        let mut running = Vec::new();
        for container in self.0.all().iter().filter(|it| !step::is_step(&it.id)) {
            let record = container.record();
            let state = container.state.borrow();
            let name = match state.is_up() {
                true if state.paused || container.lacks_lease(&state) => "paused",
                true => "running",
                false => "stopped",
            };
            *counts.entry(name).or_default() += 1;
            if state.phase == Phase::Running {
                let resources = &record.config.resources;
                running.push(Running {
                    pid: state.pid,
                    started_at: state.started_at,
                    health: state.health.as_ref().map(|health| health.status),
                    bandwidth: sandbox::cpu_bandwidth(resources.nano_cpus, &resources.tuning),
                    labels: Labels::default(),
                    totals: Totals::default(),
                    networks: BTreeMap::new(),
                    record,
                });
            }
        }
        let name = "engine_daemon_container_states_containers";
        let mut family = page.gauges(name, "Containers by state");
        for (state, count) in counts {
            family.add_with(Labels::NONE, Some(("state", state)), count);
        }
        let rename = |key: &str| format!("container_label_{}", key.replace(['.', '-'], "_"));
        let shown: Vec<Shown<'_>> = shown.iter().map(|key| (*key, rename(key))).collect();
        self.read_all(&mut running, &shown);
        write_single(page, &running);
        write_networks(page, &running);
        write_disks(page, &running);
        self.write_server_metrics(page);
    }

    fn read_all(&self, all: &mut [Running], shown: &[Shown<'_>]) {
        if all.len() < MANY_CONTAINERS {
            return self.read_counters(all, shown);
        }
        let (first, second) = all.split_at_mut(all.len() / 2);
        let has_thread = std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().name("metrics".into());
            let thread = thread.spawn_scoped(scope, || self.read_counters(second, shown));
            self.read_counters(first, shown);
            thread.is_ok()
        });
        if !has_thread {
            self.read_counters(second, shown);
        }
    }

    fn read_counters(&self, all: &mut [Running], shown: &[Shown<'_>]) {
        for same_parent in
            all.chunk_by_mut(|a, b| a.record.config.cgroup_parent == b.record.config.cgroup_parent)
        {
            let parent = self.cgroup_parent(&same_parent[0].record.config);
            let reader = TotalsReader::open(parent);
            let reader = reader.inspect_err(|error| tracing::warn!(%error, "cannot read cgroups"));
            let mut reader = reader.ok();
            for it in same_parent {
                it.labels = labels(&it.record, shown);
                let Some(reader) = &mut reader else { continue };
                it.totals = reader.read(&it.record.id, it.bandwidth.0.is_some());
                // A shared namespace's traffic would be counted twice.
                let network = &it.record.config.network;
                if !matches!(network, NetworkMode::Host | NetworkMode::Container(_)) {
                    it.networks = devices(reader.network_devices(it.pid).unwrap_or_default());
                }
            }
        }
    }
}

fn labels(record: &ContainerRecord, shown: &[Shown<'_>]) -> Labels {
    // Dashboards select containers with `id=~"/docker/.*"`, so this is not the real cgroup.
    let id = format!("/docker/{}", record.id);
    let own = [
        ("id", id.as_str()),
        ("image", record.config.image.as_str()),
        ("name", record.config.name.as_str()),
    ];
    let shown = shown
        .iter()
        .filter_map(|(key, name)| Some((name.as_str(), record.process.labels.get(*key)?.as_str())));
    Labels::of(shown.chain(own))
}

fn family<'a>(page: &'a mut Page, name: &'a str, help: &str) -> Family<'a> {
    match name.ends_with("_total") {
        true => page.counters(name, help),
        false => page.gauges(name, help),
    }
}

type Reading = fn(&Running) -> Option<u64>;

/// The families with one whole number for each container.
#[rustfmt::skip]
const SINGLE: [(&str, &str, Reading); 13] = [
    ("container_cpu_cfs_periods_total", "Elapsed periods of the CPU quota", |it| it.totals.periods),
    ("container_cpu_cfs_throttled_periods_total", "Periods in which the quota was used up", |it| it.totals.throttled_periods),
    ("container_spec_cpu_quota", "The CPU quota in microseconds", |it| it.bandwidth.0),
    ("container_spec_cpu_period", "The period of the CPU quota in microseconds", |it| Some(it.bandwidth.1)),
    ("container_memory_usage_bytes", "Memory including the page cache", |it| it.totals.memory),
    ("container_memory_working_set_bytes", "Memory without the inactive page cache", |it| Some(it.totals.memory?.saturating_sub(it.totals.inactive_cache?))),
    ("container_memory_cache", "Bytes of page cache", |it| it.totals.cache),
    ("container_memory_rss", "Bytes of anonymous memory", |it| it.totals.anonymous),
    ("container_memory_mapped_file", "Bytes of mapped files", |it| it.totals.mapped),
    ("container_memory_swap", "Bytes in swap", |it| it.totals.swap),
    ("container_spec_memory_limit_bytes", "The memory limit, or 0", |it| Some(it.record.config.resources.memory_bytes)),
    ("container_oom_events_total", "Processes killed for lack of memory", |it| it.totals.oom_kills),
    ("container_start_time_seconds", "When the container was started", |it| Some(it.started_at / NANOS_PER_SECOND)),
];

fn write_single(page: &mut Page, all: &[Running]) {
    for (name, help, reading) in SINGLE {
        let mut family = family(page, name, help);
        for it in all {
            if let Some(value) = reading(it) {
                family.add(&it.labels, value);
            }
        }
    }
    let mut cpu = page.counters("container_cpu_usage_seconds_total", "CPU time");
    for it in all {
        if let Some(nanos) = it.totals.cpu {
            let seconds = nanos as f64 / NANOS_PER_SECOND as f64;
            cpu.add_with(&it.labels, Some(("cpu", "total")), seconds);
        }
    }
    let name = "container_cpu_cfs_throttled_seconds_total";
    let mut throttled = page.counters(name, "Time for which the quota was used up");
    for it in all {
        if let Some(nanos) = it.totals.throttled {
            throttled.add(&it.labels, nanos as f64 / NANOS_PER_SECOND as f64);
        }
    }
    let help = "1 if healthy, 0 if starting or unhealthy, -1 without a health check";
    let mut health = page.gauges("container_health_state", help);
    for it in all {
        let value = |status| i8::from(status == HealthStatus::Healthy);
        health.add(&it.labels, it.health.map_or(-1, value));
    }
    let now = clock::now() / NANOS_PER_SECOND;
    let mut seen = page.gauges("container_last_seen", "The time of this scrape");
    all.iter().for_each(|it| seen.add(&it.labels, now));
}

/// Reads the received and the sent traffic of a device.
type NetworkReading = fn(&[Traffic; 2]) -> u64;

#[rustfmt::skip]
const OF_NETWORKS: [(&str, &str, NetworkReading); 8] = [
    ("container_network_receive_bytes_total", "Bytes received", |it| it[0].bytes),
    ("container_network_transmit_bytes_total", "Bytes sent", |it| it[1].bytes),
    ("container_network_receive_packets_total", "Packets received", |it| it[0].packets),
    ("container_network_transmit_packets_total", "Packets sent", |it| it[1].packets),
    ("container_network_receive_errors_total", "Errors while receiving", |it| it[0].errors),
    ("container_network_transmit_errors_total", "Errors while sending", |it| it[1].errors),
    ("container_network_receive_packets_dropped_total", "Packets dropped while receiving", |it| it[0].dropped),
    ("container_network_transmit_packets_dropped_total", "Packets dropped while sending", |it| it[1].dropped),
];

fn write_networks(page: &mut Page, all: &[Running]) {
    for (name, help, reading) in OF_NETWORKS {
        let mut family = page.counters(name, help);
        for it in all {
            for (device, traffic) in &it.networks {
                let device = Some(("interface", device.as_str()));
                family.add_with(&it.labels, device, reading(traffic));
            }
        }
    }
}

type DiskReading = fn(&DiskTotals) -> u64;

#[rustfmt::skip]
const OF_DISKS: [(&str, &str, DiskReading); 4] = [
    ("container_fs_reads_bytes_total", "Bytes read from a block device", |disk| disk.bytes[0]),
    ("container_fs_writes_bytes_total", "Bytes written to a block device", |disk| disk.bytes[1]),
    ("container_fs_reads_total", "Read requests to a block device", |disk| disk.requests[0]),
    ("container_fs_writes_total", "Write requests to a block device", |disk| disk.requests[1]),
];

fn write_disks(page: &mut Page, all: &[Running]) {
    let mut paths = BTreeMap::new();
    for (name, help, reading) in OF_DISKS {
        let mut family = page.counters(name, help);
        for it in all {
            for disk in &it.totals.disks {
                let path = paths
                    .entry(&disk.device)
                    .or_insert_with(|| device_path(&disk.device));
                family.add_with(&it.labels, Some(("device", path.as_str())), reading(disk));
            }
        }
    }
}

/// `/dev/NAME` for `MAJOR:MINOR`, or the numbers if the kernel does not tell the name.
fn device_path(numbers: &str) -> String {
    let target = std::fs::read_link(format!("/sys/dev/block/{numbers}")).unwrap_or_default();
    let path = target
        .file_name()
        .map(|it| format!("/dev/{}", it.display()));
    path.unwrap_or_else(|| numbers.to_owned())
}
