//! The gRPC service through which the leader leases addresses to standalone containers.

use crate::auth::Authorizer;
use crate::control::LocalControl;
use crate::driver::ProposalError;
use model::network::StandaloneContainer;
use model::{Change, Network, NetworkId, NodeId, Refusal};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use store::{FindError, Store};
use tonic::{Request, Response, Status};
use wire::pb::guests::guests_server::Guests;
use wire::pb::guests::{FindRequest, JoinRequest, LeaveReply, LeaveRequest};
use wire::pb::objects;

/// The length of a container ID. Task and node IDs are shorter, so a container cannot impersonate either.
const ID_DIGITS: usize = 64;
/// Limits on the total bytes of a container's names, and on the standalone containers per node. They bound what a
/// worker can add to the state to a few MiB.
const MAX_NAME_BYTES: usize = 4096;
const MAX_STANDALONE_CONTAINERS_PER_NODE: usize = 2048;

pub(crate) struct StandaloneContainerService {
    pub(crate) authorizer: Authorizer,
    pub(crate) here: LocalControl,
    /// Ensures that concurrent requests get consecutive addresses.
    pub(crate) memory: Mutex<allocator::Memory>,
}

impl StandaloneContainerService {
    /// Authenticates the caller, then waits for a read barrier to confirm leadership and an up-to-date state.
    async fn caller<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        let node = self.authorizer.node(request)?;
        let current = self.here.raft.read_barrier().await;
        current.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(node)
    }

    fn decide(
        &self,
        node: NodeId,
        asked: JoinRequest,
    ) -> Result<(NetworkId, Arc<StandaloneContainer>), Status> {
        let JoinRequest {
            network,
            container,
            names,
            addresses,
        } = asked;
        if container.len() != ID_DIGITS || !container.bytes().all(|b| b.is_ascii_hexdigit()) {
            return Err(Status::invalid_argument("invalid container ID"));
        }
        if names.iter().map(|name| name.len() + 1).sum::<usize>() > MAX_NAME_BYTES {
            return Err(Status::invalid_argument(format!(
                "the aliases of a container are limited to {MAX_NAME_BYTES} bytes in total"
            )));
        }
        let requested_addresses: Result<Vec<IpAddr>, _> =
            addresses.iter().map(|a| a.parse()).collect();
        let requested_addresses =
            requested_addresses.map_err(|_| Status::invalid_argument("invalid IP address"))?;
        let view = self.here.machine.view();
        let network = attachable(&view, &network)?;
        if network
            .standalone_containers
            .get(&container)
            .is_some_and(|known| known.node != node)
        {
            return Err(Status::permission_denied(
                "the container belongs to another node",
            ));
        }
        let standalone_containers = view
            .networks()
            .flat_map(|network| network.standalone_containers.values());
        if standalone_containers
            .filter(|standalone_container| standalone_container.node == node)
            .count()
            >= MAX_STANDALONE_CONTAINERS_PER_NODE
        {
            return Err(Status::failed_precondition(format!(
                "this node has {MAX_STANDALONE_CONTAINERS_PER_NODE} containers on overlay networks: stop some"
            )));
        }
        let mut memory = isolation::lock(&self.memory);
        let addresses = allocator::standalone_container_addresses(
            &view,
            &mut memory,
            network,
            &container,
            &requested_addresses,
        );
        let addresses = addresses.map_err(Status::failed_precondition)?;
        let standalone_container = StandaloneContainer {
            container,
            node,
            names,
            addresses,
        };
        Ok((network.id.clone(), Arc::new(standalone_container)))
    }

    async fn propose(&self, change: Change) -> Result<(), Status> {
        let proposed = self.here.driver.propose(vec![change]).await;
        proposed.map_err(|error| match error {
            ProposalError::Refused(Refusal::NotNow(why)) => Status::failed_precondition(why),
            // A concurrent change won, perhaps a task that took the address. A retry is decided again.
            error => Status::unavailable(error.to_string()),
        })
    }
}

fn attachable<'a>(view: &'a Store, reference: &str) -> Result<&'a Network, Status> {
    let network = view.find_network(reference).map_err(|error| match error {
        FindError::NotFound { .. } => Status::not_found(error.to_string()),
        FindError::Ambiguous { .. } => Status::invalid_argument(error.to_string()),
    })?;
    if !network.spec.attachable {
        return Err(Status::permission_denied(format!(
            "network {reference} not manually attachable: create it with --attachable"
        )));
    }
    Ok(network)
}

#[async_impl::async_impl]
impl Guests for StandaloneContainerService {
    async fn find(
        &self,
        request: Request<FindRequest>,
    ) -> Result<Response<objects::Network>, Status> {
        self.caller(&request).await?;
        let view = self.here.machine.view();
        let mut network = attachable(&view, &request.get_ref().reference)?.clone();
        network.standalone_containers.clear();
        Ok(Response::new((&network).into()))
    }

    async fn join(
        &self,
        request: Request<JoinRequest>,
    ) -> Result<Response<objects::StandaloneContainer>, Status> {
        let node = self.caller(&request).await?;
        let (network, standalone_container) = self.decide(node, request.into_inner())?;
        let answer = standalone_container.as_ref().into();
        self.propose(Change::PutStandaloneContainer {
            network,
            standalone_container,
        })
        .await?;
        Ok(Response::new(answer))
    }

    async fn leave(&self, request: Request<LeaveRequest>) -> Result<Response<LeaveReply>, Status> {
        let node = self.caller(&request).await?;
        let LeaveRequest { network, container } = request.into_inner();
        let network = NetworkId::from(network);
        let is_own = {
            let view = self.here.machine.view();
            let standalone_container = view
                .network(&network)
                .and_then(|n| n.standalone_containers.get(&container));
            standalone_container
                .is_some_and(|standalone_container| standalone_container.node == node)
        };
        if is_own {
            self.propose(Change::RemoveStandaloneContainer { network, container })
                .await?;
        }
        Ok(Response::new(LeaveReply {}))
    }
}
