//! Services whose volumes are not protected as their labels ask, or are split. A deploy prints these problems too.

mod apart;
mod conditions;
pub mod disposable;
mod effect;
mod failovers;
mod split;
#[cfg(test)]
pub(crate) mod tests;

use crate::{Kind, stack_of};
use model::actor::{Grant, UserRole};
use model::control::Write;
use model::plan::WritePlan;
use model::problem::Problem;
use model::stack::StackAction;
use model::{Node, Service, ServiceId, ServiceSpec};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::Store;

/// The hosts that a text names.
const MAX_HOSTS: usize = 5;

pub(crate) fn of_swarm(view: &Store) -> Vec<Problem> {
    let mut all = Vec::new();
    for service in view
        .services()
        .filter(|it| !view.is_disposable(&it.id) && !it.spec.is_one_off_job())
    {
        let found = effect::of_service(view, service).into_iter();
        let found = found.chain(crate::starts::of_files(view, service));
        let found = found.chain(conditions::of_service(service));
        all.extend(found.map(|problem| about(service, problem)));
    }
    if view.claims_are_on() {
        let mounters = scheduler::all_mounters(view);
        all.extend(mounters.iter().filter_map(effect::denied));
        all.extend(split::of_swarm(view, &mounters));
        all.extend(failovers::of_swarm(view, &mounters));
    }
    all.extend(apart::of_swarm(view));
    // The slots of a service have the same problems.
    let mut seen = BTreeSet::new();
    all.retain(|problem| seen.insert(problem.id()));
    all
}

/// Tells whether a deploy of the service prints a problem of the list.
pub fn concerns(id: &ServiceId, spec: &ServiceSpec) -> impl Fn(&Problem) -> bool {
    let volumes = BTreeSet::from_iter(spec.local_volumes(id).into_iter().map(|it| it.name));
    move |problem| match Kind::of(problem) {
        Some(Kind::BackupLabel | Kind::StandbyLabel | Kind::LabelDenied | Kind::FailoverAtRisk) => {
            problem.service == spec.name
        }
        Some(Kind::VolumeSplit | Kind::ReaderLeftBehind) => volumes.contains(&problem.volume),
        Some(Kind::StackApart) => {
            problem.counts() && model::stack::sharing_host(spec) == Some(&problem.stack)
        }
        Some(Kind::HostFiles) => problem.service == spec.name && problem.counts(),
        Some(Kind::VolumeBackupTarget) => spec.labels.volumes().has_backup,
        _ => false,
    }
}

/// A problem as a command prints it beside its result.
pub fn warning(problem: Problem) -> String {
    format!("WARNING: {}; {}", problem.text, problem.remedy)
}

/// Adds the warnings of a dry run of `write`, after which the state is `view`.
pub fn of_dry_run(view: &Store, grant: &Grant, write: &Write, plan: &mut WritePlan) {
    let services = match write {
        Write::CreateService(spec) => Vec::from_iter(view.service_by_name(&spec.name)),
        Write::UpdateService { id, .. }
        | Write::RollbackService { id, .. }
        | Write::RollbackCode { id, .. } => Vec::from_iter(view.service(id)),
        Write::Stack(write) => view.services_in(&write.name).collect(),
        _ => return,
    };
    let mut all = of_swarm(view);
    all.extend(
        view.cluster()
            .and_then(|it| crate::volumes::of_destination(view, &it.volume_backups)),
    );
    // The parts of a deploy have the warnings about single services.
    let warnings = |services: &[&Arc<Service>], is_whole_deploy: bool| {
        let deployed = Vec::from_iter(services.iter().map(|it| concerns(&it.id, &it.spec)));
        let own = all.iter().filter(|problem| match Kind::of(problem) {
            Some(Kind::ReaderLeftBehind) => true,
            Some(Kind::StackApart) => is_whole_deploy,
            _ => !is_whole_deploy,
        });
        let own = own.filter(|problem| deployed.iter().any(|concerns| concerns(problem)));
        let mut own = Vec::from_iter(own.cloned());
        if grant.role == UserRole::Deployer {
            crate::confine(&mut own, &grant.stacks);
        }
        own.into_iter().map(warning)
    };
    let users = view.cluster().map(|it| &it.users);
    for part in &mut plan.parts {
        if let Some(service) = view.service_by_name(&part.service) {
            part.notes.extend(warnings(&[service], false));
            (part.notes).extend(users.and_then(|it| disposable::of_labels(it, &service.spec)));
        }
    }
    let is_deploy =
        matches!(write, Write::Stack(it) if matches!(it.action, StackAction::Deploy(_)));
    plan.notes.extend(warnings(&services, is_deploy));
    if let Some((users, first)) = users.zip(services.first()) {
        plan.notes.extend(match write {
            Write::Stack(_) => disposable::of_stack(users, grant, &first.spec),
            _ => disposable::of_labels(users, &first.spec),
        });
    }
}

fn about(service: &Service, problem: Problem) -> Problem {
    Problem {
        service: service.spec.name.clone(),
        stack: stack_of(service),
        ..problem
    }
}

/// The sorted names of the first hosts.
pub(crate) fn names<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> String {
    let mut names = Vec::from_iter(nodes.into_iter().map(Node::hostname));
    names.sort_unstable();
    notation::text::listed(names, MAX_HOSTS)
}
