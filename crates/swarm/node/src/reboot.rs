//! This host's part in a reboot: it tells the leader its state, and runs its own command on the leader's order.

use isolation::lock;
use model::Timestamp;
use model::reboot::{HostStatus, Order};
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use tokio::process::Command;

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// The files by which Debian, Ubuntu and SUSE ask for a reboot.
const REQUESTS: [&str; 2] = ["/run/reboot-required", "/run/reboot-needed"];
/// The exit codes of a shell whose command a shutdown has ended with SIGHUP, SIGKILL or SIGTERM.
const ENDED_BY_SHUTDOWN: [i32; 3] = [129, 137, 143];

#[derive(Default)]
struct Attempt {
    run: String,
    error: String,
}

/// Remembers the last order that was obeyed.
#[derive(Default)]
pub(crate) struct Rebooter(Arc<Mutex<Attempt>>);

/// Runs the reboot command. Its output goes to the daemon's log, and not to the leader, because it may contain credentials.
async fn run(command: &str) -> io::Result<()> {
    let mut shell = Command::new("/bin/sh");
    let status = shell
        .args(["-c", command])
        .stdin(Stdio::null())
        .process_group(0)
        .status()
        .await?;
    match status
        .code()
        .filter(|code| *code != 0 && !ENDED_BY_SHUTDOWN.contains(code))
    {
        Some(code) => Err(io::Error::other(format!(
            "exit code {code}, and its daemon's log has the output"
        ))),
        None => Ok(()),
    }
}

/// When the file that asks for a reboot was created. Each update of a package writes the file again, so its modification
/// time is used only if the file system has no creation time.
fn created(path: &Path) -> Option<Timestamp> {
    let file = path.metadata().ok()?;
    let at = file.created().or_else(|_| file.modified()).ok()?;
    Some(Timestamp::default() + at.duration_since(std::time::UNIX_EPOCH).ok()?)
}

impl Rebooter {
    /// Returns this host's status, and runs `command` if the order is new and names the current boot. `command` comes from
    /// this host's configuration, and never from the swarm.
    pub(crate) fn answer(&self, command: Option<String>, order: Option<Order>) -> HostStatus {
        let boot_id = std::fs::read_to_string(BOOT_ID)
            .unwrap_or_default()
            .trim()
            .to_owned();
        let (is_allowed, mut attempt) = (command.is_some(), lock(&self.0));
        if let (Some(command), Some(order)) = (command, order)
            && order.boot_id == boot_id
            && order.run != attempt.run
        {
            tracing::info!("rebooting this host on the leader's order");
            (attempt.run, attempt.error) = (order.run.clone(), String::new());
            let shared = Arc::clone(&self.0);
            isolation::plain::spawn(async move {
                if let Err(error) = run(&command).await
                    && let mut attempt = lock(&shared)
                    && attempt.run == order.run
                {
                    attempt.error = error.to_string();
                }
            });
        }
        let request =
            (REQUESTS.iter().map(Path::new)).find(|it| matches!(disk::exists(it), Ok(true)));
        HostStatus {
            boot_id,
            is_allowed,
            is_needed: request.is_some(),
            needed_since: request.and_then(created),
            obeyed: attempt.run.clone(),
            error: attempt.error.clone(),
            ..HostStatus::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_host_obeys_once_and_only_with_a_command_and_during_the_named_boot() {
        let (rebooter, dir) = (Rebooter::default(), tempfile::tempdir().unwrap());
        let calls = dir.path().join("calls");
        let command = || Some(format!("echo >>{}; exit 3", calls.display()));
        let order = |run: &str, boot_id: &str| {
            Some(Order {
                run: run.into(),
                boot_id: boot_id.into(),
            })
        };
        let boot = rebooter.answer(command(), None).boot_id;
        let refused = rebooter.answer(None, order("a", &boot));
        assert!(!refused.is_allowed && refused.obeyed.is_empty());
        assert_eq!(rebooter.answer(command(), order("a", "earlier")).obeyed, "");
        for (run, count) in [("a", 1), ("b", 2)] {
            let has_failed = || {
                rebooter
                    .answer(command(), order(run, &boot))
                    .error
                    .starts_with("exit code 3")
            };
            test_support::eventually("the command has failed", has_failed).await;
            assert_eq!(std::fs::read(&calls).unwrap().len(), count);
        }
    }

    #[tokio::test]
    async fn a_command_that_the_shutdown_ends_has_not_failed() {
        for command in ["true", "kill $$", "sh -c 'kill $$'; exit $?"] {
            run(command).await.unwrap();
        }
    }
}
