//! The groups of volumes that the claims record, and those that the services ask for.

use model::volume::standby::{Failover, Policy, Standbys};
use model::{Claim, ClaimState, NodeId};
use scheduler::Mounter;
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// The claims that have the same standbys.
pub(super) struct Group<'a> {
    pub(super) state: &'a Standbys,
    /// The group's claims; never empty. A volume in `state` is missing here if its claim was given up or replaced.
    pub(super) claims: Vec<&'a Claim>,
}

impl<'a> Group<'a> {
    pub(super) fn node(&self) -> &'a NodeId {
        &self.claims[0].node
    }

    pub(super) fn failing_over(&self) -> Option<&'a Failover> {
        self.claims[0].failing_over()
    }
}

/// The claim's standbys, if it has members, its policy asks for some, or dropped copies have yet to be deleted.
pub(super) fn active(claim: &Claim) -> Option<&Standbys> {
    (claim.standbys.as_deref())
        .filter(|it| it.policy.copies > 0 || !it.members.is_empty() || !it.dropped.is_empty())
}

pub(super) fn recorded(view: &Store) -> Vec<Group<'_>> {
    let mut groups = BTreeMap::new();
    for claim in view.claims() {
        if let Some(state) = active(claim) {
            // Groups with different volumes have different terms, except after a restore. Only then are the whole
            // lists compared.
            let volumes = state.is_restored().then_some(&state.volumes);
            let group = groups.entry((state.volumes.first(), &state.term, volumes));
            group
                .or_insert(Group {
                    state,
                    claims: Vec::new(),
                })
                .claims
                .push(claim);
        }
    }
    groups.into_values().collect()
}

/// Claims on one node that must have one point in time.
#[derive(Clone)]
pub(super) struct Wanted<'a> {
    /// Sorted by volume.
    pub(super) claims: Vec<&'a Claim>,
    /// The slots that tie them together.
    pub(super) mounters: Vec<&'a Mounter<'a>>,
    pub(super) policy: Option<Policy>,
}

impl<'a> Wanted<'a> {
    pub(super) fn is_sync(&self) -> bool {
        self.policy.is_some_and(|it| it.is_sync)
    }

    /// The group, if exactly these claims are recorded as one.
    pub(super) fn recorded(&self) -> Option<Group<'a>> {
        let state = active(self.claims[0])?;
        let has_it = |claim: &&Claim| {
            active(claim).is_some_and(|it| (&it.term, &it.members) == (&state.term, &state.members))
        };
        let is_same = self.claims.iter().map(|it| &it.volume).eq(&state.volumes)
            && self.claims.iter().all(has_it);
        is_same.then(|| Group {
            state,
            claims: self.claims.clone(),
        })
    }
}

/// A slot, with the volumes that it needs together after a failover.
struct Slot<'a> {
    mounter: &'a Mounter<'a>,
    volumes: Vec<&'a String>,
}

/// The groups that have a policy or standbys.
pub(super) fn wanted<'a>(view: &'a Store, mounters: &'a [Mounter<'a>]) -> Vec<Wanted<'a>> {
    let slots = mounters.iter().map(|mounter| Slot {
        mounter,
        volumes: mounter.failing_over_together(),
    });
    let slots = Vec::from_iter(slots);
    let mut of_volume = BTreeMap::<&String, Vec<usize>>::new();
    for (at, Slot { volumes, .. }) in slots.iter().enumerate() {
        for volume in volumes.iter().filter(|it| view.claim(it).is_some()) {
            of_volume.entry(volume).or_default().push(at);
        }
    }
    let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
    for first in view.claims() {
        let (mut claims, mut tying, mut left) =
            (Vec::<&Claim>::new(), BTreeSet::new(), vec![first]);
        while let Some(claim) = left.pop() {
            if claim.node != first.node
                || claim.state == ClaimState::New
                || !seen.insert(&claim.volume)
            {
                continue;
            }
            claims.push(claim);
            for at in of_volume.get(&claim.volume).into_iter().flatten() {
                if tying.insert(*at) {
                    left.extend(
                        slots[*at]
                            .volumes
                            .iter()
                            .filter_map(|name| view.claim(name)),
                    );
                }
            }
        }
        let policy = tying
            .iter()
            .filter_map(|at| slots[*at].mounter.protection.standby)
            .reduce(Policy::and);
        if policy.is_some() || claims.iter().any(|it| active(it).is_some()) {
            claims.sort_by_key(|it| &it.volume);
            let mounters = tying.iter().map(|at| slots[*at].mounter).collect();
            all.push(Wanted {
                claims,
                mounters,
                policy,
            });
        }
    }
    all
}
