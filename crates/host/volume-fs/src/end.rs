//! Why a server has ended. Its watchdog writes that down, so that a later daemon learns it too.

use crate::control::Server;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

pub(crate) const LOG: &str = "log";
const END: &str = "end";
/// The bytes that are read of the log. A server writes there only as it ends, and the cause comes first.
const MAX_LOG: u64 = 2048;
/// How long the daemon waits for the watchdog of a worker that is gone.
const REPORT_LIMIT: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
pub(crate) enum End {
    /// Somebody has asked for the end.
    Unmounted,
    /// The worker has given no answer for this time.
    Hung(Duration),
    /// The worker has failed, with this wait status.
    Failed(i32),
}

impl End {
    pub(crate) fn of(worker: ExitStatus) -> End {
        match worker.success() {
            true => End::Unmounted,
            false => End::Failed(worker.into_raw()),
        }
    }

    /// Takes the server's open directory, because a later server may have the same path.
    pub(crate) fn write(&self, directory: &File) -> io::Result<()> {
        fs::write(
            rooted::proc_path(directory, END.as_bytes()),
            serde_json::to_vec(self)?,
        )
    }
}

/// An end of a server that nobody has asked for.
#[derive(Debug)]
pub struct Failure {
    /// What has happened. It completes a sentence that begins with "the server".
    pub cause: String,
    /// What the server has printed, such as the message of a panic.
    pub log: String,
}

impl Server {
    pub(crate) fn create_log(&self) -> io::Result<File> {
        let mut options = File::options();
        options.create(true).append(true).mode(0o600);
        options.open(self.0.join(LOG))
    }

    /// How the server has failed. It is `None` while the server runs, after an unmount, and for a server of 0.6.0 or earlier.
    pub fn failure(&self) -> Option<Failure> {
        let (file, began) = (File::open(self.0.join(LOG)).ok()?, Instant::now());
        let read_end = || serde_json::from_slice(&fs::read(self.0.join(END)).ok()?).ok();
        let mut end = read_end();
        if end.is_none() && self.connect().err()?.kind() != ErrorKind::ConnectionRefused {
            return None;
        }
        // The watchdog is not a child of every daemon, so there is no event for its end.
        while end.is_none() && began.elapsed() < REPORT_LIMIT {
            std::thread::sleep(REPORT_LIMIT / 100);
            end = read_end();
        }
        let mut log = Vec::new();
        let _ = file.take(MAX_LOG).read_to_end(&mut log);
        let cause = match end {
            Some(End::Unmounted) => return None,
            Some(End::Hung(time)) => format!(
                "did not answer for {} s, and was ended: check this host's disk",
                time.as_secs()
            ),
            Some(End::Failed(status)) => match ExitStatus::from_raw(status) {
                status if status.signal() == Some(Signal::KILL.as_raw()) => {
                    "was killed, perhaps for lack of memory: see the kernel's log".into()
                }
                status => format!("has crashed ({status}): see the daemon's log"),
            },
            None => "has ended with its watchdog, which was probably killed: see the kernel's log"
                .into(),
        };
        let log = String::from_utf8_lossy(&log).trim().into();
        Some(Failure { cause, log })
    }
}
