//! The logs of removed tasks. Each is one file, `kept-logs/TIME.SERVICE.SLOT.TASK`, which is complete once it has that
//! name. The copy of another node's log has `.NODE` after that, and grows. There is no other record of them.

mod limits;

pub use limits::KeptLogLimits;

use crate::{SERVICE_ID_LABEL, TASK_NAME_LABEL};
use engine::Engine;
use engine::logs::LogLine;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use model::logs::{KeptLog, LogOptions};
use model::{ServiceId, TaskId, Timestamp};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};
use tokio::sync::watch;

/// The interval at which ages are checked, and the leader is asked which services still exist. It is short beside an
/// age of days.
const PERIOD: Duration = Duration::from_secs(600);

/// How far the time in the name of a copy may lag behind its last lines. Each new name sends the list to the leader.
const RENAME_AFTER: Duration = Duration::from_secs(3600);

/// The kept logs of this host. Cheap to clone.
#[derive(Clone, Debug)]
pub struct KeptLogs {
    engine: Engine,
    directory: PathBuf,
    /// Held while files change, so only blocking threads take it.
    state: Arc<Mutex<State>>,
    list: watch::Sender<Vec<KeptLog>>,
}

#[derive(Debug, Default)]
struct State {
    /// Each log with its size in bytes.
    files: Vec<(KeptLog, u64)>,
    /// `None` until they are set. Nothing is deleted by limits that the operator may have raised.
    limits: Option<KeptLogLimits>,
}

fn now() -> Timestamp {
    Timestamp(0) + SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

fn file_name(log: &KeptLog) -> String {
    let (time, slot) = (log.removed_at.0, log.slot);
    let origin = String::from_iter(log.origin.iter().map(|it| format!(".{it}")));
    format!("{time}.{}.{slot}.{}{origin}", log.service, log.task)
}

fn parse(name: &str) -> Option<KeptLog> {
    let (time, service, slot, task, origin) = match name.split('.').collect::<Vec<_>>()[..] {
        [time, service, slot, task] => (time, service, slot, task, None),
        [time, service, slot, task, node] => (time, service, slot, task, Some(node.into())),
        _ => return None,
    };
    let log = KeptLog {
        task: task.into(),
        service: service.into(),
        slot: slot.parse().ok()?,
        removed_at: Timestamp(time.parse().ok()?),
        origin,
    };
    log.is_valid().then_some(log)
}

/// Lists the directory, and deletes the copy that a crash has interrupted.
fn load(directory: &Path) -> io::Result<Vec<(KeptLog, u64)>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.strip_suffix(".new").and_then(parse).is_some() {
            delete(&entry.path());
        } else if let Some(log) = parse(&name) {
            files.push((log, entry.metadata()?.len()));
        }
    }
    Ok(files)
}

/// Returns whether the file is gone.
fn delete(path: &Path) -> bool {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(path = %path.display(), %error, "cannot delete the log of a removed task");
            false
        }
        _ => true,
    }
}

impl KeptLogs {
    pub(crate) fn open(engine: Engine) -> KeptLogs {
        let directory = engine.config().data_root.join("kept-logs");
        let files = load(&directory).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, "cannot list the logs of removed tasks");
            }
            Vec::new()
        });
        let list = files.iter().map(|(log, _)| log.clone()).collect();
        let limits = None;
        KeptLogs {
            engine,
            directory,
            state: Arc::new(Mutex::new(State { files, limits })),
            list: watch::Sender::new(list),
        }
    }

    /// Follows the list, which has the newest log of each service first, then the second newest, and so on.
    pub fn subscribe(&self) -> watch::Receiver<Vec<KeptLog>> {
        self.list.subscribe()
    }

    /// Keeps the logs within `limits`, and keeps none while the disk is nearly full. Returns when that sender is dropped.
    pub fn maintain(
        self,
        limits: KeptLogLimits,
        mut is_disk_full: watch::Receiver<bool>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                let is_full = *is_disk_full.borrow_and_update();
                let bytes = if is_full { 0 } else { limits.bytes };
                let limits = Some(KeptLogLimits { bytes, ..limits });
                self.change(move |_, state| state.limits = limits).await;
                if !self.list.borrow().is_empty() {
                    // The leader answers the list with the services that were removed.
                    self.list.send_modify(|_| {});
                }
                if let Ok(Err(_)) = tokio::time::timeout(PERIOD, is_disk_full.changed()).await {
                    return;
                }
            }
        })
    }

    /// Deletes the listed logs of these services. One that is being saved stays until the leader has seen it.
    pub async fn forget(&self, services: Vec<ServiceId>) {
        let listed = self.list.borrow().clone();
        let listed = listed
            .into_iter()
            .filter(|it| services.contains(&it.service));
        let tasks = std::collections::BTreeSet::from_iter(listed.map(|it| it.task));
        self.change(move |this, state| this.delete(state, &|it| tasks.contains(&it.task)))
            .await;
    }

    pub(crate) async fn clear(&self) {
        self.change(|this, state| this.delete(state, &|_| true))
            .await;
    }

    /// Keeps the log of a task whose container is about to be removed. A failure must not prevent that removal.
    pub(crate) async fn keep(&self, task: &TaskId, container: &str) {
        let Ok(view) = self.engine.inspect(container) else {
            return;
        };
        let labels = &view.record.config.labels;
        let label = |name: &str| labels.get(name).map_or("", String::as_str);
        // In a global service, the name has the node's ID in place of a number.
        let slot = label(TASK_NAME_LABEL).rsplit('.').nth(1);
        let log = KeptLog {
            task: task.clone(),
            service: label(SERVICE_ID_LABEL).into(),
            slot: slot.and_then(|it| it.parse().ok()).unwrap_or(0),
            removed_at: now(),
            origin: None,
        };
        if !log.is_valid() {
            return;
        }
        let work = move |this: &KeptLogs, state: &mut State| {
            // A removal that failed or was interrupted is repeated.
            this.delete(state, &|it| it.task == log.task);
            let limit = state.limits.unwrap_or_default().task_bytes();
            match this
                .engine
                .save_log(&view.record.id, &this.path(&log), limit)
            {
                Ok(0) => {}
                Ok(size) => state.files.push((log, size)),
                Err(error) => {
                    tracing::warn!(task = %log.task, %error, "cannot keep the task's log")
                }
            }
        };
        self.change(work).await;
    }

    /// Adds lines to the copy of another node's log.
    pub async fn extend_copy(&self, log: KeptLog, lines: Vec<LogLine>) {
        if !log.is_valid() || log.origin.is_none() {
            return;
        }
        let work = move |this: &KeptLogs, state: &mut State| {
            let limit = state.limits.unwrap_or_default().task_bytes();
            if limit == 0 {
                return;
            }
            let (files, removed_at) = (&mut state.files, now());
            let new = KeptLog { removed_at, ..log };
            let at = files.iter().position(|it| it.0.task == new.task);
            let at = at.unwrap_or_else(|| {
                files.push((new.clone(), 0));
                files.len() - 1
            });
            let (log, size) = &mut files[at];
            if log.origin.is_none() {
                return;
            }
            if removed_at.since(log.removed_at) > RENAME_AFTER
                && std::fs::hard_link(this.path(log), this.path(&new)).is_ok()
            {
                // Readers take the name from the list.
                this.list.send_modify(|list| list.insert(0, new.clone()));
                delete(&this.path(&std::mem::replace(log, new)));
            }
            match Engine::extend_saved_log(&this.path(log), &lines, limit) {
                Ok(written) => *size = written,
                Err(error) => {
                    tracing::warn!(task = %log.task, %error, "cannot copy the task's log")
                }
            }
        };
        self.change(work).await;
    }

    /// The lines of a task, if its log is kept and readable. The logs of other tasks must not fail because of it.
    pub(crate) fn read(
        &self,
        task: &TaskId,
        options: &LogOptions,
    ) -> Option<BoxStream<'static, LogLine>> {
        let path = self.path(self.list.borrow().iter().find(|it| it.task == *task)?);
        let lines = self.engine.saved_log(&path, options);
        lines
            .inspect_err(|error| tracing::warn!(%task, %error, "cannot read the task's kept log"))
            .ok()
    }

    fn path(&self, log: &KeptLog) -> PathBuf {
        self.directory.join(file_name(log))
    }

    /// A file that cannot be deleted stays listed, so that it is tried again.
    fn delete(&self, state: &mut State, goes: &dyn Fn(&KeptLog) -> bool) {
        let files = &mut state.files;
        files.retain(|(log, _)| !(goes(log) && delete(&self.path(log))));
    }

    /// Runs `work`, applies the limits and publishes the list.
    async fn change(&self, work: impl FnOnce(&KeptLogs, &mut State) + Send + 'static) {
        let this = self.clone();
        let done = isolation::plain::spawn_blocking(move || {
            let state = &mut *isolation::lock(&this.state);
            work(&this, state);
            if let Some(limits) = state.limits {
                let surplus = limits.surplus(&mut state.files, now());
                this.delete(state, &|log| surplus.contains(&log.task));
            }
            let new = Vec::from_iter(state.files.iter().map(|(log, _)| log.clone()));
            this.list.send_if_modified(|list| {
                let differs = *list != new;
                *list = new;
                differs
            });
        });
        // It fails only when the daemon is exiting.
        drop(done.await);
    }
}
