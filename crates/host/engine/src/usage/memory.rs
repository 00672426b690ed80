//! The memory of this host and of its containers, for the swarm's scheduler; see [`model::usage`].

use crate::engine::Engine;
use crate::host::meminfo_bytes;
use crate::record::{ContainerRecord, Phase};
use model::usage::{ContainerUsage, HostUsage, Kill, MAX_LARGEST, MAX_SERVICES, ServiceUsage};
use sandbox::totals::TotalsReader;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Instant;

/// With less than this fraction of its memory available, a host may kill even a container that is within its limit.
const LOW_DIVISOR: u64 = 8;

/// The last kill for lack of the host's memory.
#[derive(Default)]
pub(crate) struct Kills {
    last: Mutex<Option<(Arc<ContainerRecord>, Instant)>>,
    /// Whether the host was low at the last measurement. After a kill, it no longer is.
    was_low: AtomicBool,
}

impl Kills {
    pub(crate) fn note(&self, record: &Arc<ContainerRecord>) {
        let has_limit =
            record.config.resources.memory_bytes > 0 || !record.config.cgroup_parent.is_empty();
        if !has_limit || self.was_low.load(Relaxed) {
            *isolation::lock(&self.last) = Some((Arc::clone(record), Instant::now()));
        }
    }
}

fn name<'a>(record: &'a ContainerRecord, label: &str) -> &'a str {
    let service = record.process.labels.get(label);
    service.unwrap_or(&record.config.name)
}

impl Engine {
    /// Measures the memory, and leaves the disk's fields empty. Containers count together by the values of these labels. This blocks.
    pub fn memory_usage(&self, id_label: &str, name_label: &str) -> HostUsage {
        let meminfo = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let of_host = |key| meminfo_bytes(&meminfo, key).unsigned_abs();
        let mut usage = HostUsage {
            memory_total: of_host("MemTotal:"),
            memory_available: sandbox::available_memory().unwrap_or(0),
            swap_free: of_host("SwapFree:"),
            ..HostUsage::default()
        };
        if let Ok(mut reader) = TotalsReader::open(&self.0.config.cgroup_parent) {
            self.measure_containers(&mut reader, [id_label, name_label], &mut usage);
            let limit = reader.memory_limit().filter(|it| *it < usage.memory_total);
            if let Some((limit, used)) = limit.and_then(|it| Some((it, reader.unreclaimable(".")?)))
            {
                usage.memory_available = usage.memory_available.min(limit.saturating_sub(used));
                (usage.memory_total, usage.swap_free) = (limit, 0);
            }
        }
        let kills = &self.0.kills;
        kills
            .was_low
            .store(usage.spare() < usage.memory_total / LOW_DIVISOR, Relaxed);
        let last = isolation::lock(&kills.last).clone();
        usage.kill = last.map(|(record, at)| Kill {
            name: name(&record, name_label).into(),
            age: at.elapsed(),
        });
        usage
    }

    fn measure_containers(
        &self,
        reader: &mut TotalsReader,
        [id_label, name_label]: [&str; 2],
        usage: &mut HostUsage,
    ) {
        let (mut services, mut names) = (
            BTreeMap::<String, (u64, u64)>::new(),
            BTreeMap::<String, u64>::new(),
        );
        for container in self.0.all() {
            if container.state.borrow().phase != Phase::Running {
                continue;
            }
            let record = container.record();
            let bytes = match record.config.cgroup_parent.as_str() {
                "" => reader.unreclaimable(&record.id),
                own => TotalsReader::open(own)
                    .ok()
                    .and_then(|mut it| it.unreclaimable(&record.id)),
            };
            let Some(bytes) = bytes else { continue };
            *names.entry(name(&record, name_label).into()).or_default() += bytes;
            if let Some(id) = record
                .process
                .labels
                .get(id_label)
                .filter(|_| record.config.managed)
            {
                let total = services.entry(id.clone()).or_default();
                *total = (total.0 + 1, total.1 + bytes);
            }
        }
        usage.services =
            Vec::from_iter(
                services
                    .into_iter()
                    .map(|(id, (tasks, bytes))| ServiceUsage {
                        service: id.into(),
                        tasks,
                        bytes,
                    }),
            );
        usage.services.sort_by_key(|it| Reverse(it.bytes));
        usage.services.truncate(MAX_SERVICES);
        usage.largest = Vec::from_iter(
            names
                .into_iter()
                .map(|(name, bytes)| ContainerUsage { name, bytes }),
        );
        usage.largest.sort_by_key(|it| Reverse(it.bytes));
        usage.largest.truncate(MAX_LARGEST);
    }
}
