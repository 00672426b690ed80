//! What a context knows about its swarm.

use crate::Host;
use api_types::managers::{ManagerEndpoint, Quorum};
use serde::{Deserialize, Serialize};

/// The number of other endpoints that are tried. A swarm should have at most seven managers.
const MAX_OTHERS: usize = 9;

/// The hosts that may stand in for a context's own.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Managers {
    /// The swarm's ID. A machine's context learns it at its first use.
    pub cluster: String,
    /// The managers. A machine's context lists the other machines of the swarm after them, since they may be made managers.
    pub endpoints: Vec<ManagerEndpoint>,
}

impl Eq for Managers {}

impl Managers {
    /// The endpoints that are protected in the same way as `own`.
    pub(super) fn others(&self, own: &Host) -> Vec<Host> {
        let hosts = self.endpoints.iter().filter_map(|it| own.sibling(&it.host));
        hosts
            .filter(|it| it.to_string() != own.to_string())
            .take(MAX_OTHERS)
            .collect()
    }

    /// Whether the response comes from this swarm. A host may have joined another one since it was noted.
    pub(super) fn includes(&self, own: &Host, quorum: &Quorum) -> bool {
        if !self.cluster.is_empty() {
            return self.cluster == quorum.cluster_id;
        }
        self.endpoints
            .iter()
            .any(|it| it.host == own.to_string() && is_manager(quorum, it))
    }

    /// Follows a change of the managers. A daemon's word adds an address only if the context's own CA will verify it.
    pub(super) fn learn(&mut self, own: &Host, quorum: &Quorum) {
        self.cluster.clone_from(&quorum.cluster_id);
        let is_verified = own
            .tls()
            .is_some_and(|it| it.authority.is_some() && !it.skips_verify);
        if is_verified && quorum.managers.iter().any(|it| !it.host.is_empty()) {
            self.endpoints = quorum
                .managers
                .iter()
                .take(MAX_OTHERS + 1)
                .cloned()
                .collect();
        }
        self.endpoints
            .sort_by_key(|it| (!is_manager(quorum, it), it.host.clone()));
    }
}

fn is_manager(quorum: &Quorum, endpoint: &ManagerEndpoint) -> bool {
    quorum
        .managers
        .iter()
        .any(|it| it.node_id == endpoint.node_id)
}
