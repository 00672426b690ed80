//! The wire format between daemon and supervisor: frames of a little-endian `u32` length and that
//! many bytes of JSON, over a unix stream socket. Both sides ignore fields that they do not know.
//!
//! The supervisor speaks first and says which protocols it knows, [`OLDEST_PROTOCOL`] to [`NEWEST_PROTOCOL`]. The client
//! answers with [`Request::Greet`] and the newest one that both know. One that does not answer speaks the oldest.
//!
//! | protocol | since | what it has |
//! |---|---|---|
//! | 1 | 0.1.0 | start, list, signals, acknowledgements, programs that join |
//! | 2 | 0.2.0 | `Greet`, `Leave`, `StopAll`, `Watch`: containers end without a daemon |
//! | 3 | 0.2.0 | `Keep`, `Kept`, `Forget`: sockets outlive a daemon |
//! | 4 | 0.2.0 | numbered runs, `Freeze`, `Thaw`, `Attach`, `Resize`, sessions |
//! | 5 | 0.3.0 | `KeepListener`; `KillAll` also ends a start that waits for its turn |

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::identity::FileIdentity;
use crate::spec::{ContainerSpec, ExecSpec};
use crate::state::{ContainerState, ExecResult, Exit};
use crate::stopping::StopRule;
use crate::streams::{Process, Session, SessionState, TerminalSize, Wanted};

/// The oldest protocol that both sides still speak.
pub(crate) const OLDEST_PROTOCOL: u32 = 1;
/// The newest one.
pub(crate) const NEWEST_PROTOCOL: u32 = 5;
/// What the supervisor can do for programs that join a container; 0 when it does not say. A container is only
/// started under a supervisor of the daemon's own program, so its spec needs no level.
pub(crate) const FEATURE_LEVEL: u32 = 1;
/// Longest frame in bytes: a spec with some twenty secrets (500 KiB each) and configs (1000 KiB each)
/// in base64, and with long arguments and environment (the kernel's own limit for both together is
/// 2 MiB by default), fits; a broken peer cannot make us allocate without end. 32 MiB.
pub(crate) const MAX_FRAME: usize = 32 << 20;
/// Bytes of the length in front of each frame.
pub(crate) const HEADER: usize = 4;
/// Name of the socket in exec_root.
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
    /// Does nothing to a later run.
    Acknowledge {
        id: String,
        #[serde(default = "crate::state::first_run")]
        run: u64,
    },
    /// Answered with [`Reply::NotYet`] until all processes stand still.
    Freeze {
        id: String,
    },
    Thaw {
        id: String,
    },
    Shutdown,
    /// Its `seq` names it from then on, on this connection.
    Exec {
        id: String,
        exec: Box<ExecSpec>,
        /// Without one it ends with this connection.
        #[serde(default)]
        session: Option<Session>,
    },
    /// Those that run, and the last ones that ended.
    Sessions,
    /// Answered when it has ended.
    AwaitSession {
        id: String,
    },
    /// A copy of this socket of the client's process gets the streams of a process, now or when that starts.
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
    /// The protocol that this client speaks from now on, and how long containers that are replaced
    /// elsewhere wait for a daemon.
    Greet {
        protocol: u32,
        absence_limit_ms: u64,
    },
    /// This client's daemon ends, and the time until it has to be back begins.
    Leave,
    /// The host shuts down: all containers are stopped, each by its rule, and none is started any more.
    StopAll,
    /// Containers of an older supervisor that does not stop them by itself: this one does. Replaces
    /// what was said before.
    Watch(Vec<Ward>),
    /// Holds a copy of this descriptor of the client's process, for the next one.
    Keep {
        name: String,
        descriptor: i32,
        /// It listens, and every connection to it is taken and closed at once: others see by it that this supervisor
        /// lives.
        #[serde(default)]
        answered: bool,
    },
    /// The same for a socket on which daemons accept. While none is connected, connections to it are taken and closed at once.
    KeepListener {
        name: String,
        descriptor: i32,
    },
    /// What is held, by name, with the descriptors in the supervisor's process.
    Kept,
    /// Closes what is held under this name; nothing there is no error.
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

/// A container of another supervisor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ward {
    pub(crate) id: String,
    pub(crate) pid: i32,
    pub(crate) start_time: u64,
    pub(crate) cgroup: String,
    pub(crate) stop: StopRule,
}

/// Supervisor to daemon.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ServerFrame {
    /// First frame of a connection.
    Hello {
        /// [`OLDEST_PROTOCOL`].
        protocol: u32,
        /// [`NEWEST_PROTOCOL`]; absent when there is only the other one.
        #[serde(default)]
        newest: Option<u32>,
        /// The file that it was started from.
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
    /// To who asked for it only; `exec` is the `seq` of its request.
    ExecEnded {
        exec: u64,
        result: ExecResult,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Done,
    NotYet,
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

/// Why a request was not done.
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
    #[error("a frame is not the JSON that was expected")]
    Json(#[from] serde_json::Error),
}

/// A message with its length in front.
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
    fn unknown_fields_are_ignored() {
        let later = r#"{"seq":3,"request":{"Signal":{"id":"a","signal":9,"whole_group":true}},"trace":"x"}"#;
        let frame: RequestFrame = serde_json::from_str(later).unwrap();
        assert!(
            matches!(frame.request, Request::Signal { ref id, signal: 9 } if id == "a"),
            "{frame:?}"
        );
    }
}
