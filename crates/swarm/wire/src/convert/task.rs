//! Task specs and statuses. Whole tasks point into a table of templates: see [`crate::template`].

use super::Wire;
use super::rules::{Boxed, OrDefault, Required, Rule};
use crate::DecodeError;
use crate::pb::objects as pb;
use model::image::ImagePin;
use model::task::{
    ContainerDetails, ContainerStatus, GenericResource, GenericValue, Limits, NetworkAttachment,
    Placement, ResourceRequirements, RestartPolicy, Swap,
};
use model::{SlotKey, TaskSpec, TaskStatus};

messages! {
    TaskSpec = pb::TaskSpec {
        container: Required("the container of a task"),
        resources, restart, placement, networks, log_driver, force_update, runtime, volumes_of, image_pin,
    }
    ImagePin = pb::ImagePin { id, platform: OrDefault }
    NetworkAttachment = pb::NetworkAttachment { target, aliases, driver_options }
    Limits = pb::Limits { nano_cpus, memory_bytes, pids }
    GenericResource = pb::GenericResource { kind, value: Required("the value of a generic resource (or it is unknown)") }
    RestartPolicy = pb::RestartPolicy {
        condition, delay, max_attempts, window: Required("the window of a restart policy"),
    }
    Placement = pb::Placement { constraints, preferences, max_replicas, platforms }
    TaskStatus = pb::TaskStatus { state, timestamp, applied_at, message, error, container, unready }
    ContainerStatus = pb::ContainerStatus { id, pid, exit_code, details }
    ContainerDetails = pb::ContainerDetails { ports, busiest_port, awaits_ports, probe_interval, has_writable_volume, anonymous_volumes }
}

wrappers! {
    SlotKey = pb::SlotKey { key: Required("the key of a slot (or it is unknown)") }
}

oneof! {
    SlotKey = pb::slot_key::Key;
    values { Replica.0 = Replica, Node.0 = Node }
}

oneof! {
    GenericValue = pb::generic_resource::Value;
    values { Discrete.0 = Discrete, Named.0 = Named }
}

/// The spec of a service has its template in a box.
impl Wire<Box<pb::TaskSpec>> for TaskSpec {
    fn to_wire(&self) -> Box<pb::TaskSpec> {
        Boxed.write(self)
    }
    fn from_wire(spec: Box<pb::TaskSpec>) -> Result<Self, DecodeError> {
        Boxed.read(spec)
    }
}

impl Wire<pb::ResourceRequirements> for ResourceRequirements {
    fn to_wire(&self) -> pb::ResourceRequirements {
        pb::ResourceRequirements {
            memory_swap: self.swap.bytes,
            memory_swappiness: self.swap.swappiness,
            limits: self.limits.to_wire(),
            reservations: self.reservations.to_wire(),
            generic: self.generic.to_wire(),
            devices_by_name: self.generic.iter().any(|it| it.name().is_some()),
        }
    }
    fn from_wire(resources: pb::ResourceRequirements) -> Result<Self, DecodeError> {
        Ok(ResourceRequirements {
            swap: Swap {
                bytes: resources.memory_swap,
                swappiness: resources.memory_swappiness,
            },
            limits: Wire::from_wire(resources.limits)?,
            reservations: Wire::from_wire(resources.reservations)?,
            generic: Wire::from_wire(resources.generic)?,
        })
    }
}
