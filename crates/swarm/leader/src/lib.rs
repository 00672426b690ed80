//! The leader as a pure state machine that combines the loops, requests, sessions and reports.
//!
//! [`Leader::step`] is the same code in production and in the simulator. It takes the time, one input and the applied
//! state, and returns the actions to perform. It keeps nothing that a new leader would need: only hints (dirty objects,
//! heartbeat times) and pending replies.
//!
//! Proposals are applied or refused atomically. Each loop has at most one in flight, and no loop runs while another's
//! is, so nothing is decided twice. Client requests and reports are proposed independently of the loops.
//!
//! Giving up a claim holds back the loops too. Each service's changes are a separate proposal, so one refusal does
//! not delay other services.
//!
//! A heartbeat costs the same in any swarm. Deadlines are kept in order (`leader::agenda`). Services that a change
//! concerns only indirectly, or that a new leader must check, are reconciled in bounded passes (`leader::backlog`).
#![forbid(unsafe_code)]

pub mod addresses;
mod agenda;
mod assign;
mod backlog;
pub mod certificates;
mod disks;
mod encryption;
mod expected;
mod facts;
pub mod feed;
mod handover;
pub mod images;
mod io;
mod leaving;
mod liveness;
mod loops;
mod members;
pub mod notify;
mod outdated;
pub mod pacing;
mod plan;
pub mod providers;
mod rebalance;
pub mod reboots;
pub mod recovery;
mod reports;
mod requests;
pub mod restores;
mod rotation;
pub mod routing;
mod stacks;
pub mod starts;
#[cfg(test)]
mod tests;
mod times;
pub mod volumes;
pub mod weights;
pub mod what_if;
pub mod writers;

pub use io::{
    Input, Limits, Output, ProbeKind, ProposalToken, RequestToken, RouterAnswer, RouterCheck,
    SessionId,
};
pub use liveness::{HEARTBEAT_PERIOD, PROMPT_SESSIONS, TIME_PER_SESSION, heartbeat_period};
pub use orchestrator::Calendar;
pub use plan::{MAX_NEW_SLOTS, MAX_PASSES, plan, plan_as};
pub use rebalance::{LOOK_AGAIN, MOVES_AT_ONCE, suggested_moves};
pub use requests::ensure_stays_protected;

use agenda::Agenda;
use model::{IdSource, NodeId, Proposal, ServiceId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use store::{Dirty, Store};

/// Runs the checks of one request, which change nothing. If they panic, it may return the text of an error instead.
pub type Isolate = fn(&mut dyn FnMut()) -> Result<(), String>;

/// Says why routers could not serve the certificate and key in a secret. The leader has no cryptography of its own.
pub type CheckKey = fn(&[u8]) -> Result<(), String>;

/// The leader's non-replicated state. A follower has one too, which stays idle.
pub struct Leader {
    limits: Limits,
    isolate: Isolate,
    check_key: CheckKey,
    /// The node that this manager runs on.
    own: Option<NodeId>,
    leading: bool,
    next_token: u64,
    /// The objects that the loops must reconcile.
    dirty: Dirty,
    loop_state: loops::LoopState,
    /// The loops' proposals in flight.
    deciding: BTreeSet<ProposalToken>,
    /// When each service must be reconciled even without an event.
    due: Agenda<ServiceId, Timestamp>,
    /// How far the wall clock has stepped ahead of the leader's, in nanoseconds.
    wall_ahead: i64,
    rebalance: rebalance::Rebalance,
    requests: requests::Pending,
    reports: reports::Reports,
    sessions: BTreeMap<NodeId, assign::Session>,
    liveness: liveness::Liveness,
    /// See [`Leader::has_read_until`].
    read_until: Option<Timestamp>,
    /// The log format with which all sessions' descriptions were last compared.
    described_in: u32,
    /// The node for which the next stage of encryption last had to wait.
    encryption_awaits: Option<NodeId>,
    leaving: leaving::Leaving,
    /// The networks that the feed has.
    networks: BTreeSet<model::NetworkId>,
    expected: expected::Expected,
    routing: routing::Routing,
    addresses: addresses::Addresses,
}

/// The context of one step.
struct Step<'a> {
    now: Timestamp,
    view: &'a Store,
    ids: &'a mut dyn IdSource,
    out: Vec<Output>,
}

impl Leader {
    /// Creates the state for a manager that is not the leader yet.
    pub fn new(limits: Limits) -> Leader {
        Leader {
            limits,
            isolate: |checks| {
                checks();
                Ok(())
            },
            check_key: |_| Ok(()),
            own: None,
            leading: false,
            next_token: 0,
            dirty: Dirty::default(),
            loop_state: loops::LoopState::default(),
            deciding: BTreeSet::new(),
            due: Agenda::default(),
            wall_ahead: 0,
            rebalance: rebalance::Rebalance::default(),
            requests: requests::Pending::default(),
            reports: reports::Reports::default(),
            sessions: BTreeMap::new(),
            liveness: liveness::Liveness::default(),
            read_until: None,
            described_in: 0,
            encryption_awaits: None,
            leaving: leaving::Leaving::default(),
            networks: BTreeSet::new(),
            expected: expected::Expected::default(),
            routing: routing::Routing::default(),
            addresses: addresses::Addresses::default(),
        }
    }

    /// Names the node that this manager runs on, whose agent need not prove that its host is alive.
    #[must_use]
    pub fn on_node(mut self, own: NodeId) -> Leader {
        self.own = Some(own);
        self
    }

    /// Runs the checks of each request through `isolate`.
    #[must_use]
    pub fn isolating(mut self, isolate: Isolate) -> Leader {
        self.isolate = isolate;
        self
    }

    /// Refuses a route's certificate unless `check_key` accepts it.
    #[must_use]
    pub fn checking_keys(mut self, check_key: CheckKey) -> Leader {
        self.check_key = check_key;
        self
    }

    /// Handles one input. `view` includes the last applied entry, and thus the entry of an [`Input::Committed`]. The
    /// loops treat `now` as monotonic within one leadership: a clock that is set back only makes them wait.
    pub fn step(
        &mut self,
        now: Timestamp,
        input: Input,
        view: &Store,
        ids: &mut dyn IdSource,
    ) -> Vec<Output> {
        let mut step = Step {
            now,
            view,
            ids,
            out: Vec::new(),
        };
        self.take(&mut step, input);
        if self.leading {
            self.check_liveness(&mut step);
            self.end_probes(&mut step);
            self.place_addresses(&mut step);
            self.announce_routers(&mut step);
            self.release_stops(&mut step);
            self.propose_reports(&mut step);
            self.follow_public_addresses(&mut step);
            self.switch_encryption(&mut step);
            self.run_loops(&mut step);
            self.schedule_wake_up(&mut step);
        }
        step.out
    }

    fn take(&mut self, step: &mut Step<'_>, input: Input) {
        match input {
            Input::BecameLeader => self.become_leader(step),
            Input::LostLeadership => self.lose_leadership(step),
            Input::Request { token, request } => self.request(step, token, request),
            Input::Committed {
                index,
                outcomes,
                events,
            } => {
                // An input without events may carry only outcomes, with the current index of the state.
                if !events.is_empty() {
                    self.leaving.seen = self.leaving.seen.max(index);
                }
                self.mark_dirty(step, &events);
                self.rebalance
                    .note(step.now, self.limits.rebalance_quiet, &events);
                // Only an input with nothing but refusals may have such an index, and routers must not skip its events.
                let is_entry = !events.is_empty() || outcomes.iter().all(|(_, it)| it.is_ok());
                self.addresses.note(&events);
                self.note_ingress_changes(step.view, &events);
                for (token, outcome) in outcomes {
                    self.settle(step, token, outcome);
                }
                self.correct_states(step, &events);
                self.correct_disks(step, &events);
                self.send_facts(step, index, &events);
                if self.leading && is_entry {
                    self.send_routing(step, index, &events);
                }
                self.hold_stops(step, index, &events);
                self.send_assignments(step, index, &events);
            }
            _ if !self.leading => {}
            Input::SessionOpened {
                node,
                session,
                description,
                addr,
                absence_limit,
                presence_port,
                held,
            } => {
                let hello = liveness::NodeHello {
                    description,
                    addr,
                    absence_limit,
                    presence_port,
                };
                self.open_session(step, node, session, hello, held);
            }
            Input::Leaves {
                node,
                session,
                away,
            } => self.node_leaves(step, &node, session, away),
            Input::HostAnswers { node, kind } => self.host_answers(step, &node, kind),
            Input::ProbeFailed { node, kind } => self.probe_failed(step, &node, kind),
            Input::RouterChecked(check, answer) => self.addresses.checked(step.now, check, answer),
            Input::SessionClosed { node, session } => self.close_session(step, &node, session),
            Input::Heartbeat { node, session } => self.heard(step, &node, session),
            Input::Follows {
                node,
                session,
                index,
            } => {
                self.heard(step, &node, session);
                if self.sessions.get(&node).is_some_and(|s| s.id == session) {
                    self.leaving.follows(&node, index);
                }
            }
            Input::RouterStatus {
                node,
                session,
                status,
            } => self.router_reported(step, &node, session, status),
            Input::Report {
                node,
                session,
                sequence,
                updates,
            } => {
                self.heard(step, &node, session);
                self.report(step, node, session, sequence, updates);
            }
            Input::Disk {
                node,
                session,
                is_nearly_full,
            } => self.disk_reported(step, &node, session, is_nearly_full),
            Input::NeedComplete { node, session } => {
                self.heard(step, &node, session);
                self.send_complete(step, &node, session, None);
            }
            Input::Tick => {}
        }
    }

    fn become_leader(&mut self, step: &mut Step<'_>) {
        self.leading = true;
        self.dirty = Dirty::everything();
        self.loop_state = loops::LoopState::of_new_leader(step.now, step.view);
        self.deciding.clear();
        self.loop_state.stacks.start(step.now, step.view);
        self.due = Agenda::default();
        self.rebalance.wait(step.now, self.limits.rebalance_quiet);
        self.sessions.clear();
        self.networks.clear();
        self.reports = reports::Reports::default();
        self.liveness.start(step.now, step.view, &self.limits);
        self.hold_all_stops(step);
        self.expected = expected::Expected::of(step.view);
        self.routing = routing::Routing::start(step.view);
        self.addresses = addresses::Addresses::start(step.view);
    }

    /// Fails pending requests and drops the proposals in flight, which may or may not have been committed.
    fn lose_leadership(&mut self, step: &mut Step<'_>) {
        self.leading = false;
        self.networks.clear();
        self.loop_state = loops::LoopState::default();
        self.deciding.clear();
        self.routing = routing::Routing::default();
        self.addresses.probes.abandon(&mut step.out);
        self.addresses = addresses::Addresses::default();
        self.requests.abandon(&mut step.out);
        for (node, session) in std::mem::take(&mut self.sessions) {
            step.out.push(Output::CloseSession {
                node,
                session: session.id,
            });
        }
    }

    fn propose(&mut self, step: &mut Step<'_>, proposal: Proposal) -> ProposalToken {
        self.next_token += 1;
        let token = ProposalToken(self.next_token);
        step.out.push(Output::Propose { token, proposal });
        token
    }

    fn settle(
        &mut self,
        step: &mut Step<'_>,
        token: ProposalToken,
        outcome: Result<(), model::Refusal>,
    ) {
        if self.deciding.remove(&token) {
            if outcome.is_err() {
                // The decision was based on a stale view, so decide again.
                self.dirty.everything = true;
            }
        } else if self.reports.is_under_way(token) {
            self.reports.settle(outcome.is_ok(), &mut step.out);
        } else if !self.addresses.settle(token) {
            self.settle_request(step, token, outcome);
        }
    }

    fn schedule_wake_up(&mut self, step: &mut Step<'_>) {
        // While a decision is in flight, its outcome triggers the next step.
        let loops = [
            self.due.first(),
            self.loop_state.backlog.due(),
            self.rebalance.due(),
            self.loop_state.places_from,
            self.loop_state.moves_due,
            self.loop_state.stacks.due.first(),
            self.loop_state.backups.due,
        ];
        let loops = loops.into_iter().flatten().min();
        let loops = recovery::wait_until(step.view).or(loops);
        let loops = loops.filter(|_| !self.awaits_outcome());
        let due = [
            loops,
            self.liveness.due(),
            self.leaving.due(),
            self.reports.due(),
            self.addresses.due(),
        ];
        let due = due.into_iter().flatten().min();
        if let Some(at) = due {
            step.out.push(Output::WakeAt(at));
        }
    }
}
