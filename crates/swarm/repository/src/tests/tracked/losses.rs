//! A backup builds on nothing that the repository, the catalog or the server has lost.

use super::*;

type Files = BTreeMap<String, Vec<u8>>;

/// The name of the largest file in a folder of the repository. Of the packs, that is the one with the blocks.
fn largest(files: &Files, folder: &str) -> String {
    let start = format!("data/{folder}");
    let all = files.iter().filter(|it| it.0.starts_with(&start));
    all.max_by_key(|it| it.1.len()).unwrap().0.clone()
}

impl Served {
    fn change_largest(&self, folder: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let files = &mut self.bucket.state().files;
        change(files.get_mut(&largest(files, folder)).unwrap());
    }

    fn remove_all(&self, folder: &str) {
        let start = format!("data/{folder}");
        (self.bucket.state().files).retain(|name, _| !name.starts_with(&start));
    }

    /// Makes it a day since the indexes were read.
    fn age_evidence(&self) {
        let mut catalog: serde_json::Value =
            serde_json::from_slice(&fs::read(self.catalog()).unwrap()).unwrap();
        catalog["evidence"]["hour"] = (this_hour() - 24).into();
        fs::write(self.catalog(), catalog.to_string()).unwrap();
    }

    /// Asserts that `last` no longer counts as current, and that the next backups are whole.
    async fn assert_recovers(&self, last: &Backup, due: Due, reports_damage: bool) {
        self.confirm(due, last).await.unwrap_err();
        for case in ["the first backup", "the second backup"] {
            let refreshed = self.refresh(due).await;
            assert!(!refreshed.has_untracked_write, "{case}");
            let made = self.save_whole(&refreshed, case).await;
            assert_eq!(made.damage.is_some(), reports_damage, "{case}");
        }
    }
}

#[tokio::test]
async fn missing_packs_are_stored_again() {
    let (it, last) = Served::with_backup().await;
    it.remove_all("data");
    it.assert_recovers(&last, Due::Nothing, true).await;
}

#[tokio::test]
async fn a_cut_pack_is_stored_again() {
    let (it, last) = Served::with_backup().await;
    it.change_largest("data", |pack| pack.truncate(50));
    it.assert_recovers(&last, Due::Nothing, true).await;
}

#[tokio::test]
async fn a_changed_pack_is_stored_again_when_it_is_read_back() {
    let (it, last) = Served::with_backup().await;
    it.change_largest("data", |pack| pack[40] ^= 1);
    it.assert_recovers(&last, Due::Comparison, true).await;
}

#[tokio::test]
async fn a_changed_pack_is_stored_again_after_a_restore_has_found_it() {
    let (it, last) = Served::with_backup().await;
    it.change_largest("data", |pack| pack[40] ^= 1);
    it.fixture.bytes(&last).await.unwrap_err();
    it.assert_recovers(&last, Due::Nothing, true).await;
}

#[tokio::test]
async fn a_changed_block_is_stored_again_even_if_the_record_of_the_damage_is_lost() {
    let (it, _) = Served::with_backup().await;
    it.change_largest("data", |pack| pack[40] ^= 1);
    it.bucket.state().before_request = Some(Box::new(|_, files| {
        files.retain(|name, _| !name.starts_with("data/damaged/"));
    }));
    it.work();
    assert!(it.refresh(Due::Refresh).await.damage.is_some());
    assert!(it.work().0 > 0);
}

#[tokio::test]
async fn the_blobs_of_missing_indexes_are_stored_again() {
    let (it, last) = Served::with_backup().await;
    it.remove_all("index");
    it.assert_recovers(&last, Due::Nothing, false).await;
}

#[tokio::test]
async fn a_changed_index_is_found_within_a_day() {
    let (it, last) = Served::with_backup().await;
    it.change_largest("index", |index| index[40] ^= 1);
    it.age_evidence();
    it.confirm(Due::Nothing, &last).await.unwrap_err();
    let refreshed = it.refresh(Due::Nothing).await;
    assert!(refreshed.is_periodic && refreshed.damage.is_some());
    it.save_whole(&refreshed, "").await;
}

#[tokio::test]
async fn a_backup_is_not_confirmed_without_the_files_that_a_restore_needs() {
    let (it, _) = Served::with_backup().await;
    let refreshed = it.refresh(Due::Nothing).await;
    let last = it.save(&refreshed).await.unwrap().backup;
    let (intact, snapshot) = (
        it.bucket.state().files.clone(),
        format!("snapshots/{}", last.id),
    );
    for file in ["config", "keys", &snapshot] {
        it.remove_all(file);
        it.confirm(Due::Nothing, &last).await.expect_err(file);
        it.bucket.state().files.clone_from(&intact);
    }
    for file in ["config", &snapshot] {
        it.change_largest(file, |bytes| bytes[40] ^= 1);
        it.confirm(Due::Refresh, &last).await.expect_err(file);
        it.bucket.state().files.clone_from(&intact);
    }
    it.confirm(Due::Refresh, &last).await.unwrap();
}

#[tokio::test]
async fn without_the_catalog_or_the_servers_record_everything_is_read_and_only_changes_are_stored()
{
    let (it, _) = Served::with_backup().await;
    for case in ["missing", "cut", "restarted"] {
        match case {
            "missing" => fs::remove_file(it.catalog()).unwrap(),
            "cut" => fs::write(it.catalog(), &fs::read(it.catalog()).unwrap()[..50]).unwrap(),
            _ => _ = it.volume().restart(),
        }
        it.volume().bypass(|it| it.write("other/file", 0, 9));
        it.work();
        let refreshed = it.refresh(Due::Nothing).await;
        assert!(!refreshed.has_untracked_write, "{case}");
        let made = it.save_whole(&refreshed, case).await;
        assert_eq!(it.work().0, 5 * BLOCK / 2 + 10, "{case}");
        assert!(made.added < 4000, "{case}");
    }
}

#[tokio::test]
async fn a_refresh_does_not_rely_on_a_list_from_before_its_lock() {
    let (it, _) = Served::with_backup().await;
    // The shortcut is given up for this, after it has listed the repository.
    it.remove_all("keys");
    let mut pack = Some(largest(&it.bucket.state().files, "data"));
    it.bucket.state().before_request = Some(Box::new(move |request, files| {
        if let Some(pack) = pack.take_if(|_| request.starts_with("PUT data/locks/")) {
            files.remove(&pack);
        }
    }));
    let refreshed = it.refresh(Due::Nothing).await;
    it.save_whole(&refreshed, "").await;
}

#[tokio::test]
async fn a_copy_is_refused_if_a_prune_has_removed_what_it_leaves_out() {
    for due in [Due::Nothing, Due::Refresh] {
        let (it, only) = Served::with_backup().await;
        let refreshed = it.refresh(due).await;
        it.fixture.forget(&[&only]).await.unwrap();
        it.assert_outdated(&refreshed, &format!("{due:?}")).await;
    }
}

#[tokio::test]
async fn a_pruned_block_of_a_deleted_file_is_stored_again_when_it_returns() {
    let (it, _) = Served::with_backup().await;
    it.volume().create("new", 0).put("new", 0, b"returns");
    let refreshed = it.refresh(Due::Refresh).await;
    it.volume().remove("new");
    it.fixture.forget(&[]).await.unwrap();
    it.save(&refreshed).await.unwrap();
    it.volume().create("new", 0).put("new", 0, b"returns");
    let refreshed = it.refresh(Due::Nothing).await;
    it.save_whole(&refreshed, "").await;
}
