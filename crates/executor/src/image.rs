//! Pulls the image for a container, as Docker's worker does before every task.

use agent::ProgressFn;
use engine::Engine;
use images::{Auth, ImageRecord, Progress, Reference};
use model::{ServiceId, TaskSpec};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// If the image exists locally, a pull is abandoned after the registry has sent nothing for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a tag that exists locally is not pulled again for tasks of the same service and spec. The tasks of one
/// update thus query the registry once, and a registry that is down does not delay each of them. A new spec
/// (`service update`, including `--force`) or another service pulls immediately, so only a restart or a replica
/// added within this time misses a tag that has moved.
const PULL_INTERVAL: Duration = Duration::from_secs(5);
/// The number of remembered pulls at which expired ones are dropped.
const REMEMBERED: usize = 1024;
/// A pull that takes longer is reported to the user. A shorter one is not worth a report to the manager.
const REPORT_AFTER: Duration = Duration::from_millis(500);

/// A container's image is not available.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ImageError {
    /// The image does not exist locally and the pull failed.
    #[error("No such image: {image}: {pull}")]
    Pull {
        /// The reference.
        image: String,
        /// Why the pull failed.
        pull: images::PullError,
    },
    /// The image does not exist locally and has no registry.
    #[error(transparent)]
    Lookup(#[from] images::LookupError),
}

/// A request for an image.
pub(crate) struct ImageRequest<'a> {
    pub(crate) reference: &'a str,
    pub(crate) auth: Option<Auth>,
    /// The requesting service and spec. The result is not shared with other services or specs.
    pub(crate) requester: (&'a ServiceId, &'a Arc<TaskSpec>),
}

/// The time of the last pull, by reference and service.
#[derive(Debug, Default)]
pub(crate) struct Pulls(Mutex<BTreeMap<(String, ServiceId), LastPull>>);

#[derive(Debug)]
struct LastPull {
    at: Instant,
    spec: Arc<TaskSpec>,
}

impl Pulls {
    fn pulled_recently(&self, request: &ImageRequest<'_>) -> bool {
        let pulls = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (_, spec) = request.requester;
        pulls
            .get(&request.key())
            .is_some_and(|last| last.at.elapsed() < PULL_INTERVAL && last.spec == *spec)
    }

    fn record_pull(&self, request: &ImageRequest<'_>) {
        let mut pulls = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if pulls.len() >= REMEMBERED {
            pulls.retain(|_, last| last.at.elapsed() < PULL_INTERVAL);
        }
        let now = LastPull {
            at: Instant::now(),
            spec: Arc::clone(request.requester.1),
        };
        pulls.insert(request.key(), now);
    }
}

impl ImageRequest<'_> {
    fn key(&self) -> (String, ServiceId) {
        (self.reference.to_owned(), self.requester.0.clone())
    }
}

/// Why a pull failed.
#[derive(Debug, thiserror::Error)]
enum PullFailure {
    #[error("the registry sent nothing for {STALL_TIMEOUT:?}")]
    Silent,
    #[error(transparent)]
    Failed(images::PullError),
}

impl Pulls {
    /// Returns the image for a reference, pulling it if needed. A digest that exists locally needs no pull. A tag is
    /// pulled from its registry, and the local image is used if that fails.
    ///
    /// # Errors
    /// Fails if the image does not exist locally and cannot be pulled. The message states both.
    pub(crate) async fn get(
        &self,
        engine: &Engine,
        request: ImageRequest<'_>,
        say: &ProgressFn,
    ) -> Result<Arc<ImageRecord>, ImageError> {
        let images = engine.images();
        let reference = request.reference;
        let local = images.inspect(reference);
        if let Ok(image) = &local
            && (engine.config().prefer_offline_images
                || !is_tag(reference)
                || self.pulled_recently(&request))
        {
            return Ok(Arc::clone(image));
        }
        let pull = Self::pull(images, &request, local.is_ok(), say).await;
        self.record_pull(&request);
        match (images.inspect(reference), pull) {
            (Ok(image), Ok(())) => Ok(image),
            (Ok(image), Err(error)) => {
                tracing::warn!(reference, %error, "pull failed; using the local image");
                Ok(image)
            }
            (Err(_), Err(PullFailure::Failed(pull))) => Err(ImageError::Pull {
                image: reference.into(),
                pull,
            }),
            (Err(error), _) => Err(error.into()),
        }
    }

    /// Pulls the image. Waits for a stalled registry only if there is no local image.
    async fn pull(
        images: &images::Images,
        request: &ImageRequest<'_>,
        local: bool,
        say: &ProgressFn,
    ) -> Result<(), PullFailure> {
        let started = Instant::now();
        let last_progress = Arc::new(AtomicU64::new(0));
        let listener = Arc::clone(&last_progress);
        let millis = move || u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let progress = Progress::new(move |_| listener.store(millis(), Ordering::Relaxed));
        let auth = request.auth.clone();
        let pull = images.pull(request.reference, auth, None, progress);
        tokio::pin!(pull);
        let mut reported = false;
        loop {
            tokio::select! {
                result = &mut pull => return result.map(drop).map_err(PullFailure::Failed),
                () = tokio::time::sleep(REPORT_AFTER), if !reported => {
                    reported = true;
                    say(format!("pulling image {}", request.reference));
                }
                () = tokio::time::sleep(STALL_TIMEOUT), if local => {
                    let last_progress = Duration::from_millis(last_progress.load(Ordering::Relaxed));
                    if started.elapsed().saturating_sub(last_progress) >= STALL_TIMEOUT {
                        return Err(PullFailure::Silent);
                    }
                }
            }
        }
    }
}

/// Whether the reference can move to another image: it is neither an ID nor pinned by a digest.
fn is_tag(reference: &str) -> bool {
    let hex = |text: &str| text.len() == 64 && text.bytes().all(|b| b.is_ascii_hexdigit());
    if hex(reference.strip_prefix("sha256:").unwrap_or(reference)) {
        return false;
    }
    Reference::parse_normalized(reference).is_ok_and(|parsed| parsed.digest().is_none())
}

#[cfg(test)]
mod tests {
    use super::is_tag;

    #[test]
    fn only_tags_can_move() {
        let hex = "0123456789abcdef".repeat(4);
        for (reference, moves) in [
            ("busybox".to_owned(), true),
            ("registry:5000/a/b:1".into(), true),
            (format!("busybox@sha256:{hex}"), false),
            (format!("busybox:1@sha256:{hex}"), false),
            (format!("sha256:{hex}"), false),
            (hex.clone(), false),
        ] {
            assert_eq!(is_tag(&reference), moves, "{reference}");
        }
    }
}
