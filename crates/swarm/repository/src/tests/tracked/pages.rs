//! In a repository whose list has several pages, a backup lists less, and still builds on nothing that is lost.

use super::*;
use crate::retention::MANY_BACKUPS;

impl Served {
    /// The repository has many backups, which the catalog knows, and each page of a list has one file.
    async fn with_pages() -> (Served, Backup) {
        let (it, first) = Served::with_backup().await;
        let key = backup::RepositoryKey::new(&it.fixture.access.master_key.0).unwrap();
        let file = it.bucket.state().files[&format!("data/snapshots/{}", first.id)].clone();
        for _ in 0..MANY_BACKUPS {
            let copy = key.encrypt(&key.decrypt(&file).unwrap()).unwrap();
            let name = format!("data/snapshots/{}", backup::file_id(&copy));
            it.bucket.state().files.insert(name, copy);
        }
        it.volume().write("other/file", 0, 9);
        let refreshed = it.refresh(Due::Refresh).await;
        let last = it.save(&refreshed).await.unwrap().backup;
        it.bucket.state().page_size = Some(1);
        it.requests();
        (it, last)
    }

    fn names(&self, folder: &str) -> Vec<String> {
        let mut names = Vec::from_iter(self.bucket.state().files.keys().cloned());
        names.retain(|it| it.starts_with(&format!("data/{folder}/")));
        names
    }

    /// Makes a backup by the shortcut, and returns whether it has listed the snapshot files.
    async fn lists_snapshots(&self) -> bool {
        let refreshed = self.refresh(Due::Nothing).await;
        assert!(refreshed.shortcut.is_some());
        self.requests();
        self.save(&refreshed).await.unwrap();
        self.requests().iter().any(|it| it == "LIST data/snapshots")
    }
}

#[tokio::test]
async fn packs_and_indexes_are_listed_once_and_snapshot_files_not_at_all() {
    within_an_hour(async || {
        let (it, _) = Served::with_pages().await;
        let [packs, indexes] = ["data", "index"].map(|folder| it.names(folder).len());
        it.volume().write("dir/file", 0, 9);
        let refreshed = it.refresh(Due::Nothing).await;
        let made = it.save(&refreshed).await.unwrap();
        let requests = it.requests();
        let pages = |list: &str| requests.iter().filter(|it| *it == list).count();
        // The first list also has the `config`, and ends at the first index.
        assert_eq!(
            ["LIST data", "LIST data/index", "LIST data/snapshots"].map(pages),
            [packs + 2, indexes, 0]
        );
        // Only the release of the lock follows the count.
        let traffic = refreshed.traffic + made.traffic;
        assert!((0..=1).contains(&(requests.len() as u64 - traffic.requests)));
        assert!(traffic.downloaded > 64 * (packs + indexes) as u64);
        assert!(made.others.is_empty());
        let members = it.fixture.members(&made.backup).await;
        copy::assert_same(&it.fixture.volume, members, "");
    })
    .await;
}

#[tokio::test]
async fn a_lost_pack_is_stored_again_and_a_lost_index_lets_no_backup_count() {
    within_an_hour(async || {
        for folder in ["data", "index"] {
            let (it, last) = Served::with_pages().await;
            let mut lost = it.names(folder);
            // The index that remains ends the list.
            lost.truncate(lost.len() - usize::from(folder == "index"));
            (it.bucket.state().files).retain(|name, _| !lost.contains(name));
            it.confirm(Due::Nothing, &last).await.expect_err(folder);
            let refreshed = it.refresh(Due::Nothing).await;
            assert_eq!(refreshed.shortcut.is_some(), folder == "index");
            match refreshed.shortcut {
                Some(_) => it.assert_outdated(&refreshed, folder).await,
                None => _ = it.save_whole(&refreshed, folder).await,
            }
        }
    })
    .await;
}

#[tokio::test]
async fn snapshot_files_are_listed_if_the_newest_is_gone_or_another_has_stored_data() {
    within_an_hour(async || {
        let (it, last) = Served::with_pages().await;
        (it.bucket.state().files).remove(&format!("data/snapshots/{}", last.id));
        assert!(it.lists_snapshots().await);
        assert!(!it.lists_snapshots().await);
        it.volume().create("new", 9);
        it.fixture.back_up().await.unwrap();
        assert!(it.lists_snapshots().await);
    })
    .await;
}
