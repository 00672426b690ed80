//! Checks the placements of a dry run with the hosts.

use super::inquiries::{FRESH, Inquiry, MAX_EXAMPLES, MAX_ROUTINE_BYTES, MAX_ROUTINE_NODES, Pass};
use super::{data_left, is_live};
use model::actor::{Grant, UserRole};
use model::control::Write;
use model::plan::WritePlan;
use model::start::{Lack, Verdict};
use model::{NodeId, Service, ServiceId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::Store;

/// The warnings that one dry run gets. One cause may concern every host.
const MAX_WARNINGS: usize = 20;

/// Whether the write moves tasks as they are, so that their data counts.
fn is_move(write: &Write) -> bool {
    matches!(
        write,
        Write::UpdateNode { .. } | Write::Rebalance(_) | Write::MoveVolume { .. }
    )
}

/// The services that move with a volume, and its receiver.
fn of_volume<'a>(after: &'a Store, write: &Write) -> Option<(Vec<&'a Service>, &'a NodeId)> {
    let Write::MoveVolume { volume, .. } = write else {
        return None;
    };
    let claim = after.claim(volume)?;
    let mounters = scheduler::mounters(after, &scheduler::tied_volumes(after, &[claim]));
    let services = mounters
        .iter()
        .map(|it| it.service)
        .filter(|it| is_live(it));
    let services = BTreeMap::from_iter(services.map(|it| (&it.id, it)));
    Some((services.into_values().collect(), &claim.moving()?.receiver))
}

/// The hosts that would get a new task, by its service and spec version.
fn placements<'a>(
    after: &'a Store,
    write: &Write,
    plan: &WritePlan,
) -> BTreeMap<(&'a ServiceId, u64), BTreeSet<&'a NodeId>> {
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    for planned in plan
        .start
        .iter()
        .chain(plan.replace.iter().map(|it| &it.old))
    {
        let slot = after.tasks_in_slot(&planned.service, &planned.slot);
        let task = slot.iter().rfind(|it| it.is_wanted());
        if let Some((task, node)) = task.and_then(|it| Some((it, it.placed_on()?))) {
            all.entry((&task.service, task.spec_version))
                .or_default()
                .insert(node);
        }
    }
    if let Some((services, receiver)) = of_volume(after, write) {
        for (service, (_, version)) in services
            .into_iter()
            .filter_map(|it| Some((it, it.stable()?)))
        {
            all.entry((&service.id, version))
                .or_default()
                .insert(receiver);
        }
    }
    all
}

/// What to ask about a plan, after which the state is `after`. `own` is the leader's node.
pub fn inquiries_of_plan(
    after: &Store,
    own: &NodeId,
    write: &Write,
    plan: &WritePlan,
) -> Vec<Inquiry> {
    let mut pass = Pass::new(after, own, MAX_ROUTINE_BYTES);
    for ((id, version), hosts) in placements(after, write, plan) {
        let Some((service, spec)) = after
            .service(id)
            .and_then(|it| Some((it, it.spec_for_tasks(version)?)))
        else {
            continue;
        };
        // The hosts that the tasks leave show which directories have files.
        let old = plan.replace.iter().filter(|it| it.old.service == *id);
        let old = old.filter_map(|it| it.old.node.as_ref()).take(MAX_EXAMPLES);
        let hosts = BTreeSet::from_iter(hosts.into_iter().take(MAX_ROUTINE_NODES).chain(old));
        // A deploy has just resolved the digest, and should not wait for its registry again.
        let age = (is_move(write) || !spec.task.container.image.contains('@')).then_some(FRESH);
        pass.add(service, (spec, version), hosts, age);
    }
    pass.inquiries
}

/// The state before a move, with the answers that name an empty directory, if any do. The hosts that have tasks show
/// which files those need, and after the move these are the new hosts.
fn before_move<'a>(
    before: &Store,
    after: &Store,
    specs: impl Iterator<Item = &'a (&'a ServiceId, u64)>,
) -> Option<Store> {
    let surveys = Vec::from_iter(specs.filter_map(|&(id, version)| {
        let survey = after.survey(id, version)?;
        let has_empty = survey
            .hosts
            .values()
            .flatten()
            .any(|it| !it.empty.is_empty());
        has_empty.then(|| ((id.clone(), version), survey.clone()))
    }));
    (!surveys.is_empty()).then(|| {
        let mut state = before.clone();
        state.forget_surveys();
        state.record_surveys(surveys);
        state
    })
}

/// Adds warnings to a plan, once `after` has the answers. `before` is the state without the write.
pub fn check_plan(
    before: &Store,
    after: &Store,
    (grant, write): (&Grant, &Write),
    plan: &mut WritePlan,
) {
    if !plan.parts.is_empty() {
        for part in &mut plan.parts {
            check_plan(before, after, (grant, write), part);
            plan.fails |= part.fails;
        }
        return;
    }
    let (mut warnings, placements) = (BTreeSet::new(), placements(after, write, plan));
    let unmoved = match is_move(write) {
        true => before_move(before, after, placements.keys()),
        false => None,
    };
    for ((id, version), hosts) in placements {
        let is_visible =
            |it: &&Arc<Service>| grant.role != UserRole::Deployer || grant.owns(&it.spec.labels);
        let Some(service) = after.service(id).filter(is_visible) else {
            continue;
        };
        for node in hosts.into_iter().filter_map(|id| after.node(id)) {
            let verdict = match unmoved
                .as_ref()
                .map(|it| it.can_start(service, version, node))
            {
                Some(verdict @ Verdict::No(Lack::Files, _)) => verdict,
                _ => after.can_start(service, version, node),
            };
            // A pipeline may try its file before it builds the image.
            plan.fails |=
                matches!(verdict, Verdict::No(lack, _) if is_move(write) || lack == Lack::Other);
            if is_move(write) || !matches!(verdict, Verdict::NotAsked(_)) {
                warnings.extend(verdict.text());
            }
        }
    }
    let moved = plan
        .replace
        .iter()
        .filter(|it| it.new_node.is_some() && it.new_node != it.old.node);
    let mut leaving = Vec::from_iter(moved.filter_map(|it| before.task(it.old.task.as_ref()?)));
    for service in of_volume(after, write).into_iter().flat_map(|it| it.0) {
        leaving.extend(
            before
                .tasks_of_service(&service.id)
                .find(|it| it.is_wanted() && it.holds_resources()),
        );
    }
    leaving.dedup_by(|a, b| a.service == b.service);
    if is_move(write) {
        for task in leaving {
            let service = before.service(&task.service);
            warnings.extend(service.and_then(|it| data_left(before, it, task)));
        }
    }
    let shown = warnings.into_iter().take(MAX_WARNINGS);
    plan.notes
        .extend(shown.map(|text| format!("WARNING: {text}")));
}
