//! The memory and the disks of all nodes, as they have last reported them.

use manager::Manager;
use metrics::{Labels, Page};
use model::Node;
use model::usage::NodeUsage;
use std::sync::Arc;

type Reading = fn(&NodeUsage) -> u64;

#[rustfmt::skip]
const SIZES: [(&str, &str, Reading); 5] = [
    ("starling_cluster_node_memory_bytes", "A node's memory", |it| it.usage.memory_total),
    ("starling_cluster_node_memory_available_bytes", "The memory that further tasks could get on a node", |it| it.usage.memory_available),
    ("starling_cluster_node_memory_load_bytes", "The weights of a node's tasks together", |it| it.load),
    ("starling_cluster_node_disk_bytes", "The size of the file system of a node's data root", |it| it.usage.disk_total),
    ("starling_cluster_node_disk_available_bytes", "The free space of that file system", |it| it.usage.disk_available),
];

/// `nodes` are sorted by ID.
pub(super) fn write(page: &mut Page, manager: &Manager, nodes: &[Arc<Node>]) {
    let labelled = manager.usage().into_iter().filter_map(|usage| {
        let node = &nodes[nodes.binary_search_by(|it| it.id.cmp(&usage.node)).ok()?];
        Some((
            Labels::of([("node", node.hostname()), ("node_id", node.id.as_str())]),
            usage,
        ))
    });
    let all = Vec::from_iter(labelled);
    for (name, help, reading) in SIZES {
        let mut family = page.gauges(name, help);
        for (labels, usage) in &all {
            family.add(labels, reading(usage));
        }
    }
}
