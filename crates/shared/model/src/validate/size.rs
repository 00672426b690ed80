//! The size of a service as a whole. The API limits each of its lists and strings.

use super::{Invalid, invalid, template};
use crate::ServiceSpec;
use crate::container::{Mount, MountKind};
use std::hash::{Hash, Hasher};

/// The maximum bytes of a service's spec. A node keeps about 15 copies for each task. Real specs have a few KiB.
pub const MAX_SPEC_BYTES: usize = 512 << 10;
/// The maximum simultaneous tasks of one service, which take about 150 MiB on every manager.
pub const MAX_TASKS: u64 = 100_000;
/// The maximum ports and per-task volumes, summed over a service's tasks and networks. Each of those has its own copy.
pub const MAX_COPIES: u64 = 250_000;
/// The maximum labels and template actions that the leader reads for the names of a service's volumes and hosts, summed
/// over its tasks. That takes a few seconds, and allows 250 for each of [`MAX_TASKS`].
const MAX_NAME_INPUTS: u64 = 25_000_000;
/// The completions of a job that count towards [`MAX_COPIES`]: those whose volumes a move examines.
const JOB_SLOTS: u64 = 1_000;
/// A stored size above its limit may grow to the next multiple of this, in bytes. That leaves room for a new image or
/// variable, and a series of updates gains nothing more.
const SIZE_STEP: usize = 64 << 10;

/// The bytes that an update may have where `stored` bytes are stored.
pub fn allowed_bytes(limit: usize, stored: usize) -> usize {
    limit.max(stored.next_multiple_of(SIZE_STEP))
}

/// Checks the totals of a spec and the cost of its templates. `stored` has the service's current spec, then earlier
/// ones. What they have stays allowed.
///
/// # Errors
/// Fails with the limit that the spec exceeds.
pub fn size(spec: &ServiceSpec, stored: &[&ServiceSpec]) -> Result<(), Invalid> {
    let has = bytes(spec);
    let had = || stored.iter().map(|it| bytes(it)).max().unwrap_or(0);
    if has > MAX_SPEC_BYTES && has > allowed_bytes(MAX_SPEC_BYTES, had()) {
        return invalid(format!(
            "the service's spec has {has} bytes, and the limit is {MAX_SPEC_BYTES}: move large values into a config"
        ));
    }
    let exceeds = |count: fn(&ServiceSpec) -> u64, limit: u64| {
        let has = count(spec);
        (has > limit && stored.iter().all(|it| has > count(it))).then_some(has)
    };
    if let Some(has) = exceeds(ServiceSpec::simultaneous_tasks, MAX_TASKS) {
        return invalid(format!(
            "the service would run {has} tasks at a time, and the limit is {MAX_TASKS}: split it into several services"
        ));
    }
    if let Some(has) = exceeds(copies, MAX_COPIES) {
        return invalid(format!(
            "the service's tasks and networks would have {has} ports and per-task volumes in all, and the limit is {MAX_COPIES}: use fewer of these, or fewer replicas"
        ));
    }
    if let Some(has) = exceeds(name_inputs, MAX_NAME_INPUTS) {
        return invalid(format!(
            "the templates in the host name and volume names of the service's tasks would read {has} labels and actions in all, and the limit is {MAX_NAME_INPUTS}: use fewer of these, or fewer replicas"
        ));
    }
    template::cost(spec, stored)?;
    not_held_back(spec, stored.first().copied())
}

/// Checks that a service is not going to be held back, unless it is already with its `current` spec.
///
/// # Errors
/// Fails with the reason for which it would be held back.
pub fn not_held_back(spec: &ServiceSpec, current: Option<&ServiceSpec>) -> Result<(), Invalid> {
    match spec.held_back() {
        Some(why) if current.is_none_or(|it| it.held_back().is_none()) => invalid(format!(
            "the service would have {} {}, and is held back with more than {}: use a spec with fewer",
            why.count, why.what, why.limit
        )),
        _ => Ok(()),
    }
}

fn slots(spec: &ServiceSpec) -> u64 {
    let total = spec.completions().map_or(0, |(_, total)| total);
    let slots = spec.simultaneous_tasks().max(total.min(JOB_SLOTS));
    slots.max(spec.stopped.unwrap_or(0)).max(1)
}

/// Each expansion parses the templates and copies the service's labels.
fn name_inputs(spec: &ServiceSpec) -> u64 {
    let container = &spec.task.container;
    let is_volume = |it: &&Mount| matches!(it.kind, MountKind::Volume(_));
    let volumes = container.mounts.iter().filter(is_volume);
    let names = volumes.map(|it| &it.source).chain([&container.hostname]);
    match names.map(|it| it.matches("{{").count()).sum::<usize>() {
        0 => 0,
        actions => slots(spec).saturating_mul((actions + spec.labels.len()) as u64),
    }
}

fn copies(spec: &ServiceSpec) -> u64 {
    let ports = spec.endpoint.as_ref().map_or(0, |it| it.ports.len()) as u64;
    let is_per_task =
        |it: &&Mount| matches!(it.kind, MountKind::Volume(_)) && it.source.contains("{{");
    let volumes = spec.task.container.mounts.iter().filter(is_per_task);
    let of_tasks = slots(spec).saturating_mul(ports + volumes.count() as u64);
    of_tasks.saturating_add(ports * spec.task.networks.len() as u64)
}

/// Measures a spec by what it feeds to a hasher, which includes every current and future field.
fn bytes(spec: &ServiceSpec) -> usize {
    let mut length = Length(0);
    spec.hash(&mut length);
    length.0
}

struct Length(usize);

impl Hasher for Length {
    fn write(&mut self, bytes: &[u8]) {
        self.0 += bytes.len();
    }

    /// The length of a list or the variant of an enum.
    fn write_usize(&mut self, _: usize) {
        self.0 += 1;
    }

    fn finish(&self) -> u64 {
        self.0 as u64
    }
}
