//! What keeps a volume from leaving, or from being replaced by an archive, a retired copy or another host's volume.

use crate::fixtures::{
    RECORDS, at, create, make_unreadable, map, on_device, pin, request, restart, retired,
    set_remap, start, task, text,
};
use crate::live_moves::finish;
use crate::moves::begin;
use crate::snapshots::writer;
use crate::support::Host;
use crate::volume_archives::small;
use engine::contents::{FilesError, VolumeImport};
use engine::{Engine, VolumeRequest};
use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::sync::Arc;
use tokio::runtime::Handle;

fn forced() -> VolumeImport {
    VolumeImport {
        force: true,
        ..VolumeImport::default()
    }
}

/// As a manager asks for it.
fn marked() -> VolumeImport {
    VolumeImport {
        mark: Some("new".into()),
        ..forced()
    }
}

async fn import(host: &Host, name: &str, how: VolumeImport) -> Result<(), FilesError> {
    let tar = small(host, "new");
    host.engine().import_volume(name, how, tar).await
}

/// A host with a sealed copy of the volume `data`, from the move `move`.
async fn with_sealed_copy() -> Host {
    let (from, to) = (Host::new().await, Host::new().await);
    create(&from, request("data")).await;
    from.engine().prepare_leaving("data", true).unwrap();
    let incoming = begin(&from, &to, "move", Arc::default()).unwrap();
    finish(&from, &incoming).unwrap();
    to
}

#[tokio::test]
async fn an_import_is_refused_where_it_could_not_be_completed_or_could_be_undone() {
    let mut host = Host::new().await;
    let names = ["unreadable", "mounted", "pinned", "linked", "served"];
    for name in names {
        create(&host, request(name)).await;
    }
    for record in RECORDS {
        fs::write(at(&host, "unreadable").join(record), "{").unwrap();
    }
    restart(&mut host).await;
    let _mounts = ["mounted/_data", "pinned"].map(|it| pin(at(&host, it)));
    fs::rename(at(&host, "linked/_data"), host.path("elsewhere")).unwrap();
    symlink(host.path("elsewhere"), at(&host, "linked/_data")).unwrap();
    fs::write(at(&host, "served/served"), "").unwrap();
    for name in names {
        let how = VolumeImport {
            is_in_swarm: true,
            ..forced()
        };
        let refused = import(&host, name, how).await;
        assert!(
            matches!(refused, Err(FilesError::Conflict(_))),
            "{name}: {refused:?}"
        );
        assert_eq!(text(&host, name), name);
    }
}

/// The end of a stream, at which the container `user` starts.
struct StartsUser(Engine, Handle);

impl Read for StartsUser {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        self.1.block_on(self.0.start("user")).unwrap();
        Ok(0)
    }
}

#[tokio::test]
async fn an_import_fails_if_a_container_starts_meanwhile() {
    let host = Host::new().await;
    let engine = host.engine();
    create(&host, request("data")).await;
    let user = writer(&host, "user", "data", "exec sleep 1000");
    engine.create(user).await.unwrap();
    let tar = small(&host, "new").chain(StartsUser(engine.clone(), Handle::current()));
    let refused = engine.import_volume("data", forced(), tar).await;
    assert!(
        matches!(refused, Err(FilesError::Conflict(_))),
        "{refused:?}"
    );
    assert_eq!(text(&host, "data"), "data");
}

#[tokio::test]
async fn a_volume_that_has_lost_its_records_is_not_replaced_under_a_running_container() {
    let mut host = Host::new().await;
    create(&host, request("data")).await;
    let user = writer(&host, "user", "data", "exec sleep 1000");
    host.engine().create(user).await.unwrap();
    host.engine().start("user").await.unwrap();
    for record in RECORDS {
        fs::remove_file(at(&host, "data").join(record)).unwrap();
    }
    restart(&mut host).await;
    for has_record_again in [false, true] {
        if has_record_again {
            host.engine().create_volume(request("data")).await.unwrap();
        }
        let refused = import(&host, "data", forced()).await;
        assert!(
            matches!(refused, Err(FilesError::Conflict(_))),
            "{refused:?}"
        );
        assert_eq!(text(&host, "data"), "data");
    }
    host.engine().remove("user", true).await.unwrap();
    import(&host, "data", forced()).await.unwrap();
}

#[tokio::test]
async fn an_import_closes_the_volume_to_other_users_only_with_remapping() {
    let host = Host::new().await;
    for (is_remapped, mode) in [(false, 0o701), (true, 0o710)] {
        set_remap(&host, is_remapped);
        let names = ["existing", "new"].map(|it| format!("{it}-{is_remapped}"));
        create(&host, request(&names[0])).await;
        for name in names {
            import(&host, &name, forced()).await.unwrap();
            let found = at(&host, &name).metadata().unwrap().mode();
            assert_eq!(found & 0o777, mode, "{name}");
        }
    }
}

#[tokio::test]
async fn an_import_writes_a_record_only_where_there_is_none() {
    let mut host = Host::new().await;
    let labeled = VolumeRequest {
        labels: map(&[("from", "record")]),
        ..request("recorded")
    };
    create(&host, labeled).await;
    // Both directories appear after the daemon's start.
    fs::rename(at(&host, "recorded"), host.path("aside")).unwrap();
    restart(&mut host).await;
    fs::rename(host.path("aside"), at(&host, "recorded")).unwrap();
    fs::create_dir_all(at(&host, "bare/_data")).unwrap();
    for (name, from) in [("recorded", "record"), ("bare", "import")] {
        let how = VolumeImport {
            labels: map(&[("from", "import")]),
            ..forced()
        };
        import(&host, name, how).await.unwrap();
        let labels = host.engine().volume(name).unwrap().volume.labels;
        assert_eq!(labels, map(&[("from", from)]));
    }
}

#[tokio::test]
async fn names_and_move_ids_cannot_lead_to_other_directories() {
    let host = with_sealed_copy().await;
    let engine = host.engine();
    create(&host, request("other")).await;
    for (id, name) in [
        ("", "data"),
        ("..", "data"),
        ("move/_data", "data"),
        ("other", "../volumes"),
    ] {
        assert!(engine.has_copy(id, name).is_err(), "{id} {name}");
        assert!(engine.discard_copy(id, name).is_err(), "{id} {name}");
    }
    fs::create_dir(host.path("data/beside")).unwrap();
    engine.mark_volume("../beside", "claim").unwrap_err();
    for how in [forced(), marked()] {
        import(&host, "../beside", how).await.unwrap_err();
        assert!(host.names_in("beside").is_empty());
    }
    engine.install_copy("move", "data").unwrap();
    assert_eq!(
        [text(&host, "data"), text(&host, "other")],
        ["data", "other"]
    );
}

#[tokio::test]
async fn a_name_is_not_taken_while_its_sealed_copies_cannot_be_listed() {
    let host = Host::new().await;
    create(&host, request("data")).await;
    for name in ["data", "free"] {
        make_unreadable(&host.path("data/incoming").join(name));
    }
    assert!(host.engine().create_volume(request("free")).await.is_err());
    let how = VolumeImport {
        retires_existing: true,
        ..marked()
    };
    import(&host, "data", how).await.unwrap_err();
    assert_eq!(text(&host, "data"), "data");
}

#[tokio::test]
async fn only_a_manager_reinstates_a_copy_in_place_of_a_sealed_one_which_is_kept() {
    let host = with_sealed_copy().await;
    let (engine, copy) = (host.engine(), "data.retired-old");
    create(&host, retired(copy)).await;
    engine
        .reinstate_volume("data", copy, forced())
        .await
        .unwrap_err();
    assert!(engine.has_copy("move", "data").unwrap());
    engine
        .reinstate_volume("data", copy, marked())
        .await
        .unwrap();
    let all = engine.volumes().into_iter();
    let texts = Vec::from_iter(all.map(|it| text(&host, &it.volume.name)));
    assert_eq!(texts, [copy, "data"]);
}

#[tokio::test]
async fn a_reinstated_copy_gets_the_creation_time_only_of_the_same_volume() {
    let host = Host::new().await;
    let created_at = |name| host.engine().volume(name).unwrap().volume.created_at;
    create(&host, request("data")).await;
    for (copy, retires_existing) in [("data.retired-a", false), ("data.retired-b", true)] {
        create(&host, retired(copy)).await;
        let expected = created_at(if retires_existing { copy } else { "data" });
        let how = VolumeImport {
            retires_existing,
            ..VolumeImport::default()
        };
        host.engine()
            .reinstate_volume("data", copy, how)
            .await
            .unwrap();
        assert_eq!(created_at("data"), expected, "{copy}");
    }
}

#[tokio::test]
async fn a_volume_on_a_device_neither_moves_nor_changes_its_name() {
    let host = Host::new().await;
    let engine = host.engine();
    let reinstate = async |copy: &str| {
        let refused = engine.reinstate_volume("data", copy, forced()).await;
        assert!(
            matches!(refused, Err(FilesError::Invalid(_))),
            "{refused:?}"
        );
    };
    let copy = VolumeRequest {
        options: on_device("").options,
        ..retired("data.retired-device")
    };
    engine.create_volume(copy).await.unwrap();
    reinstate("data.retired-device").await;

    engine.create_volume(on_device("data")).await.unwrap();
    create(&host, retired("data.retired-plain")).await;
    let before = engine.volumes();
    reinstate("data.retired-plain").await;
    engine.make_vacant("data").unwrap_err();
    engine.prepare_leaving("data", false).unwrap_err();
    assert_eq!(engine.volumes(), before);
}

#[tokio::test]
async fn an_unclaimed_volume_makes_room_only_if_its_containers_cannot_run_again() {
    let host = Host::new().await;
    let engine = host.engine();
    host.run(writer(&host, "a", "standalone", "true")).await;
    engine
        .create(task(&host, "b", "waiting", "true"))
        .await
        .unwrap();
    host.run(task(&host, "c", "ended", "true")).await;
    for (name, makes_room) in [("standalone", false), ("waiting", false), ("ended", true)] {
        assert_eq!(engine.make_vacant(name).is_ok(), makes_room, "{name}");
        assert_eq!(engine.volume(name).is_err(), makes_room, "{name}");
    }
}

#[tokio::test]
async fn a_task_may_run_during_a_move_until_the_last_copy() {
    let host = Host::new().await;
    let engine = host.engine();
    let config = task(&host, "task", "data", "exec sleep 1000");
    engine.create(config).await.unwrap();
    engine.start("task").await.unwrap();
    engine.prepare_leaving("data", false).unwrap();
    engine.prepare_leaving("data", true).unwrap_err();
    assert!(!engine.is_leaving("data").unwrap());
}

#[tokio::test]
async fn a_running_container_keeps_its_volume_from_leaving_even_if_the_records_were_lost() {
    let mut host = Host::new().await;
    start(&host, "user", "data").await;
    for record in RECORDS {
        fs::remove_file(at(&host, "data").join(record)).unwrap();
    }
    restart(&mut host).await;
    host.engine().create_volume(request("data")).await.unwrap();
    host.engine().prepare_leaving("data", true).unwrap_err();
}

#[tokio::test]
async fn a_move_is_not_canceled_while_the_volume_stays_closed() {
    let host = Host::new().await;
    host.engine().mark_volume("data", "claim").unwrap();
    // A directory stands for a marker that cannot be removed.
    fs::create_dir(at(&host, "data/leaving")).unwrap();
    host.engine().cancel_leaving("data", "claim").unwrap_err();
}
