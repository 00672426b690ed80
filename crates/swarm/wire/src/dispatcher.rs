//! Sessions of agents: assignments and reports to and from the model.

use crate::DecodeError;
use crate::convert::Wire;
pub use crate::convert::network::port_or_none;
use crate::error::need;
use crate::pb::dispatcher as pb;
use crate::pb::dispatcher::assignment_change::Change as Kind;
use crate::template::{Reader, Writer};
use model::assignment::{AssignedTask, AssignmentChange, Assignments, HeldAssignments, Inventory};
use model::listening::AwaitedPorts;
use model::{Role, TaskId, TaskStatus};
use std::sync::Arc;

impl From<&Assignments> for pb::Assignments {
    fn from(assignments: &Assignments) -> Self {
        let mut templates = Writer::default();
        let changes = assignments.changes.iter();
        let changes = changes.map(|c| write(c, &mut templates)).collect();
        pb::Assignments {
            index: assignments.index,
            complete: assignments.complete,
            changes,
            digest: assignments.digest,
            templates: templates.finish(),
        }
    }
}

fn write<'a>(change: &'a AssignmentChange, templates: &mut Writer<'a>) -> pb::AssignmentChange {
    let kind = match change {
        AssignmentChange::Put(task) => Kind::Put(pb::AssignedTask {
            id: task.id.as_str().into(),
            template: templates.position(
                &task.service,
                &task.service_name,
                &task.service_labels,
                &task.spec,
            ),
            slot: task.slot,
            desired: task.desired.to_wire(),
            generic: task.generic.to_wire(),
            registry_auth: task.registry_auth.to_wire(),
            attachments: task.attachments.to_wire(),
            ports: task.ports.to_wire(),
            claims: task.claims.to_wire(),
            default_log_driver: task.default_log_driver.to_wire(),
            stamp: task.stamp.clone(),
            initializes: task.initializes,
            is_closed: task.is_closed,
            is_gated: task.is_gated,
            awaited_ports: task.awaited.ports.to_wire(),
            required_ports: task.awaited.required.to_wire(),
            ports_are_optional: task.awaited.is_optional,
        }),
        AssignmentChange::SetDesired(id, desired) => Kind::SetDesired(pb::SetDesired {
            id: id.as_str().into(),
            desired: desired.to_wire(),
        }),
        AssignmentChange::Remove(id) => Kind::Remove(id.as_str().into()),
        AssignmentChange::PutSecretOrConfig(secret_or_config) => {
            Kind::PutSecretOrConfig(secret_or_config.as_ref().into())
        }
        AssignmentChange::RemoveSecretOrConfig(id) => {
            Kind::RemoveSecretOrConfig(id.as_str().into())
        }
    };
    pb::AssignmentChange { change: Some(kind) }
}

impl TryFrom<pb::Assignments> for Assignments {
    type Error = DecodeError;
    fn try_from(assignments: pb::Assignments) -> Result<Self, DecodeError> {
        let templates = Reader::new(assignments.templates)?;
        let changes = assignments.changes.into_iter();
        let changes = changes.map(|change| read(change, &templates));
        Ok(Assignments {
            index: assignments.index,
            complete: assignments.complete,
            changes: changes.collect::<Result<_, _>>()?,
            digest: assignments.digest,
        })
    }
}

fn read(change: pb::AssignmentChange, templates: &Reader) -> Result<AssignmentChange, DecodeError> {
    Ok(match need("a change (or it is unknown)", change.change)? {
        Kind::Put(task) => {
            let template = templates.get(task.template)?;
            AssignmentChange::Put(AssignedTask {
                id: task.id.into(),
                service: template.service,
                service_name: template.service_name,
                service_labels: template.service_labels,
                slot: task.slot,
                spec: template.spec,
                desired: Wire::from_wire(task.desired)?,
                generic: Wire::from_wire(task.generic)?,
                registry_auth: Wire::from_wire(task.registry_auth)?,
                attachments: Wire::from_wire(task.attachments)?,
                ports: Wire::from_wire(task.ports)?,
                claims: Wire::from_wire(task.claims)?,
                default_log_driver: Wire::from_wire(task.default_log_driver)?,
                stamp: task.stamp,
                initializes: task.initializes,
                is_closed: task.is_closed,
                is_gated: task.is_gated,
                awaited: AwaitedPorts {
                    ports: Wire::from_wire(task.awaited_ports)?,
                    required: Wire::from_wire(task.required_ports)?,
                    is_optional: task.ports_are_optional,
                },
            })
        }
        Kind::SetDesired(set) => {
            AssignmentChange::SetDesired(set.id.into(), Wire::from_wire(set.desired)?)
        }
        Kind::Remove(id) => AssignmentChange::Remove(id.into()),
        Kind::PutSecretOrConfig(secret_or_config) => {
            AssignmentChange::PutSecretOrConfig(Arc::new(secret_or_config.try_into()?))
        }
        Kind::RemoveSecretOrConfig(id) => AssignmentChange::RemoveSecretOrConfig(id.into()),
    })
}

impl From<&Inventory> for pb::Inventory {
    fn from(inventory: &Inventory) -> Self {
        let (changes, statuses): (Vec<_>, Vec<_>) = (inventory.tasks.iter())
            .map(|(id, (task, status))| {
                (
                    AssignmentChange::Put(task.clone()),
                    (id.clone(), status.clone()),
                )
            })
            .unzip();
        let tasks = Assignments {
            index: 0,
            complete: true,
            changes,
            digest: 0,
        };
        pb::Inventory {
            tasks: Some((&tasks).into()),
            statuses: Some(report(0, &statuses)),
        }
    }
}

impl TryFrom<pb::Inventory> for Inventory {
    type Error = DecodeError;
    fn try_from(inventory: pb::Inventory) -> Result<Self, DecodeError> {
        let tasks = Assignments::try_from(need("the tasks of a node", inventory.tasks)?)?;
        let statuses = reported(need("the statuses of tasks", inventory.statuses)?)?;
        let pairs = tasks.changes.into_iter().zip(statuses);
        let tasks = pairs.filter_map(|(change, (_, status))| match change {
            AssignmentChange::Put(task) => Some((task.id.clone(), (task, status))),
            _ => None,
        });
        Ok(Inventory {
            tasks: tasks.collect(),
        })
    }
}

impl From<&HeldAssignments> for pb::HeldAssignments {
    fn from(held: &HeldAssignments) -> Self {
        let tasks = held.tasks.iter().map(|(id, desired)| pb::SetDesired {
            id: id.as_str().into(),
            desired: desired.to_wire(),
        });
        pb::HeldAssignments {
            tasks: tasks.collect(),
            secrets_and_configs: held
                .secrets_and_configs
                .iter()
                .map(ToString::to_string)
                .collect(),
        }
    }
}

impl TryFrom<pb::HeldAssignments> for HeldAssignments {
    type Error = DecodeError;
    fn try_from(held: pb::HeldAssignments) -> Result<Self, DecodeError> {
        let task = |task: pb::SetDesired| Ok((task.id.into(), Wire::from_wire(task.desired)?));
        let tasks = held.tasks.into_iter().map(task);
        Ok(HeldAssignments {
            tasks: tasks.collect::<Result<_, DecodeError>>()?,
            secrets_and_configs: held
                .secrets_and_configs
                .into_iter()
                .map(Into::into)
                .collect(),
        })
    }
}

/// Encodes a role for [`pb::Welcome`] and [`pb::RoleChanged`].
pub fn role(role: Role) -> i32 {
    role.to_wire()
}

/// The role of a [`pb::Welcome`] or [`pb::RoleChanged`].
///
/// # Errors
/// Fails if the role is unknown.
pub fn read_role(role: i32) -> Result<Role, DecodeError> {
    Wire::from_wire(role)
}

/// Encodes a report with this sequence number.
pub fn report(sequence: u64, updates: &[(TaskId, TaskStatus)]) -> pb::Report {
    let task = |(id, status): &(TaskId, TaskStatus)| pb::ReportedTask {
        id: id.as_str().into(),
        status: Some(status.into()),
    };
    pb::Report {
        sequence,
        tasks: updates.iter().map(task).collect(),
    }
}

/// The statuses of a report.
///
/// # Errors
/// Fails if the report contains a value that this version does not understand.
pub fn reported(report: pb::Report) -> Result<Vec<(TaskId, TaskStatus)>, DecodeError> {
    let task = |task: pb::ReportedTask| {
        let status = need("the status of a task", task.status)?.try_into()?;
        Ok((task.id.into(), status))
    };
    report.tasks.into_iter().map(task).collect()
}
