//! Container events, for `/events` and other subscribers.

use crate::record::ContainerRecord;
use std::sync::Arc;

/// How many events a subscriber may lag behind. A slower one misses events and receives a lag error.
pub(crate) const QUEUE: usize = 4096;

/// Something that happened to a container.
#[derive(Clone, Debug)]
pub struct ContainerEvent {
    /// The container.
    pub container: Arc<ContainerRecord>,
    /// What happened.
    pub action: ContainerAction,
    /// The time in nanoseconds since 1970.
    pub time: u64,
}

/// What can happen to a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContainerAction {
    /// It was created.
    Create,
    /// It was started.
    Start,
    /// A signal was sent to it.
    Kill {
        /// The signal number.
        signal: i32,
    },
    /// The kernel killed it, or a process of it, for lack of memory.
    Oom,
    /// It exited.
    Die {
        /// Exit code.
        exit_code: i32,
        /// How long it ran.
        ran: std::time::Duration,
    },
    /// It was stopped on request.
    Stop,
    /// Its health status changed.
    Health {
        /// Whether it became healthy rather than unhealthy.
        healthy: bool,
    },
    /// It was removed.
    Destroy,
    /// It was stopped and started on request.
    Restart,
    /// Its processes were paused.
    Pause,
    /// Its processes were resumed.
    Unpause,
    /// It was renamed.
    Rename {
        /// The previous name, without a slash.
        old_name: String,
    },
    /// Its limits or its restart policy were changed.
    Update,
    /// A client attached.
    Attach,
    /// A client detached with the detach keys.
    Detach,
    /// Its terminal was resized.
    Resize {
        /// Rows.
        height: u16,
        /// Columns.
        width: u16,
    },
    /// Its processes were listed.
    Top,
    /// Its files were exported.
    Export,
    /// Files were copied out of it.
    ArchivePath,
    /// Files were copied into it.
    ExtractToDir,
    /// It was committed to an image.
    Commit {
        /// The commit message.
        comment: String,
        /// The image.
        image_id: String,
        /// Its name, if any.
        image_ref: String,
    },
    /// An exec was created.
    ExecCreate {
        /// Id of the exec.
        id: String,
        /// The command and its arguments, separated by spaces.
        command: String,
    },
    /// An exec started.
    ExecStart {
        /// Id of the exec.
        id: String,
        /// The command and its arguments, separated by spaces.
        command: String,
    },
    /// An exec exited.
    ExecDie {
        /// Id of the exec.
        id: String,
        /// Exit code.
        exit_code: i32,
    },
    /// A client detached from an exec with the detach keys.
    ExecDetach {
        /// Id of the exec.
        id: String,
    },
}

impl ContainerAction {
    /// The name in Docker's API.
    pub fn name(&self) -> String {
        let word = match self {
            Self::Create => "create",
            Self::Start => "start",
            Self::Kill { .. } => "kill",
            Self::Oom => "oom",
            Self::Die { .. } => "die",
            Self::Stop => "stop",
            Self::Destroy => "destroy",
            Self::Restart => "restart",
            Self::Pause => "pause",
            Self::Unpause => "unpause",
            Self::Rename { .. } => "rename",
            Self::Update => "update",
            Self::Attach => "attach",
            Self::Detach => "detach",
            Self::Resize { .. } => "resize",
            Self::Top => "top",
            Self::Export => "export",
            Self::ArchivePath => "archive-path",
            Self::ExtractToDir => "extract-to-dir",
            Self::Commit { .. } => "commit",
            Self::ExecDie { .. } => "exec_die",
            Self::ExecDetach { .. } => "exec_detach",

            Self::Health { healthy: true } => "health_status: healthy",
            Self::Health { healthy: false } => "health_status: unhealthy",
            Self::ExecCreate { command, .. } => return format!("exec_create: {command}"),
            Self::ExecStart { command, .. } => return format!("exec_start: {command}"),
        };
        word.into()
    }

    /// The event's attributes in Docker's API.
    pub fn attributes(&self) -> Vec<(&'static str, String)> {
        match self.clone() {
            Self::Kill { signal } => vec![("signal", signal.to_string())],
            Self::Die { exit_code, ran } => vec![
                ("execDuration", ran.as_secs().to_string()),
                ("exitCode", exit_code.to_string()),
            ],
            Self::Rename { old_name } => vec![("oldName", format!("/{old_name}"))],
            Self::Resize { height, width } => {
                vec![("height", height.to_string()), ("width", width.to_string())]
            }
            Self::Commit {
                comment,
                image_id,
                image_ref,
            } => vec![
                ("comment", comment),
                ("imageID", image_id),
                ("imageRef", image_ref),
            ],
            Self::ExecCreate { id, .. } | Self::ExecStart { id, .. } | Self::ExecDetach { id } => {
                vec![("execID", id)]
            }
            Self::ExecDie { id, exit_code } => {
                vec![("execID", id), ("exitCode", exit_code.to_string())]
            }
            _ => Vec::new(),
        }
    }
}
