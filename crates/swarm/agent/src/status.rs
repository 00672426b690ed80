//! The status that the agent publishes.

use model::Role;

/// The status of the session with the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgentStatus {
    /// Address of the leader while a session is up.
    pub leader: Option<String>,
    /// The last known addresses of all managers, to be used after a restart.
    pub managers: Vec<String>,
    /// The highest [epoch](model::backup::Recovery::epoch) that this node has seen, to be stored for the next start.
    pub epoch: u64,
    /// Why there is no session; empty while there is one.
    pub error: String,
    /// The last known desired role of this node, which its certificate should carry. `None` before the first session
    /// of this process.
    pub role: Option<Role>,
    /// Whether managers have reported for several seconds that this node is no longer in the cluster.
    pub refused: bool,
    /// Whether the leader has committed the shutdown of this node's daemon.
    pub left: bool,
}

/// What is shutting down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Leave {
    /// Nothing.
    #[default]
    No,
    /// This process. Tasks keep running until a daemon is back or the node stops them.
    Daemon,
    /// The host: its tasks are being stopped.
    Host,
}
