//! What comes back from a backup, through us and through the real restic.

use super::*;
use rustix::fs::{CWD, FileType, Mode, XattrFlags, makedev, mknodat};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, chown, symlink};
use std::process::{Command, Output, Stdio};

const ODD_NAME: &[u8] = b"odd \xff\\\"\n";
/// A time with nanoseconds.
const MODIFIED: Duration = Duration::new(1_700_000_000, 123_456_789);

/// Fills the volume with every kind of file. Returns false if that is not permitted.
fn fill(it: &Fixture) -> bool {
    if !rustix::process::geteuid().is_root() {
        test_support::not_checked("root", "owners and devices need root");
        return false;
    }
    let path = |name: &str| it.volume.join(name);
    fs::create_dir_all(path("dir/empty")).unwrap();
    it.write("dir/large", noise(1, 600_000));
    it.write("dir.txt", "");
    it.write(&"n".repeat(200), "long");
    fs::write(it.volume.join(OsStr::from_bytes(ODD_NAME)), "odd").unwrap();
    for (name, link) in [("file", "link"), ("other", "other-link")] {
        it.write(name, name);
        fs::hard_link(path(name), path(link)).unwrap();
    }
    symlink("/etc", path("outside")).unwrap();
    for (name, kind, device) in [
        ("fifo", FileType::Fifo, 0),
        ("null", FileType::CharacterDevice, makedev(1, 3)),
    ] {
        mknodat(CWD, path(name), kind, Mode::RUSR, device).unwrap();
    }
    let sparse = File::create(path("sparse")).unwrap();
    sparse.write_all_at(b"middle", 1 << 20).unwrap();
    sparse.set_len(2 << 20).unwrap();
    for (name, mode) in [("file", 0o4751), (".", 0o3770)] {
        chown(path(name), Some(70), Some(71)).unwrap();
        fs::set_permissions(path(name), PermissionsExt::from_mode(mode)).unwrap();
        rustix::fs::setxattr(path(name), "trusted.a=b", b"\n\0", XattrFlags::empty()).unwrap();
        File::open(path(name))
            .unwrap()
            .set_modified(UNIX_EPOCH + MODIFIED)
            .unwrap();
    }
    true
}

#[tokio::test]
async fn the_archive_has_all_that_the_volume_had() {
    let it = Fixture::new();
    if !fill(&it) {
        return;
    }
    let members = it.members(&it.back_up().await.unwrap()).await;
    assert_eq!(members.len(), 15);
    let member = |name: &str| &members[name.as_bytes()];
    for (name, mode) in [("./file", 0o4751), ("./", 0o3770)] {
        let (entry, _) = member(name);
        assert_eq!((entry.uid, entry.gid, entry.mode), (70, 71, mode));
        assert_eq!(entry.mtime, (1_700_000_000, MODIFIED.subsec_nanos()));
        assert!(
            entry
                .xattrs
                .contains(&("trusted.a%3Db".into(), "\n\0".into()))
        );
    }
    for (name, target) in [
        ("./link", "./file"),
        ("./other-link", "./other"),
        ("./outside", "/etc"),
    ] {
        assert_eq!(member(name).0.link, target.as_bytes());
    }
    assert_eq!(member("./fifo").0.kind, EntryKind::Fifo);
    assert_eq!(member("./null").0.device, (1, 3));
    assert_eq!(member(&format!("./{}", "n".repeat(200))).1, b"long");
    assert_eq!(members[&[b"./", ODD_NAME].concat()].1, b"odd");
    assert!(member("./dir/large").1 == noise(1, 600_000));
    let (sparse, stored) = member("./sparse");
    let runs = sparse.sparse.as_deref().unwrap();
    assert_eq!(
        (sparse.size, runs.len(), runs[0].offset),
        (2 << 20, 1, 1 << 20)
    );
    assert!(stored.starts_with(b"middle") && stored.len() < 1 << 18);
}

/// All that a restore must keep of the files below `path`.
fn facts(path: &Path) -> Vec<String> {
    let it = path.symlink_metadata().unwrap();
    let content = it
        .is_file()
        .then(|| backup::file_id(&fs::read(path).unwrap()));
    let mut value = [0; 8];
    let _ = rustix::fs::lgetxattr(path, "trusted.a=b", &mut value[..]);
    let time = (!it.is_symlink()).then(|| it.modified().unwrap());
    let numbers = (it.mode(), it.uid(), it.gid(), it.nlink(), it.rdev());
    let own = (
        path.file_name(),
        numbers,
        time,
        value,
        content,
        path.read_link().ok(),
    );
    let mut all = vec![format!("{own:?}")];
    if it.is_dir() {
        all.extend(
            path.read_dir()
                .unwrap()
                .flat_map(|it| facts(&it.unwrap().path())),
        );
    }
    all.sort();
    all
}

#[tokio::test]
async fn restic_needs_only_the_passphrase_and_shares_our_locks() {
    let mut it = Fixture::new();
    if Command::new("restic").arg("version").output().is_err() {
        return test_support::not_checked("restic", "restic is not installed");
    }
    if !fill(&it) {
        return;
    }
    let location = it.destination.location.clone();
    let destination = backup::open_destination(location, "right").await.unwrap();
    it.access = backup::repository_access(&destination, "data");
    let holes = File::create(it.volume.join("dir/holes")).unwrap();
    holes.write_all_at(b"end", 33 << 20).unwrap();
    let old = it.back_up().await.unwrap();
    let held = it.back_up().await.unwrap().id;
    hold(it.access.clone(), vec![held.clone()], true)
        .await
        .unwrap();
    pass_over(it.access.clone(), vec![held.clone()])
        .await
        .unwrap();
    record_restore(it.access.clone(), held, Restore::default(), Vec::new())
        .await
        .unwrap();
    it.forget(&[&old]).await.unwrap();
    repair(it.access.clone(), false, quiet()).await.unwrap();
    let restic = |passphrase: &str, arguments: &[&str]| {
        let mut restic = Command::new("restic");
        restic
            .current_dir(it.dir.path())
            .env("RESTIC_PASSWORD", passphrase);
        restic
            .args(["--no-cache", "--repo", "data"])
            .args(arguments);
        restic
    };
    let succeed = |arguments: &[&str]| {
        let output: Output = restic("right", arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    succeed(&["check", "--read-data"]);
    succeed(&["restore", "latest", "--target", "restored"]);
    assert_eq!(
        facts(&it.dir.path().join("restored/volume")),
        facts(&it.volume)
    );
    assert!(
        !restic("wrong", &["snapshots"])
            .output()
            .unwrap()
            .status
            .success()
    );

    let change = backup::NewPassphrase::begin(destination, KeyBytes::default(), "new")
        .await
        .unwrap();
    it.access = backup::repository_access(&change.destination, "data");
    assert!(change.finish().await.unwrap().is_empty());
    assert!(
        !restic("right", &["snapshots"])
            .output()
            .unwrap()
            .status
            .success()
    );

    let (running, writer) = it.begin_stream().await;
    let refused = restic("new", &["prune"]).output().unwrap();
    let refused = String::from_utf8_lossy(&refused.stderr);
    assert!(refused.contains("already locked"), "{refused}");
    drop(writer);
    running.await.unwrap().unwrap();

    // With its exclusive lock taken, this waits for the new password.
    let mut holder = restic(
        "new",
        &["key", "passwd", "--new-password-file", "/dev/stdin"],
    );
    let mut holder = holder
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let is_locked = || {
        it.stored("locks")
            .iter()
            .any(|it| it.file_name().unwrap().len() == 64)
    };
    test_support::eventually("restic has its lock", is_locked).await;
    let refused = it.back_up().await;
    holder.kill().and_then(|()| holder.wait()).unwrap();
    assert_eq!(kind(refused), Some(ErrorKind::Locked));
}
