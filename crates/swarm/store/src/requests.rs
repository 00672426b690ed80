//! The client requests that have been applied. A request is applied only once, however often it is proposed.

use model::change::RequestId;
use model::snapshot::AppliedRequest;
use std::collections::{BTreeMap, VecDeque};

/// The number of applied requests that are kept, in about 2 MiB. Up to 1,600 writes per second, this covers the 20 s
/// for which a manager retries. Beyond that, a late retry of a write whose answer was lost is refused.
pub const MAX_REQUESTS: usize = 32_768;

/// The last [`MAX_REQUESTS`] applied requests. Refused ones are not kept: they had no effect, and may be tried again.
#[derive(Clone, Debug, Default)]
pub(crate) struct Requests {
    order: VecDeque<RequestId>,
    by_id: BTreeMap<RequestId, AppliedRequest>,
}

impl Requests {
    pub(crate) fn get(&self, id: RequestId) -> Option<&AppliedRequest> {
        self.by_id.get(&id)
    }

    pub(crate) fn insert(&mut self, request: AppliedRequest) {
        let id = request.id;
        if self.by_id.insert(id, request).is_some() {
            return;
        }
        self.order.push_back(id);
        if self.order.len() > MAX_REQUESTS
            && let Some(oldest) = self.order.pop_front()
        {
            self.by_id.remove(&oldest);
        }
    }

    pub(crate) fn last(&self) -> Option<RequestId> {
        self.order.back().copied()
    }

    pub(crate) fn may_have_forgotten(&self, id: RequestId) -> bool {
        self.order.len() >= MAX_REQUESTS && !self.by_id.contains_key(&id)
    }

    /// Oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &AppliedRequest> {
        self.order.iter().filter_map(|id| self.by_id.get(id))
    }
}
