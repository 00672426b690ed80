//! Names the processes that have outlived an upgrade or a downgrade of the daemon. A router is not among them, because a new
//! daemon replaces it.

use crate::engine::Engine;
use crate::record::Phase;
use model::doctor::Problem;

/// The containers, and the volumes, that the note names.
const MAX_NAMED: usize = 5;

fn list(mut names: Vec<String>) -> String {
    names.sort();
    notation::text::listed(names, MAX_NAMED)
}

impl Engine {
    /// A note if supervisors or volumes' servers run another version than the daemon.
    pub fn old_processes(&self) -> Option<Problem> {
        let supervisor = self.0.supervisor();
        let running = (self.0.all().into_iter())
            .filter(|it| it.phase() == Phase::Running && supervisor.is_with_older(&it.id));
        let containers = Vec::from_iter(running.map(|it| it.record().config.name.clone()));
        let volumes = self.volumes_with_old_servers();
        let mut processes = Vec::new();
        if !containers.is_empty() {
            processes.push(format!("the supervisor of {}", list(containers)));
        }
        if !volumes.is_empty() {
            processes.push(format!("the server of volume {}", list(volumes)));
        }
        (!processes.is_empty()).then(|| {
            Problem::warning(
                Problem::PROCESSES,
                format!("another version than the daemon's still runs {}", processes.join(", and ")),
                "restart those containers when it suits you, as with 'starling service update --force'",
            )
        })
    }
}
