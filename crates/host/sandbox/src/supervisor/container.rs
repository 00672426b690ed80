//! The supervisor's in-memory state of a container. Data needed only while it runs is dropped when it exits, so that
//! 5000 containers fit.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::io::Errno;

use crate::container::{
    ContainerPlan, REPORT_EXEC, REPORT_FAILURE, REPORT_PID, RootId, error::START_FAILED,
};
use crate::lease::Fencing;
use crate::protocol::{Refusal, RefusalKind};
use crate::state::ContainerState;
use crate::sys;

/// The maximum size of a failure report in bytes. The rest is discarded.
const MAX_REPORT: usize = 64 << 10;

/// The client request that waits for a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Requester {
    pub(super) connection: u64,
    pub(super) seq: u64,
}

/// One container.
pub(super) struct Container {
    pub(super) state: ContainerState,
    /// `None` once the container has exited.
    pub(super) live: Option<Box<Live>>,
}

/// The state that a container has only while its processes run.
pub(super) struct Live {
    /// Kept for exec processes.
    pub(super) plan: Box<ContainerPlan>,
    /// Present until the command is executed.
    pub(super) start: Option<Start>,
    /// Whether a daemon has sent the stop signal.
    pub(super) stop_signal_sent: bool,
    /// The reason, if the supervisor is stopping the container on its own.
    pub(super) stopped: Option<&'static str>,
    pub(super) fencing: Fencing,
}

/// A setup in progress.
pub(super) struct Start {
    pub(super) requester: Requester,
    /// The report pipe. `None` after EOF.
    report: Option<OwnedFd>,
    bytes: Vec<u8>,
}

/// The result in a complete report.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Executed(RootId),
    Failed(Refusal),
    /// The process exited during setup without reporting a result.
    Silent,
}

/// Whether and when to read again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadAgain {
    /// After the next poller event.
    Later,
    /// More data may be available now, but others get their turn first.
    Now,
    Ended,
}

impl Live {
    pub(super) fn new(plan: Box<ContainerPlan>, start: Start) -> Live {
        Live {
            plan,
            start: Some(start),
            stop_signal_sent: false,
            stopped: None,
            fencing: Fencing::default(),
        }
    }

    pub(super) fn report_fd(&self) -> Option<BorrowedFd<'_>> {
        self.start.as_ref()?.report_fd()
    }
}

impl Start {
    pub(super) fn new(requester: Requester, report: OwnedFd) -> Start {
        Start {
            requester,
            report: Some(report),
            bytes: Vec::new(),
        }
    }

    pub(super) fn report_fd(&self) -> Option<BorrowedFd<'_>> {
        self.report.as_ref().map(AsFd::as_fd)
    }

    /// Reads the available part of the report. At EOF, call [`Start::end`].
    pub(super) fn read(&mut self, scratch: &mut [u8]) -> ReadAgain {
        let Some(report) = &self.report else {
            return ReadAgain::Ended;
        };
        loop {
            match rustix::io::read(report, &mut *scratch) {
                Ok(0) => return ReadAgain::Ended,
                Ok(count) => {
                    let room = MAX_REPORT.saturating_sub(self.bytes.len());
                    self.bytes.extend_from_slice(&scratch[..count.min(room)]);
                }
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return ReadAgain::Later,
                Err(_) => return ReadAgain::Ended,
            }
        }
    }

    /// Closes the report pipe. Remove it from the poller first.
    pub(super) fn end(&mut self) {
        self.report = None;
    }

    /// The PID of an exec process, once it has been reported.
    pub(super) fn pid(&self) -> Option<i32> {
        self.parse().1
    }

    /// The result in the complete report.
    pub(super) fn outcome(&self) -> Outcome {
        let (executed, _, rest) = self.parse();
        match rest {
            [REPORT_FAILURE, a, b, c, d, message @ ..] => Outcome::Failed(Refusal {
                kind: RefusalKind::SetupFailed,
                message: String::from_utf8_lossy(message).into_owned(),
                exit_code: i32::from_le_bytes([*a, *b, *c, *d]),
            }),
            _ => executed.map_or(Outcome::Silent, Outcome::Executed),
        }
    }

    /// The root, the pid, and what follows them.
    fn parse(&self) -> (Option<RootId>, Option<i32>, &[u8]) {
        let all = self.bytes.as_slice();
        let [REPORT_EXEC, rest @ ..] = all else {
            return (None, None, all);
        };
        let Some((device, rest)) = rest.split_first_chunk() else {
            return (None, None, &[]);
        };
        let Some((inode, rest)) = rest.split_first_chunk() else {
            return (None, None, &[]);
        };
        let root = RootId(u64::from_le_bytes(*device), u64::from_le_bytes(*inode));
        match rest {
            [REPORT_PID, a, b, c, d, rest @ ..] => {
                let pid = i32::from_le_bytes([*a, *b, *c, *d]);
                (Some(root), Some(pid), rest)
            }
            rest => (Some(root), None, rest),
        }
    }
}

/// The error for a setup that exited without a report.
pub(super) fn silent_failure(status: i32, oom_killed: bool) -> Refusal {
    let message = if oom_killed {
        "the container's setup ran out of memory and was killed: its memory limit is too low"
            .to_owned()
    } else if libc::WIFSIGNALED(status) {
        let signal = libc::WTERMSIG(status);
        format!("the container's setup was killed by signal {signal}")
    } else {
        format!(
            "the container's setup exited with code {}",
            sys::exit_code(status)
        )
    };
    Refusal {
        kind: RefusalKind::SetupFailed,
        message,
        exit_code: START_FAILED,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(bytes: &[u8]) -> Outcome {
        let start = Start {
            requester: Requester {
                connection: 0,
                seq: 0,
            },
            report: None,
            bytes: bytes.to_vec(),
        };
        start.outcome()
    }

    #[test]
    fn reports() {
        let root = b"E\x07\0\0\0\0\0\0\0\x01\x01\0\0\0\0\0\0";
        assert_eq!(check(root), Outcome::Executed(RootId(7, 257)));
        assert_eq!(check(b"E\x07"), Outcome::Silent);
        let pid = [root, b"P\x05\0\0\0".as_slice()].concat();
        assert_eq!(check(&pid), Outcome::Executed(RootId(7, 257)));
        assert_eq!(check(b""), Outcome::Silent);
        assert_eq!(check(b"F\x7f"), Outcome::Silent);
        let not_found = Outcome::Failed(Refusal {
            kind: RefusalKind::SetupFailed,
            message: "no".into(),
            exit_code: 127,
        });
        assert_eq!(check(b"F\x7f\0\0\0no"), not_found);
        assert_eq!(
            check(&[root, b"F\x7f\0\0\0no".as_slice()].concat()),
            not_found
        );
    }
}
