//! Explains why no node was found, with Docker's messages.

use crate::class::HostNo;
use crate::filter::{Demand, Filter, NodeWithUsage, UnmetRequirement};
use crate::index::Index;
use model::NodeId;
use model::task::{GenericValue, Platform, Resources};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use store::Store;

/// The unmet requirements of one node that are counted: more than a message has room for.
const MAX_LACKS: usize = 32;
/// The bytes of unmet requirements in a message. One log entry may set the errors of ten thousand tasks.
const MAX_NEEDS_BYTES: usize = 300;

/// How many nodes each filter rejected.
#[derive(Default)]
pub(crate) struct Tally<'a> {
    refused: [u64; Filter::ALL.len()],
    /// Each unmet requirement, and the number of nodes that it excluded.
    lacks: Vec<(UnmetRequirement<'a>, u64)>,
}

impl<'a> Tally<'a> {
    pub(crate) fn add(&mut self, filter: Filter, demand: &'a Demand<'_>, seen: &NodeWithUsage<'_>) {
        self.refused[filter as usize] += 1;
        for lack in demand.lacks(filter, seen).into_iter().take(MAX_LACKS) {
            match self.lacks.iter_mut().find(|(known, _)| *known == lack) {
                Some((_, count)) => *count += 1,
                None => self.lacks.push((lack, 1)),
            }
        }
    }

    /// For example, `no suitable node (scheduling constraints not satisfied on 2 nodes; 1 node not available for new
    /// tasks): needs node.labels.disk==ssd`. The most frequent reason comes first. Docker's text has no "needs" part.
    pub(crate) fn explain(&self) -> String {
        let mut counts: Vec<(Filter, u64)> = Filter::ALL
            .into_iter()
            .map(|filter| (filter, self.refused[filter as usize]))
            .filter(|(_, count)| *count > 0)
            .collect();
        counts.sort_by_key(|(_, count)| Reverse(*count));
        if counts.is_empty() {
            return "no suitable node".into();
        }
        let pieces: Vec<String> = counts
            .into_iter()
            .map(|(f, n)| describe_rejections(f, n))
            .collect();
        format!(
            "no suitable node ({}){}",
            pieces.join("; "),
            needs(&self.lacks)
        )
    }
}

/// `: needs node.labels.disk==ssd, 512MiB of memory`.
fn needs(lacks: &[(UnmetRequirement<'_>, u64)]) -> String {
    let lacks = lacks.iter();
    let mut lacks: Vec<(Reverse<u64>, String)> = lacks
        .map(|(what, count)| (Reverse(*count), lack(what)))
        .collect();
    lacks.sort_unstable();
    let lacks: Vec<String> = lacks.into_iter().map(|(_, what)| what).collect();
    match lacks.as_slice() {
        [] => String::new(),
        lacks => {
            let all = lacks.join(", ");
            let fits = |end: &usize| all.is_char_boundary(*end);
            match (0..=MAX_NEEDS_BYTES).rfind(fits) {
                Some(end) if end < all.len() => format!(": needs {}…", &all[..end]),
                _ => format!(": needs {all}"),
            }
        }
    }
}

fn lack(lack: &UnmetRequirement<'_>) -> String {
    match lack {
        UnmetRequirement::Constraint(constraint) => constraint.to_string(),
        UnmetRequirement::Cpus(1_000_000_000) => "1 CPU".into(),
        UnmetRequirement::Cpus(nanos) => format!("{} CPUs", *nanos as f64 / 1e9),
        UnmetRequirement::Memory(bytes) => format!("{} of memory", size(*bytes)),
        UnmetRequirement::Generic(asked) => match &asked.value {
            // `vendor/class=1` would read as the device with the name 1.
            GenericValue::Discrete(count) if asked.is_device() => {
                format!("{count} free {}", asked.kind)
            }
            GenericValue::Discrete(count) => format!("{}={count}", asked.kind),
            GenericValue::Named(name) => format!("the device {}={name}", asked.kind),
        },
        UnmetRequirement::Platform(Platform { architecture, os }) => {
            let parts = [os.as_str(), architecture.as_str()];
            let parts = parts.into_iter().filter(|part| !part.is_empty());
            parts.collect::<Vec<_>>().join("/")
        }
    }
}

/// Formats a memory size as Docker does: `512MiB`.
fn size(bytes: i64) -> String {
    let units = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut size = bytes as f64;
    let mut unit = 0;
    while size >= 1024.0 && unit + 1 < units.len() {
        size /= 1024.0;
        unit += 1;
    }
    format!("{}{}", (size * 100.0).round() / 100.0, units[unit])
}

/// Explains why the only node that a task can run on rejects it.
pub(crate) fn refusal(filter: Filter, demand: &Demand<'_>, seen: &NodeWithUsage<'_>) -> String {
    let lacks = demand.lacks(filter, seen).into_iter();
    let lacks: Vec<(UnmetRequirement<'_>, u64)> = lacks.map(|lack| (lack, 1)).collect();
    describe_rejections(filter, 1) + &needs(&lacks)
}

/// Describes how many nodes a filter rejected. This is the whole message for a task that is bound to one node.
pub(crate) fn describe_rejections(filter: Filter, count: u64) -> String {
    let nodes = if count == 1 {
        "1 node".into()
    } else {
        format!("{count} nodes")
    };
    match filter {
        Filter::Ready => format!("{nodes} not available for new tasks"),
        Filter::Resources => format!("insufficient resources on {nodes}"),
        Filter::Constraint => format!("scheduling constraints not satisfied on {nodes}"),
        Filter::Platform => format!("unsupported platform on {nodes}"),
        Filter::Version => format!("starling needs an upgrade on {nodes}"),
        Filter::Policy => format!("devices and privileges not allowed on {nodes}"),
        Filter::Disk => format!("disk nearly full on {nodes}"),
        Filter::HostPorts => format!("host-mode port already in use on {nodes}"),
        Filter::MaxReplicas => "max replicas per node limit exceed".into(),
    }
}

/// A cache of explanations. Checking all nodes is slow, and in a full cluster many services get the same explanation
/// repeatedly.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reasons {
    cached: BTreeMap<DemandKey, String>,
    /// The journal's capacity counter at the time the explanations were computed.
    room: u64,
}

/// The cache size: more explanations than one decision produces, at about 200 bytes each.
const MAX_REASONS: usize = 16_384;

/// The parts of a demand that matter while no node changes: the number of its placement rules, CPUs, memory and
/// generic resources.
type DemandKey = (u64, i64, i64, Vec<(String, Amount)>);

/// The requested amount of a generic resource: a count, or a name.
type Amount = (i64, Option<String>);

fn demand_key(demand: &Demand<'_>) -> DemandKey {
    let generic = demand.generic.iter().map(|asked| {
        let amount = match &asked.value {
            GenericValue::Discrete(count) => (*count, None),
            GenericValue::Named(name) => (1, Some(name.clone())),
        };
        (asked.kind.clone(), amount)
    });
    let Resources {
        nano_cpus,
        memory_bytes,
    } = demand.asked;
    (demand.number(), nano_cpus, memory_bytes, generic.collect())
}

/// Whether equal demands are rejected for the same reasons, regardless of their service.
fn is_general(demand: &Demand<'_>) -> bool {
    demand.max_replicas == 0 && demand.ports.is_empty()
}

impl Reasons {
    /// The cached explanation for an equal demand, if it is still valid.
    pub(crate) fn known(&mut self, index: &Index, demand: &Demand<'_>) -> Option<&str> {
        let room = index.journal().room();
        if self.room != room {
            self.cached.clear();
            self.room = room;
        }
        if self.cached.is_empty() || !is_general(demand) {
            return None;
        }
        self.cached.get(&demand_key(demand)).map(String::as_str)
    }

    /// Explains why no node accepts `demand`. `of_service` gives the service's active tasks on each node.
    pub(crate) fn explain(
        &mut self,
        view: &Store,
        index: &Index,
        demand: &Demand<'_>,
        of_service: impl Fn(HostNo, &NodeId) -> u64,
    ) -> String {
        if let Some(known) = self.known(index, demand) {
            return known.into();
        }
        let text = tally(view, index, demand, of_service).explain();
        if is_general(demand) && self.cached.len() < MAX_REASONS {
            self.cached.insert(demand_key(demand), text.clone());
        }
        text
    }
}

fn tally<'a>(
    view: &Store,
    index: &Index,
    demand: &'a Demand<'_>,
    of_service: impl Fn(HostNo, &NodeId) -> u64,
) -> Tally<'a> {
    let mut tally = Tally::default();
    for (no, host) in index.hosts() {
        let seen = NodeWithUsage {
            node: &host.node,
            reserved: host.usage.reserved,
            generic: index.generic_use(view, no),
            of_service: of_service(no, &host.node.id),
            ports_taken: index.ports_taken(view, no, &demand.ports),
        };
        if let Some(filter) = demand.refused_by(&seen) {
            tally.add(filter, demand, &seen);
        }
    }
    tally
}
