//! The leader's part in synchronous standbys: it passes the servers' requests to the log, and the lists back.

use super::Coordinator;
use super::groups::Group;
use model::node::Away;
use model::volume::standby::{InStep, Member, SILENCE, Serve, Served, StandbyChange, Standbys};
use model::{Change, Claim, NodeId};
use std::time::Duration;
use store::Store;

/// In place of [`SILENCE`], for a host that is up without its daemon. A restart takes about 2 s, and commits wait meanwhile.
const RESTART_SILENCE: Duration = Duration::from_secs(6);

/// The characters that are kept of a node's reason for waits.
const MAX_REASON: usize = 512;

/// Whether the claims of all volumes of the group list the member.
pub(crate) fn is_listed(view: &Store, state: &Standbys, member: &Member) -> bool {
    let of = |volume: &String| view.claim(volume)?.standbys.as_deref();
    state.policy.is_sync
        && state
            .volumes
            .iter()
            .all(|volume| of(volume).is_some_and(|it| it.lists(member)))
}

/// The changes that empty all lists of standbys in step, for a manager that forces a new cluster. The lost majority
/// may have let a primary go on alone, so no standby counts as in step until its server asks again.
pub fn empty_lists(view: &Store) -> Vec<Change> {
    let mut changes = Vec::new();
    for claim in view.claims() {
        let Some(Serve { volume, list, .. }) =
            order(claim).filter(|it| !it.list.standbys.is_empty())
        else {
            continue;
        };
        let fail = claim.failing_over().map(|failover| StandbyChange::Fail {
            id: failover.id.clone(),
            error: "the swarm has lost most of its managers".into(),
        });
        changes.extend(fail.filter(|it| !changes.contains(it)));
        let request = InStep {
            standbys: Vec::new(),
            ..list
        };
        changes.push(StandbyChange::List { volume, request });
    }
    changes.into_iter().map(Change::Standbys).collect()
}

/// The order for a claim with synchronous standbys.
pub(super) fn order(claim: &Claim) -> Option<Serve> {
    let state = claim.standbys.as_deref().filter(|it| it.policy.is_sync)?;
    Some(Serve {
        volume: claim.volume.clone(),
        policy: state.policy,
        members: state.members.iter().map(|it| it.id.clone()).collect(),
        list: state.list(),
        incomplete: Vec::new(),
        has_gate: false,
    })
}

impl Coordinator {
    /// Records a server's request for a new list. If the volume has no synchronous standbys and need not wait for
    /// any, returns the order that lets the server run alone.
    pub(super) fn take_served(
        &mut self,
        view: &Store,
        node: &NodeId,
        Served {
            volume,
            request,
            wait_reason,
        }: Served,
    ) -> Option<Serve> {
        let claim = view.claim(&volume);
        if claim.is_some_and(|it| it.node != *node) {
            return None;
        }
        let Some(state) = claim
            .and_then(|it| it.standbys.as_deref())
            .filter(|it| it.policy.is_sync)
        else {
            // A new claim gets its policy only after its first task has started.
            let tasks = claim.into_iter().flat_map(|it| view.tasks_using(it));
            let mut services = tasks.filter_map(|task| view.service(&task.service));
            let must_wait = services.any(|it| matches!(it.spec.labels.volumes().standbys, Ok(Some(policy)) if policy.needs_standby));
            return (!must_wait).then(|| Serve {
                volume,
                ..Serve::default()
            });
        };
        if let Some(notes) = self.groups.get_mut(&state.term) {
            let reason = wait_reason.chars().take(MAX_REASON).collect();
            notes.wait_reasons.insert(volume.clone(), reason);
        }
        self.requests
            .extend(request.filter(|it| state.takes(it)).map(|it| (volume, it)));
        None
    }

    /// One proposal for each list that a server has requested. A lost request needs no retry here, because the server
    /// repeats it.
    pub(super) fn requested_lists(&mut self) -> Vec<Vec<Change>> {
        let requests = std::mem::take(&mut self.requests).into_iter();
        requests
            .map(|(volume, request)| {
                vec![Change::Standbys(StandbyChange::List { volume, request })]
            })
            .collect()
    }

    /// Whether a member can take over with all commits.
    pub(super) fn is_in_step(
        &self,
        view: &Store,
        state: &Standbys,
        member: &Member,
        now: Duration,
    ) -> bool {
        // A standby that has restarted may have lost writes that were not synced.
        let may_lack_writes = state.policy.each_write && self.unconfirmed.contains(&member.id);
        is_listed(view, state, member)
            && self.is_complete(view, state, member, now)
            && !may_lack_writes
    }

    /// Whether a member with `sync=write` has restarted while it was in step. It has all commits, as with `sync=commit`.
    pub(super) fn has_only_commits(
        &self,
        view: &Store,
        state: &Standbys,
        member: &Member,
        now: Duration,
    ) -> bool {
        is_listed(view, state, member)
            && self.is_complete(view, state, member, now)
            && !self.is_in_step(view, state, member, now)
    }

    fn is_complete(&self, view: &Store, state: &Standbys, member: &Member, now: Duration) -> bool {
        let snapshot = self
            .current_report(view, member, now)
            .and_then(|it| it.snapshot);
        snapshot.is_some_and(|it| it.term == state.term)
    }

    /// The orders for the servers of a group.
    pub(super) fn serve(&self, view: &Store, group: &Group<'_>, now: Duration) -> Vec<Serve> {
        let incomplete = group
            .state
            .members
            .iter()
            .filter(|it| !self.is_complete(view, group.state, it, now));
        let orders = group.claims.iter().filter_map(|it| order(it));
        let has_gate = super::output_commit::obstacle(view, group).is_none();
        orders
            .map(|serve| Serve {
                incomplete: incomplete.clone().map(|it| it.id.clone()).collect(),
                has_gate,
                ..serve
            })
            .collect()
    }

    /// Whether a member that is in step hears nothing from its primary.
    pub(super) fn has_lost_stream(&self, view: &Store, group: &Group<'_>, now: Duration) -> bool {
        let restarts = view
            .node(group.node())
            .is_some_and(|it| it.status.away == Away::Daemon);
        let limit = if restarts { RESTART_SILENCE } else { SILENCE };
        let is_silent = |member: &Member| {
            self.copies
                .get(&member.id)
                .is_some_and(|it| it.report.silence >= limit)
        };
        group
            .state
            .members
            .iter()
            .any(|it| is_silent(it) && self.is_in_step(view, group.state, it, now))
    }
}

pub(super) fn not_in_step(member: &Member) -> String {
    format!(
        "{} is not in step, so it may lack commits: --force accepts that",
        member.host
    )
}
