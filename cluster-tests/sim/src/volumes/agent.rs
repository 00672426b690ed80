//! What a host's agent knows: its session, and the tasks that the leader has assigned to it.

use leader::SessionId;
use model::assignment::{AssignmentChange, Assignments, Inventory};
use model::{NodeDescription, TaskState, TaskStatus, Timestamp};

pub(super) struct Agent {
    pub(super) description: NodeDescription,
    pub(super) session: Option<SessionId>,
    pub(super) has: Inventory,
}

impl Agent {
    pub(super) fn new(number: usize) -> Agent {
        Agent {
            description: NodeDescription {
                hostname: format!("host{number}"),
                features: model::feature::Release::CURRENT.features(),
                ..NodeDescription::default()
            },
            session: None,
            has: Inventory::default(),
        }
    }

    pub(super) fn assign(&mut self, assignments: Assignments) {
        let tasks = &mut self.has.tasks;
        let before = match assignments.complete {
            true => std::mem::take(tasks),
            false => tasks.clone(),
        };
        for change in assignments.changes {
            match change {
                AssignmentChange::Put(task) => {
                    let new = TaskStatus::new(TaskState::Assigned, Default::default(), "");
                    let status = before.get(&task.id).map_or(new, |(_, it)| it.clone());
                    tasks.insert(task.id.clone(), (task, status));
                }
                AssignmentChange::SetDesired(id, desired) => {
                    tasks.get_mut(&id).expect("a known task").0.desired = desired;
                }
                AssignmentChange::Remove(id) => drop(tasks.remove(&id)),
                _ => {}
            }
        }
    }

    pub(super) fn end_tasks(&mut self, now: Timestamp) {
        for (_, status) in self.has.tasks.values_mut() {
            *status = match status.state {
                TaskState::Running => {
                    TaskStatus::new(TaskState::Failed, now, "the host was restarted")
                }
                TaskState::Ready => {
                    TaskStatus::new(TaskState::Assigned, now, "to be prepared again")
                }
                _ => continue,
            };
        }
    }
}
