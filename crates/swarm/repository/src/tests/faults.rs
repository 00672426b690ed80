//! Damage, interruptions and competing writers.

use super::bucket::{Bucket, Ranges};
use super::*;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

#[tokio::test]
async fn every_changed_cut_or_missing_file_is_found() {
    let it = Fixture::new();
    it.write("one", noise(1, 3000));
    let made = it.back_up().await.unwrap();
    let files = it.stored("");
    assert_eq!(files.len(), 6, "{files:?}");
    for file in files {
        let intact = fs::read(&file).unwrap();
        let mut changed = intact.clone();
        changed[40] ^= 1;
        let is_in = |folder| it.stored(folder).contains(&file);
        let (is_key, is_snapshot) = (is_in("keys"), is_in("snapshots"));
        for content in [Some(&changed[..]), Some(&intact[..50]), None] {
            match content {
                Some(content) => fs::write(&file, content).unwrap(),
                // That is a backup which was deleted.
                None if is_snapshot => continue,
                None => fs::remove_file(&file).unwrap(),
            }
            let damaged = Some(ErrorKind::Damaged);
            assert_eq!(kind(it.check().await), damaged, "{file:?}");
            assert_eq!(
                kind(it.bytes(&made).await),
                damaged.filter(|_| !is_key),
                "{file:?}"
            );
        }
        fs::write(&file, intact).unwrap();
    }
    it.check().await.unwrap();
}

#[tokio::test]
async fn a_backup_does_not_build_on_directories_that_are_lost() {
    let it = Fixture::new();
    let back_up = || it.back_up_with(Some(it.volume.clone()), Duration::from_secs(3600));
    fs::create_dir(it.volume.join("old")).unwrap();
    it.write("old/one", "content");
    back_up().await.unwrap();
    let first_index = it.stored("index").remove(0);
    it.write("new", "");
    back_up().await.unwrap();
    fs::remove_file(first_index).unwrap();
    let made = back_up().await.unwrap();
    assert_eq!(it.content(&made, "old/one").await, b"content");
}

#[tokio::test]
async fn doubt_never_creates_a_repository() {
    let it = Fixture::new();
    it.back_up().await.unwrap();
    fs::remove_file(&it.stored("config")[0]).unwrap();
    assert_eq!(kind(it.back_up().await), Some(ErrorKind::Damaged));
    assert!(it.stored("config").is_empty());

    let mut unmounted = Fixture::new();
    unmounted.access.location.destination += "/share";
    assert_eq!(kind(unmounted.list().await), Some(ErrorKind::Other));
    assert_eq!(kind(unmounted.back_up().await), Some(ErrorKind::Other));
    assert!(!unmounted.dir.path().join("share").try_exists().unwrap());

    let bucket = Bucket::start();
    bucket.state().refuses_lists = true;
    let refused = Fixture::at(|_| bucket.1.clone()).back_up().await;
    assert_eq!(kind(refused), Some(ErrorKind::Other));
    assert!(bucket.state().files.is_empty());
}

#[tokio::test]
async fn a_server_is_accepted_and_passes_a_check_only_if_it_can_restore() {
    let bucket = Bucket::start();
    let it = Fixture::at(|_| bucket.1.clone());
    it.write("a", noise(1, 3000));
    it.write("b", noise(2, 3000));
    it.back_up().await.unwrap();
    // One of these backups has only the second blob of the pack.
    fs::remove_file(it.volume.join("b")).unwrap();
    let first = it.back_up().await.unwrap();
    it.write("a", noise(2, 3000));
    let second = it.back_up().await.unwrap();
    for ranges in [Ranges::Unmarked, Ranges::Ignored, Ranges::Misplaced] {
        let (works, empty) = (ranges == Ranges::Unmarked, Bucket::start());
        (bucket.state().ranges, empty.state().ranges) = (ranges, ranges);
        let restores = it.bytes(&first).await.is_ok() && it.bytes(&second).await.is_ok();
        assert_eq!(restores, works);
        // The failed restore has recorded damage, which would fail the check for another reason.
        (bucket.state().files).retain(|name, _| !name.contains("damaged"));
        assert_eq!(kind(it.check().await), (!works).then_some(ErrorKind::Other));
        let opened = backup::open_destination(empty.1.clone(), "passphrase").await;
        assert_eq!(opened.is_ok(), works);
        assert!(works || empty.state().files.is_empty());
    }
}

#[tokio::test]
async fn a_new_destination_is_tried_with_an_empty_file() {
    let bucket = Bucket::start();
    let opened = backup::open_destination(bucket.1.clone(), "passphrase").await;
    assert!(opened.is_ok());
    let state = bucket.state();
    let is_empty_file = |it: &String| it.starts_with("PUT ") && it.ends_with("-empty");
    assert!(state.requests.iter().any(is_empty_file));
    assert!(state.files.keys().all(|it| !it.contains("probe")));
}

#[tokio::test]
async fn a_bucket_is_refused_for_what_only_a_later_step_would_meet() {
    let refusal = async |bucket: &Bucket| {
        let opened = backup::open_destination(bucket.1.clone(), "passphrase").await;
        opened.unwrap_err().to_string()
    };
    let behind_nginx = Bucket::start();
    behind_nginx.state().max_bytes = Some(1 << 20);
    assert!(refusal(&behind_nginx).await.contains("413"));
    assert!(behind_nginx.state().files.is_empty());

    let (lagging, mut deleted) = (Bucket::start(), Vec::new());
    lagging.state().before_request = Some(Box::new(move |request, files| {
        deleted.extend(request.strip_prefix("DELETE ").map(str::to_owned));
        if request.starts_with("LIST .probe") {
            files.extend(deleted.iter().map(|it| (it.clone(), Vec::new())));
        }
    }));
    assert!(refusal(&lagging).await.contains("drop a deleted file"));
}

#[tokio::test]
async fn a_bucket_counts_as_versioned_only_if_it_numbers_a_file_and_marks_its_deletion() {
    for (headers, expected) in [
        ("", false),
        ("x-amz-version-id: 7\r\n", false),
        (
            "x-amz-version-id: null\r\nx-amz-delete-marker: true\r\n",
            false,
        ),
        ("x-amz-version-id: 7\r\nx-amz-delete-marker: true\r\n", true),
    ] {
        let bucket = Bucket::start();
        bucket.state().headers = headers;
        let opened = backup::open_destination(bucket.1.clone(), "passphrase").await;
        assert_eq!(opened.unwrap().keeps_versions, expected, "{headers}");
    }
}

#[tokio::test]
async fn a_hold_succeeds_although_it_deletes_missing_files() {
    let bucket = Bucket::start();
    let it = Fixture::at(|_| bucket.1.clone());
    it.write("one", "content");
    let id = it.back_up().await.unwrap().id;
    hold(it.access.clone(), vec![id], true).await.unwrap();
    assert_eq!(it.list().await.unwrap()[0].hold, Some(Hold::Manual));
}

#[tokio::test]
async fn racing_creators_leave_a_valid_repository() {
    let it = Fixture::new();
    it.write("one", "content");
    let (first, second) = tokio::join!(it.back_up(), it.back_up());
    for made in [first, second] {
        assert_eq!(it.content(&made.unwrap(), "one").await, b"content");
    }
    it.check().await.unwrap();

    let (one, mut other) = (Fixture::new(), Fixture::new());
    other.destination.location = one.destination.location.clone();
    other.destination.key.0.fill(3);
    other.access = backup::repository_access(&other.destination, "data");
    let (first, second) = tokio::join!(one.back_up(), other.back_up());
    assert!(first.is_err() || second.is_err());
    for (made, it) in [(first, one), (second, other)].iter() {
        assert_eq!(made.is_ok(), it.check().await.is_ok());
    }
}

/// For the repository, a server that refuses all further changes is the same as a process that was killed.
#[tokio::test]
async fn a_first_backup_may_stop_at_any_step() {
    let bucket = Bucket::start();
    let it = Fixture::at(|_| bucket.1.clone());
    it.write("one", "content");
    for steps in 0.. {
        bucket.state().files.clear();
        bucket.state().changes_left = Some(steps);
        if it.back_up().await.is_ok() {
            assert_eq!(steps, 7, "key, config, lock, two packs, index, snapshot");
            break;
        }
        bucket.state().changes_left = None;
        let made = it.back_up().await.unwrap();
        assert_eq!(it.list().await.unwrap(), [made]);
        it.check().await.unwrap();
    }
}

#[tokio::test]
async fn a_prune_may_stop_at_any_step_and_reads_need_no_write() {
    let bucket = Bucket::start();
    let it = Fixture::at(|_| bucket.1.clone());
    it.write("large", noise(1, 100_000));
    it.write("kept", noise(2, 1000));
    let old = it.back_up().await.unwrap();
    fs::remove_file(it.volume.join("large")).unwrap();
    let new = it.back_up().await.unwrap();
    let before = bucket.state().files.clone();
    for steps in 0.. {
        bucket.state().files = before.clone();
        bucket.state().changes_left = Some(steps);
        let is_done = it.forget(&[&old]).await.is_ok();
        bucket.state().changes_left = Some(0);
        it.check().await.unwrap();
        bucket.state().changes_left = None;
        it.forget(&[&old]).await.unwrap();
        let size: usize = bucket.state().files.values().map(Vec::len).sum();
        assert!(size < 20_000, "{size} bytes remain after step {steps}");
        bucket.state().changes_left = Some(0);
        assert_eq!(it.content(&new, "kept").await, noise(2, 1000));
        if is_done {
            break;
        }
    }
}

#[tokio::test]
async fn a_prune_deletes_unfinished_files_and_takes_no_path_for_a_backup() {
    let it = Fixture::new();
    it.back_up().await.unwrap();
    let refused = forget(it.access.clone(), vec!["../config".into()], quiet()).await;
    assert_eq!(kind(refused), Some(ErrorKind::NoBackup));
    let unfinished = ["snapshots", "index", "data"].map(|folder| {
        let mut file = it.stored(folder).remove(0).into_os_string();
        file.push(backup::DestinationClient::UNFINISHED);
        fs::write(&file, "half").unwrap();
        file
    });
    it.forget(&[]).await.unwrap();
    assert!(unfinished.iter().all(|file| !fs::exists(file).unwrap()));
    it.check().await.unwrap();
}

#[tokio::test]
async fn a_lock_keeps_prunes_out_until_its_backup_is_cancelled() {
    let it = Fixture::new();
    let (running, _writer) = it.begin_stream().await;
    assert_eq!(kind(it.forget(&[]).await), Some(ErrorKind::Locked));
    let beside = it.back_up().await.unwrap();
    running.abort();
    // A child that is too slow to remove its lock is killed.
    let pruned =
        test_support::eventually_some("the lock is gone", || async { it.forget(&[]).await.ok() });
    pruned.await;
    assert_eq!(it.list().await.unwrap(), [beside]);
}

#[tokio::test]
async fn a_backup_that_lost_its_lock_is_not_committed() {
    let it = Fixture::new();
    let (running, writer) = it.begin_stream().await;
    fs::remove_file(&it.stored("locks")[0]).unwrap();
    drop(writer);
    let error = running.await.unwrap().unwrap_err();
    assert!(error.text.contains("was removed"), "{error}");
    assert_eq!(it.list().await.unwrap(), []);
}

#[tokio::test]
async fn only_a_lock_that_is_certainly_stale_is_removed() {
    let it = Fixture::new();
    let made = it.back_up().await.unwrap();
    let key = backup::RepositoryKey::new(&it.access.master_key.0).unwrap();
    let (running, _writer) = it.begin_stream().await;
    let held = key.decrypt(&fs::read(&it.stored("locks")[0]).unwrap());
    let held: serde_json::Value = serde_json::from_slice(&held.unwrap()).unwrap();
    let pid = rustix::process::Pid::from_raw(held["pid"].as_i64().unwrap() as i32);
    rustix::process::kill_process(pid.unwrap(), rustix::process::Signal::KILL).unwrap();
    assert_eq!(kind(running.await.unwrap()), Some(ErrorKind::Other));
    it.forget(&[]).await.unwrap();

    for (minutes, expected) in [(31, None), (1, Some(ErrorKind::Locked))] {
        let mut foreign = held.clone();
        let time = description(Duration::ZERO).at - Duration::from_secs(minutes * 60);
        foreign["time"] = notation::time::format_nanos(time.0).into();
        (foreign["pid_scope"], foreign["exclusive"]) = ("another host".into(), true.into());
        let file = key.encrypt(foreign.to_string().as_bytes()).unwrap();
        let locks = it.dir.path().join("data/locks");
        fs::write(locks.join(backup::file_id(&file)), file).unwrap();
        assert_eq!(kind(it.back_up().await), expected);
        it.bytes(&made).await.unwrap();
    }
}

#[tokio::test]
async fn an_unreadable_file_fails_the_backup() {
    let mut it = Fixture::new();
    // These files claim to be empty, and some cannot be read.
    it.volume = "/proc/sys/vm".into();
    let error = it.back_up().await.unwrap_err();
    assert!(error.text.contains("cannot read /volume/"), "{error}");
    // All of these can.
    it.volume = "/proc/sys/kernel/random".into();
    let error = it.back_up().await.unwrap_err();
    assert!(error.text.contains("its size has changed"), "{error}");
    assert_eq!(it.list().await.unwrap(), []);
}

#[tokio::test]
async fn a_full_disk_fails_the_backup_and_keeps_the_others() {
    let mut it = Fixture::new();
    let small = it.dir.path().join("small");
    fs::create_dir(&small).unwrap();
    // The mount ends with this process, which ends with its input.
    let mut holder = Command::new("unshare");
    holder.args([
        "--mount",
        "sh",
        "-c",
        "mount -t tmpfs -o size=256k none $0 && echo && cat",
    ]);
    let holder = holder
        .arg(&small)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut holder = holder.spawn().unwrap();
    if BufReader::new(holder.stdout.take().unwrap())
        .lines()
        .next()
        .is_some()
    {
        it.access.location.destination = format!("/proc/{}/root{}", holder.id(), small.display());
        let salt = Path::new(&it.access.location.destination).join(".salt");
        fs::write(salt, &it.destination.salt).unwrap();
        it.write("one", "content");
        let good = it.back_up().await.unwrap();
        it.write("large", noise(1, 400_000));
        let error = it.back_up().await.unwrap_err();
        assert!(error.text.contains("No space left"), "{error}");
        assert_eq!(it.content(&good, "one").await, b"content");
        assert_eq!(it.list().await.unwrap(), [good]);
        it.check().await.unwrap();
    } else {
        test_support::not_checked("root", "needs root to mount a tmpfs");
    }
    holder.wait().unwrap();
}
