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
use model::problem::Problem;
use model::stack::StackAction;
use model::{Node, Service, ServiceId, ServiceSpec};
use std::collections::BTreeSet;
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

/// The warnings of a dry run of `write`, after which the state is `view`.
pub fn of_dry_run(view: &Store, grant: &Grant, write: &Write) -> Vec<String> {
    let (services, is_stack): (Vec<_>, _) = match write {
        Write::CreateService(spec) => (
            view.service_by_name(&spec.name).into_iter().collect(),
            false,
        ),
        Write::UpdateService { id, .. }
        | Write::RollbackService { id, .. }
        | Write::RollbackCode { id, .. } => (view.service(id).into_iter().collect(), false),
        Write::Stack(write) => (
            view.services_in(&write.name).collect(),
            matches!(write.action, StackAction::Deploy(_)),
        ),
        _ => return Vec::new(),
    };
    let mut all = of_swarm(view);
    all.extend(
        view.cluster()
            .and_then(|it| crate::volumes::of_destination(view, &it.volume_backups)),
    );
    let deployed = Vec::from_iter(services.iter().map(|it| concerns(&it.id, &it.spec)));
    all.retain(|problem| deployed.iter().any(|concerns| concerns(problem)));
    // A deploy also makes a dry run of each service alone, which prints all warnings except those that involve two services.
    all.retain(|problem| match Kind::of(problem) {
        Some(Kind::ReaderLeftBehind) => true,
        Some(Kind::StackApart) => is_stack,
        _ => !is_stack,
    });
    if grant.role == UserRole::Deployer {
        crate::confine(&mut all, &grant.stacks);
    }
    let mut warnings = Vec::from_iter(all.into_iter().map(warning));
    if let Some((cluster, first)) = view.cluster().zip(services.first()) {
        warnings.extend(match write {
            Write::Stack(_) => disposable::of_stack(&cluster.users, grant, &first.spec),
            _ => disposable::of_labels(&cluster.users, &first.spec),
        });
    }
    warnings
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
