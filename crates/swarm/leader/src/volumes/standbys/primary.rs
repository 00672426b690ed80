//! What the leader knows of a group's primary, from its reports and its node's status.

use super::groups::Group;
use super::{Coordinator, is_down};
use crate::volumes::moves::reason;
use model::node::Away;
use model::volume::standby::lease::EXPIRY;
use model::volume::standby::{Member, Report, SILENCE, SYNC_REPORTS};
use model::{NodeState, StandbyId};
use std::collections::BTreeSet;
use std::time::Duration;
use store::Store;

/// How long a primary must report a fault. A volume is briefly missing while a move or an import puts it in place.
const FAULT_PATIENCE: Duration = Duration::from_secs(5);

/// If no node reports for this long, a standby in step has missed a report. That shows a lost quorum or a stall of
/// the leader itself.
const REPORT_GAP: Duration = SYNC_REPORTS.saturating_mul(2);

/// Whether a primary can serve its volumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    /// Nothing says that it cannot.
    Up,
    /// Its node is not down, but has not called for as long as a lease lasts, or has also stopped its streams.
    Silent,
    /// It says that it cannot use the volumes, for this reason.
    Broken(String),
    /// Its node is down or removed.
    Down,
}

/// What one leader has heard from a primary.
#[derive(Debug, Default)]
pub(super) struct Heard {
    /// The time of its last report.
    at: Option<Duration>,
    /// Since when its node is ready. A daemon that has just connected gets time for its first report.
    ready_since: Option<Duration>,
    /// The fault in its last report.
    fault: Option<ReportedFault>,
    /// The last round in its last report.
    complete: Option<LastRound>,
    /// The volumes that have servers.
    served: BTreeSet<String>,
}

/// Why a primary cannot use its volumes.
#[derive(Debug)]
struct ReportedFault {
    /// Since when each of its reports has had some fault.
    since: Duration,
    /// The error in the last report.
    error: String,
}

/// The last round of a primary that shuts down.
#[derive(Debug)]
struct LastRound {
    /// Since when the primary reports it.
    since: Duration,
    /// The standbys that have it.
    standbys: Vec<StandbyId>,
}

/// The period in which reports have reached the leader without a gap. Each report needs a quorum, so a primary's
/// silence before this period says nothing about the primary.
#[derive(Debug, Default)]
pub(super) struct Reception {
    since: Duration,
    last: Duration,
}

impl Reception {
    pub(super) fn note_report(&mut self, now: Duration) {
        self.since = self.since(now);
        self.last = now;
    }

    pub(super) fn assume_until(&mut self, now: Duration) {
        self.last = now;
    }

    fn since(&self, now: Duration) -> Duration {
        if now > self.last + REPORT_GAP {
            now
        } else {
            self.since
        }
    }
}

impl Heard {
    pub(super) fn take(&mut self, group: &Group<'_>, report: &Report, now: Duration) {
        let fault = report.faults.iter().find(|it| it.term == group.state.term);
        let members = group.state.members.iter().map(|it| it.id.clone());
        let complete = Vec::from_iter(members.filter(|id| report.complete.contains(id)));
        self.at = Some(now);
        self.fault = fault.map(|fault| ReportedFault {
            since: self.fault.as_ref().map_or(now, |it| it.since),
            error: reason(&fault.error),
        });
        self.complete = (!complete.is_empty()).then_some(LastRound {
            since: self.complete.as_ref().map_or(now, |it| it.since),
            standbys: complete,
        });
        let served = report.served.iter().map(|it| &it.volume);
        self.served = served
            .filter(|it| group.state.volumes.contains(it))
            .cloned()
            .collect();
    }

    pub(super) fn serves(&self, volume: &str) -> bool {
        self.served.contains(volume)
    }

    /// The beginning of its fault or its silence.
    pub(super) fn unwell_since(&self, condition: &Condition) -> Duration {
        match (condition, &self.fault) {
            (Condition::Broken(_), Some(fault)) => fault.since,
            _ => self.at.max(self.ready_since).unwrap_or_default(),
        }
    }

    pub(super) fn has_reported(&self) -> bool {
        self.at.is_some()
    }

    pub(super) fn has_fault(&self) -> bool {
        self.fault.is_some()
    }

    /// Whether its writers have stopped until the host starts again, so that it needs no lease.
    pub(super) fn has_stopped(&self) -> bool {
        self.complete.is_some()
    }
}

pub(super) fn is_ready(view: &Store, group: &Group<'_>) -> bool {
    let node = view.node(group.node());
    node.is_some_and(|it| it.status.state == NodeState::Ready)
}

/// Whether the primary has announced its host's shutdown, and has not connected since.
pub(super) fn shuts_down(view: &Store, group: &Group<'_>) -> bool {
    let node = view.node(group.node());
    node.is_some_and(|it| it.status.away == Away::Host)
}

impl Coordinator {
    pub(super) fn condition(
        &mut self,
        view: &Store,
        group: &Group<'_>,
        now: Duration,
    ) -> Condition {
        let is_heard_by_nobody =
            self.has_lost_stream(view, group, now) && now >= self.reception.since(now) + SILENCE;
        let patience = if is_heard_by_nobody { SILENCE } else { EXPIRY };
        let heard = &mut self.notes(group).primary;
        heard.ready_since = is_ready(view, group).then(|| heard.ready_since.unwrap_or(now));
        let last_sign = heard.at.max(heard.ready_since).unwrap_or_default();
        match &heard.fault {
            _ if is_down(view, group.node()) => Condition::Down,
            _ if now >= last_sign + patience => Condition::Silent,
            Some(ReportedFault { since, error }) if heard.at >= Some(*since + FAULT_PATIENCE) => {
                Condition::Broken(error.clone())
            }
            _ => Condition::Up,
        }
    }

    /// Whether the member has all writes of a primary that has shut down, and has thereby given up its leases.
    ///
    /// A primary that starts again gets a lease from the leader only by a report, which also clears the record of its
    /// last round. Without the leader it needs a grant of this member, which the member's report shows. This assumes that
    /// no call is in transit for longer than a reboot takes.
    pub(super) fn has_last_round(
        &self,
        view: &Store,
        group: &Group<'_>,
        member: &Member,
        now: Duration,
    ) -> bool {
        let notes = self.groups.get(&group.state.term);
        let Some(LastRound { since, standbys }) = notes.and_then(|it| it.primary.complete.as_ref())
        else {
            return false;
        };
        // The two clocks' rates may differ by 5%.
        let elapsed = now.saturating_sub(*since).mul_f64(1.06);
        let report = self.current_report(view, member, now);
        shuts_down(view, group)
            && standbys.contains(&member.id)
            && report.is_some_and(|it| it.since_grant >= elapsed)
    }
}
