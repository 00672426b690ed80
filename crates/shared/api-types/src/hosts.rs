//! How full a swarm's hosts are, and how its volumes have gone from one to another.

use crate::Timestamp;
use crate::macros::go_json;

go_json! {
    /// What a node has last measured. Sizes are in bytes.
    pub struct NodeUsage {
        node_id: String = "NodeID",
        memory_total: u64 = "MemoryTotal",
        /// What further tasks could get.
        memory_available: u64 = "MemoryAvailable",
        /// The memory that the scheduler counts for its tasks.
        memory_load: u64 = "MemoryLoad",
        /// The size of the data root's file system.
        disk_total: u64 = "DiskTotal",
        disk_available: u64 = "DiskAvailable",
        /// The services and containers that use most memory, the largest first.
        largest: Vec<MemoryUser> = "Largest",
    }

    /// A plain container, or all tasks of a service on one node.
    pub struct MemoryUser {
        name: String = "Name",
        bytes: u64 = "Bytes",
    }

    /// One volume's failover or move.
    pub struct Relocation {
        /// The volumes that went together have the same.
        id: String = "ID",
        volume: String = "Volume",
        stack: String = "Stack" omitempty,
        at: Timestamp = "At",
        /// `failover` or `move`.
        kind: String = "Kind",
        /// The name of the host that had the volume.
        from: String = "From",
        to: String = "To",
        /// `request`, `drain`, `stack`, `reboot`, `undo`, `full-disk`, `shutdown`, `daemon-away`, `silent` or `broken`.
        cause: String = "Cause",
        /// The cause in words.
        reason: String = "Reason",
        /// The nanoseconds until a task ran with the volume again. Absent if none has, or none ran before.
        pause: Option<i64> = "Pause" omitempty,
        /// The nanoseconds of writes that may be lost; 0 if all commits were kept.
        age: i64 = "Age",
        /// The loss in words.
        loss: String = "Loss",
    }

    /// A move of volumes that would even out the hosts.
    pub struct SuggestedMove {
        /// They move together, so a move of the first takes the others along.
        volumes: Vec<String> = "Volumes",
        from_node_id: String = "FromNodeID",
        to_node_id: String = "ToNodeID",
    }
}
