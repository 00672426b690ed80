//! Lets a scheduled backup upload nothing if its volumes have not changed. This needs tracked writes, because only the
//! server that tracks a volume's writes can tell that it is idle.

use engine::Engine;
use isolation::lock;
use model::volume::backup::{Access, Saved};
use repository::Mark;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The longest wait for the kernel to write back pages that were changed through memory mappings. Pages that take longer
/// reach a later backup.
const WRITE_BACK_LIMIT: Duration = Duration::from_secs(2);
/// The longest time between two looks at the destination for an idle volume. Each is a request that a bucket charges for.
const MAX_CONFIRMATION_PAUSE: Duration = Duration::from_secs(3600);

/// A backup that has all of its volume's writes up to `mark`.
#[derive(Clone)]
pub(super) struct LastBackup {
    pub(super) saved: Saved,
    pub(super) mark: Mark,
    pub(super) swarm: String,
    pub(super) lineage: Vec<String>,
    /// The nanoseconds at which the volume was last found unchanged since.
    pub(super) idle_until: Option<i64>,
    pub(super) made_at: Instant,
    /// When the destination was last seen to have all of it.
    pub(super) confirmed_at: Instant,
}

/// The last backup that this daemon has made of each volume with tracked writes.
#[derive(Clone, Default)]
pub(super) struct LastBackups(Arc<Mutex<BTreeMap<String, LastBackup>>>);

/// The volume's directory, if nothing in it has changed since the mark. Blocks.
fn if_idle(engine: &Engine, name: &str, mark: Mark) -> Option<PathBuf> {
    let server = engine.tracking_server(name)?;
    server.write_back(Instant::now() + WRITE_BACK_LIMIT).ok()?;
    server.changes(Some(mark)).ok().filter(|it| it.is_idle())?;
    // A round deletes the catalog when it finds a write that has bypassed the server.
    let live = engine.volume(name).ok()?.volume.mountpoint;
    disk::is_file(&repository::catalog_of(&live))
        .ok()?
        .then_some(live)
}

impl LastBackups {
    /// Replaces the volume's last backup.
    pub(super) fn note(&self, engine: &Engine, name: &str, backup: Option<LastBackup>) {
        let mut all = lock(&self.0);
        all.retain(|other, _| other != name && engine.volume(other).is_ok());
        // A backup that has found the volume shrunk is not reused. A user may lift the hold meanwhile, which only a new
        // backup finds out.
        let backup = backup.filter(|it| it.saved.shrunk_from.is_none());
        all.extend(backup.map(|it| (name.to_owned(), it)));
    }

    /// What the volume's next backup records as [`repository::Description::idle`].
    pub(super) fn idle(&self, name: &str) -> Option<(String, i64)> {
        let all = lock(&self.0);
        all.get(name)
            .and_then(|it| Some((it.saved.id.clone(), it.idle_until?)))
    }

    /// The volume's last backup, if it is the same as a new one would be, and the destination still has all of it. The
    /// longer a volume is idle, the less often that is checked.
    pub(super) async fn if_current(
        &self,
        engine: &Engine,
        access: &Access,
        swarm: &str,
        lineage: &[String],
    ) -> Option<Saved> {
        let last = lock(&self.0).get(&access.name).cloned();
        let last = last.filter(|it| it.swarm == swarm && it.lineage == lineage)?;
        let (engine, name) = (engine.clone(), access.name.clone());
        let now = super::now().0;
        let idle = isolation::plain::spawn_blocking(move || if_idle(&engine, &name, last.mark));
        let live = idle.await.ok()??;
        let pause = MAX_CONFIRMATION_PAUSE.min((last.confirmed_at - last.made_at) / 2);
        if last.confirmed_at.elapsed() >= pause {
            repository::confirm(access.clone(), live, last.saved.id.clone())
                .await
                .ok()?;
            lock(&self.0).get_mut(&access.name)?.confirmed_at = Instant::now();
        }
        lock(&self.0).get_mut(&access.name)?.idle_until = Some(now);
        Some(last.saved)
    }
}
