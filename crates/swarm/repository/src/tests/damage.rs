//! No good backup is given up for a bad one, and a damaged repository can be repaired.

use super::bucket::Bucket;
use super::*;
use std::collections::BTreeSet;

const HOUR: Duration = Duration::from_secs(3600);
const DAMAGED: Option<ErrorKind> = Some(ErrorKind::Damaged);

/// How a file is damaged.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Harm {
    Changed,
    Cut,
    Missing,
}

fn harm(file: &Path, how: Harm) {
    let mut bytes = fs::read(file).unwrap();
    match how {
        Harm::Changed => bytes[40] ^= 1,
        Harm::Cut => bytes.truncate(50),
        Harm::Missing => return fs::remove_file(file).unwrap(),
    }
    fs::write(file, bytes).unwrap();
}

impl Fixture {
    /// A backup that skips unchanged files, where the file system allows that.
    async fn incremental(&self) -> Backup {
        let made = self.back_up_with(Some(self.volume.clone()), HOUR);
        made.await.unwrap()
    }

    async fn repair(&self, force: bool) -> Result<Vec<String>> {
        repair(self.access.clone(), force, quiet()).await
    }

    fn largest_pack(&self) -> PathBuf {
        let packs = self.stored("data").into_iter();
        packs.max_by_key(|it| it.metadata().unwrap().len()).unwrap()
    }

    fn store_pack(&self, id: &str, bytes: &[u8]) -> PathBuf {
        let folder = self.dir.path().join("data/data").join(&id[..2]);
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join(id), bytes).unwrap();
        folder.join(id)
    }

    /// Gives a pack another ID in the only index.
    fn rename_in_index(&self, old: &str, new: &str) {
        let key = backup::RepositoryKey::new(&self.access.master_key.0).unwrap();
        let file = self.stored("index").remove(0);
        let plain = key.decrypt(&fs::read(&file).unwrap()).unwrap();
        let json = String::from_utf8(zstd::decode_all(&plain[1..]).unwrap()).unwrap();
        let index = key.encrypt(json.replace(old, new).as_bytes()).unwrap();
        fs::write(file.with_file_name(backup::file_id(&index)), index).unwrap();
        fs::remove_file(file).unwrap();
    }
}

#[tokio::test]
async fn after_damage_to_any_file_the_next_backup_has_the_volumes_bytes_and_a_repair_ends_it() {
    for how in [Harm::Changed, Harm::Cut, Harm::Missing] {
        for folder in ["data", "trees", "index", "snapshots", "keys", "config"] {
            let (it, case) = (Fixture::new(), format!("{folder} {how:?}"));
            it.write("one", noise(1, 9000));
            let first = it.incremental().await;
            let file = match folder {
                "data" => it.largest_pack(),
                "trees" => {
                    let mut packs = it.stored("data").into_iter();
                    packs.find(|pack| *pack != it.largest_pack()).unwrap()
                }
                _ => it.stored(folder).remove(0),
            };
            harm(&file, how);
            if folder == "config" {
                assert_eq!(kind(it.back_up().await), DAMAGED, "{case}");
                it.repair(false).await.unwrap();
            }
            let second = it.incremental().await;
            assert!(it.content(&second, "one").await == noise(1, 9000), "{case}");
            let is_lost = folder == "snapshots" && how != Harm::Missing;
            if matches!(folder, "data" | "trees") || is_lost {
                assert!(second.damage.is_some(), "{case}");
            }
            if is_lost {
                assert_eq!(kind(it.repair(false).await), DAMAGED, "{case}");
            }
            let deleted = Vec::from_iter(is_lost.then(|| first.id.clone()));
            // Without reliable change times, no two backups share their directories.
            let shares = rooted::has_reliable_times(File::open(&it.volume).unwrap()).unwrap();
            let repaired = it.repair(true).await.unwrap();
            if shares || folder != "trees" {
                assert_eq!(repaired, deleted, "{case}");
            }
            it.check().await.unwrap();
            for kept in it.list().await.unwrap() {
                assert!(it.content(&kept, "one").await == noise(1, 9000), "{case}");
            }
        }
    }
}

#[tokio::test]
async fn nothing_is_pruned_while_a_backup_that_stays_lacks_a_pack() {
    for how in [Harm::Missing, Harm::Cut] {
        let it = Fixture::new();
        it.write("old", "content");
        let good = it.back_up().await.unwrap();
        it.write("new", noise(1, 9000));
        it.back_up().await.unwrap();
        harm(&it.largest_pack(), how);
        assert_eq!(kind(it.forget(&[&good]).await), DAMAGED);
        assert_eq!(it.content(&good, "old").await, b"content");
    }
}

#[tokio::test]
async fn a_failed_check_stops_pruning_until_all_data_has_passed_one() {
    for folder in ["data", "keys"] {
        let it = Fixture::new();
        let good = it.back_up().await.unwrap();
        it.write("new", noise(1, 9000));
        it.back_up().await.unwrap();
        let file = match folder {
            "data" => it.largest_pack(),
            _ => it.stored(folder).remove(0),
        };
        harm(&file, Harm::Changed);
        assert_eq!(kind(it.check().await), DAMAGED);
        assert_eq!(kind(it.forget(&[&good]).await), DAMAGED);
        // The second change undoes the first.
        harm(&file, Harm::Changed);
        check(it.access.clone(), false, quiet()).await.unwrap();
        assert_eq!(kind(it.forget(&[&good]).await), DAMAGED);
        assert!(it.back_up().await.unwrap().damage.is_some());
        it.check().await.unwrap();
        it.forget(&[&good]).await.unwrap();
        assert_eq!(it.list().await.unwrap().len(), 2);
    }
}

#[tokio::test]
async fn a_repair_saves_the_intact_blobs_of_a_pack_and_deletes_only_by_force() {
    let it = Fixture::new();
    let names = ["a", "b"];
    for (seed, name) in (1..).zip(names) {
        it.write(name, noise(seed, 9000));
    }
    let both = it.back_up().await.unwrap();
    let mut singles = Vec::new();
    for (seed, name) in (1..).zip(names) {
        fs::remove_dir_all(&it.volume).unwrap();
        fs::create_dir(&it.volume).unwrap();
        it.write(name, noise(seed, 9000));
        singles.push((it.back_up().await.unwrap(), name, seed));
    }
    harm(&it.largest_pack(), Harm::Changed);
    let refusal = it.repair(false).await.unwrap_err();
    assert!(refusal.text.contains(&both.id[..8]), "{refusal}");
    assert_eq!(it.list().await.unwrap().len(), 3);
    assert_eq!(kind(it.forget(&[&both]).await), DAMAGED);
    let deleted = it.repair(true).await.unwrap();
    singles.retain(|(single, ..)| !deleted.contains(&single.id));
    let [(kept, name, seed)] = &singles[..] else {
        panic!("{deleted:?} were deleted");
    };
    assert!(it.content(kept, name).await == noise(*seed, 9000));
    assert_eq!(it.list().await.unwrap(), std::slice::from_ref(kept));
    it.check().await.unwrap();
}

/// Faulty memory can change a pack before its ID is computed, or change the ID.
#[tokio::test]
async fn a_repair_replaces_a_pack_that_was_wrong_when_it_was_written() {
    for part in ["blob", "header", "id"] {
        let it = Fixture::new();
        it.write("one", noise(1, 9000));
        let made = it.back_up().await.unwrap();
        let mut bytes = fs::read(it.largest_pack()).unwrap();
        fs::remove_file(it.largest_pack()).unwrap();
        let (old, in_header) = (backup::file_id(&bytes), bytes.len() - 10);
        bytes[40] ^= u8::from(part == "blob");
        bytes[in_header] ^= u8::from(part == "header");
        let id = backup::file_id(if part == "id" { &bytes[1..] } else { &bytes });
        let pack = it.store_pack(&id, &bytes);
        it.rename_in_index(&old, &id);
        // A restore reads the index, and does not need the header.
        if part != "header" {
            assert_eq!(kind(it.check().await), DAMAGED, "{part}");
        }
        let lost = Vec::from_iter((part == "blob").then_some(made.id));
        assert_eq!(it.repair(true).await.unwrap(), lost, "{part}");
        assert!(!fs::exists(pack).unwrap(), "{part}");
        it.check().await.unwrap();
    }
}

#[tokio::test]
async fn a_repair_leaves_intact_packs_and_key_files_as_they_are() {
    let it = Fixture::new();
    it.write("one", "content");
    it.back_up().await.unwrap();
    // After a change of the passphrase, the old one must not open the repository again.
    let (old, new) = (it.stored("keys").remove(0), b"of a new passphrase");
    fs::write(old.with_file_name(backup::file_id(new)), new).unwrap();
    fs::remove_file(old).unwrap();
    let stored = || BTreeSet::from_iter(["data", "keys"].iter().flat_map(|name| it.stored(name)));
    let before = stored();
    it.repair(false).await.unwrap();
    assert_eq!(stored(), before);
}

#[tokio::test]
async fn a_repair_deletes_no_backup_that_the_server_refuses_to_read() {
    let bucket = Bucket::start();
    let it = Fixture::at(|_| bucket.1.clone());
    let made = it.back_up().await.unwrap();
    bucket.state().unreadable = Some("data/snapshots/");
    assert_eq!(kind(it.repair(true).await), Some(ErrorKind::Other));
    bucket.state().unreadable = None;
    assert_eq!(it.list().await.unwrap(), [made]);
}

#[tokio::test]
async fn a_check_names_the_missing_pack_and_not_one_that_an_interrupted_backup_left() {
    let it = Fixture::new();
    it.write("one", noise(1, 9000));
    it.back_up().await.unwrap();
    it.store_pack(&backup::file_id(b"left"), b"left");
    let missing = backup::file_id(&fs::read(it.largest_pack()).unwrap());
    harm(&it.largest_pack(), Harm::Missing);
    let error = it.check().await.unwrap_err();
    assert!(error.text.contains(&missing[..8]), "{error}");
}

#[tokio::test]
async fn a_repair_with_another_key_changes_nothing() {
    let mut it = Fixture::new();
    it.back_up().await.unwrap();
    harm(&it.stored("config")[0], Harm::Missing);
    let before = it.stored("");
    it.destination.key.0.fill(3);
    it.access = backup::repository_access(&it.destination, "data");
    assert_eq!(kind(it.repair(true).await), Some(ErrorKind::WrongKey));
    assert_eq!(it.stored(""), before);
}

#[tokio::test]
async fn a_damaged_snapshot_file_is_named_and_hides_no_other() {
    let it = Fixture::new();
    it.write("one", "content");
    let oldest = it.back_up().await.unwrap();
    let file = it.stored("snapshots").remove(0);
    let intact = it.back_up().await.unwrap();
    fs::write(file, "").unwrap();
    let found = inventory(it.access.clone()).await.unwrap();
    assert_eq!(found.damaged, [oldest.id]);
    assert_eq!(it.content(&found.backups[0], "one").await, b"content");
    assert_eq!(found.backups, [intact]);
}

#[tokio::test]
async fn backups_are_listed_as_they_were_made_after_a_clock_was_ahead() {
    let it = Fixture::new();
    let ahead = it.back_up_with(None, 9000 * HOUR).await.unwrap();
    let (second, third) = (it.back_up().await.unwrap(), it.back_up().await.unwrap());
    assert_eq!(
        it.list().await.unwrap(),
        [ahead.clone(), second, third.clone()]
    );
    it.forget(&[&ahead]).await.unwrap();
    let fourth = it.back_up().await.unwrap();
    assert_eq!(it.list().await.unwrap()[1..], [third, fourth]);
}

#[tokio::test]
async fn a_directory_that_is_not_the_shared_one_gets_no_backup() {
    let it = Fixture::new();
    let salt = it.dir.path().join(".salt");
    for how in [Harm::Changed, Harm::Missing] {
        harm(&salt, how);
        let error = it.back_up().await.unwrap_err();
        assert!(error.text.contains("mount the same share"), "{error}");
        assert_eq!(it.stored(""), [] as [PathBuf; 0]);
    }
}

#[tokio::test]
async fn an_examination_leaves_out_a_damaged_stream_and_reports_damage_until_the_repair() {
    for how in [Harm::Changed, Harm::Cut, Harm::Missing] {
        for folder in ["data", "trees", "index", "snapshots"] {
            let (it, case) = (Fixture::new(), format!("{folder} {how:?}"));
            let content = noise(1, 9000);
            let store = async || {
                let data = Box::new(std::io::Cursor::new(content.clone()));
                let (name, described) = ("image.tar".into(), description(Duration::ZERO));
                let source = Source::Stream { name, data };
                let made = back_up(it.access.clone(), source, described, quiet());
                made.await.unwrap()
            };
            let look = || examine(it.access.clone(), description(Duration::ZERO).at, quiet());
            assert_eq!(kind(look().await), Some(ErrorKind::NoRepository));
            let first = store().await;
            let found = look().await.unwrap();
            assert_eq!((found.backups, found.damage), (vec![first], None));
            let largest = it.largest_pack();
            let mut files = it.stored(if folder == "trees" { "data" } else { folder });
            files.retain(|file| (*file == largest) == (folder == "data"));
            harm(&files[0], how);

            let found = look().await.unwrap();
            assert_eq!(found.backups, [], "{case}");
            let again = store().await;
            assert!(it.bytes(&again).await.unwrap() == content, "{case}");
            let found = look().await.unwrap();
            assert_eq!(found.backups.last().unwrap().id, again.id, "{case}");
            let has_left_nothing = (folder, how) == ("snapshots", Harm::Missing);
            assert_eq!(found.damage.is_none(), has_left_nothing, "{case}");
            it.repair(true).await.unwrap();
            assert_eq!(look().await.unwrap().damage, None, "{case}");
        }
    }
}

#[tokio::test]
async fn a_check_reads_packs_only_within_its_time_limit() {
    for (limit, found) in [(Duration::from_nanos(1), None), (HOUR, DAMAGED)] {
        let it = Fixture::new();
        it.write("one", noise(1, 9000));
        it.incremental().await;
        harm(&it.largest_pack(), Harm::Changed);
        let share = model::volume::backup::Share {
            first: 0,
            percent: 100,
            limit,
        };
        let checked = check_share(it.access.clone(), share, quiet()).await;
        assert_eq!(kind(checked), found, "{limit:?}");
    }
}
