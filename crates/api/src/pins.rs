//! Pins a service's image to its ID if the image was built or loaded on this manager.

use crate::{Api, ApiError, scope};
use api_types::starling::Difference;
use api_types::swarm_images::IMAGE_ID;
use images::{ImageRecord, Reference};
use model::control::{ControlError, Query};
use model::image::{ImagePin, SHARE_LABEL};
use model::task::Platform;
use model::{Actor, Service, ServiceSpec, Timestamp};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long a lookup waits for the request that it was made for. Clients send that request immediately.
const LOOKUP_LIFE: Duration = Duration::from_secs(10);

/// The tags that each user has just looked up in a registry.
///
/// Docker's client sends the same spec for `service update --image` with a rebuilt tag as for a `service scale` that
/// changes nothing. Only the first is preceded by a lookup.
#[derive(Clone, Default)]
pub struct Lookups(Arc<Mutex<BTreeMap<(String, Reference), Instant>>>);

impl Lookups {
    fn recent(&self) -> MutexGuard<'_, BTreeMap<(String, Reference), Instant>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, at| at.elapsed() < LOOKUP_LIFE);
        all
    }

    pub(crate) fn note(&self, actor: &Actor, name: &str) {
        if let Some(tag) = tag(name) {
            self.recent()
                .insert((actor.name.clone(), tag), Instant::now());
        }
    }

    fn take(&self, actor: &Actor, tag: &Reference) -> bool {
        let key = (actor.name.clone(), tag.clone());
        self.recent().remove(&key).is_some()
    }
}

/// A name without a digest, in full.
fn tag(name: &str) -> Option<Reference> {
    let reference = Reference::parse_normalized(name).ok()?;
    reference.digest().is_none().then(|| reference.or_latest())
}

/// What a tag means on this host.
struct Local {
    /// `None` if the image was pulled from or pushed to the tag's repository, where nodes can get it.
    pin: Option<ImagePin>,
    tagged_at: Timestamp,
}

impl Local {
    fn of(image: &ImageRecord, tag: &Reference) -> Local {
        // Nodes name other architectures differently than images do.
        let platform = match image.architecture.as_str() {
            "amd64" | "arm64" => Platform {
                architecture: image.architecture.clone(),
                os: image.os.clone(),
            },
            _ => Platform::default(),
        };
        let is_in_registry = image.digests.iter().any(|it| it.name() == tag.name());
        let id = image.id.to_string();
        Local {
            pin: (!is_in_registry).then_some(ImagePin { id, platform }),
            tagged_at: Timestamp(image.last_tagged.unwrap_or(0)),
        }
    }
}

/// The image of a service whose update keeps the image's name.
struct Current<'a> {
    pin: Option<&'a ImagePin>,
    chosen_at: Timestamp,
    /// Whether the update replaces the tasks in any case.
    is_forced: bool,
    /// Whether the client asks what the name means now.
    is_asked: bool,
}

/// The pin after a request, and whether this host's image was passed over because it is older.
fn decide(current: Option<&Current<'_>>, local: Option<Local>) -> (Option<ImagePin>, bool) {
    let Some(current) = current else {
        return (local.and_then(|it| it.pin), false);
    };
    let kept = current.pin.cloned();
    match local.filter(|_| current.is_asked || current.is_forced) {
        None => (kept, false),
        Some(local) if local.tagged_at > current.chosen_at => (local.pin, false),
        Some(local) if kept.is_none() && current.is_forced => (local.pin, false),
        // Another manager may have built a later image. A service without a pin already runs this one.
        Some(local) => {
            let is_older = kept.is_some() && local.pin != kept;
            (kept, is_older)
        }
    }
}

/// Sets the pin of `spec`, which creates a service or updates `service`. With `resolves`, the client asks what the
/// image's name means now. Returns a note for the user.
pub(crate) async fn settle(
    api: &Api,
    spec: &mut ServiceSpec,
    service: Option<&Service>,
    resolves: bool,
) -> Result<Option<String>, ApiError> {
    if let Some(value) = spec.labels.get(SHARE_LABEL)
        && !matches!(value.as_str(), "true" | "false")
    {
        return Err(ApiError::bad_request(format!(
            "the label {SHARE_LABEL} must be true or false, not {value:?}"
        )));
    }
    let name = spec.task.container.image.clone();
    let Some(tag) = tag(&name).filter(|_| spec.shares_image()) else {
        return Ok(None);
    };
    let is_asked = api.lookups.take(&api.actor, &tag) || resolves;
    let service =
        service.filter(|it| self::tag(&it.spec.task.container.image).as_ref() == Some(&tag));
    let current = service.map(|it| Current {
        pin: it.spec.task.image_pin.as_ref(),
        chosen_at: it.image_chosen_at(),
        is_forced: it.spec.task.force_update != spec.task.force_update,
        is_asked,
    });
    // This host's images belong to admins.
    let local = api.images.inspect(&tag.to_string()).ok();
    let local = local.filter(|_| !scope::is_deployer(&api.actor));
    let (mut pin, is_older) = decide(current.as_ref(), local.map(|it| Local::of(&it, &tag)));
    let mut note = is_older.then(|| {
        format!(
            "image {name} on this manager is older than the one that the service runs, which stays: build or tag it again to use it"
        )
    });
    if let Some(new) = pin
        .clone()
        .filter(|it| current.and_then(|it| it.pin) != Some(it))
    {
        match api.swarm.query(Query::Images(Some(new.id.clone()))).await {
            Ok(_) => note = is_asked.then(|| {
                format!("image {name} was built or loaded on this manager: the nodes get {:.19} from one another", new.id)
            }),
            // An older manager remains, so each node uses its own image of that name.
            Err(ControlError::FailedPrecondition(_)) => pin = None,
            Err(error) => return Err(error.into()),
        }
    }
    Arc::make_mut(&mut spec.task).image_pin = pin;
    Ok(note)
}

/// The change of a pin, which the JSON of specs does not show.
pub(crate) fn difference(old: Option<&ServiceSpec>, new: &ServiceSpec) -> Option<Difference> {
    let (old, new) = (old.and_then(|it| it.task.pinned_id()), new.task.pinned_id());
    (old != new).then(|| Difference {
        path: IMAGE_ID.into(),
        old: old.into(),
        new: new.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_about_the_image_moves_a_pin_and_only_forward() {
        const BEFORE: i64 = 1;
        const AFTER: i64 = 3;
        let pin = |id: &str| {
            (!id.is_empty()).then(|| ImagePin {
                id: id.into(),
                ..ImagePin::default()
            })
        };
        // An empty ID is a service without a pin, or a local image that a registry has.
        for (had, request, local, expected, is_older) in [
            ("a", "scale", Some(("b", AFTER)), "a", false),
            ("", "scale", Some(("b", AFTER)), "", false),
            ("a", "deploy", Some(("b", AFTER)), "b", false),
            ("a", "force", Some(("b", AFTER)), "b", false),
            ("a", "deploy", Some(("a", BEFORE)), "a", false),
            ("a", "deploy", Some(("b", BEFORE)), "a", true),
            ("a", "force", Some(("b", BEFORE)), "a", true),
            ("a", "deploy", None, "a", false),
            ("a", "deploy", Some(("", AFTER)), "", false),
            ("", "deploy", Some(("b", BEFORE)), "", false),
            ("", "deploy", Some(("b", AFTER)), "b", false),
            ("", "force", Some(("b", BEFORE)), "b", false),
            ("", "create", Some(("b", BEFORE)), "b", false),
            ("", "create", None, "", false),
        ] {
            let kept = pin(had);
            let current = (request != "create").then_some(Current {
                pin: kept.as_ref(),
                chosen_at: Timestamp(2),
                is_forced: request == "force",
                is_asked: request == "deploy",
            });
            let here = local.map(|(id, at)| Local {
                pin: pin(id),
                tagged_at: Timestamp(at),
            });
            assert_eq!(
                decide(current.as_ref(), here),
                (pin(expected), is_older),
                "{had:?} {request} {local:?}"
            );
        }
    }

    #[test]
    fn a_lookup_counts_once_and_for_its_user() {
        let (lookups, root) = (Lookups::default(), Actor::root());
        let other = Actor {
            name: "ann".into(),
            ..Actor::root()
        };
        let app = tag("docker.io/library/app:latest").unwrap();
        lookups.note(&root, "app");
        assert!(!lookups.take(&other, &app));
        assert!(lookups.take(&root, &app));
        assert!(!lookups.take(&root, &app));
    }
}
