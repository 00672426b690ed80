//! One transition of a node, from its cause to its end.
//!
//! The disk is consistent after a crash between any two effects. The state file is written last when a node joins. A
//! manager's Raft ID is written before its certificate and removed after it, unless the group has removed that ID.

use crate::Effect::{self, *};
use crate::Input;
use model::Role;
use std::collections::VecDeque;

/// Why a transition begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The node starts from what is on disk: after a restart of the daemon, or when it is unlocked.
    Open,
    /// The node starts from a state and an identity that are in memory.
    Start {
        /// Whether they are not on disk yet.
        is_unstored: bool,
        /// The role of the identity.
        role: Role,
    },
    /// The node has its first certificate, with this role.
    Join(Role),
    /// The leader has made this worker a manager.
    Promote,
    /// The leader has made this manager a worker.
    Demote,
    /// The Raft group has removed this manager, which was running.
    Removed,
    /// This manager cannot run, and the group may have removed it.
    Repair {
        /// Whether the group has yet to add its Raft ID.
        is_joining: bool,
    },
    /// The node leaves the swarm.
    Leave,
}

/// What the node does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// It carries this out, and passes the result to [`Machine::step`].
    Do(Effect),
    /// The transition is over.
    End(End),
}

/// How a transition has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Nothing is left to do.
    Done,
    /// The node runs in this new role.
    Changed(Role),
    /// The node has this new role, but has failed to start in it. It retries with [`Cause::Start`].
    Deferred(Role),
    /// The CA does not know yet that the node has this role. Nothing has changed.
    NotIssued(Role),
    /// An effect has failed.
    Failed,
}

/// The state of a transition.
#[derive(Debug)]
pub struct Machine {
    cause: Cause,
    /// The first one is being carried out.
    effects: VecDeque<Effect>,
    /// The end, unless an effect fails.
    end: End,
    /// Whether the node uses its new identity, so that it cannot return to the old role.
    has_switched: bool,
}

impl Machine {
    /// Begins a transition.
    pub fn new(cause: Cause) -> Machine {
        let mut machine = Machine {
            cause,
            effects: VecDeque::new(),
            end: End::Done,
            has_switched: false,
        };
        match cause {
            Cause::Open => machine.then(&[ReadState]),
            Cause::Start { is_unstored, role } => {
                // A repair that failed since the last attempt may have given up the ID.
                if role == Role::Manager {
                    machine.then(&[ReadRaftId]);
                }
                if is_unstored {
                    machine.store(role);
                }
                machine.start();
            }
            Cause::Join(role) => machine.join(role),
            Cause::Promote | Cause::Demote | Cause::Removed | Cause::Repair { .. } => {
                machine.then(&[Renew]);
            }
            // A leader steps down first, so that its successor replaces this node's tasks while they stop.
            Cause::Leave => machine.then(&[StepDown, StopAgent, LeaveGroup, Stop, Wipe]),
        }
        machine
    }

    /// What the node has to do now.
    pub fn output(&self) -> Output {
        let next = self.effects.front().copied();
        next.map_or(Output::End(self.end), Output::Do)
    }

    /// Takes the result of the present effect, and returns what follows.
    pub fn step(&mut self, input: Input) -> Output {
        match (self.effects.pop_front(), input) {
            (Some(effect), Input::Failed) => self.fail(effect),
            // Without the state file, all other files are leftovers of an unfinished init, join or leave.
            (Some(ReadState), Input::Answer(false)) => self.then(&[Wipe]),
            (Some(ReadState), Input::Answer(true)) => self.then(&[ReadLock]),
            (Some(ReadLock), Input::Answer(true)) => self.then(&[Lock]),
            (Some(ReadLock), Input::Answer(false)) => {
                self.then(&[ReadIdentity]);
                self.start();
            }
            (Some(Renew), Input::Issued(role)) => self.follow(role),
            (Some(AskIfLeftOut), Input::Answer(true)) => self.start_over(Role::Manager),
            (Some(AskIfLeftOut), Input::Answer(false)) if self.cause == Cause::Removed => {
                self.end = End::NotIssued(Role::Worker);
            }
            (Some(UseIdentity | UseUnstoredIdentity), _) => self.has_switched = true,
            _ => {}
        }
        self.output()
    }

    fn then(&mut self, effects: &[Effect]) {
        self.effects.extend(effects);
    }

    fn fail(&mut self, effect: Effect) {
        self.effects.clear();
        self.end = match self.end {
            End::Changed(role) if self.has_switched => End::Deferred(role),
            _ => End::Failed,
        };
        match (self.cause, effect) {
            (Cause::Join(_), Wipe) => {}
            (Cause::Join(_), JoinGroup) => self.then(&[LeaveGroup, Stop, CleanUp]),
            (Cause::Join(_), _) => self.then(&[CleanUp]),
            _ => {}
        }
    }

    /// A node's role follows its certificate.
    fn follow(&mut self, issued: Role) {
        match (self.cause, issued) {
            (Cause::Promote, Role::Manager) => self.promote(),
            (Cause::Promote, Role::Worker) => self.end = End::NotIssued(Role::Manager),
            (Cause::Demote, Role::Manager) => self.end = End::NotIssued(Role::Worker),
            (Cause::Repair { .. }, Role::Worker) => self.start_over(Role::Worker),
            (_, Role::Worker) => {
                self.then(&[Stop, DropRaftId]);
                self.switch(Role::Worker);
            }
            // The group cannot have removed an ID that it has yet to add.
            (Cause::Repair { is_joining: true }, Role::Manager) => {}
            // The node may have been promoted again before it learned of its demotion.
            (_, Role::Manager) => self.then(&[AskIfLeftOut]),
        }
    }

    fn join(&mut self, role: Role) {
        self.then(&[Wipe]);
        if role == Role::Manager {
            self.then(&[NewRaftId, PrepareLock]);
        }
        // The state is stored before the group is joined, so that acknowledged entries are found after a restart.
        self.then(&[StoreIdentity, StoreState, Launch, JoinGroup, Activate]);
    }

    fn promote(&mut self) {
        // The port may be in use, so it is bound before anything changes. Raft IDs are never reused, so any log from an
        // earlier time as a manager belongs to another ID.
        self.then(&[Listen, RemoveLog, PrepareLock]);
        self.then(&[NewRaftId, StoreState, StoreIdentity, UseIdentity]);
        self.then(&[Stop, Launch, TryJoinGroup, Activate]);
        self.end = End::Changed(Role::Manager);
    }

    /// Gives up a Raft ID that the group has removed, and then its log. In this order, a crash leaves no ID with a log
    /// that is not its own.
    fn start_over(&mut self, role: Role) {
        self.then(&[Stop, DropRaftId, DropForcedCluster, StoreState]);
        self.then(match self.cause {
            // After a forced new cluster, a log that could not be used may have the only copy of the last changes.
            Cause::Repair { .. } => &[SetLogAside],
            _ => &[RemoveLog],
        });
        if role == Role::Manager {
            self.then(&[NewRaftId, StoreState]);
        }
        self.then(&[ResetRetries]);
        self.switch(role);
    }

    /// Takes the role immediately, even if the disk is full.
    fn switch(&mut self, role: Role) {
        self.then(&[UseUnstoredIdentity]);
        self.store(role);
        self.start();
        self.end = End::Changed(role);
    }

    fn store(&mut self, role: Role) {
        self.then(&[StoreIdentity, StoreState]);
        // A manager has no Raft ID during a repair, but its log is yet to be set aside and its key needs the lock file.
        if role == Role::Worker {
            self.then(&[RemoveLog, RemoveLock]);
        }
        self.then(&[MarkStored]);
    }

    fn start(&mut self) {
        self.then(&[FormGroup, Launch, Activate]);
    }
}
