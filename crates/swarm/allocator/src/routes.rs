//! The hosts' own routes. A task reaches all addresses of an overlay's subnet on that overlay, and so none behind such a route.

use crate::address::overlap;
use ipnet::IpNet;
use model::{Network, Node};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::Store;

/// A host's route that overlaps a network.
pub struct HiddenRoute<'a> {
    /// The network's subnet.
    pub subnet: IpNet,
    /// The route's destination.
    pub route: IpNet,
    /// The first node that has it.
    pub node: &'a Node,
}

/// The narrowest route that the network overlaps, which is the likeliest to lead to a server.
pub fn hidden_route<'a>(view: &'a Store, network: &Network) -> Option<HiddenRoute<'a>> {
    let routes = (view.nodes()).flat_map(|node| node.routes().iter().map(move |it| (node, *it)));
    let hidden = routes.filter_map(|(node, route)| {
        let subnet = network.subnets.iter().find(|it| overlap(&it.net, &route))?;
        Some(HiddenRoute {
            subnet: subnet.net,
            route,
            node,
        })
    });
    hidden.min_by_key(|it| std::cmp::Reverse(it.route.prefix_len()))
}

/// Whether the network hides a route, and a new one with its spec would hide none.
pub fn could_avoid_route(view: &Store, network: &Network) -> bool {
    let again = || crate::network(view, network.id.clone(), Arc::clone(&network.spec));
    hidden_route(view, network).is_some()
        && again().is_ok_and(|it| hidden_route(view, &it).is_none())
}

/// What a new subnet should avoid, most demanding first: all routes, those that leave a part of each pool, and none.
pub(crate) fn to_avoid(view: &Store, pools: &[IpNet]) -> [Vec<IpNet>; 3] {
    let all = BTreeSet::from_iter(view.nodes().flat_map(|node| node.routes()).copied());
    let mut narrow = Vec::from_iter(all.iter().copied());
    narrow.retain(|route| !pools.iter().any(|pool| route.contains(pool)));
    [Vec::from_iter(all), narrow, Vec::new()]
}
