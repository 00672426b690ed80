//! Backups without a swarm: this host's own destination, and the schedule that its standalone containers' labels ask for.
//!
//! A host that joins a swarm keeps its destination and its schedule, for the volumes that the swarm has not claimed. Only
//! one run is in progress at a time.

mod file;
mod plan;
mod state;
#[cfg(test)]
mod tests;

use super::Backups;
use super::check::Check;
use super::job::{Answer, Job, Owner};
use super::now;
use super::run::{Identity, Run, Terms};
use async_impl::async_impl;
use backend::Error;
use engine::{ContainerAction, ContainerEvent, VolumeMark};
use futures_util::future::BoxFuture;
use http::StatusCode;
use isolation::lock;
use model::doctor::Problem;
use model::volume::backup::{ClaimBackups, Destination, Report, VolumeBackupChange};
use model::volume::labels::is_volume_label;
use model::{BackupRunId, Timestamp};
use plan::BackupPlan;
use state::State;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// The longest wait for a time of the schedule, since a timer notices neither a step of the clock nor a suspension.
const LONGEST_SLEEP: Duration = Duration::from_secs(60);

/// The destination and the results of this host's own backups. Cheap to clone.
#[derive(Clone)]
pub struct LocalBackups(Arc<Shared>);

struct Shared {
    path: PathBuf,
    /// The content that the file is known to have. This lock is held while the file or the plan is replaced, and is taken
    /// before that of `state`.
    written: Mutex<Vec<u8>>,
    state: Mutex<State>,
    /// Wakes the schedule after a client's change and at the end of a run.
    changed: Notify,
}

impl LocalBackups {
    /// Reads the stored state from the data root. A file that cannot be used is reported as a problem of the host, and left
    /// alone.
    pub fn open(data_root: &Path) -> LocalBackups {
        let path = data_root.join(file::NAME);
        let state = file::read(&path).unwrap_or_else(|problem| {
            tracing::error!("{problem}");
            State {
                unreadable: Some(problem),
                ..State::default()
            }
        });
        LocalBackups(Arc::new(Shared {
            path,
            written: Mutex::new(file::encode(&state)),
            state: Mutex::new(state),
            changed: Notify::new(),
        }))
    }

    /// The backups that have failed or are overdue, and the labels that have no effect.
    pub fn problems(&self) -> Vec<Problem> {
        lock(&self.0.state).problems(now())
    }

    pub(super) fn destination(&self) -> Result<Option<Destination>, Error> {
        let state = lock(&self.0.state);
        state.check_readable()?;
        Ok(state.destination.clone())
    }

    pub(super) fn states(&self) -> BTreeMap<String, ClaimBackups> {
        let state = lock(&self.0.state);
        let all = state.volumes.iter();
        (all.map(|(name, it)| (name.clone(), it.backups.clone()))).collect()
    }

    /// Replaces the plan with the one that `make` returns. Blocks.
    fn replan(&self, make: &dyn Fn() -> BackupPlan) {
        let _in_order = lock(&self.0.written);
        let plan = make();
        lock(&self.0.state).follow(plan, now());
    }

    /// Applies a client's change. A change of the destination takes effect only once it is on disk. Other changes are saved
    /// later, so that a full disk does not prevent a cancel. Blocks.
    fn apply(&self, change: VolumeBackupChange) -> Result<(), Error> {
        let (mut written, now) = (lock(&self.0.written), now());
        if let VolumeBackupChange::SetDestination(_) | VolumeBackupChange::RemoveDestination =
            change
        {
            let mut next = lock(&self.0.state).clone();
            next.apply(change.clone(), now)?;
            let saved = file::write(&self.0.path, file::encode(&next), &mut written);
            saved.map_err(|it| Error::Status(StatusCode::INTERNAL_SERVER_ERROR, it.to_string()))?;
        }
        lock(&self.0.state).apply(change, now)?;
        self.0.changed.notify_one();
        Ok(())
    }

    /// Blocks.
    fn save(&self) {
        let mut written = lock(&self.0.written);
        let content = file::encode(&lock(&self.0.state));
        let saved = file::write(&self.0.path, content, &mut written);
        lock(&self.0.state).unsaved = saved.err();
    }
}

#[async_impl]
impl Owner for LocalBackups {
    async fn tell(&self, report: Report) -> Answer {
        let (mut state, volume) = (lock(&self.0.state), report.volume.clone());
        let answer = state.note(report, now());
        if state.run_of(&volume).is_none() {
            self.0.changed.notify_one();
        }
        answer
    }
}

/// Whether the event adds or removes a container that has a part in the plan.
fn changes_plan(event: &ContainerEvent) -> bool {
    use ContainerAction::{Create, Destroy, Rename};
    let config = &event.container.config;
    matches!(event.action, Create | Destroy | Rename { .. })
        && !config.managed
        && config.labels.keys().any(|key| is_volume_label(key))
}

impl Backups {
    /// Blocks.
    fn plan(&self) -> BackupPlan {
        let containers = self.engine.list().into_iter().map(|it| it.record);
        let volumes = self.engine.volumes().into_iter().map(|it| it.volume);
        let in_swarm = (self.is_in_swarm)();
        // A volume whose mark cannot be read stays in the plan, so that its run reports the error.
        let has_mark =
            |name: &str| matches!(self.engine.volume_mark(name), Ok(VolumeMark::Marked(_)));
        let is_claimed = |name: &str| in_swarm && has_mark(name);
        BackupPlan::new(
            containers.collect(),
            volumes.collect(),
            in_swarm,
            &is_claimed,
        )
    }

    /// Applies a client's change. In a swarm, it can only remove the destination that this host had before. Blocks.
    pub(super) fn change(&self, change: VolumeBackupChange) -> Result<(), Error> {
        if (self.is_in_swarm)() && !matches!(change, VolumeBackupChange::RemoveDestination) {
            let text = "this host is in a swarm, whose managers decide on backups of volumes: run the command on a manager";
            return Err(Error::Status(StatusCode::CONFLICT, text.into()));
        }
        self.local.replan(&|| self.plan());
        self.local.apply(change)
    }

    /// Makes this host's own backups when they are due. `membership` changes when it joins or leaves a swarm. Never returns.
    pub fn keep_schedule<M: Send + Sync + 'static>(
        self,
        mut membership: watch::Receiver<M>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (mut containers, mut volumes) = (self.engine.events(), self.engine.volume_events());
            let mut job = None;
            loop {
                // The plan is made again in each pass, and so before each run, because the swarm may have claimed a volume
                // since the last event.
                let this = self.clone();
                let replan = move || this.local.replan(&|| this.plan());
                let _ = isolation::plain::spawn_blocking(replan).await;
                let wake = self.advance(&mut job);
                let local = self.local.clone();
                let _ = isolation::plain::spawn_blocking(move || local.save()).await;
                let pause = wake.map(|at| at.since(now()).min(LONGEST_SLEEP));
                // An error from either stream means that events were missed, so it ends the wait too.
                let labelled =
                    async { while containers.recv().await.is_ok_and(|it| !changes_plan(&it)) {} };
                let removed = async {
                    let is_known =
                        |name: &str| lock(&self.local.0.state).volumes.contains_key(name);
                    let is_other =
                        |it: engine::VolumeEvent| it.action != "destroy" || !is_known(&it.name);
                    while volumes.recv().await.is_ok_and(is_other) {}
                };
                tokio::select! {
                    () = self.local.0.changed.notified() => {}
                    () = labelled => {}
                    () = removed => {}
                    Ok(()) = membership.changed() => {}
                    () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => {}
                }
            }
        })
    }

    /// Drops the job if its run has ended, and begins the next backup or check if one is due. Returns when to call this again.
    fn advance(&self, job: &mut Option<(Job, watch::Sender<Terms>)>) -> Option<Timestamp> {
        let (mut state, now) = (lock(&self.local.0.state), now());
        state.end_stalled(now);
        let terms = |state: &State| Terms {
            may_snapshot: true,
            retention: state.retention_of_run(),
        };
        if let Some((running, known)) = job
            && running.keep_only(&|name| state.run_of(name).is_some())
        {
            known.send_replace(terms(&state));
            return state.next_time(now);
        }
        *job = None;
        let id = BackupRunId::generate(&mut pki::random::OsIds);
        if let Some((volumes, policy)) = state.begin_check(&id, now)
            && let Some(destination) = &state.destination
        {
            let volumes = volumes.into_iter().map(|volume| {
                let access = backup::repository_access(destination, &volume.name);
                (volume, access)
            });
            let check = Check {
                id,
                volumes: volumes.collect(),
                policy,
            };
            *job = Some((
                check.start(self, Arc::new(self.local.clone())),
                watch::Sender::default(),
            ));
        } else if let Some((volumes, snapshot)) = state.begin(&id, now)
            && let Some(destination) = &state.destination
        {
            let volumes = volumes.into_iter().map(|(name, created_at)| {
                let access = backup::repository_access(destination, &name);
                (Identity::Local(created_at), access)
            });
            let (known, terms) = watch::channel(terms(&state));
            let run = Run {
                id,
                swarm: String::new(),
                volumes: volumes.collect(),
                snapshot,
                may_skip: state.volumes.values().any(|it| it.backups.is_routine_run()),
                reads_back: (state.volumes.values())
                    .any(|it| it.backups.run.is_some() && it.backups.last_good.is_none()),
                terms,
            };
            *job = Some((run.start(self, Arc::new(self.local.clone())), known));
        }
        state.next_time(now)
    }
}
