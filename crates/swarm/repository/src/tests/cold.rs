//! Backups whose snapshot leaves out the files that were stored before it.

use super::bucket::Bucket;
use super::*;
use std::os::unix::fs::PermissionsExt;
use volume_copy::mirror::cold::{LeftOutFiles, Omission};
use volume_copy::mirror::{Receiver, Sender, Transfer};

/// A snapshot of the volume.
struct Copy {
    dir: TempDir,
    cold: (ColdFiles, LeftOutFiles),
}

impl Copy {
    fn root(&self) -> PathBuf {
        self.dir.path().join("copy")
    }

    fn left_out(&self) -> String {
        let files = self.cold.1.values().flatten();
        let mut names = Vec::from_iter(files.map(|it| it.name.escape_ascii().to_string()));
        names.sort();
        names.join(" ")
    }
}

impl Fixture {
    fn shell(&self, script: &str) {
        let mut shell = std::process::Command::new("sh");
        let status = shell.args(["-ec", script]).current_dir(&self.volume);
        assert!(status.status().unwrap().success(), "{script}");
    }

    async fn store_cold(&self) -> (Refreshed, ColdFiles) {
        let stored = store_cold_files(self.access.clone(), self.volume.clone(), quiet());
        stored.await.unwrap()
    }

    fn copy_without(&self, cold: ColdFiles) -> Copy {
        let dir = tempfile::tempdir().unwrap();
        let [root, inodes] = ["copy", "inodes"].map(|name| {
            fs::create_dir(dir.path().join(name)).unwrap();
            File::open(dir.path().join(name)).unwrap()
        });
        let (mut sender, mut frames) = (Sender::default(), Vec::new());
        sender.omission = Omission::of(cold.versions.clone());
        let volume = File::open(&self.volume).unwrap();
        sender.pass(&volume, None, true, &mut frames).unwrap();
        let mut receiver = Receiver::new(root.try_clone().unwrap(), inodes);
        (receiver.receive(&mut &frames[..], true, &Transfer::default())).unwrap();
        fs::remove_dir_all(dir.path().join("inodes")).unwrap();
        let cold = (cold, sender.omission.finish(&root).unwrap());
        Copy { dir, cold }
    }

    async fn back_up_copy(&self, copy: &Copy) -> Result<Backup> {
        let source = Source::Directory {
            snapshot: copy.root(),
            live: Some(self.volume.clone()),
            partial: None,
            shortcut: None,
            cold: Some(Box::new(copy.cold.clone())),
            max_shrink: 100,
            verify: Box::pin(async { Ok(()) }),
        };
        let description = description(Duration::ZERO);
        back_up(self.access.clone(), source, description, quiet()).await
    }

    /// Compares a backup with one that reads every file of the volume.
    async fn assert_is_whole(&self, backup: &Backup) {
        let mut other = Fixture::new();
        other.volume = self.volume.clone();
        let whole = other.back_up().await.unwrap();
        assert_eq!(backup.bytes, whole.bytes);
        assert!(self.bytes(backup).await.unwrap() == other.bytes(&whole).await.unwrap());
    }
}

/// Waits until the small files of the volume are cold.
async fn cool() {
    tokio::time::sleep(Duration::from_millis(2100)).await;
}

#[tokio::test]
async fn a_backup_has_the_files_as_they_are_at_its_snapshot_whatever_has_changed_before() {
    let it = Fixture::new();
    it.shell(
        "mkdir -p dir/deep moved
        for name in same dir/deep/below moved/inside rewritten chmod removed renamed linked twice labelled; do echo $name >$name; done
        ln twice dir/again; ln -s same symlink; touch empty; chown 7:8 same; chmod 4751 same; truncate -s 40M sparse",
    );
    it.write("chunks", noise(1, 900_000));
    it.write("large", noise(2, 20 << 20));
    let flags = rustix::fs::XattrFlags::empty();
    rustix::fs::setxattr(it.volume.join("labelled"), "user.a", b"b", flags).unwrap();
    cool().await;
    it.write("fresh", "content");
    let cold = it.store_cold().await.1;
    it.shell(
        "touch -r rewritten times; echo REWRITTEN >rewritten; touch -r times rewritten
        chmod 600 chmod; rm removed; mv renamed dir; mv moved dir; ln linked second",
    );
    let copy = it.copy_without(cold);
    assert_eq!(copy.left_out(), "below chunks empty inside same");
    assert!(!disk::exists(&copy.root().join("chunks")).unwrap());
    // The backup needs the volume no longer.
    let (same, aside) = (it.volume.join("same"), it.dir.path().join("aside"));
    let times =
        fs::FileTimes::new().set_modified(it.volume.metadata().unwrap().modified().unwrap());
    fs::rename(&same, &aside).unwrap();
    let backup = it.back_up_copy(&copy).await.unwrap();
    fs::rename(&aside, &same).unwrap();
    File::open(&it.volume).unwrap().set_times(times).unwrap();
    assert!(backup.added > (20 << 20) + 900_000, "{}", backup.added);
    assert_eq!(
        same.metadata().unwrap().permissions().mode() & 0o7777,
        0o4751
    );
    it.assert_is_whole(&backup).await;
}

#[tokio::test]
async fn a_cold_file_is_read_again_only_if_it_has_changed_or_its_data_is_lost() {
    let it = Fixture::new();
    it.shell("mkdir dir; echo before >dir/changed");
    it.write("dir/same", noise(1, 900_000));
    cool().await;
    let first = it.copy_without(it.store_cold().await.1);
    it.back_up_copy(&first).await.unwrap();
    it.shell("touch -r dir/changed times; echo after. >dir/changed; touch -r times dir/changed");
    cool().await;
    let watch = rustix::fs::inotify::init(rustix::fs::inotify::CreateFlags::NONBLOCK).unwrap();
    let reads = rustix::fs::inotify::WatchFlags::ACCESS;
    rustix::fs::inotify::add_watch(&watch, it.volume.join("dir/same"), reads).unwrap();
    let was_read = || rustix::io::read(&watch, &mut [0; 4096]).is_ok();
    let second = it.copy_without(it.store_cold().await.1);
    assert_eq!(second.left_out(), "changed same times");
    let backup = it.back_up_copy(&second).await.unwrap();
    assert!(!was_read() && backup.added < 10_000, "{}", backup.added);
    it.assert_is_whole(&backup).await;

    let packs = it.stored("data").into_iter();
    let largest = packs.max_by_key(|it| it.metadata().unwrap().len()).unwrap();
    let mut bytes = fs::read(&largest).unwrap();
    bytes[5000] ^= 1;
    fs::write(&largest, bytes).unwrap();
    let (refreshed, cold) = it.store_cold().await;
    assert!(refreshed.damage.unwrap().contains("was changed"));
    let backup = it.back_up_copy(&it.copy_without(cold)).await.unwrap();
    it.assert_is_whole(&backup).await;
}

#[tokio::test]
async fn a_backup_fails_if_anything_that_was_left_out_is_missing() {
    let it = Fixture::new();
    it.shell("mkdir dir; echo content >dir/file");
    cool().await;
    let cold = it.store_cold().await.1;
    let refusal = async |copy: &Copy| it.back_up_copy(copy).await.unwrap_err().text;
    let copy = it.copy_without(cold.clone());
    fs::remove_dir(copy.root().join("dir")).unwrap();
    assert!(refusal(&copy).await.contains("lacks a directory"));
    let mut copy = it.copy_without(cold.clone());
    (copy.cold.1.values_mut()).for_each(|it| it.push(it[0].clone()));
    assert!(refusal(&copy).await.contains("lacks a file"));
    (it.stored("data").iter()).for_each(|it| fs::remove_file(it).unwrap());
    let copy = it.copy_without(cold);
    assert!(refusal(&copy).await.contains("has lost its data"));
    assert_eq!(it.list().await, Ok(Vec::new()));
}

#[tokio::test]
async fn a_backup_does_not_build_on_a_damaged_directory_whose_files_are_cold() {
    for ends_early in [false, true] {
        let bucket = Bucket::start();
        let it = Fixture::at(|_| bucket.1.clone());
        it.shell("mkdir -p dir/empty; echo content >dir/file");
        cool().await;
        let first = it.copy_without(it.store_cold().await.1);
        it.back_up_copy(&first).await.unwrap();
        // The packs have been read back by then, so only the reading of the directory finds the damage.
        let mut is_intact = true;
        bucket.state().before_request = Some(Box::new(move |request, files| {
            if request.starts_with("GET data/index/") && std::mem::take(&mut is_intact) {
                let packs = files.iter_mut().filter(|it| it.0.starts_with("data/data/"));
                packs.max_by_key(|it| it.1.len()).unwrap().1[40] ^= 1;
            }
        }));
        // A mount point ends the walk before it reaches the directory.
        it.shell("mkdir a");
        if ends_early {
            it.shell("mount -t tmpfs none a");
        }
        let stored = store_cold_files(it.access.clone(), it.volume.clone(), quiet()).await;
        if ends_early {
            it.shell("umount a");
        }
        // The record of the damage is an empty file, whose writing may fail.
        bucket.state().files.retain(|_, bytes| !bytes.is_empty());
        let backup = it.back_up_copy(&it.copy_without(stored.unwrap().1)).await;
        it.assert_is_whole(&backup.unwrap()).await;
    }
}

#[tokio::test]
async fn a_file_that_is_mostly_holes_is_left_to_the_snapshot_however_old_it_is() {
    let it = Fixture::new();
    it.shell("truncate -s 32M sparse; echo content >plain");
    tokio::time::sleep(Duration::from_secs(32)).await;
    cool().await;
    assert_eq!(it.copy_without(it.store_cold().await.1).left_out(), "plain");
}
