//! Groups without writes, in which nothing but heartbeats happens.

use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use wire::raft as pb;
use wire::raft::raft_client::RaftClient;

use super::cluster::Cluster;
use super::toy::PlainConnector;
use crate::{Connector, ELECTION_MIN, HEARTBEAT};
use test_support::{eventually, eventually_some};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_member_does_not_wake_up() {
    let mut cluster = Cluster::new();
    cluster.form(1).await;
    cluster.write(b"entry").await;
    eventually_some("half a second without a wake-up", async || {
        let before = cluster.nodes[0].wake_ups();
        tokio::time::sleep(Duration::from_millis(500)).await;
        (cluster.nodes[0].wake_ups() == before).then_some(())
    })
    .await;
}

/// The commit index reaches the disk late, so the member needs it again although its log is complete.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_member_applies_its_log_without_another_write() {
    let mut cluster = Cluster::with_config(super::cluster::keep_leader);
    cluster.form(3).await;
    let last = cluster.write(b"entry").await.index;
    cluster.settle(last).await;
    cluster.nodes[2].kill();
    cluster.start(2).await;
    cluster.settle(last).await;
    assert!(cluster.nodes[2].machine().contains(b"entry"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeats_alone_keep_a_follower_from_voting() {
    let mut cluster = Cluster::new();
    cluster.form(3).await;
    // On a busy machine heartbeats may be late, and the vote is then rightly granted.
    eventually_some("a refusal", async || {
        let last = cluster.write(b"entry").await.index;
        let leader = cluster.leader().await;
        let [voter, candidate] = [1, 2].map(|after| &cluster.nodes[(leader + after) % 3]);
        // The lease of the last entry ends meanwhile.
        tokio::time::sleep(ELECTION_MIN + HEARTBEAT * 4).await;
        let (term, node) = (voter.leadership().term + 1, candidate.id());
        let request = pb::VoteRequest {
            to: voter.id(),
            vote: Some(pb::Vote {
                term,
                node,
                committed: false,
            }),
            last_log: Some(pb::LogId {
                term,
                leader: node,
                index: last,
            }),
        };
        let connector = PlainConnector {
            me: node,
            links: None,
        };
        let channel = connector.channel(&voter.member).await.expect("connects");
        let reply = RaftClient::new(channel).vote(request).await;
        (!reply.expect("answers").into_inner().granted).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_hangs_is_replaced() {
    let hanging = Arc::new(Mutex::new(None::<PathBuf>));
    let read = Arc::downgrade(&hanging);
    let sync: crate::wal::Syncer = Arc::new(move |file| {
        let path = std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
        let hangs = |dir: Arc<Mutex<Option<PathBuf>>>| {
            let dir = dir.lock().expect("lock");
            dir.as_ref().is_some_and(|dir| path.starts_with(dir))
        };
        while read.upgrade().is_some_and(hangs) {
            std::thread::sleep(HEARTBEAT);
        }
        file.sync_data()
    });
    let mut cluster = Cluster::new().with_sync(sync);
    cluster.form(3).await;
    let old = cluster.leader().await;
    let dir = cluster.nodes[old].dir.canonicalize().expect("it exists");
    *hanging.lock().expect("lock") = Some(dir);
    let raft = cluster.nodes[old].raft().clone();
    tokio::spawn(async move { raft.propose(b"stuck".to_vec()).await });
    cluster.leader_except(Some(old)).await;
    eventually("the old leader to stop serving", || {
        !cluster.nodes[old].leadership().is_leader
    })
    .await;
}
