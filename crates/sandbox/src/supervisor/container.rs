//! A container in the supervisor's memory. What it needs only while it runs goes when it ends; 5000
//! of them are meant to fit.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::io::Errno;

use crate::container::{
    Plan, REPORT_EXEC, REPORT_FAILURE, REPORT_PID, RootId, error::START_FAILED,
};
use crate::protocol::{Refusal, RefusalKind};
use crate::state::ContainerState;
use crate::sys;

/// Longest report of a failure in bytes; the rest of it is not read.
const MAX_REPORT: usize = 64 << 10;

/// Who waits for a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Asker {
    pub(super) connection: u64,
    pub(super) seq: u64,
}

/// One container.
pub(super) struct Container {
    pub(super) state: ContainerState,
    /// `None` once it ended.
    pub(super) live: Option<Box<Live>>,
}

/// What a container has while its processes live.
pub(super) struct Live {
    /// For programs that join it.
    pub(super) plan: Box<Plan>,
    /// Until its program is executed.
    pub(super) start: Option<Start>,
    /// A daemon has sent its stop signal.
    pub(super) asked_to_stop: bool,
    /// Why the supervisor stops it by itself, if it does.
    pub(super) stopped: Option<&'static str>,
}

/// A set-up under way.
pub(super) struct Start {
    pub(super) asker: Asker,
    /// `None` after its end.
    report: Option<OwnedFd>,
    bytes: Vec<u8>,
}

/// What the report says after its end.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Executed(RootId),
    Failed(Refusal),
    /// It ended in the middle of the set-up.
    Silent,
}

/// Whether to look again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum More {
    /// When the poller says so.
    Later,
    /// There may be more now: others had their turn to come first.
    Now,
    Ended,
}

impl Live {
    pub(super) fn new(plan: Box<Plan>, start: Start) -> Live {
        Live {
            plan,
            start: Some(start),
            asked_to_stop: false,
            stopped: None,
        }
    }

    pub(super) fn report_fd(&self) -> Option<BorrowedFd<'_>> {
        self.start.as_ref()?.report_fd()
    }
}

impl Start {
    pub(super) fn new(asker: Asker, report: OwnedFd) -> Start {
        Start {
            asker,
            report: Some(report),
            bytes: Vec::new(),
        }
    }

    pub(super) fn report_fd(&self) -> Option<BorrowedFd<'_>> {
        self.report.as_ref().map(AsFd::as_fd)
    }

    /// Reads the report as far as it is there. At its end, call [`Start::end`].
    pub(super) fn read(&mut self, scratch: &mut [u8]) -> More {
        let Some(report) = &self.report else {
            return More::Ended;
        };
        loop {
            match rustix::io::read(report, &mut *scratch) {
                Ok(0) => return More::Ended,
                Ok(count) => {
                    let room = MAX_REPORT.saturating_sub(self.bytes.len());
                    self.bytes.extend_from_slice(&scratch[..count.min(room)]);
                }
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return More::Later,
                Err(_) => return More::Ended,
            }
        }
    }

    /// Closes the report. Take it out of the poller before.
    pub(super) fn end(&mut self) {
        self.report = None;
    }

    /// The process that executes a program that joins, once the report tells.
    pub(super) fn pid(&self) -> Option<i32> {
        self.parse().1
    }

    /// What the complete report says.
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

/// The words for a set-up that ended without any.
pub(super) fn silent_failure(status: i32, oom_killed: bool) -> Refusal {
    let message = if oom_killed {
        "the container's set-up was killed for want of memory: its memory limit is too low"
            .to_owned()
    } else if libc::WIFSIGNALED(status) {
        let signal = libc::WTERMSIG(status);
        format!("the container's set-up was killed by signal {signal}")
    } else {
        format!(
            "the container's set-up ended with {}",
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
            asker: Asker {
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
