//! Task logs, as they are sent from the nodes to the client.

use crate::{NodeId, ServiceId, TaskId, Timestamp};

/// Selects log lines.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogOptions {
    /// Lines of the standard output.
    pub stdout: bool,
    /// Lines of the standard error.
    pub stderr: bool,
    /// Keep streaming new lines, and new tasks of the services, until the client disconnects.
    pub follow: bool,
    /// The number of most recent lines of each task; all when absent.
    pub tail: Option<u64>,
    /// Only lines from this time on.
    pub since: Option<Timestamp>,
    /// Only lines before this time.
    pub until: Option<Timestamp>,
    /// When following, send an empty line after the existing lines, so that the lines of several tasks can be sorted up
    /// to that point.
    pub mark: bool,
}

/// Selects the tasks whose logs are read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogSelector {
    /// All tasks of these services, including future ones when following.
    pub services: Vec<ServiceId>,
    /// These tasks.
    pub tasks: Vec<TaskId>,
}

/// The log that a node keeps of a task whose container it has removed, or its copy of the log of another node's task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptLog {
    /// The task.
    pub task: TaskId,
    /// Its service.
    pub service: ServiceId,
    /// Its replica; 0 in a global service.
    pub slot: u64,
    /// When the container was removed, or about when the copy last grew (node's clock).
    pub removed_at: Timestamp,
    /// In a copy, the task's node.
    pub origin: Option<NodeId>,
}

impl KeptLog {
    /// The logs of one node. Their list takes 35 kB, and is sent at each change.
    pub const MAX_PER_NODE: usize = 500;

    /// Whether its IDs are safe in a file's name and in the details of a line.
    pub fn is_valid(&self) -> bool {
        [self.task.as_str(), self.service.as_str()]
            .into_iter()
            .chain(self.origin.as_ref().map(NodeId::as_str))
            .all(|id| {
                (1..=crate::id::ID_LEN).contains(&id.len())
                    && id.bytes().all(|byte| byte.is_ascii_alphanumeric())
            })
    }
}

/// The stream that a line was written to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogStream {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

/// One line, or a part of a long one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogMessage {
    /// The task that wrote it.
    pub task: TaskId,
    /// Its service.
    pub service: ServiceId,
    /// The task's node.
    pub node: NodeId,
    /// The stream that it was written to.
    pub stream: LogStream,
    /// When it was written (node's clock).
    pub time: Timestamp,
    /// The bytes with their newline.
    pub data: Vec<u8>,
}
