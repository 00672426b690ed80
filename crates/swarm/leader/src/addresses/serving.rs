//! Finds the holders at which clients get no service, although their host is alive.
//!
//! A holder checks its own router. The leader also sends requests to the address, which tests the network path and a
//! host without a daemon. Failed requests count only if an earlier one has succeeded, because a firewall may block them
//! all. A router that answers may still pick tasks that are gone, so a holder without a daemon counts as serving only
//! until it misses a change of routes or tasks.

use super::{Addresses, all};
use crate::facts::is_well;
use crate::leaving::{is_ingress, networks};
use crate::liveness::{self, Liveness};
use crate::{Leader, Output, RouterAnswer, RouterCheck, Step};
use model::address::FloatingAddress;
use model::node::Away;
use model::route::HTTP_PORT;
use model::{Node, NodeId, NodeState, Task, Timestamp};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use store::{Changed, Event, Store};

/// The interval of checks. The next is sent only when the last has ended.
const PERIOD: Duration = Duration::from_millis(500);
/// How long a fault must last, unless nodes may be silent for longer. A daemon or a router restarts well within it.
const PATIENCE: Duration = Duration::from_secs(3);
/// How long, beyond [`PATIENCE`], a holder that has never answered a check may lack its daemon. It may well be
/// serving, with only the leader's checks blocked.
const BENEFIT_OF_DOUBT: Duration = Duration::from_secs(7);
/// Checks that must fail in a row. Time alone proves nothing: an overloaded leader sends them late.
const FAILURES: u32 = 3;

/// Why a holder does not serve.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The leader gets no answer, but the holder's daemon finds nothing wrong. So the leader's own link may be the cause.
    Unreached,
    Dead,
    Stale,
    /// The witnesses get no answer. This fault and the next are found by [`super::witnesses`].
    Unseen,
    NoTask,
}

impl Fault {
    pub(super) fn flaw(self) -> &'static str {
        match self {
            Fault::Unreached => "gives the leader no answer at the address",
            Fault::Dead => "has no daemon, and no router that answers the leader",
            Fault::Stale => "has no daemon, and its routes or tasks are outdated",
            Fault::Unseen => "gives other nodes no answer at the address",
            Fault::NoTask => "does not reach tasks that another node reaches",
        }
    }

    /// Whether the fault is remembered after the address has left the node, because it can be tested only on a holder.
    pub(super) fn is_lasting(self) -> bool {
        matches!(self, Fault::Unreached | Fault::Unseen | Fault::NoTask)
    }
}

/// What is known of one generation of an address.
#[derive(Default)]
pub(super) struct Serving {
    generation: u64,
    /// When the check that has not ended was sent.
    sent_at: Option<Timestamp>,
    has_answered: bool,
    /// The checks in a row that have failed, and when the first was sent.
    failures: u32,
    failing_since: Timestamp,
    is_refused: bool,
    /// Since when the holder's daemon has not been heard.
    unheard_since: Option<Timestamp>,
    /// Whether routes or their tasks have changed while the holder's daemon was not heard.
    is_behind: bool,
}

/// The holder of the address, unless it is down.
pub(super) fn checked_holder<'a>(
    view: &'a Store,
    address: &FloatingAddress,
) -> Option<&'a Arc<Node>> {
    let node = view.node(address.holder.as_ref()?)?;
    (node.status.state != NodeState::Down).then_some(node)
}

fn is_on_ingress(view: &Store, task: &Task) -> bool {
    networks(task).any(|id| is_ingress(view, id))
}

impl Addresses {
    /// Starts a leadership. A holder whose daemon left under an earlier leader has missed what has changed since.
    pub(crate) fn start(view: &Store) -> Addresses {
        let mut addresses = Addresses::default();
        for address in all(view) {
            let holder = checked_holder(view, address);
            if let Some(node) = holder.filter(|it| it.status.away == Away::Daemon) {
                let left = node.meta.changed;
                let (mut tasks, mut services) = (view.tasks(), view.services());
                addresses.serving(address).is_behind = tasks
                    .any(|it| it.meta.changed > left && is_on_ingress(view, it))
                    || services.any(|it| it.spec_version > left && it.spec.joins_ingress());
            }
        }
        addresses
    }

    fn serving(&mut self, address: &FloatingAddress) -> &mut Serving {
        let memory = self.memory.entry(address.spec.address.addr()).or_default();
        if memory.serving.generation != address.generation {
            memory.serving = Serving {
                generation: address.generation,
                // An address on the link is checked at the same IP address after a move. If that has answered before,
                // a new holder that gives no answer is at fault.
                has_answered: memory.serving.has_answered && address.spec.is_on_link(),
                ..Serving::default()
            };
        }
        &mut memory.serving
    }

    /// Takes the outcome of a check.
    pub(crate) fn checked(&mut self, now: Timestamp, check: RouterCheck, answer: RouterAnswer) {
        let serving = self
            .memory
            .get_mut(&check.address)
            .map(|it| &mut it.serving);
        let Some(serving) = serving.filter(|it| it.generation == check.generation) else {
            return;
        };
        let sent_at = serving.sent_at.take().unwrap_or(now);
        match answer {
            RouterAnswer::Unknown => {}
            RouterAnswer::Given => (serving.has_answered, serving.failures) = (true, 0),
            RouterAnswer::Refused | RouterAnswer::Missing => {
                if serving.failures == 0 {
                    serving.failing_since = sent_at;
                }
                serving.failures = serving.failures.saturating_add(1);
                serving.is_refused = answer == RouterAnswer::Refused;
                self.is_settled = false;
            }
        }
    }
}

impl Leader {
    /// Whether the node's daemon is in touch with this leader.
    pub(super) fn hears(&self, node: &NodeId) -> bool {
        self.sessions.contains_key(node) && !self.liveness.quiet().contains(node)
    }

    /// Whether the node's daemon is gone or hangs, rather than on its way to a new leader.
    fn is_absent(&self, node: &Node) -> bool {
        let has_left = node.status.away == Away::Daemon && !self.sessions.contains_key(&node.id);
        has_left || self.liveness.quiet().contains(&node.id)
    }

    pub(crate) fn holders_without_session(&self, view: &Store) -> Vec<NodeId> {
        let holders = all(view).iter().filter_map(|it| checked_holder(view, it));
        let holders = holders.map(|node| node.id.clone());
        let holders = holders.filter(|id| !self.sessions.contains_key(id));
        holders.collect()
    }

    /// Notes the tasks that begin or cease to get requests from outside.
    pub(crate) fn note_ingress_changes(&mut self, view: &Store, events: &[Event]) {
        let serves = |task: &Option<Arc<Task>>| {
            let task = task.as_ref();
            task.is_some_and(|it| is_well(it) && it.is_wanted() && is_on_ingress(view, it))
        };
        let matters = |event: &Event| matches!(event, Event::Task(Changed { old, new, .. }) if serves(old) != serves(new));
        if self.leading && !all(view).is_empty() && events.iter().any(matters) {
            self.note_missed_change(view);
        }
    }

    /// Notes a change of routes or of their tasks, which the holders that are not heard do not get.
    pub(crate) fn note_missed_change(&mut self, view: &Store) {
        for address in all(view) {
            if checked_holder(view, address).is_some_and(|it| !self.hears(&it.id)) {
                self.addresses.serving(address).is_behind = true;
                self.addresses.reconsider();
            }
        }
    }

    /// Notes which holders are heard, and sends the checks that are due.
    pub(super) fn check_holders(&mut self, step: &mut Step<'_>) {
        let (view, now) = (step.view, step.now);
        let is_due = self.addresses.checks_at.is_none_or(|at| at <= now);
        let (mut absent, mut has_holders) = (BTreeSet::new(), false);
        for address in all(view) {
            let Some(node) = checked_holder(view, address) else {
                continue;
            };
            has_holders = true;
            let is_heard = self.hears(&node.id);
            absent.extend((!is_heard).then(|| node.id.clone()));
            let router = self.addr_of_check(view, address, node);
            let serving = self.addresses.serving(address);
            serving.is_behind &= !is_heard;
            serving.unheard_since = (!is_heard).then(|| serving.unheard_since.unwrap_or(now));
            match router {
                None => serving.failures = 0,
                Some(router) if is_due && serving.sent_at.is_none() => {
                    serving.sent_at = Some(now);
                    step.out.push(Output::CheckRouter(RouterCheck {
                        address: address.spec.address.addr(),
                        generation: address.generation,
                        router,
                    }));
                }
                Some(_) => {}
            }
        }
        self.leaving.absent_holders = absent;
        if is_due {
            let is_needed = has_holders || self.addresses.has_handovers();
            self.addresses.checks_at = is_needed.then(|| now + PERIOD);
        }
    }

    /// Where the holder's router is checked, if it is. A request to this host itself would not cross its link.
    fn addr_of_check(
        &self,
        view: &Store,
        address: &FloatingAddress,
        holder: &Node,
    ) -> Option<SocketAddr> {
        let is_own = self.own.as_ref() == Some(&holder.id);
        let is_moving = self.addresses.is_handed_over(address);
        if is_own || is_moving || !crate::routing::runs_router(view, holder) {
            return None;
        }
        let ip = match address.spec.is_on_link() {
            true => address.spec.address.addr(),
            // In a cloud, nodes may not reach the address, and it follows a move only when the job has run.
            false => Liveness::kernel_of(holder)?.ip(),
        };
        Some(SocketAddr::new(ip, HTTP_PORT))
    }

    /// Why the holder does not serve the address, apart from what it reports itself.
    pub(super) fn fault(
        &self,
        view: &Store,
        address: &FloatingAddress,
        now: Timestamp,
    ) -> Option<Fault> {
        let witnesses = &self
            .addresses
            .memory
            .get(&address.spec.address.addr())?
            .witnesses;
        let own = self.fault_for_leader(view, address, now);
        own.filter(|it| *it != Fault::Unreached || !witnesses.is_reached)
            .or(witnesses.fault(address))
    }

    fn fault_for_leader(
        &self,
        view: &Store,
        address: &FloatingAddress,
        now: Timestamp,
    ) -> Option<Fault> {
        let holder = checked_holder(view, address)?;
        let memory = self.addresses.memory.get(&address.spec.address.addr())?;
        let serving = Some(&memory.serving).filter(|it| it.generation == address.generation)?;
        let patience = PATIENCE.max(liveness::silence(view, &self.limits));
        let unheard_since = serving.unheard_since.filter(|_| self.is_absent(holder));
        let is_absent_for = |time| unheard_since.is_some_and(|since| since + time <= now);
        let fails = serving.failures >= FAILURES;
        if fails && serving.has_answered && serving.failing_since + patience <= now {
            return Some(unheard_since.map_or(Fault::Unreached, |_| Fault::Dead));
        }
        if !is_absent_for(patience) {
            return None;
        }
        // The leader may have no route to the address, in which case no check fails. So a long absence counts too.
        let is_dead = (fails && serving.is_refused) || is_absent_for(patience + BENEFIT_OF_DOUBT);
        if !serving.has_answered && is_dead && crate::routing::runs_router(view, holder) {
            return Some(Fault::Dead);
        }
        (serving.is_behind || self.leaving.waits_for(&holder.id)).then_some(Fault::Stale)
    }
}
