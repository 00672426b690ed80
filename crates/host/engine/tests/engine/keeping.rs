//! What keeps a volume from being removed, and what becomes of one whose record is damaged or lost.

use crate::fixtures::{RECORDS, at, create, map, on_device, pin, request, restart, start, text};
use crate::snapshots::{SmallDisk, writer};
use crate::standbys::file;
use crate::support::Host;
use engine::{RemoveOptions, VolumeError, VolumeRequest};
use std::fs;

/// Creates a container whose anonymous volume has a file. Returns the container's ID and the volume's name.
async fn owner(host: &Host, name: &str) -> (String, String) {
    let config = writer(host, name, "", "true");
    let id = host.engine().create(config).await.unwrap();
    let mut all = host.engine().volumes().into_iter();
    let volume = all.find(|it| it.users.contains(&id)).unwrap().volume.name;
    fs::write(file(host, &volume), "kept").unwrap();
    (id, volume)
}

/// Restarts the daemon as if it was killed while it removed the container.
async fn interrupt_removal(host: &mut Host, id: &str) {
    host.close();
    let directory = host.path("data/containers").join(id);
    fs::rename(&directory, directory.with_extension("removed")).unwrap();
    host.open().await;
}

#[tokio::test]
async fn an_anonymous_volume_outlives_its_container_if_another_has_it() {
    let mut host = Host::new().await;
    for is_interrupted in [false, true] {
        let (id, volume) = owner(&host, "owner").await;
        let other = writer(&host, "other", &volume, "true");
        host.engine().create(other).await.unwrap();
        match is_interrupted {
            true => interrupt_removal(&mut host, &id).await,
            false => host.engine().remove(&id, false).await.unwrap(),
        }
        let refused = host.engine().remove_volume(&volume, false).await;
        assert!(matches!(refused, Err(VolumeError::InUse { .. })));
        host.engine().remove("other", false).await.unwrap();
        assert_eq!(text(&host, &volume), "kept");
    }
}

#[tokio::test]
async fn an_anonymous_volume_that_is_kept_on_request_can_be_removed_later() {
    let mut host = Host::new().await;
    let (id, volume) = owner(&host, "owner").await;
    let alone = RemoveOptions::default();
    host.engine().remove_with(&id, alone).await.unwrap();
    restart(&mut host).await;
    assert_eq!(text(&host, &volume), "kept");
    host.engine().remove_volume(&volume, false).await.unwrap();
}

#[tokio::test]
async fn a_volume_is_listed_until_its_directory_is_gone() {
    let mut host = Host::new().await;
    let (first, second) = (owner(&host, "a").await, owner(&host, "b").await);
    let pins = [&first.1, &second.1].map(|it| pin(at(&host, it)));
    interrupt_removal(&mut host, &first.0).await;
    let engine = host.engine();
    engine.remove(&second.0, false).await.unwrap();
    engine.remove_volume(&first.1, false).await.unwrap_err();
    assert_eq!(engine.prune_volumes(|_| true).await, Default::default());
    assert_eq!(engine.volumes().len(), 2);

    drop(pins);
    fs::remove_dir_all(at(&host, &first.1)).unwrap();
    engine.remove_volume(&first.1, false).await.unwrap();
    assert_eq!(engine.prune_volumes(|_| true).await.names, [second.1]);
}

#[tokio::test]
async fn a_prune_neither_deletes_nor_counts_the_files_of_a_device() {
    let host = Host::new().await;
    let engine = host.engine();
    engine.create_volume(on_device("data")).await.unwrap();
    let share = host.path("share");
    fs::create_dir(&share).unwrap();
    fs::write(share.join("file"), "shared").unwrap();
    let left = SmallDisk(at(&host, "data/_data"));
    rustix::mount::mount_bind(&share, &left.0).unwrap();
    let pruned = engine.prune_volumes(|_| true).await;
    assert_eq!((pruned.names.len(), pruned.bytes), (1, 0));
    assert!(share.join("file").exists());
}

#[tokio::test]
async fn a_volume_stays_in_use_when_it_is_created_again() {
    let host = Host::new().await;
    start(&host, "user", "data").await;
    host.engine().create_volume(request("data")).await.unwrap();
    host.engine().check_volume_idle("data").unwrap_err();
}

#[tokio::test]
async fn an_invalid_request_creates_no_volume() {
    let host = Host::new().await;
    let incomplete = VolumeRequest {
        options: map(&[("type", "tmpfs")]),
        ..request("data")
    };
    for invalid in [incomplete, request(&"n".repeat(256)), request("..")] {
        let stamped = host.engine().create_stamped(invalid.clone(), "stamp");
        assert!(matches!(stamped, Err(VolumeError::Invalid(_))));
        let created = host.engine().create_volume(invalid).await;
        assert!(matches!(created, Err(VolumeError::Invalid(_))));
    }
    assert!(host.names_in("volumes").is_empty());
}

#[tokio::test]
async fn a_volume_whose_last_record_is_not_valid_is_only_listed_as_a_copy() {
    let mut host = Host::new().await;
    let cases = [
        ("newer", RECORDS, r#""format":1"#, r#""format":2"#),
        ("changed", [RECORDS[1], RECORDS[0]], "tier", "pier"),
    ];
    for (name, [left, lost], old, new) in cases {
        let labeled = VolumeRequest {
            labels: map(&[("tier", "db")]),
            ..request(name)
        };
        create(&host, labeled).await;
        host.engine().mark_volume(name, "claim").unwrap();
        let directory = at(&host, name);
        let record = fs::read_to_string(directory.join(left)).unwrap();
        fs::write(directory.join(left), record.replace(old, new)).unwrap();
        fs::remove_file(directory.join(lost)).unwrap();
    }
    restart(&mut host).await;
    assert!(host.engine().volumes().is_empty());
    assert_eq!(host.engine().volume_copies().unwrap().len(), cases.len());
}

#[tokio::test]
async fn a_container_starts_with_an_empty_volume_whose_records_were_lost() {
    let mut host = Host::new().await;
    let config = writer(&host, "user", "data", "true");
    host.engine().create(config).await.unwrap();
    for record in RECORDS {
        fs::remove_file(at(&host, "data").join(record)).unwrap();
    }
    restart(&mut host).await;
    host.engine().start("user").await.unwrap();
    host.engine().volume("data").unwrap();
}

#[tokio::test]
async fn what_docker_has_in_the_same_directory_is_left_alone() {
    let mut host = Host::new().await;
    for made in ["empty/_data", "share/_data"] {
        fs::create_dir_all(at(&host, made)).unwrap();
    }
    for made in ["metadata.db", "share/opts.json"] {
        fs::write(at(&host, made), "{}").unwrap();
    }
    restart(&mut host).await;
    assert!(at(&host, "empty/_data").exists());
    let created = host.engine().create_volume(request("share")).await;
    assert!(created.is_err() && !at(&host, "share/volume.json").exists());
}
