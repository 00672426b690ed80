//! A planned move: the former holder keeps the address until its requests have finished.
//!
//! The log has the new holder from the start, and only what the nodes are told lags behind. So a new leader simply
//! completes the move. An address with a job is on both nodes until that has assigned it, because the provider decides
//! which of them gets the traffic. [`super::assignment`] does that for providers.

use super::{Addresses, Seen, all};
use crate::{Leader, Step};
use model::address::{AddressSpec, FINISH_LIMIT, FloatingAddress, HeldAddress, PAUSE_LIMIT};
use model::{NodeId, TaskState, Timestamp};
use std::time::Duration;
use store::Store;

/// The time that the former holder gets on top of [`FINISH_LIMIT`] and [`PAUSE_LIMIT`], to start routers and to report.
const SLACK: Duration = Duration::from_millis(2500);
/// How long the former holder keeps an address whose job does not complete. It must not exceed the time after which a
/// holder takes an address back from another host that had it and has fallen silent.
const JOB_LIMIT: Duration = Duration::from_secs(30);
/// The generation that all holders of an address with a provider are told. With different generations on a shared
/// link, the older holder would drop the address before the provider has moved it.
const NO_RIVALS: u64 = 1;

pub(super) struct Handover {
    from: NodeId,
    /// The generation that the former holder has.
    generation: u64,
    until: Timestamp,
}

pub(super) fn held(spec: &AddressSpec, generation: u64) -> HeldAddress {
    HeldAddress {
        address: spec.address,
        interface: spec.interface.clone(),
        generation,
        ..HeldAddress::default()
    }
}

impl Addresses {
    pub(super) fn handover(&self, address: &FloatingAddress) -> Option<&Handover> {
        let memory = self.memory.get(&address.spec.address.addr())?;
        memory.handover.as_ref()
    }

    pub(super) fn has_handovers(&self) -> bool {
        self.memory.values().any(|it| it.handover.is_some())
    }

    /// Whether a handover on the link is in progress, so that the new holder has not been given the address yet.
    pub(super) fn is_handed_over(&self, address: &FloatingAddress) -> bool {
        address.spec.is_on_link() && self.handover(address).is_some()
    }

    /// What a node is to know of addresses.
    pub(crate) fn told_to(&self, view: &Store, node: &NodeId) -> Vec<HeldAddress> {
        if view.cluster().is_none_or(|it| it.routing.suspended) {
            return Vec::new();
        }
        let told = all(view).iter().filter_map(|address| {
            let (is_awaited, is_holder) = (
                self.is_handed_over(address),
                address.holder.as_ref() == Some(node),
            );
            if has_no_handovers(address) && (is_holder || address.former_holders.contains(node)) {
                return Some(held(&address.spec, NO_RIVALS));
            }
            if is_holder {
                return (!is_awaited).then(|| held(&address.spec, address.generation));
            }
            let memory = self.memory.get(&address.spec.address.addr())?;
            if memory.witnesses.includes(address, node) {
                return Some(HeldAddress {
                    only_checks: true,
                    ..held(&address.spec, address.generation)
                });
            }
            let handover = self.handover(address).filter(|it| it.from == *node)?;
            Some(HeldAddress {
                finishes: is_awaited,
                ..held(&address.spec, handover.generation)
            })
        });
        told.chain(self.probes.told_to(view, node)).collect()
    }
}

impl Leader {
    /// Begins a handover for each move in the state that is new and needs one. It must run before any node is told of
    /// the move.
    pub(crate) fn begin_handovers(&mut self, step: &Step<'_>) {
        for address in all(step.view) {
            let (ip, generation) = (address.spec.address.addr(), address.generation);
            let memory = self.addresses.memory.entry(ip).or_default();
            if memory
                .seen
                .as_ref()
                .is_some_and(|it| it.generation == generation)
            {
                continue;
            }
            let seen = memory.seen.replace(Seen {
                generation,
                holder: address.holder.clone(),
            });
            let was_faulty = std::mem::take(&mut memory.is_faulty);
            // If a handover is in progress, it continues: the running requests are still on the same former holder.
            let (
                None,
                Some(Seen {
                    generation,
                    holder: Some(from),
                }),
            ) = (&memory.handover, seen)
            else {
                continue;
            };
            let limit = match address.spec.is_on_link() {
                true => FINISH_LIMIT + PAUSE_LIMIT + SLACK,
                false => JOB_LIMIT,
            };
            let handover = Handover {
                from,
                generation,
                until: step.now + limit,
            };
            if !was_faulty && !has_no_handovers(address) && self.goes_on(step, address, &handover) {
                self.addresses.concerned.insert(handover.from.clone());
                self.addresses.memory.entry(ip).or_default().handover = Some(handover);
            }
        }
    }

    /// Completes the moves that need not wait any longer.
    pub(super) fn end_handovers(&mut self, step: &mut Step<'_>) {
        for ip in Vec::from_iter(self.addresses.memory.keys().copied()) {
            let address = step.view.cluster().and_then(|it| it.routing.address(ip));
            let handover = address.and_then(|it| Some((it, self.addresses.handover(it)?)));
            if !handover.is_some_and(|(address, it)| self.goes_on(step, address, it))
                && let Some(memory) = self.addresses.memory.get_mut(&ip)
                && let Some(Handover { from, .. }) = memory.handover.take()
            {
                let to = address.and_then(|it| it.holder.clone());
                self.addresses
                    .concerned
                    .extend(to.into_iter().chain([from]));
            }
        }
        self.send_addresses(step);
    }

    /// Whether the former holder still serves, and has requests to finish.
    fn goes_on(&self, step: &Step<'_>, address: &FloatingAddress, handover: &Handover) -> bool {
        let (from, ip) = (&handover.from, address.spec.address.addr());
        let session = self.sessions.get(from);
        let status = session.and_then(|it| it.router_status.as_ref());
        let is_done = status
            .is_none_or(|it| it.failing || it.refused.contains(&ip) || it.finished.contains(&ip));
        // A host that shuts down has let its requests finish before it said so.
        let is_gone = !self.hears(from) || self.liveness.is_leaving(from);
        let is_awaited = match address.spec.is_on_link() {
            true => step.view.has_routes(),
            false => job_is_pending(step.view, address),
        };
        let has_moved = address.holder.as_ref().is_some_and(|it| it != from);
        has_moved && is_awaited && !is_done && !is_gone && step.now < handover.until
    }
}

fn has_no_handovers(address: &FloatingAddress) -> bool {
    !address.spec.provider.is_empty()
}

pub(super) fn job_is_pending(view: &Store, address: &FloatingAddress) -> bool {
    let job = view.service_by_name(&address.spec.on_move);
    job.is_some_and(|job| {
        let run = job.job.map(|it| it.iteration);
        let mut tasks = view.tasks_of_service(&job.id);
        !tasks.any(|it| it.job_iteration == run && it.status.state == TaskState::Complete)
    })
}
