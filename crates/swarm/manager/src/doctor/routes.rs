//! Finds the overlays that hide a host's route from their tasks.

use allocator::HiddenRoute;
use model::doctor::Finding;
use store::Store;

/// The networks that are named. A route over the whole pool overlaps all of them.
const MAX_NETWORKS: usize = 10;

pub(super) fn hidden(view: &Store) -> Vec<Finding> {
    // An ingress network has no tasks, and still moves, until a service uses it.
    let mut specs = view.services().flat_map(|it| it.specs_in_use());
    let uses_ingress = specs.any(|it| it.joins_ingress());
    let networks = (view.networks()).filter(|it| uses_ingress || !it.spec.ingress);
    let findings = networks.filter_map(|network| {
        let HiddenRoute {
            subnet,
            route,
            node,
        } = allocator::hidden_route(view, network)?;
        let (name, host) = (&network.spec.name, node.hostname());
        let ingress = if network.spec.ingress { "--ingress and " } else { "" };
        Some(Finding {
            severe: false,
            check: "subnets".into(),
            from: Vec::new(),
            to: vec![host.to_owned()],
            problem: format!(
                "the subnet {subnet} of the network {name} overlaps the route of {host} to {route}, so its tasks cannot reach those addresses"
            ),
            remedy: format!(
                "remove the network with its services, and create it again with {ingress}a --subnet that no host uses"
            ),
        })
    });
    findings.take(MAX_NETWORKS).collect()
}
