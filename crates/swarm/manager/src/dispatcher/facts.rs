//! Encodes a session's network facts.

use super::sessions::message;
use bytes::Bytes;
use leader::feed::{Delivery, Held};
use std::sync::Arc;
use tonic::Status;
use wire::facts::batches;
use wire::pb::dispatcher::to_agent::Message;
use wire::pb::dispatcher::{BatchesEnd, FactBatches, HeldFacts, ToAgent};

/// Sending this many encoded bytes costs about as much as encoding one fact.
const BYTES_PER_FACT: usize = 2048;
/// A message and its confirmation cost about as much as encoding this many.
const FACTS_PER_MESSAGE: usize = 25;
/// The most networks that a session resumes. An agent with more gets a complete set.
const MAX_HELD_NETWORKS: usize = 10_000;

/// The facts that an agent had before the session.
pub(super) fn decode_held(held: Option<HeldFacts>) -> Held {
    let held = held.filter(|it| it.digests.len() <= MAX_HELD_NETWORKS);
    let HeldFacts { index, digests } = held.unwrap_or_default();
    let digests = digests
        .into_iter()
        .map(|(id, it)| (id.into(), it))
        .collect();
    Held { index, digests }
}

/// Also returns the message's cost, in facts.
pub(super) fn encode(facts: &Delivery) -> (Message, usize) {
    let chunks = Vec::from_iter(facts.batches.iter().map(|batch| {
        let encoded = batch
            .encoded
            .get_or_init(|| batches::encode(&batch.facts).into());
        Bytes::from_owner(Arc::clone(encoded))
    }));
    let cost = FACTS_PER_MESSAGE + chunks.iter().map(Bytes::len).sum::<usize>() / BYTES_PER_FACT;
    let end = Some(BatchesEnd {
        index: facts.index,
        complete: facts.complete,
        replaced: facts.replaced.iter().map(ToString::to_string).collect(),
        left: facts.left.iter().map(ToString::to_string).collect(),
        digests: facts
            .digests
            .iter()
            .map(|(id, it)| (id.to_string(), *it))
            .collect(),
    });
    (Message::FactBatches(FactBatches { chunks, end }), cost)
}

/// Splits batches as they leave a session's queue, in which they take one place.
pub(super) fn split(queued: Result<ToAgent, Status>) -> Vec<Result<ToAgent, Status>> {
    match queued {
        Ok(ToAgent {
            message: Some(Message::FactBatches(whole)),
        }) => {
            let parts = batches::split(whole).into_iter();
            parts
                .map(|it| Ok(message(Message::FactBatches(it))))
                .collect()
        }
        other => vec![other],
    }
}
