//! No damage to record files causes the loss of a container or a volume.

use crate::support::Host;
use engine::{ContainerConfig, MountConfig, MountKind, Phase, VolumeMount};
use std::path::PathBuf;
use std::process::Command;
use test_support::{eventually, in_time};

/// A container that writes a file to its anonymous volume and then runs `then`.
fn with_volume(host: &Host, name: &str, then: &str) -> ContainerConfig {
    let volume = MountConfig {
        origin: Default::default(),
        target: "/data".into(),
        read_only: false,
        kind: MountKind::Volume(VolumeMount::default()),
    };
    ContainerConfig {
        mounts: vec![volume],
        ..host.shell(name, &format!("echo kept > /data/file; {then}"))
    }
}

struct Containers {
    runs: String,
    ended: String,
    pid: i32,
}

async fn pair(host: &Host) -> Containers {
    let engine = host.engine();
    let runs = with_volume(host, "runs", "exec sleep 1000");
    let runs = engine.create(runs).await.unwrap();
    engine.start(&runs).await.unwrap();
    let ended = with_volume(host, "ended", "exit 3");
    let ended = engine.create(ended).await.unwrap();
    engine.start(&ended).await.unwrap();
    in_time("the container's exit", engine.wait(&ended))
        .await
        .unwrap();
    eventually("the exit is persisted", || {
        host.record(&ended).contains("\"Exited\"")
    })
    .await;
    let pid = engine.inspect(&runs).unwrap().state.pid;
    Containers { runs, ended, pid }
}

fn intact_volumes(host: &Host) -> usize {
    let volumes = host.names_in("volumes");
    let files = volumes
        .iter()
        .map(|name| host.path("data/volumes").join(name).join("_data/file"));
    files
        .filter(|file| std::fs::read_to_string(file).is_ok_and(|text| text == "kept\n"))
        .count()
}

fn is_alive(pid: i32) -> bool {
    let comm = std::fs::read_to_string(format!("/proc/{pid}/comm"));
    comm.is_ok_and(|comm| comm == "sleep\n")
}

/// A way to damage a file.
type Damage = fn(PathBuf);

#[tokio::test]
async fn a_damaged_record_loses_no_container() {
    let mut host = Host::new().await;
    let pair = pair(&host).await;
    let damages: [(&str, Damage); 6] = [
        ("emptied", |file| std::fs::write(file, "").unwrap()),
        ("removed", |file| std::fs::remove_file(file).unwrap()),
        ("zeros", |file| {
            let length = std::fs::metadata(&file).unwrap().len();
            std::fs::write(file, vec![0; usize::try_from(length).unwrap()]).unwrap();
        }),
        ("cut", |file| {
            let text = std::fs::read(&file).unwrap();
            std::fs::write(file, &text[..text.len() / 3]).unwrap();
        }),
        ("with flipped bits", |file| {
            let mut text = std::fs::read(&file).unwrap();
            // Flip at least one bit in each line.
            text.iter_mut().step_by(500).for_each(|byte| *byte ^= 4);
            std::fs::write(file, text).unwrap();
        }),
        ("with its whole directory", |file| {
            // Remove it atomically: unlike a dead daemon, the closed engine may have threads that still write there.
            let directory = file.parent().unwrap();
            let gone = directory.with_extension("gone");
            std::fs::rename(directory, &gone).unwrap();
            std::fs::remove_dir_all(gone).unwrap();
        }),
    ];
    for (what, damage) in damages {
        host.close();
        for id in [&pair.runs, &pair.ended] {
            damage(host.path("data/containers").join(id).join("record"));
        }
        host.open().await;
        let engine = host.engine();
        let state = engine.inspect("runs").expect(what).state;
        assert_eq!(
            (state.phase, state.pid),
            (Phase::Running, pair.pid),
            "{what}"
        );
        // Its exit status may be lost, but not the fact that it ran.
        let state = engine.inspect("ended").expect(what).state;
        assert_eq!(state.phase, Phase::Exited, "{what}");
        assert_eq!(
            (is_alive(pair.pid), intact_volumes(&host)),
            (true, 2),
            "{what}"
        );
        assert!(!engine.images().keeps_everything());
    }
    host.engine().remove("runs", true).await.unwrap();
    host.engine().remove("ended", false).await.unwrap();
    assert_eq!(intact_volumes(&host), 0);
}

#[tokio::test]
async fn an_unreadable_container_is_left_untouched() {
    let mut host = Host::new().await;
    let pair = pair(&host).await;
    let containers = host.path("data/containers");
    let saved = host.record(&pair.runs);
    for text in ["", "00000000 {\"format\":2}"] {
        host.close();
        for id in [&pair.runs, &pair.ended] {
            std::fs::write(containers.join(id).join("record"), text).unwrap();
            let copy = host.path("data/rootfs").join(id).join("record");
            std::fs::write(copy, text).unwrap();
        }
        host.open().await;
        let engine = host.engine();
        assert!(engine.list().is_empty());
        assert!(engine.images().keeps_everything());
        let error = engine.inspect(&pair.runs[..12]).unwrap_err().to_string();
        assert!(error.contains("cannot be read"), "{error}");
        assert_eq!((is_alive(pair.pid), intact_volumes(&host)), (true, 2));
        assert_eq!(host.names_in("containers").len(), 2);
        assert_eq!(host.names_in("rootfs").len(), 2);
        // A prune must not remove them as unused either.
        assert!(engine.prune_volumes(|_| true).await.names.is_empty());
    }
    host.close();
    std::fs::write(containers.join(&pair.runs).join("record"), saved).unwrap();
    host.open().await;
    let state = host.engine().inspect("runs").unwrap().state;
    assert_eq!((state.phase, state.pid), (Phase::Running, pair.pid));
}

/// Returns a database row of version 0.1.0: a checksum, then the record's JSON with format 1.
fn v0_1_row(record: &str) -> Vec<u8> {
    let last = record.lines().last().unwrap();
    let json = last[9..].replacen("\"format\":2", "\"format\":1", 1);
    let sum = crc32c::crc32c(json.as_bytes()).to_le_bytes();
    [&sum, json.as_bytes()].concat()
}

#[tokio::test]
async fn containers_of_version_0_1_are_migrated() {
    let mut host = Host::new().await;
    let pair = pair(&host).await;
    host.close();
    let mut database = b"anything before".to_vec();
    for id in [&pair.runs, &pair.ended] {
        database.extend(v0_1_row(&host.record(id)));
        std::fs::remove_file(host.path("data/containers").join(id).join("record")).unwrap();
        std::fs::remove_file(host.path("data/rootfs").join(id).join("record")).unwrap();
    }
    // Left behind by a full disk. Version 0.1.0 could not open its database with these files.
    std::fs::create_dir_all(host.path("data/db/blobs")).unwrap();
    std::fs::write(host.path("data/db/snap.0000.generating"), "").unwrap();
    std::fs::write(host.path("data/db/db"), database).unwrap();
    for interrupted in [false, true] {
        host.open().await;
        let state = host.engine().inspect("runs").unwrap().state;
        assert_eq!((state.phase, state.pid), (Phase::Running, pair.pid));
        let state = host.engine().inspect("ended").unwrap().state;
        assert_eq!((state.phase, state.exit_code), (Phase::Exited, 3));
        assert_eq!(intact_volumes(&host), 2);
        host.close();
        if !interrupted {
            // The host lost its power before one of the new files was on disk.
            for parent in ["data/containers", "data/rootfs"] {
                let file = host.path(parent).join(&pair.ended).join("record");
                std::fs::write(file, "").unwrap();
            }
        }
    }
    // A removed container stays removed, although its old row still exists.
    host.open().await;
    host.engine().remove("ended", false).await.unwrap();
    host.close();
    host.open().await;
    assert_eq!(host.engine().list().len(), 1);
}

/// Names the directory of the small disk for [`on_a_small_disk`].
const SMALL_DISK: &str = "ENGINE_TEST_SMALL_DISK";

#[test]
fn the_engine_recovers_from_a_full_disk_without_losing_containers() {
    let disk = tempfile::tempdir().unwrap();
    let script = "mount -t tmpfs -o size=24m small \"$0\" && exec \"$1\" --ignored --exact records::on_a_small_disk";
    let output = Command::new("unshare")
        .args(["--mount", "--propagation", "private", "sh", "-c", script])
        .arg(disk.path())
        .arg(std::env::current_exe().unwrap())
        .env(SMALL_DISK, disk.path())
        .env("TMPDIR", disk.path())
        .output()
        .expect("unshare (util-linux) is installed");
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && text.contains("1 passed"),
        "{text}{errors}"
    );
}

#[tokio::test]
#[ignore = "run by the test above, on a disk of its own"]
async fn on_a_small_disk() {
    let disk = PathBuf::from(std::env::var_os(SMALL_DISK).expect(SMALL_DISK));
    let mut host = Host::new().await;
    let pair = pair(&host).await;
    let ballast = disk.join("ballast");
    let mut ballast_file = std::fs::File::create(&ballast).unwrap();
    let full = std::io::copy(&mut std::io::repeat(1), &mut ballast_file).unwrap_err();
    assert_eq!(full.kind(), std::io::ErrorKind::StorageFull);
    let next = || host.shell("next", "echo works");
    let error = host.engine().create(next()).await.unwrap_err();
    assert!(!error.is_permanent(), "{error}");
    // The daemon restarts while the disk is full, and finds everything.
    host.close();
    host.open().await;
    let state = host.engine().inspect("runs").unwrap().state;
    assert_eq!((state.phase, state.pid), (Phase::Running, pair.pid));
    assert_eq!((host.engine().list().len(), intact_volumes(&host)), (2, 2));
    std::fs::remove_file(ballast).unwrap();
    drop(ballast_file);
    let next = host.shell("next", "echo works");
    assert_eq!(host.run(next).await.1, "works\n");
    host.close();
    host.open().await;
    assert_eq!((host.engine().list().len(), intact_volumes(&host)), (3, 2));
}
