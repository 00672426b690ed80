//! The warnings of a deploy about volumes that are split, left behind, or not protected as the labels ask.

use super::claims::query_with_timeout;
use crate::Api;
use model::control::Query;
use model::{ServiceId, ServiceSpec};
use problems::disposable;

/// The most volumes that a warning names.
const MAX_NAMED: usize = 5;

/// The warnings for each service. A problem that concerns several services is reported only for the first. The write has
/// already succeeded, so if the cluster does not respond, only the warnings are lost.
pub(super) async fn warnings(
    api: &Api,
    services: &[(&ServiceId, &ServiceSpec)],
) -> Vec<Vec<String>> {
    let has_data = |(id, spec): &(&ServiceId, &ServiceSpec)| {
        let writes = spec
            .task
            .container
            .mounts
            .iter()
            .any(|mount| !mount.read_only);
        writes || spec.asks_for_protection() || !spec.local_volumes(id).is_empty()
    };
    let mut listed = Vec::new();
    if services.iter().any(has_data) {
        let found = query_with_timeout(api, Query::Problems(None)).await;
        listed = found
            .ok()
            .and_then(|it| it.problems)
            .unwrap_or_default()
            .problems;
    }
    let mut cluster = None;
    if (services.iter()).any(|(_, spec)| model::stack::of(&spec.labels).is_some()) {
        let found = query_with_timeout(api, Query::Cluster).await;
        cluster = found.ok().and_then(|it| it.cluster);
    }
    let users = cluster.as_ref().map(|it| &it.users);
    // All of the services belong to one stack.
    let mut of_stack = (users.zip(services.first()))
        .and_then(|(users, (_, spec))| disposable::of_stack(users, &api.actor.grant, spec));
    let of_service = |(id, spec): &(&ServiceId, &ServiceSpec)| {
        let concerns = problems::concerns(id, spec);
        let own = listed.extract_if(.., |problem| concerns(problem));
        let ignored = users.and_then(|users| disposable::of_labels(users, spec));
        let own = own.map(problems::warning).chain(ignored);
        own.chain(of_stack.take()).collect()
    };
    services.iter().map(of_service).collect()
}

/// Names the volumes of the slots that an update removes.
pub(super) fn of_scaling_down(
    id: &ServiceId,
    old: &ServiceSpec,
    new: &ServiceSpec,
) -> Option<String> {
    let removed = new.concurrent_tasks().max(1) + 1..=old.replicas();
    let of_slot = |slot| {
        let volumes = old.volumes_of_slot(id, slot).into_iter();
        volumes
            .filter(|it| it.per_slot && it.writable)
            .map(|it| it.name)
    };
    let mut names = Vec::from_iter(removed.take(MAX_NAMED + 1).flat_map(of_slot));
    if names.len() > MAX_NAMED {
        names.splice(MAX_NAMED.., ["...".to_owned()]);
    }
    let unprotected = match old.asks_for_protection() {
        true => ", without standbys or new backups",
        false => "",
    };
    (!names.is_empty()).then(|| {
        format!(
            "WARNING: the removed replicas of service {} leave their data in {}{unprotected}",
            old.name,
            names.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Mode;
    use model::container::{Mount, MountKind};
    use std::sync::Arc;

    #[test]
    fn scaling_down_names_the_volumes_of_the_removed_slots() {
        let spec = |replicas| {
            let mut spec = ServiceSpec {
                mode: Mode::Replicated {
                    replicas: Some(replicas),
                },
                ..ServiceSpec::default()
            };
            Arc::make_mut(&mut spec.task).container.mounts.push(Mount {
                kind: MountKind::Volume(None),
                source: "q{{.Task.Slot}}".into(),
                target: "/data".into(),
                read_only: false,
                consistency: String::new(),
            });
            spec
        };
        for (old, new, expected) in [
            (3, 1, "q2, q3"),
            (9, 2, "q3, q4, q5, q6, q7, ..."),
            (2, 3, ""),
        ] {
            let said = of_scaling_down(&"id".into(), &spec(old), &spec(new)).unwrap_or_default();
            assert_eq!(said.rsplit(" in ").next(), Some(expected));
        }
    }
}
