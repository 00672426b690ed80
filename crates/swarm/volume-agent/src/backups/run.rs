//! One run: a snapshot of some volumes, a backup of each, and then the pruning of their repositories.

use super::Backups;
use super::job::{Job, Owner, Part};
use super::safeguards;
use super::turns::Turn;
use super::unchanged::{LastBackup, LastBackups};
use engine::{Engine, Snapshot, Stored, VolumeMark};
use model::service::SERVICE_ID_LABEL;
use model::volume::backup::{
    Access, News, Phase, Retention, RunError, Saved, SnapshotOptions, Stretch, Traffic,
    local_lineage,
};
use model::{BackupRunId, Claim, ClaimState, Labels};
use notation::error::with_causes;
use repository::{Backup, ColdFiles, Description, Made, OnProgress, Refreshed, Source};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};
use tokio::sync::watch;

const HOUR_NANOS: i64 = 3600 * 1_000_000_000;

/// Tells a volume from others that have had its name.
#[derive(Clone)]
pub(super) enum Identity {
    /// The copy that this claim is about.
    Claimed(Arc<Claim>),
    /// The volume that was created at this time. An import or a restore into it keeps that time.
    Local(u64),
}

impl Identity {
    /// Returns the lineage of the volume's new backups, followed by the lineages of the earlier copies from which it descends.
    fn lineage(&self) -> Vec<String> {
        match self {
            Identity::Claimed(claim) => claim.lineage(),
            Identity::Local(created_at) => vec![local_lineage(*created_at)],
        }
    }

    /// Checks that the volume called `name` on this host has this identity, and returns its labels. Blocks.
    fn verify(&self, engine: &Engine, name: &str) -> Result<Labels, String> {
        let failed = |error| format!("cannot check the volume {name}: {error}");
        let mark = engine.volume_mark(name).map_err(failed)?;
        if let Identity::Claimed(claim) = self {
            // For a new claim, `check_claim` would create an empty volume, which must not be backed up.
            if claim.state == ClaimState::New && mark != VolumeMark::Marked(claim.mark.to_string())
            {
                return Err(format!(
                    "no task has used the volume {name} yet: let one start first"
                ));
            }
            executor::check_claim(engine, claim).map_err(|error| error.to_string())?;
        }
        if engine.is_leaving(name).map_err(failed)? {
            return Err(format!(
                "the volume {name} may be outdated, because its move has not ended on this host: see 'starling volume ls'"
            ));
        }
        let volume = engine.volume(name).map_err(|it| with_causes(&it))?.volume;
        match self {
            Identity::Local(at) if *at != volume.created_at || mark == VolumeMark::Missing => Err(
                format!("the volume {name} was removed or replaced: try again"),
            ),
            _ => Ok(volume.labels),
        }
    }
}

/// The parts of an order that may change while its run is in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Terms {
    pub(super) may_snapshot: bool,
    /// The retention of each volume. A volume that is absent keeps all its backups.
    pub(super) retention: BTreeMap<String, Retention>,
}

/// What a run is to do.
pub(super) struct Run {
    pub(super) id: BackupRunId,
    /// The ID of the swarm that has ordered it; empty for this host's own schedule.
    pub(super) swarm: String,
    /// The volumes with their repositories. Each repository has the name of its volume.
    pub(super) volumes: Vec<(Identity, Access)>,
    pub(super) snapshot: SnapshotOptions,
    /// Whether the last backups may stand for this one, if no volume has changed since.
    pub(super) may_skip: bool,
    /// Whether a backup counts only once it has been read back.
    pub(super) reads_back: bool,
    pub(super) terms: watch::Receiver<Terms>,
}

/// A volume of a run.
struct Member {
    part: Arc<Part>,
    identity: Identity,
    access: Access,
    turn: Arc<Turn>,
    labels: Labels,
    /// What [`Member::refresh`] has stored before the snapshot.
    refreshed: Refreshed,
    /// The same, for a large volume without tracked writes.
    cold: Option<ColdFiles>,
    /// Whether its writes were tracked when the run began.
    had_server: bool,
    /// See [`Description::idle`].
    idle: Option<(String, i64)>,
}

impl Member {
    fn end(&self, saved: Option<Saved>, error: Option<String>) {
        if let Some(error) = &error {
            let (volume, is_stored) = (&self.part.name, saved.is_some());
            tracing::warn!(volume, is_stored, error, "a volume's backup has failed");
        }
        let error = error.map(RunError::Failed);
        self.part.announce(News::Ended { saved, error });
    }

    fn on_progress(&self) -> OnProgress {
        self.part.on_progress(Arc::clone(&self.turn))
    }

    /// Stores what it can straight from the live volume, before the snapshot is taken: the tracked writes, or the cold files.
    async fn refresh(&mut self, engine: &Engine, swarm: &str) -> Result<(), String> {
        if let Identity::Claimed(claim) = &self.identity {
            safeguards::follow_failover(claim, swarm, &self.access).await?;
        }
        let (host, name) = (engine.clone(), self.part.name.clone());
        let find = move || Some((host.tracking_server(&name)?, host.volume(&name).ok()?));
        let found = isolation::plain::spawn_blocking(find).await;
        let Some((server, view)) = found.map_err(|error| error.to_string())? else {
            return self.store_cold_files(engine).await;
        };
        self.had_server = true;
        let (access, live) = (self.access.clone(), view.volume.mountpoint);
        let refreshed = repository::refresh(access, server, live, self.on_progress());
        self.refreshed = refreshed.await.map_err(|error| error.text)?;
        if self.refreshed.has_untracked_write {
            engine.note_untracked_write(&self.part.name);
        }
        Ok(())
    }

    /// Whether tracking has begun during the run, with a task that the leader takes for older than the backup.
    async fn has_got_server(&self, engine: &Engine) -> bool {
        let (host, name) = (engine.clone(), self.part.name.clone());
        let has_server = move || host.tracking_server(&name).is_some();
        !self.had_server && matches!(isolation::plain::spawn_blocking(has_server).await, Ok(true))
    }

    async fn store_cold_files(&mut self, engine: &Engine) -> Result<(), String> {
        let (host, name) = (engine.clone(), self.part.name.clone());
        let found = isolation::plain::spawn_blocking(move || host.directory_with_cold_files(&name));
        let Some(live) = found.await.map_err(|error| error.to_string())? else {
            return Ok(());
        };
        let stored = repository::store_cold_files(self.access.clone(), live, self.on_progress());
        let (refreshed, files) = stored.await.map_err(|error| error.text)?;
        (self.refreshed, self.cold) = (refreshed, Some(files));
        Ok(())
    }

    fn stored(&self) -> Stored {
        match (&self.refreshed.baseline, &self.cold) {
            (Some(baseline), _) => Stored::Blocks(baseline.clone()),
            (None, Some(files)) => Stored::Files(files.versions.clone()),
            (None, None) => Stored::Nothing,
        }
    }
}

/// Fails each member whose volume does not have the expected identity, and removes all members that have ended from the list.
async fn keep_verified(engine: &Engine, members: &mut Vec<Member>) {
    for member in members.iter_mut().filter(|it| it.part.is_open()) {
        let (engine, identity) = (engine.clone(), member.identity.clone());
        let name = member.part.name.clone();
        let verified = isolation::plain::spawn_blocking(move || identity.verify(&engine, &name));
        match verified.await.unwrap_or_else(|it| Err(it.to_string())) {
            Ok(labels) => member.labels = labels,
            Err(error) => member.end(None, Some(error)),
        }
    }
    members.retain(|it| it.part.is_open());
}

impl Run {
    pub(super) fn start(mut self, backups: &Backups, owner: Arc<dyn Owner>) -> Job {
        let phase = match self.terms.borrow().may_snapshot {
            true => Phase::Snapshot,
            false => Phase::Preparing,
        };
        let (volumes, work) = (std::mem::take(&mut self.volumes), Arc::default());
        let names = Vec::from_iter(volumes.iter().map(|(_, access)| access.name.clone()));
        let part = |name: &String| Part::new(name.clone(), phase, Arc::clone(&work));
        let parts = Vec::from_iter(names.iter().map(part));
        let (id, reported, backups) = (self.id.clone(), parts.clone(), backups.clone());
        let run = Box::pin(async move {
            let turns = backups.turns.take(names).await;
            let mut members = Vec::new();
            for (((identity, access), part), turn) in volumes.into_iter().zip(parts).zip(turns) {
                members.push(Member {
                    part,
                    identity,
                    access,
                    turn: Arc::new(turn),
                    labels: Labels::new(),
                    refreshed: Refreshed::default(),
                    cold: None,
                    had_server: false,
                    idle: None,
                });
            }
            self.carry_out(&backups, members, work).await;
        });
        Job::start(id, reported, owner, run)
    }

    /// Returns the last backups of all members, if no volume has changed since and this run may be skipped. A restore to a
    /// point in time takes all volumes from one run, so either all volumes are skipped or none.
    async fn unchanged(
        &self,
        engine: &Engine,
        last: &LastBackups,
        members: &[Member],
    ) -> Option<Vec<Saved>> {
        if !self.may_skip
            || self.reads_back
            || self.snapshot.stop
            || !self.snapshot.before.is_empty()
        {
            return None;
        }
        let mut all = Vec::<Saved>::new();
        for member in members {
            let lineage = member.identity.lineage();
            let saved = last.if_current(engine, &member.access, &self.swarm, &lineage);
            all.push(member.part.while_wanted(saved).await??);
        }
        all.iter().all(|it| it.run == all[0].run).then_some(all)
    }

    async fn carry_out(
        mut self,
        backups: &Backups,
        mut members: Vec<Member>,
        work: Arc<AtomicU64>,
    ) {
        let Backups {
            engine,
            last,
            costs,
            ..
        } = backups;
        let names = Vec::from_iter(members.iter().map(|it| it.part.name.clone()));
        keep_verified(engine, &mut members).await;
        if let Some(all) = self.unchanged(engine, last, &members).await {
            for (member, saved) in members.iter().zip(all) {
                let saved = Saved {
                    added: 0,
                    pause: Duration::ZERO,
                    stretch: None,
                    is_first: false,
                    ..saved
                };
                costs.note(
                    &[(&member.part.name, &saved)],
                    Duration::ZERO,
                    Traffic::default(),
                    false,
                );
                member.end(Some(saved), None);
            }
            return;
        }
        for member in &mut members {
            member.idle = last.idle(&member.part.name);
            last.note(engine, &member.part.name, None);
            let part = Arc::clone(&member.part);
            if let Some(Err(error)) = part.while_wanted(member.refresh(engine, &self.swarm)).await {
                member.end(None, Some(error));
            }
        }
        members.retain(|it| it.part.is_open());
        if members.is_empty() {
            return;
        }
        let began = Instant::now();
        let snapshot = match self.take_snapshot(engine, &members, work).await {
            Ok(snapshot) => snapshot,
            Err(error) => {
                return members
                    .iter()
                    .for_each(|it| it.end(None, Some(error.clone())));
            }
        };
        // Its threads are the daemon's, whose time cannot be told apart, so all of its duration counts.
        let mut cpu = began.elapsed();
        // A volume may have been replaced since the first check. The new volume's files must not enter the old one's lineage.
        keep_verified(engine, &mut members).await;
        members.iter().for_each(|it| it.part.enter(Phase::Saving));
        let mut stored = Vec::new();
        for member in members {
            let store = self.store(&member, &snapshot, &names);
            match member.part.while_wanted(store).await {
                Some(Ok((saved, backup))) => stored.push((member, saved, backup)),
                Some(Err(error)) => member.end(None, Some(error)),
                None => {}
            }
        }
        // The snapshot is deleted now, because it takes up space and pruning may wait long for a leader.
        drop(snapshot);
        let (mut made, mut is_periodic, mut traffic) = (Vec::new(), false, Traffic::default());
        for (member, saved, backup) in &stored {
            cpu += member.refreshed.cpu + backup.cpu;
            traffic = traffic + member.refreshed.traffic + backup.traffic;
            is_periodic |= member.refreshed.is_periodic;
            made.push((member.part.name.as_str(), saved));
        }
        costs.retain(|name| engine.volume(name).is_ok());
        let stretch = costs.note(&made, cpu, traffic, is_periodic);
        for (member, mut saved, backup) in stored {
            let Refreshed {
                baseline, shortcut, ..
            } = &member.refreshed;
            let mark =
                (shortcut.as_ref().map(|it| it.mark)).or(baseline.as_ref().map(|it| it.mark));
            saved.stretch = match mark.is_some() || member.has_got_server(engine).await {
                true => stretch,
                false => Some(Stretch::UNTRACKED),
            };
            let Some((counts, error)) = member
                .part
                .while_wanted(self.follow_up(&member, backup))
                .await
            else {
                continue;
            };
            let now = Instant::now();
            let backup = mark.filter(|_| error.is_none()).map(|mark| LastBackup {
                saved: saved.clone(),
                mark,
                swarm: self.swarm.clone(),
                lineage: member.identity.lineage(),
                idle_until: None,
                made_at: now,
                confirmed_at: now,
            });
            last.note(engine, &member.part.name, backup);
            member.end(counts.then_some(saved), error);
        }
    }

    /// Reads a stored backup back, and prunes. Returns whether it counts, and what has failed.
    async fn follow_up(&self, member: &Member, made: Made) -> (bool, Option<String>) {
        let Made { backup, others, .. } = made;
        if self.reads_back
            && let Err(error) = safeguards::read_back(&member.access, &backup.id).await
        {
            return (false, Some(error));
        }
        if let Some(damage) = member.refreshed.damage.clone().or(backup.damage.clone()) {
            return (true, Some(damage));
        }
        // A prune makes many more requests than a shortcut. So one that only time has made due waits for the next hour.
        let hour = |it: &Backup| it.description.at.0.div_euclid(HOUR_NANOS);
        let can_wait = self.may_skip
            && member.refreshed.shortcut.is_some()
            && !self.retention(member).within.is_zero()
            && others.last().is_some_and(|it| hour(it) == hour(&backup));
        let is_frequent = backup.skips_upkeep || can_wait;
        match is_frequent {
            true => (true, None),
            false => (
                true,
                self.prune(member, others, backup)
                    .await
                    .err()
                    .map(|it| it.text),
            ),
        }
    }

    async fn take_snapshot(
        &mut self,
        engine: &Engine,
        members: &[Member],
        work: Arc<AtomicU64>,
    ) -> Result<Snapshot, String> {
        let volumes = members.iter().map(|it| (it.part.name.clone(), it.stored()));
        let service = Some(self.snapshot.before_service.clone()).filter(|id| !id.is_empty());
        let before_in = service.map(|id| (SERVICE_ID_LABEL, id));
        let prepared = engine.prepare_partial_snapshot(
            volumes.collect(),
            self.snapshot.clone(),
            before_in,
            work,
        );
        let prepared = prepared.await.map_err(|error| with_causes(&error))?;
        if !self.terms.borrow().may_snapshot {
            members.iter().for_each(|it| it.part.enter(Phase::Stopping));
            let stopped = self.terms.wait_for(|it| it.may_snapshot).await.map(drop);
            stopped.map_err(|_| "the run has ended")?;
            members.iter().for_each(|it| it.part.enter(Phase::Snapshot));
        }
        prepared.take().await.map_err(|error| with_causes(&error))
    }

    /// `names` has all volumes of the run, also those that have failed.
    async fn store(
        &self,
        member: &Member,
        snapshot: &Snapshot,
        names: &[String],
    ) -> Result<(Saved, Made), String> {
        let (name, at) = (&member.part.name, snapshot.taken_at());
        let verifier = snapshot.verifier();
        let source = Source::Directory {
            partial: snapshot.partial_copy(name).cloned(),
            shortcut: member.refreshed.shortcut.clone(),
            cold: (member.cold.clone()).map(|it| Box::new((it, snapshot.left_out(name)))),
            snapshot: snapshot.directory(name),
            live: Some(snapshot.live_directory(name)),
            max_shrink: self.retention(member).allowed_shrink(),
            verify: Box::pin(async move {
                let verified = isolation::plain::spawn_blocking(verifier).await;
                (verified.map_err(|it| it.to_string())?).map_err(|why| with_causes(&why))
            }),
        };
        let mut follows = member.identity.lineage();
        let description = Description {
            at,
            host: engine::host::hostname(),
            lineage: follows.remove(0),
            follows,
            swarm: self.swarm.clone(),
            run: self.id.to_string(),
            taken_with: names.iter().filter(|it| *it != name).cloned().collect(),
            idle: member.idle.clone(),
            labels: member.labels.clone(),
        };
        let (access, progress) = (member.access.clone(), member.on_progress());
        let backup = tokio::select! {
            biased;
            why = snapshot.aborted() => return Err(with_causes(&why)),
            backup = repository::make_backup(access, source, description, progress) => backup,
        };
        let made = backup.map_err(|error| error.text)?;
        let backup = &made.backup;
        let saved = Saved {
            run: self.id.clone(),
            id: backup.id.clone(),
            at,
            bytes: backup.bytes,
            added: backup.added,
            pause: snapshot.pause(),
            shrunk_from: backup.shrunk_from.clone(),
            stretch: None,
            is_first: made.others.is_empty() && !backup.skips_upkeep,
        };
        Ok((saved, made))
    }

    fn retention(&self, member: &Member) -> Retention {
        self.terms
            .borrow()
            .retention
            .get(&member.part.name)
            .copied()
            .unwrap_or_default()
    }

    async fn prune(
        &self,
        member: &Member,
        mut all: Vec<Backup>,
        backup: Backup,
    ) -> Result<(), repository::Error> {
        let retention = || self.retention(member);
        if retention().keeps_all() {
            return Ok(());
        }
        let new = backup.id.clone();
        // The backup may have held its predecessor since it listed the others.
        match backup.shrunk_from {
            Some(_) => all = repository::list(member.access.clone()).await?,
            None => all.push(backup),
        }
        let lineage = member.identity.lineage();
        let expired = || repository::expired(&all, &self.swarm, &lineage, retention(), &new);
        if !repository::is_prune_due(&all, expired().len()) {
            return Ok(());
        }
        member.part.enter_with_consent(Phase::Pruning).await;
        // The retention may have changed while there was no leader.
        let expired = expired();
        if expired.is_empty() {
            return Ok(());
        }
        repository::forget(member.access.clone(), expired, member.on_progress()).await
    }
}
