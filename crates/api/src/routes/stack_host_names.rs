//! The [host names](model::stack::host_name) that a deploy of a protected stack keeps.

use crate::{Api, ApiError};
use api_types::stack::StackHostName;
use model::container::MountKind;
use model::control::{Query, Selector, TaskSelector};
use model::secret_or_config::SecretOrConfigKind;
use model::stack::host_name;
use model::{Node, ServiceSpec};
use notation::mounts::{MIGRATED_HOST_NAME, migration_record};

/// Those of the stack's services, then those of its earlier revisions, and then those from before `migrate`.
pub(super) async fn of(
    api: &Api,
    stack: &str,
    nodes: &[&Node],
) -> Result<Vec<StackHostName>, ApiError> {
    let swarm = &api.swarm;
    let found = swarm.query(Query::Stack(stack.into())).await?;
    let single = (found.services.iter()).filter(|it| host_name::can_be_kept(&it.spec));
    let single = TaskSelector::Services(single.map(|it| it.id.clone()).collect());
    let mut tasks = swarm.query(Query::Tasks(single)).await?.tasks;
    tasks.sort_by_key(|it| (it.task.is_wanted(), it.task.meta.created_at));
    let mut all = Vec::new();
    let labelled = |spec: &ServiceSpec| host_name::labelled(&spec.labels).map(str::to_owned);
    for service in &found.services {
        let own = tasks.iter().rev().map(|it| &it.task);
        let of_task = own.filter(|it| it.service == service.id).find_map(|task| {
            let node = nodes.iter().find(|it| Some(&it.id) == task.node.as_ref());
            host_name::of_task(task, node.copied())
        });
        add(&mut all, &service.spec, labelled(&service.spec).or(of_task));
    }
    let revisions = found.stack.iter().flat_map(|it| it.revisions.iter().rev());
    for member in revisions.flat_map(|it| &it.services) {
        add(&mut all, &member.spec, labelled(&member.spec));
    }
    // A list, because a reference to a missing config is an error.
    let configs = Query::SecretsAndConfigs(SecretOrConfigKind::Config, Selector::All);
    let (configs, record) = (swarm.query(configs).await?, migration_record(stack));
    let mut configs = configs.secrets_and_configs.iter();
    let record = configs.find(|it| it.spec.name == record);
    for (key, name) in record.iter().flat_map(|it| &it.spec.labels) {
        all.extend(
            key.strip_prefix(MIGRATED_HOST_NAME)
                .map(|service| StackHostName {
                    service: service.into(),
                    name: name.clone(),
                    ..StackHostName::default()
                }),
        );
    }
    Ok(all)
}

fn add(all: &mut Vec<StackHostName>, spec: &ServiceSpec, name: Option<String>) {
    let Some(name) = name.filter(|_| all.iter().all(|it| it.service != spec.name)) else {
        return;
    };
    let mounts = spec.task.container.mounts.iter();
    let volumes = mounts.filter(|it| matches!(it.kind, MountKind::Volume(_)) && !it.read_only);
    all.push(StackHostName {
        service: spec.name.clone(),
        name,
        volumes: (volumes.map(|it| (it.target.clone(), it.source.clone()))).collect(),
    });
}
