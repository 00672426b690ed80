//! What a container sees: names and virtual addresses on its networks.

use super::plan::{HostPlan, Segment};
use crate::dns::Zone;
use crate::kernel::ReturnRoute;
use crate::nft::{Balanced, Services};
use crate::queue::Gaps;
use model::NetworkId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What containers on the same networks see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct View {
    pub(crate) zone: Arc<Zone>,
    pub(crate) services: Services,
    /// The virtual IPs whose connections wait.
    pub(crate) gaps: Gaps,
    /// The ingress network, and the return routes for replies to clients of published ports.
    pub(crate) mesh: Option<(NetworkId, BTreeSet<ReturnRoute>)>,
}

/// A network, if it is known.
type MaybeSegment = Option<Arc<Segment>>;

impl View {
    /// The view from these networks. The first network that has a name resolves it.
    pub(crate) fn new(plan: &HostPlan, networks: &[NetworkId]) -> View {
        let new = segments(plan, networks);
        let services = match networks {
            [] => Services::without_networks(),
            _ => Services::default(),
        };
        View::from_segments(networks, &new, services, &vec![None; new.len()])
    }

    /// `services` must have been built from the `old` networks.
    fn from_segments(
        networks: &[NetworkId],
        new: &[MaybeSegment],
        mut services: Services,
        old: &[MaybeSegment],
    ) -> View {
        let none = Balanced::default();
        let balanced = old.iter().zip(new).map(|both| {
            let (old, new) = both;
            [old, new].map(|found| found.as_ref().map_or(&none, |segment| &segment.services))
        });
        for [old, new] in balanced {
            services.follow(old, new);
        }
        let names = new.iter().flatten();
        let names = names.map(|segment| Arc::clone(&segment.names));
        let mut known = networks.iter().zip(new);
        let mesh = known.find_map(|(id, found)| {
            let return_routes = &found.as_ref()?.return_routes;
            (!return_routes.is_empty()).then(|| (id.clone(), return_routes.clone()))
        });
        View {
            zone: Arc::new(Zone(names.collect())),
            services,
            gaps: new.iter().flatten().flat_map(|it| it.gaps()).collect(),
            mesh,
        }
    }
}

/// One shared view for all containers on the same networks. Its `Arc` changes only when its contents do, so a change
/// costs work only for the affected containers.
#[derive(Debug, Default)]
pub(crate) struct Views(BTreeMap<Vec<NetworkId>, CachedView>);

#[derive(Debug)]
struct CachedView {
    view: Arc<View>,
    /// The segments that the view was built from.
    of: Vec<MaybeSegment>,
}

impl Views {
    /// Updates the views for a new plan.
    pub(crate) fn renew(&mut self, plan: &HostPlan) {
        // A view with no other holder belonged to containers that were removed.
        self.0.retain(|_, made| Arc::strong_count(&made.view) > 1);
        for (networks, made) in &mut self.0 {
            let of = segments(plan, networks);
            let is_same = |(old, new): (&MaybeSegment, &MaybeSegment)| {
                old.as_ref().map(Arc::as_ptr) == new.as_ref().map(Arc::as_ptr)
            };
            if made.of.iter().zip(&of).all(is_same) {
                continue;
            }
            let services = made.view.services.clone();
            let mut new = View::from_segments(networks, &of, services, &made.of);
            if *made.view != new {
                new.services.prepare_update(&made.view.services);
                made.view = Arc::new(new);
            }
            made.of = of;
        }
    }

    /// The view of a container on these networks.
    pub(crate) fn of(&mut self, plan: &HostPlan, networks: Vec<NetworkId>) -> Arc<View> {
        let entry = self.0.entry(networks);
        let networks = entry.key().clone();
        let made = entry.or_insert_with(|| CachedView {
            view: Arc::new(View::new(plan, &networks)),
            of: segments(plan, &networks),
        });
        Arc::clone(&made.view)
    }
}

fn segments(plan: &HostPlan, networks: &[NetworkId]) -> Vec<MaybeSegment> {
    let networks = networks.iter();
    networks.map(|id| plan.networks.get(id).cloned()).collect()
}
