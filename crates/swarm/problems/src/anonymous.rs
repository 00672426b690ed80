//! Services whose data lasts only as long as a task.

use crate::Kind;
use model::container::{Mount, MountKind};
use model::problem::Problem;
use model::volume::storage::{DISPOSABLE_MOUNTS_LABEL, Declared, Storage};
use model::{Service, Task};
use std::sync::Arc;
use store::Store;

/// Whether the task's container writes to a volume that its spec lacks.
fn has_volume_of_image(task: &Task) -> bool {
    let details = task
        .status
        .container
        .as_ref()
        .and_then(|it| it.details.as_ref());
    let mounts = task.spec.container.mounts.iter();
    let own = mounts.filter(|it| {
        !it.read_only && it.source.is_empty() && matches!(it.kind, MountKind::Volume(_))
    });
    details.is_some_and(|it| it.anonymous_volumes as usize > own.count())
}

pub(crate) fn of_service(view: &Store, service: &Service, tasks: &[Arc<Task>]) -> Option<Problem> {
    let (spec, name) = (&service.spec, &service.spec.name);
    // `--protect` has named each volume that is not a cache.
    if spec.mode.is_job()
        || view.is_disposable(&service.id)
        || model::stack::is_protected(&spec.labels)
    {
        return None;
    }
    let declared = Declared::of(&spec.labels);
    let is_anonymous =
        |it: &&Mount| !it.read_only && declared.storage(it, false) == Storage::Anonymous;
    let (place, for_cache) = match spec.task.container.mounts.iter().find(is_anonymous) {
        Some(Mount { target, .. }) => (
            format!("at {target}"),
            format!("label the service {DISPOSABLE_MOUNTS_LABEL}={target}"),
        ),
        None if tasks
            .iter()
            .any(|it| it.is_wanted() && has_volume_of_image(it)) =>
        {
            (
                "that its image declares".to_owned(),
                "mount a tmpfs there".to_owned(),
            )
        }
        None => return None,
    };
    let text = format!(
        "service {name} writes to an anonymous volume {place}, which each new task gets empty"
    );
    let remedy = format!(
        "to keep the files, copy them out of the task before you mount a named volume there; if they may be lost, {for_cache}"
    );
    Some(Kind::VolumeAnonymous.warning(name, text, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{apply, assign, swarm};
    use model::task::{ContainerDetails, ContainerStatus};
    use model::{Change, ServiceSpec};

    #[test]
    fn a_volume_of_the_spec_or_the_image_counts_unless_it_is_named_or_disposable() {
        let said = |edit: fn(&mut ServiceSpec), anonymous_volumes: u32| {
            let (mut store, mut spec) = (swarm(), crate::labels::tests::service("db", 1, "data"));
            edit(&mut spec);
            let (id, spec) = ("s".into(), spec.into());
            apply(&mut store, vec![Change::CreateService { id, spec }]);
            crate::tests::set_node(&mut store, model::NodeState::Ready);
            let service = Arc::clone(store.services().next().unwrap());
            assign(&mut store, &service, "t");
            let mut task = Task::clone(store.tasks().next().unwrap());
            task.status.container = Some(ContainerStatus {
                details: Some(ContainerDetails {
                    anonymous_volumes,
                    ..ContainerDetails::default()
                }),
                ..ContainerStatus::default()
            });
            let problem = of_service(&store, &service, &[Arc::new(task)]);
            problem.filter(Problem::counts).unwrap_or_default().text
        };
        fn unnamed(spec: &mut ServiceSpec) {
            Arc::make_mut(&mut spec.task).container.mounts[0]
                .source
                .clear();
        }
        let bare = |spec: &mut ServiceSpec| Arc::make_mut(&mut spec.task).container.mounts.clear();
        assert!(said(unnamed, 1).contains("anonymous volume at /mnt/data"));
        for edit in [bare, |_: &mut ServiceSpec| {}] {
            assert!(said(edit, 1).contains("that its image declares"));
        }
        assert_eq!(said(bare, 0) + &said(|_| {}, 0), "");
        let disposable = |spec: &mut ServiceSpec| {
            unnamed(spec);
            (spec.labels).insert(DISPOSABLE_MOUNTS_LABEL.into(), "/mnt/data".into());
        };
        assert_eq!(said(disposable, 1), "");
        assert!(said(disposable, 2).contains("that its image declares"));
    }
}
