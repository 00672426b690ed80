//! Finding the host's supervisors, or starting one.
//!
//! Each has a place of its own: exec-root itself, as the first version knew it, and `supervisors/N` below it for those
//! that were started while that was taken.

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
use crate::places;
use crate::protocol::{NEWEST_PROTOCOL, OLDEST_PROTOCOL, Request, SOCKET_NAME, ServerFrame};
use crate::state::ContainerState;
use crate::stopping::ABSENCE_LIMIT;
use crate::supervisor::EXIT_RUNNING;
use crate::systemd;

/// How long a new supervisor may take until it listens. It takes milliseconds; when it has to kill
/// the containers of a dead predecessor, it waits for these up to 10 s.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a supervisor that accepted a connection may take to greet.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// How often, and how long apart, connecting is tried while a supervisor is just coming or going:
/// one that was killed holds its lock until the kernel has taken it down.
const CONNECT_TRIES: u32 = 100;
const CONNECT_PAUSE: Duration = Duration::from_millis(20);
/// Most bytes that are read from a supervisor that could not start: its error.
const MAX_START_OUTPUT: u64 = 16 << 10;

/// Where the supervisor lives and how to start one.
#[derive(Clone, Debug)]
pub struct SupervisorConfig {
    /// Directory on a tmpfs for its socket and its records; created (0700) when absent. Empty after
    /// a restart of the host.
    pub exec_root: PathBuf,
    /// Executable that contains [`crate::supervisor_main`]: usually this program.
    pub binary: PathBuf,
    /// Arguments that select it, before `--exec-root DIR`: usually `supervisor`.
    pub args: Vec<OsString>,
    /// How long containers that are replaced elsewhere run on without a daemon.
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

/// A connection whose supervisor has greeted.
pub(super) type Connected = (Link, Events);

/// The supervisors of a host.
pub(super) struct Found {
    /// Of this daemon's program.
    pub(super) current: Connected,
    /// Others, with what they hold.
    pub(super) older: Vec<(Connected, Vec<ContainerState>)>,
}

/// Connects to all that run, and starts one where it is needed; again and again while one is coming or going.
pub(super) async fn connect_or_start(config: &SupervisorConfig) -> Result<Found, ConnectError> {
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

/// One look at all places.
async fn find(config: &SupervisorConfig) -> Result<Found, Attempt> {
    let places = places::taken(&config.exec_root).map_err(|source| {
        Attempt::Failed(ConnectError::Connect {
            path: config.exec_root.clone(),
            source,
        })
    })?;
    // A program that cannot be looked at cannot be started either, which says why.
    let program = FileIdentity::of(&config.binary).ok();
    let (mut current, mut older, mut free) = (None, Vec::new(), None);
    for place in places {
        let connected = match connect(&place).await.map_err(Attempt::Failed)? {
            Some(connected) => connected,
            // It has died, and its successor looks after what it left.
            None if places::has_records(&place) => start(config, &place).await?,
            None => {
                free.get_or_insert(place);
                continue;
            }
        };
        let hello = connected.0.hello;
        greet_back(&connected.0, config).await?;
        if current.is_none() && hello.program.is_some() && hello.program == program {
            current = Some(connected);
            continue;
        }
        let held = connected.0.list().await.map_err(lost)?;
        if !held.is_empty() {
            tracing::info!(
                pid = hello.pid,
                containers = held.len(),
                "a supervisor of another version keeps its containers until they end"
            );
            older.push((connected, held));
            continue;
        }
        match connected.0.done(Request::Shutdown).await {
            // It may be faster than its answer.
            Ok(()) | Err(ClientError::Lost) => free.get_or_insert(place),
            Err(error) => return Err(lost(error)),
        };
    }
    let current = match (current, free) {
        (Some(current), _) => current,
        (None, free) => {
            let place = free.unwrap_or_else(|| places::next(&config.exec_root));
            make_exec_root(&place).map_err(Attempt::Failed)?;
            let connected = start(config, &place).await?;
            greet_back(&connected.0, config).await?;
            connected
        }
    };
    Ok(Found { current, older })
}

/// It went while it was spoken to.
fn lost(error: ClientError) -> Attempt {
    Attempt::Again(ConnectError::Start(error.to_string()))
}

/// Tells a supervisor that negotiates what is spoken from now on.
async fn greet_back(link: &Link, config: &SupervisorConfig) -> Result<(), Attempt> {
    if link.hello.protocol == OLDEST_PROTOCOL {
        return Ok(());
    }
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

/// `None` when nobody listens.
pub(super) async fn connect(place: &Path) -> Result<Option<Connected>, ConnectError> {
    let path = place.join(SOCKET_NAME);
    let error = |source| ConnectError::Connect {
        path: path.clone(),
        source,
    };
    let directory = match std::fs::File::open(place) {
        Ok(directory) => directory,
        Err(source) if source.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(error(source)),
    };
    // Through /proc, because a socket's address holds only 108 bytes.
    let short = format!("/proc/self/fd/{}/{SOCKET_NAME}", directory.as_raw_fd());
    match UnixStream::connect(short).await {
        Ok(stream) => match greet(stream, &path).await {
            Ok(connected) => Ok(Some(connected)),
            // It was just going.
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

/// How an attempt to get a supervisor failed.
#[derive(Debug)]
pub(super) enum Attempt {
    /// A supervisor was just coming or going: another attempt will find it there, or gone.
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

/// Starts a supervisor in a place where none runs, and connects to it.
async fn start(config: &SupervisorConfig, place: &Path) -> Result<Connected, Attempt> {
    let directly = || spawn(Command::new(&config.binary), config, place);
    match systemd::in_own_scope(&config.binary) {
        None => directly().await?,
        Some(scoped) => match spawn(scoped, config, place).await {
            Err(Attempt::Failed(error)) => {
                tracing::warn!(%error, "systemd-run gives the supervisor no scope: it stays in the daemon's unit");
                directly().await?;
            }
            other => other?,
        },
    }
    match connect(place).await.map_err(Attempt::Failed)? {
        Some(connected) => Ok(connected),
        None => Err(Attempt::Again(ConnectError::Start(
            "it ended right after it had started".into(),
        ))),
    }
}

/// Starts a supervisor and waits until it listens. It says `ready`, or why not, on its standard
/// output.
async fn spawn(program: Command, config: &SupervisorConfig, place: &Path) -> Result<(), Attempt> {
    let spawn_error = |source| {
        Attempt::Failed(ConnectError::Spawn {
            binary: config.binary.clone(),
            source,
        })
    };
    // Nothing here may need a fork (no pre_exec, no working directory): std then uses posix_spawn,
    // which does not copy the daemon's page tables. tokio reaps the child whenever it ends.
    let mut child = tokio::process::Command::from(program)
        .args(&config.args)
        .arg("--exec-root")
        .arg(place)
        // It is no service of the daemon's service manager.
        .env_remove("NOTIFY_SOCKET")
        .env_remove("LISTEN_FDS")
        .env_remove("LISTEN_PID")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(spawn_error)?;
    let output = child.stdout.take().expect("standard output is a pipe");
    let mut said = String::new();
    let mut output = output.take(MAX_START_OUTPUT);
    let start = async {
        output.read_to_string(&mut said).await?;
        match said.trim_end() {
            "ready" => Ok(None),
            // It closed its output without that word, so it ends.
            _ => child.wait().await.map(|status| status.code()),
        }
    };
    let started = tokio::time::timeout(START_TIMEOUT, start).await;
    let ended = match started {
        Err(_) => {
            let seconds = START_TIMEOUT.as_secs();
            let text = format!("it does not listen after {seconds} s");
            return Err(Attempt::Failed(ConnectError::Start(text)));
        }
        Ok(result) => result.map_err(spawn_error)?,
    };
    let error = ConnectError::Start(match said.trim() {
        "ready" => return Ok(()),
        "" => "it ended without a word".to_owned(),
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
        Err(_) => Err(Attempt::Failed(protocol_error("it does not greet".into()))),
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
            if protocol < oldest.max(OLDEST_PROTOCOL) {
                return Err(Attempt::Failed(protocol_error(format!(
                    "it speaks versions {oldest} to {newest}, this daemon {OLDEST_PROTOCOL} to {NEWEST_PROTOCOL}; \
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
            "it greets with {other:?}"
        )))),
    }?;
    Ok(Link::new(hello, reader, writer))
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;
    use crate::ExecError;
    use crate::spec::ExecSpec;

    async fn check(hello: &str) -> Result<Connected, String> {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        theirs.write_u32_le(hello.len() as u32).await.unwrap();
        theirs.write_all(hello.as_bytes()).await.unwrap();
        let greeted = greet(ours, Path::new("/s")).await;
        greeted.map_err(|attempt| attempt.into_error().to_string())
    }

    #[tokio::test]
    async fn the_newest_protocol_that_both_know_is_spoken() {
        let first = r#"{"Hello":{"protocol":1,"pid":7}}"#;
        let (link, _events) = check(first).await.unwrap();
        assert_eq!((link.hello.protocol, link.hello.pid), (1, 7));
        // It would ignore what it does not know, so it is not asked.
        let exec = link.start_exec("a", ExecSpec::default()).await;
        assert!(matches!(exec, Err(ExecError::InvalidSpec(_))), "{exec:?}");
        let later = r#"{"Hello":{"protocol":2,"newest":9,"pid":7,"level":9,"more":[]}}"#;
        let (link, _events) = check(later).await.unwrap();
        assert_eq!(link.hello.protocol, NEWEST_PROTOCOL);
        let too_late = r#"{"Hello":{"protocol":8,"newest":9,"pid":7}}"#;
        let refused = check(too_late).await.unwrap_err();
        assert!(
            refused.contains("it speaks versions 8 to 9, this daemon 1 to 5"),
            "{refused}"
        );
    }
}
