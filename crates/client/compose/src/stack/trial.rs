//! The specs with which a deploy is tried before it has created anything.

use std::collections::BTreeSet;

use api_types::routing::route_name;
use api_types::service::ServiceSpec;
use api_types::starling::Change;

use super::plan::{ingress, route_keys};
use super::{Found, Kind, Step};
use crate::routes;

/// The omitted parts would cause the tasks to be replaced.
fn replace_tasks(spec: &mut ServiceSpec, whole: &ServiceSpec) {
    if spec.schedule().is_none() {
        spec.task_template.force_update = whole.task_template.force_update.wrapping_add(1);
    }
}

/// See [`Step::trial`].
pub(super) fn in_deploy(whole: &ServiceSpec, found: &Found) -> ServiceSpec {
    let mut spec = whole.clone();
    let task = &mut spec.task_template;
    task.networks
        .retain(|it| found.networks.values().any(|id| *id == it.target));
    let container = task.container_spec.get_or_insert_default();
    container.secrets.retain(|it| !it.secret_id.is_empty());
    container.configs.retain(|it| !it.config_id.is_empty());
    if spec != *whole {
        replace_tasks(&mut spec, whole);
    }
    let is_new = |name: &str| {
        let mut versions = found.secrets_and_configs.iter();
        versions.any(|((kind, _), it)| *kind == Kind::Secret && it.0 == name && it.1.is_empty())
    };
    spec.labels.retain(|label, text| {
        // Without its `cert`, a route would disagree with those of other services for its host.
        let fields = routes::fields(text).into_iter();
        let mut certs = fields.filter_map(|it| routes::option(it, "cert"));
        route_name(label).is_none() || !certs.any(is_new)
    });
    routes::rename_secrets(&mut spec.labels, |name| {
        (!is_new(name)).then(|| name.to_owned())
    });
    spec
}

impl Step {
    /// The spec to try if the swarm cannot try the deploy as a whole. It also omits what other steps free or start.
    pub fn trial_alone(&self, found: &Found) -> ServiceSpec {
        let mut spec = self.trial.clone();
        let others = found.services.iter().map(|it| &it.spec);
        let others = others.filter(|it| it.name != self.spec.name);
        if let Some(endpoint) = spec
            .endpoint_spec
            .as_mut()
            .filter(|it| !it.ports.is_empty())
        {
            let freed = BTreeSet::from_iter(others.clone().flat_map(ingress));
            (endpoint.ports).retain(|it| !freed.contains(&(it.published_port, &it.protocol)));
        }
        if spec.endpoint_spec != self.spec.endpoint_spec {
            replace_tasks(&mut spec, &self.spec);
        }
        if route_keys(&self.spec).next().is_some() {
            let freed = BTreeSet::from_iter(others.flat_map(route_keys));
            (spec.labels).retain(|label, text| {
                route_name(label).is_none() || !freed.contains(&routes::key(text))
            });
        }
        spec.starling.get_or_insert_default().depends_on = Change::Clear;
        spec
    }
}
