//! How the daemon starts and controls a server. A server may be of an earlier version, so the lines of JSON on its
//! socket only gain variants and optional fields.
//!
//! ```text
//! <directory>/mount    the volume, as containers get it
//! <directory>/socket   one call for each connection
//! <directory>/cover    the ID of the mount that makes the served directory read-only
//! <directory>/log      the standard error of both processes
//! <directory>/end      why the server has ended
//! ```

use crate::changes::{Changes, Mark};
use crate::link;
use crate::outbox::{Order, Request};
use crate::volume::Volume;
use isolation::lock;
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, UnmountFlags, fsconfig_create, fsmount, fsopen,
};
use sandbox::gate::Marks;
use sandbox::systemd::{in_own_scope, warn_of_missing_scope};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Without default dependencies, a shutdown leaves the server running while the containers on its volume stop.
const SCOPE_PROPERTIES: [&str; 2] = ["DefaultDependencies=no", "TasksMax=infinity"];
pub(crate) const MOUNT: &str = "mount";
pub(crate) const SOCKET: &[u8] = b"socket";
/// How long either side waits for a line. No call needs the disk.
const LINE_LIMIT: Duration = Duration::from_secs(5);
/// The most bytes of a line: an order has a few IDs.
const MAX_LINE: u64 = 64 << 10;
/// The most bytes of the line that lists all changes.
const MAX_CHANGES_LINE: u64 = 64 << 20;
/// How long the daemon waits for that line. The server answers only after the change in progress, which may wait for the disk.
const CHANGES_LIMIT: Duration = Duration::from_secs(60);

#[derive(Serialize, Deserialize)]
enum Call {
    Exchange(Option<Order>),
    Stream(String),
    Flush(String),
    Changes(Option<Mark>),
    Join { marks: PathBuf, key: u64 },
}

/// The state that a server reports to the daemon.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Status {
    /// The server's version of Starling.
    pub version: String,
    /// The list of standbys in step that the server asks the leader to commit.
    pub request: Option<Request>,
    /// Whether a writer has been waiting for seconds.
    pub is_stalled: bool,
    /// Whether a writer has been waiting for longer than the removal of a standby takes.
    pub holds_writers: bool,
    /// The number of changes that the server has made to the directory.
    pub changes: u64,
    /// Always true. Without it, a daemon of 0.7.0 would not call [`Server::changes`].
    pub tracks_blocks: bool,
    /// Whether a standby is far slower than the primary's disk.
    pub has_slow_standby: bool,
    /// Whether changes have waited for standbys during most of the last minutes. Servers of 0.6.0 do not send it.
    #[serde(default)]
    pub mostly_waits: bool,
    /// How long the writers have waited, and for what.
    pub waits: Waits,
    /// The ID of the marks whose gate it has joined, or 0. `None` for a server of 0.7.0, which knows no gates.
    #[serde(default)]
    pub gate: Option<u64>,
}

/// Totals of commits and of waiting times since a server's start.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Waits {
    /// The number of syncs that the primary's disk has completed.
    pub commits: u64,
    /// The time that those syncs took.
    pub disk: Duration,
    /// The additional time that syncs and other changes have waited for standbys, or for the leader to remove a standby.
    pub standby: Duration,
    /// The syncs that were sent to the standbys.
    pub round_trips: u64,
    /// The other changes that have waited for them. Servers of 0.6.0 do not count these.
    #[serde(default)]
    pub changes: u64,
    /// The changes and syncs that were answered early, because the stack's output waits for them instead.
    #[serde(default)]
    pub early: u64,
    /// The time that the packets of that stack have waited.
    #[serde(default)]
    pub gate: Duration,
}

/// A line that answers [`Call::Flush`]. It is `None` while the flush goes on, and has the result at the end.
type Flushed = Option<Result<(), String>>;

fn send(mut socket: &UnixStream, value: &impl Serialize) -> io::Result<()> {
    socket.write_all((serde_json::to_string(value)? + "\n").as_bytes())
}

/// Reads one line. A caller may drop its buffered reader afterwards, because only a flush sends several lines in a row.
fn receive<T: DeserializeOwned>(from: impl BufRead) -> io::Result<T> {
    let mut line = String::new();
    from.take(MAX_LINE).read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}

/// The directory of a server, which need not be running. All methods block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server(pub PathBuf);

impl Server {
    /// Where the volume is mounted. After the server's end, each access there fails, so no write can bypass the server.
    pub fn mountpoint(&self) -> PathBuf {
        self.0.join(MOUNT)
    }

    /// Serves `content`. `program` passes the arguments after [`crate::COMMAND`] to [`crate::main`].
    ///
    /// # Errors
    /// When the host has no FUSE, or another server has the directory.
    pub fn start(&self, program: &Path, content: &Path) -> io::Result<()> {
        // In the daemon's unit, `systemctl kill` would end the server, and so the volume's containers.
        let unit = format!("starling-volume-{:x}.scope", crate::process::random()?);
        // For `systemd-run`, `/proc/self` is its own process.
        let named = match program.strip_prefix("/proc/self") {
            Ok(rest) => Path::new(&format!("/proc/{}", std::process::id())).join(rest),
            Err(_) => program.to_owned(),
        };
        if let Some(mut scoped) = in_own_scope(
            &named,
            &unit,
            "Starling's server of a volume",
            &SCOPE_PROPERTIES,
        ) {
            scoped.env_clear();
            scoped.envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
            match self.start_with(scoped, content) {
                Ok(()) => return Ok(()),
                // If the scope was not the cause, the error recurs below.
                Err(error) => warn_of_missing_scope("a volume's server", &error),
            }
        }
        let mut direct = Command::new(program);
        direct.arg0("starling").env_clear();
        self.start_with(direct, content)
    }

    fn start_with(&self, mut program: Command, content: &Path) -> io::Result<()> {
        disk::create_private_dir(&self.mountpoint())?;
        let ((output, writer), log) = (io::pipe()?, self.create_log()?);
        let mut said = String::new();
        let child = program
            .arg(crate::COMMAND)
            .args([&*self.0, content])
            .current_dir("/")
            .stdin(Stdio::null())
            .stdout(writer)
            .stderr(log)
            .spawn();
        // The command holds the pipe's writing end, which would keep the read below from ending.
        drop(program);
        let read = child.and_then(|mut child| {
            std::thread::Builder::new().spawn(move || child.wait())?;
            BufReader::new(output).read_line(&mut said)
        });
        if said == "\n" {
            return Ok(());
        }
        self.stop()?;
        read?;
        Err(io::Error::other(format!(
            "the volume's server does not start: {}",
            said.trim()
        )))
    }

    /// Ends the server, even if it hangs. All requests that wait for it fail.
    ///
    /// # Errors
    /// When its directory cannot be removed.
    pub fn stop(&self) -> io::Result<()> {
        match rustix::mount::unmount(
            self.mountpoint(),
            UnmountFlags::FORCE | UnmountFlags::DETACH,
        ) {
            // The watchdog may add its one file during the first attempt.
            Ok(()) | Err(Errno::INVAL | Errno::NOENT) => {
                rooted::remove_tree(&self.0).or_else(|_| rooted::remove_tree(&self.0))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Ends the server like [`Server::stop`], but leaves its directory, as a crash does.
    pub fn abort(&self) {
        // The unmount aborts the FUSE connection, and then fails as expected, because the watchdog keeps the mount busy.
        let _ = rustix::mount::unmount(self.mountpoint(), UnmountFlags::FORCE);
    }

    /// Waits until the pages that were written through memory mappings have reached the volume's directory. It stops waiting at
    /// `until`, because readers can keep requests open indefinitely.
    ///
    /// # Errors
    /// When the server has ended, or could not write a page.
    pub fn write_back(&self, until: Instant) -> io::Result<()> {
        let mount = File::open(self.mountpoint())?;
        rustix::fs::syncfs(&mount)?;
        // Before Linux 6.16, `syncfs` only queues the pages. So this polls the kernel's count of open requests, for which
        // there is no event.
        let context = fsopen("fusectl", FsOpenFlags::FSOPEN_CLOEXEC)?;
        fsconfig_create(&context)?;
        let connections = fsmount(
            context,
            FsMountFlags::FSMOUNT_CLOEXEC,
            MountAttrFlags::empty(),
        )?;
        let count = format!(
            "{}/waiting",
            rustix::fs::minor(rustix::fs::fstat(mount)?.st_dev)
        );
        let count = rooted::proc_path(&connections, count.as_bytes());
        while std::fs::read(&count)? != b"0\n" && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    pub(crate) fn connect(&self) -> io::Result<UnixStream> {
        // The whole path may be too long for a socket's address.
        let directory = File::open(&self.0)?;
        UnixStream::connect(rooted::proc_path(&directory, SOCKET))
    }

    fn call(&self, call: &Call) -> io::Result<UnixStream> {
        let socket = self.connect()?;
        socket.set_read_timeout(Some(LINE_LIMIT))?;
        send(&socket, call).map(|()| socket)
    }

    /// The process that answers the kernel, even if that hangs.
    pub(crate) fn worker(&self) -> io::Result<rustix::process::Pid> {
        let socket = self.call(&Call::Exchange(None))?;
        // The answer is read only because a server pauses after an answer that it could not send.
        let _ = receive::<Status>(BufReader::new(&socket));
        Ok(rustix::net::sockopt::socket_peercred(socket)?.pid)
    }

    /// Passes on an order. Returns `None` if the server is not running.
    ///
    /// # Errors
    /// When it does not answer.
    pub fn exchange(&self, order: Option<Order>) -> io::Result<Option<Status>> {
        self.exchange_as(order)
    }

    fn exchange_as<T: DeserializeOwned>(&self, order: Option<Order>) -> io::Result<Option<T>> {
        match self.call(&Call::Exchange(order)) {
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::NotFound | ErrorKind::ConnectionRefused
                ) =>
            {
                Ok(None)
            }
            socket => receive(BufReader::new(socket?)).map(Some),
        }
    }

    /// Whether a server is running whose stream has a revision that is no longer supported. This changes nothing.
    ///
    /// # Errors
    /// When it may be running, but does not answer.
    pub fn is_unsupported(&self) -> io::Result<bool> {
        /// A status names no revision, but has had this field since revision 2.
        #[derive(Deserialize)]
        struct AnyStatus {
            changes: Option<u64>,
        }
        // Only later servers get a log. They are not asked, so that one that hangs cannot keep a daemon from starting.
        if disk::exists(&self.0.join(crate::end::LOG))? {
            return Ok(false);
        }
        let status = self.exchange_as::<AnyStatus>(None)?;
        Ok(status.is_some_and(|it| it.changes.is_none()))
    }

    /// The blocks that were written since a mark. The first call begins the tracking.
    ///
    /// # Errors
    /// When the server does not answer.
    pub fn changes(&self, since: Option<Mark>) -> io::Result<Changes> {
        let socket = self.call(&Call::Changes(since))?;
        socket.set_read_timeout(Some(CHANGES_LIMIT))?;
        let mut line = Vec::new();
        (BufReader::new(socket).take(MAX_CHANGES_LINE)).read_until(b'\n', &mut line)?;
        Ok(serde_json::from_slice(&line)?)
    }

    /// Makes a server that [knows gates](Status::gate) join that of these marks, in which the volume has this key.
    ///
    /// # Errors
    /// When the server does not answer, or cannot open the marks.
    pub fn join(&self, marks: &Path, key: u64) -> io::Result<()> {
        let marks = marks.to_owned();
        let socket = self.call(&Call::Join { marks, key })?;
        receive::<Result<(), String>>(BufReader::new(socket))?.map_err(io::Error::other)
    }

    /// Opens the stream of changes for a standby. Its [`crate::Replica`] reads from this socket.
    ///
    /// # Errors
    /// When the server does not answer.
    pub fn stream(&self, standby: &str) -> io::Result<UnixStream> {
        let socket = self.call(&Call::Stream(standby.into()))?;
        receive::<()>(BufReader::new(&socket))?;
        socket.set_read_timeout(None).map(|()| socket)
    }

    /// Waits until the standby's disk has all changes so far, which may include catching up. Calls `step` regularly meanwhile.
    ///
    /// # Errors
    /// When the standby has no stream for some time, or `step` fails.
    pub fn flush(&self, standby: &str, step: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()> {
        let mut lines = BufReader::new(self.call(&Call::Flush(standby.into()))?);
        loop {
            match receive::<Flushed>(&mut lines)? {
                None => step()?,
                Some(result) => return result.map_err(io::Error::other),
            }
        }
    }
}

/// Answers calls in the order of their arrival, so that an order on which the daemon has timed out cannot override a later one.
pub(crate) fn serve(volume: &Arc<Volume>, listener: &UnixListener) {
    let unreadable = Arc::default();
    for socket in listener.incoming() {
        if socket
            .and_then(|socket| answer(volume, &unreadable, socket))
            .is_err()
        {
            // The process may have run out of descriptors, so it pauses before it accepts again.
            std::thread::sleep(link::PING);
        }
    }
}

/// Answers one call. `unreadable` keeps the error with which catching up has last failed, until a flush reports it.
fn answer(
    volume: &Arc<Volume>,
    unreadable: &Arc<Mutex<Option<Errno>>>,
    socket: UnixStream,
) -> io::Result<()> {
    socket.set_read_timeout(Some(LINE_LIMIT))?;
    let mut input = BufReader::new(&socket);
    // A connection without a call only tests whether the server runs.
    if input.fill_buf()?.is_empty() {
        return Ok(());
    }
    let call = receive(input)?;
    socket.set_read_timeout(None)?;
    let (volume, unreadable) = (Arc::clone(volume), Arc::clone(unreadable));
    let thread = std::thread::Builder::new();
    let spawned = match call {
        Call::Exchange(order) => return send(&socket, &volume.exchange(order)),
        Call::Join { marks, key } => {
            let joined = Marks::open(&marks).map(|it| volume.join(it, key));
            return send(&socket, &joined.map_err(|it| it.to_string()));
        }
        Call::Changes(since) => thread.spawn(move || send(&socket, &volume.changes(since))),
        Call::Stream(standby) => thread.spawn(move || {
            send(&socket, &())?;
            link::serve(&volume, &standby, &socket, move |error| {
                *lock(&unreadable) = Some(error).filter(|it| *it != Errno::CANCELED)
            })
        }),
        Call::Flush(standby) => thread.spawn(move || {
            let flushed = link::flush(&volume, &standby, || match lock(&unreadable).take() {
                Some(error) => Err(io::Error::other(format!(
                    "the primary cannot read all of its volume: {error}"
                ))),
                None => send(&socket, &Flushed::None),
            });
            send(
                &socket,
                &Flushed::Some(flushed.map_err(|it| it.to_string())),
            )
        }),
    };
    spawned.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_or_a_closed_socket_shows_that_a_server_is_supported() {
        let directory = tempfile::tempdir().unwrap();
        let server = Server(directory.path().to_owned());
        assert!(!server.is_unsupported().unwrap());
        let listener = UnixListener::bind(directory.path().join("socket")).unwrap();
        let answering = |line: &str| {
            std::thread::scope(|scope| {
                let asked = scope.spawn(|| server.is_unsupported().ok());
                let (mut socket, _) = listener.accept().unwrap();
                let call = receive(BufReader::new(&socket)).unwrap();
                assert!(matches!(call, Call::Exchange(None)));
                socket.write_all(line.as_bytes()).unwrap();
                drop(socket);
                asked.join().unwrap()
            })
        };
        let old = r#"{"version":"0.5.0","request":null,"is_stalled":false}"#;
        assert_eq!(answering(old), Some(true));
        assert_eq!(answering(r#"{"version":"0.6.0","changes":0}"#), Some(false));
        assert_eq!(answering(""), None);
        // Nothing answers now.
        let log = directory.path().join(crate::end::LOG);
        server.create_log().unwrap();
        assert!(!server.is_unsupported().unwrap());
        std::fs::remove_file(log).unwrap();
        drop(listener);
        assert!(!server.is_unsupported().unwrap());
    }
}
