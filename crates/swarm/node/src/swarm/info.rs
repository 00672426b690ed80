//! This node's swarm status, from local information only.

use super::{Phase, Swarm};
use backend::LocalState;
use model::cluster::LabelledToken;
use model::{Cluster, NodeId, Role};
use pki::JoinToken;
use std::sync::Arc;

/// A node's swarm status, from local information.
#[derive(Clone, Debug, Default)]
pub struct Info {
    /// The node's swarm state.
    pub state: LocalState,
    /// The reason for [`LocalState::Error`], or why the node has not yet taken the role that the leader assigned.
    pub error: String,
    /// The node's ID.
    pub node: Option<NodeId>,
    /// The node's role.
    pub role: Option<Role>,
    /// The advertised address without its port; empty outside of a swarm.
    pub addr: String,
    /// Whether this node is a manager that is serving requests.
    pub control_available: bool,
    /// The known managers: node ID (empty on workers) and `host:port`.
    pub managers: Vec<(String, String)>,
    /// This manager's copy of the cluster object; `None` on workers.
    pub cluster: Option<Arc<Cluster>>,
    /// The number of nodes; 0 on workers.
    pub nodes: usize,
    /// The number of managers; 0 on workers.
    pub manager_count: usize,
}

impl Swarm {
    /// Whether this node should have renewed its certificate.
    pub(crate) fn is_renewal_overdue(&self) -> bool {
        let phase = self.inner.phase.borrow().clone();
        matches!(phase, Phase::Inside(it) if it.identity().is_overdue(std::time::SystemTime::now()))
    }

    /// This node's swarm status. Does not contact other nodes.
    pub fn info(&self) -> Info {
        let phase = self.inner.phase.borrow().clone();
        let (state, error, local_node) = match phase {
            Phase::Outside => (LocalState::Inactive, String::new(), None),
            Phase::Pending => (LocalState::Pending, String::new(), None),
            Phase::Locked { problem } => {
                let key = self.unlock_key_fingerprint().unwrap_or_default();
                let problem = problem.map(|why| format!(" Retrying {why}"));
                let (locked, problem) = (super::SwarmError::LOCKED, problem.unwrap_or_default());
                let text = format!("{locked} The key has the fingerprint {key}.{problem}");
                (LocalState::Locked, text, None)
            }
            Phase::Inside(local_node) => (LocalState::Active, self.held_back(), Some(local_node)),
            Phase::Failed {
                error, local_node, ..
            } => (LocalState::Error, error, local_node),
        };
        let mut info = Info {
            state,
            error,
            ..Info::default()
        };
        let Some(local_node) = local_node else {
            return info;
        };
        info.node = Some(local_node.node());
        info.role = Some(local_node.role());
        if info.error.is_empty() {
            info.error.clone_from(&local_node.refusal.borrow());
        }
        {
            let state = local_node.state();
            let host = state.advertise_addr.rsplit_once(':');
            let host = host.map(|(host, _)| host.trim_matches(['[', ']']));
            info.addr = host.unwrap_or_default().to_owned();
            let managers = state.managers.iter();
            info.managers = managers.map(|addr| (String::new(), addr.clone())).collect();
        }
        if let Some(manager) = &local_node.manager {
            info.control_available = state == LocalState::Active;
            let members = manager.members().into_iter();
            info.managers = members.map(|m| (m.node_id, m.addr)).collect();
            manager.local(|view| {
                info.cluster = view.cluster().cloned();
                info.nodes = view.nodes().len();
                info.manager_count = view.nodes().filter(|n| n.manager.is_some()).count();
            });
        }
        info
    }
}

/// The join tokens of a cluster: for workers and for managers.
pub fn join_tokens(cluster: &Cluster) -> (String, String) {
    let token = |secret| JoinToken::new(&cluster.ca.cert_pem, secret).to_string();
    (token(&cluster.worker_token), token(&cluster.manager_token))
}

/// Formats a labelled join token for operators.
pub fn labelled_token(cluster: &Cluster, token: &LabelledToken) -> String {
    JoinToken::new(&cluster.ca.cert_pem, &token.secret).to_string()
}
