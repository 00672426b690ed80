//! The history of a stack, and the steps of its rollback.

use super::{differences, service_spec_out, timestamp};
use crate::pins;
use api_types::stack as json;
use api_types::starling::Difference;
use model::stack::{Origin, RollbackStep, Stack, StackCause, StackRevision, StackVolume, switches};
use model::{Service, ServiceSpec};
use std::collections::BTreeSet;
use std::sync::Arc;

fn diff(old: &ServiceSpec, new: &ServiceSpec) -> Vec<Difference> {
    let [from, to] = [old, new].map(|it| service_spec_out(it, false));
    let mut diff = differences(Some(&from), &to);
    diff.extend(pins::difference(Some(old), new));
    diff
}

fn service(spec: &ServiceSpec, action: &str) -> json::StackService {
    json::StackService {
        name: spec.name.clone(),
        action: action.into(),
        image: spec.task.container.image.clone(),
        image_id: spec.task.pinned_id().unwrap_or_default().into(),
        ..Default::default()
    }
}

/// The volumes and secrets that change when `service` goes back to `spec`.
pub(crate) fn switches_of(service: &Service, spec: &ServiceSpec) -> Vec<String> {
    let running = service.in_force().map_or(&service.spec, |it| it.0);
    switches(&[running], spec)
}

/// The same for a service that is created again, in the place of those that are `removed`.
fn switches_from(removed: &[&ServiceSpec], spec: &ServiceSpec) -> Vec<String> {
    match removed.is_empty() {
        true => Vec::new(),
        false => switches(removed, spec),
    }
}

pub(crate) fn steps(steps: &[RollbackStep<'_>]) -> Vec<json::StackService> {
    let removed = steps
        .iter()
        .filter(|it| matches!(it, RollbackStep::Remove(_)));
    let removed = Vec::from_iter(removed.map(RollbackStep::spec));
    let shown = |step: &RollbackStep<'_>| {
        let (action, diff, switches) = match step {
            RollbackStep::Remove(_) => ("remove", Vec::new(), Vec::new()),
            RollbackStep::Create(new) => ("create", Vec::new(), switches_from(&removed, new)),
            RollbackStep::Update(old, new) => {
                ("update", diff(&old.spec, new), switches_of(old, new))
            }
            RollbackStep::Keep(_) => ("keep", Vec::new(), Vec::new()),
            RollbackStep::Stay(_) => ("stay", Vec::new(), Vec::new()),
        };
        json::StackService {
            diff,
            switches,
            ..service(step.spec(), action)
        }
    };
    steps.iter().map(shown).collect()
}

/// What a rollback of only the code to `target` leaves out.
pub(crate) fn notes_on_code(target: &StackRevision, services: &[Arc<Service>]) -> Vec<String> {
    let of_service = |service: &Arc<Service>| {
        let (name, number) = (&service.spec.name, target.number);
        match target.service(name) {
            None => Some(format!("service {name} keeps its code, since revision {number} lacks it")),
            Some(_) => target.has_other_volume(service).then(|| {
                format!("service {name} keeps its code, since that of revision {number} had another volume")
            }),
        }
    };
    services.iter().filter_map(of_service).collect()
}

/// What a rollback leaves as it is.
pub(crate) fn notes(steps: &[RollbackStep<'_>]) -> Vec<String> {
    let mut notes =
        vec!["a rollback restores no data in volumes, and undoes no finished migration".to_owned()];
    for step in steps {
        let name = &step.spec().name;
        match step {
            RollbackStep::Stay(_) => {
                notes.push(format!("job {name} has ended, and does not run again"))
            }
            RollbackStep::Create(spec) | RollbackStep::Update(_, spec) if spec.is_one_off() => {
                notes.push(format!("job {name} gets its earlier spec without a run: 'service restart {name}' runs it"));
            }
            RollbackStep::Create(spec) | RollbackStep::Update(_, spec)
                if spec.runs_once() && spec.stopped.is_some() =>
            {
                notes.push(format!("service {name} may be a migration, so it returns stopped: 'service start {name}' runs it"));
            }
            _ => {}
        }
    }
    notes
}

/// Those of templates are left out, since the ID of a removed service is not known.
fn written_volumes(revision: &StackRevision) -> Vec<String> {
    let mounts = (revision.services.iter()).flat_map(|it| &it.spec.task.container.mounts);
    let written =
        mounts.filter(|it| it.is_claimable() && !it.read_only && !it.source.contains("{{"));
    Vec::from_iter(BTreeSet::from_iter(written.map(|it| it.source.clone())))
}

pub(crate) fn revision(
    stack: &Stack,
    revision: &StackRevision,
    with_diff: bool,
) -> json::StackRevision {
    let before = stack.revision(revision.number.saturating_sub(1));
    let earlier = before.into_iter().flat_map(|it| &it.services);
    let removed = earlier.filter(|it| revision.service(&it.spec.name).is_none());
    let removed = Vec::from_iter(removed.map(|it| &*it.spec));
    let goes_back = matches!(revision.cause, StackCause::Rollback | StackCause::Return);
    let mut services = Vec::from_iter(revision.services.iter().map(|member| {
        let old = before.and_then(|it| it.service(&member.spec.name));
        let changed = old.filter(|old| old.spec != member.spec);
        // Of the oldest revision, only what it wrote is known.
        let is_new = before.is_some() || (member.is_written && member.revision == 1);
        let action = match old {
            None if is_new => "create",
            _ if member.is_written || changed.is_some() => "update",
            _ => "keep",
        };
        let changed = changed.filter(|_| with_diff);
        json::StackService {
            revision: member.revision,
            switches: match old {
                _ if !(goes_back && member.is_written) => Vec::new(),
                Some(old) => switches(&[&old.spec], &member.spec),
                None => switches_from(&removed, &member.spec),
            },
            diff: changed.map_or_else(Vec::new, |old| diff(&old.spec, &member.spec)),
            ..service(&member.spec, action)
        }
    }));
    services.extend(removed.iter().map(|it| service(it, "remove")));
    services.sort_by(|a, b| a.name.cmp(&b.name));
    json::StackRevision {
        number: revision.number,
        created_at: timestamp(revision.created_at),
        user: revision.user.clone(),
        cause: revision.cause.name().into(),
        restores: revision.restores,
        outcome: revision.outcome.name().into(),
        source: Some(json::StackSource {
            commit: revision.source.commit.clone(),
            dirty: revision.source.is_dirty,
            message: revision.source.message.clone(),
        })
        .filter(|it| *it != json::StackSource::default()),
        atomic: revision.timeout.is_some(),
        may_return: revision.may_return,
        deadline: revision.deadline().map(timestamp),
        failure: revision.failure.as_ref().map(|it| json::StackFailure {
            service: it.service.clone(),
            task_id: it
                .task
                .as_ref()
                .map(ToString::to_string)
                .unwrap_or_default(),
            message: it.message.clone(),
            obstacle: it.obstacle.clone(),
        }),
        volumes: with_diff.then(|| written_volumes(revision)),
        services,
    }
}

/// The newest revision whose tasks the service starts now.
fn runs(stack: &Stack, service: &Service) -> Option<u64> {
    let (spec, _) = service.stable()?;
    let found = stack.revisions.iter().rfind(|revision| {
        let member = revision.service(&spec.name);
        member.is_some_and(|it| {
            // A forced update restarts the same tasks.
            let mut then = ServiceSpec::clone(&it.spec);
            Arc::make_mut(&mut then.task).force_update = spec.task.force_update;
            !then.replaces_tasks_of(spec)
        })
    });
    found.map(|it| it.number)
}

/// The revision for a rollback that names none, or why there is none. After a return, its sender may mean the deploy that
/// is undone already, so no earlier revision is chosen.
pub(crate) fn default_target(stack: &Stack, services: &[Arc<Service>]) -> Result<u64, String> {
    let target = stack
        .rollback_target()
        .ok_or("has no earlier revision that succeeded")?;
    let is_reached =
        |it: &RollbackStep<'_>| matches!(it, RollbackStep::Keep(_)) || it.spec().runs_once();
    let has_returned = stack
        .last()
        .is_some_and(|it| it.cause == StackCause::Return);
    if has_returned
        && target
            .steps_from(services.iter(), |_| Vec::new())
            .iter()
            .all(is_reached)
    {
        return Err(format!(
            "has returned to revision {} already, so a rollback needs --to",
            target.number
        ));
    }
    Ok(target.number)
}

/// All revisions with their differences, or the `last` ones without.
pub(crate) fn history(
    stack: &Stack,
    services: &[Arc<Service>],
    last: Option<u64>,
) -> json::StackHistory {
    let shown = stack.revisions.iter();
    let shown = shown.filter(|it| last.is_none_or(|last| stack.number() - it.number < last));
    let mut revisions = Vec::from_iter(shown.map(|it| revision(stack, it, last.is_none())));
    for shown in revisions
        .last_mut()
        .into_iter()
        .flat_map(|it| &mut it.services)
    {
        let service = services.iter().find(|it| it.spec.name == shown.name);
        shown.runs = service.and_then(|it| runs(stack, it)).unwrap_or(0);
    }
    let kept = stack
        .revisions
        .iter()
        .flat_map(|it| it.secrets_and_configs());
    json::StackHistory {
        settings: stack.settings.as_ref().map(|it| json::StackSettings {
            options: it.options.clone().into(),
            volumes: it.volumes.iter().map(volume).collect(),
        }),
        variables: stack.variables.iter().map(|it| it.name.clone()).collect(),
        revisions,
        rollback_to: default_target(stack, services).unwrap_or(0),
        kept: Vec::from_iter(BTreeSet::from_iter(kept.map(|id| id.to_string()))),
    }
}

fn volume(volume: &StackVolume) -> json::StackVolume {
    let mounts = volume.mounts.iter().map(|it| json::StackMount {
        service: it.service.clone(),
        target: it.target.clone(),
        subpath: it.subpath.clone(),
        is_writable: it.is_writable,
    });
    let mut shown = json::StackVolume {
        name: volume.name.clone(),
        mounts: mounts.collect(),
        ..Default::default()
    };
    match volume.origin.clone() {
        Origin::Named => {}
        Origin::Directory(path) => shown.directory = Some(path),
        Origin::Anonymous { service, target } => (shown.service, shown.target) = (service, target),
    }
    shown
}

/// The revision that a write after the revision `after` has recorded; `after` if it has recorded none.
pub(crate) fn recorded(stack: &Stack, after: u64) -> u64 {
    let mut later = stack.revisions.iter().filter(|it| it.number > after);
    later
        .find(|it| it.cause != StackCause::Found)
        .map_or(after, |it| it.number)
}
