//! Snapshots of volumes with running writers.

use crate::support::Host;
use engine::contents::FilesError;
use engine::{ContainerConfig, MountConfig, MountKind, Phase, Snapshot, VolumeMount};
use futures_util::TryStreamExt as _;
use model::volume_backup::SnapshotOptions;
use rustix::mount::{MountFlags, UnmountFlags};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;
use test_support::{eventually, in_time};

/// Starts `writer`, which leaves the file `stopped` when it is stopped.
async fn with_writer() -> Host {
    let host = Host::new().await;
    let volume = VolumeMount {
        name: "data".into(),
        ..VolumeMount::default()
    };
    let script = "trap 'echo >/data/stopped; exit' TERM; head -c 2097152 /dev/zero >/data/large; echo >/data/ready; sleep 1000 & wait";
    let config = ContainerConfig {
        mounts: vec![MountConfig {
            origin: Default::default(),
            target: "/data".into(),
            read_only: false,
            kind: MountKind::Volume(volume),
        }],
        managed: false,
        ..host.shell("writer", script)
    };
    let id = host.engine().create(config).await.unwrap();
    host.engine().start(&id).await.unwrap();
    eventually("it is ready", || {
        host.path("data/volumes/data/_data/ready").exists()
    })
    .await;
    host
}

async fn take(host: &Host, stop: bool, before: &str) -> Result<Snapshot, FilesError> {
    let options = SnapshotOptions {
        stop,
        max_pause: Duration::from_secs(300),
        before: before.into(),
        before_service: String::new(),
    };
    let prepared =
        host.engine()
            .prepare_snapshot(vec!["data".into()], options, None, Default::default());
    prepared.await?.take().await
}

#[tokio::test]
async fn writers_are_frozen_or_stopped_and_keep_their_state() {
    let mut host = with_writer().await;
    let state = |host: &Host| host.engine().inspect("writer").unwrap().state;
    let error = take(&host, false, "echo no table; exit 3")
        .await
        .map(drop)
        .unwrap_err();
    assert!(error.to_string().ends_with("code 3: no table"), "{error}");

    let (before, events) = (state(&host), host.engine().events());
    let snapshot = take(
        &host,
        false,
        "echo rows >/data/dump; ln /data/dump /data/link",
    )
    .await
    .unwrap();
    fs::write(snapshot.live_directory("data").join("dump"), "later").unwrap();
    let dump = snapshot.directory("data").join("dump");
    assert_eq!(fs::read_to_string(&dump).unwrap(), "rows\n");
    assert_eq!(dump.metadata().unwrap().nlink(), 2);
    assert_eq!(
        host.path("data/snapshots").metadata().unwrap().mode() & 0o777,
        0o700
    );
    assert!(state(&host) == before && events.is_empty());
    drop(snapshot);
    eventually("it is deleted", || host.names_in("snapshots").is_empty()).await;

    host.engine().pause("writer").await.unwrap();
    take(&host, false, "").await.unwrap();
    assert!(take(&host, false, "true").await.is_err());
    assert!(take(&host, true, "").await.is_err() && state(&host).paused);
    host.engine().unpause("writer").await.unwrap();

    let snapshot = take(&host, true, "").await.unwrap();
    assert!(snapshot.directory("data").join("stopped").exists());
    assert_eq!((state(&host).phase, state(&host).run), (Phase::Running, 2));
    drop(snapshot);

    // What a daemon leaves that is killed during such a snapshot.
    host.engine().kill("writer", 9).await.unwrap();
    let id = host.engine().inspect("writer").unwrap().record.id.clone();
    let marker = host.path(&format!("data/containers/{id}/stopped-for-snapshot"));
    host.close();
    fs::write(&marker, "").unwrap();
    fs::create_dir_all(host.path("data/snapshots/left/data")).unwrap();
    host.open().await;
    eventually("it runs again", || {
        state(&host).is_in(3) && !marker.exists()
    })
    .await;
    assert!(!host.path("data/snapshots/left").exists());
}

/// A small disk for snapshots.
struct SmallDisk(std::path::PathBuf);

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = rustix::mount::unmount(&self.0, UnmountFlags::DETACH);
    }
}

#[tokio::test]
async fn a_snapshot_gives_way_before_the_disk_is_full() {
    let host = with_writer().await;
    let disk = SmallDisk(host.path("data/snapshots"));
    fs::create_dir(&disk.0).unwrap();
    rustix::mount::mount("tmpfs", &disk.0, "tmpfs", MountFlags::empty(), c"size=10m").unwrap();
    let snapshot = take(&host, false, "").await.unwrap();
    let limit = Some(Duration::from_secs(300));
    let unread = host
        .engine()
        .export_volume("data", false, limit)
        .await
        .unwrap();
    snapshot.check().unwrap();
    fs::write(disk.0.join("other"), vec![1; 5800 << 10]).unwrap();
    let reason = in_time("the abort", snapshot.aborted()).await;
    assert!(reason.to_string().contains("free some space"), "{reason}");
    assert!(snapshot.check().is_err());
    eventually("both are deleted while they are held", || {
        host.names_in("snapshots").len() == 1
    })
    .await;
    let error = unread.try_concat().await.map(drop).unwrap_err();
    assert!(error.to_string().contains("aborted"), "{error}");
}
