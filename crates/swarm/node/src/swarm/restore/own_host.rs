//! The host that restores a swarm may have been one of its nodes. Its new node then takes that one's place. Pure.

use model::snapshot::Snapshot;
use model::volume::copies::{Copies, VolumeCopy};
use model::{Change, Node, NodeDescription, NodeId, Proposal, Timestamp};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use store::Store;

/// What a restore knows of its own host.
#[derive(Default)]
pub struct OwnHost {
    /// As its agent will report it.
    pub description: Option<NodeDescription>,
    /// Its copies of claimed volumes.
    pub copies: Vec<VolumeCopy>,
    /// The names of all its volumes.
    pub volumes: Vec<String>,
}

/// The node that this host was: one with its name, and with its address or one of its volumes. Managers are all lost, so
/// the name alone is enough for one of them, unless another node has it too, or it had data: a new host may have
/// got its name, and its disk may still return.
fn former_node(view: &Store, me: &NodeId, host: &OwnHost, addr: IpAddr) -> Option<Arc<Node>> {
    let name = &host.description.as_ref()?.hostname;
    let named = view
        .nodes()
        .filter(|it| it.id != *me && it.hostname() == name);
    let named = Vec::from_iter(named);
    let claims = host.copies.iter().filter_map(|copy| {
        let claim = view.claim(&copy.name)?;
        (claim.mark.as_str() == copy.mark).then_some(&claim.node)
    });
    let holders = BTreeSet::from_iter(claims);
    let is_this = |it: &&Arc<Node>| it.status.addr == addr.to_string() || holders.contains(&it.id);
    let was_manager =
        |it: &&Arc<Node>| view.recovery().is_some_and(|r| !r.unheard.contains(&it.id));
    let only = named.first().copied().filter(|_| named.len() == 1);
    let found = named.iter().copied().find(is_this);
    let is_empty = |it: &&Arc<Node>| {
        let is_standby = |copy: &VolumeCopy| {
            let member = view
                .claim(&copy.volume)
                .and_then(|claim| claim.standby_on(&it.id));
            member.is_some_and(|member| copy.is_standby(&member.id))
        };
        it.copies.list.iter().all(is_standby) && view.claims().all(|claim| claim.node != it.id)
    };
    // Forgetting an unsettled copy would end the doubt about its volume.
    let is_here = |copy: &VolumeCopy| {
        (host.copies.iter()).any(|own| own.name == copy.name && own.mark == copy.mark)
    };
    let loses_none =
        |it: &&Arc<Node>| (it.copies.list.iter()).all(|copy| copy.is_settled || is_here(copy));
    let found = found.or(only.filter(was_manager).filter(is_empty));
    found.filter(loses_none).cloned()
}

/// Adds what this host has to the first state of a restored swarm, whose manager is `me`. Returns a note if it replaces
/// a node.
pub(super) fn add(
    mut state: Snapshot,
    me: &NodeId,
    host: OwnHost,
    (addr, now): (IpAddr, Timestamp),
) -> (Snapshot, Option<String>) {
    let former = former_node(&Store::restore(state.clone()), me, &host, addr);
    for node in state.nodes.iter_mut().filter(|node| node.id == *me) {
        let node = Arc::make_mut(node);
        node.description.clone_from(&host.description);
        if let Some(former) = &former {
            // What the swarm had decided about its copies still holds.
            node.copies.list = Arc::clone(&former.copies.list);
        }
    }
    let recovery =
        (state.cluster.as_mut()).and_then(|it| Arc::make_mut(it).backups.recovery.as_mut());
    if let Some((former, recovery)) = former.as_ref().zip(recovery) {
        recovery.awaited.remove(&former.id);
        recovery.unheard.remove(&former.id);
    }
    let mut store = Store::restore(state);
    let apply = |store: &mut Store, changes: Vec<Change>| {
        let proposal = Proposal {
            request: None,
            at: now,
            changes,
        };
        store.apply(store.index(), &[proposal]).outcomes == [Ok(())]
    };
    let copies = Copies {
        is_reported: true,
        list: host.copies.into(),
        named: None,
    };
    let report = leader::volumes::copies::report(&store, me, &copies);
    apply(&mut store, Vec::from_iter(report));
    let mut note = None;
    if let Some((old, new)) = former.zip(store.node(me).cloned()) {
        let changes = leader::recovery::take_place(&store, &old, &new, &host.volumes, now);
        note = apply(&mut store, changes).then(|| {
            format!(
                "This host takes the place of the node {}, with its labels and the volumes that are still here. Its node ID is new.",
                old.hostname()
            )
        });
    }
    // The leader makes these decisions at the end of its wait, if it has one.
    let mut goes_on = store.recovery().is_some_and(|it| it.awaited.is_empty());
    while goes_on {
        goes_on = false;
        for changes in leader::volumes::copies::decide(&store, true) {
            goes_on |= apply(&mut store, changes);
        }
    }
    (store.snapshot(), note)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::backup::Recovery;
    use model::cluster::{JoinSecret, RootCa};
    use model::{Cluster, ClusterSpec, Meta, Role};

    #[test]
    fn a_name_alone_replaces_only_a_manager_that_had_no_data() {
        let mut cluster = Cluster {
            id: "swarm".into(),
            meta: Meta::default(),
            spec: ClusterSpec::default(),
            ca: RootCa {
                cert_pem: String::new(),
                key_pem: String::new(),
            },
            trust: Default::default(),
            users: Default::default(),
            backups: Default::default(),
            volume_backups: Default::default(),
            receivers: Vec::new(),
            reboots: Default::default(),
            encryption: Default::default(),
            routing: Default::default(),
            worker_token: JoinSecret("worker".into()),
            manager_token: JoinSecret("manager".into()),
            tokens: Vec::new(),
        };
        cluster.backups.recovery = Some(Recovery::default());
        let host = OwnHost {
            description: Some(NodeDescription {
                hostname: "m1".into(),
                ..NodeDescription::default()
            }),
            ..OwnHost::default()
        };
        let copy = VolumeCopy {
            is_settled: true,
            ..VolumeCopy::default()
        };
        for (list, is_replaced) in [(Vec::new(), true), (vec![copy], false)] {
            let old = Node {
                id: "old".into(),
                meta: Meta::default(),
                spec: Default::default(),
                role: Role::Worker,
                description: host.description.clone(),
                status: Default::default(),
                certificate: None,
                manager: None,
                copies: Copies {
                    is_reported: false,
                    named: None,
                    list: list.into(),
                },
            };
            let view = Store::restore(Snapshot {
                cluster: Some(Arc::new(cluster.clone())),
                nodes: vec![Arc::new(old)],
                ..Snapshot::default()
            });
            let former = former_node(&view, &"new".into(), &host, IpAddr::from([127, 0, 0, 1]));
            assert_eq!(former.is_some(), is_replaced);
        }
    }
}
