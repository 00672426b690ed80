//! Finds supervisors and volumes' servers that are too old for this daemon.
//!
//! They outlive upgrades, and ending one would end its containers. So the daemon refuses to start beside them, while the
//! previous one can still take over again.

use crate::paths::Paths;
use crate::record::file;
use crate::volumes::Servers;
use std::io;
use std::path::Path;

/// Why a daemon must not start beside this host's processes.
#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    /// Some of them are too old.
    #[error("{}", refusal(containers, volumes))]
    Unsupported {
        /// The names of the containers whose supervisor is too old.
        containers: Vec<String>,
        /// The volumes whose server is too old.
        volumes: Vec<String>,
    },
    /// A supervisor cannot be asked.
    #[error("cannot check the version of this host's supervisors")]
    Supervisor(#[from] sandbox::ConnectError),
    /// A volume's server cannot be asked.
    #[error("cannot check the version of this host's volume servers")]
    Server(#[from] io::Error),
}

fn refusal(containers: &[String], volumes: &[String]) -> String {
    let (mut found, mut steps) = (Vec::new(), Vec::new());
    if !containers.is_empty() {
        let names = containers.join(", ");
        found.push(format!(
            "a supervisor from before 0.4.0 still runs these containers: {names}"
        ));
        steps.push(
            "restart those containers (for a service, use 'starling service update --force')",
        );
    }
    if !volumes.is_empty() {
        let names = volumes.join(", ");
        found.push(format!(
            "a server from before 0.6.0 still serves these volumes: {names}"
        ));
        steps.push("stop all containers of each volume at once, and start them again");
    }
    format!(
        "{}. This version cannot work with that, and has stopped nothing. Reboot this host; or run Starling 0.7.0, {}, and then upgrade",
        found.join("; "),
        steps.join(", "),
    )
}

/// Checks that this daemon can work with the supervisors and the volumes' servers that are running. It writes and stops
/// nothing, so another daemon may be running.
///
/// # Errors
/// When one of them is too old, or cannot be asked.
pub async fn check_processes(data_root: &Path, exec_root: &Path) -> Result<(), ProcessError> {
    let ids = sandbox::unsupported_containers(exec_root).await?;
    let (paths, exec_root) = (Paths::new(data_root), exec_root.to_owned());
    let check = move || {
        // A build's step has no record, and a container of 0.1.0 has none that is a file.
        let name = |id: String| {
            let content = file::read(&paths.container(&id).join(file::NAME));
            content.map_or(id, |it| it.record.config.name)
        };
        let mut containers = Vec::from_iter(ids.into_iter().map(name));
        containers.sort();
        let volumes = Servers::unsupported(&exec_root)?;
        if containers.is_empty() && volumes.is_empty() {
            return Ok(());
        }
        Err(ProcessError::Unsupported {
            containers,
            volumes,
        })
    };
    let checked = isolation::spawn_blocking(check).await;
    checked.map_err(io::Error::other)?
}
