//! Authorization of calls. TLS has verified the certificate; this module checks its cluster and role for each call.

use crate::machine::Machine;
use consensus::Leadership;
use model::{ClusterId, NodeId, Role, Timestamp};
use pki::{BACKDATE, NodeCertificate};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};
use store::Store;
use tokio::sync::watch;
use tonic::{Request, Status};

/// The peer of a connection.
#[derive(Debug)]
pub(crate) struct Caller {
    certificate: Option<NodeCertificate>,
    addr: SocketAddr,
}

impl Caller {
    pub(crate) fn new(certificate: Option<NodeCertificate>, addr: SocketAddr) -> Caller {
        Caller { certificate, addr }
    }

    /// The peer that sent `request`.
    pub(crate) fn of<T>(request: &Request<T>) -> Result<Arc<Caller>, Status> {
        let caller = request.extensions().get::<Arc<Caller>>();
        caller
            .cloned()
            .ok_or_else(|| Status::internal("a call without a connection"))
    }

    /// The address that the connection comes from.
    pub(crate) fn addr(&self) -> SocketAddr {
        self.addr
    }
}

/// The tolerated clock skew between managers. A node that joined this recently may be missing from the local state.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(2 * 3600);

/// Checks callers against the replicated state, which records nodes, their roles and removals. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Authorizer {
    cluster: ClusterId,
    machine: Arc<Machine>,
    /// Set once Raft runs.
    leadership: Arc<OnceLock<watch::Receiver<Leadership>>>,
}

impl Authorizer {
    pub(crate) fn new(cluster: ClusterId, machine: Arc<Machine>) -> Authorizer {
        Authorizer {
            cluster,
            machine,
            leadership: Arc::default(),
        }
    }

    /// Tracks leadership, because only the leader is sure to know all nodes.
    pub(crate) fn follow(&self, leadership: watch::Receiver<Leadership>) {
        // This function is called only once.
        let _ = self.leadership.set(leadership);
    }

    fn leads(&self) -> bool {
        let leadership = self.leadership.get();
        leadership.is_some_and(|leadership| leadership.borrow().is_leader)
    }

    /// Accepts any node of this cluster.
    pub(crate) fn node<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        let caller = Caller::of(request)?;
        self.check(&caller, &[Role::Worker, Role::Manager])
    }

    /// Accepts only managers.
    pub(crate) fn manager<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        let caller = Caller::of(request)?;
        self.check(&caller, &[Role::Manager])
    }

    fn check(&self, caller: &Caller, roles: &[Role]) -> Result<NodeId, Status> {
        let Some(certificate) = &caller.certificate else {
            return Err(Status::unauthenticated(
                "Permission denied: this call needs a certificate of the cluster",
            ));
        };
        if certificate.cluster != self.cluster {
            return Err(Status::permission_denied(
                "Permission denied: the certificate belongs to another cluster",
            ));
        }
        if !roles.contains(&certificate.role) {
            return Err(Status::permission_denied(format!(
                "Permission denied: a {} may not make this call",
                certificate.role.name()
            )));
        }
        let role = {
            let view = self.machine.view();
            let known = view.node(&certificate.node).map(|node| node.role);
            if known.is_none() && (self.leads() || is_gone(&view, certificate)) {
                return Err(was_removed(&certificate.node));
            }
            known
        };
        // A certificate issued before a demotion does not authorize manager calls.
        if !roles.contains(&Role::Worker) && role == Some(Role::Worker) {
            return Err(Status::permission_denied(format!(
                "Permission denied: node {} is not a manager any more",
                certificate.node
            )));
        }
        Ok(certificate.node.clone())
    }
}

/// Whether a node that is missing from the state was removed, rather than newer than the state. Certificates are only
/// issued to existing nodes, so a state that is newer than the certificate once contained the node. This check never
/// expires, and also covers nodes that were removed before removals were recorded.
fn is_gone(view: &Store, certificate: &NodeCertificate) -> bool {
    let issued = certificate.not_before + BACKDATE;
    let state = SystemTime::UNIX_EPOCH + view.time().since(Timestamp::default());
    view.was_removed(&certificate.node) || issued + MAX_CLOCK_SKEW < state
}

/// The error for a node that is no longer in the cluster. The text is Docker's.
pub(crate) fn was_removed(node: &NodeId) -> Status {
    Status::permission_denied(format!(
        "Permission denied: node {node} was removed from swarm"
    ))
}
