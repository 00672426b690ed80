//! Gives each only replica a host name that outlasts its tasks. `model::stack::host_name` has the swarm's side.

use std::collections::BTreeSet;

use api_types::service::ServiceSpec;
use api_types::stack::StackHostName;
use notation::mounts::HOST_NAME_LABEL;

use super::{Work, mounts, names};
use crate::stack::Stack;

/// `known` has the names that the stack's services have or had.
pub(super) fn label(work: &Work<'_>, stack: &mut Stack, known: &[StackHostName]) {
    let in_file = stack.services.iter().map(|it| &it.name);
    let in_file = BTreeSet::from_iter(in_file.chain(&stack.disabled).cloned());
    let running = work.facts.deployed.iter().map(|it| &it.spec.name);
    let running = BTreeSet::from_iter(running.filter(|it| in_file.contains(*it)));
    let of_running = known.iter().filter(|it| running.contains(&it.service));
    let mut taken = BTreeSet::from_iter(of_running.map(|it| it.name.clone()));
    for spec in &mut stack.services {
        let own = known.iter().find(|it| it.service == spec.name);
        let name = if running.contains(&spec.name) {
            // Without one, its next task passes its name on.
            own.map(|it| it.name.clone())
        } else if is_only_replica(spec) {
            let is_free = |it: &&StackHostName| !taken.contains(&it.name);
            let gone = known.iter().filter(|it| !in_file.contains(&it.service));
            let earlier = renamed_from(work, spec, gone.filter(is_free)).or(own.filter(is_free));
            let new = || {
                (0..=taken.len())
                    .map(|n| generated(&spec.name, n))
                    .find(|it| !taken.contains(it))
            };
            earlier.map(|it| it.name.clone()).or_else(new)
        } else {
            None
        };
        if let Some(name) = name {
            taken.insert(name.clone());
            spec.labels.entry(HOST_NAME_LABEL.into()).or_insert(name);
        }
    }
}

fn is_only_replica(spec: &ServiceSpec) -> bool {
    let mut containers = spec.task_template.container_spec.iter();
    (spec.mode.replicated.as_ref()).is_some_and(|it| it.replicas.unwrap_or(1) <= 1)
        && containers.all(|it| it.hostname.is_empty())
}

/// The service that has written the data which a new one gets: in the same volume, or in one that was copied for it.
fn renamed_from<'a>(
    work: &Work<'_>,
    spec: &ServiceSpec,
    gone: impl Iterator<Item = &'a StackHostName>,
) -> Option<&'a StackHostName> {
    let likeness = |old: &StackHostName| {
        let volumes = mounts(spec)
            .iter()
            .filter(|it| it.kind == "volume" && !it.read_only);
        let each = volumes.map(|it| {
            let is_same = old.volumes.values().any(|source| *source == it.source);
            let is_there =
                old.volumes.contains_key(&it.target) && work.known.contains_key(&it.source);
            (is_same, is_there)
        });
        each.max().filter(|it| *it != (false, false))
    };
    let alike = gone.filter_map(|it| Some((likeness(it)?, it)));
    // Of equals, this is the first.
    let best = alike.min_by_key(|it| std::cmp::Reverse(it.0));
    best.map(|it| it.1)
}

/// Twelve digits, like a container's default name. They are the same after `stack rm`, which keeps the volumes.
fn generated(service: &str, attempt: usize) -> String {
    let [first, last] = ["a", "b"].map(|part| names::hash(&format!("{part}{attempt}{service}")));
    format!("{first:08x}{:04x}", last >> 16)
}
