//! The states of a volume that moves between two engines. `live_moves` has the rounds.

use crate::fixtures::restart;
use crate::live_moves::{copy, finish};
use crate::support::Host;
use engine::contents::{CopyIn, VolumeImport};
use engine::{
    ContainerConfig, IncomingCopy, MountConfig, MountKind, Transfer, VolumeMark, VolumeMount,
    VolumeRequest,
};
use rustix::mount::{MountFlags, UnmountFlags};
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use test_support::eventually;

fn using(host: &Host, name: &str, script: &str) -> ContainerConfig {
    let volume = VolumeMount {
        name: "data".into(),
        labels: [("tier".into(), "db".into())].into(),
        ..VolumeMount::default()
    };
    let mount = MountConfig {
        origin: Default::default(),
        target: "/data".into(),
        read_only: false,
        kind: MountKind::Volume(volume),
    };
    ContainerConfig {
        mounts: vec![mount],
        ..host.shell(name, script)
    }
}

fn request() -> VolumeRequest {
    VolumeRequest {
        name: "data".into(),
        ..VolumeRequest::default()
    }
}

/// Makes the first copy of the volume `data`.
pub(crate) fn begin(
    from: &Host,
    to: &Host,
    id: &str,
    transfer: Arc<Transfer>,
) -> io::Result<IncomingCopy> {
    let incoming = to.engine().incoming_copy(id, "data", transfer);
    copy(from, &incoming).map(|()| incoming)
}

fn refusal<T>(result: Result<T, impl ToString>) -> String {
    result.err().expect("a refusal").to_string()
}

async fn leave(host: &Host) {
    let is_free = || host.engine().prepare_leaving("data", true).is_ok();
    eventually("the volume is free", is_free).await;
}

#[tokio::test]
async fn a_volume_moves_and_comes_back_through_restarts() {
    let (mut a, mut b) = (Host::new().await, Host::new().await);
    a.run(using(&a, "first", "echo 1 > /data/rows")).await;
    a.engine().mark_volume("data", "claim").unwrap();
    let incoming = begin(&a, &b, "move1", Arc::default()).unwrap();
    a.run(using(&a, "second", "echo 2 >> /data/rows")).await;
    leave(&a).await;
    finish(&a, &incoming).unwrap();
    restart(&mut a).await;
    restart(&mut b).await;

    // Until the result is known, neither host lets anything use the name.
    assert!(refusal(a.engine().start("first").await).contains("is being moved to another host"));
    assert!(refusal(b.engine().create_volume(request()).await).contains("moved to this host"));
    assert!(b.engine().volumes().is_empty() && b.engine().has_copy("move1", "data").unwrap());
    b.engine().install_copy("another", "data").unwrap();
    assert!(b.engine().volumes().is_empty());

    for _ in 0..2 {
        b.engine().install_copy("move1", "data").unwrap();
        let retired = a.engine().retire_volume("data", "claim", "data.old");
        assert!(retired.unwrap());
    }
    let mark = b.engine().volume_mark("data").unwrap();
    assert_eq!(mark, VolumeMark::Marked("move1".into()));
    let volume = b.engine().volume("data").unwrap().volume;
    assert_eq!(volume.labels["tier"], "db");
    let third = using(&b, "third", "cat /data/rows; echo 3 >> /data/rows");
    assert_eq!(b.run(third).await.1, "1\n2\n");

    restart(&mut a).await;
    assert!(refusal(a.engine().start("first").await).contains("no such volume"));
    assert!(a.engine().prune_volumes(|_| true).await.names.is_empty());
    let mark = a.engine().volume_mark("data.old").unwrap();
    assert_eq!(mark, VolumeMark::Unmarked);

    b.engine().remove("third", true).await.unwrap();
    leave(&b).await;
    let back = begin(&b, &a, "move2", Arc::default()).unwrap();
    finish(&b, &back).unwrap();
    a.engine().install_copy("move2", "data").unwrap();
    a.engine().remove_volume("data.old", false).await.unwrap();
    let retired = a.engine().retire_volume("data", "claim", "data.old");
    assert!(!retired.unwrap());
    let read = using(&a, "fourth", "cat /data/rows");
    assert_eq!(a.run(read).await.1, "1\n2\n3\n");
}

#[tokio::test]
async fn a_released_copy_makes_room_for_a_move_and_keeps_its_files_and_its_chain() {
    let host = Host::new().await;
    let engine = host.engine();
    let only_copy = || {
        let [copy] = &engine.volume_copies().unwrap()[..] else {
            panic!("not one copy");
        };
        format!(
            "{} {} {:?} {}",
            copy.name, copy.mark, copy.follows, copy.is_settled
        )
    };
    let user = using(&host, "user", "echo rows > /data/rows; sleep 1000");
    engine.create(user).await.unwrap();
    assert!(engine.volume_copies().unwrap().is_empty());
    assert!(refusal(engine.make_vacant("data")).contains("the container user mounts"));

    // Version 0.3.0 writes only marks.
    engine.mark_volume("data", "a").unwrap();
    engine.record_chain("data", "a", &["z".into()]).unwrap();
    engine.mark_volume("data", "b").unwrap();
    assert_eq!(only_copy(), "data b [] true");
    engine.record_chain("data", "b", &["a".into()]).unwrap();
    engine.record_chain("data", "stale", &[]).unwrap();
    assert_eq!(only_copy(), r#"data b ["a"] false"#);

    engine.start("user").await.unwrap();
    let has_rows = |name| engine.volume_usage(name).is_some_and(|it| it.bytes == 5);
    eventually("the rows are written", || has_rows("data")).await;
    assert!(refusal(engine.make_vacant("data")).contains("a container uses"));
    engine.remove("user", true).await.unwrap();
    eventually("the name is free", || engine.make_vacant("data").is_ok()).await;
    assert_eq!(only_copy(), r#"data.retired-b b ["a"] false"#);
    assert!(has_rows("data.retired-b"));
}

#[tokio::test]
async fn a_volume_that_never_had_a_claim_is_retired_with_its_files() {
    let mut host = Host::new().await;
    let view = host.engine().create_volume(request()).await.unwrap();
    std::fs::write(view.volume.mountpoint.join("document"), "only").unwrap();
    host.engine().check_can_vacate("data").unwrap();
    host.engine().make_vacant("data").unwrap();
    restart(&mut host).await;
    let [copy] = &host.engine().volume_copies().unwrap()[..] else {
        panic!("not one copy");
    };
    assert!(copy.is_retired() && copy.is_settled && copy.volume == "data");
    assert_eq!(host.names_in("volumes"), [copy.name.clone()].into());
    let retired = host.engine().volume(&copy.name).unwrap().volume;
    let document = std::fs::read_to_string(retired.mountpoint.join("document"));
    assert_eq!(document.unwrap(), "only");
}

#[tokio::test]
async fn the_sealed_copy_of_a_forgotten_move_is_retired_by_a_managers_import() {
    let (a, mut b) = (Host::new().await, Host::new().await);
    let view = a.engine().create_volume(request()).await.unwrap();
    let tar = std::process::Command::new("tar")
        .args(["-cC", "/etc", "passwd"])
        .output()
        .unwrap()
        .stdout;
    std::fs::write(view.volume.mountpoint.join("rows"), "sealed").unwrap();
    leave(&a).await;
    finish(&a, &begin(&a, &b, "move1", Arc::default()).unwrap()).unwrap();
    for mark in [None, Some("new".to_owned())] {
        let is_managers = mark.is_some();
        let how = engine::contents::VolumeImport {
            mark,
            ..Default::default()
        };
        let imported = b
            .engine()
            .import_volume("data", how, std::io::Cursor::new(tar.clone()));
        assert_eq!(imported.await.is_ok(), is_managers);
    }
    restart(&mut b).await;
    let copies = b.engine().volume_copies().unwrap();
    let retired = copies.iter().find(|it| it.is_retired()).unwrap();
    let files = b.engine().volume(&retired.name).unwrap().volume.mountpoint;
    assert_eq!(std::fs::read(files.join("rows")).unwrap(), b"sealed");
    assert_eq!((copies.len(), b.names_in("incoming").len()), (2, 0));
}

#[tokio::test]
async fn only_an_intact_retired_copy_of_a_volume_takes_its_place_and_both_are_kept() {
    let mut host = Host::new().await;
    let retired = ("starling.retired", "data");
    for (name, labels) in [
        ("data", vec![]),
        ("data.retired-plain", vec![]),
        ("data.retired-foreign", vec![("starling.retired", "other")]),
        (
            "data.retired-damaged",
            vec![retired, ("starling.damaged", "cut")],
        ),
        ("data.retired-old", vec![retired]),
        ("planted", vec![retired]),
    ] {
        let labels = labels
            .into_iter()
            .map(|(key, value)| (key.into(), value.into()));
        let request = VolumeRequest {
            name: name.into(),
            labels: labels.collect(),
            ..request()
        };
        let view = host.engine().create_volume(request).await.unwrap();
        std::fs::write(view.volume.mountpoint.join("rows"), name).unwrap();
    }
    host.engine().mark_volume("data", "first").unwrap();
    let how = VolumeImport {
        mark: Some("second".into()),
        follows: vec!["first".into()],
        ..VolumeImport::default()
    };
    for copy in [
        "data",
        "missing",
        "planted",
        "data.retired-plain",
        "data.retired-foreign",
        "data.retired-damaged",
    ] {
        let refused = host.engine().reinstate_volume("data", copy, how.clone());
        assert!(refused.await.is_err(), "{copy}");
    }
    let kept = host
        .engine()
        .reinstate_volume("data", "data.retired-old", how)
        .await;
    let kept = kept.unwrap().unwrap();
    restart(&mut host).await;
    for (name, rows, marks) in [
        ("data", "data.retired-old", "second first"),
        (&kept, "data", "first"),
    ] {
        let volume = host.engine().volume(name).unwrap().volume;
        let copy = host.engine().as_copy(&volume).unwrap().unwrap();
        let found = std::fs::read_to_string(volume.mountpoint.join("rows")).unwrap();
        let chain = Vec::from_iter(copy.marks().cloned()).join(" ");
        assert_eq!((&*found, &*chain, &*copy.volume), (rows, marks, "data"));
    }
    assert!(host.engine().volume("data.retired-old").is_err());
}

#[tokio::test]
async fn a_copy_is_listed_if_it_is_anonymous_or_its_record_is_damaged() {
    let mut host = Host::new().await;
    let anonymous = VolumeRequest {
        labels: [(engine::ANONYMOUS_LABEL.into(), String::new())].into(),
        ..request()
    };
    let view = host.engine().create_volume(anonymous).await.unwrap();
    host.engine().mark_volume("data", "a").unwrap();
    let copies = host.engine().volume_copies().unwrap();
    assert_eq!(copies.len(), 1);
    for record in ["volume.json", "volume.json.copy"] {
        std::fs::write(view.volume.mountpoint.with_file_name(record), "{").unwrap();
    }
    restart(&mut host).await;
    assert!(host.engine().volumes().is_empty());
    assert_eq!(host.engine().volume_copies().unwrap(), copies);
}

#[tokio::test]
async fn a_failed_move_overwrites_nothing_and_leaves_nothing() {
    let (a, mut b) = (Host::new().await, Host::new().await);
    let user = using(&a, "user", "sleep 1000");
    a.engine().create(user).await.unwrap();
    a.engine().mark_volume("data", "claim").unwrap();
    a.engine().start("user").await.unwrap();
    for is_last in [false, true] {
        let refused = refusal(a.engine().prepare_leaving("data", is_last));
        assert_eq!(
            refused,
            "the container user uses the volume data: stop it first"
        );
    }
    a.engine().remove("user", true).await.unwrap();
    leave(&a).await;
    assert!(a.engine().prune_volumes(|_| true).await.names.is_empty());

    // The name is taken during the copy, and before the next one.
    let incoming = begin(&a, &b, "move1", Arc::default()).unwrap();
    b.engine().create_volume(request()).await.unwrap();
    let taken = "already has a volume named data";
    assert!(refusal(finish(&a, &incoming)).contains(taken));
    assert!(refusal(begin(&a, &b, "move1", Arc::default())).contains(taken));
    incoming.discard().unwrap();
    b.engine().remove_volume("data", false).await.unwrap();

    let transfer = Arc::<Transfer>::default();
    let incoming = begin(&a, &b, "move2", transfer.clone()).unwrap();
    transfer.is_canceled.store(true, Ordering::SeqCst);
    assert_eq!(refusal(finish(&a, &incoming)), "the round was canceled");
    incoming.discard().unwrap();

    let incoming = begin(&a, &b, "move3", Arc::default()).unwrap();
    finish(&a, &incoming).unwrap();
    b.engine().discard_copy("move3", "data").unwrap();
    // What a killed daemon of 0.7.0 may leave.
    std::fs::create_dir_all(b.path("data/incoming/.partial-1/_data")).unwrap();
    restart(&mut b).await;
    assert!(b.names_in("incoming").is_empty() && b.names_in("volumes").is_empty());

    a.engine().cancel_leaving("data", "another").unwrap();
    assert!(a.engine().is_leaving("data").unwrap());
    a.engine().cancel_leaving("data", "claim").unwrap();
    assert_eq!(a.run(using(&a, "again", "echo runs")).await.1, "runs\n");
}

#[tokio::test]
async fn the_sealed_copy_of_a_failed_move_can_be_retired() {
    let (a, b) = (Host::new().await, Host::new().await);
    a.engine().create_volume(request()).await.unwrap();
    let incoming = begin(&a, &b, "move1", Arc::default()).unwrap();
    leave(&a).await;
    finish(&a, &incoming).unwrap();
    b.engine().retire_volume("data", "other", "old").unwrap();
    assert!(b.engine().has_copy("move1", "data").unwrap());
    b.engine().retire_volume("data", "move1", "old").unwrap();
    assert!(b.names_in("incoming").is_empty());
    let copies = b.engine().volume_copies().unwrap();
    assert!(matches!(&copies[..], [copy] if copy.volume == "data" && copy.is_retired()));
}

#[tokio::test]
async fn a_volume_that_is_replaced_after_the_grant_is_not_sealed() {
    let (a, b) = (Host::new().await, Host::new().await);
    a.engine().create_volume(request()).await.unwrap();
    let incoming = begin(&a, &b, "move1", Arc::default()).unwrap();
    leave(&a).await;
    a.engine().remove_volume("data", false).await.unwrap();
    a.engine().create_volume(request()).await.unwrap();
    assert!(refusal(finish(&a, &incoming)).contains("was removed or replaced"));
    assert!(!b.engine().has_copy("move1", "data").unwrap());

    std::fs::write(a.path("data/volumes/data/filling"), "").unwrap();
    assert!(refusal(a.engine().prepare_leaving("data", false)).contains("only a part"));
}

#[tokio::test]
async fn an_upload_into_a_stopped_container_counts_as_a_writer() {
    let host = Host::new().await;
    let engine = host.engine().clone();
    engine.create(using(&host, "idle", "true")).await.unwrap();
    let (mut client, tar) = UnixStream::pair().unwrap();
    let mut events = engine.volume_events();
    let upload = engine.copy_in("idle", "/data", CopyIn::default(), tar);
    let meanwhile = async {
        while events.recv().await.unwrap().action != "unmount" {}
        let import = engine.import_volume("data", VolumeImport::default(), io::empty());
        for refused in [
            refusal(engine.prepare_leaving("data", true)),
            refusal(engine.export_volume("data", false, None).await),
            refusal(import.await),
        ] {
            assert!(refused.contains("'cp' is writing"), "{refused}");
        }
        engine.mark_volume("data", "claim").unwrap();
        engine.make_vacant("data").unwrap_err();
        client.write_all(&[0; 1024]).unwrap();
        drop(client);
    };
    let both = test_support::in_time("the upload", async { tokio::join!(upload, meanwhile) });
    both.await.0.unwrap();
    leave(&host).await;
}

/// A small file system in place of a host's volumes directory.
struct SmallDisk(PathBuf);

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = rustix::mount::unmount(&self.0, UnmountFlags::DETACH);
    }
}

#[tokio::test]
async fn a_separate_disk_receives_nothing_and_a_full_one_retires() {
    let (a, mut b) = (Host::new().await, Host::new().await);
    let disk = SmallDisk(b.path("data/volumes"));
    rustix::mount::mount("tmpfs", &disk.0, "tmpfs", MountFlags::empty(), c"size=1m").unwrap();
    a.engine().create_volume(request()).await.unwrap();
    let import = b
        .engine()
        .import_volume("data", VolumeImport::default(), io::empty());
    for refused in [
        refusal(import.await),
        refusal(begin(&a, &b, "move1", Arc::default())),
    ] {
        assert!(refused.contains("is not on the file system"), "{refused}");
    }

    b.engine().create_volume(request()).await.unwrap();
    b.engine().mark_volume("data", "claim").unwrap();
    std::fs::write(disk.0.join("data/_data/rows"), vec![1; 2 << 20]).unwrap_err();
    leave(&b).await;
    assert!(b.engine().retire_volume("data", "claim", "old").unwrap());
    restart(&mut b).await;
    b.engine().volume("old").unwrap();
    assert_eq!(b.engine().volume_mark("old").unwrap(), VolumeMark::Unmarked);
}
