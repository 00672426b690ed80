//! Decides what a user may write, and confines a deployer to its stacks. Pure.
//!
//! The rules are allow-lists on the decoded model. Specs are destructured without `..`, so a new field does not compile
//! until it has a rule here. A write that has no rule is for admins only.
//!
//! The rules run on the leader, which cannot see a node's volumes. So it marks the task (`TaskSpec::volumes_of`), and
//! only nodes that check the mark get the task.
//!
//! A rule judges the names that result from a text: after templates, and as the resolver compares them
//! (`access::aliases`).
#![forbid(unsafe_code)]

mod aliases;
mod backups;
mod container;
mod names;
mod objects;
mod references;
mod routes;
mod service;
mod settings;
mod stacks;
#[cfg(test)]
mod tests;
mod volumes;

use model::actor::{Grant, ROOT, STACK_LABEL, UserRole};
use model::control::{ControlError, Found, Write};
use model::provider::ProviderChange;
use model::routing::RoutingWrite;
use model::volume::backup::VolumeBackupChange;
use model::{Actor, Labels, Service, ServiceId, Task, stack};
use std::collections::BTreeSet;
use store::Store;

pub use routes::resolve_routes;
pub use service::{back_to, code_of, registry_auth};
pub use stacks::{may_lend, may_return, rollback_steps};

const ONLY_STACKS: &str = "a deployer changes only the services, secrets, configs and networks of its stacks: ask an admin";

/// What is refused, and what to do about it.
type Verdict<T = ()> = Result<T, String>;

/// Checks a write against the rights of its actor, and returns it as it must be applied. An object that does not exist
/// is left for the leader to report.
///
/// # Errors
/// Fails with [`ControlError::PermissionDenied`], which names the field that is not allowed.
pub fn admit(view: &Store, actor: &Actor, write: Write) -> Result<Write, ControlError> {
    admit_kind(actor, &write)?;
    match actor.grant.role {
        UserRole::Admin => Ok(write),
        _ => of_deployer(view, &actor.grant, write).map_err(|why| denied(actor, &why)),
    }
}

/// The part of [`admit`] that needs no state: whether the role may make this kind of write at all.
///
/// # Errors
/// Fails with [`ControlError::PermissionDenied`].
pub fn admit_kind(actor: &Actor, write: &Write) -> Result<(), ControlError> {
    match (actor.grant.role, write) {
        // No user has root's name, and no route of the API makes this write.
        (_, Write::Routing(it))
            if actor.name != ROOT && matches!(**it, RoutingWrite::Certificate(_)) =>
        {
            Err(denied(
                actor,
                "only the managers write certificates: use 'route renew', or cert=SECRET",
            ))
        }
        (_, Write::Routing(it))
            if actor.name != ROOT
                && matches!(
                    **it,
                    RoutingWrite::Provider(
                        ProviderChange::Record { .. } | ProviderChange::Servers { .. }
                    )
                ) =>
        {
            Err(denied(
                actor,
                "only the leader records its calls to providers",
            ))
        }
        (_, Write::VolumeBackups(it)) if !it.is_for_clients() => Err(denied(
            actor,
            "only the leader records the runs of backups: use 'volume backup create'",
        )),
        // Only a daemon makes this write, for a request that it has admitted.
        (_, Write::Record { .. })
        | (UserRole::Admin, _)
        | (
            UserRole::Deployer,
            Write::CreateService(_)
            | Write::UpdateService { .. }
            | Write::RollbackService { .. }
            | Write::RollbackCode { .. }
            | Write::PromoteService { .. }
            | Write::RunOneOff { .. }
            | Write::RemoveService(_)
            | Write::Stack(_)
            | Write::VolumeBackups(VolumeBackupChange::Request(_))
            | Write::RestartTasks(_)
            | Write::Rebalance(_)
            | Write::CreateSecretOrConfig { .. }
            | Write::UpdateSecretOrConfig { .. }
            | Write::RemoveSecretOrConfig { .. }
            | Write::CreateNetwork(_)
            | Write::RemoveNetwork(_),
        ) => Ok(()),
        (UserRole::Deployer, _) => Err(denied(actor, ONLY_STACKS)),
        (UserRole::Monitor | UserRole::Viewer, _) => {
            Err(denied(actor, "this role changes nothing: ask an admin"))
        }
    }
}

/// Checks that a deployer may run commands in a task's container and access its files. `found` has the services,
/// networks, secrets and configs that the deployer can see.
///
/// # Errors
/// Fails with [`ControlError::PermissionDenied`] unless the deployer could have created the task.
pub fn admit_exec(actor: &Actor, task: &Task, found: &Found) -> Result<(), ControlError> {
    let check = || -> Verdict {
        let stack = own_stack(&actor.grant, &task.service_labels)?;
        // A task keeps its labels when an admin moves its service to another stack.
        let mut services = found.services.iter();
        let is_own = services.any(|it| it.id == task.service && actor.grant.owns(&it.spec.labels));
        require(is_own, || {
            "its service is no longer in one of your stacks: ask an admin".into()
        })?;
        may_enter(found, &actor.grant, stack, &task.service_name, &task.spec)
    };
    check().map_err(|why| denied(actor, &format!("task {}: {why}", task.name())))
}

/// Why a deployer may not change a service, and why it may not run commands in its tasks. `found` is as for [`admit_exec`].
pub fn refusals(grant: &Grant, service: &Service, found: &Found) -> [Option<String>; 2] {
    let spec = &service.spec;
    let enters = own_stack(grant, &spec.labels)
        .and_then(|stack| may_enter(found, grant, stack, &spec.name, &spec.task));
    [service::existing(found, grant, service).err(), enters.err()]
}

/// The rule for an exec, a forwarded port and a one-off task, which all give access to what a template has.
fn may_enter(
    objects: &impl references::Objects,
    grant: &Grant,
    stack: &str,
    service: &str,
    task: &model::TaskSpec,
) -> Verdict {
    service::template(stack, service, task)?;
    references::check(objects, grant, stack, task)?;
    volumes::were_checked(stack, task)
}

/// Whether a deployer can see a network, secret or config with these labels.
pub fn sees(grant: &Grant, labels: &Labels) -> bool {
    // Two patterns have a stack in common if one covers an example of the other.
    let example = |pattern: &str| pattern.replace('*', "1");
    grant.owns(labels)
        || stack::shared_with(labels).any(|named| grant.has_stack(&example(named)))
        || grant
            .stacks
            .iter()
            .any(|own| stack::is_shared_with(labels, &example(own)))
}

/// The error that tells `actor` why its request is refused.
pub fn denied(actor: &Actor, why: &str) -> ControlError {
    let (name, role) = (&actor.name, actor.grant.role.name());
    ControlError::PermissionDenied(format!("permission denied for {role} {name}: {why}"))
}

fn of_deployer(view: &Store, grant: &Grant, mut write: Write) -> Verdict<Write> {
    let existing = |id: &ServiceId, check: &dyn Fn(&Service) -> Verdict| {
        view.service(id).map_or(Ok(()), |service| check(service))
    };
    let manageable = |old: &Service| service::existing(view, grant, old);
    match &mut write {
        Write::CreateService(spec) => service::create(view, grant, spec)?,
        Write::UpdateService { id, spec, .. } => {
            if let Some(old) = view.service(id) {
                service::update(view, grant, old, spec)?;
            }
        }
        Write::RollbackService { id, to, .. } => {
            let to = *to;
            existing(id, &|old| service::rollback(view, grant, old, to))?;
        }
        Write::RollbackCode { id, to, .. } => {
            let to = *to;
            existing(id, &|old| service::rollback_code(view, grant, old, to))?;
        }
        Write::PromoteService { id, .. } => existing(id, &manageable)?,
        Write::RunOneOff { id, .. } => existing(id, &|Service { spec, .. }| {
            owned(grant, "service", &spec.labels)?;
            let stack = own_stack(grant, &spec.labels)?;
            may_enter(view, grant, stack, &spec.name, &spec.task)
                .map_err(|why| format!("service {}: {why}", spec.name))
        })?,
        Write::VolumeBackups(VolumeBackupChange::Request(volume)) => {
            backups::request(view, grant, volume)?
        }
        Write::Stack(write) => stacks::write(view, grant, write)?,
        // A removal gives no access, so the spec does not matter.
        Write::RemoveService(id) => existing(id, &|old| owned(grant, "service", &old.spec.labels))?,
        Write::RestartTasks(tasks) => {
            let tasks = tasks.iter().filter_map(|id| view.task(id));
            for id in BTreeSet::from_iter(tasks.map(|task| &task.service)) {
                existing(id, &manageable)?;
            }
        }
        Write::Rebalance(services) if services.is_empty() => {
            return Err("only an admin may rebalance all services: name yours".into());
        }
        Write::Rebalance(services) => {
            for id in services.iter() {
                existing(id, &manageable)?;
            }
        }
        Write::CreateSecretOrConfig { spec, .. } => {
            objects::create_secret_or_config(view, grant, spec)?
        }
        Write::UpdateSecretOrConfig { id, spec, .. } => {
            if let Some(old) = view.secret_or_config(id) {
                objects::relabel(grant, old, &spec.labels)?;
            }
        }
        Write::RemoveSecretOrConfig { id, .. } => {
            if let Some(old) = view.secret_or_config(id) {
                owned(grant, old.kind.name(), &old.spec.labels)?;
            }
        }
        Write::CreateNetwork(spec) => objects::create_network(view, grant, spec)?,
        Write::RemoveNetwork(id) => {
            if let Some(old) = view.network(id) {
                owned(grant, "network", &old.spec.labels)?;
            }
        }
        Write::Record { .. } => {}
        _ => return Err(ONLY_STACKS.into()),
    }
    Ok(write)
}

/// The stack that the labels of a new spec name, which must be one of the grant.
fn own_stack<'a>(grant: &Grant, labels: &'a Labels) -> Verdict<&'a str> {
    let own = stack::of(labels).filter(|stack| grant.has_stack(stack));
    own.ok_or_else(|| {
        format!(
            "the label {STACK_LABEL} must name one of your stacks ({}): use 'stack deploy', or add it with --label",
            stacks(grant)
        )
    })
}

/// Checks that an existing object belongs to a stack of the grant.
fn owned(grant: &Grant, kind: &str, labels: &Labels) -> Verdict {
    require(grant.owns(labels), || {
        format!(
            "this {kind} is not in one of your stacks ({}): ask an admin",
            stacks(grant)
        )
    })
}

fn stacks(grant: &Grant) -> String {
    Vec::from_iter(grant.stacks.iter().map(String::as_str)).join(", ")
}

fn require(holds: bool, why: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(why()) }
}

/// Refuses `what` unless `is_allowed`.
fn only_if(is_allowed: bool, what: impl std::fmt::Display) -> Verdict {
    require(is_allowed, || {
        format!("{what} is not allowed: remove it, or ask an admin to do this")
    })
}
