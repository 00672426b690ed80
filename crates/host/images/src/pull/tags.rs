//! `pull --all-tags`.

use crate::catalog::Images;
use crate::error::PullError;
use crate::progress::Progress;
use crate::reference::Reference;
use crate::types::{Auth, Pulled};
use futures_util::future::BoxFuture;

use super::explain::explain;
use super::platform::Wanted;

impl Images {
    /// Pulls each tag of a repository in sequence. Tags without an image for the platform are skipped and reported in
    /// `progress`.
    pub fn pull_all_tags<'a>(
        &'a self,
        repository: &'a str,
        auth: Option<Auth>,
        platform: Option<&'a str>,
        progress: Progress,
    ) -> BoxFuture<'a, Result<Vec<Pulled>, PullError>> {
        Box::pin(async move {
            let repository = Reference::parse_normalized(repository)?;
            Wanted::parse_optional(platform)?;
            let waits = super::waits(&progress, &repository.familiar_name());
            let explain = &explain(&repository, super::MANIFEST);
            let list = |registry: registry::Repository| async move {
                registry.tags().await.map_err(explain)
            };
            let tags =
                super::sources::first(self.registries(), &repository, auth.clone(), waits, list)
                    .await?;
            let mut pulled = Vec::new();
            let mut passed_over = None;
            for tag in tags {
                let reference = repository.with_tag(&tag)?.familiar();
                let one = self.pull(&reference, auth.clone(), platform, progress.clone());
                match one.await {
                    Ok(image) => pulled.push(image),
                    Err(error @ (PullError::Platform(_) | PullError::Format(_))) => {
                        progress.status(&tag, format!("Skipped: {error}"));
                        passed_over = Some(error);
                    }
                    Err(error) => return Err(error),
                }
            }
            match passed_over {
                Some(error) if pulled.is_empty() => Err(error),
                _ if pulled.is_empty() => Err(PullError::NotFound(format!(
                    "repository {} has no tags",
                    repository.familiar_name()
                ))),
                _ => Ok(pulled),
            }
        })
    }
}
