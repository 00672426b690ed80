//! The new tasks of a simulation that may not run in reality.

use super::loss::Loss;
use model::service::UpdateState;
use model::start::Verdict;
use model::{Service, Task};

impl Loss<'_> {
    /// Why a task that serves after the simulated loss cannot be counted on, and the remedy.
    pub(super) fn doubt_about(&self, service: &Service, task: &Task) -> Option<(String, String)> {
        let (view, name) = (self.before.view, &service.spec.name);
        let was_there = view
            .task(&task.id)
            .is_some_and(|it| it.running_at.is_some());
        if was_there || self.before.is_ideal {
            return None;
        }
        let update = service.update_status.as_ref().map(|it| it.state);
        let is_of_update = task.spec_version == service.spec_version;
        if is_of_update
            && matches!(
                update,
                Some(UpdateState::Paused | UpdateState::RollbackPaused)
            )
        {
            let remedy = format!("run 'starling service rollback {name}', or correct its spec");
            return Some((
                "its next task has the spec of an update that has failed".into(),
                remedy,
            ));
        }
        let has_run = |other: &Task| other.running_at.is_some() && other.spec == task.spec;
        if update.is_some_and(UpdateState::is_under_way)
            && !view.tasks_of_service(&service.id).any(|it| has_run(it))
        {
            return Some((
                "its next task has a spec that has not run yet".into(),
                "ask again after the update".into(),
            ));
        }
        let node = self.after.node(task.placed_on()?)?;
        let host = node.hostname();
        match self.after.can_start(service, task.spec_version, node) {
            Verdict::Yes => None,
            Verdict::No(_, why) => {
                Some((why, format!("give {host} what service {name} lacks there")))
            }
            Verdict::NotAsked(why) | Verdict::Unknown(why) => Some((
                why,
                "remove what keeps a host from answering, and ask again".into(),
            )),
        }
    }
}
