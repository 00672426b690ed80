//! The secrets, configs and networks that a task refers to.

use crate::{Verdict, only_if, require};
use model::actor::Grant;
use model::control::Found;
use model::stack::{self, SHARED_LABEL};
use model::{Labels, SecretOrConfigId, ServiceSpec, TaskSpec};
use store::Store;

/// Finds the objects that a spec refers to.
pub(crate) trait Objects {
    fn secret_or_config_labels(&self, id: &SecretOrConfigId) -> Option<&Labels>;
    fn network_labels(&self, target: &str) -> Option<&Labels>;
    fn service_spec(&self, name: &str) -> Option<&ServiceSpec>;
}

impl Objects for Store {
    fn secret_or_config_labels(&self, id: &SecretOrConfigId) -> Option<&Labels> {
        Some(&self.secret_or_config(id)?.spec.labels)
    }

    fn network_labels(&self, target: &str) -> Option<&Labels> {
        Some(&self.find_network(target).ok()?.spec.labels)
    }

    fn service_spec(&self, name: &str) -> Option<&ServiceSpec> {
        Some(&self.service_by_name(name)?.spec)
    }
}

impl Objects for Found {
    fn secret_or_config_labels(&self, id: &SecretOrConfigId) -> Option<&Labels> {
        let found = self.secrets_and_configs.iter().find(|it| it.id == *id);
        found.map(|it| &it.spec.labels)
    }

    fn network_labels(&self, target: &str) -> Option<&Labels> {
        let found = self.networks.iter().find(|it| it.id.as_str() == target);
        found.map(|it| &it.spec.labels)
    }

    fn service_spec(&self, name: &str) -> Option<&ServiceSpec> {
        let found = self.services.iter().find(|it| it.spec.name == name);
        found.map(|it| &*it.spec)
    }
}

/// Checks that each object belongs to the deployer or is shared with `stack`. The ID counts, not the name beside it.
pub(crate) fn check(
    objects: &impl Objects,
    grant: &Grant,
    stack: &str,
    task: &TaskSpec,
) -> Verdict {
    let container = &task.container;
    let files = container
        .secrets
        .iter()
        .map(|it| ("secret", &it.name, &it.id));
    let variables = container
        .secret_env
        .iter()
        .map(|it| ("secret", &it.name, &it.id));
    let configs = container
        .configs
        .iter()
        .map(|it| ("config", &it.name, &it.id));
    for (kind, name, id) in files.chain(variables).chain(configs) {
        usable(
            grant,
            stack,
            kind,
            name,
            objects.secret_or_config_labels(id),
        )?;
    }
    only_if(!task.uses_host_network(), "the network host")?;
    task.joined_networks().try_for_each(|target| {
        usable(
            grant,
            stack,
            "network",
            target,
            objects.network_labels(target),
        )
    })
}

/// Whether a service of `stack` may use an object with these labels.
pub(crate) fn is_usable(grant: &Grant, stack: &str, labels: &Labels) -> bool {
    grant.owns(labels) || stack::is_shared_with(labels, stack)
}

/// The refusal does not tell a foreign object from a missing one.
pub(crate) fn usable(
    grant: &Grant,
    stack: &str,
    kind: &str,
    name: &str,
    labels: Option<&Labels>,
) -> Verdict {
    require(labels.is_some_and(|it| is_usable(grant, stack, it)), || {
        format!(
            "{kind} {name} does not exist in your stacks: create it there, or ask an admin to label it {SHARED_LABEL}={stack}"
        )
    })
}
