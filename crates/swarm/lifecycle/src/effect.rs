//! The steps of a transition, and their results.

use model::Role;

/// One step. "The state" is the transition's copy of the state file, and "the identity" the certificate that it got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Reads the state file, and answers whether it exists.
    ReadState,
    /// Answers whether the keys on disk need the unlock key.
    ReadLock,
    /// Reads the stored identity, and lets the agent use it.
    ReadIdentity,
    /// Replaces the Raft ID of the state by that of the state file, if any, unless they are the same.
    ReadRaftId,
    /// Asks the CA for a certificate. The result is [`Input::Issued`].
    Renew,
    /// Answers whether the swarm has this node as a manager that is not in the Raft group.
    AskIfLeftOut,

    /// Puts a new Raft ID in the state. Cannot fail.
    NewRaftId,
    /// Takes the Raft ID out of the state. Cannot fail.
    DropRaftId,
    /// Takes the remains of a forced new cluster out of the state. Cannot fail.
    DropForcedCluster,
    /// Uses the identity, which is on disk.
    UseIdentity,
    /// Uses the identity before it is on disk, which may be full. Each start tries to store it. Cannot fail.
    UseUnstoredIdentity,
    /// Notes that the identity and its state are on disk. Cannot fail.
    MarkStored,
    /// Resets the delay between attempts to start. Cannot fail.
    ResetRetries,

    /// Writes the state file.
    StoreState,
    /// Writes the identity.
    StoreIdentity,
    /// Writes or removes the lock file, as the cluster's autolock requires.
    PrepareLock,
    /// Removes the lock file.
    RemoveLock,
    /// Deletes the Raft log.
    RemoveLog,
    /// Moves the Raft log to where the operator can find it.
    SetLogAside,
    /// Deletes all swarm state, starting with the state file.
    Wipe,
    /// As [`Effect::Wipe`], after a failure. Only logs its own failure.
    CleanUp,
    /// Completes a forced new cluster, if the state has one.
    FormGroup,

    /// Binds the manager's port.
    Listen,
    /// Starts the node in the role of its certificate.
    Launch,
    /// Has the Raft group add this manager. Does nothing on a worker.
    JoinGroup,
    /// As [`Effect::JoinGroup`], but only logs a failure: the running node keeps trying.
    TryJoinGroup,
    /// Makes the started node the active one. Cannot fail.
    Activate,
    /// Waits for the unlock key, and runs tasks with the standby identity. Cannot fail.
    Lock,
    /// Hands over the leadership, if this node has it. Cannot fail.
    StepDown,
    /// Stops the agent. Cannot fail.
    StopAgent,
    /// Has the Raft group remove this manager. Only logs a failure.
    LeaveGroup,
    /// Stops the node, if it runs. Cannot fail.
    Stop,
}

/// The result of an [`Effect`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    /// It was carried out.
    Done,
    /// The answer to its question.
    Answer(bool),
    /// The CA has issued a certificate for this role.
    Issued(Role),
    /// It failed.
    Failed,
}
