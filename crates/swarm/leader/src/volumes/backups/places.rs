//! A node's places for backups and checks. A command may hang for an hour, so no user gets all of them.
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
/// The same for a node.
const CHECKS_PER_NODE: usize = CHECKS_PER_USER + 1;

/// The positions of a stack's deployers among the users; empty for the admins.
type Owner = Rc<[usize]>;

struct RunPlace<'a> {
    run: BackupRunId,
    is_check: bool,
    /// A volume for each owner. Only an admin can tie those of several together.
    volumes: BTreeMap<Owner, &'a String>,
}

/// The places that are taken.
pub(super) struct Places<'a> {
    view: &'a Store,
    taken: BTreeMap<&'a NodeId, Vec<RunPlace<'a>>>,
    /// By stack.
    owners: RefCell<BTreeMap<&'a str, Owner>>,
}

/// The runs of which one must end before another can begin.
pub(super) struct Holders<'a> {
    /// Whether they fill the user's share, and not the node.
    pub(super) are_own: bool,
    /// A volume of each.
    pub(super) volumes: Vec<&'a String>,
}

impl<'a> Places<'a> {
    /// `claims` must have all with a run.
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

    /// The stack that a volume was created for outlasts its services, so a deployer cannot disown it.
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
    pub(super) fn holders(&self, claim: &Claim, is_check: bool) -> Option<Holders<'a>> {
        let (places, owner) = (self.taken.get(&claim.node)?, self.owner(claim));
        let limits = [
            (true, true, CHECKS_PER_USER),
            (true, false, RUNS_PER_USER),
            (false, true, CHECKS_PER_NODE),
            (false, false, RUNS_PER_NODE),
        ];
        limits.into_iter().find_map(|(are_own, of_checks, limit)| {
            let places = places
                .iter()
                .filter(|it| !of_checks || (is_check && it.is_check));
            let volumes = Vec::from_iter(places.filter_map(|it| match are_own {
                true => it.volumes.get(&owner).copied(),
                false => it.volumes.values().next().copied(),
            }));
            (volumes.len() >= limit).then_some(Holders { are_own, volumes })
        })
    }

    /// Whether the check of `checked` gives way to the request for `asked`, which is on its node. That of another user
    /// does so only for one who has no place and can get none, or requests would keep all checks from passing.
    pub(super) fn gives_way(&self, checked: &Claim, asked: &Claim) -> bool {
        let owner = self.owner(asked);
        let places = self.taken.get(&asked.node).map_or(&[][..], Vec::as_slice);
        owner == self.owner(checked)
            || (places.len() >= RUNS_PER_NODE
                && places.iter().all(|it| !it.volumes.contains_key(&owner)))
    }
}
