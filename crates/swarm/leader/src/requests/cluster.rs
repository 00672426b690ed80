//! The cluster object.

use super::{Planned, RequestContext, claims, in_sequence, not_found};
use model::cluster::{CLUSTER_NAME, JoinSecret};
use model::control::Written;
use model::{Change, ClusterSpec, IdSource, id, validate};

/// The secret part of a new join token.
pub(crate) fn new_secret(ids: &mut dyn IdSource) -> JoinSecret {
    JoinSecret(id::encode(ids.next_id()))
}

pub(super) fn update(
    context: &mut RequestContext<'_>,
    version: u64,
    spec: ClusterSpec,
    rotate_worker: bool,
    rotate_manager: bool,
) -> Planned {
    let Some(cluster) = context.view.cluster() else {
        return not_found("cluster", CLUSTER_NAME);
    };
    validate::cluster(&spec)?;
    super::users::check_port(context.view, cluster.spec.api_port, spec.api_port)?;
    in_sequence(cluster.meta.version, version)?;
    let adopted = match spec.volume_claims && !cluster.spec.volume_claims {
        true => claims::adopt(context.view)?,
        false => Vec::new(),
    };
    let ingress = match spec.encrypt != cluster.spec.encrypt {
        true => super::networks::before_switch(context, spec.encrypt)?,
        false => Vec::new(),
    };
    let mut secret = |wanted: bool| wanted.then(|| new_secret(context.ids));
    let change = Change::UpdateCluster {
        if_version: version,
        spec,
        worker_token: secret(rotate_worker),
        manager_token: secret(rotate_manager),
    };
    Ok(([vec![change], adopted, ingress].concat(), Written::Done))
}
