//! Connects a volume's primary and its standbys, for rounds and for leases.

use crate::channel::Connection;
use crate::{Peers, VolumeConnection};
use async_trait::async_trait;
use model::volume::standby::Peer;
use model::{NodeId, StandbyId};
use std::io;
use std::sync::Arc;
use tokio::net::UnixStream;
use wire::pb::peers::reply::Kind as Answer;
use wire::pb::peers::request::Kind as Asked;
use wire::pb::peers::{Reply, RoundRequest, Signal};

/// Decides who gets snapshots and leases from this node.
#[async_trait]
pub trait StandbyHost: Send + Sync {
    /// The stream of one round, or the reason why `node` does not get it.
    async fn round(&self, node: &NodeId, request: RoundRequest) -> Result<UnixStream, String>;
    /// Whether the standby `copy` grants `node` a lease.
    fn grant(&self, node: &NodeId, copy: &StandbyId) -> bool;
    /// Whether the standby `copy` will fetch a round now, because `node` shuts down.
    fn fetch_last_round(&self, node: &NodeId, copy: &StandbyId) -> bool;
}

fn address(peer: &Peer) -> io::Result<String> {
    let addr = peer.addr.map(|it| it.to_string());
    addr.ok_or_else(|| io::Error::other("it has not told the leader its address"))
}

impl Peers {
    /// Also answers for `host`.
    #[must_use]
    pub fn with_standbys(mut self, host: Arc<dyn StandbyHost>) -> Peers {
        self.standbys = Some(host);
        self
    }

    /// Asks a primary for a round.
    pub async fn open_round(
        &self,
        primary: &Peer,
        request: RoundRequest,
    ) -> io::Result<VolumeConnection> {
        let (asked, consent) = (Asked::Round(request), Answer::Volume(Signal {}));
        self.open_stream(&primary.node, &address(primary)?, asked, consent)
            .await
    }

    /// Returns whether a standby has granted a lease.
    pub async fn ask_lease(&self, standby: &Peer) -> io::Result<bool> {
        self.ask_standby(standby, Asked::Lease(standby.copy.to_string()))
            .await
    }

    /// Returns whether a standby will fetch a round now.
    pub async fn offer_last_round(&self, standby: &Peer) -> io::Result<bool> {
        self.ask_standby(standby, Asked::LastRound(standby.copy.to_string()))
            .await
    }

    async fn ask_standby(&self, standby: &Peer, asked: Asked) -> io::Result<bool> {
        let (_, answer) = self
            .request(&standby.node, &address(standby)?, asked)
            .await?;
        Ok(matches!(answer, Some(Answer::Granted(_))))
    }

    pub(crate) async fn serve_round(
        &self,
        connection: Connection,
        request: RoundRequest,
    ) -> io::Result<()> {
        let node = connection.peer().clone();
        let opened = match &self.standbys {
            Some(host) => host.round(&node, request).await,
            None => Err("it serves no standbys".into()),
        };
        self.serve_stream(connection, opened, Answer::Volume(Signal {}))
            .await
    }

    /// Answers a primary's request with the result of `decide`.
    pub(crate) async fn serve_primary(
        &self,
        mut connection: Connection,
        copy: StandbyId,
        decide: fn(&(dyn StandbyHost + 'static), &NodeId, &StandbyId) -> bool,
    ) -> io::Result<()> {
        let host = self.standbys.as_deref();
        let answer = match host.is_some_and(|host| decide(host, connection.peer(), &copy)) {
            true => Answer::Granted(Signal {}),
            false => Answer::Refused("it does not follow this node's volumes".into()),
        };
        connection.send(&Reply { kind: Some(answer) }).await
    }
}
