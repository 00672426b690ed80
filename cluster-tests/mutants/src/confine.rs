//! Keeps mutants away from this machine's files. They run as root, and one that breaks a guard of a recursive deletion
//! may delete everything that it can reach.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// Where tests keep their files. Each thread has its own, so that one mutant cannot make the test of another fail.
const TEMPORARY: [&str; 2] = ["/tmp", "/var/tmp/starling-hosts"];
/// Tests need devices, cgroups and the kernel's settings.
const KERNEL: [&str; 3] = ["/dev", "/proc", "/sys"];

fn mount_at(source: &Path, target: &Path, flags: MsFlags) -> nix::Result<()> {
    mount(Some(source), target, None::<&str>, flags, None::<&str>)
}

/// A thread's mount namespace. Dropping it kills the processes in it and their children, because a test that fails may leave
/// its supervisor and containers.
pub(crate) struct Confinement(PathBuf);

fn parent_of(pid: i32) -> Option<i32> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let mut lines = status.lines();
    lines.find_map(|it| it.strip_prefix("PPid:")?.trim().parse().ok())
}

impl Drop for Confinement {
    fn drop(&mut self) {
        let is_inside =
            |pid: i32| fs::read_link(format!("/proc/{pid}/ns/mnt")).is_ok_and(|it| it == self.0);
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|it| it.file_name().to_str()?.parse().ok());
        let left = pids.filter(|&pid| is_inside(pid) || parent_of(pid).is_some_and(is_inside));
        // All are listed first, because a killed parent loses its children.
        for pid in Vec::from_iter(left) {
            // It may have ended meanwhile.
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
    }
}

/// Gives this thread and the programs that it starts a mount namespace in which all files are read-only, except those in
/// `writable` and [`KERNEL`]. Their temporary files are in `scratch`. This must not be the main thread, whose namespace is
/// the process's.
pub(crate) fn this_thread(scratch: &Path, writable: &Path) -> Result<Confinement> {
    let writable = writable.canonicalize()?;
    ensure!(
        !TEMPORARY.iter().any(|it| writable.starts_with(it)),
        "tests get their own {TEMPORARY:?}: use a target directory elsewhere"
    );
    unshare(CloneFlags::CLONE_NEWNS)
        .context("cannot create a mount namespace: run this as root")?;
    let root = Path::new("/");
    mount_at(root, root, MsFlags::MS_REC | MsFlags::MS_PRIVATE)?;
    let mounts = fs::read_to_string("/proc/thread-self/mounts")?;
    mount_at(&writable, &writable, MsFlags::MS_BIND)?;
    for (position, directory) in TEMPORARY.iter().map(Path::new).enumerate() {
        let own = scratch.join(position.to_string());
        fs::create_dir_all(&own)?;
        fs::create_dir_all(directory)?;
        fs::set_permissions(&own, fs::Permissions::from_mode(0o1777))?;
        mount_at(&own, directory, MsFlags::MS_BIND)?;
    }
    for point in mounts.lines().filter_map(|line| line.split(' ').nth(1)) {
        let point = point.replace("\\040", " ");
        let point = Path::new(&point);
        if (KERNEL.iter().chain(&TEMPORARY)).any(|it| point.starts_with(it)) {
            continue;
        }
        let read_only = MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY;
        match mount_at(point, point, read_only) {
            // Another mount hides it.
            Err(Errno::ENOENT | Errno::EINVAL) if point != root => {}
            result => result.with_context(|| format!("cannot protect {}", point.display()))?,
        }
    }
    Ok(Confinement(fs::read_link("/proc/thread-self/ns/mnt")?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn a_program_deletes_only_its_own_files_and_ends_with_its_job() {
        if !nix::unistd::geteuid().is_root() {
            return test_support::not_checked("root", "a mount namespace needs root");
        }
        let work = tempfile::tempdir_in("/var/tmp").unwrap();
        let [scratch, writable, kept] = ["scratch", "cache", "kept"].map(|it| work.path().join(it));
        let shared = tempfile::NamedTempFile::new_in("/tmp").unwrap();
        fs::create_dir(&writable).unwrap();
        fs::write(&kept, "").unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let confinement = this_thread(&scratch, &writable).unwrap();
                let mut shell = Command::new("sh");
                shell.args(["-c", r#"rm -f "$1" "$2"; touch "$0/new" /tmp/new"#]);
                shell.args([&writable, &kept, shared.path()]);
                assert!(shell.output().unwrap().status.success());
                let mut left = Command::new("sleep").arg("10").spawn().unwrap();
                drop(confinement);
                assert_eq!(left.wait().unwrap().code(), None);
            });
        });
        let (new, temporary) = (writable.join("new"), scratch.join("0/new"));
        for file in [&kept, shared.path(), &new, &temporary] {
            assert!(file.exists(), "{} is missing", file.display());
        }
    }
}
