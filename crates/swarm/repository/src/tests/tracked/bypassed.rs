//! Writes of which the server knows nothing are found, and no other write is taken for one.

use super::server::Change;
use super::*;

const OVERWRITE: Change = |it| it.write("dir/file", BLOCK, 9);
const APPEND: Change = |it| it.write("dir/file", 4 * BLOCK, 9);

/// A volume whose `dir/file` has a hole as its first block.
async fn with_hole() -> (Served, Backup) {
    let it = Served::new();
    it.volume().punch("dir/file", 0);
    let refreshed = it.refresh(Due::Nothing).await;
    let made = it.save(&refreshed).await.unwrap();
    (it, made.backup)
}

/// Changes, and whether they change the content.
const CHANGES: [(&str, bool, Change); 7] = [
    ("nothing", false, |it| it),
    ("zeros for a hole", false, |it| {
        it.put("dir/file", 0, &[0; 9])
    }),
    ("data for a hole", true, |it| it.write("dir/file", 0, 9)),
    ("a hole for data", true, |it| it.punch("dir/file", 1)),
    ("other data", true, |it| it.write("dir/file", 2 * BLOCK, 9)),
    ("longer", true, APPEND),
    ("shorter", true, |it| it.resize("dir/file", BLOCK)),
];

#[tokio::test]
async fn the_daily_comparison_finds_a_write_that_has_bypassed_the_server() {
    let (it, _) = with_hole().await;
    for (case, differs, change) in CHANGES {
        it.volume().bypass(change);
        let refreshed = it.refresh(Due::Comparison).await;
        assert_eq!(refreshed.has_untracked_write, differs, "{case}");
        it.save_whole(&refreshed, case).await;
    }
}

#[tokio::test]
async fn an_idle_volume_is_confirmed_only_if_it_has_the_content_of_its_backup() {
    for (case, differs, change) in CHANGES {
        let (it, made) = with_hole().await;
        it.volume().bypass(change);
        let confirmed = it.confirm(Due::Comparison, &made).await;
        assert_eq!(confirmed.is_err(), differs, "{case}");
        // After a difference, the refresh must compare the same blocks.
        let compared_at = it.catalog().metadata().unwrap().modified().unwrap();
        let is_old = compared_at + Duration::from_secs(HOUR) < SystemTime::now();
        assert_eq!(is_old, differs, "{case}");
    }
}

#[tokio::test]
async fn after_one_untracked_write_the_whole_volume_is_read() {
    within_an_hour(async || {
        let (it, _) = Served::with_backup().await;
        it.volume()
            .bypass(APPEND)
            .bypass(|it| it.write("other/file", 0, 9));
        it.volume().create("dir/new", 9);
        let refreshed = it.refresh(Due::Nothing).await;
        assert!(refreshed.has_untracked_write && !refreshed.is_periodic);
        it.save_whole(&refreshed, "").await;
    })
    .await;
}

#[tokio::test]
async fn a_write_during_a_comparison_excuses_only_its_own_blocks() {
    let (it, _) = Served::with_backup().await;
    it.volume().meanwhile.push_back(OVERWRITE);
    let refreshed = it.refresh(Due::Comparison).await;
    assert!(!refreshed.has_untracked_write);
    it.save_whole(&refreshed, "tracked").await;
    it.volume().bypass(|it| it.write("dir/file", 0, 9));
    it.volume().meanwhile.push_back(OVERWRITE);
    assert!(it.refresh(Due::Comparison).await.has_untracked_write);
}

#[tokio::test]
async fn a_file_that_is_deleted_while_it_is_read_raises_no_alarm() {
    let (it, _) = Served::with_backup().await;
    // This fills a pack, which is written before the file's end is reached.
    it.volume().bypass(|it| it.write("dir/file", 0, 17 << 20));
    let mut path = Some(it.volume().path("dir/file"));
    it.bucket.state().before_request = Some(Box::new(move |request, _| {
        if let Some(path) = path.take_if(|_| request.starts_with("PUT data/data/")) {
            fs::remove_file(path).unwrap();
        }
    }));
    assert!(!it.refresh(Due::Refresh).await.has_untracked_write);
}

#[tokio::test]
async fn a_size_that_has_changed_without_the_server_fails_only_one_backup() {
    let cut: Change = |it| {
        it.write("dir/file", 0, 9)
            .bypass(|it| it.resize("dir/file", 9))
    };
    let extended: Change = |it| it.bypass(APPEND);
    let twice: Change = |it| it.bypass(APPEND).write("dir/file", 5 * BLOCK, 9);
    for (case, change) in [("cut", cut), ("extended", extended), ("twice", twice)] {
        let it = Served::new();
        let refreshed = it.refresh(Due::Nothing).await;
        change(&mut it.volume());
        it.assert_outdated(&refreshed, case).await;
    }
}
