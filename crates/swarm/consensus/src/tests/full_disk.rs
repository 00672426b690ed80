//! A disk that is really full: a small tmpfs. Needs root.

use nix::mount::{MntFlags, MsFlags, mount, umount2};

use super::cluster::Cluster;
use crate::{Halt, ProposeError};
use test_support::eventually_some;

/// Mount options for a disk that holds only a few segments.
const DISK: &str = "size=1m,mode=0700";

struct Mounted(std::path::PathBuf);

impl Drop for Mounted {
    fn drop(&mut self) {
        // Files may still be open in threads that are about to exit.
        let _ = umount2(&self.0, MntFlags::MNT_DETACH);
    }
}

/// Starts a group of one on a small disk.
async fn start_on_small_disk() -> Option<(Cluster, usize, Mounted)> {
    if !nix::unistd::geteuid().is_root() {
        test_support::not_checked("root", "needs root to mount a tmpfs");
        return None;
    }
    let mut cluster = Cluster::with_config(|config| config.segment_bytes = 64 << 10);
    let at = cluster.prepare(1, "node1");
    let dir = cluster.nodes[at].dir.clone();
    std::fs::create_dir_all(&dir).expect("a directory");
    mount(
        Some("consensus-test"),
        &dir,
        Some("tmpfs"),
        MsFlags::empty(),
        Some(DISK),
    )
    .expect("mounts a tmpfs");
    let mounted = Mounted(dir.clone());
    cluster.start(at).await;
    cluster.nodes[at]
        .raft()
        .initialize()
        .await
        .expect("initializes");
    Some((cluster, at, mounted))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_continues_in_its_reserve_each_time_that_the_disk_is_full() {
    let Some((mut cluster, at, mounted)) = start_on_small_disk().await else {
        return;
    };
    let (filler, reserve) = (mounted.0.join("filler"), mounted.0.join("log-reserve"));
    let has_reserve = || std::fs::metadata(&reserve).is_ok_and(|it| it.len() > 0);
    let mut acknowledged = 0;
    for restarts in [false, true] {
        eventually_some("a reserve", async || has_reserve().then_some(())).await;
        std::fs::write(&filler, vec![1; 4 << 20]).expect_err("the disk is full");
        if restarts {
            cluster.nodes[at].shutdown().await;
            cluster.start(at).await;
            cluster.leader().await;
        }
        // These entries need more than two ordinary segments.
        let mut left = 15;
        while left > 0 {
            let written = cluster.nodes[at].raft().propose(vec![1; 10_000]).await;
            written.expect("the log has room");
            acknowledged += 1;
            left -= usize::from(!has_reserve());
        }
        std::fs::remove_file(&filler).expect("removes");
        resize(&mounted.0, "size=2m");
    }
    cluster.nodes[at].kill();
    cluster.start(at).await;
    cluster.leader().await;
    let barrier = cluster.nodes[at].raft().read_barrier().await;
    barrier.expect("reads");
    assert_eq!(cluster.nodes[at].machine().entries().len(), acknowledged);
    cluster.nodes[at].shutdown().await;
}

fn resize(dir: &std::path::Path, size: &str) {
    let (source, kind) = (Some("consensus-test"), Some("tmpfs"));
    mount(source, dir, kind, MsFlags::MS_REMOUNT, Some(size)).expect("remounts");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_stops_the_member_and_loses_nothing() {
    let Some((mut cluster, at, mounted)) = start_on_small_disk().await else {
        return;
    };
    let mut acknowledged = 0;
    let error = loop {
        match cluster.nodes[at].raft().propose(vec![1; 10_000]).await {
            Ok(_) => acknowledged += 1,
            Err(error) => break error,
        }
        assert!(acknowledged < 1000, "the disk is not full");
    };
    assert!(acknowledged > 20, "{acknowledged}");
    assert!(
        matches!(error, ProposeError::Unknown | ProposeError::Stopped { .. }),
        "{error}"
    );
    let text = eventually_some("the member to stop", async || {
        match cluster.nodes[at].leadership().halted {
            Some(Halt::Failed(text)) => Some(text),
            _ => None,
        }
    })
    .await;
    assert!(text.contains("No space left on device"), "{text}");
    cluster.nodes[at].kill();

    // With free space again, every acknowledged entry is found.
    resize(&mounted.0, "size=4m");
    cluster.start(at).await;
    cluster.leader().await;
    cluster.nodes[at]
        .raft()
        .read_barrier()
        .await
        .expect("reads");
    let held = cluster.nodes[at].machine().entries().len();
    assert!(held >= acknowledged, "{held} of {acknowledged}");
    cluster.nodes[at].shutdown().await;
    drop(mounted);
}
