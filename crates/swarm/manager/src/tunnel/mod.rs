//! Tunnels from any manager to the API of any node. Workers do not listen, so the leader uses the node's session to ask
//! it to call back, and joins the two calls. A tunnel outlives the session and the leadership, but not any daemon on
//! its path.

mod exchange;
mod monitor;
mod pump;

pub(crate) use exchange::TunnelBroker;

use crate::Connector;
use crate::control::forward::classify_status;
use crate::control::{LEADER_WAIT, LeaderChannel, Route};
use model::NodeId;
use model::control::ControlError;
use std::io;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::Channel;
use wire::pb::tunnel::Chunk;
use wire::pb::tunnel::tunnel_client::TunnelClient;

/// Which end of a tunnel makes the call.
pub enum Side<'a> {
    /// A manager that wants to reach this node.
    Open(&'a NodeId),
    /// The node, with its ticket.
    Answer(u64),
    /// A node that relays a connection from its monitor socket, to any manager.
    Monitor,
}

/// A tunnel from this manager to `node`.
pub(crate) async fn open(
    exchange: &TunnelBroker,
    leader: &LeaderChannel,
    node: &NodeId,
) -> Result<DuplexStream, ControlError> {
    let attempt = |route| async move {
        let opened = match route {
            Route::Local => exchange.reach(node).await,
            Route::Remote(_) => call(leader.bulk_channel().await?, Side::Open(node)).await,
        };
        opened.map_err(|status| classify_status(&status))
    };
    leader.find(LEADER_WAIT, attempt).await
}

impl Connector {
    /// This node's end of the tunnel for which the leader at `addr` has sent `ticket`.
    ///
    /// # Errors
    /// Fails if the leader is unreachable or is no longer waiting.
    pub async fn answer_tunnel(&self, addr: &str, ticket: u64) -> io::Result<DuplexStream> {
        let channel = self.bulk_channel(addr).await?;
        call(channel, Side::Answer(ticket))
            .await
            .map_err(io::Error::other)
    }
}

/// Calls the leader's tunnel service as one side of a tunnel.
pub async fn call(channel: Channel, side: Side<'_>) -> Result<DuplexStream, Status> {
    let mut client = TunnelClient::new(channel);
    let (outgoing, chunks) = mpsc::channel(pump::QUEUE);
    let after = |first: Option<Chunk>| tokio_stream::iter(first).chain(ReceiverStream::new(chunks));
    let mut first = Chunk::default();
    let answer = match side {
        Side::Open(node) => {
            first.node = node.to_string();
            client.open(after(Some(first))).await?
        }
        Side::Answer(ticket) => {
            first.ticket = ticket;
            client.answer(after(Some(first))).await?
        }
        Side::Monitor => client.monitor(after(None)).await?,
    };
    let (near, far) = pump::ends();
    isolation::plain::spawn(async move {
        pump::pump(far, answer.into_inner(), outgoing).await;
        // Keep the client until now, because its pings detect a dead leader.
        drop(client);
    });
    Ok(near)
}
