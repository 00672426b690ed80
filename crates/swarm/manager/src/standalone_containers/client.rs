//! The client that a node uses to request addresses for its standalone containers from the leader.

use crate::Connector;
use crate::control::forward::classify_status;
use model::control::ControlError;
use model::network::StandaloneContainer;
use model::{Network, NetworkId};
use std::net::IpAddr;
use tonic::Status;
use tonic::transport::Channel;
// The gRPC service keeps its old name, because nodes of 0.7.0 call it.
use wire::pb::guests::guests_client::GuestsClient;
use wire::pb::guests::{FindRequest, JoinRequest, LeaveRequest};

/// A connection to the leader. After [`ControlError::Unavailable`], a call may be retried on the current leader.
#[derive(Clone)]
pub struct StandaloneContainerClient(GuestsClient<Channel>);

impl StandaloneContainerClient {
    /// Connects to the leader at `addr`.
    ///
    /// # Errors
    /// When it cannot be reached.
    pub async fn connect(
        connector: &Connector,
        addr: &str,
    ) -> Result<StandaloneContainerClient, ControlError> {
        let channel = connector.channel(addr).await;
        let channel =
            channel.map_err(|error| ControlError::Unavailable(error.to_string().into()))?;
        Ok(StandaloneContainerClient(GuestsClient::new(channel)))
    }

    /// The network with this name or id.
    ///
    /// # Errors
    /// Fails if the network does not exist or is not attachable.
    pub async fn find(mut self, reference: &str) -> Result<Network, ControlError> {
        let reference = reference.to_owned();
        let found = self
            .0
            .find(FindRequest { reference })
            .await
            .map_err(status_to_error)?;
        found.into_inner().try_into().map_err(decode_error)
    }

    /// Registers a container's names and allocates its addresses, including `requested_addresses`.
    ///
    /// # Errors
    /// As [`StandaloneContainerClient::find`], and when the addresses cannot be allocated.
    pub async fn join(
        mut self,
        network: &NetworkId,
        container: &str,
        names: &[String],
        requested_addresses: &[IpAddr],
    ) -> Result<StandaloneContainer, ControlError> {
        let request = JoinRequest {
            network: network.to_string(),
            container: container.to_owned(),
            names: names.to_vec(),
            addresses: requested_addresses
                .iter()
                .map(ToString::to_string)
                .collect(),
        };
        let standalone_container = self.0.join(request).await.map_err(status_to_error)?;
        standalone_container
            .into_inner()
            .try_into()
            .map_err(decode_error)
    }

    /// Releases the container's addresses on this network, if it has any.
    ///
    /// # Errors
    /// When the leader does not answer.
    pub async fn leave(mut self, network: &NetworkId, container: &str) -> Result<(), ControlError> {
        let request = LeaveRequest {
            network: network.to_string(),
            container: container.to_owned(),
        };
        self.0
            .leave(request)
            .await
            .map(drop)
            .map_err(status_to_error)
    }
}

fn status_to_error(status: Status) -> ControlError {
    classify_status(&status).into()
}

fn decode_error(error: wire::DecodeError) -> ControlError {
    ControlError::FailedPrecondition(format!("cannot decode the leader's response: {error}"))
}
