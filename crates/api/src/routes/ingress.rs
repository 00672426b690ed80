//! The ingress network that a new swarm starts with.

use crate::Api;
use model::NetworkSpec;
use model::control::{Query, Selector, Write};
use std::sync::Arc;

/// Creates the ingress network, because clients expect it once `swarm init` has returned. If that fails, it is created for
/// the first published port.
pub(super) async fn create(api: &Api) {
    let write = Write::CreateNetwork(Arc::new(NetworkSpec::default_ingress()));
    if let Err(error) = api.write(write).await {
        tracing::warn!(%error, "the new swarm has no ingress network yet");
    }
}

/// Creates the ingress network after `--force-new-cluster`, unless the recovered state has one.
pub(super) async fn create_if_absent(api: &Api) {
    let found = api.swarm.query(Query::Networks(Selector::All)).await;
    if found.is_ok_and(|found| !found.networks.iter().any(|it| it.spec.ingress)) {
        create(api).await;
    }
}
