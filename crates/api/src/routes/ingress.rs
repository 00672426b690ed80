//! The ingress network that a new swarm starts with.

use crate::{Api, ApiError};
use model::NetworkSpec;
use model::control::{ControlError, Query, Selector, Write};
use std::sync::Arc;

/// Creates it, because clients expect it once `swarm init` has returned. If that fails, the first published port does.
pub(super) async fn create(api: &Api) {
    let write = Write::CreateNetwork(Arc::new(NetworkSpec::default_ingress()));
    if let Err(error) = api.write(write).await {
        tracing::warn!(%error, "the new swarm has no ingress network yet");
    }
}

/// Removes it in favour of the user's `own`, unless it has ever been used.
pub(super) async fn make_way(api: &Api, own: &NetworkSpec) -> Result<(), ApiError> {
    model::validate::network(own).map_err(|it| ControlError::InvalidArgument(it.to_string()))?;
    let found = api.swarm.query(Query::Networks(Selector::All)).await?;
    let mut all = found.networks.iter();
    let unused = all.find(|it| it.hosts.is_empty() && *it.spec == NetworkSpec::default_ingress());
    if let Some(unused) = unused {
        api.write(Write::RemoveNetwork(unused.id.clone())).await?;
    }
    Ok(())
}
