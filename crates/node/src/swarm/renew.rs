//! Renews the node's certificate before it expires.

use super::local_node::{LocalNode, RETRY_DELAY};
use super::{SwarmError, enter};
use model::Role;
use pki::random;
use pki::{CertificateAuthority, Identity, Issued};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::time::sleep;

/// The maximum interval between checks of the certificate's expiry, in case the clock was changed.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(3600);

impl LocalNode {
    /// Renews the certificate in time, as long as the node is in the swarm.
    pub(super) async fn keep_renewing(self: Arc<Self>) {
        let fraction = random::fraction();
        let due = || self.identity().renew_in(SystemTime::now(), fraction);
        let mut unwritten = false;
        loop {
            let done = if unwritten {
                self.write_identity()
            } else if due().is_zero() {
                self.renew().await
            } else {
                sleep(due().min(MAX_CHECK_INTERVAL)).await;
                continue;
            };
            // If only the write failed, the new certificate is already in use.
            unwritten = done.is_err() && !due().is_zero();
            if let Err(error) = done {
                tracing::warn!(%error, "the certificate of this node was not renewed; trying again");
                sleep(RETRY_DELAY).await;
            }
        }
    }

    pub(super) async fn renew(&self) -> Result<(), SwarmError> {
        let identity = self.identity();
        let renewed = match self.renew_here(&identity) {
            Some(renewed) => renewed?,
            None => {
                let managers = self.state().managers.clone();
                enter::renew(&identity, &managers).await?
            }
        };
        if renewed.role() != identity.role() {
            // A manager certificate without Raft membership state would not survive a restart.
            let text =
                "the role of this node is being changed, which also issues a new certificate";
            return Err(SwarmError::Refused(text.into()));
        }
        // Use the certificate before storing it: the disk may stay full until the old one has expired.
        self.credentials()
            .replace(renewed)
            .map_err(SwarmError::refused)?;
        self.write_identity()?;
        tracing::info!("the certificate of this node was renewed");
        Ok(())
    }

    fn write_identity(&self) -> Result<(), SwarmError> {
        let stored = self.paths.store_identity(&self.identity());
        stored.map_err(SwarmError::refused)
    }

    /// Renews locally, with the CA in the manager's state. Otherwise managers that were all down until their
    /// certificates expired could not even connect to each other.
    fn renew_here(&self, identity: &Identity) -> Option<Result<Identity, SwarmError>> {
        let manager = self.manager.as_ref()?;
        let known = manager.local(|view| {
            let cluster = view.cluster()?.clone();
            // The other managers issue the certificate for a new role.
            let role = view.node(identity.node())?.role;
            (role == Role::Manager).then_some((cluster, role))
        });
        let (cluster, role) = known?;
        let renew = || {
            let ca = CertificateAuthority::load(&cluster.ca).map_err(SwarmError::refused)?;
            let request = identity.signing_request().map_err(SwarmError::refused)?;
            let issued = Issued {
                node: identity.node(),
                role,
                cluster: &cluster.id,
                validity: cluster.spec.node_cert_expiry,
            };
            let certificate = ca.issue(&request, &issued).map_err(SwarmError::refused)?;
            identity.renewed(certificate).map_err(SwarmError::refused)
        };
        Some(renew())
    }
}
