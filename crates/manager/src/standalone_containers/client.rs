//! What a node asks of the leader for its containers.

use crate::Connector;
use crate::control::forward::failed;
use model::control::ControlError;
use model::network::StandaloneContainer;
use model::{Network, NetworkId};
use std::net::IpAddr;
use tonic::transport::Channel;
use tonic::{Code, Status};
use wire::pb::guests::guests_client::GuestsClient;
use wire::pb::guests::{FindRequest, JoinRequest, LeaveRequest};

/// A connection to the leader. After [`ControlError::Unavailable`] whoever leads then may be asked the same again.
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
        let channel = channel.map_err(|error| ControlError::Unavailable(error.to_string()))?;
        Ok(StandaloneContainerClient(GuestsClient::new(channel)))
    }

    /// The network with this name or id.
    ///
    /// # Errors
    /// When there is none, or it is not attachable.
    pub async fn find(mut self, reference: &str) -> Result<Network, ControlError> {
        let reference = reference.to_owned();
        let found = self
            .0
            .find(FindRequest { reference })
            .await
            .map_err(refused)?;
        found.into_inner().try_into().map_err(unintelligible)
    }

    /// Gives a container of this node names and addresses, among them the `chosen` ones.
    ///
    /// # Errors
    /// As [`StandaloneContainerClient::find`], and when the addresses cannot be had.
    pub async fn join(
        mut self,
        network: &NetworkId,
        container: &str,
        names: &[String],
        chosen: &[IpAddr],
    ) -> Result<StandaloneContainer, ControlError> {
        let request = JoinRequest {
            network: network.to_string(),
            container: container.to_owned(),
            names: names.to_vec(),
            addresses: chosen.iter().map(ToString::to_string).collect(),
        };
        let standalone_container = self.0.join(request).await.map_err(refused)?;
        standalone_container
            .into_inner()
            .try_into()
            .map_err(unintelligible)
    }

    /// Gives back what a container of this node has there, if anything.
    ///
    /// # Errors
    /// When the leader does not answer.
    pub async fn leave(mut self, network: &NetworkId, container: &str) -> Result<(), ControlError> {
        let request = LeaveRequest {
            network: network.to_string(),
            container: container.to_owned(),
        };
        self.0.leave(request).await.map(drop).map_err(refused)
    }
}

fn refused(status: Status) -> ControlError {
    if status.code() == Code::Unimplemented {
        let text = "the leader's version of Starling is older and lets no container onto an overlay network: upgrade all managers";
        return ControlError::Unimplemented(text.into());
    }
    failed(&status).into()
}

fn unintelligible(error: wire::DecodeError) -> ControlError {
    ControlError::FailedPrecondition(format!("the leader's answer cannot be understood: {error}"))
}
