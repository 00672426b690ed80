//! Wrapping the key file replaces the key, while the group keeps working.

use std::path::Path;
use std::sync::{Arc, Mutex};

use super::cluster::Cluster;
use crate::key_file::{self, KeyBytes};
use crate::seal::Seal;
use crate::wal::segment;
use crate::{StartError, WrappingKey};
use test_support::eventually;

const WRAPPING: WrappingKey = WrappingKey([9; 32]);

fn keys(dir: &Path) -> Vec<KeyBytes> {
    // The file may be overwritten while it is read.
    let content = key_file::read(dir, Some(&WRAPPING)).ok().flatten();
    content.map(|content| content.keys).unwrap_or_default()
}

/// Members start with the wrapping key that the returned cell holds.
async fn group(members: u64) -> (Cluster, Arc<Mutex<Option<WrappingKey>>>) {
    let cell = Arc::new(Mutex::new(None));
    let read = Arc::clone(&cell);
    let mut cluster = Cluster::with_config(move |config| {
        config.segment_bytes = 64 << 10;
        config.wrapping.clone_from(&read.lock().unwrap());
    });
    cluster.form(members).await;
    (cluster, cell)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrapping_replaces_the_key_and_removes_all_that_it_sealed() {
    let (mut cluster, wrapping) = group(3).await;
    cluster.settle(cluster.write(b"before").await.index).await;
    // The leader must not keep its log for a member that is down.
    let down = (cluster.leader().await + 1) % 3;
    cluster.nodes[down].kill();
    cluster.write(b"missed").await;
    let old: Vec<_> = cluster.nodes.iter().map(|node| keys(&node.dir)).collect();
    for node in cluster.running() {
        node.raft().wrap_key(Some(WRAPPING)).await.unwrap();
    }
    cluster.write(b"meanwhile").await;
    let is_replaced =
        |dir: &Path, old: &[KeyBytes]| matches!(&keys(dir)[..], [new] if *new != old[0]);
    for position in (0..3).filter(|position| *position != down) {
        let dir = &cluster.nodes[position].dir;
        eventually("the old key is gone", || is_replaced(dir, &old[position])).await;
        assert!(!segment::list(dir).unwrap().contains(&0));
    }

    let other = (down + 1) % 3;
    cluster.nodes[other].kill();
    let refused = cluster.try_start(other).await;
    assert!(
        matches!(refused, Err(StartError::Key { .. })),
        "{refused:?}"
    );
    *wrapping.lock().unwrap() = Some(WRAPPING);
    cluster.start(other).await;
    cluster.start(down).await;
    let dir = cluster.nodes[down].dir.clone();
    eventually("the last old key is gone", || is_replaced(&dir, &old[down])).await;
    cluster.nodes[down].kill();
    cluster.start(down).await;
    cluster.settle(cluster.write(b"after").await.index).await;
    for node in cluster.running() {
        for entry in ["before", "missed", "meanwhile", "after"] {
            assert!(node.machine().contains(entry.as_bytes()), "{entry}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_killed_while_it_replaces_its_key_loses_nothing() {
    let (mut cluster, wrapping) = group(1).await;
    for pass in 0..12_u8 {
        cluster.write(&[pass]).await;
        let key = (pass % 2 == 0).then_some(WRAPPING);
        cluster.nodes[0].raft().wrap_key(key.clone()).await.unwrap();
        // The delay selects the step that is interrupted. Any step must do.
        tokio::time::sleep(std::time::Duration::from_millis(pass.into())).await;
        cluster.nodes[0].kill();
        *wrapping.lock().unwrap() = key;
        cluster.start(0).await;
    }
    cluster.write(b"last").await;
    assert!((0..12).all(|pass| cluster.nodes[0].machine().contains(&[pass])));
    let file = cluster.nodes[0].dir.join(key_file::NAME);
    eventually("the file has the first format again", || {
        std::fs::read_to_string(&file).is_ok_and(|text| text.starts_with("starling-raft-key-1 "))
    })
    .await;
}

#[test]
fn a_wrapped_file_does_not_show_its_keys_and_needs_the_right_key() {
    let dir = tempfile::tempdir().unwrap();
    Seal::open(dir.path(), 1, Some(&WRAPPING)).unwrap();
    let [key] = keys(dir.path())[..] else {
        panic!("a new file has one key")
    };
    let digits: String = key.iter().map(|byte| format!("{byte:02x}")).collect();
    let text = std::fs::read_to_string(dir.path().join(key_file::NAME)).unwrap();
    assert!(!text.contains(&digits));
    for wrong in [None, Some(&WrappingKey([8; 32]))] {
        let refused = Seal::open(dir.path(), 1, wrong);
        assert!(matches!(refused, Err(StartError::Key { .. })));
    }
    assert_eq!(keys(dir.path()), [key]);
}
