//! Finds the host's supervisors, or starts one.
//!
//! Each supervisor has its own directory: the exec root itself, or `supervisors/N` below it if the exec root was in use
//! when the supervisor started.

use std::ffi::OsString;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use tokio::io::{AsyncReadExt, BufReader};
use tokio::net::UnixStream;

use super::link::{Events, Hello, Link, ReadError, read_frame};
use super::{ClientError, ConnectError};
use crate::identity::FileIdentity;
use crate::protocol::{NEWEST_PROTOCOL, OLDEST_PROTOCOL, Request, SOCKET_NAME, ServerFrame};
use crate::state::{ContainerState, Status};
use crate::stopping::ABSENCE_LIMIT;
use crate::supervisor::EXIT_RUNNING;
use crate::supervisor_dirs;
use crate::systemd;

/// How long a new supervisor may take to start listening. It normally takes milliseconds, but it waits up to 10 s
/// when it has to kill the containers of a dead predecessor.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a supervisor may take to send its hello after it accepts a connection.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of connection attempts, and the pause between them, while a supervisor is starting or exiting. A killed
/// supervisor holds its lock until the kernel has torn it down.
const CONNECT_TRIES: u32 = 100;
const CONNECT_PAUSE: Duration = Duration::from_millis(20);
/// The maximum number of bytes of error output read from a supervisor that failed to start.
const MAX_START_OUTPUT: u64 = 16 << 10;

/// Where the supervisor runs and how to start one.
#[derive(Clone, Debug)]
pub struct SupervisorConfig {
    /// A directory on a tmpfs for the socket and the records, created with mode 0700 if absent. It is empty after a
    /// reboot.
    pub exec_root: PathBuf,
    /// The executable that contains [`crate::supervisor_main`], usually the current one.
    pub binary: PathBuf,
    /// The arguments that select it, before `--exec-root DIR`. Usually `supervisor`.
    pub args: Vec<OsString>,
    /// How long containers that are rescheduled elsewhere keep running without a daemon.
    pub absence_limit: Duration,
}

impl SupervisorConfig {
    /// `<binary> supervisor --exec-root <exec_root>`.
    pub fn new(exec_root: impl Into<PathBuf>, binary: impl Into<PathBuf>) -> Self {
        SupervisorConfig {
            exec_root: exec_root.into(),
            binary: binary.into(),
            args: vec!["supervisor".into()],
            absence_limit: ABSENCE_LIMIT,
        }
    }
}

/// A connection on which the supervisor's hello has been received.
pub(super) type Connected = (Link, Events);

/// The supervisors of a host.
pub(super) struct Supervisors {
    /// The supervisor that runs this daemon's executable.
    pub(super) current: Connected,
    /// The other supervisors and their containers.
    pub(super) older: Vec<(Connected, Vec<ContainerState>)>,
}

/// Connects to all running supervisors and starts one if needed. Retries while one is starting or exiting.
pub(super) async fn connect_or_start(
    config: &SupervisorConfig,
) -> Result<Supervisors, ConnectError> {
    make_exec_root(&config.exec_root)?;
    let mut tries = 1;
    loop {
        match find(config).await {
            Err(Attempt::Again(_)) if tries < CONNECT_TRIES => tries += 1,
            other => return other.map_err(Attempt::into_error),
        }
        tokio::time::sleep(CONNECT_PAUSE).await;
    }
}

/// The IDs of the containers that run under a supervisor whose protocol is too old for this daemon. It starts, stops and
/// writes nothing.
///
/// # Errors
/// When a supervisor may be running, but cannot be asked.
pub async fn unsupported_containers(exec_root: &Path) -> Result<Vec<String>, ConnectError> {
    let mut ids = Vec::new();
    for dir in directories(exec_root)? {
        if let Some((link, _events)) = connect(&dir).await?
            && link.hello.protocol < OLDEST_PROTOCOL
        {
            let listed = running(&link).await;
            ids.extend(listed.map_err(|error| incompatible(&dir, error.to_string()))?);
        }
    }
    Ok(ids)
}

fn directories(exec_root: &Path) -> Result<Vec<PathBuf>, ConnectError> {
    supervisor_dirs::taken(exec_root).map_err(|source| ConnectError::Connect {
        path: exec_root.to_owned(),
        source,
    })
}

/// The IDs of a supervisor's containers that have not exited.
async fn running(link: &Link) -> Result<Vec<String>, ClientError> {
    let mut all = link.list().await?;
    all.retain(|it| !matches!(it.status, Status::Exited(_)));
    Ok(Vec::from_iter(all.into_iter().map(|it| it.id)))
}

fn incompatible(dir: &Path, reason: String) -> ConnectError {
    let path = dir.join(SOCKET_NAME);
    ConnectError::Protocol { path, reason }
}

/// Asks a supervisor whose protocol is too old to exit, unless containers run under it. Its records keep their exits for
/// the successor that the next attempt starts.
async fn dismiss(link: &Link, dir: &Path) -> Attempt {
    let protocol = link.hello.protocol;
    let reason = format!("it supports version {protocol}, this daemon {OLDEST_PROTOCOL} or later");
    match running(link).await {
        Ok(ids) if ids.is_empty() => {
            // It may exit before its reply arrives. If it stays, the next attempt finds it again.
            let _ = link.done(Request::Shutdown).await;
            Attempt::Again(incompatible(dir, reason))
        }
        Ok(_) => Attempt::Failed(incompatible(dir, reason)),
        Err(error) => lost(error),
    }
}

/// Scans all supervisor directories once.
async fn find(config: &SupervisorConfig) -> Result<Supervisors, Attempt> {
    let dirs = directories(&config.exec_root).map_err(Attempt::Failed)?;
    // If the executable cannot be read, starting it fails too and reports the reason.
    let program = FileIdentity::of(&config.binary).ok();
    let (mut current, mut older, mut free) = (None, Vec::new(), None);
    for dir in dirs {
        let connected = match connect(&dir).await.map_err(Attempt::Failed)? {
            Some(connected) => connected,
            // The supervisor has died. A successor cleans up what it left.
            None if supervisor_dirs::has_records(&dir) => start(config, &dir).await?,
            None => {
                free.get_or_insert(dir);
                continue;
            }
        };
        let hello = connected.0.hello;
        if hello.protocol < OLDEST_PROTOCOL {
            return Err(dismiss(&connected.0, &dir).await);
        }
        send_greeting(&connected.0, config).await?;
        if current.is_none() && hello.program.is_some() && hello.program == program {
            current = Some(connected);
            continue;
        }
        let held = connected.0.list().await.map_err(lost)?;
        if !held.is_empty() {
            tracing::info!(
                pid = hello.pid,
                containers = held.len(),
                "a supervisor of another version keeps its containers until they exit"
            );
            older.push((connected, held));
            continue;
        }
        match connected.0.done(Request::Shutdown).await {
            // It may exit before its reply arrives.
            Ok(()) | Err(ClientError::Lost) => free.get_or_insert(dir),
            Err(error) => return Err(lost(error)),
        };
    }
    let current = match (current, free) {
        (Some(current), _) => current,
        (None, free) => {
            let dir = free.unwrap_or_else(|| supervisor_dirs::next(&config.exec_root));
            make_exec_root(&dir).map_err(Attempt::Failed)?;
            let connected = start(config, &dir).await?;
            send_greeting(&connected.0, config).await?;
            connected
        }
    };
    Ok(Supervisors { current, older })
}

/// The supervisor exited during a request.
fn lost(error: ClientError) -> Attempt {
    Attempt::Again(ConnectError::Start(error.to_string()))
}

/// Sends the negotiated protocol version, and the absence limit.
async fn send_greeting(link: &Link, config: &SupervisorConfig) -> Result<(), Attempt> {
    let limit = config.absence_limit.as_millis();
    let greet = Request::Greet {
        protocol: link.hello.protocol,
        absence_limit_ms: u64::try_from(limit).unwrap_or(u64::MAX),
    };
    link.done(greet).await.map_err(lost)
}

fn make_exec_root(path: &Path) -> Result<(), ConnectError> {
    use std::os::unix::fs::DirBuilderExt;
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(|source| ConnectError::ExecRoot {
            path: path.to_owned(),
            source,
        })
}

/// Returns `None` if no supervisor is listening. The caller checks whether its protocol is too old.
pub(super) async fn connect(dir: &Path) -> Result<Option<Connected>, ConnectError> {
    let path = dir.join(SOCKET_NAME);
    let error = |source| ConnectError::Connect {
        path: path.clone(),
        source,
    };
    let directory = match std::fs::File::open(dir) {
        Ok(directory) => directory,
        Err(source) if source.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(error(source)),
    };
    // Connect through /proc, because a socket address holds only 108 bytes.
    let short = format!("/proc/self/fd/{}/{SOCKET_NAME}", directory.as_raw_fd());
    match UnixStream::connect(short).await {
        Ok(stream) => match greet(stream, &path).await {
            Ok(connected) => Ok(Some(connected)),
            // The supervisor was exiting.
            Err(Attempt::Again(_)) => Ok(None),
            Err(Attempt::Failed(error)) => Err(error),
        },
        Err(source)
            if matches!(
                source.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused
            ) =>
        {
            Ok(None)
        }
        Err(source) => Err(error(source)),
    }
}

/// Why an attempt to connect to or start a supervisor failed.
#[derive(Debug)]
pub(super) enum Attempt {
    /// A supervisor was starting or exiting, so another attempt may succeed.
    Again(ConnectError),
    Failed(ConnectError),
}

impl Attempt {
    pub(super) fn into_error(self) -> ConnectError {
        match self {
            Attempt::Again(error) | Attempt::Failed(error) => error,
        }
    }
}

/// Starts a supervisor in a directory that has none running, and connects to it.
async fn start(config: &SupervisorConfig, dir: &Path) -> Result<Connected, Attempt> {
    let directly = || spawn(Command::new(&config.binary), config, dir);
    match systemd::in_supervisors_scope(&config.binary) {
        None => directly().await?,
        Some(scoped) => match spawn(scoped, config, dir).await {
            Err(Attempt::Failed(error)) => {
                systemd::warn_of_missing_scope("the supervisor", &error);
                directly().await?;
            }
            other => other?,
        },
    }
    match connect(dir).await.map_err(Attempt::Failed)? {
        Some(connected) => Ok(connected),
        None => Err(Attempt::Again(ConnectError::Start(
            "it exited immediately after starting".into(),
        ))),
    }
}

/// Starts a supervisor and waits until it listens. It prints `ready` or an error to its standard output.
async fn spawn(program: Command, config: &SupervisorConfig, dir: &Path) -> Result<(), Attempt> {
    let spawn_error = |source| {
        Attempt::Failed(ConnectError::Spawn {
            binary: config.binary.clone(),
            source,
        })
    };
    // Avoid options that need a fork (pre_exec, a working directory), so that std uses posix_spawn, which does not
    // copy the daemon's page tables. tokio reaps the child when it exits.
    let mut child = tokio::process::Command::from(program)
        .args(&config.args)
        .arg("--exec-root")
        .arg(dir)
        // The supervisor is not a service of the daemon's service manager.
        .env_remove("NOTIFY_SOCKET")
        .env_remove("LISTEN_FDS")
        .env_remove("LISTEN_PID")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(spawn_error)?;
    let output = child.stdout.take().expect("standard output is a pipe");
    let mut printed = String::new();
    let mut output = output.take(MAX_START_OUTPUT);
    let start = async {
        output.read_to_string(&mut printed).await?;
        match printed.trim_end() {
            "ready" => Ok(None),
            // It closed its output without printing `ready`, so it is exiting.
            _ => child.wait().await.map(|status| status.code()),
        }
    };
    let started = tokio::time::timeout(START_TIMEOUT, start).await;
    let ended = match started {
        Err(_) => {
            let seconds = START_TIMEOUT.as_secs();
            let text = format!("it is not listening after {seconds} s");
            return Err(Attempt::Failed(ConnectError::Start(text)));
        }
        Ok(result) => result.map_err(spawn_error)?,
    };
    let error = ConnectError::Start(match printed.trim() {
        "ready" => return Ok(()),
        "" => "it exited without a message".to_owned(),
        words => words.to_owned(),
    });
    Err(match ended {
        Some(EXIT_RUNNING) => Attempt::Again(error),
        _ => Attempt::Failed(error),
    })
}

pub(super) async fn greet(stream: UnixStream, path: &Path) -> Result<Connected, Attempt> {
    let protocol_error = |reason: String| ConnectError::Protocol {
        path: path.to_owned(),
        reason,
    };
    let (reader, writer) = stream.into_split();
    let mut reader = BufReader::new(reader);
    let hello = tokio::time::timeout(HELLO_TIMEOUT, read_frame(&mut reader)).await;
    let hello = match hello {
        Err(_) => Err(Attempt::Failed(protocol_error("it sent no hello".into()))),
        Ok(Err(error @ ReadError::Io(_))) => Err(Attempt::Again(protocol_error(error.to_string()))),
        Ok(Err(error)) => Err(Attempt::Failed(protocol_error(error.to_string()))),
        Ok(Ok(ServerFrame::Hello {
            protocol: oldest,
            newest,
            program,
            pid,
            level,
        })) => {
            let newest = newest.unwrap_or(oldest);
            let protocol = newest.min(NEWEST_PROTOCOL);
            if protocol < oldest {
                return Err(Attempt::Failed(protocol_error(format!(
                    "it supports versions {oldest} to {newest}, this daemon {OLDEST_PROTOCOL} to {NEWEST_PROTOCOL}; \
                     stop its containers with a daemon of its own version"
                ))));
            }
            Ok(Hello {
                pid,
                protocol,
                level,
                program,
            })
        }
        Ok(Ok(other)) => Err(Attempt::Failed(protocol_error(format!(
            "it sent {other:?} instead of a hello"
        )))),
    }?;
    Ok(Link::new(hello, reader, writer))
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    async fn check(hello: &str) -> Result<Connected, String> {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        theirs.write_u32_le(hello.len() as u32).await.unwrap();
        theirs.write_all(hello.as_bytes()).await.unwrap();
        let greeted = greet(ours, Path::new("/s")).await;
        greeted.map_err(|attempt| attempt.into_error().to_string())
    }

    #[tokio::test]
    async fn the_newest_common_protocol_is_used() {
        let first = r#"{"Hello":{"protocol":1,"pid":7}}"#;
        let (link, _events) = check(first).await.unwrap();
        assert_eq!((link.hello.protocol, link.hello.pid), (1, 7));
        let later = r#"{"Hello":{"protocol":2,"newest":9,"pid":7,"level":9,"more":[]}}"#;
        let (link, _events) = check(later).await.unwrap();
        assert_eq!(link.hello.protocol, NEWEST_PROTOCOL);
        let too_late = r#"{"Hello":{"protocol":8,"newest":9,"pid":7}}"#;
        let refused = check(too_late).await.unwrap_err();
        assert!(
            refused.contains("it supports versions 8 to 9, this daemon 6 to 6"),
            "{refused}"
        );
    }

    #[tokio::test]
    async fn a_supervisor_that_cannot_be_asked_does_not_count_as_absent() {
        let exec_root = tempfile::tempdir().unwrap();
        let found = || unsupported_containers(exec_root.path());
        assert!(found().await.unwrap().is_empty());
        let listener = tokio::net::UnixListener::bind(exec_root.path().join(SOCKET_NAME)).unwrap();
        // The second one closes the connection instead of listing its containers.
        for hello in ["nonsense", r#"{"Hello":{"protocol":1,"newest":5,"pid":7}}"#] {
            let answer = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                stream.write_u32_le(hello.len() as u32).await.unwrap();
                stream.write_all(hello.as_bytes()).await.unwrap();
            };
            assert!(tokio::join!(found(), answer).0.is_err(), "{hello}");
        }
    }
}
