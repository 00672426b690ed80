//! Keeps the node's certificate and roots up to date: renews before the expiry, and follows rotations of the CA.
//!
//! The node reports what it has on disk. If the CA answers that this is outdated, the node renews and reports again.
//! Then it waits at a manager for the next change. This needs no session and no valid certificate.

use super::local_node::{LocalNode, RETRY_DELAY};
use super::{SwarmError, ca_client};
use backoff::Backoff;
use model::Role;
use pki::random;
use pki::{CertificateAuthority, Identity, Issued};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::sync::watch;
use tokio::time::sleep;

/// The maximum interval between checks of the certificate's expiry. Timers stand still while the host is suspended, and
/// the clock may be changed.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The delay after the first failure. It doubles up to [`RETRY_DELAY`].
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The remedy for a node that the managers cannot accept, or that cannot accept them.
const JOIN_AGAIN: &str = "run 'starling swarm leave --force' here, which stops this node's tasks, and join the swarm again";

/// The state of the renewals of one node. Whoever replaces its identity holds the lock on this.
#[derive(Default)]
pub(super) struct Renewals {
    /// Whether the identity in use is not on disk yet.
    unwritten: bool,
}

impl LocalNode {
    /// Runs as long as the node is in the swarm. `role` receives a role that the node learns of only from the CA.
    pub(super) async fn keep_renewing(self: Arc<Self>, role: watch::Sender<Option<Role>>) {
        let fraction = random::fraction();
        let due = || self.identity().renew_in(SystemTime::now(), fraction);
        let new_backoff = || Backoff::new(FIRST_RETRY_DELAY, RETRY_DELAY);
        let mut backoff = new_backoff();
        loop {
            let is_due = due().is_zero();
            let updated = self.update_identity(is_due, &role).await;
            self.note_refusal(updated.as_ref().err());
            match updated {
                Ok(serial) => {
                    // If this host's clock and the CA's are far apart, even a new certificate is due.
                    if !(is_due && due().is_zero()) {
                        backoff = new_backoff();
                    }
                    let until_due = async {
                        while !due().is_zero() {
                            sleep(due().min(MAX_CHECK_INTERVAL)).await;
                        }
                    };
                    let managers = self.managers_to_ask();
                    tokio::select! {
                        () = until_due => {}
                        changed = ca_client::watch(&self.connector, &managers, serial) => if changed { continue },
                    }
                }
                Err(error) if is_due && due().is_zero() => {
                    tracing::warn!(%error, "the certificate of this node was not renewed; trying again");
                }
                Err(error) => {
                    tracing::debug!(%error, "the CA has not confirmed this node's certificate")
                }
            }
            sleep(backoff.next_pause() + ca_client::next_turn(&self.connector)).await;
        }
    }

    /// Gets what the node lacks, and has the CA confirm it. Returns the serial number of the cluster's trust.
    async fn update_identity(
        &self,
        is_due: bool,
        role: &watch::Sender<Option<Role>>,
    ) -> Result<u64, SwarmError> {
        if is_due {
            self.renew(Some(role)).await?;
        }
        if let Some(serial) = self.report().await? {
            return Ok(serial);
        }
        let renewed = self.renew_remotely(None, Some(role)).await;
        renewed.inspect_err(|error| {
            tracing::warn!(%error, "this node cannot follow the rotation of the CA; trying again");
        })?;
        let changed = || SwarmError::Refused("the roots of the cluster changed again".into());
        self.report().await?.ok_or_else(changed)
    }

    /// Reports the identity once it is on disk. Returns `None` if it is outdated.
    pub(super) async fn report(&self) -> Result<Option<u64>, SwarmError> {
        let mut renewals = self.renewals.lock().await;
        self.write_identity(&mut renewals)?;
        // An unreadable standby identity is of no use, and is replaced.
        let standby = self.paths.load_standby().ok().flatten();
        ca_client::report(&self.identity(), standby.as_ref(), &self.managers_to_ask()).await
    }

    /// Renews the certificate, with the same key.
    pub(super) async fn renew(
        &self,
        role: Option<&watch::Sender<Option<Role>>>,
    ) -> Result<(), SwarmError> {
        {
            let mut renewals = self.renewals.lock().await;
            if let Some(renewed) = self.renew_here(&self.identity()) {
                return self.adopt(&mut renewals, renewed?);
            }
        }
        self.renew_remotely(None, role).await
    }

    /// Replaces the node's key. When this returns, the CA no longer renews a certificate for the old one.
    pub(super) async fn renew_key(&self) -> Result<(), SwarmError> {
        let key = pki::new_key().map_err(SwarmError::refused)?;
        self.renew_remotely(Some(key), None).await?;
        self.report().await.map(drop)
    }

    async fn renew_remotely(
        &self,
        new_key: Option<String>,
        role: Option<&watch::Sender<Option<Role>>>,
    ) -> Result<(), SwarmError> {
        let mut renewals = self.renewals.lock().await;
        if new_key.is_some() {
            // The CA knows two keys at most, and the one on disk must stay among them.
            self.write_identity(&mut renewals)?;
        }
        let identity = self.identity();
        let renewed = ca_client::renew_with(&identity, new_key, &self.managers_to_ask()).await?;
        if renewed.role() != identity.role() {
            // Without a valid certificate, the agent has no session in which it could learn of the role.
            if let Some(role) = role {
                role.send_if_modified(|role| role.replace(renewed.role()) != Some(renewed.role()));
            }
            // A manager certificate without Raft membership state would not survive a restart.
            let text =
                "the role of this node is being changed, which also issues a new certificate";
            return Err(SwarmError::Refused(text.into()));
        }
        self.adopt(&mut renewals, renewed)
    }

    /// Uses the certificate before storing it: the disk may stay full until the old one has expired.
    fn adopt(&self, renewals: &mut Renewals, renewed: Identity) -> Result<(), SwarmError> {
        let replaced = self.credentials().replace(renewed);
        replaced.map_err(SwarmError::refused)?;
        renewals.unwritten = true;
        self.write_identity(renewals)?;
        tracing::info!("the certificate of this node was renewed");
        Ok(())
    }

    fn write_identity(&self, renewals: &mut Renewals) -> Result<(), SwarmError> {
        if renewals.unwritten {
            let stored = self.paths.store_identity(&self.identity());
            stored.map_err(SwarmError::refused).inspect_err(|error| {
                tracing::warn!(%error, "the new certificate of this node is not on disk yet");
            })?;
            renewals.unwritten = false;
        }
        Ok(())
    }

    /// The known managers. Workers begin at a random one, so that they spread over them. This node's own manager comes
    /// last: if it has missed a rotation, it knows no leader.
    pub(super) fn managers_to_ask(&self) -> Vec<String> {
        let mut managers = self.other_managers();
        if self.manager.is_none() {
            let first = usize::from_ne_bytes(random::bytes()) % managers.len().max(1);
            managers.rotate_left(first);
        }
        // A node whose certificate has expired has no session in which it could learn a new address.
        managers.splice(..0, self.hint.borrow().clone());
        if self.manager.is_some() {
            let own = self.state().advertise_addr.clone();
            managers.push(self.connector.shortcut(&own).unwrap_or(own));
        }
        managers
    }

    /// Keeps a refusal that retries do not end for `info`, and logs it once, because the agent only sees that TLS fails.
    fn note_refusal(&self, error: Option<&SwarmError>) {
        let refusal = match error {
            None => String::new(),
            Some(SwarmError::Remote { code, text }) if ca_client::is_final(code) => format!(
                "the managers do not renew the certificate of this node: {text}; {JOIN_AGAIN}"
            ),
            Some(error @ SwarmError::Untrusted(_)) => format!(
                "{error}. If the swarm was restored from a backup that is older than a rotation of its CA, {JOIN_AGAIN}"
            ),
            Some(_) => return,
        };
        if self.refusal.send_replace(refusal.clone()) != refusal && !refusal.is_empty() {
            tracing::error!("{refusal}");
        }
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
        // The local state may be old, so it must not change the issuer.
        let next = cluster.trust.rotation.iter().map(|rotation| &rotation.to);
        let mut cas = next.chain([&cluster.ca]);
        let ca = cas.find(|ca| ca.cert_pem == identity.issuer_pem())?;
        let renew = || {
            let ca = CertificateAuthority::load(ca).map_err(SwarmError::refused)?;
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
