//! The orders that follow from the moves in the state, and the changes that follow from the nodes' reports.

use super::disposal;
use model::volume::moves::{Fault, Image, Move, MoveChange, News, Order, Pass, Report, Source};
use model::{Change, Claim, ClaimState, Meta, NodeId, Operation};
use scheduler::Mounter;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use store::Store;

/// The characters of a node's reason that are kept in the state. It may quote a path of any length.
const MAX_REASON: usize = 1_000;

/// The orders of all nodes that have any. `ports` has the port on which each node serves volumes.
pub(crate) fn orders(view: &Store, ports: &BTreeMap<NodeId, u16>) -> BTreeMap<NodeId, Vec<Order>> {
    let mut all: BTreeMap<NodeId, Vec<Order>> = BTreeMap::new();
    let mut add = |node: &NodeId, order| all.entry(node.clone()).or_default().push(order);
    let is_copying =
        |claim: &&Arc<Claim>| claim.moving().and_then(|it| it.phase.pass()) == Some(Pass::First);
    let copying = view.claims().filter(is_copying);
    let copying = BTreeSet::from_iter(copying.map(|claim| claim.volume.clone()));
    let mounters = match copying.is_empty() {
        true => Vec::new(),
        false => scheduler::mounters(view, &copying),
    };
    let epoch = view.recovery().map(|it| it.epoch);
    for claim in view.claims() {
        for copy in &claim.discarded {
            if let Some(order) = disposal::order(view, claim, copy) {
                add(&copy.node, order);
            }
        }
        let adopted = adopted_mark(view, claim);
        if adopted.is_none()
            && claim.moved.is_none()
            && claim
                .standbys
                .as_ref()
                .is_none_or(|it| it.failover.is_none())
        {
            continue;
        }
        let volume = || claim.volume.clone();
        for copy in &claim.retired {
            let retire = Order::Retire {
                id: copy.id.clone(),
                volume: volume(),
                mark: copy.mark.clone(),
                name: copy.name(&claim.volume),
                fate: crate::volumes::expiry::fate(view, claim, copy),
            };
            add(&copy.node, retire);
        }
        // `Order::Own` lets containers use a volume again after a last pass. It is withheld while the tasks are
        // stopped for a move, and for a claim from a backup: neither a deposed leader nor a backup can tell whether the
        // receiver's copy has become the volume.
        let is_leaving = matches!(claim.paused_for(), Some(Operation::Move(_)));
        if !is_leaving && !epoch.is_some_and(|it| claim.is_unproven(it)) {
            let (volume, mark) = (volume(), claim.mark.to_string());
            let follows = disposal::chain_to_record(view, claim);
            add(
                &claim.node,
                Order::Own {
                    volume,
                    mark,
                    follows,
                    adopted,
                },
            );
        }
        let Some((moving, pass)) = claim.moving().and_then(|it| Some((it, it.phase.pass()?)))
        else {
            continue;
        };
        let send = Order::Send {
            id: moving.id.clone(),
            // The order leaves out the fields that change with progress, so that it stays the same during the pass.
            claim: Arc::new(Claim {
                meta: Meta::default(),
                moved: None,
                retired: Vec::new(),
                discarded: Vec::new(),
                backups: None,
                standbys: None,
                ..Claim::clone(claim)
            }),
            receiver: moving.receiver.clone(),
            pass,
        };
        add(&claim.node, send);
        // A receiver that is a standby gets the passes as rounds, through its orders about standbys.
        if claim.standby_on(&moving.receiver).is_some() {
            continue;
        }
        let address = view
            .node(&claim.node)
            .and_then(|node| node.status.addr.parse().ok());
        let addr = address.zip(ports.get(&claim.node));
        let receive = Order::Receive {
            id: moving.id.clone(),
            volume: volume(),
            source: Source {
                node: claim.node.clone(),
                hostname: moving.from.clone(),
                addr: addr.map(|(address, port)| SocketAddr::new(address, *port)),
            },
            pass,
            images: match pass {
                Pass::First => images(
                    mounters
                        .iter()
                        .filter(|it| it.volumes.contains(&claim.volume)),
                ),
                Pass::Last => Vec::new(),
            },
        };
        add(&moving.receiver, receive);
    }
    all
}

/// The earlier mark of an adopted claim's volume. Until that has the claim's, any volume of its name could take its place, and
/// the task that would mark it may be long in coming.
fn adopted_mark(view: &Store, claim: &Claim) -> Option<String> {
    if claim.state != ClaimState::Adopted || view.is_in_doubt(&claim.volume) {
        return None;
    }
    let copies = &view.node(&claim.node)?.copies.list;
    let own = copies.iter().find(|it| it.name == claim.volume)?;
    claim.follows.contains(&own.mark).then(|| own.mark.clone())
}

pub(crate) fn images<'a>(mounters: impl Iterator<Item = &'a Mounter<'a>>) -> Vec<Image> {
    let mut images = Vec::new();
    for mounter in mounters {
        let spec = mounter.spec;
        let image = Image {
            reference: spec.task.container.image.clone(),
            id: spec.task.pinned_id().map(str::to_owned),
            registry_auth: spec.registry_auth.clone(),
        };
        if !images.contains(&image) {
            images.push(image);
        }
    }
    images
}

/// A node's text, as it is kept in the state.
pub(crate) fn reason(text: &str) -> String {
    let printable = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    printable.take(MAX_REASON).collect()
}

/// The change for a report of `node`, or `None` if it is stale or not that node's to make.
pub(crate) fn report(view: &Store, node: &NodeId, report: Report) -> Option<Change> {
    let Report { id, volume, news } = report;
    let claim = view.claim(&volume)?;
    let moving = claim.moving().filter(|it| it.id == id);
    let copied = matches!(news, News::Copied { .. });
    let change = match news {
        News::Progress { pass, progress } | News::Copied { pass, progress } => {
            moving
                .filter(|it| it.receiver == *node && it.phase.pass() == Some(pass) && !it.copied)?;
            MoveChange::Progress {
                id,
                volume,
                pass,
                progress,
                copied,
            }
        }
        News::Failed(why) => {
            let moving = moving.filter(|it| [&it.receiver, &claim.node].contains(&node))?;
            let (fault, host) = match moving.receiver == *node {
                true => (Fault::Receiver, &moving.to),
                false => (Fault::Source, &moving.from),
            };
            MoveChange::Fail {
                id,
                fault,
                error: Move::error_on(host, &reason(&why)),
            }
        }
        News::Gone => {
            claim
                .retired
                .iter()
                .find(|copy| copy.id == id && copy.node == *node)?;
            MoveChange::Forget { id, volume }
        }
    };
    Some(Change::Move(change))
}
