//! The memory and disk that hosts use, and the weights.

use super::Wire;
use super::rules::OrDefault;
use crate::DecodeError;
use crate::pb::{control, dispatcher as pb, log};
use model::usage::{ContainerUsage, HostUsage, Kill, NodeUsage, ServiceUsage, Weights};
use std::collections::BTreeMap;

messages! {
    HostUsage = pb::HostUsage { memory_total, memory_available, swap_free, disk_total, disk_available, services, largest, kill }
    ServiceUsage = pb::ServiceUsage { service, tasks, bytes = size }
    ContainerUsage = pb::ContainerUsage { name, bytes = size }
    Kill = pb::MemoryKill { name, age }
    NodeUsage = control::NodeUsage { node, usage: OrDefault, load }
}

impl Wire<log::Weights> for Weights {
    fn to_wire(&self) -> log::Weights {
        fn write(all: &BTreeMap<impl ToString, u64>) -> BTreeMap<String, u64> {
            all.iter().map(|(id, it)| (id.to_string(), *it)).collect()
        }
        log::Weights {
            services: write(&self.services),
            capacities: write(&self.capacities),
        }
    }
    fn from_wire(weights: log::Weights) -> Result<Self, DecodeError> {
        fn read<Id: From<String> + Ord>(all: BTreeMap<String, u64>) -> BTreeMap<Id, u64> {
            all.into_iter().map(|(id, it)| (id.into(), it)).collect()
        }
        Ok(Weights {
            services: read(weights.services),
            capacities: read(weights.capacities),
        })
    }
}
