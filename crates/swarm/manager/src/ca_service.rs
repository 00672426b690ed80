//! The CA's gRPC service. Callers need no client certificate, because each request carries its own proof.

mod records;

use crate::auth::Caller;
use crate::control::forward::{self, status};
use crate::control::{Failed, LEADER_WAIT, LeaderChannel, Route};
use crate::dispatcher::Sessions;
use crate::driver::{DriverHandle, ProposalError};
use crate::machine::Machine;
use consensus::Raft;
use model::control::ControlError;
use model::node::NodeStatus;
use model::{
    Availability, Change, Cluster, Labels, Meta, Node, NodeId, NodeSpec, Refusal, Role, id,
};
use pki::{CertificateAuthority, Issued, JoinToken, Proof, requested_key, roots};
use ring::digest::{SHA256, digest};
use std::sync::Arc;
use tonic::{Request, Response, Status};
use wire::pb::ca as pb;
use wire::pb::ca::ca_server::Ca;

/// Docker's error for an invalid token.
const NO_TOKEN: &str = "A valid join token is necessary to join this cluster";

/// Issues and renews certificates on the leader. Other managers forward the calls.
#[derive(Clone)]
pub(crate) struct CaService {
    pub(crate) machine: Arc<Machine>,
    pub(crate) raft: Raft,
    pub(crate) driver: DriverHandle,
    pub(crate) leader: Arc<LeaderChannel>,
    pub(crate) sessions: Arc<Sessions>,
}

#[async_impl::async_impl]
impl Ca for CaService {
    async fn root(&self, _: Request<pb::RootRequest>) -> Result<Response<pb::RootReply>, Status> {
        let cluster = self.cluster().map_err(|e| status(&e))?;
        Ok(Response::new(pb::RootReply {
            cert_pem: cluster.ca.cert_pem.clone(),
            endorsements: cluster.endorsements().map(Into::into).collect(),
            cluster: cluster.id.to_string(),
            newest_format: wire::log::formats::NEWEST,
        }))
    }

    async fn issue(
        &self,
        request: Request<pb::IssueRequest>,
    ) -> Result<Response<pb::IssueReply>, Status> {
        let from = Caller::of(&request)?.addr().ip().to_canonical();
        let request = request.into_inner();
        // Check before forwarding, so that unauthenticated callers cannot keep the leader busy.
        let (role, _) = self.grant_of(&request.token).map_err(|e| status(&e))?;
        if request.check_only {
            return Ok(Response::new(pb::IssueReply {
                role: wire_role(role),
                ..Default::default()
            }));
        }
        // Most releases below the floor send the same request as the floor's, and are refused at their first session.
        if !request.reports {
            let why = model::feature::refusal_below_floor(&from.to_string(), "");
            return Err(Status::failed_precondition(why));
        }
        let request = &request;
        let attempt = |route| async move {
            match route {
                Route::Local => {
                    self.catch_up().await?;
                    let issued = self.issue_here(request).await;
                    // Retrying is safe: the same request yields the same node.
                    issued.map_err(Failed::from)
                }
                Route::Remote(_) if request.forwarded => again(),
                Route::Remote(channel) => {
                    let mut request = request.clone();
                    request.forwarded = true;
                    let reply = forward::ca(channel).issue(request).await;
                    let reply = reply.map_err(|status| forward::classify_status(&status))?;
                    Ok(reply.into_inner())
                }
            }
        };
        let reply = self.leader.ask(LEADER_WAIT, attempt).await;
        reply.map(Response::new).map_err(|e| status(&e))
    }

    async fn renew(
        &self,
        request: Request<pb::RenewRequest>,
    ) -> Result<Response<pb::IssueReply>, Status> {
        let request = &request.into_inner();
        let proof = Proof::read(&request.csr_pem, &request.cert_pem, &request.approval);
        let proof = &proof.map_err(|error| status(&unusable(error)))?;
        let attempt = |route| async move {
            match route {
                Route::Local => {
                    self.catch_up().await?;
                    self.renew_here(request, proof).await
                }
                Route::Remote(_) if request.forwarded => again(),
                Route::Remote(channel) => {
                    let mut request = request.clone();
                    request.forwarded = true;
                    let reply = forward::ca(channel).renew(request).await;
                    let reply = reply.map_err(|status| forward::classify_status(&status))?;
                    Ok(reply.into_inner())
                }
            }
        };
        let reply = self.leader.ask(LEADER_WAIT, attempt).await;
        let reply = reply.or_else(|error| {
            let cluster = self.without_leader(error, proof)?;
            self.sign(&cluster, &request.csr_pem, &proof.node, Role::Manager)
        });
        reply.map(Response::new).map_err(|e| status(&e))
    }

    async fn report(
        &self,
        request: Request<pb::ReportRequest>,
    ) -> Result<Response<pb::ReportReply>, Status> {
        let request = &request.into_inner();
        let proof = Proof::read(&request.csr_pem, &request.cert_pem, &[]);
        let proof = &proof.map_err(|error| status(&unusable(error)))?;
        let attempt = |route| async move {
            match route {
                Route::Local => {
                    self.catch_up().await?;
                    self.report_here(request, proof).await
                }
                Route::Remote(_) if request.forwarded => again(),
                Route::Remote(channel) => {
                    let mut request = request.clone();
                    request.forwarded = true;
                    let reply = forward::ca(channel).report(request).await;
                    let reply = reply.map_err(|status| forward::classify_status(&status))?;
                    Ok(reply.into_inner())
                }
            }
        };
        let reply = self.leader.ask(LEADER_WAIT, attempt).await;
        let reply = reply.or_else(|error| {
            let cluster = self.without_leader(error, proof)?;
            Ok(pb::ReportReply {
                current: false,
                serial: cluster.trust.serial,
            })
        });
        reply.map(Response::new).map_err(|e| status(&e))
    }

    async fn watch(
        &self,
        request: Request<pb::WatchRequest>,
    ) -> Result<Response<pb::WatchReply>, Status> {
        self.changed_from(request.into_inner().serial).await?;
        Ok(Response::new(pb::WatchReply {}))
    }
}

/// Rejects a forwarded call that reached a follower, so that it is not forwarded twice.
fn again<T>() -> Result<T, Failed> {
    Err(Failed::from(ControlError::not_leader()))
}

fn unusable(error: pki::CaError) -> ControlError {
    match error {
        pki::CaError::Authority(_) | pki::CaError::Make(_) => {
            ControlError::FailedPrecondition(error.to_string())
        }
        _ => ControlError::InvalidArgument(error.to_string()),
    }
}

impl CaService {
    fn cluster(&self) -> Result<Arc<Cluster>, ControlError> {
        let cluster = self.machine.view().cluster().cloned();
        cluster.ok_or_else(|| ControlError::Unavailable("this manager has no state yet".into()))
    }

    /// Waits for a read barrier. A leader that was just partitioned may have missed new tokens and removals.
    async fn catch_up(&self) -> Result<(), Failed> {
        let current = self.raft.read_barrier().await;
        current
            .map(drop)
            .map_err(|error| Failed::Again(error.to_string().into()))
    }

    /// The role and labels that a token grants. Always compares all secrets, even after a match.
    fn grant_of(&self, token: &str) -> Result<(Role, Labels), ControlError> {
        let refused = || ControlError::InvalidArgument(NO_TOKEN.into());
        let cluster = self.cluster()?;
        let token = JoinToken::parse(token).map_err(|_| refused())?;
        let mut grant = None;
        if token.has_secret(&cluster.worker_token) {
            grant = Some((Role::Worker, Labels::new()));
        }
        for labelled in &cluster.tokens {
            if token.has_secret(&labelled.secret) {
                grant = Some((labelled.role, labelled.labels.clone()));
            }
        }
        if token.has_secret(&cluster.manager_token) {
            grant = Some((Role::Manager, Labels::new()));
        }
        if token.check_root(&cluster.ca.cert_pem).is_err() {
            return Err(refused());
        }
        grant.ok_or_else(refused)
    }

    async fn issue_here(&self, request: &pb::IssueRequest) -> Result<pb::IssueReply, ControlError> {
        // Check again: the token may have been rotated on the leader.
        let (role, labels) = self.grant_of(&request.token)?;
        let cluster = self.cluster()?;
        let key = requested_key(&request.csr_pem).map_err(unusable)?;
        let availability = model_availability(request.availability)?;
        // The ID is derived from the request, which is signed with a new key. A joining node that retries after a lost
        // response therefore gets the same ID.
        let node = node_of(&request.csr_pem);
        let reply = self.sign(&cluster, &request.csr_pem, &node, role)?;
        let object = Node {
            copies: Default::default(),
            certificate: Some(roots::current_record(&cluster, key)),
            id: node.clone(),
            meta: Meta::default(),
            spec: NodeSpec {
                role,
                availability,
                labels,
                ..NodeSpec::default()
            },
            role,
            description: None,
            status: NodeStatus::default(),
            manager: None,
        };
        let known = self.machine.view().node(&node).map(|n| n.spec.role);
        match known {
            Some(known) if known == role => return Ok(reply),
            Some(_) => return Err(ControlError::InvalidArgument(NO_TOKEN.into())),
            None => {}
        }
        match self
            .driver
            .propose(vec![Change::CreateNode(Box::new(object))])
            .await
        {
            Ok(()) | Err(ProposalError::Refused(Refusal::Exists { .. })) => {
                tracing::info!(%node, role = role.name(), "a node joined");
                Ok(reply)
            }
            Err(error) => Err(ControlError::Unavailable(error.to_string().into())),
        }
    }

    /// A standby key is not protected by the unlock key, so it never gets a manager's certificate.
    fn renew_standby(
        &self,
        cluster: &Cluster,
        csr_pem: &str,
        node: &NodeId,
    ) -> Result<pb::IssueReply, ControlError> {
        let issued = Issued {
            node,
            role: Role::Worker,
            cluster: &cluster.id,
            validity: cluster.spec.node_cert_expiry,
        };
        let ca = CertificateAuthority::load(cluster.signer()).map_err(unusable)?;
        Ok(pb::IssueReply {
            cert_pem: ca.issue_standby(csr_pem, &issued).map_err(unusable)?,
            ..self.sign(cluster, csr_pem, node, Role::Worker)?
        })
    }

    fn sign(
        &self,
        cluster: &Cluster,
        csr_pem: &str,
        node: &NodeId,
        role: Role,
    ) -> Result<pb::IssueReply, ControlError> {
        let issued = Issued {
            node,
            role,
            cluster: &cluster.id,
            validity: cluster.spec.node_cert_expiry,
        };
        let ca = CertificateAuthority::load(cluster.signer()).map_err(unusable)?;
        Ok(pb::IssueReply {
            node: node.to_string(),
            role: wire_role(role),
            cluster: cluster.id.to_string(),
            cert_pem: ca.issue(csr_pem, &issued).map_err(unusable)?,
            managers: self.sessions.managers(),
            roots_pem: cluster.roots(),
        })
    }
}

fn wire_role(role: Role) -> i32 {
    match role {
        Role::Worker => wire::pb::objects::Role::Worker.into(),
        Role::Manager => wire::pb::objects::Role::Manager.into(),
    }
}

fn node_of(csr_pem: &str) -> NodeId {
    let mut bytes = [0; id::ID_BYTES];
    let hash = digest(&SHA256, csr_pem.as_bytes());
    bytes.copy_from_slice(&hash.as_ref()[..id::ID_BYTES]);
    NodeId::from(id::encode(bytes))
}

fn model_availability(wire: i32) -> Result<Availability, ControlError> {
    use wire::pb::objects::Availability as Wire;
    match Wire::try_from(wire) {
        Ok(Wire::Active) => Ok(Availability::Active),
        Ok(Wire::Pause) => Ok(Availability::Pause),
        Ok(Wire::Drain) => Ok(Availability::Drain),
        Ok(Wire::Unspecified) | Err(_) => Err(ControlError::InvalidArgument(format!(
            "{wire} is not a valid node availability"
        ))),
    }
}
