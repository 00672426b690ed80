//! The template of tasks: resources, restart, placement, logs.

use super::{Invalid, container, invalid, log_settings};
use crate::constraint;
use crate::task::{GenericResource, GenericValue, Placement, Swap, TaskSpec};
use std::collections::BTreeMap;

/// The minimum CPU request: the kernel's quota is in steps of 1 ms per 100 ms at best.
pub const MIN_NANO_CPUS: i64 = 1_000_000;
/// The minimum memory request, as in Docker services.
pub const MIN_MEMORY_BYTES: i64 = 4 << 20;

pub(super) fn task(spec: &TaskSpec) -> Result<(), Invalid> {
    container::container(&spec.container, spec.uses_host_network())?;
    let limits = spec.limits();
    let reservations = spec.reservations();
    amounts(limits.nano_cpus, limits.memory_bytes)?;
    amounts(reservations.nano_cpus, reservations.memory_bytes)?;
    swap(spec.swap(), limits.memory_bytes)?;
    generic(spec.generic_reservations())?;
    spec.placement.as_ref().map_or(Ok(()), placement)?;
    match &spec.log_driver {
        Some(driver) => log_settings(driver).map(|_| ()),
        None => Ok(()),
    }
}

fn swap(swap: Swap, memory_bytes: i64) -> Result<(), Invalid> {
    match (swap.bytes, swap.swappiness) {
        (Some(_), _) if memory_bytes == 0 => {
            invalid("memory swap provided, but no memory-limit was set: limit the memory too")
        }
        (Some(bytes @ ..-1), _) => invalid(format!(
            "invalid swap limit {bytes}: use a number of bytes, or -1 for no limit"
        )),
        (_, Some(value @ (..-1 | 101..))) => invalid(format!(
            "invalid memory swappiness {value}: use 0 to 100, or -1 for the host's"
        )),
        _ => Ok(()),
    }
}

fn amounts(nano_cpus: i64, memory_bytes: i64) -> Result<(), Invalid> {
    if nano_cpus != 0 && nano_cpus < MIN_NANO_CPUS {
        return invalid(format!(
            "invalid cpu value {}: Must be at least 0.001",
            nano_cpus as f64 / 1e9
        ));
    }
    if memory_bytes != 0 && memory_bytes < MIN_MEMORY_BYTES {
        return invalid(format!(
            "invalid memory value {memory_bytes}: Must be at least 4MiB"
        ));
    }
    Ok(())
}

/// Tasks can request CDI devices by name, and everything else only by count.
fn generic(resources: &[GenericResource]) -> Result<(), Invalid> {
    for resource in resources {
        let kind = &resource.kind;
        if kind.is_empty() {
            return invalid("invalid generic resource: Kind must be provided");
        }
        match resource.value {
            GenericValue::Named(ref name)
                if resource.is_device() && notation::cdi::is_name(name) => {}
            GenericValue::Named(_) => {
                return invalid(format!("invalid argument for resource {kind}"));
            }
            GenericValue::Discrete(count) if count < 0 => {
                return invalid(format!(
                    "invalid argument for resource {kind}: {count} is negative"
                ));
            }
            GenericValue::Discrete(_) => {}
        }
    }
    let counted = resources.iter().filter(|r| r.name().is_none());
    let mut requests: BTreeMap<&String, usize> = BTreeMap::new();
    for resource in resources {
        *requests.entry(&resource.kind).or_default() += 1;
    }
    let is_repeated = |kind: &&String| requests[kind] > 1;
    match counted.map(|r| &r.kind).find(is_repeated) {
        Some(kind) => invalid(format!("generic resource {kind} is requested twice")),
        None => Ok(()),
    }
}

fn placement(placement: &Placement) -> Result<(), Invalid> {
    constraint::parse_all(&placement.constraints)
        .and_then(|all| all.iter().try_for_each(constraint::Constraint::can_hold))
        .map_err(|e| Invalid(e.to_string(), None))
}
