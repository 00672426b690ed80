//! Holds, single files and large files.

use super::*;

#[tokio::test]
async fn the_last_backup_before_a_shrink_is_held_until_someone_lifts_the_hold() {
    let it = Fixture::new();
    it.write("rows", "many");
    let large = it.back_up().await.unwrap();
    it.write("rows", "");
    for _ in 0..2 {
        assert_eq!(
            it.back_up().await.unwrap().shrunk_from.as_ref(),
            Some(&large.id)
        );
    }
    let set = async |id: &str, is_held| hold(it.access.clone(), vec![id.into()], is_held).await;
    for expected in [Hold::Shrunk, Hold::Manual] {
        let holds = Vec::from_iter(it.list().await.unwrap().iter().map(|backup| backup.hold));
        assert_eq!(holds, [Some(expected), None, None]);
        assert_eq!(
            it.forget(&[&large]).await.unwrap_err().kind,
            ErrorKind::Locked
        );
        set(&large.id, true).await.unwrap();
    }
    assert_eq!(it.back_up().await.unwrap().shrunk_from, None);
    assert_eq!(
        set(&"0".repeat(64), true).await.unwrap_err().kind,
        ErrorKind::NoBackup
    );
    assert_eq!(
        set("../config", false).await.unwrap_err().kind,
        ErrorKind::NoBackup
    );

    fs::write(it.dir.path().join("data/snapshots").join(&large.id), "cut").unwrap();
    assert_eq!(
        repair(it.access.clone(), true, quiet())
            .await
            .unwrap_err()
            .kind,
        ErrorKind::Locked
    );
    set(&large.id, false).await.unwrap();
    assert_eq!(
        repair(it.access.clone(), true, quiet()).await.unwrap(),
        [large.id]
    );
}

#[tokio::test]
async fn a_shrink_holds_only_the_backup_before_it_and_one_release_frees_that() {
    let (it, mut made) = (Fixture::new(), Vec::new());
    for content in ["few", "many", ""] {
        it.write("rows", content);
        made.push(it.back_up().await.unwrap());
    }
    assert_eq!(made[2].shrunk_from.as_ref(), Some(&made[1].id));
    let lifted = hold(it.access.clone(), vec![made[1].id.clone()], false);
    lifted.await.unwrap();
    it.forget(&[&made[0], &made[1]]).await.unwrap();
}

#[tokio::test]
async fn what_a_restore_passes_over_stays_until_its_hold_is_lifted_and_displaces_nothing() {
    let it = Fixture::new();
    let mut ids = Vec::new();
    for content in ["", "b", "c"] {
        it.write("rows", content);
        ids.push(it.back_up().await.unwrap().id);
    }
    let set = async |ids: &[String], is_held| {
        hold(it.access.clone(), ids.to_vec(), is_held)
            .await
            .unwrap()
    };
    set(&ids[1..2], true).await;
    pass_over(it.access.clone(), ids[1..].to_vec())
        .await
        .unwrap();
    // The second record follows the first, although its host's clock is behind.
    for (at, from) in [(9, None), (5, Some(ids[0].clone()))] {
        let restore = Restore {
            at: Timestamp(at),
            from,
            is_of_swarm: true,
        };
        record_restore(it.access.clone(), ids[2].clone(), restore, Vec::new())
            .await
            .unwrap();
    }
    let restore = it.list().await.unwrap()[2].restores[1].clone();
    assert_eq!(
        (restore.from.as_ref(), restore.is_of_swarm),
        (Some(&ids[0]), true)
    );
    assert_eq!(it.stored("restores").len(), 2);
    // 0.6.0 and 0.7.0 also wrote this file, which must go with the hold.
    let passed = it.stored("held");
    let mut beside = passed.iter().map(|file| file.with_extension(""));
    let beside = beside.find(|file| file.ends_with(&ids[2]));
    std::fs::write(beside.unwrap(), "passed over by a restore\n").unwrap();

    it.write("rows", "");
    let new = it.back_up().await.unwrap();
    assert_eq!(new.shrunk_from, None, "the restored backup was empty too");
    let expired = async || {
        let retention = model::volume::backup::Retention {
            last: 2,
            ..Default::default()
        };
        expired(
            &it.list().await.unwrap(),
            "swarm",
            &["mark".into()],
            retention,
            &new.id,
        )
    };
    assert_eq!(expired().await, [""; 0]);
    let refused = forget(it.access.clone(), ids[2..].to_vec(), quiet()).await;
    assert_eq!(kind(refused), Some(ErrorKind::Locked));
    set(&ids[1..], false).await;
    let holds = Vec::from_iter(it.list().await.unwrap().iter().map(|backup| backup.hold));
    assert_eq!(holds, [None, Some(Hold::Manual), None, None]);
    assert_eq!(expired().await, ids[..1]);

    pass_over(it.access.clone(), ids.clone()).await.unwrap();
    let resumed = ids[1..].to_vec();
    record_restore(it.access.clone(), new.id.clone(), restore, resumed)
        .await
        .unwrap();
    let listed = it.list().await.unwrap();
    assert_eq!(
        Vec::from_iter(listed.iter().map(|it| (it.hold, it.restores.len()))),
        [
            (Some(Hold::PassedOver), 0),
            (Some(Hold::Manual), 0),
            (None, 2),
            (None, 1)
        ]
    );
    assert!(
        pass_over(it.access.clone(), vec!["../config".into()])
            .await
            .is_err()
    );
}

#[tokio::test]
async fn single_files_are_listed_and_read_without_following_symlinks() {
    let it = Fixture::new();
    fs::create_dir(it.volume.join("images")).unwrap();
    it.write("images/a \"logo\"", "content");
    std::os::unix::fs::symlink("images", it.volume.join("link")).unwrap();
    let id = it.back_up().await.unwrap().id;
    for (path, expected) in [
        ("/", "images directory 0,link symlink 0"),
        ("./images/", "a \"logo\" file 7"),
        ("link", "link symlink 0"),
    ] {
        let (found, omitted) = files(it.access.clone(), id.clone(), path.into())
            .await
            .unwrap();
        let found = Vec::from_iter(
            found
                .iter()
                .map(|file| format!("{} {} {}", file.name, file.kind, file.size)),
        );
        assert_eq!((found.join(",").as_str(), omitted), (expected, 0));
    }
    let read = async |path: &str, as_tar| {
        let (mut reader, mut bytes) = (
            read_path(it.access.clone(), id.clone(), path.into(), as_tar)
                .await
                .map_err(|error| error.kind)?,
            Vec::new(),
        );
        reader.read_to_end(&mut bytes).await.unwrap();
        Ok(bytes)
    };
    assert_eq!(read("images/a \"logo\"", false).await.unwrap(), b"content");
    let bytes = read("images", true).await.unwrap();
    let mut tar = tarball::open(&bytes[..]).unwrap();
    let names = Vec::from_iter(std::iter::from_fn(|| Some(tar.next_entry().unwrap()?.name)));
    assert_eq!(names, [&b"./"[..], b"./a \"logo\""]);
    for (path, as_tar) in [
        ("images", false),
        ("link", false),
        ("link", true),
        ("link/a \"logo\"", false),
        ("..", true),
    ] {
        assert_eq!(read(path, as_tar).await, Err(ErrorKind::NoBackup), "{path}");
    }
}

#[tokio::test]
async fn a_file_that_has_grown_shares_its_blobs_with_the_previous_backup() {
    let (it, start) = (Fixture::new(), noise(1, 9 << 20));
    it.write("file", &start);
    it.back_up().await.unwrap();
    let content = [start, vec![0; 24 << 20], noise(2, 100_000)].concat();
    it.write("file", &content);
    let backup = it.back_up().await.unwrap();
    assert!(
        backup.bytes == content.len() as u64 && (100_000..3 << 20).contains(&backup.added),
        "{backup:?}"
    );
    let reader = read_path(it.access.clone(), backup.id, "file".into(), false);
    let mut read = Vec::new();
    reader.await.unwrap().read_to_end(&mut read).await.unwrap();
    assert!(read == content);
    it.check().await.unwrap();
}
