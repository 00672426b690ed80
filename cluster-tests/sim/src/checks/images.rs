//! The directory of images, as a new leader would fill it: each image starts on one node, and the nodes obey their orders.

use super::CheckResult;
use leader::images::{COPIES, Directory, Holdings};
use model::{Availability, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// Checks that the images in use get their copies and no more, and that only tasks entitle a node afterwards.
pub(super) fn spread(view: &Store) -> CheckResult {
    let specs = view
        .services()
        .flat_map(|it| it.specs_in_use().chain(&it.previous_spec));
    let ids: BTreeSet<&str> = specs.filter_map(|it| it.task.pinned_id()).collect();
    let nodes = view.nodes().map(|it| (&it.id, BTreeSet::<String>::new()));
    let mut held: BTreeMap<&NodeId, _> = nodes.collect();
    if let Some(origin) = held.values_mut().next() {
        origin.extend(ids.iter().map(|id| (*id).to_owned()));
    }
    let mut directory = Directory::default();
    let report = |directory: &mut Directory, held: &BTreeMap<&NodeId, BTreeSet<String>>| {
        for (node, ids) in held {
            let holdings = Holdings {
                port: 1,
                held: ids.iter().map(|id| (id.clone(), id.clone())).collect(),
                ..Holdings::default()
            };
            directory.report(node, holdings);
        }
        directory.orders(view)
    };
    let orders = report(&mut directory, &held);
    for (node, has) in &mut held {
        for (id, _) in orders.of(node) {
            match directory.find(view, &orders, node, id) {
                Ok((_, sources)) if !sources.is_empty() => has.insert(id.to_owned()),
                found => return Err(format!("{node} must copy {id}, but finds {found:?}")),
            };
        }
    }
    let orders = report(&mut directory, &held);
    let staying = view
        .nodes()
        .filter(|it| it.spec.availability != Availability::Drain);
    let staying: Vec<&NodeId> = staying.map(|it| &it.id).collect();
    for id in ids {
        let copies = staying.iter().filter(|it| held[**it].contains(id)).count();
        if copies != COPIES.min(staying.len()) {
            return Err(format!("{id} has {copies} copies on {staying:?}"));
        }
        for node in held.keys() {
            let mut tasks = view.tasks_on_node(node);
            let needs = tasks.any(|it| it.holds_resources() && it.spec.pinned_id() == Some(id));
            if directory.may_fetch(view, &orders, node, id) != needs {
                return Err(format!("the right of {node} to fetch {id} is not {needs}"));
            }
        }
    }
    Ok(())
}
