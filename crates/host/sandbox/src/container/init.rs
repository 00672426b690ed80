//! PID 1 of a container with Docker's `--init`: a small static executable that `build.rs` compiles from `init/main.rs`
//! and that is embedded here. It forwards signals, reaps orphans, and exits with the main process's status. It is
//! also the [reaper](crate::ending) of an exec.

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
use crate::ending::REAPER;
use crate::sys::{self, Cloned, MountAttributes, check};

const PROGRAM: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/docker-init"));
/// What `ps` shows, as with Docker's init.
const NAME: &str = "/sbin/docker-init";
const FILE: &str = "docker-init";

/// The resources that [`Init::split`] needs, created while this process is still privileged.
pub(super) struct Init {
    executable: OwnedFd,
    /// Reaches EOF once the init has been executed. A byte means that the exec failed.
    sync_reader: OwnedFd,
    sync_writer: OwnedFd,
}

impl Init {
    pub(super) fn prepare() -> Result<Init, SetupError> {
        let executable = keep().context(|| "cannot store the container's init in memory")?;
        let pipe = rustix::pipe::pipe_with(PipeFlags::CLOEXEC);
        let (sync_reader, sync_writer) = pipe.context(|| "cannot create a pipe")?;
        Ok(Init {
            executable,
            sync_reader,
            sync_writer,
        })
    }

    /// Forks the main process and executes the init. Returns only in the main process, once the init is running.
    pub(super) fn split(self, args: &[String], env: &[String]) -> Result<(), SetupError> {
        // PID 1 loses signals that it neither handles nor blocks, and the init dequeues them one by one.
        block_signals().context(|| "cannot block signals")?;
        // SAFETY: this process is a copy of the supervisor, which has one thread.
        let cloned = unsafe { sys::fork() };
        let program = match cloned.context(|| "cannot fork the container's main process")? {
            Cloned::Child => return self.continue_as_child(),
            Cloned::Parent(program) => program,
        };
        let mut all = vec![NAME.to_owned(), "--".to_owned()];
        all.extend_from_slice(args);
        let error = self.exec(program, &all, env);
        let text = format!("cannot execute the container's init: {}", error.message);
        Err(SetupError::new(text))
    }

    /// Forks an exec's command and executes its reaper. Returns only in the process that is to run the command. If there
    /// can be no reaper, that is this one, because a probe that fails for that reason would stop a healthy task.
    pub(super) fn split_reaper(self) -> Result<(), SetupError> {
        block_signals().context(|| "cannot block signals")?;
        let own = rustix::process::getpid();
        // Without it, process 1 inherits the orphans, as it does without a reaper.
        let _ = rustix::process::set_child_subreaper(Some(own));
        // SAFETY: this process is a copy of the supervisor, which has one thread.
        match unsafe { sys::fork() } {
            Ok(Cloned::Child) => {
                drop(self.sync_writer);
                let is_executed = matches!(rustix::io::read(&self.sync_reader, &mut [0]), Ok(0));
                if !is_executed || rustix::process::getppid() != Some(own) {
                    // SAFETY: exits without running the supervisor's destructors in this copy of it.
                    unsafe { libc::_exit(0) };
                }
                // It stays in the reaper's session, by which the container's resolver knows a probe.
                // SAFETY: takes no pointers.
                unsafe { libc::setpgid(0, 0) };
            }
            Ok(Cloned::Parent(command)) => {
                self.exec(command, &[REAPER.to_owned()], &[]);
                // SAFETY: the status may be null.
                unsafe { libc::waitpid(command, std::ptr::null_mut(), 0) };
            }
            Err(_) => {}
        }
        unblock_signals().context(|| "cannot unblock signals")
    }

    /// Executes the init as the parent of `child`. If that fails, it tells the child to exit.
    fn exec(&self, child: i32, args: &[String], env: &[String]) -> SetupError {
        // The init reads the child's PID from this path, because arguments would show in process listings.
        let own = format!("/proc/{child}/../self/fd/{}", self.executable.as_raw_fd());
        let Err(error) = program::exec(&own, args, env);
        // If the write fails, the child has already exited.
        let _ = rustix::io::write(&self.sync_writer, b"x");
        error
    }

    /// Continues in the main process: creates its own process group, in the terminal's foreground if there is one.
    fn continue_as_child(self) -> Result<(), SetupError> {
        drop(self.sync_writer);
        if !matches!(rustix::io::read(&self.sync_reader, &mut [0]), Ok(0)) {
            // SAFETY: exits without running the supervisor's destructors in this copy of it.
            unsafe { libc::_exit(1) };
        }
        // SAFETY: takes no pointers.
        unsafe { libc::setpgid(0, 0) };
        // SAFETY: takes no pointers. SIGTTOU is still blocked. Without a terminal, the call fails harmlessly.
        unsafe { libc::tcsetpgrp(0, libc::getpid()) };
        unblock_signals().context(|| "cannot unblock signals")
    }
}

/// Stores the init in its own read-only tmpfs, because a container can reach the file through `/proc/1/exe`.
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

    /// The init runs in containers without libraries, so no program header may name an interpreter or a library.
    #[test]
    fn the_init_is_static_and_small() {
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
