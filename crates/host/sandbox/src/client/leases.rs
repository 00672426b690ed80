//! Leases of volumes, which the supervisor enforces.

use super::Supervisor;
use super::error::ClientError;
use crate::lease::VolumeLease;
use crate::protocol::Request;

impl Supervisor {
    /// Sets, extends or removes the deadline of the volume's writers, including those whose start has been sent.
    pub async fn set_lease(&self, lease: &VolumeLease) -> Result<(), ClientError> {
        let request = || Request::Lease(lease.clone());
        self.tell_all(request).await
    }

    /// Kills the writers of every volume that had this name, without letting frozen ones run.
    pub async fn revoke_lease(&self, name: &str) -> Result<(), ClientError> {
        let request = || Request::Revoke { name: name.into() };
        self.tell_all(request).await
    }
}
