//! Backups of a volume whose writes are tracked, in the daemon's steps: a refresh, a partial copy, and its backup.
//!
//! In tests, a shortcut allows 8 changed blocks, and a catalog 100 files.

mod bypassed;
mod changes;
mod copy;
mod costs;
mod losses;
mod pages;
mod server;

use super::bucket::Bucket;
use super::*;
use futures_util::FutureExt;
use server::Volume;
use std::panic::AssertUnwindSafe;
use std::sync::{Mutex, MutexGuard};
use volume_fs::Server;
use volume_fs::changes::BLOCK;

const HOUR: u64 = 3600;

fn this_hour() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs() / HOUR
}

/// The first backup of each hour takes no shortcut, so a test that fails is repeated if an hour has begun meanwhile.
async fn within_an_hour(test: impl AsyncFn()) {
    let began = this_hour();
    if let Err(panic) = AssertUnwindSafe(test()).catch_unwind().await {
        if this_hour() == began {
            std::panic::resume_unwind(panic);
        }
        test().await;
    }
}

/// What is due in the next refresh or confirmation.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Due {
    Nothing,
    /// A refresh, but no comparison of a block that was not written.
    Refresh,
    /// A refresh, and the comparison of all blocks and packs.
    Comparison,
}

/// A volume with its server, and a repository in a bucket.
struct Served {
    fixture: Fixture,
    bucket: Bucket,
    server: Server,
    volume: Arc<Mutex<Volume>>,
    /// The last progress of each call.
    progress: Mutex<Vec<Arc<Mutex<Progress>>>>,
}

impl Served {
    /// The volume has `dir/file` with two and a half blocks, `other/file` with a few bytes, and a symlink.
    fn new() -> Served {
        let bucket = Bucket::start();
        let fixture = Fixture::at(|_| bucket.1.clone());
        let server = Server(fixture.dir.path().to_owned());
        let it = Served {
            volume: Volume::serve(&fixture.volume, &server),
            progress: Mutex::default(),
            fixture,
            bucket,
            server,
        };
        it.volume().make_directory("dir").make_directory("other");
        it.volume().create("dir/file", 5 * BLOCK / 2);
        it.volume().create("other/file", 10);
        let point = |path: &Path| std::os::unix::fs::symlink("missing", path).unwrap();
        it.volume().alter("other/symlink", point);
        it
    }

    async fn with_backup() -> (Served, Backup) {
        let it = Served::new();
        let refreshed = it.refresh(Due::Nothing).await;
        let made = it.save(&refreshed).await.unwrap();
        (it, made.backup)
    }

    fn volume(&self) -> MutexGuard<'_, Volume> {
        self.volume.lock().unwrap()
    }

    fn catalog(&self) -> PathBuf {
        catalog_of(&self.fixture.volume)
    }

    /// Sets the time of the last comparison. A time in the future keeps the turn of a block from coming by chance.
    fn make_due(&self, due: Due) {
        let seconds = match due {
            Due::Nothing => (this_hour() + 1) * HOUR - 1,
            Due::Refresh => (this_hour() + 2) * HOUR,
            Due::Comparison => (this_hour() - 31 * 24) * HOUR,
        };
        if let Ok(catalog) = File::open(self.catalog()) {
            let time = UNIX_EPOCH + Duration::from_secs(seconds);
            catalog.set_modified(time).unwrap();
        }
    }

    fn on_progress(&self) -> OnProgress {
        let last = Arc::<Mutex<Progress>>::default();
        self.progress.lock().unwrap().push(last.clone());
        Arc::new(move |it| *last.lock().unwrap() = it)
    }

    /// The bytes of files that were read, and the steps that were made, since this was last asked.
    fn work(&self) -> (u64, u64) {
        let calls = std::mem::take(&mut *self.progress.lock().unwrap());
        let calls = calls.iter().map(|it| *it.lock().unwrap());
        calls.fold((0, 0), |sum, it| (sum.0 + it.bytes, sum.1 + it.steps))
    }

    /// The requests since this was last asked.
    fn requests(&self) -> Vec<String> {
        std::mem::take(&mut self.bucket.state().requests)
    }

    async fn refresh(&self, due: Due) -> Refreshed {
        self.make_due(due);
        let (access, live) = (self.fixture.access.clone(), self.fixture.volume.clone());
        let refreshed = refresh(access, self.server.clone(), live, self.on_progress());
        refreshed.await.unwrap()
    }

    async fn confirm(&self, due: Due, backup: &Backup) -> Result<()> {
        self.make_due(due);
        let (access, live) = (self.fixture.access.clone(), self.fixture.volume.clone());
        confirm(access, live, backup.id.clone()).await
    }

    /// Backs up a partial copy of the volume as it is now.
    async fn save(&self, refreshed: &Refreshed) -> Result<Made> {
        let (live, baseline) = (&self.fixture.volume, refreshed.baseline.as_ref().unwrap());
        let changes = self.volume().changes(Some(baseline.mark));
        let snapshot = tempfile::tempdir().unwrap();
        let source = Source::Directory {
            cold: None,
            partial: Some(copy::make(live, snapshot.path(), baseline, changes)),
            shortcut: refreshed.shortcut.clone(),
            max_shrink: 50,
            snapshot: snapshot.path().to_owned(),
            live: Some(live.clone()),
            verify: Box::pin(async { Ok(()) }),
        };
        let (access, described) = (self.fixture.access.clone(), description(Duration::ZERO));
        make_backup(access, source, described, self.on_progress()).await
    }

    /// As [`Served::save`], and asserts that a restore gives the volume.
    async fn save_whole(&self, refreshed: &Refreshed, case: &str) -> Backup {
        let made = self.save(refreshed).await.expect(case).backup;
        let members = self.fixture.members(&made).await;
        let bytes = copy::assert_same(&self.fixture.volume, members, case);
        assert_eq!(made.bytes, bytes, "{case}");
        made
    }

    /// Asserts that no backup is made from this refresh, and that the next attempt makes a whole one.
    async fn assert_outdated(&self, refreshed: &Refreshed, case: &str) {
        let error = self.save(refreshed).await.err().expect(case);
        assert!(
            error.text.contains("outdated: try again"),
            "{case}: {error}"
        );
        let again = self.refresh(Due::Nothing).await;
        self.save_whole(&again, case).await;
    }
}
