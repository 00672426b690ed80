//! Turns the leader's messages into changes of this host's network facts, and remembers where a session can resume.

use model::network::{Fact, FactKey, Facts};
use std::collections::BTreeSet;
use std::io;
use wire::facts::batches;
use wire::pb::dispatcher as pb;

/// The facts of one session.
pub(crate) struct Receiver {
    /// `None` if the host's facts may differ from what the digests stand for.
    held: Option<pb::HeldFacts>,
    chunks: Vec<u8>,
}

impl Receiver {
    pub(crate) fn new(held: pb::HeldFacts) -> Receiver {
        Receiver {
            held: Some(held),
            chunks: Vec::new(),
        }
    }

    /// What to tell the next leader.
    pub(crate) fn into_held(self) -> pb::HeldFacts {
        self.held.unwrap_or_default()
    }

    /// Whether the host has facts, and has missed no change of them.
    pub(crate) fn is_current(&self) -> bool {
        self.held.as_ref().is_some_and(|it| it.index > 0)
    }

    /// Returns a change once its last part has arrived. `known` has the host's facts.
    pub(crate) fn take(
        &mut self,
        part: pb::FactBatches,
        known: &dyn Fn() -> Option<Facts>,
    ) -> io::Result<Option<Facts>> {
        for chunk in part.chunks {
            let room = batches::MAX_BYTES - self.chunks.len();
            self.chunks
                .extend_from_slice(&chunk[..chunk.len().min(room)]);
        }
        let Some(end) = part.end else {
            return Ok(None);
        };
        let (held, chunks) = (self.held.take(), std::mem::take(&mut self.chunks));
        if chunks.len() == batches::MAX_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let mut facts = Facts::merged(batches::decode(&chunks)?);
        facts.complete = end.complete;
        if !end.replaced.is_empty() {
            // Removing the network itself would interrupt its traffic.
            let replaced = BTreeSet::from_iter(end.replaced.iter().map(String::as_str));
            let put = BTreeSet::from_iter(facts.put.iter().map(Fact::key));
            let old = known()
                .unwrap_or_default()
                .put
                .into_iter()
                .map(|it| it.key());
            facts.removed.extend(
                old.filter(|key| replaced.contains(key.network().as_str()) && !put.contains(key)),
            );
        }
        facts.removed.extend(
            end.left
                .iter()
                .map(|id| FactKey::Network(id.as_str().into())),
        );
        self.held = end.complete.then(pb::HeldFacts::default).or(held);
        // A host that has missed a change must not confirm later ones.
        if let Some(held) = &mut self.held {
            (held.index, facts.index) = (end.index, end.index);
            held.digests.extend(end.digests);
            end.left.iter().for_each(|id| _ = held.digests.remove(id));
        }
        Ok(Some(facts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::network::ServiceFact;
    use std::ops::Range;

    fn facts(network: &str, services: Range<u64>) -> Facts {
        let fact = |number: u64| {
            Fact::Service(std::sync::Arc::new(ServiceFact {
                service: format!("{number:05}").into(),
                network: network.into(),
                names: vec![number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_string()],
                mode: Default::default(),
                addresses: Vec::new(),
                ports: Vec::new(),
                routed_ports: Vec::new(),
                expects_task: false,
                task_ports: Vec::new(),
            }))
        };
        Facts {
            put: services.map(fact).collect(),
            ..Facts::default()
        }
    }

    fn held(index: u64, digests: &[(&str, u64)]) -> pb::HeldFacts {
        let digests = digests.iter().map(|it| (it.0.into(), it.1)).collect();
        pb::HeldFacts { index, digests }
    }

    #[test]
    fn parts_are_applied_at_once_and_a_replaced_network_loses_only_what_is_gone() {
        let mut receiver = Receiver::new(held(1, &[("a", 1), ("b", 2), ("c", 3)]));
        let known = || Some(Facts::merged(vec![facts("a", 0..3), facts("b", 0..3)]));
        let chunks = [1..4000, 4000..4001].map(|it| batches::encode(&facts("a", it)).into());
        let end = pb::BatchesEnd {
            index: 7,
            complete: false,
            replaced: vec!["a".into()],
            left: vec!["c".into()],
            digests: [("a".into(), 9)].into(),
        };
        let parts = batches::split(pb::FactBatches {
            chunks: chunks.into(),
            end: Some(end),
        });
        assert!(parts.len() > 2);
        let got = parts
            .into_iter()
            .filter_map(|it| receiver.take(it, &known).unwrap());
        let removed = vec![facts("a", 0..1).put[0].key(), FactKey::Network("c".into())];
        assert_eq!(
            Vec::from_iter(got),
            [Facts {
                index: 7,
                removed,
                ..facts("a", 1..4001)
            }]
        );
        assert_eq!(receiver.into_held(), held(7, &[("a", 9), ("b", 2)]));
    }

    #[test]
    fn no_session_resumes_after_a_damaged_message() {
        let mut damaged = Receiver::new(held(1, &[("a", 1)]));
        let message = |chunks| pb::FactBatches {
            chunks,
            end: Some(pb::BatchesEnd {
                index: 2,
                ..Default::default()
            }),
        };
        damaged
            .take(message(vec!["damaged".into()]), &|| None)
            .unwrap_err();
        let later = damaged.take(message(Vec::new()), &|| None).unwrap();
        assert_eq!(later.unwrap().index, 0);
        assert_eq!(damaged.into_held(), held(0, &[]));
    }
}
