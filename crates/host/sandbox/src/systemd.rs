//! systemd integration for the daemon and the supervisor, through its command-line tools.

use std::io::{self, Read as _};
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// Exists while systemd is the host's init.
const RUNS: &str = "/run/systemd/system";
/// The name prefix of the supervisors' scopes.
const SCOPE: &str = "starling-supervisor-";
/// The timeout for a response from systemd, which normally takes milliseconds.
const RESPONSE_TIMEOUT: Timespec = Timespec {
    tv_sec: 3,
    tv_nsec: 0,
};
/// Properties of a supervisor's scope; the service's unit file has the same.
const PROPERTIES: [&str; 3] = ["Delegate=yes", "TasksMax=infinity", "TimeoutStopSec=120"];

/// Whether systemd is shutting the host down. False without systemd. Blocks for a few seconds at most.
///
/// # Errors
/// Fails if systemd does not respond.
pub fn is_stopping() -> io::Result<bool> {
    if !Path::new(RUNS).exists() {
        return Ok(false);
    }
    // In the last phase, PID 1 is `systemd-shutdown`, which does not respond to queries.
    if std::fs::read("/proc/1/comm").is_ok_and(|name| name.starts_with(b"systemd-shutdow")) {
        return Ok(true);
    }
    let mut ask = Command::new("systemctl");
    ask.arg("is-system-running").stdin(Stdio::null());
    let mut child = ask.stdout(Stdio::piped()).spawn()?;
    let mut output = child.stdout.take().expect("standard output is a pipe");
    let mut answer = [0; 32];
    let read = match poll(
        &mut [PollFd::new(&output, PollFlags::IN)],
        Some(&RESPONSE_TIMEOUT),
    ) {
        Ok(0) => Err(io::ErrorKind::TimedOut.into()),
        Ok(_) => output.read(&mut answer),
        Err(errno) => Err(errno.into()),
    };
    // The command has responded or timed out.
    let _ = child.kill();
    child.wait()?;
    Ok(answer[..read?].trim_ascii() == b"stopping")
}

/// Whether a SIGTERM from PID 1 asks this supervisor to stop its containers. Inside the daemon's unit it may be meant
/// for the daemon, because `systemctl kill` signals every process of a unit. Other inits send it only at shutdown.
pub(crate) fn init_requests_stop() -> bool {
    if !Path::new(RUNS).exists() || own_unit(".scope").is_some_and(|unit| unit.starts_with(SCOPE)) {
        return true;
    }
    is_stopping().unwrap_or_else(|error| {
        eprintln!("cannot query systemd for a host shutdown: {error}");
        false
    })
}

/// The command of [`in_own_scope`] for a supervisor.
pub(crate) fn in_supervisors_scope(program: &Path) -> Option<Command> {
    let unit = format!("{SCOPE}{:x}", crate::sys::now());
    let description = "Starling's supervisor of containers";
    in_own_scope(program, &unit, description, &PROPERTIES)
}

/// If this process is a systemd service, returns a command that executes `program` in the new scope `unit`, so that
/// operations on the service do not affect it.
pub fn in_own_scope(
    program: &Path,
    unit: &str,
    description: &str,
    properties: &[&str],
) -> Option<Command> {
    let is_service =
        std::env::var_os("INVOCATION_ID").is_some() && std::os::unix::process::parent_id() == 1;
    if !is_service || !Path::new(RUNS).exists() {
        return None;
    }
    let mut command = Command::new("systemd-run");
    command.args(["--scope", "--quiet", "--collect"]);
    command.arg(format!("--unit={unit}"));
    command.arg(format!("--description={description}"));
    command.args(properties.iter().map(|it| format!("--property={it}")));
    // Units stop in reverse order, so at shutdown the daemon stops first, and can still stop tasks and drain routers.
    command.args(own_unit(".service").map(|unit| format!("--property=Before={unit}")));
    command.arg("--").arg(program);
    Some(command)
}

/// Logs that the command of [`in_own_scope`] has failed. The caller then starts `process` directly, which is better than not at all.
pub fn warn_of_missing_scope(process: &str, error: &dyn std::fmt::Display) {
    tracing::warn!(%error, "systemd-run cannot create a scope for {process}: it stays in the daemon's unit");
}

fn own_unit(suffix: &str) -> Option<String> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    unit_in(&groups, suffix).map(str::to_owned)
}

/// The innermost unit of this kind in systemd's tracking hierarchy. `groups` has the format of `/proc/PID/cgroup`.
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
