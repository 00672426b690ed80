//! What the daemon and the supervisor need of systemd, through its command line programs.

use std::io::{self, Read as _};
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// There while systemd is the host's init.
const RUNS: &str = "/run/systemd/system";
/// What the names of supervisors' scopes begin with.
const SCOPE: &str = "starling-supervisor-";
/// Time for systemd to answer; it takes milliseconds. 3 s.
const PATIENCE: Timespec = Timespec {
    tv_sec: 3,
    tv_nsec: 0,
};
/// Properties of a supervisor's scope; the service's unit file has the same.
const PROPERTIES: [&str; 3] = ["Delegate=yes", "TasksMax=infinity", "TimeoutStopSec=120"];

/// Whether systemd is shutting the host down. Without systemd it is not. Blocks, for some seconds at most.
///
/// # Errors
/// When systemd does not say.
pub fn is_stopping() -> io::Result<bool> {
    if !Path::new(RUNS).exists() {
        return Ok(false);
    }
    // In the last phase process 1 is `systemd-shutdown`, which answers nobody.
    if std::fs::read("/proc/1/comm").is_ok_and(|name| name.starts_with(b"systemd-shutdow")) {
        return Ok(true);
    }
    let mut ask = Command::new("systemctl");
    ask.arg("is-system-running").stdin(Stdio::null());
    let mut child = ask.stdout(Stdio::piped()).spawn()?;
    let mut output = child.stdout.take().expect("standard output is a pipe");
    let mut answer = [0; 32];
    let read = match poll(&mut [PollFd::new(&output, PollFlags::IN)], Some(&PATIENCE)) {
        Ok(0) => Err(io::ErrorKind::TimedOut.into()),
        Ok(_) => output.read(&mut answer),
        Err(errno) => Err(errno.into()),
    };
    // It has answered, or is not waited for any longer.
    let _ = child.kill();
    child.wait()?;
    Ok(answer[..read?].trim_ascii() == b"stopping")
}

/// Whether a SIGTERM of process 1 asks this supervisor to stop its containers. Inside the daemon's unit it may be meant for the
/// daemon: `systemctl kill` signals every process of a unit. Other inits signal it only at a shutdown.
pub(crate) fn init_means_it() -> bool {
    if !Path::new(RUNS).exists() || own_unit(".scope").is_some_and(|unit| unit.starts_with(SCOPE)) {
        return true;
    }
    is_stopping().unwrap_or_else(|error| {
        eprintln!("systemd does not say whether the host shuts down: {error}");
        false
    })
}

/// Where this process is a service of systemd: a command that executes `program` in a new scope, so that nothing that is done to
/// the service reaches it.
pub(crate) fn in_own_scope(program: &Path) -> Option<Command> {
    let is_service =
        std::env::var_os("INVOCATION_ID").is_some() && std::os::unix::process::parent_id() == 1;
    if !is_service || !Path::new(RUNS).exists() {
        return None;
    }
    let mut command = Command::new("systemd-run");
    command.args(["--scope", "--quiet", "--collect"]);
    command.arg(format!("--unit={SCOPE}{:x}", crate::sys::now()));
    command.arg("--description=Starling's supervisor of containers");
    command.args(PROPERTIES.map(|property| format!("--property={property}")));
    // Units stop in reverse order: at a shutdown the daemon goes first, and tells the managers.
    command.args(own_unit(".service").map(|unit| format!("--property=Before={unit}")));
    command.arg("--").arg(program);
    Some(command)
}

fn own_unit(suffix: &str) -> Option<String> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    unit_in(&groups, suffix).map(str::to_owned)
}

/// The innermost unit of this kind in the hierarchy by which systemd tracks processes. `groups` is as `/proc/PID/cgroup`.
fn unit_in<'a>(groups: &'a str, suffix: &str) -> Option<&'a str> {
    let tracked = |line: &&str| line.starts_with("0::") || line.contains(":name=systemd:");
    let mut names = groups
        .lines()
        .filter(tracked)
        .flat_map(|line| line.rsplit('/'));
    names.find(|name| name.ends_with(suffix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_unit_is_read_from_systemds_hierarchy() {
        let v2 = "0::/system.slice/starling.service\n";
        assert_eq!(unit_in(v2, ".service"), Some("starling.service"));
        assert_eq!(unit_in(v2, ".scope"), None);
        let v1 = "4:pids:/other.service\n1:name=systemd:/system.slice/own.service/below\n";
        assert_eq!(unit_in(v1, ".service"), Some("own.service"));
    }
}
