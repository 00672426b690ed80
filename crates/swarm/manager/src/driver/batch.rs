//! Proposals that are waiting for the next entry or are in flight.

use super::ProposalError;
use leader::ProposalToken;
use model::{Change, Proposal, Refusal};
use pki::random;
use std::collections::VecDeque;
use tokio::sync::oneshot;

/// The source of a proposal.
pub(super) enum Origin {
    /// The leader's state machine.
    Leader(ProposalToken),
    /// The manager itself. A caller may be waiting for the outcome.
    Manager(Option<oneshot::Sender<Result<(), ProposalError>>>),
}

impl Origin {
    /// Sends the outcome to the waiting caller, or returns it if the proposal is the leader's.
    pub(super) fn settle(
        self,
        outcome: Result<(), Refusal>,
    ) -> Option<(ProposalToken, Result<(), Refusal>)> {
        match self {
            Origin::Leader(token) => Some((token, outcome)),
            Origin::Manager(reply) => {
                match (reply, outcome) {
                    (Some(reply), outcome) => {
                        // The caller may have stopped waiting.
                        let _ = reply.send(outcome.map_err(ProposalError::Refused));
                    }
                    (None, Err(refusal)) => {
                        tracing::warn!(%refusal, "a change of this manager was refused");
                    }
                    (None, Ok(())) => {}
                }
                None
            }
        }
    }

    /// Reports the loss of leadership to the waiting caller. The leader is notified separately.
    pub(super) fn abandon(self) {
        if let Origin::Manager(Some(reply)) = self {
            let _ = reply.send(Err(ProposalError::Lost));
        }
    }
}

/// The entry in flight.
pub(super) struct InFlight {
    pub(super) batch: u64,
    /// The origins, in the order of the entry's proposals.
    pub(super) origins: Vec<Origin>,
}

/// The proposals for the next entry.
#[derive(Default)]
pub(super) struct Batch {
    /// Each is encoded, and says whether it contains only task statuses.
    waiting: VecDeque<(Origin, Vec<u8>, bool)>,
}

impl Batch {
    pub(super) fn push(&mut self, origin: Origin, proposal: Proposal) {
        let is_status = |change: &Change| matches!(change, Change::SetTaskStatus { .. });
        let only_statuses = proposal.changes.iter().all(is_status);
        let bytes = wire::log::encode_proposal(&proposal);
        self.waiting.push_back((origin, bytes, only_statuses));
    }

    /// Whether the batch is non-empty and contains only task statuses.
    pub(super) fn has_only_statuses(&self) -> bool {
        !self.waiting.is_empty() && self.waiting.iter().all(|(_, _, only)| *only)
    }

    /// Encodes an entry in `format` from as many proposals as fit into `max_bytes`, and at least one.
    pub(super) fn take(&mut self, format: u32, max_bytes: usize) -> Option<(InFlight, Vec<u8>)> {
        if self.waiting.is_empty() {
            return None;
        }
        let (batch, mut origins) = (random::number(), Vec::new());
        let mut entry = wire::log::entry_head(format, batch);
        while let Some((_, bytes, _)) = self.waiting.front() {
            if entry.len() + bytes.len() > max_bytes && !origins.is_empty() {
                break;
            }
            entry.extend_from_slice(bytes);
            origins.push(self.waiting.pop_front()?.0);
        }
        Some((InFlight { batch, origins }, entry))
    }

    /// Discards the waiting proposals and returns their origins.
    pub(super) fn clear(&mut self) -> Vec<Origin> {
        let waiting = self.waiting.drain(..);
        waiting.map(|(origin, _, _)| origin).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{ServiceId, Timestamp};

    fn push(batch: &mut Batch, token: u64, letters: usize) {
        let id = ServiceId::from("x".repeat(letters));
        let proposal = Proposal {
            request: None,
            at: Timestamp(0),
            changes: vec![Change::RemoveService { id }],
        };
        batch.push(Origin::Leader(ProposalToken(token)), proposal);
    }

    #[test]
    fn proposals_share_entries_up_to_the_size_limit_in_order() {
        let mut batch = Batch::default();
        assert!(batch.take(0, 1000).is_none());
        for (token, letters) in [(1, 300), (2, 300), (3, 2000), (4, 10), (5, 10)] {
            push(&mut batch, token, letters);
        }
        let mut entries = Vec::new();
        while let Some((in_flight, entry)) = batch.take(0, 1000) {
            let decoded = wire::log::decode_entry(&entry).unwrap();
            assert_eq!(decoded.batch, in_flight.batch);
            assert_eq!(decoded.proposals.len(), in_flight.origins.len());
            // An entry exceeds the limit only if a single proposal does. Raft refuses such an entry.
            assert!(entry.len() <= 1000 || in_flight.origins.len() == 1);
            let settled = in_flight
                .origins
                .into_iter()
                .filter_map(|o| o.settle(Ok(())));
            entries.push(settled.map(|(token, _)| token.0).collect::<Vec<_>>());
        }
        assert_eq!(entries, [vec![1, 2], vec![3], vec![4, 5]]);
    }

    #[test]
    fn waiting_callers_are_notified_when_leadership_is_lost() {
        let (reply, mut answer) = oneshot::channel();
        Origin::Manager(Some(reply)).abandon();
        assert!(matches!(answer.try_recv(), Ok(Err(ProposalError::Lost))));
    }
}
