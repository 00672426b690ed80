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

/// A backup that has all of its volume's writes up to `mark`.
#[derive(Clone)]
pub(super) struct LastBackup {
    pub(super) saved: Saved,
    pub(super) mark: Mark,
    pub(super) swarm: String,
    pub(super) lineage: Vec<String>,
}

/// The last backup that this daemon has made of each volume with tracked writes.
#[derive(Clone, Default)]
pub(super) struct LastBackups(Arc<Mutex<BTreeMap<String, LastBackup>>>);

/// The volume's directory, if nothing in it has changed since the mark. Blocks.
fn if_idle(engine: &Engine, name: &str, mark: Mark) -> Option<PathBuf> {
    let server = engine.tracking_server(name)?;
    server.write_back(Instant::now() + WRITE_BACK_LIMIT).ok()?;
    server.changes(Some(mark)).ok().filter(|it| it.is_idle())?;
    Some(engine.volume(name).ok()?.volume.mountpoint)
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

    /// The volume's last backup, if it is the same as a new one would be, and the destination still has all of it.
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
        let idle = isolation::plain::spawn_blocking(move || if_idle(&engine, &name, last.mark));
        let live = idle.await.ok()??;
        let confirmed = repository::confirm(access.clone(), live, last.saved.id.clone());
        confirmed.await.ok().map(|()| last.saved)
    }
}
