//! Simulated primaries and standbys, which report to a real coordinator and obey it at once.

use crate::plan::Simulation;
use crate::volumes::standbys::Coordinator;
use model::volume::standby::{
    CopyReport, InStep, Member, Report, Served, Snapshot, Standbys, Status,
};
use model::{NodeId, NodeState, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;
use store::Store;

/// The most decisions at one simulated time. A failover or a new member needs up to four.
const MAX_DECISIONS: usize = 8;

pub(super) struct Hosts<'a> {
    coordinator: Coordinator,
    /// The real reports. Without them, every standby has just had a round.
    heard: Option<&'a Report>,
    /// The time of those reports, and of the last grants.
    start: Timestamp,
    /// The time from then until the leader takes office.
    election: Duration,
}

impl Hosts<'_> {
    pub(super) fn new(heard: Option<&Report>, start: Timestamp, election: Duration) -> Hosts<'_> {
        Hosts {
            coordinator: Coordinator::default(),
            heard,
            start,
            election,
        }
    }

    fn in_office(&self, now: Timestamp) -> Duration {
        now.since(self.start + self.election)
    }

    fn copy(&self, state: &Standbys, member: &Member, passed: Duration) -> Option<CopyReport> {
        let mut copy = match self.heard {
            Some(heard) => heard
                .copies
                .iter()
                .find(|copy| copy.id == member.id)?
                .clone(),
            None => CopyReport {
                id: member.id.clone(),
                snapshot: Some(Snapshot {
                    term: state.term.clone(),
                    age: Duration::ZERO,
                    bytes: 0,
                }),
                reserved_for: None,
                since_grant: Duration::ZERO,
                error: String::new(),
                is_blocked: false,
                is_failing: false,
                silence: Duration::ZERO,
            },
        };
        copy.since_grant += passed;
        copy.silence += passed;
        copy.snapshot
            .iter_mut()
            .for_each(|snapshot| snapshot.age += passed);
        let failover = state
            .failover
            .as_ref()
            .filter(|it| it.is_under_way() && it.to == *member);
        copy.reserved_for = failover.map(|it| it.id.clone());
        Some(copy)
    }

    /// Each node that is not down reports once.
    pub(super) fn report(&mut self, view: &Store, now: Timestamp) {
        let mut reports = BTreeMap::<&NodeId, Report>::new();
        for (claim, state) in view
            .claims()
            .filter_map(|claim| Some((claim, claim.standbys.as_ref()?)))
        {
            reports
                .entry(&claim.node)
                .or_default()
                .intact
                .push(state.term.clone());
            if self.heard.is_none() {
                let lacks_one =
                    state.policy.is_sync && !state.members.iter().all(|it| state.lists(it));
                let standbys = state.members.iter().map(|it| it.id.clone()).collect();
                let served = Served {
                    volume: claim.volume.clone(),
                    wait_reason: String::new(),
                    request: lacks_one.then(|| InStep {
                        standbys,
                        ..state.list()
                    }),
                };
                reports.entry(&claim.node).or_default().served.push(served);
            }
            for member in &state.members {
                reports
                    .entry(&member.node)
                    .or_default()
                    .copies
                    .extend(self.copy(state, member, now.since(self.start)));
            }
        }
        for (node, mut report) in reports {
            if view
                .node(node)
                .is_some_and(|node| node.status.state != NodeState::Down)
            {
                report.unconfirmed.extend(
                    self.heard
                        .iter()
                        .flat_map(|heard| heard.unconfirmed.clone()),
                );
                self.coordinator.exchange(
                    view,
                    &BTreeMap::new(),
                    node,
                    report,
                    self.in_office(now),
                );
            }
        }
    }

    /// Applies the coordinator's decisions until it has none, and returns its status.
    pub(super) fn settle(&mut self, world: &mut Simulation<'_>) -> Vec<Status> {
        let in_office = self.in_office(world.now);
        self.coordinator.skip_to(in_office);
        for _ in 0..MAX_DECISIONS {
            if world.state.is_out_of_budget() {
                break;
            }
            self.report(world.state, world.now);
            let decided =
                self.coordinator
                    .decide(world.state, in_office, world.now, &mut world.ids);
            if decided.proposals.is_empty() {
                break;
            }
            for changes in decided.proposals {
                // A refused proposal changes nothing, and the next decision reads the state again.
                let _ = world.apply(changes);
            }
        }
        self.coordinator.status(world.state, in_office)
    }
}
