//! The limit of a group's size. Each of its claims stores the names of all, so its cost is the square of its size.
//!
//! A request is refused if one service exceeds the limit. Several services can tie more volumes together, and these
//! then get no standbys. A larger group that an earlier release has accepted keeps its standbys.

use super::groups::{self, Wanted};
use crate::requests::totals::slots;
use model::{Service, ServiceSpec};
use scheduler::Mounter;
use std::collections::BTreeSet;
use store::Store;

/// The most volumes of a group. With the longest names, its proposal has 2.5 MB.
pub const MAX_GROUP: usize = 100;
/// The most bytes of names in the proposal for a larger group that an earlier release has accepted. No log entry holds more.
const MAX_NAME_BYTES: usize = 8 << 20;

/// The most volumes that the slots of one service tie together.
pub(crate) fn group_size(spec: &ServiceSpec) -> u64 {
    let volumes = spec.local_volumes(&"".into());
    let shares = volumes.iter().any(|it| it.writable && !it.per_slot);
    let copies = if shares { slots(spec) } else { 1 };
    let sizes = volumes
        .iter()
        .map(|it| if it.per_slot { copies } else { 1 });
    sizes.sum()
}

impl<'a> Wanted<'a> {
    /// The services that ask for standbys, each once.
    fn labelled(&self) -> impl Iterator<Item = &'a Service> {
        let labelled = self
            .mounters
            .iter()
            .filter(|it| it.protection.standby.is_some());
        let mut seen = BTreeSet::new();
        (labelled.map(|it| it.service)).filter(move |it| seen.insert(it.id.clone()))
    }

    pub(super) fn is_too_large(&self) -> bool {
        let size = self.claims.len();
        if size <= MAX_GROUP || self.recorded().is_some() {
            return false;
        }
        let names: usize = self.claims.iter().map(|it| it.volume.len()).sum();
        size * names > MAX_NAME_BYTES
            || self.labelled().all(|it| group_size(&it.spec) < size as u64)
    }
}

/// The services whose standbys are not kept because their group is too large, each with the size of that.
pub fn in_large_groups<'a>(
    view: &'a Store,
    mounters: &'a [Mounter<'a>],
) -> Vec<(&'a Service, usize)> {
    let mut all = Vec::new();
    if view.claims().len() > MAX_GROUP {
        for wanted in groups::wanted(view, mounters)
            .iter()
            .filter(|it| it.is_too_large())
        {
            all.extend(wanted.labelled().map(|it| (it, wanted.claims.len())));
        }
    }
    all
}
