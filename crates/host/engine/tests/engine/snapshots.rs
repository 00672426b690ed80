//! Snapshots of volumes with running writers.

use crate::support::Host;
use engine::contents::FilesError;
use engine::{
    ContainerConfig, HealthConfig, MountConfig, MountKind, Phase, RestartPolicy, Snapshot,
    VolumeMount,
};
use futures_util::TryStreamExt as _;
use model::volume::backup::SnapshotOptions;
use rustix::mount::{MountFlags, UnmountFlags};
use std::fs;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;
use test_support::{eventually, in_time};

/// A standalone container that has the volume at `/data`.
pub(crate) fn writer(host: &Host, name: &str, volume: &str, script: &str) -> ContainerConfig {
    let volume = VolumeMount {
        name: volume.into(),
        ..VolumeMount::default()
    };
    ContainerConfig {
        mounts: vec![MountConfig {
            origin: Default::default(),
            target: "/data".into(),
            read_only: false,
            kind: MountKind::Volume(volume),
        }],
        managed: false,
        ..host.shell(name, script)
    }
}

/// Starts `writer`, which leaves the file `stopped` when it is stopped.
async fn with_writer() -> Host {
    let host = Host::new().await;
    let script = "trap 'echo >/data/stopped; exit' TERM; head -c 2097152 /dev/zero >/data/large; echo >/data/ready; sleep 1000 & wait";
    let config = writer(&host, "writer", "data", script);
    let id = host.engine().create(config).await.unwrap();
    host.engine().start(&id).await.unwrap();
    eventually("it is ready", || {
        host.path("data/volumes/data/_data/ready").exists()
    })
    .await;
    host
}

pub(crate) async fn take(host: &Host, stop: bool, before: &str) -> Result<Snapshot, FilesError> {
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
async fn writers_are_paused_or_stopped_and_keep_their_state() {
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

#[tokio::test]
async fn a_snapshot_that_a_program_has_changed_is_not_used() {
    let host = with_writer().await;
    let harms: [fn(&std::path::Path) -> io::Result<()>; 3] = [
        |it| fs::write(it, "x"),
        |it| fs::write(it, ""),
        |it| fs::remove_file(it),
    ];
    for harm in harms {
        let snapshot = take(&host, false, "").await.unwrap();
        snapshot.verifier()().unwrap();
        // Beyond a tick of the file system's clock.
        tokio::time::sleep(Duration::from_millis(20)).await;
        harm(&snapshot.directory("data").join("ready")).unwrap();
        let error = snapshot.verifier()().unwrap_err();
        assert!(error.to_string().contains("another program"), "{error}");
    }
    eventually("they are deleted", || host.names_in("snapshots").is_empty()).await;
    let limit = Some(Duration::from_secs(300));
    let export = host.engine().export_volume("data", false, limit).await;
    let name = host.names_in("snapshots").pop_first().unwrap();
    fs::write(
        host.path(&format!("data/snapshots/{name}/data/_data/ready")),
        "x",
    )
    .unwrap();
    let error = export.unwrap().try_concat().await.map(drop).unwrap_err();
    assert!(error.to_string().contains("another program"), "{error}");
}

/// A small disk for snapshots.
pub(crate) struct SmallDisk(pub(crate) std::path::PathBuf);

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
    fs::write(disk.0.join("other"), vec![1; 8 << 20]).unwrap();
    let error = take(&host, false, "").await.map(drop).unwrap_err();
    assert!(error.to_string().contains("too little space"), "{error}");
    fs::remove_file(disk.0.join("other")).unwrap();
    let snapshot = take(&host, false, "").await.unwrap();
    let limit = Some(Duration::from_secs(300));
    let unread = host
        .engine()
        .export_volume("data", false, limit)
        .await
        .unwrap();
    snapshot.check().unwrap();
    let mut other = fs::File::create(disk.0.join("other")).unwrap();
    eventually("both are deleted while they are held", || {
        // The space that the first one frees would save the second.
        let space = rustix::fs::fstatvfs(&other).unwrap();
        let excess = (space.f_bavail * space.f_frsize).saturating_sub(300 << 10);
        io::copy(&mut io::repeat(1).take(excess), &mut other).unwrap();
        host.names_in("snapshots").len() == 1
    })
    .await;
    let reason = in_time("the abort", snapshot.aborted()).await;
    assert!(reason.to_string().contains("free some space"), "{reason}");
    assert!(snapshot.check().is_err());
    let error = unread.try_concat().await.map(drop).unwrap_err();
    assert!(error.to_string().contains("aborted"), "{error}");
}

/// Starts a writer, and returns during its first probe. That one never ends, and later ones succeed.
pub(crate) async fn probed_writer(host: &Host) -> String {
    let check = "test -e /data/probed || exec sleep 1000 >/data/probed";
    let mut config = writer(host, "writer", "data", "exec sleep 1000");
    config.healthcheck = Some(HealthConfig {
        test: vec!["CMD-SHELL".into(), check.into()],
        interval: Duration::from_millis(100),
        timeout: Duration::from_secs(1000),
        ..HealthConfig::default()
    });
    let id = host.engine().create(config).await.unwrap();
    host.engine().start(&id).await.unwrap();
    let probed = host.path("data/volumes/data/_data/probed");
    eventually("the first probe", || probed.exists()).await;
    id
}

/// The first probe is abandoned with its timeout, and leaves no result.
pub(crate) async fn assert_probe_is_repeated(host: &Host, id: &str) {
    let log = || host.engine().inspect(id).unwrap().state.health.unwrap().log;
    eventually("a result", || !log().is_empty()).await;
    assert_eq!(log()[0].exit_code, 0);
}

#[tokio::test]
async fn a_probe_is_repeated_after_a_pause() {
    let host = Host::new().await;
    let id = probed_writer(&host).await;
    take(&host, false, "").await.unwrap();
    assert_probe_is_repeated(&host, &id).await;
}

#[tokio::test]
async fn a_stop_during_a_snapshot_lasts() {
    let host = Host::new().await;
    let file = |name| host.path("data/volumes/data/_data").join(name);
    let script =
        "trap 'echo >/data/stopping' TERM; echo >/data/ready; while :; do sleep 1000 & wait; done";
    let mut config = writer(&host, "writer", "data", script);
    config.stop_timeout = Some(Duration::from_secs(1000));
    let id = host.engine().create(config).await.unwrap();
    host.engine().start(&id).await.unwrap();
    eventually("it is ready", || file("ready").exists()).await;
    let (snapshot, ()) = tokio::join!(take(&host, true, ""), async {
        eventually("the signal", || file("stopping").exists()).await;
        host.engine().stop(&id, Some(Duration::ZERO)).await.unwrap();
        assert!(
            !host
                .names_in(&format!("containers/{id}"))
                .contains("stopped-for-snapshot")
        );
    });
    snapshot.unwrap();
    assert!(!host.engine().inspect(&id).unwrap().state.is_up());
}

#[tokio::test]
async fn a_failed_start_after_a_snapshot_is_reported_and_repeated() {
    let host = Host::new().await;
    let mut config = writer(&host, "writer", "data", "exec sleep 1000");
    config.command[0] = "/data/sh".into();
    (config.restart, config.stop_timeout) = (RestartPolicy::UnlessStopped, Some(Duration::ZERO));
    let id = host.engine().create(config).await.unwrap();
    let program = host.path("data/volumes/data/_data/sh");
    let install = || std::os::unix::fs::symlink("/bin/busybox", &program).unwrap();
    install();
    host.engine().start(&id).await.unwrap();
    fs::remove_file(&program).unwrap();
    take(&host, true, "").await.unwrap();
    let problem = host.engine().snapshot_problems()[0].to_string();
    assert!(
        problem.contains("writer") && problem.contains("/data/sh"),
        "{problem}"
    );
    install();
    eventually("the restart", || {
        host.engine().inspect(&id).unwrap().state.is_in(2)
    })
    .await;
    assert!(host.engine().snapshot_problems().is_empty());
}
