//! The stream of a volume between two nodes.

use crate::support::{LIMITS, Swarm};
use async_trait::async_trait;
use model::NodeId;
use peers::VolumeSource;
use peers::channel::Connection;
use std::sync::Arc;
use test_support::in_time;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use wire::pb::peers::{Reply, Request, Signal, VolumeRequest, reply, request};

/// More than all buffers on the way hold.
const SIZE: usize = 5 << 20;

/// Answers the receiver's first byte with many of them, and closes.
struct Source;

#[async_trait]
impl VolumeSource for Source {
    async fn open(&self, node: &NodeId, id: &str, volume: &str) -> Result<UnixStream, String> {
        if (node.as_str(), id, volume) != ("receiver", "move1", "data") {
            return Err(format!("not for {node}"));
        }
        let (mut own, relayed) = UnixStream::pair().unwrap();
        tokio::spawn(async move {
            let byte = own.read_u8().await.unwrap();
            own.write_all(&vec![byte; SIZE]).await.unwrap();
        });
        Ok(relayed)
    }
}

#[tokio::test]
async fn a_volume_reaches_the_node_of_the_certificate_completely() {
    let swarm = Swarm::new();
    let listener = peers::channel::listen(([127, 0, 0, 1], 0).into()).unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let source = swarm.node("source").peers.with_volumes(Arc::new(Source));
    tokio::spawn(source.serve(listener));
    let (from, other, receiver) = ("source".into(), swarm.node("other"), swarm.node("receiver"));

    let refused = other.peers.open_volume(&from, &addr, "move1", "data").await;
    assert_eq!(refused.err().unwrap().to_string(), "not for other");

    let opened = receiver
        .peers
        .open_volume(&from, &addr, "move1", "data")
        .await;
    let (mut own, relayed) = UnixStream::pair().unwrap();
    tokio::spawn(opened.unwrap().relay(relayed));
    own.write_u8(7).await.unwrap();
    let mut received = Vec::new();
    let read = in_time("the end", own.read_to_end(&mut received)).await;
    assert_eq!(read.unwrap(), SIZE);
    assert!(received == vec![7; SIZE]);
}

#[tokio::test]
async fn a_source_refuses_a_receiver_that_takes_no_rounds() {
    let swarm = Swarm::new();
    let listener = peers::channel::listen(([127, 0, 0, 1], 0).into()).unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let receiver = swarm.node("receiver");
    let source = swarm.node("source").peers.with_volumes(Arc::new(Source));
    tokio::spawn(source.serve(listener));

    let older = Connection::open(&receiver.credentials, "source", &addr, LIMITS.stall).await;
    let mut older = older.unwrap();
    let kind = Some(request::Kind::Volume(VolumeRequest {
        move_id: "move1".into(),
        name: "data".into(),
        ..VolumeRequest::default()
    }));
    older.send(&Request { kind }).await.unwrap();
    let answer = older.receive::<Reply>().await.unwrap().kind;
    let why = model::feature::refusal_below_floor("receiver", "");
    assert_eq!(answer, Some(reply::Kind::Refused(why)));
}

#[tokio::test]
async fn a_receiver_refuses_a_source_that_sends_no_rounds() {
    let swarm = Swarm::new();
    let listener = peers::channel::listen(([127, 0, 0, 1], 0).into()).unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let (source, receiver, from) = (
        swarm.node("source"),
        swarm.node("receiver"),
        "source".into(),
    );
    let older = async {
        let (tcp, _) = listener.accept().await.unwrap();
        let mut connection = Connection::accept(&source.credentials, tcp, LIMITS.stall)
            .await
            .unwrap();
        connection.receive::<Request>().await.unwrap();
        let kind = Some(reply::Kind::Volume(Signal {}));
        connection.send(&Reply { kind }).await.unwrap();
        connection
    };
    let (opened, _connection) = tokio::join!(
        receiver.peers.open_volume(&from, &addr, "move1", "data"),
        older
    );
    let why = model::feature::refusal_below_floor("source", "");
    assert_eq!(opened.err().unwrap().to_string(), why);
}
