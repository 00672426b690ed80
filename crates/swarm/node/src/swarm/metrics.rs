//! The metrics of this node as a member of a swarm.

mod cluster;
mod problems;
mod routes;
mod usage;
mod volumes;

use super::{Phase, Swarm};
use manager::Manager;
use metrics::{Labels, Page};
use pki::Identity;

impl Swarm {
    /// Writes this node's metrics and, on the leader, those of the cluster. This function blocks, and must run on a
    /// blocking thread of Tokio.
    pub fn write_metrics(&self, page: &mut Page) {
        let state = Labels::of([("state", self.info().state.name())]);
        let help = "1 for this node's state in its swarm";
        page.gauges("starling_node_state", help).add(&state, 1);
        let local_node = match &*self.inner.phase.borrow() {
            Phase::Inside(local_node) => Some(local_node.clone()),
            Phase::Failed { local_node, .. } => local_node.clone(),
            _ => None,
        };
        let manager = local_node.as_ref().and_then(|it| it.manager.as_ref());
        let is_manager = u8::from(manager.is_some());
        page.gauge(
            "swarm_node_manager",
            "Whether this node is a manager",
            is_manager,
        );
        if let Some(local_node) = &local_node {
            write_identity(page, &local_node.identity());
        }
        if let Some(manager) = manager {
            write_manager(page, manager);
        }
    }
}

fn write_identity(page: &mut Page, identity: &Identity) {
    let ids = Labels::of([
        ("node_id", identity.node().as_str()),
        ("swarm_id", identity.cluster().as_str()),
    ]);
    let mut info = page.gauges("swarm_node_info", "The IDs of this node and its swarm");
    info.add(&ids, 1);
    let certificates = [
        ("node", validity(identity.certificate_pem())),
        ("root", validity(identity.root_pem())),
    ];
    #[rustfmt::skip]
    let ends = [
        ("starling_certificate_start_timestamp_seconds", "When a certificate became valid"),
        ("starling_certificate_expiry_timestamp_seconds", "When a certificate expires"),
    ];
    for (end, (name, help)) in ends.into_iter().enumerate() {
        let mut family = page.gauges(name, help);
        for (which, validity) in certificates {
            if let Some(validity) = validity {
                family.add_with(Labels::NONE, Some(("certificate", which)), validity[end]);
            }
        }
    }
}

/// The start and the end of the first certificate's validity, in seconds since 1970.
fn validity(pem: &str) -> Option<[i64; 2]> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(pem.as_bytes()).ok()?;
    let certificate = pem.parse_x509().ok()?;
    let validity = certificate.validity();
    Some([validity.not_before, validity.not_after].map(|time| time.timestamp()))
}

#[rustfmt::skip]
fn write_manager(page: &mut Page, manager: &Manager) {
    let leadership = manager.leadership().borrow().clone();
    let mut voters = manager.members();
    voters.retain(|member| member.voter);
    page.gauge("swarm_manager_leader", "Whether this manager is the leader", u8::from(leadership.is_leader));
    page.gauge("starling_raft_has_leader", "Whether this manager is in contact with a leader", u8::from(leadership.leader.is_some()));
    page.gauge("starling_raft_term", "The Raft term", leadership.term);
    page.gauge("starling_raft_applied_index", "The last log entry that this manager has applied", manager.raft().applied_index());
    page.gauge("starling_raft_voters", "Managers that vote", voters.len());
    page.gauge("starling_raft_quorum", "Managers that are needed for a change", voters.len() / 2 + 1);
    // Empty unless this manager is the leader.
    let reachability = manager.raft().reachability();
    if !reachability.is_empty() {
        let reachable = voters.iter().filter(|voter| reachability.contains(&(voter.raft_id, true)));
        page.gauge("starling_raft_reachable_voters", "Voters that the leader reaches, including itself", reachable.count());
        cluster::write(page, manager);
    }
}
