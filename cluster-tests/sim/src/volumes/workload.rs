//! The hosts under the main simulation: which services keep data, and an operator who moves, backs up and gives up volumes.
//!
//! The real worker runs the tasks there. Reports go to any manager that believes it leads.

use super::Hosts;
use super::backups::set_destination;
use super::exchange::exchange;
use super::network::{Call, LEADER, Message};
use crate::events::{Event, Id};
use crate::world::World;
use crate::{HOSTS, MANAGERS};
use leader::volumes::orders::{Now, Planner};
use model::assignment::AssignedTask;
use model::container::{Mount, MountKind};
use model::control::Write;
use model::service::HostWait;
use model::volume::backup::{BACKUP_LABEL, SNAPSHOT_LABEL, VolumeBackupChange};
use model::{Claim, DesiredState, Mode, NodeId, Proposal, ServiceSpec, TaskId, Timestamp};
use std::sync::Arc;
use std::time::Duration;

/// The pause between two steps of the operator and of the hosts.
const TICK: Duration = Duration::from_millis(400);

pub(crate) struct Volumes {
    has_moves: bool,
    pub(crate) has_backups: bool,
    hosts: Hosts,
}

impl Volumes {
    /// One seed in five has moves, and half of those have backups.
    pub(crate) fn new(seed: u64, now: Timestamp) -> Volumes {
        Volumes {
            has_moves: seed.is_multiple_of(5),
            has_backups: seed % 10 == 5,
            hosts: Hosts::new(seed, HOSTS, now),
        }
    }
}

/// Adds volumes based on the service's name, so that a recreated service finds its old claims.
pub(crate) fn add_volumes(spec: &mut ServiceSpec) {
    spec.host_wait = match spec.name.as_str() {
        "api" => Some(HostWait::For(Duration::from_secs(8))),
        "agent" => Some(HostWait::Forever),
        _ => None,
    };
    let (source, read_only) = match spec.name.as_str() {
        "db" => ("data", false),
        "job" => ("data", true),
        "queue" => ("queue-{{.Task.Slot}}", false),
        _ => return,
    };
    if let ("db", Mode::Replicated { replicas }) = (spec.name.as_str(), &mut spec.mode) {
        *replicas = Some(1);
    }
    Arc::make_mut(&mut spec.task).container.mounts = vec![Mount {
        kind: MountKind::Volume(None),
        source: source.into(),
        target: "/data".into(),
        read_only,
        consistency: String::new(),
    }];
}

fn volume_of(task: &AssignedTask) -> Option<String> {
    let mount = task
        .spec
        .container
        .mounts
        .first()
        .filter(|_| task.slot > 0)?;
    Some(
        mount
            .source
            .replace("{{.Task.Slot}}", &task.slot.to_string()),
    )
}

impl World {
    pub(crate) fn give_up_claim(&mut self) -> Option<Write> {
        let claims = self.checker.reference.claims();
        let volumes: Vec<String> = claims.map(|claim| claim.volume.clone()).collect();
        (!volumes.is_empty()).then(|| Write::GiveUpClaim(self.rng.pick(&volumes).clone()))
    }

    pub(crate) fn plan_volumes(&mut self) {
        if self.volumes.has_moves {
            self.after(TICK, Event::VolumeTick);
        }
    }

    /// Gives a service with volumes new labels, or none.
    pub(crate) fn set_backup_labels(&mut self, spec: &mut ServiceSpec) {
        if !self.volumes.has_backups || spec.task.container.mounts.is_empty() {
            return;
        }
        for (key, value) in [(BACKUP_LABEL, "every=1m"), (SNAPSHOT_LABEL, "mode=stop")] {
            match self.volumes.hosts.rng.chance(75) {
                true => spec.labels.insert(key.into(), value.into()),
                false => spec.labels.remove(key),
            };
        }
    }

    pub(crate) fn volume_tick(&mut self) {
        self.after(TICK, Event::VolumeTick);
        if self.calm {
            self.finish_awaited_jobs();
        }
        self.update_hosts();
        if self.volumes.hosts.goes_wrong(6) {
            self.request_move();
        }
        if self.volumes.has_backups && self.volumes.hosts.rng.chance(40) {
            self.operate_backups();
        }
        let hosts = &mut self.volumes.hosts;
        for host in 0..HOSTS {
            for volume in hosts[host].users.clone().keys() {
                hosts.write(host, volume);
            }
            // The operator removes a retired copy.
            let mut names = hosts.all[host].disk.volumes.keys();
            let retired = names.find(|name| name.contains(".retired-")).cloned();
            if let Some(name) = retired.filter(|_| hosts.rng.chance(2)) {
                let files = hosts[host].disk.volumes.remove(&name);
                hosts.remove_on_purpose(files);
            }
        }
        hosts.work(&self.checker.reference);
        while let Some(call) = self.volumes.hosts.next_call() {
            self.answer_call(call);
        }
        self.take_findings();
    }

    /// A move waits for the jobs that use its volume, and some jobs here would never end.
    fn finish_awaited_jobs(&mut self) {
        let view = &self.checker.reference;
        let copied = (view.claims()).filter(|claim| claim.moving().is_some_and(|it| it.copied));
        let tasks = copied.flat_map(|claim| view.tasks_using(claim));
        let jobs = tasks.filter(|task| task.desired == DesiredState::Complete);
        for task in Vec::from_iter(jobs.map(|task| task.id.clone())) {
            (0..HOSTS).for_each(|host| self.exit_with(host, task.clone(), 0));
        }
    }

    /// Tells the model of volumes what has happened to the hosts, their links and their containers.
    fn update_hosts(&mut self) {
        let hosts = &mut self.volumes.hosts;
        (hosts.now, hosts.is_calm) = (self.now, self.calm);
        let links = (0..HOSTS).flat_map(|from| (0..HOSTS).map(move |to| (from, to)));
        hosts.network.cut = (links.filter(|(from, to)| !self.net.reaches(*from, *to))).collect();
        for (own, host) in hosts.all.iter_mut().zip(&self.hosts) {
            if own.boots != host.life {
                own.boots = host.life;
                own.restart_daemon();
            }
            (own.node, own.is_up) = (host.node.clone(), host.daemon.is_some());
            let running = host.containers.values().filter(|it| it.is_running());
            let used = Vec::from_iter(running.filter_map(|it| volume_of(&it.task)));
            own.users.retain(|volume, _| used.contains(volume));
        }
    }

    fn take_findings(&mut self) {
        for line in std::mem::take(&mut self.volumes.hosts.trace) {
            self.trace(|| line);
        }
        for (key, count) in std::mem::take(&mut self.volumes.hosts.counts) {
            match key.0 {
                "moved" => self.summary.moved += count,
                "move failed in its pause" => self.summary.unmoved += count,
                "pruned" => self.summary.pruned += count,
                "stopped for a backup" => self.summary.stopped_for_backup += count,
                _ => {}
            }
        }
        if let Some(what) = self.volumes.hosts.violation.take() {
            self.fail(|| what);
        }
    }

    fn answer_call(
        &mut self,
        Call {
            host,
            period,
            report,
        }: Call,
    ) {
        let leads = |it: &Id| self.managers[*it].leading.is_some() && self.net.reaches(host, *it);
        let leaders = Vec::from_iter((0..MANAGERS).filter(leads));
        if leaders.is_empty() {
            return;
        }
        let manager = *self.volumes.hosts.rng.pick(&leaders);
        let (at, node) = (self.clock_of(manager), report.node.clone());
        let (view, hosts) = (&self.managers[manager].store, &mut self.volumes.hosts);
        let now = Now {
            in_office: Duration::ZERO,
            wall: at,
        };
        let mut answer = exchange(view, &mut Planner::default(), now, report);
        hosts.check_answer(view, &node, &answer);
        // A node never follows an older list about moves after a newer one.
        (answer.orders.moves).take_if(|_| self.log.leader != Some(manager));
        hosts.send(LEADER, host, Message::Orders(period, answer.orders));
        for changes in answer.proposals {
            let proposal = Proposal {
                request: None,
                at,
                changes,
            };
            self.managers[manager].queue.push((None, proposal));
            self.submit(manager);
        }
    }

    fn request_move(&mut self) {
        let view = &self.checker.reference;
        let claims: Vec<&Claim> = view.claims().map(AsRef::as_ref).collect();
        let nodes: Vec<NodeId> = view.nodes().map(|node| node.id.clone()).collect();
        if claims.is_empty() {
            return;
        }
        let rng = &mut self.volumes.hosts.rng;
        let claim = *rng.pick(&claims);
        let write = match claim.moving() {
            Some(_) if rng.chance(50) => Write::CancelMove(claim.volume.clone()),
            _ => Write::MoveVolume {
                volume: claim.volume.clone(),
                receiver: rng.chance(50).then(|| rng.pick(&nodes).clone()),
                avoid: Vec::new(),
            },
        };
        self.send_new_request(write);
    }

    fn operate_backups(&mut self) {
        let (rng, view) = (&mut self.volumes.hosts.rng, &self.checker.reference);
        let volumes = Vec::from_iter(view.claims().map(|claim| claim.volume.clone()));
        let is_active = leader::volumes::backups::active_destination(view).is_some();
        let is_idle = !view
            .claims()
            .any(|claim| matches!(claim.paused_for(), Some(model::Operation::Backup(_))));
        let change = match rng.below(200) {
            // No schedule may stop tasks just before the end. A pause must have ended by itself before.
            _ if self.calm && is_active && is_idle => VolumeBackupChange::RemoveDestination,
            _ if self.calm => return,
            0..20 if !is_active => set_destination(false),
            0 => set_destination(true),
            1 if !volumes.is_empty() => VolumeBackupChange::Cancel(rng.pick(&volumes).clone()),
            2..10 if !volumes.is_empty() => VolumeBackupChange::Request(rng.pick(&volumes).clone()),
            _ => return,
        };
        self.send_new_request(Write::VolumeBackups(change));
    }

    pub(crate) fn check_claim(&mut self, old: &Claim, new: &Claim) {
        if self.volumes.has_moves {
            self.update_hosts();
            self.volumes.hosts.check_claim(old, new);
            self.take_findings();
        }
    }

    /// An operator who releases a volume gives up its data, so any copy will do afterwards. Turning claims off gives up nothing.
    pub(crate) fn claim_was_removed(&mut self, volume: &str) {
        let view = &self.checker.reference;
        if view.claims_are_on() && view.claim(volume).is_none() {
            (self.volumes.hosts.history.outdated).retain(|(name, _)| name != volume);
        }
    }

    /// Checks that a starting task has the current copy of a volume that was moved.
    pub(crate) fn check_volume_at_start(&mut self, host: Id, id: &TaskId) {
        let task = &self.hosts[host].containers[id].task;
        let Some(volume) = volume_of(task).filter(|_| self.volumes.has_moves) else {
            return;
        };
        let (hosts, view) = (&mut self.volumes.hosts, &self.checker.reference);
        let disk = &mut hosts.all[host].disk;
        let claim = task.claims.first();
        let lacks = claim.is_none_or(|claim| !disk.check(claim));
        let current = claim.filter(|it| view.claim(&volume).is_some_and(|now| now.mark == it.mark));
        // This executor refuses no task: it creates what is missing.
        if lacks && !disk.is_arriving(&volume) {
            let files = disk.volumes.entry(volume.clone()).or_default();
            if let Some(claim) = current {
                (files.mark, files.is_leaving) = (claim.mark.to_string(), false);
            }
        }
        let history = &hosts.history;
        if (lacks && current.is_some_and(|it| history.switched.contains(&it.mark)))
            || claim.is_some_and(|it| {
                history
                    .outdated
                    .contains(&(volume.clone(), it.mark.clone()))
            })
        {
            hosts.fail(format!(
                "host {host} starts {id} without the data of {volume}"
            ));
        }
        hosts.start(host, &volume, view);
        hosts.write(host, &volume);
        self.take_findings();
    }

    /// The other rules at rest then require that the tasks run.
    pub(crate) fn volumes_are_at_rest(&self) -> Result<(), String> {
        let mut claims = self.checker.reference.claims();
        match claims.find(|claim| claim.moving().is_some() || claim.is_paused()) {
            Some(claim) => Err(format!(
                "a move or a backup's pause has not ended: {claim:?}"
            )),
            None => Ok(()),
        }
    }
}
