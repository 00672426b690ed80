//! Stands in for the reboot command and for the init system that carries it out.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, anyhow};

use super::{Cluster, Host};

/// The arguments of a daemon whose host the swarm may reboot.
pub const ALLOWED: [&str; 2] = ["--reboot-command", "touch /run/reboot-ordered"];
/// The time between two looks for that file.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Whether the host has run the command during this boot.
pub fn is_ordered(host: &Host) -> bool {
    host.daemon().is_some_and(|daemon| {
        Path::new(&format!("/proc/{}/root/run/reboot-ordered", daemon.pid)).exists()
    })
}

/// Reboots the hosts that have run the command, and returns their names.
pub fn obey(cluster: &Cluster) -> Result<Vec<&str>> {
    let mut rebooted = Vec::new();
    for host in cluster.hosts().filter(|host| is_ordered(host)) {
        host.shut_down()?;
        host.start_with_new_boot_id()?;
        rebooted.push(host.name());
    }
    Ok(rebooted)
}

/// Does so while `work` runs.
pub fn obey_during<T>(cluster: &Cluster, work: impl FnOnce() -> Result<T>) -> Result<Vec<&str>> {
    use std::sync::mpsc::{RecvTimeoutError, channel};
    std::thread::scope(|scope| {
        let (working, ended) = channel::<()>();
        let obeying = scope.spawn(move || {
            let mut rebooted = Vec::new();
            while ended.recv_timeout(LOOK_EVERY) == Err(RecvTimeoutError::Timeout) {
                rebooted.extend(obey(cluster)?);
            }
            anyhow::Ok(rebooted)
        });
        let worked = work();
        drop(working);
        let rebooted = obeying
            .join()
            .map_err(|_| anyhow!("a reboot has panicked"))??;
        worked.map(|_| rebooted)
    })
}
