//! Authorization of calls. TLS has verified the certificate; this module checks its cluster and role for each call.

use crate::machine::Machine;
use consensus::Leadership;
use model::{ClusterId, NodeId, Role, Timestamp};
use pki::{BACKDATE, Credentials, NodeCertificate, roots};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};
use store::Store;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status};

/// The peer of a connection.
#[derive(Debug)]
pub(crate) struct Caller {
    certificate: Option<NodeCertificate>,
    /// The root that signed the certificate, in PEM.
    issuer: String,
    addr: SocketAddr,
    /// Closes the connection.
    close: CancellationToken,
}

impl Caller {
    pub(crate) fn new(
        certified: Option<(NodeCertificate, String)>,
        addr: SocketAddr,
        close: CancellationToken,
    ) -> Caller {
        let (certificate, issuer) = certified.unzip();
        Caller {
            certificate,
            issuer: issuer.unwrap_or_default(),
            addr,
            close,
        }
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
    credentials: Arc<Credentials>,
    machine: Arc<Machine>,
    /// Set once Raft runs.
    leadership: Arc<OnceLock<watch::Receiver<Leadership>>>,
}

impl Authorizer {
    pub(crate) fn new(credentials: Arc<Credentials>, machine: Arc<Machine>) -> Authorizer {
        Authorizer {
            cluster: credentials.get().identity.cluster().clone(),
            credentials,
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

    /// Whether the caller has only the signature of a root that is being replaced, or was replaced. A thief of that
    /// root's key can forge it, so such a caller must have the key that is recorded for its node. Real nodes do, and
    /// therefore keep their connections through a rotation.
    fn is_revoked(&self, caller: &Caller) -> bool {
        let Some(certificate) = &caller.certificate else {
            return false;
        };
        let (leads, own) = (self.leads(), self.credentials.get());
        let recorded = {
            let view = self.machine.view();
            let Some(target) = view.cluster().map(|cluster| &cluster.target().cert_pem) else {
                return false;
            };
            // A follower whose state disagrees with its own roots is behind, and must let the leader update it.
            let is_current =
                || roots::each(own.identity.root_pem()).last() == Some(target.as_str());
            if caller.issuer == *target || !(leads || is_current()) {
                return false;
            }
            view.node(&certificate.node).map(|n| n.certificate.clone())
        };
        match recorded {
            Some(record) => {
                let key = roots::digest(&certificate.public_key);
                let is_worker = certificate.role == Role::Worker;
                !record.is_some_and(|r| r.has_key(&key) || (is_worker && r.standby_key == key))
            }
            // After a restart, the group may have a member that the state does not have yet.
            None => {
                let members = self.machine.members();
                let members = members.borrow();
                !members
                    .iter()
                    .any(|m| m.node_id == certificate.node.as_str())
            }
        }
    }

    /// Completes when the caller's connection must be closed, with all calls that are open on it.
    pub(crate) async fn closed(self, caller: Arc<Caller>) {
        let mut trust = self.machine.trust();
        let revoked = async {
            // The machine outlives this future, so the wait cannot fail.
            while trust.changed().await.is_ok() && !self.is_revoked(&caller) {}
        };
        caller.close.run_until_cancelled(revoked).await;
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
        if self.is_revoked(caller) {
            // A real node gets here if it has replaced its key since it connected, or if it was removed.
            if self.machine.view().was_removed(&certificate.node) {
                return Err(was_removed(&certificate.node));
            }
            caller.close.cancel();
            return Err(Status::unavailable(
                "the root of this certificate is being replaced, and its key is not recorded for the node",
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
                return Err(unknown_node(&view, &certificate.node));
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

/// The error for a node that the state lacks. A node that is denied permission removes its containers, so a restored
/// cluster does that only if it has recorded the removal.
pub(crate) fn unknown_node(view: &Store, node: &NodeId) -> Status {
    if view.recovery().is_none() || view.was_removed(node) {
        return was_removed(node);
    }
    Status::failed_precondition(format!(
        "node {node} is not in the backup that this swarm was restored from, and its containers keep running until \
         `starling swarm leave --force`"
    ))
}

/// The error for a node that is no longer in the cluster. The text is Docker's.
fn was_removed(node: &NodeId) -> Status {
    Status::permission_denied(format!(
        "Permission denied: node {node} was removed from swarm"
    ))
}

#[cfg(test)]
mod tests;
