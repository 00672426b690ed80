//! An operator who knows only what the swarm says: the list of problems, and the refusals of commands.
//!
//! The hosts that are down stay down, and the operator has no archive. They never give up or remove a volume, since the
//! volume has a backup.

use super::World;
use super::operator::Replacement;
use crate::volumes::VOLUME;
use model::control::Write;
use model::{Availability, NodeState};
use problems::{Facts, Kind};
use std::collections::BTreeSet;

/// The steps that the operator waits before each look at the problems. They outlast every time limit of a failover.
pub(super) const PATIENCE: usize = 200;
/// The steps that a service gets to stop, and that it must run to count as running.
const MOMENT: usize = 10;
/// The most looks at the problems, and the most refusals in a row that lead to another command.
const MAX_LOOKS: usize = 12;
const MAX_REFUSALS: usize = 2;

/// The commands in a message, without the program's name.
fn commands(text: &str) -> impl Iterator<Item = &str> {
    let starts = text.split("'starling ").skip(1);
    starts.filter_map(|it| it.split('\'').next())
}

fn asks_to_stop(text: &str) -> bool {
    [
        "stop the service",
        "stop its service",
        "stop or remove the service",
    ]
    .iter()
    .any(|it| text.contains(it))
}

impl World {
    pub(super) fn recover(&mut self) {
        self.bring_back(false);
    }

    /// Ends the faults of the network, and fails unless the service runs again. With `settles`, an old task is not enough.
    pub(super) fn bring_back(&mut self, settles: bool) {
        self.calm_down();
        let spare = self.rng.below(self.agents.len());
        if self.hosts.all.iter().all(|it| !it.is_up || it.disk.is_dead) {
            self.hosts[spare].is_up = true;
            self.set_disk(spare, false);
        }
        for host in self.hosts.numbers() {
            if self.hosts[host].is_up && self.store.node(&self.hosts[host].node).is_none() {
                self.join(host);
            }
        }
        self.deploy(1);
        let mut done = BTreeSet::new();
        for _ in 0..MAX_LOOKS {
            if self.comes_to_run(settles) {
                return;
            }
            let problems = self.problems();
            let is_followed = problems.iter().any(|(kind, text)| match kind {
                Kind::ServiceFrozen => {
                    self.remove_other_services();
                    self.deploy(1);
                    true
                }
                // The claim was given up, so this is not about the volume.
                _ if self.store.claim(VOLUME).is_none() && text.contains("not available") => {
                    self.hosts
                        .numbers()
                        .for_each(|it| drop(self.set_availability(it, Availability::Active)));
                    true
                }
                // It quotes a task's error, which stays after its cause has ended, and says to update the service.
                Kind::UpdatePaused if self.follow_advice(text, &mut done, 0) => {
                    self.deploy(1);
                    true
                }
                Kind::UpdatePaused => false,
                _ => self.follow_advice(text, &mut done, 0),
            });
            if !is_followed {
                // The host's own problem advises to replace the disk, which takes longer than any command.
                let mut hosts = self.hosts.all.iter();
                match hosts.position(|it| it.is_up && it.disk.is_dead) {
                    Some(host) => self.replace_disk(host),
                    None => return self.hosts.fail(format!("no remedy works: {problems:#?}")),
                }
            }
        }
        self.hosts
            .fail(format!("the remedies never end: {:#?}", self.problems()));
    }

    /// A restore makes them for the tasks of services that its backup lacks.
    pub(super) fn remove_other_services(&mut self) {
        let others = self.store.services().filter(|it| it.spec.name != "db");
        for id in Vec::from_iter(others.map(|it| it.id.clone())) {
            self.request(Write::RemoveService(id));
        }
    }

    /// Whether a new task could start with the claimed volume.
    fn is_settled(&self) -> bool {
        let claimed = self.primary().zip(self.store.claim(VOLUME));
        !self.store.is_in_doubt(VOLUME)
            && claimed.is_some_and(|(host, claim)| {
                self.hosts[host].disk.has_mark(VOLUME, claim.mark.as_str())
            })
    }

    fn comes_to_run(&mut self, settles: bool) -> bool {
        let mut running = 0;
        for step in 1.. {
            self.pass_time();
            let runs = self.runs() && (!settles || self.is_settled());
            running = if runs { running + 1 } else { 0 };
            // A service that has just started has no problem to follow, so the operator keeps watching it.
            if running == MOMENT || (running == 0 && step >= PATIENCE) {
                break;
            }
        }
        running == MOMENT
    }

    /// Those that keep a service from running, in the order of the list.
    fn problems(&self) -> Vec<(Kind, String)> {
        let facts = Facts {
            standbys: self.standbys(),
            ..Facts::default()
        };
        let mut all = problems::of_swarm(&self.store, &facts, self.hosts.now);
        for service in self.store.services() {
            all.extend(problems::of_service(&self.store, service, self.hosts.now));
        }
        problems::sort(&mut all);
        let texts = all.iter().map(|it| {
            let kind = Kind::of(it).expect("a known kind");
            (kind, format!("{}: {}", it.text, it.remedy))
        });
        texts.collect()
    }

    /// Runs the commands in `text` until one is accepted. One that is in `done` has not helped with this claim.
    fn follow_advice(&mut self, text: &str, done: &mut BTreeSet<String>, refusals: usize) -> bool {
        let copies: &[&str] = match self.store.is_in_doubt(VOLUME) {
            true => &["copy NODE", "standby NODE", "backup NODE"],
            false => &["standby NODE", "backup NODE", "copy NODE"],
        };
        let chosen =
            commands(text).flat_map(|it| copies.iter().map(|copy| it.replace("COPY", copy)));
        let mut chosen = Vec::from_iter(chosen);
        chosen.dedup();
        let mut all = Vec::from_iter(chosen.iter().flat_map(|command| {
            let hosts = self.hosts.numbers().filter(|it| self.hosts[*it].is_up);
            hosts.map(|host| command.replace("NODE", &format!("host{host}")))
        }));
        all.dedup();
        for command in all {
            let mark = self.store.claim(VOLUME).map(|it| it.mark.clone());
            let attempt = format!("{command} with {mark:?}");
            if done.contains(&attempt) {
                continue;
            }
            let why = match self.insist(&command, asks_to_stop(text)) {
                None => continue,
                Some(Ok(())) => return done.insert(attempt),
                Some(Err(why)) => why,
            };
            if refusals < MAX_REFUSALS && self.follow_advice(&why, done, refusals + 1) {
                return true;
            }
        }
        false
    }

    /// Runs a command, and meets the conditions that its refusals name. `stops` tells whether the advice was to stop the
    /// service first.
    fn insist(&mut self, command: &str, stops: bool) -> Option<Result<(), String>> {
        let (mut command, mut is_stopped) = (command.to_owned(), stops);
        if stops {
            self.stop();
        }
        let result = loop {
            let result = self.execute(&command);
            self.hosts.note("advised", (&command, &result));
            let Some(Err(why)) = &result else {
                break result;
            };
            let holder = self
                .hosts
                .numbers()
                .find(|it| why.contains(&format!("container own{it}")));
            if let Some(host) = holder.filter(|it| self.hosts[*it].holds_stray) {
                self.hosts[host].holds_stray = false;
            } else if why.contains("--force") && !command.contains("--force") {
                command += " --force";
            } else if asks_to_stop(why) && !is_stopped {
                is_stopped = true;
                self.stop();
            } else {
                break result;
            }
        };
        if is_stopped {
            self.deploy(1);
        }
        result
    }

    fn stop(&mut self) {
        self.deploy(0);
        (0..MOMENT).for_each(|_| self.pass_time());
    }

    /// `volume use` with the standby on the host, if it has one.
    fn use_standby(
        &mut self,
        host: usize,
        force: bool,
    ) -> Option<(&'static str, Result<(), String>)> {
        let claim = self.store.claim(VOLUME)?;
        claim.standby_on(&self.hosts[host].node)?;
        let primary = self.store.node(&claim.node);
        let works = primary.is_some_and(|it| it.status.state == NodeState::Ready)
            && self.standbys().iter().all(|it| it.obstacle.is_empty());
        Some(match works {
            true => ("remedy: move", self.move_to(host)),
            false => ("remedy: failover", self.fail_over(Some(host), force)),
        })
    }

    /// `volume use` with an old copy or a backup: the client's conditions, and its stop of the service during `work`.
    fn switch(
        &mut self,
        host: usize,
        force: bool,
        work: impl FnOnce(&mut World) -> Result<(), String>,
    ) -> Result<(), String> {
        let claim = self.store.claim(VOLUME);
        let primary = claim.map(|it| self.store.node(&it.node));
        let is_lost =
            primary.is_some_and(|it| it.is_none_or(|it| it.status.state == NodeState::Down));
        if is_lost && !force {
            return Err("make sure that it is off, and use --force".into());
        }
        let node = self
            .store
            .node(&self.hosts[host].node)
            .ok_or("no such node")?;
        if node.spec.availability != Availability::Active {
            return Err(format!(
                "it starts no tasks: 'starling node activate host{host}'"
            ));
        }
        if is_lost {
            return work(self);
        }
        self.stop();
        let result = work(self);
        self.deploy(1);
        result
    }

    /// Returns `None` for a command that only shows something, gives up data, or needs an archive.
    fn execute(&mut self, command: &str) -> Option<Result<(), String>> {
        let words = Vec::from_iter(command.split(' ').filter(|it| !it.starts_with("--")));
        let force = command.contains("--force");
        let host = (words.iter()).find_map(|it| it.strip_prefix("host")?.parse().ok());
        let (kind, result) = match (&words[..], host) {
            (["volume", "use", _, "standby", _], Some(host)) => self.use_standby(host, force)?,
            // The advice leaves the choice of the copy to the operator, who takes none on a disk that returns errors.
            (["volume", "use", _, "copy", _], Some(host)) if self.hosts[host].disk.is_dead => {
                return None;
            }
            // For the current copy, the client only renews the claim, and stops nothing.
            (["volume", "use", _, _], Some(host)) if self.primary() == Some(host) => {
                ("remedy: claim", self.choose(host))
            }
            (["volume", "use", _, "copy", _] | ["volume", "use", _, _], Some(host)) => {
                let (node, copies) = (&self.hosts[host].node, self.store.copies_of(VOLUME));
                copies
                    .iter()
                    .find(|(at, it)| at.id == *node && !it.is_retired())?;
                (
                    "remedy: claim",
                    self.switch(host, force, |world| world.choose(host)),
                )
            }
            (["volume", "use", _, "backup", _], Some(host)) => {
                let files = self.hosts.stored.clone();
                let restore =
                    |world: &mut World| world.put_files(host, files, Replacement::Reinstate);
                ("remedy: restore", self.switch(host, force, restore))
            }
            (["volume", "backup", "restore", ..], _) => {
                let files = self.hosts.stored.clone();
                let host = host.or_else(|| self.primary())?;
                ("remedy: restore", self.import(host, files, force))
            }
            (["volume", "claim", ..], Some(host)) => ("remedy: claim", self.choose(host)),
            (["volume", "move", ..], Some(host)) => ("remedy: move", self.move_to(host)),
            (["node", "activate", _], Some(host)) => {
                let result = self.set_availability(host, Availability::Active);
                ("remedy: activate", result)
            }
            _ => return None,
        };
        if result.is_ok() {
            self.hosts.note(kind, host);
        }
        Some(result)
    }
}
