//! The policy of each claim, from the labels of the services that write to its volume.

use super::Decided;
use model::volume::backup::{
    CheckPolicy, ClaimBackups, Policy, Retention, SnapshotOptions, StretchedBy, VolumeBackupChange,
};
use model::{Claim, NodeId, Service, Task, TaskState, Timestamp, VolumeLabels, stack};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::Store;

/// The most policies in one proposal. Each has up to 8 KiB of commands, and services can tie more volumes together
/// than one log entry has room for.
const POLICIES_PER_PROPOSAL: usize = 100;

/// A stack's volumes share one snapshot only if it is protected, or their backups are at least this frequent. Such
/// snapshots are short, so the shared pause is too.
const FREQUENT: Duration = Duration::from_secs(5 * 60);

/// How often a failed backup is repeated with the rest of its stack. A snapshot fails for all its volumes, for example
/// when a task stops during the pause.
const SHARED_RETRIES: u32 = 1;

/// A slot of a service that mounts local volumes.
struct Slot<'a> {
    service: &'a Service,
    /// The policy of the service's labels.
    policy: Option<Policy>,
    /// The claims that the slot writes to.
    claims: Vec<&'a Claim>,
}

/// Who writes to the claimed volumes.
pub(super) struct Writers<'a> {
    slots: Vec<Slot<'a>>,
    /// The positions in `slots`, by volume.
    of_volume: BTreeMap<&'a str, Vec<usize>>,
}

impl<'a> Writers<'a> {
    pub(super) fn of(view: &'a Store) -> Writers<'a> {
        let (mut slots, mut of_volume) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for mounter in scheduler::all_mounters(view) {
            let claims = mounter
                .backed_up_together()
                .into_iter()
                .filter_map(|name| view.claim(name));
            let claims: Vec<&Claim> = claims.map(AsRef::as_ref).collect();
            for claim in &claims {
                let positions = of_volume.entry(claim.volume.as_str()).or_default();
                positions.push(slots.len());
            }
            slots.push(Slot {
                service: mounter.service,
                policy: mounter.protection.backup,
                claims,
            });
        }
        Writers { slots, of_volume }
    }

    fn slots_of(&self, claim: &Claim) -> impl Iterator<Item = &Slot<'a>> {
        let positions = self.of_volume.get(claim.volume.as_str());
        positions.into_iter().flatten().map(|at| &self.slots[*at])
    }

    /// The claim, and those on its node that share a writer with it, directly or through others. Sorted by name.
    pub(super) fn tied(&self, claim: &'a Claim) -> Vec<&'a Claim> {
        let node: &NodeId = &claim.node;
        let mut tied = BTreeMap::from([(&claim.volume, claim)]);
        let (mut left, mut seen) = (vec![claim], BTreeSet::new());
        while let Some(next) = left.pop() {
            let slots = self
                .slots_of(next)
                .filter(|it| seen.insert(std::ptr::from_ref(*it)));
            for other in slots.flat_map(|it| &it.claims) {
                if other.node == *node && tied.insert(&other.volume, other).is_none() {
                    left.push(other);
                }
            }
        }
        tied.into_values().collect()
    }

    /// The other groups of tied volumes that are saved with `tied`, so that a stack's volumes on a node have one moment.
    ///
    /// No group may impose anything on another. So all must be the stack's own, have the same interval and options,
    /// and neither stop a task nor run a command. A group whose backups keep failing is saved alone, so that it does
    /// not fail the others, unless it has failed over since.
    pub(super) fn of_same_stack(&self, view: &Store, tied: &[&'a Claim]) -> Vec<Vec<&'a Claim>> {
        let of_first = |first: &'a Claim| {
            let labels = &self.slots_of(first).next()?.service.spec.labels;
            let backups = first.backups.as_deref()?;
            let Policy {
                every,
                is_auto,
                snapshot,
                ..
            } = &backups.policy;
            let is_wanted = (*every)? <= FREQUENT || *is_auto || stack::is_protected(labels);
            (is_wanted && !snapshot.stop && snapshot.before.is_empty())
                .then_some((stack::of(labels)?, backups))
        };
        let Some((stack, first)) = tied.first().and_then(|first| of_first(first)) else {
            return Vec::new();
        };
        let kind = |it: &ClaimBackups| (it.policy.every, it.policy.is_auto);
        let is_alike = |it: &ClaimBackups| {
            kind(it) == kind(first) && it.policy.snapshot == first.policy.snapshot
        };
        let untracked = tied.iter().find_map(|it| self.is_untracked(view, it));
        let joins = |claim: &&Claim| {
            let failed_over = failed_over_at(claim);
            let is_sound = |it: &ClaimBackups| {
                let mut failure = it.failure.iter();
                failure.all(|it| it.count <= SHARED_RETRIES || Some(it.at) <= failed_over)
            };
            (claim.backups.as_ref()).is_some_and(|it| is_sound(it) && is_alike(it))
                && (untracked.zip(self.is_untracked(view, claim))).is_none_or(|it| it.0 == it.1)
                && claim.node == tied[0].node
                && view.stack_owns(stack, claim)
        };
        if !tied.iter().all(joins) {
            return Vec::new();
        }
        let (mut groups, mut seen) = (
            Vec::new(),
            BTreeSet::from_iter(tied.iter().map(|it| &it.volume)),
        );
        let slots = self
            .slots
            .iter()
            .filter(|it| stack::of(&it.service.spec.labels) == Some(stack));
        for claim in slots.flat_map(|it| &it.claims) {
            if !seen.contains(&claim.volume) && joins(claim) {
                let group = self.tied(claim);
                seen.extend(group.iter().map(|it| &it.volume));
                groups.extend(group.iter().all(joins).then_some(group));
            }
        }
        groups
    }

    /// Whether the volume's writes were untracked at its last backup. Tracking begins with a task, so that is unknown if one
    /// has started since. Such a volume is saved with all others: it may have writes that belong to theirs.
    fn is_untracked(&self, view: &Store, claim: &Claim) -> Option<bool> {
        let backups = claim.backups.as_ref()?;
        if (backups.stretch()).is_none_or(|it| it.by != StretchedBy::Untracked) {
            return Some(false);
        }
        let last = backups.last_good.as_ref()?.at;
        let has_started = |task: &Task| {
            let starting =
                (task.status.state >= TaskState::Starting).then_some(task.status.timestamp);
            task.placed_on() == Some(&claim.node) && task.running_at.or(starting) > Some(last)
        };
        let mut tasks = (self.slots_of(claim)).flat_map(|it| view.tasks_of_service(&it.service.id));
        (!tasks.any(|it| has_started(it))).then_some(true)
    }

    /// The volumes of the stacks in which a volume is failing over, or has done so and still lacks its task.
    pub(super) fn of_recovering_stacks(&self, view: &Store) -> BTreeSet<&'a str> {
        let stack_of = |slot: &Slot<'a>| stack::of(&slot.service.spec.labels);
        let runs = |task: &Task| task.is_wanted() && task.status.state == TaskState::Running;
        let is_recovering = |slot: &&Slot<'a>| {
            let wants_task = !slot.service.is_idle() && !slot.service.spec.mode.is_job();
            slot.claims.iter().any(|claim| {
                claim.failing_over().is_some()
                    || (wants_task
                        && failed_over_at(claim).is_some()
                        && !view.tasks_using(claim).any(runs))
            })
        };
        let slots = self.slots.iter();
        let stacks = BTreeSet::from_iter(slots.clone().filter(is_recovering).filter_map(stack_of));
        slots
            .filter(|slot| stack_of(slot).is_some_and(|it| stacks.contains(it)))
            .flat_map(|slot| slot.claims.iter().map(|&claim| claim.volume.as_str()))
            .collect()
    }

    /// The claim, and the others on its node that one slot of the service with this ID writes to as well.
    pub(super) fn of_same_slot(&self, claim: &'a Claim, service: &str) -> Vec<&'a Claim> {
        let slot = self
            .slots_of(claim)
            .find(|it| it.service.id.as_str() == service);
        let mut claims = slot.map_or_else(|| vec![claim], |it| it.claims.clone());
        claims.retain(|other| other.node == claim.node);
        claims
    }

    /// The policies of the services that write to one of `claims` and whose labels satisfy `has`, sorted by the
    /// service's name.
    fn policies(&self, claims: &[&Claim], has: fn(&VolumeLabels) -> bool) -> Vec<Policy> {
        let slots = claims.iter().flat_map(|claim| self.slots_of(claim));
        let slots = slots.filter(|it| has(it.service.spec.labels.volumes()));
        let by_name = BTreeMap::from_iter(slots.filter_map(
            |Slot {
                 service, policy, ..
             }| {
                let mut policy = policy.clone()?;
                policy.snapshot.before_service = service.id.to_string();
                policy.check.service = service.id.to_string();
                Some((&service.spec.name, policy))
            },
        ));
        by_name.into_values().collect()
    }

    /// The options for a snapshot of tied volumes: stop if any service says so, the shortest pause, and the command of
    /// the first service by name that has one.
    fn snapshot(&self, tied: &[&Claim]) -> SnapshotOptions {
        let mut options = SnapshotOptions::default();
        let modes = self.policies(tied, |labels| labels.has_snapshot);
        options.stop = modes.iter().any(|it| it.snapshot.stop);
        if let Some(shortest) = modes.iter().map(|it| it.snapshot.max_pause).min() {
            options.max_pause = shortest;
        }
        if let Some(first) = self
            .policies(tied, |labels| labels.has_before)
            .into_iter()
            .next()
        {
            options.before = first.snapshot.before;
            options.before_service = first.snapshot.before_service;
        }
        options
    }

    /// The shortest interval of any service, and every backup that any of them keeps.
    fn policy(&self, claim: &Claim, snapshot: SnapshotOptions) -> Policy {
        let all = self.policies(&[claim], |labels| labels.has_backup);
        let retention = all.iter().map(|it| it.retention).reduce(keep_both);
        Policy {
            every: all.iter().filter_map(|it| it.every).min(),
            is_auto: all.iter().any(|it| it.is_auto),
            retention: retention.unwrap_or_default(),
            snapshot,
            check: self.check(claim, &all),
        }
    }

    /// The shortest interval and the largest share that any of `all` names, and the command of the first service by name.
    fn check(&self, claim: &Claim, all: &[Policy]) -> CheckPolicy {
        let first = self
            .policies(&[claim], |labels| labels.has_verify)
            .into_iter()
            .next();
        CheckPolicy {
            every: all
                .iter()
                .filter_map(|it| it.check.every)
                .min_by_key(|every| (every.is_zero(), *every)),
            percent: all.iter().map(|it| it.check.percent).max().unwrap_or(0),
            ..first.unwrap_or_default().check
        }
    }
}

/// When a standby took over, if the volume's last failover has succeeded.
pub(crate) fn failed_over_at(claim: &Claim) -> Option<Timestamp> {
    let failover = claim.standbys.as_ref()?.failover.as_ref()?;
    failover.age.map(|_| failover.since)
}

fn keep_both(a: Retention, b: Retention) -> Retention {
    let stricter = std::cmp::min_by_key(a, b, Retention::allowed_shrink);
    if a.keeps_all() || b.keeps_all() {
        return stricter.unlimited();
    }
    Retention {
        last: a.last.max(b.last),
        hourly: a.hourly.max(b.hourly),
        daily: a.daily.max(b.daily),
        weekly: a.weekly.max(b.weekly),
        monthly: a.monthly.max(b.monthly),
        yearly: a.yearly.max(b.yearly),
        within: a.within.max(b.within),
        max_shrink: stricter.max_shrink,
    }
}

/// Proposes the policies that differ from the recorded ones. Returns whether there are any labels or policies.
///
/// New policies also apply to a run in progress, so that it prunes nothing that the labels now keep.
pub(super) fn record(view: &Store, decided: &mut Decided) -> bool {
    let none = Policy::default();
    let has = |claim: &Claim, policy: &Policy| {
        claim.backups.as_ref().map_or(&none, |it| &it.policy) == policy
    };
    if view.claims().all(|claim| has(claim, &none))
        && !view
            .services()
            .any(|it| it.spec.labels.volumes().concern_backups())
    {
        return false;
    }
    let writers = Writers::of(view);
    let mut seen = BTreeSet::new();
    for claim in view.claims() {
        if seen.contains(&claim.volume) {
            continue;
        }
        let tied = writers.tied(claim);
        seen.extend(tied.iter().map(|it| &it.volume));
        let snapshot = writers.snapshot(&tied);
        let mut changes = Vec::new();
        for claim in tied {
            let policy = writers.policy(claim, snapshot.clone());
            if !has(claim, &policy) {
                let volume = claim.volume.clone();
                changes.push(VolumeBackupChange::SetPolicy { volume, policy });
            }
        }
        let parts = changes.chunks(POLICIES_PER_PROPOSAL);
        decided.proposals.extend(parts.map(<[_]>::to_vec));
    }
    true
}
