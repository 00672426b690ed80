//! The standby copies of claimed volumes, which Docker lacks.

use crate::Timestamp;
use crate::macros::go_json;

/// The label of a service whose claimed volumes get standby copies.
pub const STANDBY_LABEL: &str = "starling.standby";

go_json! {
    /// The standbys of a claimed volume.
    pub struct VolumeStandbys {
        /// The wanted number; 0 after the label was removed.
        copies: u32 = "Copies",
        /// The nanoseconds between two snapshots.
        every: i64 = "Every",
        /// The nanoseconds of writes that an automatic failover may lose.
        max_loss: i64 = "MaxLoss",
        automatic: bool = "Automatic",
        /// What waits for the standbys: each `commit` or each `write`. Empty if they get rounds.
        sync: String = "Sync" omitempty,
        /// Whether the stack's output waits for the standbys, in place of each write.
        output_commit: bool = "OutputCommit" omitempty,
        /// Why each write waits instead.
        wait_reason: String = "WaitReason" omitempty,
        /// Whether writers wait while no standby is in step.
        needs_standby: bool = "NeedsStandby" omitempty,
        /// The volumes that are copied and fail over together.
        volumes: Vec<String> = "Volumes",
        /// Why there are fewer members than `Copies`.
        shortage: String = "Shortage" omitempty,
        /// Why no automatic failover begins although the claim's node is down or cannot use the volume.
        obstacle: String = "Obstacle" omitempty,
        members: Vec<StandbyMember> = "Members",
        /// The current or last failover.
        failover: Option<VolumeFailover> = "Failover" omitempty,
    }

    /// A node that keeps a standby copy.
    pub struct StandbyMember {
        node_id: String = "NodeID",
        host: String = "Host",
        /// Whether the node is up and has just reported.
        reachable: bool = "Reachable",
        /// The age of its snapshot in nanoseconds; absent until it has reported a complete one to this leader.
        age: Option<i64> = "Age" omitempty,
        /// The size of that snapshot.
        bytes: u64 = "Bytes",
        /// Whether its snapshot is too old, its first round has failed, or its node is silent.
        overdue: bool = "Overdue",
        /// Whether it is synchronous, and has all commits.
        in_step: bool = "InStep" omitempty,
        /// Why its last round has failed.
        error: String = "Error" omitempty,
    }

    /// A failover to a standby.
    pub struct VolumeFailover {
        id: String = "ID",
        from: String = "From",
        to: String = "To",
        /// `waiting`, `done` or `failed`. The last two are final.
        phase: String = "Phase",
        /// When it entered that phase.
        at: Timestamp = "At",
        /// The age of the copy in nanoseconds, when it took over; 0 if it had all writes.
        age: Option<i64> = "Age" omitempty,
        error: String = "Error" omitempty,
    }
}
