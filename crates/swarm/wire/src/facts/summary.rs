//! Lets an agent of 0.3 start a session with only the facts that differ.
//!
//! The agent sorts its facts into buckets and sends a digest of each. The leader sends the buckets whose digests differ
//! from its own. This needs no history, so any leader can do it. Versions that hash a fact differently just send
//! more.

use crate::pb::dispatcher as pb;
use model::network::{Fact, FactKey, Facts};
use prost::Message as _;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// The part of the complete `facts` that an agent with the summary `known` lacks.
pub fn resume(facts: &Facts, known: &pb::FactsSummary) -> pb::Facts {
    let buckets = known.digests.len();
    // Only a complete set may lower an agent's index, as after a recovery from an older state.
    if !facts.complete || buckets == 0 || known.index > facts.index {
        return facts.into();
    }
    let all = facts.put.iter();
    let all: Vec<(usize, &Fact)> = all.map(|f| (bucket(&f.key(), buckets), f)).collect();
    let mut differences = known.digests.clone();
    for (bucket, fact) in &all {
        differences[*bucket] ^= digest(fact);
    }
    let put = all
        .into_iter()
        .filter(|(bucket, _)| differences[*bucket] != 0);
    let numbers = (0..)
        .zip(&differences)
        .filter(|(_, differs)| **differs != 0);
    pb::Facts {
        index: facts.index,
        complete: false,
        put: put.map(|(_, fact)| fact.into()).collect(),
        removed: Vec::new(),
        replaced: Some(pb::Buckets {
            numbers: numbers.map(|(number, _)| number).collect(),
        }),
    }
}

/// The bucket of a key. This is part of the protocol: all versions must agree on it.
fn bucket(key: &FactKey, buckets: usize) -> usize {
    let id = match key {
        FactKey::Network(_) => "",
        FactKey::Service(_, service) => service.as_str(),
        FactKey::Member(_, task) => task.as_str(),
    };
    (hash(key.network().as_str().bytes().chain(id.bytes())) % buckets as u64) as usize
}

/// Nearly all facts are members, and a new leader would take seconds to encode those of all hosts.
fn digest(fact: &Fact) -> u64 {
    match fact {
        Fact::Member(member) => BuildHasherDefault::<DefaultHasher>::new().hash_one(member),
        _ => hash(pb::Fact::from(fact).encode_to_vec()),
    }
}

/// FNV-1a, and then the finaliser of SplitMix64: changes in the last bytes of two facts must not cancel each other.
fn hash(bytes: impl IntoIterator<Item = u8>) -> u64 {
    let eat = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = bytes.into_iter().fold(0xcbf2_9ce4_8422_2325, eat);
    let hash = (hash ^ hash >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let hash = (hash ^ hash >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ hash >> 31
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::network::MemberFact;
    use std::collections::BTreeMap;
    use std::sync::Arc;

    /// As in those agents.
    const FACTS_PER_BUCKET: usize = 8;

    fn facts(index: u64, tasks: std::ops::Range<u16>, idle: u16) -> Facts {
        let member = |task: u16| {
            Fact::Member(Arc::new(MemberFact {
                sends_from_host: true,
                task: format!("task{task}").into(),
                network: "net".into(),
                service: "web".into(),
                names: vec![format!("web.{task}")],
                addresses: vec![[10, 0, (task >> 8) as u8, task as u8].into()],
                node: "node".into(),
                host: [192, 0, 2, 1].into(),
                tunnel_key: None,
                serves: task != idle,
                starts: false,
            }))
        };
        Facts {
            index,
            complete: true,
            put: tasks.map(member).collect(),
            removed: Vec::new(),
        }
    }

    /// Checks that an agent that knew `old` ends up with `new`. Returns the message that it received.
    fn sent(old: Facts, new: Facts) -> pb::Facts {
        let buckets = old.put.len() / FACTS_PER_BUCKET + 1;
        let mut digests = vec![0; buckets];
        for fact in &old.put {
            digests[bucket(&fact.key(), buckets)] ^= digest(fact);
        }
        let message = resume(
            &new,
            &pb::FactsSummary {
                index: old.index,
                digests,
            },
        );
        let (mut known, mut wanted) = (BTreeMap::new(), BTreeMap::new());
        old.update(&mut known);
        let replaced = message.replaced.clone().unwrap_or_default().numbers;
        known.retain(|key, _| !replaced.contains(&(bucket(key, buckets) as u32)));
        Facts::try_from(message.clone()).unwrap().update(&mut known);
        new.update(&mut wanted);
        assert_eq!(known, wanted);
        message
    }

    #[test]
    fn a_new_leader_sends_about_as_much_as_has_changed() {
        let old = || facts(5, 0..2000, 7);
        assert!(sent(old(), facts(9, 0..2000, 7)).put.is_empty());
        // One is gone, one is new, and two have changed.
        let message = sent(old(), facts(9, 1..2001, 8));
        assert!(message.put.len() <= 8 * FACTS_PER_BUCKET, "{message:?}");
        sent(old(), facts(9, 0..0, 0));
        sent(facts(5, 0..0, 0), old());
    }

    #[test]
    fn an_older_state_is_sent_completely() {
        assert!(sent(facts(9, 0..50, 7), facts(5, 1..50, 7)).complete);
    }

    #[test]
    fn routed_ports_change_only_the_digests_of_facts_that_have_them() {
        let service = |routed_ports| {
            Fact::Service(Arc::new(model::network::ServiceFact {
                service: "s".into(),
                network: "n".into(),
                names: Vec::new(),
                mode: Default::default(),
                addresses: Vec::new(),
                ports: Vec::new(),
                routed_ports,
                expects_task: false,
                task_ports: Vec::new(),
            }))
        };
        let released = *b"\x12\x08\x0a\x01s\x12\x01n\x20\x01";
        assert_eq!(digest(&service(vec![])), hash(released));
        assert_ne!(digest(&service(vec![80])), hash(released));
    }

    #[test]
    fn buckets_are_the_same_in_every_version() {
        let key = FactKey::Member("net".into(), "task1".into());
        assert_eq!(bucket(&key, 1000), 37);
    }
}
