//! Connects the receiver of a volume's move to its source. What the two exchange is not known here.

use crate::Peers;
use crate::channel::Connection;
use async_trait::async_trait;
use model::NodeId;
use model::feature::refusal_below_floor;
use std::io;
use std::sync::Arc;
use tokio::net::UnixStream;
use wire::pb::peers::reply::Kind as Answer;
use wire::pb::peers::request::Kind as Asked;
use wire::pb::peers::{Reply, Request, Signal, VolumeRequest};

/// The stall limits for which the other node may be silent.
const STALLS_PER_SILENCE: u32 = 3;

/// Decides who gets this node's volumes.
#[async_trait]
pub trait VolumeSource: Send + Sync {
    /// The stream of the volume for the move `id`, or the reason why `node` does not get it.
    async fn open(&self, node: &NodeId, id: &str, volume: &str) -> Result<UnixStream, String>;
}

/// A connection on which the source has agreed to send a volume.
pub struct VolumeConnection(Connection);

impl VolumeConnection {
    /// Connects `local` to the source's stream until either closes.
    pub async fn relay(self, local: UnixStream) -> io::Result<()> {
        self.0.relay(local).await
    }
}

impl Peers {
    /// Also serves the volumes of `source`.
    #[must_use]
    pub fn with_volumes(mut self, source: Arc<dyn VolumeSource>) -> Peers {
        self.volumes = Some(source);
        self
    }

    /// Asks `node` at `addr` for the volume of the move `id`.
    pub async fn open_volume(
        &self,
        node: &NodeId,
        addr: &str,
        id: &str,
        volume: &str,
    ) -> io::Result<VolumeConnection> {
        let asked = Asked::Volume(VolumeRequest {
            move_id: id.into(),
            name: volume.into(),
            takes_rounds: true,
        });
        self.open_stream(node, addr, asked, Answer::Rounds(Signal {}))
            .await
    }

    pub(crate) async fn request(
        &self,
        node: &NodeId,
        addr: &str,
        asked: Asked,
    ) -> io::Result<(Connection, Option<Answer>)> {
        let mut connection =
            Connection::open(&self.credentials, node.as_str(), addr, self.limits.stall).await?;
        connection.send(&Request { kind: Some(asked) }).await?;
        let answer = connection.receive::<Reply>().await?.kind;
        Ok((connection, answer))
    }

    pub(crate) async fn open_stream(
        &self,
        node: &NodeId,
        addr: &str,
        asked: Asked,
        consent: Answer,
    ) -> io::Result<VolumeConnection> {
        let (mut connection, answer) = self.request(node, addr, asked).await?;
        let refused = |why| Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        match answer {
            Some(answer) if answer == consent => {}
            Some(Answer::Volume(_)) => return refused(refusal_below_floor(node.as_str(), "")),
            Some(Answer::Refused(why)) => return refused(why.replace(char::is_control, " ")),
            _ => return refused("its answer is unknown".into()),
        }
        connection.set_stall(self.limits.stall * STALLS_PER_SILENCE);
        Ok(VolumeConnection(connection))
    }

    pub(crate) async fn serve_volume(
        &self,
        connection: Connection,
        request: VolumeRequest,
    ) -> io::Result<()> {
        let node = connection.peer().clone();
        let opened = match &self.volumes {
            _ if !request.takes_rounds => Err(refusal_below_floor(node.as_str(), "")),
            Some(source) => source.open(&node, &request.move_id, &request.name).await,
            None => Err("it serves no volumes".into()),
        };
        self.serve_stream(connection, opened, Answer::Rounds(Signal {}))
            .await
    }

    pub(crate) async fn serve_stream(
        &self,
        mut connection: Connection,
        opened: Result<UnixStream, String>,
        consent: Answer,
    ) -> io::Result<()> {
        let answer = match &opened {
            Ok(_) => consent,
            Err(why) => Answer::Refused(why.clone()),
        };
        connection.send(&Reply { kind: Some(answer) }).await?;
        let Ok(local) = opened else { return Ok(()) };
        connection.set_stall(self.limits.stall * STALLS_PER_SILENCE);
        connection.relay(local).await
    }
}
