//! Confines a server process of our own, which is not a container.

use std::path::Path;
use std::{env, fs, io};

use rustix::process::{self, DumpableBehavior, Gid, Resource, Rlimit, Uid};
use rustix::thread;

use crate::container::capabilities::{self, CapabilitySet};
use crate::seccomp;

/// Irreversibly makes this process run as the user and group `uid`, without capabilities, inside `empty_dir`.
///
/// Afterwards it can start threads, use the descriptors that it has or receives, accept and open TCP connections, and
/// create Unix socket pairs. Other system calls return an error: it cannot open files, listen, fork or run programs.
/// Processes without privileges cannot read its memory, and it leaves no core file.
///
/// # Errors
/// When the process has several threads or is not root, or the directory is not empty. The process must exit then,
/// because it may be only partly confined.
pub fn drop_privileges(uid: u32, empty_dir: &Path) -> io::Result<()> {
    let dir = empty_dir.display();
    // The kernel applies most of these changes to the calling thread only.
    let threads = step("list the threads", fs::read_dir("/proc/self/task"))?;
    if threads.count() != 1 {
        return Err(io::Error::other(
            "privileges must be dropped before a thread is started",
        ));
    }
    if uid == 0 || uid == u32::MAX {
        return Err(io::Error::other(format!(
            "{uid} is not the ID of an unprivileged user"
        )));
    }
    let mut files = step(&format!("read {dir}"), fs::read_dir(empty_dir))?;
    if files.next().is_some() {
        return Err(io::Error::other(format!(
            "{dir} must be empty: remove its contents"
        )));
    }
    drop(files);

    let nothing = Rlimit {
        current: Some(0),
        maximum: Some(0),
    };
    step(
        "disable core files",
        process::setrlimit(Resource::Core, nothing),
    )?;
    step(&format!("make {dir} the root"), process::chroot(empty_dir))?;
    step("enter the new root", env::set_current_dir("/"))?;
    let none = CapabilitySet::default();
    step(
        "empty the bounding set",
        capabilities::limit_bounding_set(none),
    )?;
    let (user, group) = (Uid::from_raw(uid), Gid::from_raw(uid));
    step("leave all groups", thread::set_thread_groups(&[]))?;
    step(
        "change the group",
        thread::set_thread_res_gid(group, group, group),
    )?;
    step(
        "change the user",
        thread::set_thread_res_uid(user, user, user),
    )?;
    // Inherited secure bits can keep capabilities through the change of the user.
    step("drop all capabilities", capabilities::apply(none))?;
    // A change of the user resets this flag, so it comes afterwards.
    let hidden = process::set_dumpable_behavior(DumpableBehavior::NotDumpable);
    step("protect the memory", hidden)?;
    step("forbid new privileges", thread::set_no_new_privs(true))?;
    let filter = seccomp::server::compile(process::getpid().as_raw_nonzero().get());
    step("install the seccomp filter", seccomp::install(&filter))
}

fn step<T>(what: &str, result: Result<T, impl Into<io::Error>>) -> io::Result<T> {
    result.map_err(|error| {
        let error = error.into();
        io::Error::new(error.kind(), format!("cannot {what}: {error}"))
    })
}

#[cfg(test)]
mod tests;
