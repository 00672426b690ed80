//! What the reboot of a host would do to one of its services.

use super::forecast::{Prediction, nowhere_else};
use super::health;
use crate::starts::data_left;
use model::service::UpdateState;
use model::{Node, Service, ServiceId, Task, TaskState};
use std::collections::BTreeSet;
use store::Store;

/// A host that is to be rebooted.
pub(super) struct Departure<'a> {
    pub(super) view: &'a Store,
    pub(super) node: &'a Node,
    /// The state after its drain, if that was simulated.
    pub(super) drained: Option<&'a Store>,
    /// The volumes that move to their standbys.
    pub(super) moved: &'a BTreeSet<String>,
}

pub(super) fn pauses_for_move(service: &str) -> String {
    format!("service {service} pauses while its volume moves")
}

/// Why a drain would separate a task from its data, if so. The services in `checked` are skipped, because
/// [`model::reboot::Step::Checking`] has covered them.
pub(super) fn unchecked_data(view: &Store, node: &Node, checked: &[ServiceId]) -> Option<String> {
    let departure = Departure {
        view,
        node,
        drained: None,
        moved: &BTreeSet::new(),
    };
    health::tasks_on(view, &node.id).find_map(|task| {
        let service = view.service(&task.service)?;
        let is_new = !checked.contains(&service.id)
            && !service.spec.mode.is_job()
            && !view.is_disposable(&service.id);
        let leaves = is_new
            && task.is_wanted()
            && view.claims_held_by(task).is_empty()
            && departure.leaves(service, task);
        leaves.then(|| data_left(view, service, task))?
    })
}

impl Departure<'_> {
    pub(super) fn add_service(&self, prediction: &mut Prediction, service: &Service) {
        let (view, name) = (self.view, &service.spec.name);
        let update = service.update_status.as_ref().map(|status| status.state);
        let is_paused = matches!(
            update,
            Some(UpdateState::Paused | UpdateState::RollbackPaused)
        );
        if view.is_frozen(&service.id) || service.held_back().is_some() || is_paused {
            let why = format!(
                "the tasks of service {name} cannot be replaced as they are: see 'starling swarm doctor', and update the service or roll it back"
            );
            return prediction.forecast.obstacles.push(why);
        }
        let tasks = health::tasks_on(view, &self.node.id)
            .filter(|task| task.service == service.id && task.is_wanted());
        let (claimed, mut free): (Vec<_>, Vec<_>) =
            tasks.partition(|task| !view.claims_held_by(task).is_empty());
        let follows = |task: &&Task| {
            view.claims_held_by(task)
                .iter()
                .any(|it| self.moved.contains(&it.volume))
        };
        let follower = claimed.into_iter().find(follows);
        let mut leaving = follower
            .into_iter()
            .chain(free.iter().copied().find(|task| self.leaves(service, task)));
        if let Some(why) = leaving.find_map(|task| data_left(view, service, task)) {
            return prediction.forecast.obstacles.push(why);
        }
        free.retain(|task| task.status.state == TaskState::Running);
        prediction
            .forecast
            .actions
            .extend(follower.map(|_| pauses_for_move(name)));
        if let Some(drained) = self.drained.filter(|_| !free.is_empty()) {
            self.add_drain(prediction, drained, service, &free);
        }
    }

    fn successor<'a>(&self, drained: &'a Store, task: &Task) -> Option<&'a Task> {
        let mut slot = drained
            .tasks_in_slot(&task.service, &task.slot_key())
            .iter();
        let is_elsewhere = |next: &Task| next.placed_on() != Some(&self.node.id);
        slot.find(|next| next.is_wanted() && next.holds_resources() && is_elsewhere(next))
            .map(AsRef::as_ref)
    }

    /// Whether a task without a claim would get a successor on another host.
    fn leaves(&self, service: &Service, task: &Task) -> bool {
        match self.drained {
            Some(drained) => self.successor(drained, task).is_some(),
            None => {
                task.slot > 0
                    && scheduler::suitable_nodes(self.view, &service.spec)
                        .any(|it| it.id != self.node.id)
            }
        }
    }

    fn add_drain(
        &self,
        prediction: &mut Prediction,
        drained: &Store,
        service: &Service,
        tasks: &[&Task],
    ) {
        let name = &service.spec.name;
        let successors = tasks
            .iter()
            .filter_map(|task| self.successor(drained, task));
        let verdicts = successors.filter_map(|next| {
            Some(self.view.can_start(
                service,
                next.spec_version,
                self.view.node(next.placed_on()?)?,
            ))
        });
        let Some(verdict) = verdicts.max_by_key(|it| it.rank()) else {
            let forecast = &mut prediction.forecast;
            return match health::runs_elsewhere(drained, &service.id, &self.node.id) {
                true => forecast
                    .actions
                    .push(format!("service {name} runs with fewer tasks")),
                false => forecast.pauses.push(nowhere_else(name)),
            };
        };
        let is_alone = !health::runs_elsewhere(self.view, &service.id, &self.node.id);
        if verdict.clone().refusal().is_none() {
            prediction.forecast.actions.push(
                match is_alone
                    && orchestrator::exclusive_mounts(&service.spec)
                        .next()
                        .is_some()
                {
                    true => {
                        format!("service {name} pauses: it stops, and then starts on another node")
                    }
                    false => format!("service {name} moves its tasks"),
                },
            );
        }
        prediction.add_verdict(verdict);
    }
}
