//! Which directory a step gets for a cache mount, and when a directory is removed.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use dockerfile::Sharing::{Locked, Private, Shared};
use dockerfile::{Access, Sharing};
use futures_util::FutureExt;
use tempfile::TempDir;

use super::{CacheRequest, Caches, DESCRIPTION, Lease};
use crate::Progress;
use crate::cache::tests::{directory, images};
use crate::snapshot::Snapshot;

fn open(directory: &TempDir) -> Arc<Caches> {
    let mounts = directory.path().join("mounts");
    fs::create_dir_all(&mounts).unwrap();
    Arc::new(Caches::open(images(directory.path()), mounts).unwrap())
}

fn request(id: &str, sharing: Sharing) -> CacheRequest {
    let own = fs::metadata("/proc/self").unwrap();
    CacheRequest {
        id: id.to_owned(),
        sharing,
        from: Snapshot::default(),
        source: String::new(),
        access: Access {
            uid: own.uid(),
            gid: own.gid(),
            mode: 0o750,
        },
    }
}

/// Returns `None` if the step would wait.
fn take(caches: &Arc<Caches>, id: &str, sharing: Sharing) -> Option<Lease> {
    let lease = caches.take(&[request(id, sharing)]).ok()?.remove(0);
    lease.prepare(&request(id, sharing)).unwrap();
    Some(lease)
}

#[test]
fn the_sharing_modes_decide_what_a_second_step_gets() {
    let directory = directory();
    let caches = open(&directory);
    for (first, second, gets_the_same) in [
        (Shared, Shared, Some(true)),
        (Shared, Private, Some(false)),
        (Shared, Locked, None),
        (Private, Shared, Some(false)),
        (Private, Private, Some(false)),
        (Private, Locked, None),
        (Locked, Shared, Some(false)),
        (Locked, Private, Some(false)),
        (Locked, Locked, None),
    ] {
        let held = take(&caches, "a", first).unwrap();
        let path = held.path();
        let same = take(&caches, "a", second).map(|it| it.path() == path);
        assert_eq!(same, gets_the_same, "{first:?}, then {second:?}");
        drop(held);
        assert_eq!(take(&caches, "a", second).unwrap().path(), path);
    }
}

#[tokio::test]
async fn a_waiting_step_holds_no_cache_and_continues_when_all_are_free() {
    let directory = directory();
    let caches = open(&directory);
    let held = take(&caches, "b", Locked).unwrap();
    let path = held.path();
    let vertex = Progress::new(|_| {}).start("step");
    let both = vec![request("a", Locked), request("b", Locked)];
    let mut waiting = Box::pin(caches.lease(both, &vertex));
    assert!(waiting.as_mut().now_or_never().is_none());
    assert!(take(&caches, "a", Locked).is_some());
    drop(held);
    let leases = waiting.await.unwrap();
    assert_eq!(leases[1].path(), path);
}

#[test]
fn a_cache_survives_a_restart_and_is_removed_only_when_unused() {
    let directory = directory();
    let data = take(&open(&directory), "a", Shared).unwrap().path();
    assert_eq!(data.metadata().unwrap().mode() & 0o777, 0o750);
    fs::write(data.join("file"), "12345").unwrap();

    let caches = open(&directory);
    let lease = take(&caches, "a", Shared).unwrap();
    let record = caches.records().remove(0);
    assert_eq!((record.size, record.uses, record.in_use), (5, 2, true));
    assert!(!caches.remove(&record.id).unwrap());
    fs::write(data.join("more"), "678").unwrap();
    drop(lease);
    assert_eq!(caches.records()[0].size, 8);
    assert!(caches.remove(&record.id).unwrap());
    assert!(caches.records().is_empty() && !data.try_exists().unwrap());
}

#[test]
fn a_start_removes_incomplete_caches_but_not_newer_or_unreadable_ones() {
    // A file below the description makes it a directory, which even root cannot read as a file.
    for (file, text, stays) in [
        ("other", "", false),
        ("mount.json", "{", false),
        ("mount.json", r#"{"format":2}"#, true),
        ("mount.json/file", "", true),
    ] {
        let directory = directory();
        let data = take(&open(&directory), "a", Shared).unwrap().path();
        fs::remove_file(data.with_file_name(DESCRIPTION)).unwrap();
        let path = data.parent().unwrap().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();

        let caches = open(&directory);
        assert_eq!(
            (data.try_exists().unwrap(), caches.records().len()),
            (stays, 0),
            "{file} {text}"
        );
        assert_eq!(take(&caches, "a", Locked).unwrap().path() != data, stays);
    }
}
