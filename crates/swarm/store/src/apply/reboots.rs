//! The state of reboots. Its changes keep the cluster's version, so they never make a `swarm update` fail.

use super::Run;
use crate::Store;
use crate::guard::ensure;
use model::reboot::Reboots;
use model::{Cluster, NodeId, Refusal};

impl Store {
    /// The state of reboots.
    pub fn reboots(&self) -> &Reboots {
        static NONE: Reboots = Reboots {
            revision: 0,
            window: None,
            run: None,
        };
        self.cluster().map_or(&NONE, |cluster| &cluster.reboots)
    }

    /// Whether a manager that reboots needs the unlock key.
    pub fn has_autolock(&self) -> bool {
        self.cluster()
            .is_some_and(|it| it.spec.unlock_key.is_some())
    }

    /// Whether it is this node's turn in a run of reboots.
    pub fn is_being_rebooted(&self, node: &NodeId) -> bool {
        self.reboots()
            .current()
            .is_some_and(|(_, host)| host.node == *node)
    }
}

impl Run<'_> {
    pub(super) fn set_reboots(&mut self, reboots: &Reboots) -> Result<(), Refusal> {
        let mut cluster = Cluster::clone(&*self.tables.known_cluster()?);
        ensure(
            reboots.revision == cluster.reboots.revision + 1,
            "the reboots have changed meanwhile",
        )?;
        cluster.reboots = reboots.clone();
        self.put(cluster);
        Ok(())
    }
}
