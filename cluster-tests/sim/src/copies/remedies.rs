//! An operator who knows only what the swarm says: the list of problems, and the refusals of commands.
//!
//! The hosts that are down stay down, and the operator has no archive. They never release or remove a volume, since the
//! volume has a backup.

use super::{HOSTS, VOLUME, World};
use model::Availability;
use model::control::Write;
use problems::{Facts, Kind};
use std::collections::BTreeSet;

/// The steps that the operator waits before each look at the problems. They outlast every time limit of a failover.
const PATIENCE: usize = 200;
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
    /// Fails unless the service runs again.
    pub(super) fn bring_back(&mut self) {
        let spare = self.rng.below(HOSTS);
        if self.hosts.iter().all(|it| !it.is_up || it.has_dead_disk) {
            self.hosts[spare].is_up = true;
            self.set_disk(spare, false);
        }
        for host in 0..HOSTS {
            if self.hosts[host].is_up && self.store.node(&self.hosts[host].node).is_none() {
                self.join(host);
            }
        }
        self.deploy(1);
        let mut done = BTreeSet::new();
        for _ in 0..MAX_LOOKS {
            if self.comes_to_run() {
                return;
            }
            let problems = self.problems();
            let is_followed = problems.iter().any(|(kind, text)| match kind {
                Kind::ServiceFrozen => {
                    let other = self.store.services().find(|it| it.spec.name != "db");
                    if let Some(id) = other.map(|it| it.id.clone()) {
                        self.request(Write::RemoveService(id));
                    }
                    self.deploy(1);
                    true
                }
                // The claim was released, so this is not about the volume.
                _ if self.store.claim(VOLUME).is_none() && text.contains("not available") => {
                    (0..HOSTS).for_each(|it| drop(self.set_availability(it, Availability::Active)));
                    true
                }
                _ => self.follow_advice(text, &mut done, 0),
            });
            if !is_followed {
                // The host's own problem advises to replace the disk, which takes longer than any command.
                let mut hosts = self.hosts.iter();
                match hosts.position(|it| it.is_up && it.has_dead_disk) {
                    Some(host) => self.replace_disk(host),
                    None => self.fail(&format!("no remedy works: {problems:#?}")),
                }
            }
        }
        self.fail(&format!("the remedies never end: {:#?}", self.problems()));
    }

    fn primary_with_dead_disk(&self) -> Option<usize> {
        let host = self.host_of(&self.store.claim(VOLUME)?.node)?;
        (self.hosts[host].is_up && self.hosts[host].has_dead_disk).then_some(host)
    }

    fn comes_to_run(&mut self) -> bool {
        let mut running = 0;
        (0..PATIENCE).any(|_| {
            self.pass_time();
            let claim = self.store.claim(VOLUME);
            let host = claim.and_then(|it| self.host_of(&it.node));
            let runs = host.is_some_and(|it| self.hosts[it].is_running());
            running = if runs { running + 1 } else { 0 };
            running == MOMENT
        })
    }

    /// Those that keep a service from running, in the order of the list.
    fn problems(&self) -> Vec<(Kind, String)> {
        let facts = Facts {
            standbys: (self.coordinator).status(&self.store, self.now.since(self.took_office)),
            ..Facts::default()
        };
        let mut all = problems::of_swarm(&self.store, &facts, self.now);
        for service in self.store.services() {
            all.extend(problems::of_service(&self.store, service, self.now));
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
        let mut all = Vec::from_iter(commands(text).flat_map(|command| {
            let hosts = (0..HOSTS).filter(|it| self.hosts[*it].is_up);
            hosts.map(|host| command.replace("NODE", &format!("host{host}")))
        }));
        all.dedup();
        for command in all {
            let mark = self.store.claim(VOLUME).map(|it| it.task.clone());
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
            self.note("advised", (&command, &result));
            let Some(Err(why)) = &result else {
                break result;
            };
            let holder = (0..HOSTS).find(|it| why.contains(&format!("container own{it}")));
            if let Some(host) = holder {
                self.hosts[host].holds_stray = false;
            } else if let Some(host) = self
                .primary_with_dead_disk()
                .filter(|_| why.contains("turn it off"))
            {
                self.lose_power(host);
                self.note("remedy: turn off", host);
                (0..PATIENCE).for_each(|_| self.pass_time());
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

    /// Returns `None` for a command that only shows something, gives up data, or needs an archive.
    fn execute(&mut self, command: &str) -> Option<Result<(), String>> {
        let words = Vec::from_iter(command.split(' ').filter(|it| !it.starts_with("--")));
        let force = command.contains("--force");
        let host = (words.iter()).find_map(|it| it.strip_prefix("host")?.parse().ok());
        let (kind, result) = match (&words[..], host) {
            (["volume", "failover", ..], _) => ("remedy: failover", self.fail_over(host, force)),
            (["volume", "backup", "restore", ..], _) => {
                let files = self.stored.clone().expect("a backup");
                let claimed = self.store.claim(VOLUME).map(|it| it.node.clone());
                let host = host.or_else(|| self.host_of(&claimed?))?;
                ("remedy: restore", self.import(host, files, force))
            }
            (["volume", "claim", ..], Some(host)) => ("remedy: claim", self.choose(host)),
            (["volume", "move", ..], Some(host)) => {
                let write = Write::MoveVolume {
                    volume: VOLUME.into(),
                    target: Some(self.hosts[host].node.clone()),
                    avoid: Vec::new(),
                };
                ("remedy: move", self.ask(write))
            }
            (["node", "activate", _], Some(host)) => {
                let result = self.set_availability(host, Availability::Active);
                ("remedy: activate", result)
            }
            _ => return None,
        };
        if result.is_ok() {
            self.note(kind, host);
        }
        Some(result)
    }
}
