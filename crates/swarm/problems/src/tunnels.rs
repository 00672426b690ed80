//! Traffic between hosts that lacks encryption, or does not arrive.

use crate::{Kind, SWARM};
use model::encryption::{Choice, WAITING_LABEL};
use model::problem::Problem;
use model::{Cluster, NodeId, NodeState};
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// The other nodes that a problem names.
const MAX_NAMED: usize = 3;

pub(crate) fn unencrypted(view: &Store, cluster: &Cluster) -> Option<Problem> {
    let (kind, encrypt) = (Kind::OverlaysUnencrypted, cluster.spec.encrypt);
    let is_changing = cluster.encryption.next(encrypt).is_some();
    let waiting = || (view.nodes()).filter(|it| it.spec.labels.contains_key(WAITING_LABEL));
    let unable =
        || (view.nodes()).filter(|it| it.description.iter().any(|it| it.tunnel_key.is_none()));
    if !encrypt && waiting().next().is_some() && unable().next().is_some() {
        let text = format!(
            "{} cannot encrypt, so these new nodes with public addresses are paused: {}",
            crate::labels::names(unable().map(AsRef::as_ref)),
            crate::labels::names(waiting().map(AsRef::as_ref))
        );
        let remedy = "give its kernel IPv6, and WireGuard or /dev/net/tun; or keep plain traffic with 'starling swarm update --encrypt=false'";
        return Some(kind.warning(SWARM, text, remedy));
    }
    if is_changing && cluster.spec.encryption_choice() == Some(Choice::Automatic) {
        let mut text =
            "a node has a public address, and the change to encrypted traffic is not complete"
                .to_owned();
        match crate::labels::names(waiting().map(AsRef::as_ref)).as_str() {
            "" => {}
            names => text += &format!(", so these new nodes are paused: {names}"),
        }
        let remedy = "it waits for the tunnels of all nodes, and for a day for one that is down: see the other problems, or keep plain traffic with 'starling swarm update --encrypt=false'";
        return Some(kind.warning(SWARM, text, remedy));
    }
    if is_changing {
        let text = format!("the change to --encrypt={encrypt} is not complete");
        let remedy = "it waits for all nodes that are not down, and for their tunnels: see the other problems";
        return Some(kind.warning(SWARM, text, remedy));
    }
    let is_used = |it: &model::Network| view.taken_on(&it.id).next().is_some();
    let is_exposed = !encrypt
        && view.nodes().len() > 1
        && view.nodes().any(|it| it.is_public())
        && view
            .networks()
            .any(|it| !it.spec.is_encrypted() && is_used(it));
    is_exposed.then(|| {
        kind.warning(
            SWARM,
            "tasks' traffic travels between public addresses without encryption",
            "run 'starling swarm update --encrypt'",
        )
    })
}

/// Both ends notice a broken path. It is listed under the one that has more of them, or else under a worker.
pub(crate) fn unreached(
    view: &Store,
    cluster: &Cluster,
    facts: &crate::Facts,
    of_spare: bool,
) -> Vec<Problem> {
    let ready = |id| {
        view.node(id)
            .filter(|it| it.status.state == NodeState::Ready)
    };
    let mut broken = BTreeMap::<&NodeId, BTreeSet<&NodeId>>::new();
    for (from, others) in facts.silent.iter().filter(|it| ready(it.0).is_some()) {
        for to in others[usize::from(of_spare)]
            .iter()
            .filter(|it| ready(it).is_some())
        {
            broken.entry(from).or_default().insert(to);
            broken.entry(to).or_default().insert(from);
        }
    }
    let blame = |id| {
        (
            broken[id].len(),
            ready(id).is_some_and(|it| it.manager.is_none()),
            id,
        )
    };
    let is_encrypted = view
        .networks()
        .any(|it| it.spec.ingress && it.spec.at_stage(cluster.encryption).is_encrypted());
    let ports = open_ports(cluster.spec.networks.data_port(), is_encrypted != of_spare);
    let problems = broken.iter().filter_map(|(id, others)| {
        let others = others.iter().filter(|it| blame(**it) < blame(*id));
        let mut names = Vec::from_iter(others.filter_map(|it| Some(ready(it)?.hostname())));
        names.sort_unstable();
        let more = if names.len() > MAX_NAMED {
            " and others"
        } else {
            ""
        };
        names.truncate(MAX_NAMED);
        let name = ready(id)?.hostname();
        let between = format!("between {name} and {}{more}", names.join(", "));
        let problem = match of_spare {
            true => Kind::EncryptionBlocked.warning(
                id.as_str(),
                format!("the new tunnels {between} carry nothing"),
                &ports,
            ),
            false => Kind::HostUnreached.error(
                id.as_str(),
                format!("tasks get no answer {between}"),
                &ports,
            ),
        };
        (!names.is_empty()).then(|| Problem {
            node: id.to_string(),
            hosts: vec![name.into()],
            ..problem
        })
    });
    problems.collect()
}

/// The remedy for tunnels that get no answer, in a swarm with this data port.
fn open_ports(data_port: u16, encrypted: bool) -> String {
    let [outer, inner] = [1, 2].map(|it| data_port.saturating_add(it));
    match encrypted {
        true => format!(
            "open UDP port {outer} between the hosts, and UDP port {inner} on their device starling-sec"
        ),
        false => format!(
            "open UDP port {data_port} between the hosts; a node behind NAT needs 'starling swarm update --encrypt'"
        ),
    }
}
