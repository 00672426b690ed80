//! The nodes that run a router, with or without a session, and how far each has followed the log.

use model::NodeId;
use model::routing::RouterStatus;
use std::collections::{BTreeMap, BTreeSet};

/// All routers.
#[derive(Default)]
pub(super) struct Routers {
    all: BTreeMap<NodeId, Router>,
    /// The live routers that lack a change, ordered by the index that they have.
    behind: BTreeSet<(u64, NodeId)>,
}

#[derive(Default)]
struct Router {
    /// The router has the state up to this log index.
    has: u64,
    /// The index of the last change that concerns the router. Once it has that one, it is up to date.
    needs: u64,
    is_down: bool,
    is_failing: bool,
}

impl Router {
    /// The index that the router has, if it is behind and others must wait for it. Nobody waits for one that is down
    /// or failing.
    fn lag(&self) -> Option<u64> {
        (self.has < self.needs && !self.is_down && !self.is_failing).then_some(self.has)
    }
}

impl Routers {
    pub(super) fn contains(&self, node: &NodeId) -> bool {
        self.all.contains_key(node)
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &NodeId> {
        self.all.keys()
    }

    /// The index that the slowest live router has, unless all are up to date.
    pub(super) fn slowest(&self) -> Option<u64> {
        self.behind.first().map(|(has, _)| *has)
    }

    /// Adds or updates a router. Returns whether it is new, and thus needs the state at `index`.
    pub(super) fn put(&mut self, node: &NodeId, is_down: bool, index: u64) -> bool {
        let is_new = !self.contains(node);
        self.all.entry(node.clone()).or_default();
        self.change(node, |router| {
            router.is_down = is_down;
            if is_new {
                router.needs = index;
            }
        });
        is_new
    }

    /// Returns whether the node ran a router.
    pub(super) fn remove(&mut self, node: &NodeId) -> bool {
        self.change(node, |router| router.is_down = true);
        self.all.remove(node).is_some()
    }

    /// Forgets what a node has said, because its router may have ended with its last session.
    pub(super) fn restart(&mut self, node: &NodeId, index: u64) {
        self.change(node, |router| {
            (router.has, router.needs, router.is_failing) = (0, index, false);
        });
    }

    /// Records a change for all routers at `index`. There was none since the entry `before`.
    pub(super) fn table_changed(&mut self, before: u64, index: u64) {
        for node in Vec::from_iter(self.nodes().cloned()) {
            self.change(&node, |router| {
                if router.has >= router.needs {
                    router.has = before;
                }
                router.needs = index;
            });
        }
    }

    pub(super) fn reported(&mut self, node: &NodeId, status: &RouterStatus) {
        self.change(node, |router| {
            router.has = router.has.max(status.index.min(router.needs));
            router.is_failing = status.failing;
        });
    }

    fn change(&mut self, node: &NodeId, change: impl FnOnce(&mut Router)) {
        let Some(router) = self.all.get_mut(node) else {
            return;
        };
        if let Some(has) = router.lag() {
            self.behind.remove(&(has, node.clone()));
        }
        change(router);
        self.behind
            .extend(router.lag().map(|has| (has, node.clone())));
    }
}
