//! Before an address is added, a node that may hold it asks its link whether another machine has it.

use super::handover::held;
use super::rank::{self, Load, Said};
use crate::requests::reply;
use crate::{Leader, Output, RequestToken, Step};
use model::address::{AddressSpec, FloatingAddress, HeldAddress, MAX_ADDRESSES, ProbedAddress};
use model::change::RequestId;
use model::control::{ControlError, WriteRequest};
use model::{NodeId, Timestamp};
use std::time::Duration;
use store::Store;

/// How long a request waits for the node, whose probe takes under a second.
const LIMIT: Duration = Duration::from_secs(5);
/// The characters of a MAC address.
const MAC_CHARS: usize = 17;

/// The requests to add an address that wait for a node's probe.
#[derive(Default)]
pub(crate) struct Probes(Vec<Probe>);

struct Probe {
    node: NodeId,
    spec: AddressSpec,
    token: RequestToken,
    request: WriteRequest,
    until: Timestamp,
    /// As in [`ProbedAddress`], once the node has reported.
    owner: Option<String>,
}

impl Probes {
    fn of(&self, request: RequestId) -> Option<&Probe> {
        self.0.iter().find(|it| it.request.id == request)
    }

    /// The probe that a retry of this request joins. They end together, or one could be refused while the other is committed.
    pub(crate) fn awaited_by(&self, request: RequestId) -> Option<(NodeId, AddressSpec)> {
        self.of(request)
            .map(|it| (it.node.clone(), it.spec.clone()))
    }

    pub(super) fn due(&self) -> Option<Timestamp> {
        self.0.iter().map(|it| it.until).min()
    }

    pub(super) fn told_to(&self, view: &Store, node: &NodeId) -> Vec<HeldAddress> {
        let mut told: Vec<HeldAddress> = Vec::new();
        for probe in self.0.iter().filter(|it| it.node == *node) {
            let ip = probe.spec.address.addr();
            let added = super::all(view).iter().map(|it| it.spec.address);
            let mut known = added.chain(told.iter().map(|it| it.address));
            if !known.any(|it| it.addr() == ip) {
                told.push(HeldAddress {
                    only_probes: true,
                    ..held(&probe.spec, 0)
                });
            }
        }
        told
    }

    pub(crate) fn reported(&mut self, node: &NodeId, all: &[ProbedAddress]) {
        for probe in self.0.iter_mut().filter(|it| it.node == *node) {
            let ip = probe.spec.address.addr();
            if let Some(probed) = all.iter().find(|it| it.address == ip) {
                probe.owner = Some(probed.owner.chars().take(MAC_CHARS).collect());
            }
        }
    }

    pub(crate) fn abandon(&mut self, out: &mut Vec<Output>) {
        out.extend(self.0.drain(..).map(|probe| Output::Reply {
            token: probe.token,
            result: Err(ControlError::no_leader()),
        }));
    }
}

impl Leader {
    /// The node that suits the address best, of those that can probe.
    pub(crate) fn prober(&self, view: &Store, spec: &AddressSpec) -> Option<NodeId> {
        // A clone may share the link with the original, and announces nothing.
        view.cluster().filter(|it| !it.routing.suspended)?;
        let address = FloatingAddress {
            spec: spec.clone(),
            ..FloatingAddress::default()
        };
        let said =
            |id: &NodeId| (self.sessions.contains_key(id) && self.hears(id)).then(Said::default);
        rank::best(view, &address, &Load::of(view), said).map(|(node, _)| node)
    }

    pub(crate) fn begin_probe(
        &mut self,
        step: &mut Step<'_>,
        node: NodeId,
        spec: AddressSpec,
        token: RequestToken,
        request: WriteRequest,
    ) {
        if self.addresses.probes.0.len() >= MAX_ADDRESSES {
            let text = "too many floating addresses are being added: try again in a moment";
            let error = ControlError::FailedPrecondition(text.into());
            return reply(step, token, Err(error));
        }
        let original = self.addresses.probes.of(request.id);
        let until = original.map_or(step.now + LIMIT, |it| it.until);
        self.addresses.concerned.insert(node.clone());
        self.addresses.probes.0.push(Probe {
            node,
            spec,
            token,
            request,
            until,
            owner: None,
        });
        self.send_addresses(step);
    }

    /// Decides or refuses the requests whose wait is over.
    pub(crate) fn end_probes(&mut self, step: &mut Step<'_>) {
        let is_over = |it: &mut Probe| it.owner.is_some() || it.until <= step.now;
        for probe in Vec::from_iter(self.addresses.probes.0.extract_if(.., is_over)) {
            let (ip, node) = (probe.spec.address.addr(), step.view.node(&probe.node));
            let name = node.map_or(probe.node.as_str(), |it| it.hostname());
            let refusal = match probe.owner.as_deref() {
                Some("") => None,
                Some(owner) => Some(format!(
                    "{ip} is in use by the machine with the MAC address {owner}, as node {name} has found: choose a free address"
                )),
                None => Some(format!(
                    "node {name} has not checked in time whether {ip} is free: try again"
                )),
            };
            match refusal.map(ControlError::FailedPrecondition) {
                Some(error) => reply(step, probe.token, Err(error)),
                None => self.decide_request(step, probe.token, probe.request, 1),
            }
            self.addresses.concerned.insert(probe.node);
        }
        self.send_addresses(step);
    }
}
