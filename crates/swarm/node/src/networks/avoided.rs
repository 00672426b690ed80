//! Takes the tasks on hosts that this one cannot reach out of its own balancing. Pure.
//!
//! A service without any other task keeps them, so that a wrong verdict takes nothing down.

use model::NodeId;
use model::network::{Fact, FactKey, Facts, MemberFact};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The members that this host treats as not serving, although the leader says that they do.
#[derive(Default)]
pub(super) struct Avoided {
    members: BTreeSet<FactKey>,
    /// Whether all serving tasks of some service are out of reach. A host that has taken over from dead ones lacks none.
    pub(super) lacks_service: bool,
}

impl Avoided {
    /// The corrections to apply after all `known` facts. They concern the networks with the kind of tunnels that was probed.
    pub(super) fn corrections(
        &mut self,
        known: &BTreeMap<FactKey, Fact>,
        nodes: &BTreeSet<NodeId>,
        is_encrypted: bool,
    ) -> Option<Facts> {
        self.lacks_service = false;
        if nodes.is_empty() && self.members.is_empty() {
            return None;
        }
        let serving = known.values().filter_map(|fact| match fact {
            Fact::Member(member) if member.serves => Some(&**member),
            _ => None,
        });
        let (mut lost, reached): (Vec<_>, Vec<_>) =
            serving.partition(|it| nodes.contains(&it.node));
        let has_others = std::cell::LazyCell::new(|| {
            BTreeSet::from_iter(reached.iter().map(|it| (&it.network, &it.service)))
        });
        self.lacks_service = lost
            .iter()
            .any(|it| !has_others.contains(&(&it.network, &it.service)));
        lost.retain(|it| {
            let network = known.get(&FactKey::Network(it.network.clone()));
            matches!(network, Some(Fact::Network(it)) if it.spec.is_encrypted() == is_encrypted)
                && has_others.contains(&(&it.network, &it.service))
        });
        let mut put = Vec::from_iter(lost.into_iter().map(|it| {
            Fact::Member(Arc::new(MemberFact {
                serves: false,
                ..it.clone()
            }))
        }));
        let before = std::mem::replace(&mut self.members, put.iter().map(Fact::key).collect());
        put.extend(
            before
                .difference(&self.members)
                .filter_map(|key| known.get(key).cloned()),
        );
        (!put.is_empty()).then(|| Facts {
            put,
            ..Facts::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_keeps_its_last_tasks_and_only_then_is_the_host_cut_off() {
        let network = model::Network {
            id: "n".into(),
            meta: Default::default(),
            spec: Arc::default(),
            subnets: Vec::new(),
            vni: 1,
            data_port: 1,
            hosts: Vec::new(),
            standalone_containers: BTreeMap::new(),
        };
        let member = |node: &str, serves| {
            Fact::Member(Arc::new(MemberFact {
                task: node.into(),
                network: "n".into(),
                service: "web".into(),
                names: Vec::new(),
                addresses: Vec::new(),
                node: node.into(),
                host: [0; 4].into(),
                sends_from_host: true,
                tunnel_key: None,
                serves,
                starts: false,
            }))
        };
        let known = BTreeMap::from(
            [
                Fact::Network(Arc::new(network)),
                member("a", true),
                member("b", true),
            ]
            .map(|it| (it.key(), it)),
        );
        let mut avoided = Avoided::default();
        for (silent, put, lacks_service) in [
            (&["a"][..], vec![member("a", false)], false),
            (&["a", "b"], vec![member("a", true)], true),
            (&[], vec![], false),
        ] {
            let facts = avoided.corrections(
                &known,
                &silent.iter().map(|it| (*it).into()).collect(),
                false,
            );
            assert_eq!(
                (facts.unwrap_or_default().put, avoided.lacks_service),
                (put, lacks_service)
            );
        }
    }
}
