//! What a container sees: names and virtual addresses on its networks.

use super::plan::{Plan, Segment};
use crate::dns::Zone;
use crate::kernel::WayBack;
use crate::nft::{Balanced, Services};
use model::NetworkId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What containers on the same networks see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct View {
    pub(crate) zone: Arc<Zone>,
    pub(crate) services: Services,
    /// The network by which clients of published ports come, and how they have to be answered.
    pub(crate) mesh: Option<(NetworkId, BTreeSet<WayBack>)>,
}

/// A network, if it is known.
type Found = Option<Arc<Segment>>;

impl View {
    /// On these networks; the first one that has a name gives its addresses.
    pub(crate) fn new(plan: &Plan, networks: &[NetworkId]) -> View {
        let new = segments(plan, networks);
        View::made_of(networks, &new, Services::default(), &vec![None; new.len()])
    }

    /// `services` are those of the `old` networks.
    fn made_of(
        networks: &[NetworkId],
        new: &[Found],
        mut services: Services,
        old: &[Found],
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
            let gates = &found.as_ref()?.gates;
            (!gates.is_empty()).then(|| (id.clone(), gates.clone()))
        });
        View {
            zone: Arc::new(Zone(names.collect())),
            services,
            mesh,
        }
    }
}

/// One view for all containers on the same networks. It stays the same one as long as nothing in it changes, so that a
/// change costs the containers that it concerns.
#[derive(Debug, Default)]
pub(crate) struct Views(BTreeMap<Vec<NetworkId>, Made>);

#[derive(Debug)]
struct Made {
    view: Arc<View>,
    /// What it was made of.
    of: Vec<Found>,
}

impl Views {
    /// Makes them follow a new plan.
    pub(crate) fn renew(&mut self, plan: &Plan) {
        // Those that only we hold are of containers that are gone.
        self.0.retain(|_, made| Arc::strong_count(&made.view) > 1);
        for (networks, made) in &mut self.0 {
            let of = segments(plan, networks);
            let is_same = |(old, new): (&Found, &Found)| {
                old.as_ref().map(Arc::as_ptr) == new.as_ref().map(Arc::as_ptr)
            };
            if made.of.iter().zip(&of).all(is_same) {
                continue;
            }
            let services = made.view.services.clone();
            let mut new = View::made_of(networks, &of, services, &made.of);
            if *made.view != new {
                new.services.prepare_update(&made.view.services);
                made.view = Arc::new(new);
            }
            made.of = of;
        }
    }

    /// That of a container on these networks.
    pub(crate) fn of(&mut self, plan: &Plan, networks: Vec<NetworkId>) -> Arc<View> {
        let entry = self.0.entry(networks);
        let networks = entry.key().clone();
        let made = entry.or_insert_with(|| Made {
            view: Arc::new(View::new(plan, &networks)),
            of: segments(plan, &networks),
        });
        Arc::clone(&made.view)
    }
}

fn segments(plan: &Plan, networks: &[NetworkId]) -> Vec<Found> {
    let networks = networks.iter();
    networks.map(|id| plan.networks.get(id).cloned()).collect()
}
