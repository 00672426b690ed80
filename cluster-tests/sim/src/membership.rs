//! One node's life cycle, from a seed: the real [`Machine`] on a fake disk, with an operator who joins, leaves, promotes
//! and demotes. Each effect is atomic and may fail, the daemon may crash before it, and a Raft log may be lost.

use crate::rng::Rng;
use lifecycle::{Cause, Command, Effect, End, Input, Machine, Output, Status};
use model::Role::{self, Manager, Worker};
use std::collections::BTreeSet;

const SEEDS: u64 = 3000;
/// Actions with faults in one run.
const ACTIONS: usize = 150;
/// Passes without faults after which the node must have its role.
const CALM_PASSES: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq)]
struct Raft {
    id: u64,
    joined: bool,
}

#[derive(Debug, Default, PartialEq)]
struct Disk {
    /// The state file, with a manager's Raft ID.
    state: Option<Option<Raft>>,
    certificate: Option<Role>,
    is_wrapped: bool,
    lock: bool,
    /// The ID that has written the log.
    log: Option<u64>,
}

/// What a node starts from.
#[derive(Clone, Copy, Debug)]
struct Found {
    role: Role,
    raft: Option<Raft>,
    is_unstored: bool,
}

/// What a crash loses.
#[derive(Debug, Default)]
struct Memory {
    is_unlocked: bool,
    running: Option<Found>,
    /// What the next attempt starts from.
    retry: Option<Found>,
}

/// The swarm's record of the node.
#[derive(Debug, Default)]
struct Record {
    role: Role,
    member: Option<u64>,
    autolock: bool,
}

struct World {
    rng: Rng,
    has_faults: bool,
    /// `None` while the daemon is down.
    status: Option<Status>,
    disk: Disk,
    memory: Memory,
    record: Record,
    ids: u64,
    /// The IDs that the group has ever added.
    added: BTreeSet<u64>,
    trace: Vec<String>,
    seen: BTreeSet<String>,
}

impl World {
    fn check(&self, holds: bool, rule: &str) {
        let (trace, disk, record) = (&self.trace, &self.disk, &self.record);
        assert!(
            holds,
            "{trace:#?}\n{disk:?}\n{record:?}\n{}: {rule}",
            trace[0]
        );
    }

    fn fault(&mut self, percent: u64) -> bool {
        self.has_faults && self.rng.chance(percent)
    }

    /// The leader changes the Raft group first, then the role.
    fn assign(&mut self, role: Role) {
        self.trace.push(format!("assigned {role:?}"));
        self.record.member = self.record.member.filter(|_| role == Manager);
        self.record.role = role;
    }

    fn crash(&mut self) {
        self.trace.push("crash".into());
        (self.status, self.memory) = (None, Memory::default());
    }

    /// Runs a transition, unless the daemon crashes in it.
    fn transition(&mut self, cause: Cause, mut found: Option<Found>) {
        let (mut machine, mut issued) = (Machine::new(cause), found.map(|it| it.role));
        let end = loop {
            let effect = match machine.output() {
                Output::Do(effect) => effect,
                Output::End(end) => break end,
            };
            if self.fault(4) {
                return self.crash();
            }
            if self.fault(3) {
                let role = *self.rng.pick(&[Worker, Manager]);
                self.assign(role);
            }
            let input = match can_fail(effect) && self.fault(8) {
                true => Input::Failed,
                false => self.perform(cause, effect, &mut found, &mut issued),
            };
            self.trace.push(format!("{cause:?}: {effect:?}: {input:?}"));
            self.check_disk();
            machine.step(input);
        };
        self.seen.insert(format!("{cause:?}: {end:?}"));
        match (cause, end) {
            (_, End::Deferred(_)) | (Cause::Open | Cause::Start { .. }, End::Failed) => {
                (self.status, self.memory.retry) = (Some(Status::Retrying), found);
            }
            (Cause::Join(_), End::Failed) => self.status = Some(Status::Inactive),
            // The operator repeats the command.
            (Cause::Leave, End::Failed) => self.transition(cause, None),
            (Cause::Open | Cause::Leave, End::Done) if self.disk.state.is_none() => {
                self.check(
                    self.disk == Disk::default(),
                    "files are left outside a swarm",
                );
                self.status = Some(Status::Inactive);
            }
            _ => {}
        }
    }

    fn check_disk(&self) {
        let disk = &self.disk;
        let Some(raft) = disk.state else { return };
        self.check(disk.certificate.is_some(), "a state has no certificate");
        self.check(disk.lock || !disk.is_wrapped, "the key cannot be unwrapped");
        if disk.certificate == Some(Manager) {
            let is_own = raft.zip(disk.log).is_none_or(|(raft, log)| raft.id == log);
            self.check(is_own, "a Raft ID has the log of another");
            self.check(
                disk.is_wrapped == self.record.autolock,
                "autolock is not followed",
            );
        }
    }

    fn perform(
        &mut self,
        cause: Cause,
        effect: Effect,
        found: &mut Option<Found>,
        issued: &mut Option<Role>,
    ) -> Input {
        match effect {
            Effect::ReadState => return Input::Answer(self.disk.state.is_some()),
            Effect::ReadLock => {
                let is_closed = |it: &World| it.disk.lock && !it.memory.is_unlocked;
                if is_closed(self) && self.disk.certificate == Some(Worker) {
                    self.disk.lock = false;
                }
                return Input::Answer(is_closed(self));
            }
            Effect::ReadIdentity => *found = self.stored(),
            Effect::ReadRaftId => {
                let (own, stored) = (&mut found.as_mut().unwrap().raft, self.disk.state.flatten());
                if own.map(|it| it.id) != stored.map(|it| it.id) {
                    *own = stored;
                }
            }
            Effect::Renew => return Input::Issued(*issued.insert(self.record.role)),
            Effect::AskIfLeftOut => {
                return Input::Answer(self.record.role == Manager && self.record.member.is_none());
            }
            Effect::NewRaftId => {
                self.ids += 1;
                let (id, joined) = (self.ids, false);
                found.as_mut().unwrap().raft = Some(Raft { id, joined });
            }
            Effect::DropRaftId => {
                self.check(self.record.member.is_none(), "a member gives up its ID");
                found.as_mut().unwrap().raft = None;
            }
            Effect::UseIdentity | Effect::UseUnstoredIdentity => {
                let found = found.as_mut().unwrap();
                (found.role, found.is_unstored) = (issued.unwrap(), effect != Effect::UseIdentity);
            }
            Effect::MarkStored => found.as_mut().unwrap().is_unstored = false,
            Effect::StoreState => self.disk.state = Some(found.unwrap().raft),
            Effect::StoreIdentity => {
                let has_id = self.disk.state.flatten().is_some();
                self.check(
                    has_id || cause != Cause::Promote,
                    "a promotion stores its certificate first",
                );
                self.disk.certificate = Some(issued.unwrap());
                self.disk.is_wrapped = self.memory.is_unlocked && *issued == Some(Manager);
            }
            Effect::PrepareLock | Effect::RemoveLock => {
                self.disk.lock = self.record.autolock && effect == Effect::PrepareLock;
                self.memory.is_unlocked = self.disk.lock;
            }
            Effect::RemoveLog | Effect::SetLogAside => {
                self.check(self.record.member.is_none(), "a member loses its log");
                let is_repairing = match cause {
                    Cause::Start { .. } => self.disk.certificate == Some(Manager),
                    _ => matches!(cause, Cause::Repair { .. }),
                };
                let is_in_doubt = is_repairing && self.disk.log.is_some();
                self.check(
                    !is_in_doubt || effect == Effect::SetLogAside,
                    "a repair deletes a log",
                );
                self.disk.log = None;
            }
            Effect::Wipe | Effect::CleanUp => {
                let is_asked = matches!(cause, Cause::Join(_) | Cause::Leave);
                self.check(
                    is_asked || self.disk.state.is_none(),
                    "a membership is deleted",
                );
                self.check(
                    self.memory.running.is_none(),
                    "a running node loses its files",
                );
                (self.disk, self.memory) = Default::default();
            }
            Effect::Listen => *found = self.memory.running,
            Effect::Launch => return self.launch(found.unwrap()),
            Effect::JoinGroup => return self.join_group(),
            Effect::TryJoinGroup if !self.fault(30) => _ = self.join_group(),
            Effect::Activate => {
                self.status = Some(Status::Active(self.memory.running.unwrap().role));
                self.memory.retry = None;
            }
            Effect::Lock => self.status = Some(Status::Locked),
            Effect::LeaveGroup if !self.fault(30) => self.record.member = None,
            Effect::Stop => {
                let stopped = self.memory.running.take();
                *found = found.or(stopped);
            }
            _ => {}
        }
        Input::Done
    }

    fn stored(&self) -> Option<Found> {
        Some(Found {
            role: self.disk.certificate?,
            raft: self.disk.state?,
            is_unstored: false,
        })
    }

    fn launch(&mut self, found: Found) -> Input {
        self.check(self.memory.running.is_none(), "two nodes run");
        self.check(
            self.disk.certificate == Some(found.role),
            "the role is not the certificate's",
        );
        if found.role == Manager {
            self.check(
                self.memory.is_unlocked || !self.disk.lock,
                "a locked node runs a manager",
            );
            // As in `consensus`, a member that has lost its log does not start.
            let Some(raft) = found
                .raft
                .filter(|it| !it.joined || self.disk.log.is_some())
            else {
                return Input::Failed;
            };
            let is_new = self.disk.log.is_none() && !self.added.contains(&raft.id);
            self.check(
                is_new || self.disk.log == Some(raft.id),
                "a Raft ID outlives its log",
            );
            let is_stored = self.disk.state == Some(Some(raft));
            self.check(is_stored, "the Raft ID is not on disk");
            self.disk.log = Some(raft.id);
        }
        self.memory.running = Some(found);
        Input::Done
    }

    fn join_group(&mut self) -> Input {
        let Some(Found {
            role: Manager,
            raft: Some(raft),
            ..
        }) = &mut self.memory.running
        else {
            return Input::Done;
        };
        if !raft.joined {
            if self.record.role != Manager {
                return Input::Failed;
            }
            raft.joined = true;
            (self.record.member, self.disk.state) = (Some(raft.id), Some(Some(*raft)));
            self.added.insert(raft.id);
        }
        Input::Done
    }

    fn start(&mut self, found: Option<Found>) {
        let cause = found.map_or(Cause::Open, |it| Cause::Start {
            is_unstored: it.is_unstored,
            role: it.role,
        });
        self.transition(cause, found);
    }

    /// What the daemon does by itself.
    fn background(&mut self) {
        let Some(status) = self.status else {
            return self.start(None);
        };
        let running = self.memory.running.and_then(|it| it.raft);
        let is_removed = running.is_none_or(|it| it.joined && self.record.member != Some(it.id));
        match status {
            Status::Locked if self.record.role == Worker => self.start(Some(Found {
                role: Worker,
                raft: None,
                is_unstored: true,
            })),
            Status::Retrying => {
                // A certificate that is due is renewed, unless that would change the role.
                if self.rng.chance(20)
                    && let Some(retry) = &mut self.memory.retry
                {
                    retry.is_unstored |= retry.role == self.record.role;
                }
                self.start(self.memory.retry);
                let is_manager = self.memory.retry.is_some_and(|it| it.role == Manager);
                if let Some(found) = self.stored().filter(|_| is_manager) {
                    let is_joining = found.raft.is_some_and(|it| !it.joined);
                    self.transition(Cause::Repair { is_joining }, Some(found));
                }
            }
            Status::Active(Manager) if is_removed => {
                // A failed attempt has stopped the node, and the next one still has its state.
                let stopped = self.stored().filter(|_| running.is_none());
                self.transition(Cause::Removed, stopped);
            }
            _ => match status.role_change(self.record.role) {
                Some(cause) => self.transition(cause, None),
                None => _ = self.join_group(),
            },
        }
    }

    fn admits(&self, command: Command) -> bool {
        self.status.is_some_and(|it| it.admit(command).is_ok())
    }

    fn unlock(&mut self) {
        if self.status == Some(Status::Locked) {
            self.memory.is_unlocked = true;
            self.start(None);
        }
    }

    fn act(&mut self) {
        let role = *self.rng.pick(&[Worker, Manager]);
        match self.rng.below(20) {
            0..=2 if self.admits(Command::Enter) => {
                self.check(self.disk.state.is_none(), "a member joins again");
                let (member, autolock) = (None, self.rng.chance(50));
                self.record = Record {
                    role,
                    member,
                    autolock,
                };
                let (raft, is_unstored) = (None, false);
                self.transition(
                    Cause::Join(role),
                    Some(Found {
                        role,
                        raft,
                        is_unstored,
                    }),
                );
            }
            3 if self.admits(Command::ForceLeave) => self.transition(Cause::Leave, None),
            4..=7 => self.assign(role),
            8 => self.crash(),
            9 => {
                self.crash();
                self.disk.log = None;
            }
            10 | 11 => self.unlock(),
            _ => self.background(),
        }
    }

    fn run(&mut self) {
        (0..ACTIONS).for_each(|_| self.act());
        self.has_faults = false;
        // The documented repair of a member that has lost its log.
        if self.record.member.is_some() && self.disk.log.is_none() {
            self.assign(Worker);
            self.assign(Manager);
        }
        for _ in 0..CALM_PASSES {
            self.background();
            self.unlock();
        }
        if self.status != Some(Status::Inactive) {
            let role = self.record.role;
            self.check(
                self.status == Some(Status::Active(role)),
                "the node lacks its role",
            );
            let is_member = self.record.member.is_some() && self.record.member == self.disk.log;
            self.check(
                is_member == (role == Manager),
                "the group does not match the role",
            );
        }
    }
}

fn can_fail(effect: Effect) -> bool {
    use Effect::*;
    let asks = [
        ReadState,
        ReadLock,
        ReadIdentity,
        ReadRaftId,
        Renew,
        AskIfLeftOut,
    ];
    let writes = [
        StoreState,
        StoreIdentity,
        PrepareLock,
        RemoveLock,
        RemoveLog,
        SetLogAside,
        Wipe,
    ];
    let starts = [FormGroup, Listen, Launch, JoinGroup];
    asks.contains(&effect) || writes.contains(&effect) || starts.contains(&effect)
}

#[test]
fn a_node_reaches_its_role_through_failures_and_crashes() {
    let seeds = crate::tests::seeds(SEEDS);
    let mut seen = BTreeSet::new();
    for seed in seeds.clone() {
        let mut world = World {
            rng: Rng::new(seed),
            has_faults: true,
            status: None,
            disk: Disk::default(),
            memory: Memory::default(),
            record: Record::default(),
            ids: 0,
            added: BTreeSet::new(),
            trace: vec![format!("seed {seed}")],
            seen: BTreeSet::new(),
        };
        world.run();
        seen.append(&mut world.seen);
    }
    let expected = [
        "Join(Manager): Failed",
        "Promote: Changed(Manager)",
        "Promote: Deferred(Manager)",
        "Demote: Changed(Worker)",
        "Removed: Changed(Manager)",
        "Removed: Deferred(Worker)",
        "Repair { is_joining: false }: Changed(Manager)",
        "Repair { is_joining: true }: Changed(Worker)",
        "Leave: Done",
    ];
    let is_covered = expected.iter().all(|it| seen.contains(*it));
    assert!(seeds.count() < SEEDS as usize || is_covered, "{seen:#?}");
}

#[test]
fn each_status_refuses_its_commands() {
    use lifecycle::Refusal::*;
    let commands = [
        Command::Enter,
        Command::Leave,
        Command::ForceLeave,
        Command::ForceNewCluster,
        Command::ChangeAddress,
    ];
    let refusals = |status: Status| commands.map(|it| status.admit(it).err());
    let (inside, outside) = (Some(InSwarm), Some(NotInSwarm));
    assert_eq!(
        refusals(Status::Inactive),
        [None, outside, outside, outside, outside]
    );
    assert_eq!(
        refusals(Status::Pending),
        [inside, outside, outside, outside, outside]
    );
    let locked = [
        inside,
        Some(LockedWithoutForce),
        None,
        Some(Locked),
        Some(Locked),
    ];
    assert_eq!(refusals(Status::Locked), locked);
    assert_eq!(
        refusals(Status::Removed),
        [inside, None, None, None, Some(Removed)]
    );
    for status in [Status::Active(Worker), Status::Retrying] {
        assert_eq!(refusals(status), [inside, None, None, None, None]);
    }
}
