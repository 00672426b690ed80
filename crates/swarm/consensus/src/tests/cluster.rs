//! Several members in one process, each on a runtime of its own, so that killing one is sudden and complete.

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::runtime::Runtime;
use tokio_stream::wrappers::TcpListenerStream;

use super::links::Links;
use super::toy::{PlainConnector, RecordingMachine};
use crate::{
    Applied, Config, Halt, Leadership, Member, MembershipError, ProposeError, Raft, StartError,
};
use test_support::{DEADLINE, eventually_some};

type Configure = Arc<dyn Fn(&mut Config) + Send + Sync>;

/// For a test without elections: the first member stays the leader, even when a busy machine stalls.
pub(super) fn keep_leader(config: &mut Config) {
    config.election_min = Duration::from_secs(5);
    config.election_max = Duration::from_secs(6);
}

/// The election timeouts of a test which asserts that a fault causes no election. A busy machine must not cause one
/// either, and the fault must last longer.
pub(super) const PATIENT_MIN: Duration = Duration::from_secs(1);
pub(super) const PATIENT_MAX: Duration = Duration::from_millis(1200);

pub(super) fn patient(config: &mut Config) {
    (config.election_min, config.election_max) = (PATIENT_MIN, PATIENT_MAX);
}

/// A cluster whose members live in one temporary directory.
pub(super) struct Cluster {
    pub(super) dir: tempfile::TempDir,
    configure: Configure,
    links: Option<Arc<Links>>,
    sync: crate::wal::Syncer,
    pub(super) nodes: Vec<Node>,
}

/// One member, running or not.
pub(super) struct Node {
    pub(super) member: Member,
    pub(super) dir: PathBuf,
    pub(super) running: Option<Running>,
}

pub(super) struct Running {
    pub(super) raft: Raft,
    pub(super) toy: Arc<RecordingMachine>,
    runtime: Runtime,
}

impl Node {
    pub(super) fn raft(&self) -> &Raft {
        &self.running.as_ref().expect("the member runs").raft
    }

    pub(super) fn machine(&self) -> &RecordingMachine {
        &self.running.as_ref().expect("the member runs").toy
    }

    pub(super) fn leadership(&self) -> Leadership {
        self.raft().leadership().borrow().clone()
    }

    pub(super) fn id(&self) -> u64 {
        self.member.raft_id
    }

    /// Kills the member immediately. Unsynced data is not written.
    pub(super) fn kill(&mut self) {
        if let Some(running) = self.running.take() {
            running.runtime.shutdown_background();
        }
    }

    /// How often the member's threads have gone to sleep.
    pub(super) fn wake_ups(&self) -> u64 {
        let running = self.running.as_ref().expect("the member runs");
        let metrics = running.runtime.metrics();
        let workers = 0..metrics.num_workers();
        workers
            .map(|worker| metrics.worker_park_count(worker))
            .sum()
    }

    /// Blocks both threads of the member for a time.
    pub(super) async fn starve(&self, time: Duration) {
        let runtime = &self.running.as_ref().expect("the member runs").runtime;
        let threads = [(); 2].map(|()| runtime.spawn(async move { std::thread::sleep(time) }));
        for thread in threads {
            thread.await.expect("no panic");
        }
    }

    pub(super) async fn shutdown(&mut self) {
        if let Some(running) = self.running.take() {
            running.raft.shutdown().await;
            running.runtime.shutdown_background();
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.nodes.iter_mut().for_each(Node::kill);
    }
}

impl Cluster {
    pub(super) fn new() -> Self {
        Self::with_config(|_| {})
    }

    pub(super) fn with_config(configure: impl Fn(&mut Config) + Send + Sync + 'static) -> Self {
        Self {
            dir: tempfile::tempdir().expect("tempdir"),
            configure: Arc::new(configure),
            links: None,
            sync: Arc::new(|file| file.sync_data()),
            nodes: Vec::new(),
        }
    }

    /// Puts a proxy between each two members.
    pub(super) fn with_links(mut self) -> Self {
        self.links = Some(Arc::new(Links::new(tokio::runtime::Handle::current())));
        self
    }

    pub(super) fn with_sync(mut self, sync: crate::wal::Syncer) -> Self {
        self.sync = sync;
        self
    }

    pub(super) fn links(&self) -> &Links {
        self.links.as_ref().expect("with links")
    }

    /// Creates a member with its own address, without starting it.
    pub(super) fn prepare(&mut self, raft_id: u64, node_id: &str) -> usize {
        let addr = free_addr();
        let member = Member {
            raft_id,
            node_id: node_id.to_owned(),
            addr,
            voter: true,
        };
        self.nodes.push(Node {
            member,
            dir: self.dir.path().join(format!("m{raft_id}")),
            running: None,
        });
        self.nodes.len() - 1
    }

    pub(super) async fn start(&mut self, position: usize) {
        self.try_start(position).await.expect("the member starts");
    }

    pub(super) async fn try_start(&mut self, position: usize) -> Result<(), StartError> {
        let node = &mut self.nodes[position];
        let mut config = Config::new(&node.dir, node.member.clone());
        (self.configure)(&mut config);
        let toy = Arc::new(RecordingMachine::default());
        let connector = Arc::new(PlainConnector {
            me: node.member.raft_id,
            links: self.links.clone(),
        });
        let (machine, sync, addr) = (
            Arc::clone(&toy),
            Arc::clone(&self.sync),
            node.member.addr.clone(),
        );
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .expect("a runtime");
        let started = runtime.spawn(async move {
            let deadline = Instant::now() + DEADLINE;
            // A killed member releases its directory when its last task has stopped.
            let raft = loop {
                match Raft::start_on(
                    config.clone(),
                    machine.clone(),
                    connector.clone(),
                    Arc::clone(&sync),
                )
                .await
                {
                    Err(StartError::InUse(_)) if Instant::now() < deadline => {
                        tokio::time::sleep(Duration::from_millis(10)).await;
                    }
                    other => break other?,
                }
            };
            let listener = tokio::net::TcpListener::bind(&addr)
                .await
                .expect("the address is free");
            let server = tonic::transport::Server::builder().add_service(raft.service());
            tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
            Ok(raft)
        });
        match started.await.expect("no panic while starting") {
            Ok(raft) => {
                node.running = Some(Running { raft, toy, runtime });
                Ok(())
            }
            Err(error) => {
                runtime.shutdown_background();
                Err(error)
            }
        }
    }

    /// Members 1 to `count`, all of them voters.
    pub(super) async fn form(&mut self, count: u64) {
        for id in 1..=count {
            let position = self.prepare(id, &format!("node{id}"));
            self.start(position).await;
            if id == 1 {
                self.nodes[0]
                    .raft()
                    .initialize()
                    .await
                    .expect("initializes");
            } else {
                self.join(position).await;
            }
        }
    }

    /// Adds a running member to the group. On a busy machine the leader may change meanwhile.
    async fn join(&self, position: usize) {
        let deadline = Instant::now() + DEADLINE;
        loop {
            let leader = self.nodes[self.leader().await].raft();
            let member = self.nodes[position].member.clone();
            match leader.add_member(member).await {
                Ok(()) => return,
                Err(MembershipError::Unknown | MembershipError::NotLeader { .. })
                    if Instant::now() < deadline => {}
                Err(error) => panic!("cannot add a member: {error}"),
            }
        }
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.running.is_some())
    }

    /// Waits for a leader and returns its position.
    pub(super) async fn leader(&self) -> usize {
        self.leader_except(None).await
    }

    pub(super) async fn leader_except(&self, except: Option<usize>) -> usize {
        eventually_some("a leader", async || {
            self.nodes.iter().enumerate().position(|(at, node)| {
                Some(at) != except && node.running.is_some() && node.leadership().is_leader
            })
        })
        .await
    }

    /// Proposes to the current leader until the entry is accepted.
    pub(super) async fn write(&self, entry: &[u8]) -> Applied {
        self.write_except(None, entry).await
    }

    pub(super) async fn write_except(&self, except: Option<usize>, entry: &[u8]) -> Applied {
        let deadline = Instant::now() + DEADLINE;
        let except = except.map(|position| self.nodes[position].id());
        loop {
            for node in self.running().filter(|node| Some(node.id()) != except) {
                match node.raft().propose(entry.to_vec()).await {
                    Ok(applied) => return applied,
                    Err(ProposeError::TooLarge { .. }) => panic!("too large"),
                    Err(_) => {}
                }
            }
            assert!(
                Instant::now() < deadline,
                "no member accepts a write: {}",
                self.describe()
            );
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    /// Waits until all running members have applied `index`.
    pub(super) async fn settle(&self, index: u64) {
        eventually_some("all members to apply", async || {
            self.running()
                .all(|node| node.raft().applied_index() >= index)
                .then_some(())
        })
        .await;
    }

    pub(super) fn describe(&self) -> String {
        self.running()
            .map(|node| format!("{}: {:?}\n", node.id(), node.leadership()))
            .collect()
    }
}

/// Waits until a member has stopped for `why`.
pub(super) async fn halted(node: &Node, why: &Halt) {
    eventually_some("the member to stop", async || {
        (node.leadership().halted.as_ref() == Some(why)).then_some(())
    })
    .await;
}

pub(super) fn free_addr() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.local_addr().expect("an address").to_string()
}

/// The median and the maximum of the durations.
pub(super) fn p50_max(mut times: Vec<Duration>) -> (Duration, Duration) {
    times.sort_unstable();
    (times[times.len() / 2], times[times.len() - 1])
}
