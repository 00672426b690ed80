//! Renewals and reports of nodes, which prove their keys against the records in the state.

use super::{CaService, unusable};
use crate::control::Failed;
use crate::driver::ProposalError;
use consensus::Member;
use model::control::ControlError;
use model::trust::CertificateRecord;
use model::{Change, Cluster, Node, Role};
use pki::{Proof, roots};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;
use wire::pb::ca as pb;

/// How long a manager without a leader keeps a watch open. An election takes about a second, so after this the manager
/// is probably cut off and would miss a change.
const LEADERLESS_LIMIT: Duration = Duration::from_secs(5);

impl CaService {
    fn authenticate(&self, proof: &Proof) -> Result<(Arc<Cluster>, Arc<Node>), ControlError> {
        let cluster = self.cluster()?;
        let view = self.machine.view();
        let Some(node) = view.node(&proof.node).cloned() else {
            let refusal = crate::auth::unknown_node(&view, &proof.node);
            return Err(ControlError::FailedPrecondition(refusal.message().into()));
        };
        drop(view);
        let checked = proof.check(&cluster.id, &cluster.ca, node.certificate.as_ref());
        checked.map_err(unusable)?;
        Ok((cluster, node))
    }

    /// The local state, if it may answer in place of a leader; otherwise `error`.
    pub(super) fn without_leader(
        &self,
        error: ControlError,
        proof: &Proof,
    ) -> Result<Arc<Cluster>, ControlError> {
        let (ControlError::Unavailable(_), Ok((cluster, node))) =
            (&error, self.authenticate(proof))
        else {
            return Err(error);
        };
        let members = self.machine.members();
        let is_allowed = needs_no_leader(&cluster, &members.borrow(), &node, proof);
        match is_allowed {
            true => Ok(cluster),
            false => Err(error),
        }
    }

    async fn record(&self, node: &Node, record: CertificateRecord) -> Result<(), Failed> {
        if node.certificate.as_ref() == Some(&record) {
            return Ok(());
        }
        let id = node.id.clone();
        let changes = vec![Change::SetNodeCertificate { id, record }];
        let proposed = self.driver.propose(changes).await;
        proposed.map_err(|error| match error {
            ProposalError::Lost => Failed::Again(error.to_string().into()),
            ProposalError::Refused(_) => {
                Failed::Final(ControlError::Unimplemented(error.to_string()))
            }
        })
    }

    pub(super) async fn renew_here(
        &self,
        request: &pb::RenewRequest,
        proof: &Proof,
    ) -> Result<pb::IssueReply, Failed> {
        let (cluster, node) = self.authenticate(proof).map_err(Failed::Final)?;
        if proof.is_standby(node.certificate.as_ref()) {
            if proof.requested_key != proof.key {
                return Err(Failed::Final(unusable(pki::CaError::OtherKey)));
            }
            if node.role == Role::Manager {
                let reply = self.renew_standby(&cluster, &request.csr_pem, &node.id);
                return reply.map_err(Failed::Final);
            }
        }
        if let Some(record) = &node.certificate
            && proof.requested_key != proof.key
        {
            // Both keys count until the node reports the new one, because it may never get or store this response.
            let record = CertificateRecord {
                key: proof.key.clone(),
                next_key: proof.requested_key.clone(),
                ..record.clone()
            };
            self.record(&node, record).await?;
        }
        let reply = self.sign(&cluster, &request.csr_pem, &node.id, node.role);
        reply.map_err(Failed::Final)
    }

    pub(super) async fn report_here(
        &self,
        request: &pb::ReportRequest,
        proof: &Proof,
    ) -> Result<pb::ReportReply, Failed> {
        let (cluster, node) = self.authenticate(proof).map_err(Failed::Final)?;
        let signer = std::iter::once(cluster.signer().cert_pem.as_str());
        let current = request.roots_pem == cluster.roots()
            && roots::issuer(&proof.certificate, signer).is_some();
        let (old, key) = (node.certificate.as_ref(), proof.key.clone());
        // An outdated node is about to renew, so a record of its roots would only cost a log entry.
        let fresh = current.then(|| roots::current_record(&cluster, key.clone()));
        let record = fresh.or_else(|| old.cloned());
        let record = match (record, old) {
            // A locked manager confirms the phases with its standby identity, and its own key stays on record.
            (record, old) if node.role == Role::Manager && proof.is_standby(old) => {
                record.zip(old).map(|(record, old)| CertificateRecord {
                    key: old.key.clone(),
                    next_key: old.next_key.clone(),
                    standby_key: key,
                    ..record
                })
            }
            (record, old) => record.map(|record| CertificateRecord {
                next_key: old
                    .filter(|old| old.key == key)
                    .map(|old| old.next_key.clone())
                    .unwrap_or_default(),
                standby_key: request.standby_key.clone(),
                key,
                ..record
            }),
        };
        if let Some(record) = record {
            self.record(&node, record).await?;
        }
        let serial = cluster.trust.serial;
        Ok(pb::ReportReply { current, serial })
    }

    /// Waits until the cluster's trust has changed from the one with this serial number.
    pub(super) async fn changed_from(&self, serial: u64) -> Result<(), Status> {
        let (mut trust, mut leadership) = (self.machine.trust(), self.raft.leadership());
        let stopped = || Status::unavailable("this manager is shutting down");
        loop {
            let (leads, has_leader) = {
                let state = leadership.borrow_and_update();
                (state.is_leader, state.leader.is_some())
            };
            // A follower may be behind the caller. The leader is behind only after a recovery from older state.
            let known = *trust.borrow_and_update();
            if known > serial || (leads && known != serial) {
                return Ok(());
            }
            let event = async {
                tokio::select! {
                    changed = trust.changed() => changed,
                    changed = leadership.changed() => changed,
                }
            };
            let changed = match has_leader {
                true => event.await,
                false => timeout(LEADERLESS_LIMIT, event)
                    .await
                    .map_err(|_| crate::control::forward::status(&ControlError::no_leader()))?,
            };
            changed.map_err(|_| stopped())?;
        }
    }
}

/// A manager that has missed a rotation cannot vote until it is renewed, and there may be no leader without its vote.
/// Its issuer must be one that this state has replaced, so that an older state undoes no rotation.
fn needs_no_leader(cluster: &Cluster, members: &[Member], node: &Node, proof: &Proof) -> bool {
    let is_member = members.iter().any(|it| it.node_id == node.id.as_str());
    // Neither a standby key nor a new one, which only a leader can record.
    let is_own_key = proof.requested_key == proof.key
        && node.certificate.iter().any(|it| it.has_key(&proof.key));
    let replaced = cluster.endorsements().map(|it| it.signer_pem.as_str());
    let replaced = replaced.filter(|root| *root != cluster.signer().cert_pem);
    let is_behind = roots::issuer(&proof.certificate, replaced).is_some();
    node.role == Role::Manager && is_member && is_own_key && is_behind
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::cluster::{JoinSecret, RootCa};
    use model::trust::{Phase, Rotation};
    use pki::{CertificateAuthority, Issued, new_key, signing_request};

    /// A manager that has missed a rotation, and the state of the manager that it asks.
    struct Case {
        old: RootCa,
        cluster: Cluster,
        members: Vec<Member>,
        node: Node,
        proof: Proof,
    }

    impl Case {
        /// Checks that the manager is renewed, and that it no longer is after `change`.
        fn is_refused_after(change: fn(&mut Case)) {
            let create = || CertificateAuthority::create().unwrap();
            let (old, ca) = (create(), create());
            let mut cluster = Cluster {
                id: "cluster".into(),
                meta: Default::default(),
                spec: Default::default(),
                ca,
                trust: Default::default(),
                users: Default::default(),
                backups: Default::default(),
                volume_backups: Default::default(),
                receivers: Vec::new(),
                reboots: Default::default(),
                encryption: Default::default(),
                routing: Default::default(),
                worker_token: JoinSecret("worker".into()),
                manager_token: JoinSecret("manager".into()),
                tokens: Vec::new(),
            };
            cluster.trust.endorsements = vec![roots::endorse(&old, &cluster.ca.cert_pem).unwrap()];
            let proof = signed_by(&old);
            let node = Node {
                id: proof.node.clone(),
                meta: Default::default(),
                spec: Default::default(),
                role: Role::Manager,
                description: None,
                status: Default::default(),
                manager: None,
                certificate: Some(roots::current_record(&cluster, proof.key.clone())),
                copies: Default::default(),
            };
            let members = vec![Member {
                raft_id: 1,
                node_id: node.id.to_string(),
                addr: "127.0.0.1:2377".into(),
                voter: true,
            }];
            let mut case = Case {
                old,
                cluster,
                members,
                node,
                proof,
            };
            let is_renewed =
                |it: &Case| needs_no_leader(&it.cluster, &it.members, &it.node, &it.proof);
            assert!(is_renewed(&case));
            change(&mut case);
            assert!(!is_renewed(&case));
        }

        /// Gives the node a recorded key with a certificate from `ca`.
        fn certify(&mut self, ca: &RootCa) {
            self.proof = signed_by(ca);
            let key = self.proof.key.clone();
            self.node.certificate = Some(roots::current_record(&self.cluster, key));
        }
    }

    fn signed_by(ca: &RootCa) -> Proof {
        let request = signing_request(&new_key().unwrap()).unwrap();
        let issued = Issued {
            node: &"n0de".into(),
            role: Role::Manager,
            cluster: &"cluster".into(),
            validity: Duration::from_secs(3600),
        };
        let authority = CertificateAuthority::load(ca).unwrap();
        let certificate = authority.issue(&request, &issued).unwrap();
        Proof::read(&request, &certificate, &[]).unwrap()
    }

    #[test]
    fn a_worker_needs_a_leader() {
        Case::is_refused_after(|it| it.node.role = Role::Worker);
    }

    #[test]
    fn a_manager_outside_the_group_needs_a_leader() {
        Case::is_refused_after(|it| it.members[0].node_id = "other".into());
    }

    #[test]
    fn a_new_standby_or_unrecorded_key_needs_a_leader() {
        Case::is_refused_after(|it| it.proof.requested_key = "new".into());
        Case::is_refused_after(|it| {
            let record = it.node.certificate.as_mut().unwrap();
            record.standby_key = std::mem::replace(&mut record.key, "own".into());
        });
        Case::is_refused_after(|it| it.node.certificate = None);
    }

    #[test]
    fn a_current_or_newer_certificate_needs_a_leader() {
        Case::is_refused_after(|it| {
            let current = it.cluster.ca.clone();
            it.certify(&current);
        });
        Case::is_refused_after(|it| it.certify(&CertificateAuthority::create().unwrap()));
    }

    #[test]
    fn a_root_that_has_endorsed_its_successor_but_still_signs_is_not_replaced() {
        Case::is_refused_after(|it| {
            it.cluster.trust.rotation = Some(Rotation {
                to: std::mem::replace(&mut it.cluster.ca, it.old.clone()),
                endorsement: it.cluster.trust.endorsements.remove(0),
                phase: Phase::Reverting,
                skips_absent: false,
            });
        });
    }
}
