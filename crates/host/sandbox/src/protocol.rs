//! The wire format between daemon and supervisor: frames of a little-endian `u32` length and that
//! many bytes of JSON, over a Unix stream socket. Both sides ignore unknown fields.
//!
//! The supervisor first sends the versions that it supports, [`OLDEST_PROTOCOL`] to [`NEWEST_PROTOCOL`]. The client
//! replies with [`Request::Greet`] and the newest version that both support.
//!
//! A supervisor outlives any number of upgrades, so the oldest version is raised only with a reason. Of an even older
//! supervisor, the client uses just the hello, [`Request::List`] and [`Request::Shutdown`], which never change.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::identity::FileIdentity;
use crate::lease::{Fencing, VolumeLease};
use crate::spec::{ContainerSpec, ExecSpec};
use crate::state::{ContainerState, ExecResult, Exit, FreezeEnd};
use crate::streams::{Process, Session, SessionState, TerminalSize, Wanted};

/// The oldest supported protocol version, which dates from 0.4.0.
pub(crate) const OLDEST_PROTOCOL: u32 = 6;
/// The newest supported protocol version.
pub(crate) const NEWEST_PROTOCOL: u32 = 6;
/// The level of exec features that the supervisor supports. Container specs need no level, because containers
/// are only started under a supervisor that runs the daemon's own executable.
pub(crate) const FEATURE_LEVEL: u32 = 2;
/// The first level (0.8.0) at which [`Request::KillExec`] hides the killed processes from the container's process 1.
pub(crate) const REAPER_LEVEL: u32 = 2;
/// The maximum frame size, 32 MiB, which keeps a broken peer from causing unbounded allocation. It fits a spec with
/// about twenty secrets (500 KiB each) and configs (1000 KiB each) in base64, plus long arguments and environment
/// (which the kernel limits to 2 MiB together by default).
pub(crate) const MAX_FRAME: usize = 32 << 20;
/// The size of each frame's length prefix.
pub(crate) const HEADER: usize = 4;
/// The name of the socket in the exec root.
pub(crate) const SOCKET_NAME: &str = "supervisor.sock";

/// Daemon to supervisor.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RequestFrame {
    /// Chosen by the client; the reply carries it.
    pub(crate) seq: u64,
    pub(crate) request: Request,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Start(Box<ContainerSpec>),
    List,
    Signal {
        id: String,
        signal: i32,
    },
    KillAll {
        id: String,
    },
    /// Does not affect a later run.
    Acknowledge {
        id: String,
        run: u64,
    },
    /// The reply is [`Reply::NotYet`] until all processes are frozen.
    Freeze {
        id: String,
    },
    Thaw {
        id: String,
    },
    /// Freezes containers for at most `limit_ms` from the first request with this number, which is the client's own. The
    /// reply is [`Reply::NotYet`] until all processes are frozen.
    Hold {
        hold: u64,
        ids: Vec<String>,
        limit_ms: u64,
    },
    /// The reply is [`Reply::HoldEnded`].
    Release {
        hold: u64,
    },
    /// Changes this lease in the containers that have it. A deadline never becomes earlier.
    Lease(VolumeLease),
    /// Kills the containers that write to a volume of this name.
    Revoke {
        name: String,
    },
    Shutdown,
    /// The request's `seq` identifies the exec on this connection.
    Exec {
        id: String,
        exec: Box<ExecSpec>,
        /// Without a session, the process is killed when this connection closes.
        session: Option<Session>,
    },
    /// Lists the running sessions and the most recently exited ones.
    Sessions,
    /// The reply is sent when the session has exited.
    AwaitSession {
        id: String,
    },
    /// Connects a copy of this client socket to a process's streams, now or when the process starts.
    Attach {
        target: Target,
        descriptor: i32,
        wanted: Wanted,
    },
    Resize {
        target: Target,
        size: TerminalSize,
    },
    /// `exec` is the `seq` of its request.
    KillExec {
        exec: u64,
    },
    /// Sets the protocol version for this client, and how long containers that are rescheduled elsewhere keep running
    /// without a daemon.
    Greet {
        protocol: u32,
        absence_limit_ms: u64,
    },
    /// This client's daemon is exiting, which starts the absence timer.
    Leave,
    /// The host is shutting down: stops all containers, each by its rule, and rejects further starts.
    StopAll,
    /// Has no effect. A daemon of 0.7.0 sends it, with an empty list, whenever it has adopted containers.
    Watch(Vec<()>),
    /// Holds a copy of this client descriptor for the next daemon.
    Keep {
        name: String,
        descriptor: i32,
        /// Whether the supervisor accepts and immediately closes every connection to this listening socket, which shows
        /// other nodes that it is alive.
        answered: bool,
    },
    /// Like `Keep`, for a daemon's listener. While no daemon is connected, connections are accepted and closed.
    KeepListener {
        name: String,
        descriptor: i32,
    },
    /// Lists the held sockets by name, with their descriptors in the supervisor's process.
    Kept,
    /// Closes the socket held under this name. Succeeds if there is none.
    Forget {
        name: String,
    },
}

/// A process on this host.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Target {
    pub(crate) container: String,
    pub(crate) process: Process,
}

/// Supervisor to daemon.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ServerFrame {
    /// First frame of a connection.
    Hello {
        /// [`OLDEST_PROTOCOL`].
        protocol: u32,
        /// [`NEWEST_PROTOCOL`]. Absent if the supervisor supports only the oldest.
        #[serde(default)]
        newest: Option<u32>,
        /// The supervisor's executable.
        #[serde(default)]
        program: Option<FileIdentity>,
        pid: i32,
        /// [`FEATURE_LEVEL`].
        #[serde(default)]
        level: u32,
    },
    Reply {
        seq: u64,
        result: Result<Reply, Refusal>,
    },
    Exited {
        id: String,
        exit: Exit,
    },
    Fencing {
        id: String,
        run: u64,
        fencing: Fencing,
    },
    /// Sent only to the requesting client. `exec` is the `seq` of its request.
    ExecEnded {
        exec: u64,
        result: ExecResult,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Done,
    NotYet,
    HoldEnded(FreezeEnd),
    Started {
        pid: i32,
        start_time: u64,
        started_at: u64,
    },
    Containers(Vec<ContainerState>),
    ExecStarted {
        pid: i32,
    },
    Kept(Vec<(String, i32)>),
    Attached {
        at: u64,
    },
    Sessions(Vec<SessionState>),
    SessionEnded {
        exit_code: i32,
    },
}

/// Why a request was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Refusal {
    pub(crate) kind: RefusalKind,
    pub(crate) message: String,
    /// Docker's exit code of a container that could not be started: 126, 127 or 128.
    #[serde(default)]
    pub(crate) exit_code: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RefusalKind {
    NoSuchContainer,
    AlreadyExists,
    InvalidSpec,
    SetupFailed,
    Conflict,
    NotRunning,
    NoLease,
}

impl Refusal {
    pub(crate) fn not_running(id: &str) -> Self {
        Refusal::new(
            RefusalKind::NotRunning,
            format!("container {id} is not running"),
        )
    }

    pub(crate) fn new(kind: RefusalKind, message: impl Into<String>) -> Self {
        Refusal {
            kind,
            message: message.into(),
            exit_code: 128,
        }
    }
}

/// Why a frame cannot be read.
#[derive(Debug, Error)]
pub(crate) enum FrameError {
    #[error("a frame of {0} bytes is longer than the limit of {MAX_FRAME}")]
    TooLong(usize),
    #[error("a frame does not contain the expected JSON")]
    Json(#[from] serde_json::Error),
}

/// Encodes a message with its length prefix.
pub(crate) fn encode<T: Serialize>(message: &T) -> Result<Vec<u8>, FrameError> {
    let mut frame = vec![0; HEADER];
    serde_json::to_writer(&mut frame, message)?;
    let length = frame.len() - HEADER;
    if length > MAX_FRAME {
        return Err(FrameError::TooLong(length));
    }
    let length = u32::try_from(length).expect("MAX_FRAME fits in 32 bits");
    frame[..HEADER].copy_from_slice(&length.to_le_bytes());
    Ok(frame)
}

/// Length of the body that follows this header.
pub(crate) fn body_length(header: [u8; HEADER]) -> Result<usize, FrameError> {
    let length = u32::from_le_bytes(header) as usize;
    if length > MAX_FRAME {
        return Err(FrameError::TooLong(length));
    }
    Ok(length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_carry_their_length() {
        let frame = encode(&ServerFrame::Hello {
            protocol: 1,
            newest: Some(3),
            program: None,
            pid: 7,
            level: 2,
        })
        .unwrap();
        let header = frame[..HEADER].try_into().unwrap();
        assert_eq!(body_length(header).unwrap(), frame.len() - HEADER);
        let body: serde_json::Value = serde_json::from_slice(&frame[HEADER..]).unwrap();
        assert_eq!(
            body,
            serde_json::json!({"Hello": {"protocol": 1, "newest": 3, "program": null, "pid": 7, "level": 2}})
        );
    }

    #[test]
    fn a_frame_above_the_limit_is_refused() {
        let header = u32::try_from(MAX_FRAME + 1).unwrap().to_le_bytes();
        assert!(matches!(body_length(header), Err(FrameError::TooLong(n)) if n == MAX_FRAME + 1));
    }

    #[test]
    fn the_empty_watch_list_of_0_7_0_is_understood() {
        let frame = serde_json::from_str::<RequestFrame>(r#"{"seq":1,"request":{"Watch":[]}}"#);
        assert!(matches!(frame.unwrap().request, Request::Watch(_)));
    }

    #[test]
    fn unknown_fields_are_ignored() {
        let later = r#"{"seq":3,"request":{"Signal":{"id":"a","signal":9,"whole_group":true}},"trace":"x"}"#;
        let frame: RequestFrame = serde_json::from_str(later).unwrap();
        assert!(
            matches!(frame.request, Request::Signal { ref id, signal: 9 } if id == "a"),
            "{frame:?}"
        );
    }
}
