//! Admission control. A proposal is refused before it reaches Raft if older managers would not understand it, or if the
//! state would grow larger than managers can hold.

use model::feature::Outdated;
use model::{Change, NodeId, Proposal, Refusal};
use store::Store;
use wire::log::formats;

/// The cluster conditions that proposals are checked against.
pub(super) struct Admission<'a> {
    pub(super) view: &'a Store,
    /// The format of the next entry.
    pub(super) format: u32,
    /// The maximum size of the state in bytes.
    pub(super) max_state: u64,
    /// Lists the managers that have not reported support for the newest format.
    pub(super) behind: &'a dyn Fn() -> Vec<NodeId>,
}

impl Admission<'_> {
    /// Checks whether a proposal may be appended to the log.
    pub(super) fn admit(&self, proposal: &Proposal) -> Result<(), Refusal> {
        self.is_understood(proposal)?;
        self.has_room(proposal)
    }

    fn is_understood(&self, proposal: &Proposal) -> Result<(), Refusal> {
        if raised(proposal).is_some() {
            return Ok(());
        }
        let Some(news) = formats::news(proposal, self.format) else {
            return Ok(());
        };
        // Unlike a client's request, a manager's own decision may lose non-vital fields.
        if !news.is_vital && proposal.request.is_none() {
            return Ok(());
        }
        if let Some(text) = self.view.refusal_by_hold(&news.what) {
            return Err(Refusal::NotNow(text));
        }
        let names = (self.behind)().into_iter().map(|id| self.name(&id));
        let names = names.collect::<Vec<_>>().join(", ");
        Err(Refusal::NotNow(
            Outdated::Managers(&names).refusal(&news.what),
        ))
    }

    fn name(&self, id: &NodeId) -> String {
        let node = self.view.node(id);
        let description = node.and_then(|node| node.description.as_ref());
        description.map_or_else(|| id.to_string(), |d| d.hostname.clone())
    }

    /// Checks the size limit. Only clients are refused, because the loops only act on requests that were admitted.
    fn has_room(&self, proposal: &Proposal) -> Result<(), Refusal> {
        if proposal.request.is_none() {
            return Ok(());
        }
        let (size, growth) = (self.view.size(), self.view.growth(&proposal.changes));
        if growth == 0 || size.saturating_add(growth) <= self.max_state {
            return Ok(());
        }
        let mebibytes = |bytes: u64| bytes.div_ceil(1 << 20);
        Err(Refusal::NotNow(format!(
            "the state of the cluster has {} MiB, and {} MiB more would exceed its limit of {} MiB: remove secrets, configs or \
             services that are not used any more",
            mebibytes(size),
            mebibytes(growth),
            mebibytes(self.max_state),
        )))
    }
}

/// The format that a proposal raises the cluster to.
pub(super) fn raised(proposal: &Proposal) -> Option<u32> {
    let raised = proposal.changes.iter().filter_map(|change| match change {
        Change::RaiseFormat { format } => Some(*format),
        _ => None,
    });
    raised.max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::change::RequestId;
    use model::secret_or_config::{
        SecretOrConfig, SecretOrConfigData, SecretOrConfigKind, SecretOrConfigSpec,
    };
    use model::{Meta, Timestamp};
    use std::sync::Arc;

    fn config(id: &str, bytes: usize) -> Change {
        Change::CreateSecretOrConfig(Box::new(SecretOrConfig {
            id: id.into(),
            kind: SecretOrConfigKind::Config,
            meta: Meta::default(),
            spec: Arc::new(SecretOrConfigSpec {
                name: id.into(),
                data: SecretOrConfigData(vec![7; bytes].into()),
                ..SecretOrConfigSpec::default()
            }),
        }))
    }

    fn proposal(request: Option<u128>, changes: Vec<Change>) -> Proposal {
        Proposal {
            request: request.map(RequestId),
            at: Timestamp(1),
            changes,
        }
    }

    fn admit(view: &Store, format: u32, proposal: &Proposal) -> Result<(), String> {
        let admission = Admission {
            view,
            format,
            max_state: 10 << 20,
            behind: &|| vec!["m2".into()],
        };
        admission
            .admit(proposal)
            .map_err(|refusal| refusal.to_string())
    }

    #[test]
    fn the_size_limit_blocks_growth_but_never_shrinking() {
        let mut store = Store::new();
        let mut index = 0;
        let refusal = loop {
            index += 1;
            assert!(index < 20, "nothing bounds the state: {}", store.size());
            let create = proposal(Some(index), vec![config(&format!("c{index}"), 1 << 20)]);
            if let Err(refusal) = admit(&store, formats::NEWEST, &create) {
                break refusal;
            }
            store.apply(index as u64, &[create]);
        };
        assert_eq!(index, 10, "about one MiB each");
        assert!(refusal.contains("limit of 10 MiB: remove"), "{refusal}");
        let small = proposal(Some(99), vec![config("small", 100)]);
        assert_eq!(admit(&store, formats::NEWEST, &small), Ok(()));
        let remove = Change::RemoveSecretOrConfig { id: "c1".into() };
        let remove = proposal(Some(100), vec![remove]);
        assert_eq!(admit(&store, formats::NEWEST, &remove), Ok(()));
        store.apply(100, &[remove]);
        let again = proposal(Some(101), vec![config("again", 1 << 20)]);
        assert_eq!(admit(&store, formats::NEWEST, &again), Ok(()));
    }

    #[test]
    fn features_unknown_to_older_managers_are_refused_by_name() {
        let view = Store::new();
        let plain = proposal(Some(1), vec![config("c", 10)]);
        assert_eq!(admit(&view, formats::OLDEST, &plain), Ok(()));
        // The raise itself is exempt, because no older manager is left by then.
        let raise = proposal(None, vec![Change::RaiseFormat { format: 3 }]);
        assert_eq!(admit(&view, formats::OLDEST, &raise), Ok(()));
        assert_eq!(raised(&raise), Some(3));
    }
}
