//! Members that crash at the worst moment, and their recovery.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::cluster::{Cluster, free_addr, keep_leader};
use super::toy::{PlainConnector, RecordingMachine, SLOW};
use crate::{Config, Halt, Member, Raft, StartError, force_new_group};
use test_support::{DEADLINE, eventually_some, expect_within};

/// Three members, the third of which is new and receives the state as a snapshot.
async fn joining() -> (Cluster, usize, tokio::task::JoinHandle<()>) {
    let mut cluster = Cluster::with_config(|config| {
        keep_leader(config);
        config.compaction.snapshot_every = 50;
        config.compaction.keep_entries = 5;
    });
    cluster.form(2).await;
    cluster.write(SLOW).await;
    for number in 0..150_u32 {
        cluster.write(&number.to_be_bytes()).await;
    }
    let third = cluster.prepare(3, "node3");
    cluster.start(third).await;
    let leader = cluster.leader().await;
    let raft = cluster.nodes[leader].raft().clone();
    let member = cluster.nodes[third].member.clone();
    let joins = tokio::spawn(async move { raft.add_member(member).await.expect("it joins") });
    (cluster, third, joins)
}

fn copy(from: &std::path::Path, to: &std::path::Path) {
    std::fs::create_dir(to).expect("a directory");
    for file in std::fs::read_dir(from).expect("lists") {
        let file = file.expect("lists");
        std::fs::copy(file.path(), to.join(file.file_name())).expect("copies");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_restarts_after_a_crash_during_snapshot_installation() {
    let (mut cluster, third, joins) = joining().await;
    for pass in 0..2 {
        eventually_some("the snapshot to arrive", async || {
            let toy = cluster.nodes[third].machine();
            toy.restoring.load(Ordering::SeqCst).then_some(())
        })
        .await;
        // Give openraft time to react.
        tokio::time::sleep(Duration::from_millis(200)).await;
        // Copy its directory now: the threads of a member killed within this process could still write.
        let image = cluster.nodes[third].dir.with_extension(pass.to_string());
        copy(&cluster.nodes[third].dir, &image);
        cluster.nodes[third].kill();
        cluster.nodes[third].dir = image;
        cluster.start(third).await;
    }
    joins.await.expect("no panic");
    let last = cluster.write(b"after").await.index;
    cluster.settle(last).await;
    let (ours, theirs) = (cluster.nodes[0].machine(), cluster.nodes[third].machine());
    assert_eq!(ours.entries(), theirs.entries());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_failure_a_member_starts_again_in_the_same_process() {
    let broken = Arc::new(AtomicBool::new(false));
    let switch = Arc::clone(&broken);
    let sync: crate::wal::Syncer = Arc::new(move |file| {
        if switch.load(Ordering::SeqCst) {
            return Err(std::io::Error::from_raw_os_error(libc::ENOSPC));
        }
        file.sync_data()
    });
    let dir = tempfile::tempdir().expect("tempdir");
    let me = Member {
        raft_id: 1,
        node_id: "node1".into(),
        addr: free_addr(),
        voter: true,
    };
    let config = Config::new(dir.path(), me);
    let mut acknowledged: Vec<Vec<u8>> = Vec::new();
    for pass in 0..5_u8 {
        let (toy, links) = (
            Arc::new(RecordingMachine::default()),
            Arc::new(PlainConnector { me: 1, links: None }),
        );
        let started = Raft::start_on(config.clone(), toy.clone(), links, Arc::clone(&sync)).await;
        let raft = started.expect("starts while the old one is still in memory");
        if pass == 0 {
            raft.initialize().await.expect("initializes");
        }
        let mut leads = raft.leadership();
        let leads = tokio::time::timeout(DEADLINE, leads.wait_for(|now| now.is_leader));
        leads.await.expect("in time").expect("it leads");
        for entry in &acknowledged {
            assert!(toy.contains(entry), "pass {pass}");
        }
        raft.propose(vec![pass]).await.expect("accepted");
        acknowledged.push(vec![pass]);
        broken.store(true, Ordering::SeqCst);
        raft.propose(b"lost".to_vec())
            .await
            .expect_err("the disk is full");
        eventually_some("the member to stop", async || {
            let halted = raft.leadership().borrow().halted.clone();
            matches!(halted, Some(Halt::Failed(_))).then_some(())
        })
        .await;
        raft.shutdown().await;
        broken.store(false, Ordering::SeqCst);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forced_group_keeps_its_log_and_ignores_former_members() {
    let mut cluster = Cluster::with_config(|config| {
        config.compaction.snapshot_every = 50;
        config.compaction.keep_entries = 5;
    });
    cluster.form(3).await;
    let mut last = 0;
    for number in 0..120_u32 {
        last = cluster.write(&number.to_be_bytes()).await.index;
    }
    cluster.settle(last).await;
    let before = cluster.nodes[2].machine().entries();
    for at in 0..3 {
        cluster.nodes[at].kill();
    }
    let (old, dir) = (cluster.nodes[2].id(), cluster.nodes[2].dir.clone());
    let me = Member {
        raft_id: 77,
        ..cluster.nodes[2].member.clone()
    };
    for _ in 0..2 {
        let others = eventually_forced(&dir, old, &me).await;
        let others: Vec<_> = others.iter().map(|member| member.raft_id).collect();
        assert_eq!(others, [1, 2]);
    }
    let wrong_member = force_new_group(
        &dir,
        5,
        Member {
            raft_id: 6,
            ..me.clone()
        },
        None,
    )
    .await;
    assert!(matches!(
        wrong_member,
        Err(StartError::WrongMember { found: 77, .. })
    ));
    match cluster.try_start(2).await {
        Err(StartError::WrongMember { found: 77, .. }) => {}
        other => panic!("the old member should be gone: {other:?}"),
    }
    cluster.nodes[2].member = me;
    cluster.start(2).await;
    assert_eq!(cluster.leader().await, 2);
    let applied = cluster.nodes[2].raft().propose(b"alone".to_vec()).await;
    applied.expect("a single member is a quorum");
    assert!(cluster.nodes[2].machine().entries().starts_with(&before));

    // The others come back and form their old majority. Their leader's messages are not addressed to this member.
    cluster.start(0).await;
    cluster.start(1).await;
    cluster.write_except(Some(2), b"split").await;
    tokio::time::sleep(crate::ELECTION_MAX * 2).await;
    assert!(cluster.nodes[2].leadership().is_leader);
    assert!(!cluster.nodes[2].machine().contains(b"split"));
    // They stop once they are notified.
    for at in [0, 1] {
        let member = cluster.nodes[at].member.clone();
        assert!(cluster.nodes[2].raft().dismiss(member).await);
        super::cluster::halted(&cluster.nodes[at], &Halt::Removed).await;
    }
    // The new group survives a restart.
    cluster.nodes[2].kill();
    cluster.start(2).await;
    assert_eq!(cluster.leader().await, 2);
    assert!(cluster.nodes[2].machine().contains(b"alone"));
}

/// A killed member releases its directory when its last task has stopped.
async fn eventually_forced(dir: &std::path::Path, old: u64, me: &Member) -> Vec<Member> {
    let deadline = Instant::now() + DEADLINE;
    loop {
        match force_new_group(dir, old, me.clone(), None).await {
            Err(StartError::InUse(_)) if Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            other => return other.expect("forces a new group"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_group_cannot_be_forced_without_a_log() {
    let dir = tempfile::tempdir().expect("tempdir");
    let me = Member::default();
    for dir in [dir.path().to_owned(), dir.path().join("none")] {
        let refused = force_new_group(&dir, 1, me.clone(), None).await;
        assert!(matches!(refused, Err(StartError::Empty(_))), "{refused:?}");
    }
}

/// The leader dies while every sync is slow, even slower than the election timeout.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_found_while_disks_are_slow() {
    for millis in [200, 320, 1000] {
        let delay = Arc::new(AtomicU64::new(0));
        let slowness = Arc::clone(&delay);
        let sync: crate::wal::Syncer = Arc::new(move |file| {
            std::thread::sleep(Duration::from_millis(slowness.load(Ordering::SeqCst)));
            file.sync_data()
        });
        let mut cluster = Cluster::new().with_sync(sync);
        cluster.form(3).await;
        delay.store(millis, Ordering::SeqCst);
        cluster.write(b"slow").await;
        let leader = cluster.leader().await;
        let term = cluster.nodes[leader].leadership().term;
        let start = Instant::now();
        cluster.nodes[leader].kill();
        let successor = cluster.leader_except(Some(leader)).await;
        let found = start.elapsed();
        let raft = cluster.nodes[successor].raft();
        raft.propose(b"after".to_vec()).await.expect("accepted");
        raft.read_barrier().await.expect("reads");
        let terms = cluster.nodes[successor].leadership().term - term;
        println!("syncs of {millis} ms: a new leader after {found:?}, {terms} terms");
        expect_within(
            "the election",
            found,
            Duration::from_secs(2) + Duration::from_millis(millis) * 8,
        );
        assert!(terms <= 4, "too many elections: {terms} terms");
        // The leader is stable under writes.
        for number in 0..5_u8 {
            raft.propose(vec![number]).await.expect("accepted, slowly");
        }
        assert!(cluster.nodes[successor].leadership().is_leader);
        delay.store(0, Ordering::SeqCst);
    }
}

/// Transferring the state takes several times the join timeout.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_joins_over_a_slow_link() {
    // One message of entries takes half a second on this link, and shows no progress until it is on disk.
    const JOIN_TIMEOUT: Duration = Duration::from_secs(3);
    let mut cluster = Cluster::with_config(|config| {
        keep_leader(config);
        config.compaction.snapshot_every = 8;
        config.compaction.keep_entries = 0;
        config.join_timeout = JOIN_TIMEOUT;
    })
    .with_links();
    cluster.form(1).await;
    for number in 0..48_u8 {
        cluster.write(&vec![number; 256 << 10]).await;
    }
    cluster.links().throttle(1, Some(2 << 20));
    let second = cluster.prepare(2, "node2");
    cluster.start(second).await;
    let member = cluster.nodes[second].member.clone();
    let start = Instant::now();
    let joined = cluster.nodes[0].raft().add_member(member).await;
    joined.expect("the join does not time out while it makes progress");
    let took = start.elapsed();
    println!("12 MiB over 2 MiB/s: {took:?}");
    assert!(took > JOIN_TIMEOUT * 2, "not slow enough: {took:?}");
    assert_eq!(cluster.nodes[second].machine().entries().len(), 48);
}
