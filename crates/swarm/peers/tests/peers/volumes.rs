//! The stream of a volume between two nodes.

use crate::support::Swarm;
use async_trait::async_trait;
use model::NodeId;
use peers::VolumeSource;
use std::sync::Arc;
use test_support::in_time;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// More than all buffers on the way hold.
const SIZE: usize = 5 << 20;

/// Answers the target's first byte with many of them, and closes.
struct Source;

#[async_trait]
impl VolumeSource for Source {
    async fn open(&self, node: &NodeId, id: &str, volume: &str) -> Result<UnixStream, String> {
        if (node.as_str(), id, volume) != ("target", "move1", "data") {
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
    let (from, other, target) = ("source".into(), swarm.node("other"), swarm.node("target"));

    let refused = other.peers.open_volume(&from, &addr, "move1", "data").await;
    assert_eq!(refused.err().unwrap().to_string(), "not for other");

    let opened = target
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
