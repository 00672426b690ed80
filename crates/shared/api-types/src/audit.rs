//! `GET /audit`, which Docker lacks.

use crate::Timestamp;
use crate::macros::go_json;

go_json! {
    /// The records of one log, oldest first.
    pub struct AuditList {
        /// `swarm` or `local`: the cluster's log or the host's.
        scope: String = "Scope",
        records: Vec<AuditRecord> = "Records",
    }

    /// One thing that a user did or tried. It is also a line of a host's audit files.
    pub struct AuditRecord {
        time: Timestamp = "Time",
        user: String = "User",
        /// Such as `service.update`.
        action: String = "Action",
        object: String = "Object" omitempty,
        /// Whether the user lacked the right.
        refused: bool = "Refused" omitempty,
    }
}
