//! Kills an exec without a session, such as a health probe, so that the container's process 1 does not notice.
//!
//! Process 1 inherits each orphan. PostgreSQL takes one that was killed for a crashed server process, and ends all
//! connections. So the command runs below a *reaper* (`init/main.rs`), which inherits the orphans instead. After SIGTERM,
//! the reaper stays until it has no child. Its children are killed from here, because they may have become another user.
//!
//! There is no reaper under a supervisor of 0.7.0, with a custom seccomp profile, or if it could not be executed. The
//! processes are then killed one by one from below, so that their own parents reap them. Process 1 still sees one whose
//! parent never waits for it.

use std::time::Duration;

use crate::procfs;

/// The reaper's whole command line. With the command's arguments, it would be a match for a probe's `pgrep -f`.
pub(crate) const REAPER: &str = "starling-reaper";

/// The first steps and the pause after each. Killed processes exit within milliseconds.
const QUICK_STEPS: u32 = 50;
const QUICK_PAUSE: Duration = Duration::from_millis(10);
/// The pause after a later step, when a process is stuck in the kernel or the host is overloaded.
const SLOW_PAUSE: Duration = Duration::from_secs(1);
/// After this step, the first process is killed whatever is left below it. That is after about a minute.
const LAST_STEP: u32 = QUICK_STEPS + 60;

/// The progress of killing one exec.
#[derive(Debug)]
pub(crate) struct Ending {
    pid: i32,
    steps: u32,
    /// Whether the reaper has been sent SIGTERM.
    is_told: bool,
}

fn signal(pid: i32, number: i32) {
    // SAFETY: takes no pointers.
    unsafe { libc::kill(pid, number) };
}

impl Ending {
    /// `pid` is the exec's first process. The caller takes no step after that has been reaped.
    pub(crate) fn of(pid: i32) -> Ending {
        let (steps, is_told) = (0, false);
        Ending {
            pid,
            steps,
            is_told,
        }
    }

    /// Kills what can be killed now. Returns the pause before the next step, or `None` if the first process was killed.
    pub(crate) fn step(&mut self) -> Option<Duration> {
        self.steps += 1;
        let command = std::fs::read(format!("/proc/{}/cmdline", self.pid));
        let is_reaper = command.is_ok_and(|it| it.strip_suffix(b"\0") == Some(REAPER.as_bytes()));
        if self.steps > LAST_STEP || (!is_reaper && procfs::children(self.pid).is_empty()) {
            signal(self.pid, libc::SIGKILL);
            return None;
        }
        match is_reaper {
            true => self.kill_children(),
            false => self.kill_one_leaf(),
        }
        Some(match self.steps < QUICK_STEPS {
            true => QUICK_PAUSE,
            false => SLOW_PAUSE,
        })
    }

    fn kill_children(&mut self) {
        // The container may have stopped it.
        signal(self.pid, libc::SIGCONT);
        if !std::mem::replace(&mut self.is_told, true) {
            return signal(self.pid, libc::SIGTERM);
        }
        // Until it has taken the signal, it may exit with the command and leave a killed process behind.
        if matches!(
            procfs::has_signal(self.pid, &["ShdPnd"], libc::SIGTERM),
            Ok(false)
        ) {
            for child in procfs::children(self.pid) {
                // With its whole group, so that a script does not go on after its child's death.
                signal(-child, libc::SIGKILL);
                signal(child, libc::SIGKILL);
            }
        }
    }

    /// The oldest comes first: a shell may exit as soon as its newest child has.
    fn kill_one_leaf(&self) {
        let below = procfs::tree(self.pid).split_off(1);
        let is_reaping = self.steps < QUICK_STEPS && !below.iter().all(|it| procfs::is_alive(*it));
        let is_leaf = |pid: &&i32| {
            let mut children = procfs::children(**pid).into_iter();
            procfs::is_alive(**pid) && !children.any(procfs::is_alive)
        };
        if let Some(leaf) = below.iter().find(is_leaf).filter(|_| !is_reaping) {
            signal(*leaf, libc::SIGKILL);
        }
    }
}
