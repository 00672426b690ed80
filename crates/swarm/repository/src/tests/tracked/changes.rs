//! Each kind of change is in the next backup, which reads only the blocks that were written.

use super::server::Change;
use super::*;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use volume_fs::changes::WHOLE;

fn change_attributes(path: &Path) {
    // Only root may give a file away, and not every file system has extended attributes.
    let _ = chown(path, Some(12), Some(34));
    let _ = rustix::fs::setxattr(
        path,
        copy::ATTRIBUTE,
        b"value",
        rustix::fs::XattrFlags::empty(),
    );
    fs::set_permissions(path, fs::Permissions::from_mode(0o2751)).unwrap();
    let time = UNIX_EPOCH + Duration::new(5, 6);
    File::open(path).unwrap().set_modified(time).unwrap();
}

/// Changes that follow each other, with the most blocks that a backup may read for each.
const OF_CONTENT: &[(&str, u64, Change)] = &[
    ("nothing", 0, |it| it),
    ("within a block", 1, |it| it.write("dir/file", BLOCK + 5, 9)),
    ("across blocks", 2, |it| it.write("dir/file", BLOCK - 1, 2)),
    ("appended", 2, |it| {
        it.write("dir/file", 5 * BLOCK / 2, BLOCK)
    }),
    ("beyond the end", 2, |it| it.write("dir/file", 6 * BLOCK, 9)),
    ("into a hole", 1, |it| {
        it.write("dir/file", 5 * BLOCK + 7, 9)
    }),
    ("punched", 0, |it| it.punch("dir/file", 1)),
    ("cut within a block", 1, |it| {
        it.resize("dir/file", 3 * BLOCK + 1)
    }),
    ("cut between blocks", 0, |it| {
        it.resize("dir/file", 3 * BLOCK)
    }),
    ("cut and extended", 1, |it| {
        it.resize("dir/file", 9).resize("dir/file", 3 * BLOCK)
    }),
    ("extended by a hole", 0, |it| {
        it.resize("dir/file", 4 * BLOCK + 1)
    }),
    (
        "a new file with the inode and the size of a deleted one",
        1,
        |it| {
            it.resize("dir/file", 0).rename("dir/file", "other/new");
            it.note("other/new", WHOLE).write("other/new", 4 * BLOCK, 1)
        },
    ),
    ("emptied", 0, |it| it.resize("other/new", 0)),
];

/// As [`OF_CONTENT`].
const OF_NAMES: &[(&str, u64, Change)] = &[
    ("new entries", 1, |it| {
        it.make_directory("dir/sub")
            .create("dir/sub/new", 9)
            .create("empty", 0);
        it.alter("dir/symlink", |path| symlink("file", path).unwrap())
    }),
    ("attributes", 0, |it| {
        it.alter("dir/file", change_attributes)
            .alter("other", change_attributes)
    }),
    ("a moved directory", 0, |it| {
        it.rename("dir/sub", "other/sub")
    }),
    ("a write below it", 1, |it| it.write("other/sub/new", 0, 1)),
    ("exchanged files", 0, |it| {
        it.rename("dir/file", "aside")
            .rename("other/file", "dir/file");
        it.rename("aside", "other/file")
    }),
    ("a link", 0, |it| it.link("other/file", "dir/link")),
    ("nothing after a link", 0, |it| it),
    ("a write to both names", 2, |it| {
        it.write("dir/link", BLOCK, 9)
    }),
    ("a deleted link", 0, |it| {
        it.remove("other/file").note("dir/link", 0..0)
    }),
    ("a replaced file", 1, |it| {
        it.create("next", 10).rename("next", "dir/file")
    }),
    ("a file for a directory", 1, |it| {
        it.remove("other").create("other", 9)
    }),
];

async fn back_up_each(changes: &[(&str, u64, Change)], due: Due, follows_refresh: bool) {
    within_an_hour(async || {
        let (it, _) = Served::with_backup().await;
        let mut previous = 0;
        for (case, blocks, change) in changes {
            it.work();
            if !follows_refresh {
                change(&mut it.volume());
            }
            let refreshed = it.refresh(due).await;
            assert_eq!(refreshed.shortcut.is_some(), due == Due::Nothing, "{case}");
            assert_eq!(refreshed.is_periodic, due != Due::Nothing, "{case}");
            assert!(!refreshed.has_untracked_write, "{case}");
            if follows_refresh {
                change(&mut it.volume());
            }
            let made = it.save_whole(&refreshed, case).await;
            let (read, _) = it.work();
            assert!(read <= (previous + blocks) * BLOCK, "{case}: {read} bytes");
            // A change that has come after the catalog's mark is read again.
            previous = if follows_refresh { *blocks } else { 0 };
            assert!(made.added <= read + 4000, "{case}: {} bytes", made.added);
            assert!(made.added == 0 || !case.starts_with("nothing"), "{case}");
        }
        it.fixture.check().await.unwrap();
    })
    .await;
}

#[tokio::test]
async fn content_that_changes_before_a_shortcut_is_restored() {
    back_up_each(OF_CONTENT, Due::Nothing, false).await;
}

#[tokio::test]
async fn content_that_changes_before_a_refresh_is_restored() {
    back_up_each(OF_CONTENT, Due::Refresh, false).await;
}

#[tokio::test]
async fn content_that_changes_after_a_refresh_is_restored() {
    back_up_each(OF_CONTENT, Due::Refresh, true).await;
}

#[tokio::test]
async fn names_that_change_before_a_shortcut_are_restored() {
    back_up_each(OF_NAMES, Due::Nothing, false).await;
}

#[tokio::test]
async fn names_that_change_after_a_shortcut_are_restored() {
    back_up_each(OF_NAMES, Due::Nothing, true).await;
}

#[tokio::test]
async fn names_that_change_before_a_refresh_are_restored() {
    back_up_each(OF_NAMES, Due::Refresh, false).await;
}

#[tokio::test]
async fn long_holes_are_neither_read_nor_restored() {
    let it = Served::new();
    it.volume().write("other/file", 70 * BLOCK, 9);
    let refreshed = it.refresh(Due::Nothing).await;
    let made = it.save_whole(&refreshed, "").await;
    assert_eq!(it.work().0, 5 * BLOCK / 2 + BLOCK + 9);
    let stored = it.fixture.content(&made, "other/file").await;
    assert_eq!(stored.len() as u64, BLOCK + 9);
}

#[tokio::test]
async fn a_write_that_the_server_notes_in_another_directory_is_not_skipped() {
    within_an_hour(async || {
        let (it, _) = Served::with_backup().await;
        it.volume().write_by_another_name();
        let refreshed = it.refresh(Due::Nothing).await;
        it.save_whole(&refreshed, "before a shortcut").await;
        let refreshed = it.refresh(Due::Nothing).await;
        it.volume().write_by_another_name();
        it.assert_outdated(&refreshed, "after a shortcut").await;
    })
    .await;
}

#[tokio::test]
async fn a_directory_is_no_longer_left_out_once_its_file_has_a_second_name() {
    let changes: [(&str, u64, Change); 2] = [
        ("linked", 0, |it| it.link("dir/file", "link")),
        ("written", 2, |it| it.write("link", 0, 9)),
    ];
    back_up_each(&changes, Due::Nothing, false).await;
}

#[tokio::test]
async fn a_copy_is_refused_if_the_catalog_is_not_the_one_of_its_baseline() {
    let it = Served::new();
    let first = it.refresh(Due::Nothing).await;
    let older = fs::read(it.catalog()).unwrap();
    it.save(&first).await.unwrap();
    it.volume().write("dir/file", 0, 9);
    let second = it.refresh(Due::Refresh).await;
    fs::write(it.catalog(), older).unwrap();
    it.assert_outdated(&second, "").await;
}

#[tokio::test]
async fn a_hold_that_is_lifted_after_a_shortcut_is_not_reported_again() {
    within_an_hour(async || {
        let (it, full) = Served::with_backup().await;
        it.volume().remove("dir").remove("other");
        let refreshed = it.refresh(Due::Nothing).await;
        let empty = it.save_whole(&refreshed, "").await;
        assert_eq!(empty.shrunk_from.as_ref(), Some(&full.id));
        let refreshed = it.refresh(Due::Nothing).await;
        assert!(refreshed.shortcut.is_some());
        let lifted = hold(it.fixture.access.clone(), vec![full.id], false);
        lifted.await.unwrap();
        assert_eq!(it.save(&refreshed).await.unwrap().backup.shrunk_from, None);
    })
    .await;
}

#[tokio::test]
async fn a_refresh_takes_no_file_from_another_file_system() {
    use std::io::{BufRead, BufReader};
    use std::process::{Command, Stdio};
    let mut it = Served::new();
    // The mounts end with this process, which ends with its input.
    let script = "cd $0 && touch outside && cd volume && mount -t tmpfs none dir && touch dir/new dir/back \
        && mount --bind dir/new other/file && mount --bind ../outside dir/back && echo && cat";
    let mut holder = Command::new("unshare");
    (holder.args(["--mount", "sh", "-c", script])).arg(it.fixture.dir.path());
    let holder = holder.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut holder = holder.spawn().unwrap();
    let mut lines = BufReader::new(holder.stdout.take().unwrap()).lines();
    if lines.next().is_some() {
        let inside = format!("/proc/{}/root{}", holder.id(), it.fixture.volume.display());
        it.fixture.volume = inside.into();
        let baseline = it.refresh(Due::Nothing).await.baseline.unwrap();
        assert_eq!(baseline.files.len(), 0);
    } else {
        test_support::not_checked("root", "needs root to mount a tmpfs");
    }
    holder.wait().unwrap();
}
