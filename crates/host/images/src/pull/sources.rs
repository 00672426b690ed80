//! The sources of a pull: each mirror, then the image's own registry.

use registry::{OnWait, Registries, Repository};

use super::MANIFEST;
use super::explain::explain;
use crate::error::PullError;
use crate::reference::Reference;
use crate::types::Auth;

/// Tries `work` on each source until it succeeds.
pub(super) async fn first<T, F: Future<Output = Result<T, PullError>>>(
    registries: &Registries,
    reference: &Reference,
    auth: Option<Auth>,
    on_wait: OnWait,
    work: impl Fn(Repository) -> F,
) -> Result<T, PullError> {
    let explain = explain(reference, MANIFEST);
    let mut failures = Vec::new();
    for mirror in registries.mirrors_of(reference) {
        let error = match registries
            .mirrored(&mirror, reference, on_wait.clone())
            .await
        {
            Ok(repository) => match work(repository).await {
                done @ (Ok(_) | Err(PullError::Store(_))) => return done,
                Err(error) => error,
            },
            Err(error) => explain(error),
        };
        tracing::warn!(%mirror, %reference, %error, "a mirror failed; trying the next source");
        failures.push(format!("; the mirror {mirror} was tried first: {error}"));
    }
    match registries
        .repository(reference, auth, on_wait)
        .await
        .map_err(explain)
    {
        Ok(repository) => work(repository).await,
        // On a host that can reach only its mirrors, their errors are the relevant ones.
        Err(PullError::Registry(why)) => Err(PullError::Registry(why + &failures.concat())),
        Err(error) => Err(error),
    }
}
