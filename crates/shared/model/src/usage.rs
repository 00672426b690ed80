//! The memory and disk that hosts use: what they report, and the weights that the leader stores for the scheduler.
//!
//! Memory here is what the kernel cannot reclaim: anonymous, shared and swapped pages, without the page cache.

use crate::{NodeId, ServiceId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The least weight in bytes. A service that uses less has none, and counts towards its host's own use.
pub const MIN_WEIGHT: u64 = 4 << 20;
/// The services in one report, the largest first: more than a host runs.
pub const MAX_SERVICES: usize = 1_000;
/// The containers that a report names.
pub const MAX_LARGEST: usize = 3;
/// The characters of a container's name in a report.
const MAX_NAME: usize = 200;

/// What a host has last measured. All sizes are in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostUsage {
    /// Its memory, or the limit of its containers' cgroup if that is less.
    pub memory_total: u64,
    /// What further tasks could get of that.
    pub memory_available: u64,
    /// The swap space that is free.
    pub swap_free: u64,
    /// The size of the data root's file system.
    pub disk_total: u64,
    /// Its free space.
    pub disk_available: u64,
    /// The services that have running tasks there.
    pub services: Vec<ServiceUsage>,
    /// The containers that use most, the largest first.
    pub largest: Vec<ContainerUsage>,
    /// The last kill for lack of the host's memory, since its daemon started.
    pub kill: Option<Kill>,
}

/// The running tasks of one service on one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceUsage {
    /// The service.
    pub service: ServiceId,
    /// Their number.
    pub tasks: u64,
    /// Their memory together.
    pub bytes: u64,
}

/// The memory of a plain container, or of all tasks of a service on one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerUsage {
    /// The name of its service, or its own.
    pub name: String,
    /// Its memory.
    pub bytes: u64,
}

/// The kernel has killed a process of a container, which may have outlived that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kill {
    /// As in [`ContainerUsage::name`].
    pub name: String,
    /// The time from the kill until the report.
    pub age: Duration,
}

impl HostUsage {
    /// Limits what the leader keeps of a report.
    pub fn bounded(mut self) -> HostUsage {
        self.services.truncate(MAX_SERVICES);
        self.largest.truncate(MAX_LARGEST);
        let names = self.largest.iter_mut().map(|it| &mut it.name);
        for name in names.chain(self.kill.as_mut().map(|it| &mut it.name)) {
            *name = (name.chars().filter(|c| !c.is_control()).take(MAX_NAME)).collect();
        }
        self.memory_available = self.memory_available.min(self.memory_total);
        self.disk_available = self.disk_available.min(self.disk_total);
        self
    }

    /// What further tasks could get before the kernel kills one. Swap counts half, because it takes only idle pages.
    pub fn spare(&self) -> u64 {
        self.memory_available.saturating_add(self.swap_free / 2)
    }
}

/// The stored estimates, in bytes. In a change, 0 removes an entry, and the other entries stay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Weights {
    /// The memory that one task of each service needs.
    pub services: BTreeMap<ServiceId, u64>,
    /// The memory that each node has for the tasks that have a weight.
    pub capacities: BTreeMap<NodeId, u64>,
}

/// A node's report, with what the scheduler counts for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeUsage {
    /// The node.
    pub node: NodeId,
    /// Its last report, without its services.
    pub usage: HostUsage,
    /// The weights of its tasks together.
    pub load: u64,
}

/// A size in a message.
pub fn size(bytes: u64) -> String {
    // Estimates are not exact enough for more digits.
    const MIB: u64 = 1 << 20;
    notation::units::binary_size(
        i64::try_from(bytes.div_ceil(MIB).saturating_mul(MIB)).unwrap_or(i64::MAX),
    )
}
