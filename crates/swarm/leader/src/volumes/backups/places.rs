//! Limits the backups and checks that run on a node at a time. Each run takes one *place*. A command may hang for an
//! hour, so no user gets all places of a node.
//!
//! A run counts for the deployers of its volumes' stacks, so more stacks give a user no more places. All other runs count
//! for the admins together.

use model::actor::UserRole;
use model::volume::backup::Phase;
use model::{BackupRunId, Claim, NodeId, stack};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use store::Store;

/// The runs of one user on one node at a time. With one, a large volume would delay all others.
pub const RUNS_PER_USER: usize = 2;
/// The runs on one node at a time. More would take the disk from its tasks.
const RUNS_PER_NODE: usize = RUNS_PER_USER + 1;
/// How many of a user's runs may be checks, which leaves it room for backups.
const CHECKS_PER_USER: usize = 1;
/// How many of a node's runs may be checks.
const CHECKS_PER_NODE: usize = CHECKS_PER_USER + 1;

/// A limit on the places of one node.
struct Limit {
    /// Whether it counts only one user's runs.
    is_per_user: bool,
    /// Whether it counts and restricts only checks.
    is_for_checks: bool,
    places: usize,
}

/// All limits. A waiting client is told of the first one that is reached.
const LIMITS: [Limit; 4] = [
    Limit {
        is_per_user: true,
        is_for_checks: true,
        places: CHECKS_PER_USER,
    },
    Limit {
        is_per_user: true,
        is_for_checks: false,
        places: RUNS_PER_USER,
    },
    Limit {
        is_per_user: false,
        is_for_checks: true,
        places: CHECKS_PER_NODE,
    },
    Limit {
        is_per_user: false,
        is_for_checks: false,
        places: RUNS_PER_NODE,
    },
];

/// The positions of a stack's deployers among the users; empty for the admins.
type Owner = Rc<[usize]>;

struct RunPlace<'a> {
    run: BackupRunId,
    is_check: bool,
    /// One volume of the run for each of its owners. Only an admin can tie the volumes of several owners into one run.
    volumes: BTreeMap<Owner, &'a String>,
}

/// The places that are taken.
pub(super) struct Places<'a> {
    view: &'a Store,
    taken: BTreeMap<&'a NodeId, Vec<RunPlace<'a>>>,
    /// A cache of each stack's owner.
    owners: RefCell<BTreeMap<&'a str, Owner>>,
}

/// The runs of which one must end before another can begin.
pub(super) struct Occupants<'a> {
    /// Whether these runs fill the user's share of places. Otherwise they fill the node's limit.
    pub(super) are_own: bool,
    /// One volume of each of these runs.
    pub(super) volumes: Vec<&'a String>,
}

impl<'a> Places<'a> {
    /// Counts the places that are taken. `claims` must include every claim that has a run.
    pub(super) fn of(view: &'a Store, claims: &[&'a Claim]) -> Places<'a> {
        let mut places = Places {
            view,
            taken: BTreeMap::new(),
            owners: RefCell::default(),
        };
        for claim in claims {
            if let Some(run) = claim.backup_run() {
                places.take(&run.id, &[claim], run.phase == Phase::Checking);
            }
        }
        places
    }

    /// The stack that a volume counts for. The node's report comes first, because it outlasts the stack's services,
    /// so a deployer cannot escape the limit by removing one.
    fn stack_of(&self, claim: &Claim) -> Option<&'a str> {
        let view = self.view;
        let named = view
            .node(&claim.node)
            .and_then(|it| it.copies.named.as_ref());
        let reported = named.and_then(|it| it.get(&claim.volume));
        let reported = reported.map(|it| it.stack.as_str());
        (reported.filter(|it| !it.is_empty()))
            .or_else(|| stack::of(&view.service_by_name(&claim.service)?.spec.labels))
    }

    fn owner(&self, claim: &Claim) -> Owner {
        let (Some(stack), Some(cluster)) = (self.stack_of(claim), self.view.cluster()) else {
            return Owner::default();
        };
        let mut known = self.owners.borrow_mut();
        Rc::clone(known.entry(stack).or_insert_with(|| {
            let grants = cluster.users.list.iter().map(|it| &it.grant).enumerate();
            let own = grants.filter(|(_, it)| it.role == UserRole::Deployer && it.has_stack(stack));
            own.map(|(at, _)| at).collect()
        }))
    }

    /// Adds claims to the place of a run.
    pub(super) fn take(&mut self, run: &BackupRunId, claims: &[&'a Claim], is_check: bool) {
        for claim in claims {
            let owner = self.owner(claim);
            let places = self.taken.entry(&claim.node).or_default();
            let at = places
                .iter()
                .position(|it| it.run == *run)
                .unwrap_or_else(|| {
                    places.push(RunPlace {
                        run: run.clone(),
                        is_check,
                        volumes: BTreeMap::new(),
                    });
                    places.len() - 1
                });
            places[at].volumes.entry(owner).or_insert(&claim.volume);
        }
    }

    /// The runs that keep a backup or a check of this volume from beginning, if it has no place.
    pub(super) fn occupants(&self, claim: &Claim, is_check: bool) -> Option<Occupants<'a>> {
        let (places, owner) = (self.taken.get(&claim.node)?, self.owner(claim));
        LIMITS.into_iter().find_map(|limit| {
            let are_own = limit.is_per_user;
            let places = places
                .iter()
                .filter(|it| !limit.is_for_checks || (is_check && it.is_check));
            let volumes = Vec::from_iter(places.filter_map(|place| match are_own {
                true => place.volumes.get(&owner).copied(),
                false => place.volumes.values().next().copied(),
            }));
            (volumes.len() >= limit.places).then_some(Occupants { are_own, volumes })
        })
    }

    /// Whether the check of `checked` is canceled for a requested backup of `asked`, which is on the same node. A
    /// check always yields to its own user. It yields to another user only if the node is full and that user has no
    /// place, because requests could otherwise keep all checks from passing.
    pub(super) fn gives_way(&self, checked: &Claim, asked: &Claim) -> bool {
        let owner = self.owner(asked);
        let places = self.taken.get(&asked.node).map_or(&[][..], Vec::as_slice);
        owner == self.owner(checked)
            || (places.len() >= RUNS_PER_NODE
                && places.iter().all(|it| !it.volumes.contains_key(&owner)))
    }
}
