//! Process 1 of a container that asked for an init (Docker's `--init`): a small static program, which `build.rs` compiles
//! from `init/main.rs` and which comes with this one. It passes signals on, reaps what is left to it, and ends as the
//! container's program does.

use std::fs::File;
use std::io::Write;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

use rustix::fs::{Mode, OFlags};
use rustix::mount::MountAttrFlags;
use rustix::pipe::PipeFlags;

use super::error::{Context, SetupError};
use super::process::unblock_signals;
use super::program;
use super::root::new_mount;
use crate::sys::{self, Cloned, MountAttributes, check};

const PROGRAM: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/docker-init"));
/// What `ps` shows, as with Docker's init.
const NAME: &str = "/sbin/docker-init";
const FILE: &str = "docker-init";

/// What the split of [`Init::split`] needs: made while this process may still do everything.
pub(super) struct Init {
    executable: OwnedFd,
    /// Ends when the init runs; a byte says that it does not.
    known: OwnedFd,
    tell: OwnedFd,
}

impl Init {
    pub(super) fn prepare() -> Result<Init, SetupError> {
        let executable = keep().context(|| "cannot keep the container's init in memory")?;
        let pipe = rustix::pipe::pipe_with(PipeFlags::CLOEXEC);
        let (known, tell) = pipe.context(|| "cannot make a pipe")?;
        Ok(Init {
            executable,
            known,
            tell,
        })
    }

    /// Makes the program's process and becomes the init; returns in the program's process only, once the init runs.
    pub(super) fn split(self, args: &[String], env: &[String]) -> Result<(), SetupError> {
        // Process 1 loses signals that it neither handles nor blocks, and the init takes them one by one.
        block_signals().context(|| "cannot block signals")?;
        // SAFETY: this process is a copy of the supervisor, which has one thread.
        let cloned = unsafe { sys::fork() };
        let program = match cloned.context(|| "cannot make the program's process")? {
            Cloned::Child => return self.go_on(),
            Cloned::Parent(program) => program,
        };
        let mut all = vec![NAME.to_owned(), "--".to_owned()];
        all.extend_from_slice(args);
        // The init reads there which of its children is the program: arguments would show in lists of processes.
        let own = format!("/proc/{program}/../self/fd/{}", self.executable.as_raw_fd());
        let Err(error) = program::exec(&own, &all, env);
        // Without a reader it is gone already.
        let _ = rustix::io::write(&self.tell, b"x");
        let text = format!("cannot execute the container's init: {}", error.message);
        Err(SetupError::new(text))
    }

    /// A process group of its own, in the terminal's foreground if there is one.
    fn go_on(self) -> Result<(), SetupError> {
        drop(self.tell);
        if !matches!(rustix::io::read(&self.known, &mut [0]), Ok(0)) {
            // SAFETY: ends this process without running the supervisor's destructors in its copy.
            unsafe { libc::_exit(1) };
        }
        // SAFETY: takes no pointers.
        unsafe { libc::setpgid(0, 0) };
        // SAFETY: takes no pointers. SIGTTOU is still blocked; without a terminal it fails, which is as good.
        unsafe { libc::tcsetpgrp(0, libc::getpid()) };
        unblock_signals().context(|| "cannot unblock signals")
    }
}

/// A file system of its own in memory, which nobody can write to: a container reaches the file through `/proc/1/exe`.
fn keep() -> std::io::Result<OwnedFd> {
    let options = [("mode", "755"), ("nr_inodes", "2")];
    let attributes = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NODEV;
    let memory = new_mount("tmpfs", &options, attributes)?;
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let file = rustix::fs::openat(&memory, FILE, flags, Mode::from_raw_mode(0o755))?;
    File::from(file).write_all(PROGRAM)?;
    let readonly = MountAttributes {
        readonly: true,
        ..MountAttributes::default()
    };
    sys::mount_setattr(memory.as_fd(), readonly)?;
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    Ok(rustix::fs::openat(&memory, FILE, flags, Mode::empty())?)
}

fn block_signals() -> std::io::Result<()> {
    // SAFETY: the set is filled before it is used, and the pointers are valid for the calls.
    unsafe {
        let mut all = std::mem::zeroed();
        libc::sigfillset(&raw mut all);
        let none = std::ptr::null_mut();
        check(libc::sigprocmask(libc::SIG_SETMASK, &raw const all, none))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::PROGRAM;

    /// It runs in containers without any library: no program header may name an interpreter or ask for libraries.
    #[test]
    fn it_is_static_and_small() {
        assert!(
            PROGRAM.starts_with(b"\x7fELF\x02\x01"),
            "64 bits, little-endian"
        );
        let number = |at: usize| usize::from(u16::from_le_bytes([PROGRAM[at], PROGRAM[at + 1]]));
        let (first, size, count) = (number(32), number(54), number(56));
        let kinds: Vec<usize> = (0..count).map(|i| number(first + i * size)).collect();
        assert!(kinds.contains(&1), "something is loaded: {kinds:?}");
        assert!(!kinds.contains(&2) && !kinds.contains(&3), "{kinds:?}");
        assert!(PROGRAM.len() < 16 << 10, "{} bytes", PROGRAM.len());
    }
}
