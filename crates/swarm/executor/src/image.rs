//! Gets the image for a task. A name is pulled, as by Docker's worker; with a digest, it comes from other nodes while
//! its registry is out. A pinned image comes from other nodes, and from a registry only if they fail.

use agent::ProgressFn;
use engine::Engine;
use futures_util::future::BoxFuture;
use images::{Auth, ImageId, Images, Progress, PullError, Reference};
use model::image::SHARE_LABEL;
use model::{ServiceId, TaskSpec};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// A registry that sends nothing for this long counts as out.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a tag that exists locally is not pulled again for tasks of the same service and spec. The tasks of one
/// update thus query the registry once, and a registry that is down does not delay each of them. A new spec
/// (`service update`, including `--force`) or another service pulls immediately, so only a restart or a replica
/// added within this time misses a tag that has moved.
const PULL_INTERVAL: Duration = Duration::from_secs(5);
/// How long tasks of the same service and spec run this node's own image at once, after the holders of the pinned one
/// accepted no connection. Finding that out takes 10 s.
const CLOSED_PORT_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// The number of remembered pulls at which expired ones are dropped.
const REMEMBERED: usize = 1024;
/// A pull that takes longer is reported to the user. A shorter one is not worth a report to the manager.
const REPORT_AFTER: Duration = Duration::from_millis(500);

/// The other nodes of the swarm, as a source of images.
pub trait OtherNodes: Send + Sync {
    /// Gets the image with this ID or reference. Returns `None` if the swarm knows of no such image.
    fn fetch<'a>(
        &'a self,
        image: &'a str,
        say: &'a ProgressFn,
    ) -> BoxFuture<'a, Result<Option<ImageId>, NotSent>>;
}

/// No node sent the image.
#[derive(Clone, Debug)]
pub struct NotSent {
    /// Why, for the user.
    pub text: String,
    /// Whether the nodes that have it are up, but accept no connections.
    pub is_port_closed: bool,
}

/// A container's image is not available.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ImageError {
    /// The image does not exist locally and the pull failed.
    #[error("No such image: {image}: {pull}")]
    Pull {
        /// The reference.
        image: String,
        /// Why the pull failed.
        pull: PullError,
    },
    /// The registry is out, and the nodes that have the image did not send it.
    #[error("No such image: {image}: {pull}; other nodes did not send it either: {fetch}")]
    Outage {
        image: String,
        pull: PullError,
        fetch: String,
    },
    /// Neither other nodes nor a registry sent the pinned image.
    #[error("cannot get image {image} ({id}) from other nodes: {fetch}")]
    Pinned {
        image: String,
        id: String,
        fetch: String,
    },
    /// As `Pinned`, on a node that has its own image of that name.
    #[error(
        "cannot get image {image} ({id}) from other nodes: {fetch}; this node has another image of that name: to run each node's own, give the service the label {SHARE_LABEL}=false"
    )]
    Differs {
        image: String,
        id: String,
        fetch: String,
    },
    /// The image does not exist locally and has no registry.
    #[error(transparent)]
    Lookup(#[from] images::LookupError),
}

/// A request for an image.
pub(crate) struct ImageRequest<'a> {
    pub(crate) reference: &'a str,
    pub(crate) auth: Option<Auth>,
    pub(crate) nodes: &'a dyn OtherNodes,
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
    /// The image of a digest. If it came from other nodes, it has no name by which the store could find it.
    id: Option<ImageId>,
}

impl Pulls {
    fn pulled_within(&self, request: &ImageRequest<'_>, interval: Duration) -> bool {
        let pulls = isolation::lock(&self.0);
        let (_, spec) = request.requester;
        pulls
            .get(&request.key())
            .is_some_and(|last| last.at.elapsed() < interval && last.spec == *spec)
    }

    fn last_id(&self, request: &ImageRequest<'_>) -> Option<ImageId> {
        let pulls = isolation::lock(&self.0);
        pulls.get(&request.key())?.id.clone()
    }

    fn record_pull(&self, request: &ImageRequest<'_>, id: Option<&ImageId>) {
        let mut pulls = isolation::lock(&self.0);
        if pulls.len() >= REMEMBERED {
            pulls.retain(|_, last| last.at.elapsed() < PULL_INTERVAL);
        }
        let now = LastPull {
            at: Instant::now(),
            spec: Arc::clone(request.requester.1),
            id: id.filter(|_| !is_tag(request.reference)).cloned(),
        };
        pulls.insert(request.key(), now);
    }
}

impl ImageRequest<'_> {
    fn key(&self) -> (String, ServiceId) {
        (self.reference.to_owned(), self.requester.0.clone())
    }
}

impl Pulls {
    /// Returns the image of a task. A pinned image or a digest that exists locally needs no request. A tag is pulled
    /// from its registry, and the local image is used if that fails.
    ///
    /// # Errors
    /// Fails if the image does not exist locally and cannot be had. The message states why.
    pub(crate) async fn get(
        &self,
        engine: &Engine,
        request: ImageRequest<'_>,
        say: &ProgressFn,
    ) -> Result<ImageId, ImageError> {
        let (images, reference) = (engine.images(), request.reference);
        if let Some(pin) = &request.requester.1.image_pin {
            if let Ok(local) = images.inspect(&pin.id) {
                return Ok(local.id.clone());
            }
            if self.pulled_within(&request, CLOSED_PORT_INTERVAL)
                && let Ok(own) = images.inspect(reference)
            {
                return Ok(own.id.clone());
            }
            let id = pinned(images, &request, &pin.id, say).await?;
            if id.as_str() != pin.id {
                self.record_pull(&request, None);
            }
            return Ok(id);
        }
        let Ok(local) = images.inspect(reference) else {
            if let Some(id) = self.last_id(&request)
                && images.inspect(id.as_str()).is_ok()
            {
                return Ok(id);
            }
            let found = absent(images, &request, say).await;
            self.record_pull(&request, found.as_ref().ok());
            return found;
        };
        if engine.config().prefer_offline_images
            || !is_tag(reference)
            || self.pulled_within(&request, PULL_INTERVAL)
        {
            return Ok(local.id.clone());
        }
        if let Err(error) = pull_unless_silent(images, &request, say).await {
            tracing::warn!(reference, %error, "pull failed; using the local image");
        }
        self.record_pull(&request, None);
        Ok(images.inspect(reference)?.id.clone())
    }
}

async fn pinned(
    images: &Images,
    request: &ImageRequest<'_>,
    id: &str,
    say: &ProgressFn,
) -> Result<ImageId, ImageError> {
    let (fetch, is_port_closed) = match request.nodes.fetch(id, say).await {
        Ok(Some(id)) => return Ok(id),
        Ok(None) => ("the leader knows of no node that has it".to_owned(), false),
        Err(error) => (error.text, error.is_port_closed),
    };
    // The pull may give the name to another image, which is not run.
    let own = images.inspect(request.reference).map(|it| it.id.clone());
    // The image may have been pushed.
    if let Err(error) = pull_unless_silent(images, request, say).await {
        tracing::debug!(reference = request.reference, %error, "a pinned image cannot be pulled");
    }
    if let Ok(pulled) = images.inspect(id) {
        return Ok(pulled.id.clone());
    }
    let (image, id) = (request.reference.to_owned(), id.to_owned());
    match own {
        // A swarm that has this port closed loads or builds its images on each node.
        Ok(own) if is_port_closed => {
            tracing::warn!(image, pinned = id, %own, fetch, "running this node's own image instead of the pinned one");
            Ok(own)
        }
        Ok(_) => Err(ImageError::Differs { image, id, fetch }),
        Err(_) => Err(ImageError::Pinned { image, id, fetch }),
    }
}

/// Pulls an image that this node lacks. Other nodes are asked once the registry is out, but not if it refuses.
async fn absent(
    images: &Images,
    request: &ImageRequest<'_>,
    say: &ProgressFn,
) -> Result<ImageId, ImageError> {
    let image = request.reference.to_owned();
    let is_out = Notify::new();
    let mut from_nodes = pin!(async {
        // Only a registry can say what a tag means now.
        if is_tag(request.reference) {
            return Ok(None);
        }
        is_out.notified().await;
        request.nodes.fetch(request.reference, say).await
    });
    let mut from_registry = pin!(pull(images, request, &is_out, say));
    let (pulled, fetched) = tokio::select! {
        pulled = &mut from_registry => match pulled {
            Err(PullError::Registry(_)) => {
                is_out.notify_one();
                (pulled, from_nodes.await)
            }
            _ => (pulled, Ok(None)),
        },
        fetched = &mut from_nodes => match fetched {
            Ok(Some(id)) => return Ok(id),
            _ => (from_registry.await, fetched),
        },
    };
    match (pulled, fetched, images.inspect(&image)) {
        (Ok(id), _, _) | (_, Ok(Some(id)), _) => Ok(id),
        (_, _, Ok(loaded_meanwhile)) => Ok(loaded_meanwhile.id.clone()),
        (Err(pull), Ok(None), _) => Err(ImageError::Pull { image, pull }),
        (Err(pull), Err(fetch), _) => Err(ImageError::Outage {
            image,
            pull,
            fetch: fetch.text,
        }),
    }
}

async fn pull_unless_silent(
    images: &Images,
    request: &ImageRequest<'_>,
    say: &ProgressFn,
) -> Result<ImageId, PullError> {
    let is_silent = Notify::new();
    tokio::select! {
        pulled = pull(images, request, &is_silent, say) => pulled,
        () = is_silent.notified() => {
            Err(PullError::Registry(format!("the registry sent nothing for {STALL_TIMEOUT:?}")))
        }
    }
}

/// Pulls the image. Notifies `is_silent` if the registry stalls, and goes on waiting for it.
async fn pull(
    images: &Images,
    request: &ImageRequest<'_>,
    is_silent: &Notify,
    say: &ProgressFn,
) -> Result<ImageId, PullError> {
    let started = Instant::now();
    let last_progress = Arc::new(AtomicU64::new(0));
    let listener = Arc::clone(&last_progress);
    let millis = move || u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
    let progress = Progress::new(move |_| listener.store(millis(), Ordering::Relaxed));
    let mut pull = pin!(images.pull(request.reference, request.auth.clone(), None, progress));
    let mut reported = false;
    loop {
        tokio::select! {
            result = &mut pull => return result.map(|pulled| pulled.id),
            () = tokio::time::sleep(REPORT_AFTER), if !reported => {
                reported = true;
                say(format!("pulling image {}", request.reference));
            }
            () = tokio::time::sleep(STALL_TIMEOUT) => {
                let last_progress = Duration::from_millis(last_progress.load(Ordering::Relaxed));
                if started.elapsed().saturating_sub(last_progress) >= STALL_TIMEOUT {
                    is_silent.notify_one();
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
