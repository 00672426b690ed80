//! What a client needs to go on with another manager.

use crate::macros::go_json;

/// The header that identifies a write, with 32 hexadecimal digits. The swarm applies it once for each user and URL.
pub const REQUEST_ID: &str = "starling-request-id";
/// The header of a repeated write: a `LastRequest` from before the first attempt. The write is refused if the swarm no
/// longer remembers all requests since.
pub const REPEAT_AFTER: &str = "starling-repeat-after";

go_json! {
    /// The response of a manager that has a quorum, and honours `Starling-Request-Id`.
    pub struct Quorum {
        cluster_id: String = "ClusterID",
        /// The manager that responds.
        node_id: String = "NodeID",
        managers: Vec<ManagerEndpoint> = "Managers",
        /// The value for `Starling-Repeat-After`.
        last_request: String = "LastRequest",
    }

    /// Where a client reaches a manager.
    pub struct ManagerEndpoint {
        node_id: String = "NodeID",
        /// Empty if the swarm does not serve users.
        host: String = "Host",
    }
}
