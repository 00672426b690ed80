//! Whether a task's successor starts before that task stops, or after.

use super::running_predecessor;
use crate::plan::{Member, ServicePlan};
use crate::{drain, updater};
use model::container::{Mount, MountKind};
use model::network::PublishMode;
use model::reboot::Step;
use model::service::{EndpointSpec, UpdateConfig, UpdateOrder, UpdateState};
use model::{ServiceSpec, SlotKey, Task, TaskSpec, secret_or_config};

/// The order in one slot.
pub(crate) struct Order {
    pub(crate) order: UpdateOrder,
    /// Whether nobody has written it, so that it may still become stop-first for lack of room.
    pub(crate) is_chosen: bool,
}

/// The order in which the slot's task is replaced.
pub(crate) fn of(plan: &ServicePlan<'_>, slot: &SlotKey) -> Order {
    let members = &plan.slots[slot];
    let given = of_drain(plan, members).or_else(|| after_reboot(plan, members));
    let given = given.or_else(|| match (written(plan), of_earlier_spec(plan, slot)) {
        (Some(UpdateOrder::StopFirst), _) => Some(UpdateOrder::StopFirst),
        (own, None | Some(Some(UpdateOrder::StartFirst))) => own,
        (_, Some(earlier)) => earlier,
    });
    Order {
        order: given.unwrap_or_else(|| choose(plan, slot, members)),
        is_chosen: given.is_none(),
    }
}

/// The order that the service's spec sets for the present update or rollback.
pub(crate) fn written(plan: &ServicePlan<'_>) -> Option<UpdateOrder> {
    let order = |config: &Option<UpdateConfig>| config.as_ref()?.order;
    let of_update = order(&plan.service.spec.update);
    if plan.status().map(|it| it.state) != Some(UpdateState::RollbackStarted) {
        return of_update;
    }
    // The spec that is given up may forbid two tasks. That it allows them says nothing about the earlier one.
    let given_up = plan.service.previous_spec.as_ref();
    let given_up = given_up.and_then(|spec| order(&spec.rollback).or(order(&spec.update)));
    (updater::config(plan).order)
        .or(of_update)
        .or(given_up.filter(|it| *it == UpdateOrder::StopFirst))
}

/// For a task that moves or is restarted, and keeps an earlier spec, the order that this one sets. The service's spec cannot
/// allow a second task of that. If the history no longer has the spec, it may have been stop-first.
fn of_earlier_spec(plan: &ServicePlan<'_>, slot: &SlotKey) -> Option<Option<UpdateOrder>> {
    let is_replaced = |m: &&Member| m.is_leaving() || (m.is_wanted() && m.is_marked());
    let old = plan.slots[slot].iter().find(is_replaced)?;
    let task = old.task.as_deref()?;
    if plan.version_of(slot) == plan.service.spec_version {
        return None;
    }
    let mut revisions = plan.service.history.iter().map(|it| &*it.spec);
    let spec = match plan.is_stable(slot) {
        true => Some(plan.spec_of(slot)),
        false => revisions.rfind(|spec| spec.task == task.spec),
    };
    Some(spec.map_or(Some(UpdateOrder::StopFirst), |it| it.update_config().order))
}

/// The order that a drain sets for a task that leaves its node.
fn of_drain(plan: &ServicePlan<'_>, members: &[Member]) -> Option<UpdateOrder> {
    let leaving = members.iter().find(|m| m.is_leaving())?;
    let node = plan.node(leaving)?;
    // Its successor can only start with the same volume, which may stay where it is.
    let is_claimed = |task: &Task| !plan.view.claims_held_by(task).is_empty();
    let stops_first = leaving.task.as_deref().is_some_and(is_claimed)
        || (plan.view.is_being_rebooted(&node.id)
            && exclusive_mounts(&plan.service.spec).next().is_some());
    match stops_first {
        true => Some(UpdateOrder::StopFirst),
        false => drain::config(node)?.order,
    }
}

/// A service's only task moves back after a reboot as it has left: without an outage.
fn after_reboot(plan: &ServicePlan<'_>, members: &[Member]) -> Option<UpdateOrder> {
    let (view, spec) = (plan.view, &plan.service.spec);
    let (run, _) = view.reboots().current().filter(|_| spec.replicas() == 1)?;
    let starts_first = run.step == Step::Rebalancing
        && members.iter().any(Member::is_rebalanced)
        && view.sharing_host(plan.service).is_none()
        && exclusive_mounts(spec).next().is_none();
    starts_first.then_some(UpdateOrder::StartFirst)
}

/// The mounts that must not get a second writer from a reboot's drain, whose order no operator has chosen.
pub fn exclusive_mounts(spec: &ServiceSpec) -> impl Iterator<Item = &Mount> {
    let stops_first = spec.update_config().order != Some(UpdateOrder::StartFirst);
    spec.task.written_data().filter(move |_| stops_first)
}

/// Starts first if the service is known to tolerate a second task, and neither task has anything that is exclusive.
fn choose(plan: &ServicePlan<'_>, slot: &SlotKey, members: &[Member]) -> UpdateOrder {
    let spec = plan.spec_of(slot);
    let is_prepared_in_place =
        |m: &Member| m.is_wanted() && running_predecessor(members, m).is_some();
    let old = members.iter().find(|m| m.is_in_service());
    let may_overlap = |task: &Task| {
        // Only a node knows the volumes that an image declares.
        let details = task
            .status
            .container
            .as_ref()
            .and_then(|it| it.details.as_ref());
        details.is_some_and(|it| !it.has_writable_volume)
            && !is_exclusive(plan, task.spec_version, &task.spec, task.endpoint.as_ref())
            && !is_exclusive(
                plan,
                plan.version_of(slot),
                &spec.task,
                spec.endpoint.as_ref(),
            )
    };
    let starts_first = (spec.replicas() > 1 || spec.is_routed())
        && !members.iter().any(is_prepared_in_place)
        && old.and_then(|m| m.task.as_deref()).is_some_and(may_overlap);
    match starts_first {
        true => UpdateOrder::StartFirst,
        false => UpdateOrder::StopFirst,
    }
}

/// Whether two tasks of one slot would compete for something: files, a port, a device or a name.
fn is_exclusive(
    plan: &ServicePlan<'_>,
    spec_version: u64,
    template: &TaskSpec,
    endpoint: Option<&EndpointSpec>,
) -> bool {
    let container = &template.container;
    let is_written = |it: &Mount| !it.read_only && !matches!(it.kind, MountKind::Tmpfs(_));
    let mut known = plan.exclusive.borrow_mut();
    *known.entry(spec_version).or_insert_with(|| {
        let mut ports = endpoint.into_iter().flat_map(|it| &it.ports);
        container.mounts.iter().any(is_written)
            || ports.any(|port| port.mode == PublishMode::Host)
            || template.uses_host_network()
            || container.privileged
            || !container.devices.is_empty()
            || !template.generic_reservations().is_empty()
            || is_named_by_slot(plan, template)
    })
}

/// Whether a template gives both tasks the same identity, as the members of a cluster have. A global task's slot is its node.
fn is_named_by_slot(plan: &ServicePlan<'_>, template: &TaskSpec) -> bool {
    let is_global = plan.service.spec.mode.is_global();
    let names_slot = |text: &str| {
        text.contains("{{") && (text.contains(".Slot") || (is_global && text.contains(".Node")))
    };
    let container = &template.container;
    let sources = container.mounts.iter().map(|mount| &mount.source);
    let mut texts = sources.chain(&container.env).chain([&container.hostname]);
    let used = secret_or_config::used_by(container);
    let files = used.iter().filter_map(|id| plan.view.secret_or_config(id));
    let mut templated = files.filter(|file| file.spec.templating.is_some());
    texts.any(|text| names_slot(text))
        || templated.any(|file| names_slot(&String::from_utf8_lossy(&file.spec.data.0)))
}
