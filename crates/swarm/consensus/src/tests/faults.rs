//! Kills, network partitions, and slow and full disks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::cluster::{Cluster, PATIENT_MAX, PATIENT_MIN, halted, p50_max, patient};
use crate::{Halt, ProposeError, StartError};
use test_support::{DEADLINE, eventually_some, expect_within};

/// Passes of killing the leader. Set `CONSENSUS_KILLS` for more.
const KILLS: usize = 10;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_are_killed_and_nothing_acknowledged_is_lost() {
    let passes = std::env::var("CONSENSUS_KILLS")
        .ok()
        .and_then(|kills| kills.parse().ok())
        .unwrap_or(KILLS);
    let mut cluster = Cluster::with_config(|config| {
        config.compaction.snapshot_every = 200;
        config.compaction.keep_entries = 50;
    });
    cluster.form(3).await;
    let mut acknowledged = Vec::new();
    let mut times = Vec::new();
    for pass in 0..passes {
        for number in 0..20 {
            let entry = format!("{pass} before {number}").into_bytes();
            cluster.write(&entry).await;
            acknowledged.push(entry);
        }
        let leader = cluster.leader().await;
        // Some writes are in flight at the kill. Those that are acknowledged must survive.
        let raft = cluster.nodes[leader].raft().clone();
        let in_flight: Vec<_> = (0..20)
            .map(|number| {
                let (raft, entry) = (raft.clone(), format!("{pass} during {number}").into_bytes());
                tokio::spawn(async move { raft.propose(entry.clone()).await.ok().map(|_| entry) })
            })
            .collect();
        tokio::time::sleep(Duration::from_millis(2)).await;
        let start = Instant::now();
        cluster.nodes[leader].kill();
        let entry = format!("{pass} after").into_bytes();
        cluster.write(&entry).await;
        times.push(start.elapsed());
        acknowledged.push(entry);
        for write in in_flight {
            acknowledged.extend(write.await.expect("no panic"));
        }
        drop(raft);
        cluster.start(leader).await;
    }
    let last = cluster.write(b"end").await.index;
    cluster.settle(last).await;
    for node in cluster.running() {
        let held: std::collections::HashSet<_> = node
            .machine()
            .entries()
            .iter()
            .map(|(_, entry)| entry.clone())
            .collect();
        let lost: Vec<_> = acknowledged
            .iter()
            .filter(|entry| !held.contains(*entry))
            .collect();
        assert!(
            lost.is_empty(),
            "member {} lost {} of {}",
            node.id(),
            lost.len(),
            acknowledged.len()
        );
        assert_eq!(
            node.machine().entries(),
            cluster.nodes[0].machine().entries()
        );
    }
    let terms = cluster.nodes[0].leadership().term;
    let (p50, max) = p50_max(times);
    println!(
        "leader kill to next accepted write, {passes} passes, {terms} terms: p50 {p50:?}, max {max:?}"
    );
    assert!(
        terms <= 4 * (passes as u64 + 1),
        "too many elections: {terms} terms"
    );
    expect_within("the slowest fail-over", max, Duration::from_secs(5));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_group_has_a_leader_after_a_quick_leader_restart() {
    let mut cluster = Cluster::new();
    cluster.form(3).await;
    for pass in 0..5 {
        let leader = cluster.leader().await;
        cluster.write(format!("before {pass}").as_bytes()).await;
        cluster.nodes[leader].kill();
        // Long enough for the others to see that connections are refused, but shorter than the lease.
        tokio::time::sleep(Duration::from_millis(50 * pass)).await;
        cluster.start(leader).await;
        let last = cluster
            .write(format!("after {pass}").as_bytes())
            .await
            .index;
        cluster.settle(last).await;
        let leader = cluster.leader().await;
        let id = cluster.nodes[leader].id();
        eventually_some("all members to know the leader", async || {
            let knows =
                |known: Option<crate::Member>| known.is_some_and(|known| known.raft_id == id);
            cluster
                .running()
                .all(|node| knows(node.leadership().leader))
                .then_some(())
        })
        .await;
    }
}

/// The leader dies at any point of a membership change, and the next leader completes it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_membership_change_survives_a_leader_crash() {
    let mut cluster = Cluster::new();
    cluster.form(3).await;
    let fourth = cluster.prepare(4, "node4");
    cluster.start(fourth).await;
    let mut times = Vec::new();
    for pass in 0..8_u64 {
        let leader = cluster.leader().await;
        let raft = cluster.nodes[leader].raft().clone();
        let member = cluster.nodes[fourth].member.clone();
        let change = tokio::spawn(async move { raft.add_member(member).await });
        tokio::time::sleep(Duration::from_millis(pass * 3)).await;
        cluster.nodes[leader].kill();
        // The caller dies with the process.
        change.abort();
        let succeeded = matches!(change.await, Ok(Ok(())));
        let started = Instant::now();
        let successor = cluster.leader_except(Some(leader)).await;
        times.push(started.elapsed());
        cluster.start(leader).await;
        let raft = cluster.nodes[successor].raft().clone();
        if succeeded {
            assert!(
                raft.members()
                    .iter()
                    .any(|member| member.raft_id == 4 && member.voter),
                "pass {pass}"
            );
        }
        // Adding is idempotent from any intermediate state.
        let deadline = Instant::now() + DEADLINE;
        for step in ["add", "remove"] {
            loop {
                let leader = cluster.leader().await;
                let raft = cluster.nodes[leader].raft().clone();
                let result = match step {
                    "add" => raft.add_member(cluster.nodes[fourth].member.clone()).await,
                    _ => match raft.remove_member(4).await {
                        Err(crate::MembershipError::NotFound(4)) => Ok(()),
                        other => other,
                    },
                };
                let Err(error) = result else { break };
                assert!(
                    Instant::now() < deadline,
                    "pass {pass}, {step}: {error}, {}",
                    cluster.describe()
                );
            }
        }
        drop(raft);
        let members = cluster.nodes[cluster.leader().await].raft().members();
        assert_eq!(
            members.iter().filter(|member| member.voter).count(),
            3,
            "pass {pass}: {members:?}"
        );
        // Removal is permanent: it can only rejoin with a new directory.
        halted(&cluster.nodes[fourth], &Halt::Removed).await;
        cluster.nodes[fourth].kill();
        std::fs::remove_dir_all(&cluster.nodes[fourth].dir).expect("remove");
        cluster.start(fourth).await;
    }
    let (p50, max) = p50_max(times);
    println!("leader kill amid a change of members to the next leader: p50 {p50:?}, max {max:?}");
    expect_within("the slowest fail-over", max, Duration::from_secs(3));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_host_vanishes_is_replaced() {
    let mut cluster = Cluster::new().with_links();
    cluster.form(3).await;
    cluster.write(b"warm").await;
    let mut times = Vec::new();
    for pass in 0..5 {
        let leader = cluster.leader().await;
        let id = cluster.nodes[leader].id();
        let start = Instant::now();
        // Packets are dropped without a reset, as when a host loses power.
        cluster.links().isolate(id, true);
        let entry = format!("after {pass}").into_bytes();
        cluster.write_except(Some(leader), &entry).await;
        times.push(start.elapsed());
        cluster.links().isolate(id, false);
        let last = cluster.write(b"healed").await.index;
        cluster.settle(last).await;
    }
    let (p50, max) = p50_max(times);
    println!("leader's host lost to next accepted write: p50 {p50:?}, max {max:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isolated_leader_stops_serving_and_rejoins_without_an_election() {
    let mut cluster = Cluster::with_config(patient).with_links();
    cluster.form(3).await;
    cluster.write(b"before").await;
    let old = cluster.leader().await;
    let raft = cluster.nodes[old].raft().clone();
    let id = cluster.nodes[old].id();
    cluster.links().isolate(id, true);
    let start = Instant::now();
    let pending = tokio::time::timeout(DEADLINE, raft.propose(b"pending".to_vec()));
    let pending = pending.await.expect("the proposal returns");
    assert!(
        matches!(pending, Err(ProposeError::Unknown)),
        "expected an unknown outcome: {pending:?}"
    );
    let waited = start.elapsed();
    expect_within(
        "a cut-off leader's pending proposal",
        waited,
        PATIENT_MAX + Duration::from_millis(400),
    );
    assert!(!raft.leadership().borrow().is_leader);
    assert!(matches!(
        raft.propose(b"later".to_vec()).await,
        Err(ProposeError::NotLeader { .. })
    ));
    assert!(matches!(
        raft.read_barrier().await,
        Err(ProposeError::NotLeader { .. })
    ));

    let new = cluster.leader_except(Some(old)).await;
    let term = cluster.nodes[new].leadership().term;
    cluster.nodes[new]
        .raft()
        .propose(b"meanwhile".to_vec())
        .await
        .expect("accepted");
    tokio::time::sleep(PATIENT_MAX).await;
    cluster.links().isolate(id, false);
    let healed = Instant::now();
    eventually_some("the old leader to follow", async || {
        let known = raft
            .leadership()
            .borrow()
            .leader
            .as_ref()
            .map(|leader| leader.raft_id);
        (known == Some(cluster.nodes[new].id())).then_some(())
    })
    .await;
    println!(
        "a cut-off leader followed the new one {:?} after the network healed",
        healed.elapsed()
    );
    let last = cluster.write(b"after").await.index;
    cluster.settle(last).await;
    assert_eq!(
        cluster.nodes[new].leadership().term,
        term,
        "the old leader must not cause an election"
    );
    assert!(cluster.nodes[old].machine().contains(b"meanwhile"));
    assert_eq!(
        cluster.nodes[old].machine().entries(),
        cluster.nodes[new].machine().entries()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isolated_follower_rejoins_without_an_election() {
    let mut cluster = Cluster::with_config(patient).with_links();
    cluster.form(3).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    cluster.write(b"before").await;
    let term = cluster.nodes[leader].leadership().term;
    cluster.links().isolate(cluster.nodes[follower].id(), true);
    eventually_some("the isolated follower to report no leader", async || {
        let known = cluster.nodes[follower].leadership().leader;
        known.is_none().then_some(())
    })
    .await;
    // It now tries to stand for election.
    tokio::time::sleep(PATIENT_MAX).await;
    cluster.write(b"meanwhile").await;
    cluster.links().isolate(cluster.nodes[follower].id(), false);
    let last = cluster.write(b"after").await.index;
    cluster.settle(last).await;
    assert_eq!(cluster.nodes[leader].leadership().term, term);
    assert!(cluster.nodes[leader].leadership().is_leader);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_disk_causes_no_election() {
    let slow = Arc::new(AtomicBool::new(false));
    let switch = Arc::clone(&slow);
    let sync: crate::wal::Syncer = Arc::new(move |file| {
        if switch.load(Ordering::SeqCst) {
            std::thread::sleep(PATIENT_MIN - Duration::from_millis(10));
        }
        file.sync_data()
    });
    let mut cluster = Cluster::with_config(patient).with_sync(sync);
    cluster.form(3).await;
    let leader = cluster.leader().await;
    let term = cluster.nodes[leader].leadership().term;
    slow.store(true, Ordering::SeqCst);
    let mut watch = cluster.nodes[leader].raft().leadership();
    watch.mark_unchanged();
    for number in 0..3_u32 {
        cluster.nodes[leader]
            .raft()
            .propose(number.to_be_bytes().to_vec())
            .await
            .expect("accepted, slowly");
    }
    assert!(
        !watch.has_changed().expect("it runs"),
        "leadership changed: {:?}",
        *watch.borrow()
    );
    slow.store(false, Ordering::SeqCst);
    assert_eq!(cluster.nodes[leader].leadership().term, term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_entry_on_a_slow_link_causes_no_election() {
    let mut cluster = Cluster::with_config(patient).with_links();
    cluster.form(3).await;
    let leader = cluster.leader().await;
    let term = cluster.nodes[leader].leadership().term;
    cluster
        .links()
        .throttle(cluster.nodes[leader].id(), Some(3 << 20));
    let start = Instant::now();
    let entry = vec![7; crate::MAX_ENTRY_BYTES];
    let applied = cluster.nodes[leader]
        .raft()
        .propose(entry)
        .await
        .expect("accepted");
    let took = start.elapsed();
    println!("8 MiB over 3 MiB/s: {took:?}");
    assert!(
        took > PATIENT_MAX * 2,
        "the link was not slow enough for the test: {took:?}"
    );
    expect_within("sending it once", took, Duration::from_secs(9));
    cluster.links().throttle(cluster.nodes[leader].id(), None);
    cluster.settle(applied.index).await;
    assert_eq!(cluster.nodes[leader].leadership().term, term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_handed_over() {
    let mut cluster = Cluster::new();
    cluster.form(3).await;
    let old = cluster.leader().await;
    cluster.write(b"before").await;
    let start = Instant::now();
    cluster.nodes[old].raft().step_down().await;
    let new = cluster.leader_except(Some(old)).await;
    cluster.write(b"after").await;
    println!(
        "step_down to the next accepted write: {:?}",
        start.elapsed()
    );
    // A leader announces its shutdown.
    let start = Instant::now();
    cluster.nodes[new].shutdown().await;
    let last = cluster.write(b"after the shutdown").await.index;
    println!(
        "shutdown of the leader to the next accepted write: {:?}",
        start.elapsed()
    );
    cluster.start(new).await;
    cluster.settle(last).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_survive_a_restart_of_all_members() {
    let mut cluster = Cluster::new();
    cluster.form(3).await;
    for pass in 0..3 {
        let entry = format!("pass {pass}").into_bytes();
        cluster.write(&entry).await;
        cluster
            .nodes
            .iter_mut()
            .for_each(super::cluster::Node::kill);
        let start = Instant::now();
        for position in 0..3 {
            cluster.start(position).await;
        }
        let last = cluster.write(b"again").await.index;
        println!(
            "restart of all to the next accepted write: {:?}",
            start.elapsed()
        );
        cluster.settle(last).await;
        assert!(
            cluster
                .running()
                .all(|node| node.machine().contains(&entry))
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_log_is_refused_and_the_other_members_continue() {
    let mut cluster = Cluster::new();
    cluster.form(3).await;
    for number in 0..50_u32 {
        cluster.write(&number.to_be_bytes().repeat(10)).await;
    }
    cluster.nodes[2].shutdown().await;
    let path = crate::wal::segment::path(&cluster.nodes[2].dir, 0);
    let mut bytes = std::fs::read(&path).expect("read");
    bytes[1000] ^= 4;
    std::fs::write(&path, bytes).expect("write");
    match cluster.try_start(2).await {
        Err(error @ StartError::Corrupt { .. }) => {
            assert!(error.to_string().contains("promote it again"), "{error}")
        }
        other => panic!("{other:?}"),
    }
    cluster.write(b"without it").await;
}

/// The second sync from now on fails, as on a full or a broken disk.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_error_stops_the_member_and_is_reported() {
    let syncs_left = Arc::new(AtomicU64::new(u64::MAX));
    let counter = Arc::clone(&syncs_left);
    let sync: crate::wal::Syncer = Arc::new(move |file| {
        let left = counter.load(Ordering::SeqCst);
        if left == 0 {
            return Err(std::io::Error::from_raw_os_error(libc::ENOSPC));
        }
        if left != u64::MAX {
            counter.store(left - 1, Ordering::SeqCst);
        }
        file.sync_data()
    });
    let mut cluster = Cluster::new().with_sync(sync);
    cluster.form(1).await;
    syncs_left.store(1, Ordering::SeqCst);
    let deadline = Instant::now() + DEADLINE;
    while cluster.nodes[0].raft().propose(b"x".to_vec()).await.is_ok() {
        assert!(Instant::now() < deadline, "the disk is not full");
    }
    let text = eventually_some("the member to stop", async || {
        match cluster.nodes[0].leadership().halted {
            Some(Halt::Failed(text)) => Some(text),
            _ => None,
        }
    })
    .await;
    assert!(
        text.contains("No space left on device") && text.contains("log-"),
        "{text}"
    );
    match cluster.nodes[0].raft().propose(b"x".to_vec()).await {
        Err(ProposeError::Stopped { reason }) => assert_eq!(reason, text),
        other => panic!("{other:?}"),
    }
    halted(&cluster.nodes[0], &Halt::Failed(text)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_stabilizes_despite_repeated_cpu_starvation() {
    let mut cluster = Cluster::new();
    cluster.form(3).await;
    // Longer than any election time-out of an idle group.
    let pause = crate::ELECTION_MAX + Duration::from_millis(300);
    let mut survived = 0;
    for _ in 0..12 {
        let leader = &cluster.nodes[cluster.leader().await];
        let term = leader.leadership().term;
        leader.starve(pause).await;
        cluster.write(b"after a pause").await;
        let lasts = cluster.running().all(|node| node.leadership().term == term);
        survived = if lasts { survived + 1 } else { 0 };
        if survived == 2 {
            return;
        }
    }
    panic!("no leader keeps its term: {}", cluster.describe());
}
