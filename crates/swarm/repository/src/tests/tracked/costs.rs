//! The work that a backup saves, and the limits on what it does.

use super::server::Change;
use super::*;

/// The requests that begin with one of these texts.
fn among(requests: &[String], starts: &[&str]) -> Vec<String> {
    let is_among = |it: &&String| starts.iter().any(|start| it.starts_with(start));
    requests.iter().filter(is_among).cloned().collect()
}

#[tokio::test]
async fn a_small_write_costs_one_block_and_one_list_of_the_repository() {
    within_an_hour(async || {
        let (it, first) = Served::with_backup().await;
        it.requests();
        it.confirm(Due::Nothing, &first).await.unwrap();
        assert_eq!(it.requests(), ["LIST data"]);
        it.volume().create("dir/new", 9);
        it.volume().write("dir/file", 5 * BLOCK / 2, 9);
        it.work();
        let refreshed = it.refresh(Due::Nothing).await;
        assert_eq!(it.requests(), ["LIST data"]);
        let made = it.save(&refreshed).await.unwrap();
        let requests = it.requests();
        let reads = ["GET data/index", "GET data/snapshots", "GET data/data"];
        let lists = ["LIST data/data", "LIST data/snapshots", "LIST data/held"];
        assert_eq!(among(&requests, &[reads, lists].concat()), [""; 0]);
        assert!(requests.len() < 16, "{requests:?}");
        assert_eq!((it.work().0, made.others), (BLOCK / 2 + 18, vec![first]));
        let members = it.fixture.members(&made.backup).await;
        copy::assert_same(&it.fixture.volume, members, "");
    })
    .await;
}

#[tokio::test]
async fn only_the_first_backup_of_an_hour_visits_each_file() {
    within_an_hour(async || {
        let it = Served::new();
        for number in 0..90 {
            it.volume().create(&format!("other/{number}"), 0);
        }
        for due in [Due::Refresh, Due::Nothing] {
            it.volume().write("dir/file", 0, 9);
            let refreshed = it.refresh(due).await;
            it.save(&refreshed).await.unwrap();
            let (_, steps) = it.work();
            assert_eq!(steps > 90, due == Due::Refresh, "{steps} steps");
        }
    })
    .await;
}

#[tokio::test]
async fn equal_blocks_are_stored_once_and_a_file_with_two_names_is_read_once() {
    let it = Served::new();
    let twice = noise(0, BLOCK as usize).repeat(2);
    it.volume().resize("dir/file", 0).put("dir/file", 0, &twice);
    it.volume().link("dir/file", "link");
    let refreshed = it.refresh(Due::Nothing).await;
    let made = it.save_whole(&refreshed, "").await;
    assert_eq!(it.work().0, 2 * BLOCK + 10);
    assert!((BLOCK..BLOCK + 4000).contains(&made.added), "{made:?}");
}

#[tokio::test]
async fn an_unchanged_volume_is_neither_read_nor_stored_again() {
    let (it, _) = Served::with_backup().await;
    it.work();
    let refreshed = it.refresh(Due::Refresh).await;
    let made = it.save_whole(&refreshed, "").await;
    assert_eq!((it.work().0, made.added), (0, 0));
}

#[tokio::test]
async fn a_large_change_is_stored_before_the_snapshot() {
    let in_a_known_directory: Change = |it| it.resize("other/file", 9 * BLOCK);
    let by_a_deleted_name: Change = |it| it.resize("link", 9 * BLOCK).remove("link");
    within_an_hour(async || {
        for change in [in_a_known_directory, by_a_deleted_name] {
            let it = Served::new();
            it.volume().link("dir/file", "link");
            let refreshed = it.refresh(Due::Nothing).await;
            it.save(&refreshed).await.unwrap();
            change(it.volume().write("link", 0, 2 * BLOCK));
            let refreshed = it.refresh(Due::Nothing).await;
            assert!(refreshed.shortcut.is_none() && !refreshed.is_periodic);
            it.work();
            it.save_whole(&refreshed, "").await;
            assert_eq!(it.work().0, 0);
        }
    })
    .await;
}

#[tokio::test]
async fn passes_are_repeated_while_they_leave_much_less_to_do() {
    fn written<const BLOCKS: u64>(volume: &mut Volume) -> &mut Volume {
        volume.note("dir/file", 0..BLOCKS)
    }
    let cases: [(&[Change], usize); 5] = [
        (&[written::<7>], 1),
        (&[written::<31>], 1),
        (&[written::<20>, written::<7>], 2),
        (&[written::<20>, written::<16>], 2),
        (
            &[written::<30>, written::<21>, written::<15>, written::<9>],
            4,
        ),
    ];
    let it = Served::new();
    it.volume()
        .put("dir/file", 0, &vec![1; 40 * BLOCK as usize]);
    for (number, (writes, passes)) in cases.into_iter().enumerate() {
        it.volume().restart().meanwhile.extend(writes);
        it.volume().answers = 0;
        it.refresh(Due::Refresh).await;
        assert_eq!(it.volume().answers - 1, passes, "case {number}");
    }
}

#[tokio::test]
async fn a_volume_with_too_many_files_gets_no_catalog() {
    let it = Served::new();
    assert!(it.refresh(Due::Refresh).await.baseline.is_some());
    for number in 0..99 {
        it.volume().create(&format!("other/{number}"), 0);
    }
    assert_eq!(it.refresh(Due::Refresh).await.baseline, None);
    assert!(!fs::exists(it.catalog()).unwrap());
    it.requests();
    assert_eq!(it.refresh(Due::Refresh).await.baseline, None);
    assert_eq!(it.requests(), [""; 0]);
}

#[tokio::test]
async fn the_indexes_are_read_only_once_after_a_prune() {
    within_an_hour(async || {
        for is_pruned_first in [true, false] {
            let (it, first) = Served::with_backup().await;
            it.volume().write("dir/file", 0, 5 * BLOCK / 2);
            let refreshed = it.refresh(Due::Nothing).await;
            it.save(&refreshed).await.unwrap();
            if is_pruned_first {
                it.fixture.forget(&[&first]).await.unwrap();
            }
            let refreshed = it.refresh(Due::Refresh).await;
            if !is_pruned_first {
                it.fixture.forget(&[&first]).await.unwrap();
            }
            it.requests();
            it.save(&refreshed).await.unwrap();
            let reads = among(&it.requests(), &["GET data/index"]);
            assert_eq!(reads.is_empty(), is_pruned_first);
            assert!(it.refresh(Due::Nothing).await.shortcut.is_some());
        }
    })
    .await;
}
