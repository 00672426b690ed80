//! Adds managers to the Raft group, changes their addresses and removes them.

use crate::auth::Authorizer;
use crate::connector::Connector;
use crate::control::forward::{self, status};
use crate::control::{Failed, LEADER_WAIT, LeaderChannel, Route};
use crate::machine::Machine;
use consensus::{Member, MembershipError, Raft};
use model::control::ControlError;
use model::feature::{Release, refusal_below_floor};
use model::{NodeId, Role};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use wire::pb::membership as pb;
use wire::pb::membership::membership_server::Membership;

/// How long a manager tries to join the group. It must wait for other membership changes and receive the full state.
const JOIN_WAIT: Duration = Duration::from_secs(60);

/// Docker's error when a member cannot be removed.
const QUORUM: &str = "can't remove member from the raft: this would result in a loss of quorum";

/// Changes the membership on the leader. Other managers forward the calls.
#[derive(Clone)]
pub(crate) struct MembershipService {
    pub(crate) authorizer: Authorizer,
    pub(crate) machine: Arc<Machine>,
    pub(crate) raft: Raft,
    pub(crate) leader: Arc<LeaderChannel>,
    pub(crate) connector: Connector,
}

/// Classifies a refused membership change as retryable or final.
pub(crate) fn member_error(error: MembershipError) -> Failed {
    match error {
        // A write passes this on as a `ControlError`, so only the code says that it had no effect.
        MembershipError::NotLeader { .. } => {
            ControlError::unavailable(model::reason::Code::NotLeader, error.to_string()).into()
        }
        MembershipError::InProgress => Failed::Again(error.to_string().into()),
        MembershipError::Unknown => Failed::Unknown(error.to_string().into()),
        MembershipError::WouldLoseQuorum { .. } => Failed::Final(ControlError::FailedPrecondition(
            format!("{QUORUM} ({error})"),
        )),
        _ => Failed::Final(ControlError::FailedPrecondition(error.to_string())),
    }
}

impl MembershipService {
    /// Adds a manager to the group; it is a voter when this returns.
    pub(crate) async fn join(&self, request: &pb::JoinRequest) -> Result<(), ControlError> {
        let attempt = |route| async move {
            match route {
                Route::Local => self.join_here(request).await,
                Route::Remote(_) if request.forwarded => Err(not_leading()),
                Route::Remote(channel) => {
                    let mut request = request.clone();
                    request.forwarded = true;
                    let reply = forward::membership(channel).join(request).await;
                    reply
                        .map(drop)
                        .map_err(|status| forward::classify_status(&status))
                }
            }
        };
        self.leader.ask(JOIN_WAIT, attempt).await
    }

    async fn join_here(&self, request: &pb::JoinRequest) -> Result<(), Failed> {
        let node = NodeId::from(request.node.as_str());
        let role = self.machine.view().node(&node).map(|n| n.role);
        if role != Some(Role::Manager) {
            let text = format!("node {node} is not a manager of this cluster");
            return Err(Failed::Final(ControlError::FailedPrecondition(text)));
        }
        let member = Member {
            raft_id: request.raft_id,
            node_id: request.node.clone(),
            addr: request.addr.clone(),
            voter: true,
        };
        self.check_log_format(request)?;
        self.raft.add_member(member).await.map_err(member_error)?;
        // The log format may have been raised meanwhile.
        if let Err(error) = self.check_log_format(request) {
            let removed = self.raft.remove_member(request.raft_id).await;
            removed.map_err(member_error)?;
            return Err(error);
        }
        Ok(())
    }

    fn check_log_format(&self, request: &pb::JoinRequest) -> Result<(), Failed> {
        let (view, reads) = (self.machine.view(), request.reads);
        if reads < Release::OLDEST_IN_SWARM.format() {
            let node = view.node(&NodeId::from(request.node.as_str()));
            let text = match node.and_then(|node| node.description.as_ref()) {
                Some(known) => refusal_below_floor(&known.hostname, &known.engine_version),
                None => refusal_below_floor(&request.node, ""),
            };
            return Err(Failed::Final(ControlError::FailedPrecondition(text)));
        }
        let format = view.format();
        if reads >= format {
            return Ok(());
        }
        let text = format!(
            "node {} runs a version of starling that reads the cluster's state up to format {reads}, but the state has format {format}: \
             install the version of the other managers on it, or remove hold-version from its daemon's settings, and join again",
            request.node
        );
        Err(Failed::Final(ControlError::FailedPrecondition(text)))
    }

    /// Changes the address of a member.
    pub(crate) async fn change_address(
        &self,
        request: &pb::ChangeAddressRequest,
    ) -> Result<(), ControlError> {
        let attempt = |route| async move {
            match route {
                Route::Local => self.change_address_here(request).await,
                Route::Remote(_) if request.forwarded => Err(not_leading()),
                Route::Remote(channel) => {
                    let mut request = request.clone();
                    request.forwarded = true;
                    send_address(channel, request).await
                }
            }
        };
        self.leader.ask(LEADER_WAIT, attempt).await
    }

    async fn change_address_here(&self, request: &pb::ChangeAddressRequest) -> Result<(), Failed> {
        let (members, addr) = (self.raft.members(), request.addr.clone());
        let is_caller = |it: &&Member| it.raft_id == request.raft_id && it.node_id == request.node;
        let member = members.iter().find(is_caller).cloned();
        let mut member =
            member.ok_or_else(|| member_error(MembershipError::NotFound(request.raft_id)))?;
        let is_loopback = |addr: &str| {
            addr.parse::<SocketAddr>()
                .is_ok_and(|it| it.ip().is_loopback())
        };
        let old = std::mem::replace(&mut member.addr, addr.clone());
        // A wrong address could cost the quorum, and would replace the one that workers know.
        let reached = match is_loopback(&addr) && !is_loopback(&old) {
            true => Err("other hosts cannot connect to a loopback address".to_owned()),
            false => {
                let channel = consensus::Connector::channel(&self.connector, &member).await;
                channel.map_err(|error| error.to_string())
            }
        };
        if let Err(error) = reached {
            return Err(Failed::Final(ControlError::FailedPrecondition(format!(
                "the leader cannot reach this manager at {addr}, so its address is unchanged: {error}"
            ))));
        }
        let changed = self.raft.update_address(member.raft_id, addr).await;
        changed.map_err(member_error)
    }

    /// Removes a manager from the group.
    pub(crate) async fn leave(&self, request: &pb::LeaveRequest) -> Result<(), ControlError> {
        let attempt = |route| async move {
            match route {
                Route::Local => match self.raft.remove_member(request.raft_id).await {
                    Ok(()) | Err(MembershipError::NotFound(_)) => Ok(()),
                    Err(error) => Err(member_error(error)),
                },
                Route::Remote(_) if request.forwarded => Err(not_leading()),
                Route::Remote(channel) => {
                    let mut request = request.clone();
                    request.forwarded = true;
                    let reply = forward::membership(channel).leave(request).await;
                    reply
                        .map(drop)
                        .map_err(|status| forward::classify_status(&status))
                }
            }
        };
        self.leader.ask(LEADER_WAIT, attempt).await
    }
}

/// Asks the manager behind `channel` to record a new address.
///
/// # Errors
/// [`ControlError::Unavailable`] if another manager may still succeed.
pub async fn change_address_at(
    channel: Channel,
    request: pb::ChangeAddressRequest,
) -> Result<(), ControlError> {
    Ok(send_address(channel, request).await?)
}

async fn send_address(channel: Channel, request: pb::ChangeAddressRequest) -> Result<(), Failed> {
    let reply = forward::membership(channel).change_address(request).await;
    reply
        .map(drop)
        .map_err(|status| forward::classify_status(&status))
}

/// Rejects a forwarded call that reached a follower, so that it is not forwarded twice.
fn not_leading() -> Failed {
    Failed::from(ControlError::not_leader())
}

/// Checks that a node acts only for itself, unless it is a manager that forwards another node's call.
fn check_caller(caller: &NodeId, node: &str, forwarded: bool) -> Result<(), Status> {
    if forwarded || caller.as_str() == node {
        return Ok(());
    }
    Err(Status::permission_denied(
        "Permission denied: a node can only act for itself",
    ))
}

#[async_impl::async_impl]
impl Membership for MembershipService {
    async fn join(
        &self,
        request: Request<pb::JoinRequest>,
    ) -> Result<Response<pb::JoinReply>, Status> {
        let caller = self.authorizer.manager(&request)?;
        let request = request.into_inner();
        check_caller(&caller, &request.node, request.forwarded)?;
        let joined = MembershipService::join(self, &request).await;
        joined
            .map(|()| Response::new(pb::JoinReply {}))
            .map_err(|e| status(&e))
    }

    async fn change_address(
        &self,
        request: Request<pb::ChangeAddressRequest>,
    ) -> Result<Response<pb::ChangeAddressReply>, Status> {
        let caller = self.authorizer.manager(&request)?;
        let request = request.into_inner();
        check_caller(&caller, &request.node, request.forwarded)?;
        let changed = MembershipService::change_address(self, &request).await;
        changed
            .map(|()| Response::new(pb::ChangeAddressReply {}))
            .map_err(|e| status(&e))
    }

    async fn leave(
        &self,
        request: Request<pb::LeaveRequest>,
    ) -> Result<Response<pb::LeaveReply>, Status> {
        let caller = self.authorizer.manager(&request)?;
        let request = request.into_inner();
        check_caller(&caller, &request.node, request.forwarded)?;
        let left = MembershipService::leave(self, &request).await;
        left.map(|()| Response::new(pb::LeaveReply {}))
            .map_err(|e| status(&e))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_that_a_follower_refused_had_no_effect() {
        let refused = member_error(MembershipError::NotLeader { leader: None });
        let passed_on = ControlError::from(refused);
        assert!(matches!(Failed::from(passed_on), Failed::Again(_)));
    }
}
