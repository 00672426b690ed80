//! Pins a service's image to its ID if the image was built or loaded on this manager.
//!
//! A deploy names the images that it has built by their IDs. The tags that such a build sets change no service.

use crate::{Api, ApiError, scope};
use api_types::starling::Difference;
use api_types::swarm_images::{IMAGE_ID, ImageNote};
use images::{ImageRecord, Reference};
use model::control::{Query, Selector};
use model::image::{ImagePin, SHARE_LABEL};
use model::reason::ImageReason;
use model::task::Platform;
use model::{Actor, Service, ServiceSpec, Timestamp};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// How long a lookup waits for the request that it was made for. Clients send that request immediately.
const LOOKUP_LIFE: Duration = Duration::from_secs(10);

/// The label in which builds of Compose files record their project or stack.
const PROJECT_LABEL: &str = "com.docker.compose.project";

/// The tags that each user has just looked up in a registry.
///
/// Docker's client sends the same spec for `service update --image` with a rebuilt tag as for a `service scale` that
/// changes nothing. Only the first is preceded by a lookup.
#[derive(Clone, Default)]
pub struct Lookups(Arc<Mutex<BTreeMap<(String, Reference), Instant>>>);

impl Lookups {
    fn recent(&self) -> MutexGuard<'_, BTreeMap<(String, Reference), Instant>> {
        let mut all = isolation::lock(&self.0);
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
    /// The stack whose deploy has built it.
    stack: Option<String>,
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
            stack: (image.tagged_for.get(tag).cloned().flatten()).filter(|_| !is_in_registry),
        }
    }

    async fn find(api: &Api, tag: &Reference) -> Result<Option<Local>, ApiError> {
        // This host's tags belong to admins.
        if scope::is_deployer(&api.actor) {
            return Ok(None);
        }
        let Ok(image) = api.images.inspect(&tag.to_string()) else {
            return Ok(None);
        };
        let mut local = Local::of(&image, tag);
        // Before 0.5.0, a tag did not record its stack. Such a build belongs to its project if that has deployed it.
        if !image.tagged_for.contains_key(tag)
            && let Some(pin) = &local.pin
            && let Some(project) = image.config.labels.get(PROJECT_LABEL)
        {
            let wanted = Query::Images(Some(pin.id.clone()));
            let images = api.swarm.query(wanted).await?.images;
            let prefix = format!("{project}_");
            let mut services = images.iter().flat_map(|it| &it.services);
            local.stack = (services.any(|it| it.starts_with(&prefix))).then(|| project.clone());
        }
        Ok(Some(local))
    }
}

fn has_tag(service: &Service, wanted: &Reference) -> bool {
    tag(&service.spec.task.container.image).as_ref() == Some(wanted)
}

/// The pinned services of the stack that a request writes to. They are read once, however many services it has.
#[derive(Default)]
pub(crate) struct Siblings {
    stack: Option<String>,
    /// Those whose image's name has not been parsed yet, which takes far longer than sorting. The newest pin is last.
    unread: Vec<Arc<Service>>,
    by_tag: BTreeMap<Reference, Arc<Service>>,
}

impl Siblings {
    /// The service of the same stack that was last pinned under this name. One that is new to the name runs the same code.
    async fn find(
        &mut self,
        api: &Api,
        spec: &ServiceSpec,
        wanted: &Reference,
    ) -> Result<Option<Arc<Service>>, ApiError> {
        let Some(stack) = model::stack::of(&spec.labels) else {
            return Ok(None);
        };
        if self.stack.as_deref() != Some(stack) {
            let mut unread = api.swarm.query(Query::Stack(stack.into())).await?.services;
            unread.retain(|it| it.spec.task.image_pin.is_some());
            unread.sort_by_cached_key(|it| it.image_chosen_at());
            *self = Siblings {
                stack: Some(stack.into()),
                unread,
                by_tag: BTreeMap::new(),
            };
        }
        while !self.by_tag.contains_key(wanted)
            && let Some(next) = self.unread.pop()
        {
            if let Some(tag) = tag(&next.spec.task.container.image) {
                self.by_tag.entry(tag).or_insert(next);
            }
        }
        Ok(self.by_tag.get(wanted).cloned())
    }
}

/// The pin with this ID that a service of the caller has, unless the caller may pin this host's image itself.
async fn of_other_service(
    api: &Api,
    id: &str,
    tag: &Reference,
) -> Result<Option<ImagePin>, ApiError> {
    if id.is_empty() {
        return Ok(None);
    }
    let is_local = || {
        api.images
            .inspect(id)
            .is_ok_and(|it| Local::of(&it, tag).pin.is_some())
    };
    if !scope::is_deployer(&api.actor) && is_local() {
        return Ok(None);
    }
    let services = api
        .swarm
        .query(Query::Services(Selector::All))
        .await?
        .services;
    let specs = services.iter().flat_map(|it| it.specs_with_history());
    let mut pins = specs.filter_map(|it| it.task.image_pin.as_ref());
    Ok(pins.find(|it| it.id == id).cloned())
}

/// The image of a service whose update keeps the image's name.
struct Current<'a> {
    pin: Option<&'a ImagePin>,
    chosen_at: Timestamp,
    /// Whether the update replaces the tasks in any case.
    is_forced: bool,
    /// Whether the client asks what the name means now.
    is_asked: bool,
    is_in_stack: bool,
}

/// Why a service keeps a pin that differs from this host's image.
#[derive(Clone, Debug, PartialEq, Eq)]
enum PassedOver {
    Older,
    NotAsked,
    /// The deploy of this stack has built it.
    OfStack(String),
}

/// The pin after a request.
fn decide(
    current: Option<&Current<'_>>,
    local: Option<Local>,
) -> (Option<ImagePin>, Option<PassedOver>) {
    let Some(current) = current else {
        return (local.and_then(|it| it.pin), None);
    };
    let kept = current.pin.cloned();
    let Some(local) = local else {
        return (kept, None);
    };
    // Docker's client sends the same for a deploy as for `service update --image`, which only outside stacks is certain.
    if let Some(stack) = local.stack
        && (current.is_in_stack || !current.is_asked)
    {
        let is_told = (current.is_asked || current.is_forced) && local.pin != kept;
        return (kept, is_told.then_some(PassedOver::OfStack(stack)));
    }
    let is_newer = local.tagged_at > current.chosen_at;
    let why = match (current.is_asked || current.is_forced, is_newer) {
        (true, true) => return (local.pin, None),
        // Another manager may have built a later image, or the workers may have loaded one.
        (true, false) => Some(PassedOver::Older),
        (false, true) => Some(PassedOver::NotAsked),
        (false, false) => None,
    };
    let differs = kept.is_some() && local.pin != kept;
    (kept, why.filter(|_| differs))
}

fn new_pin_note(name: &str, pin: &ImagePin) -> String {
    let nodes = match pin.platform.architecture.as_str() {
        "" => "the nodes".to_owned(),
        architecture => format!("only {architecture} nodes run it, and they"),
    };
    format!(
        "image {name} was built or loaded on this manager: {nodes} get {:.19} from one another (with the label {SHARE_LABEL}=false, each node uses its own image)",
        pin.id
    )
}

/// Sets the pin of `spec`, which creates a service or updates `service`. With `resolves`, the client asks what the
/// image's name means now. `built` is the ID of the image that it has built or chosen, or empty. Returns a note
/// for the user.
pub(crate) async fn settle(
    api: &Api,
    spec: &mut ServiceSpec,
    service: Option<&Service>,
    resolves: bool,
    built: &str,
    siblings: &mut Siblings,
) -> Result<Option<ImageNote>, ApiError> {
    if let Some(value) = spec.labels.get(SHARE_LABEL)
        && !matches!(value.as_str(), "true" | "false")
    {
        return Err(ApiError::bad_request(format!(
            "the label {SHARE_LABEL} must be true or false, not {value:?}"
        )));
    }
    let name = spec.task.container.image.clone();
    let Some(tag) = tag(&name).filter(|_| spec.shares_image()) else {
        if api.actor.grant.builds && !built.is_empty() && !spec.shares_image() {
            return Err(ApiError::bad_request(format!(
                "a deployer's build has no name on any node: remove the label {SHARE_LABEL}=false"
            )));
        }
        return Ok(None);
    };
    let is_asked = api.lookups.take(&api.actor, &tag) || resolves;
    if let Some(pin) = of_other_service(api, built, &tag).await? {
        Arc::make_mut(&mut spec.task).image_pin = Some(pin);
        return Ok(None);
    }
    let service = service.filter(|it| has_tag(it, &tag));
    let is_in_stack = model::stack::of(&spec.labels).is_some();
    let current = service.map(|it| Current {
        pin: it.spec.task.image_pin.as_ref(),
        chosen_at: it.image_chosen_at(),
        is_forced: it.spec.task.force_update != spec.task.force_update,
        is_asked,
        is_in_stack,
    });
    let (pin, passed_over) = if scope::is_deployer(&api.actor) && !api.actor.grant.builds {
        if !built.is_empty() {
            let why = "none of your services has this image, and you may not build: ask an admin";
            return Err(access::denied(&api.actor, why).into());
        }
        decide(current.as_ref(), None)
    } else if !built.is_empty() {
        let image = scope::image(api, built).map_err(|_| {
            ApiError::bad_request(format!(
                "the image that was built as {name} is not on this manager: deploy with --build again"
            ))
        })?;
        (Local::of(&image, &tag).pin, None)
    } else if current.is_none()
        && let Some(sibling) = siblings.find(api, spec, &tag).await?
    {
        let as_sibling = Current {
            pin: sibling.spec.task.image_pin.as_ref(),
            chosen_at: sibling.image_chosen_at(),
            is_forced: false,
            is_asked: true,
            is_in_stack,
        };
        (
            decide(Some(&as_sibling), Local::find(api, &tag).await?).0,
            None,
        )
    } else {
        decide(current.as_ref(), Local::find(api, &tag).await?)
    };
    let is_announced = is_asked || current.is_some();
    let note = (pin.as_ref())
        .filter(|new| is_announced && current.and_then(|it| it.pin) != Some(*new))
        .map(|new| new_pin_note(&name, new));
    Arc::make_mut(&mut spec.task).image_pin = pin;
    let replaces_tasks = service.is_some_and(|it| it.spec.task != spec.task);
    let (reason, message) = match passed_over {
        Some(PassedOver::Older) => (
            ImageReason::Kept,
            Some(format!(
                "the service keeps its image, because {name} on this manager is older: build or tag it again to use it"
            )),
        ),
        Some(PassedOver::OfStack(stack)) => (
            ImageReason::Kept,
            Some(format!(
                "the service keeps its image, because {name} on this manager was built by a deploy of stack {stack}: deploy with --build, or run `tag {name} {name}` first to use that build"
            )),
        ),
        Some(PassedOver::NotAsked) if replaces_tasks => (
            ImageReason::Kept,
            Some(format!(
                "the service keeps its image, although {name} on this manager is newer: run `service update --force` to use it"
            )),
        ),
        _ => (ImageReason::Pinned, note),
    };
    Ok(message.map(|message| ImageNote {
        reason: reason.name().into(),
        message,
    }))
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
        let (older, not_asked) = (|| Some(PassedOver::Older), || Some(PassedOver::NotAsked));
        let of_stack = || Some(PassedOver::OfStack("staging".into()));
        for (had, request, local, expected, passed_over) in [
            ("a", "scale", Some(("b", AFTER)), "a", not_asked()),
            ("a", "scale", Some(("a", AFTER)), "a", None),
            ("a", "scale", Some(("b", BEFORE)), "a", None),
            ("", "scale", Some(("b", AFTER)), "", None),
            ("a", "deploy", Some(("b", AFTER)), "b", None),
            ("a", "force", Some(("b", AFTER)), "b", None),
            ("a", "deploy", Some(("a", BEFORE)), "a", None),
            ("a", "deploy", Some(("b", BEFORE)), "a", older()),
            ("a", "force", Some(("b", BEFORE)), "a", older()),
            ("a", "deploy", None, "a", None),
            ("a", "deploy", Some(("", AFTER)), "", None),
            ("", "deploy", Some(("b", BEFORE)), "", None),
            ("", "deploy", Some(("b", AFTER)), "b", None),
            ("", "force", Some(("b", BEFORE)), "", None),
            ("", "force", Some(("b", AFTER)), "b", None),
            ("", "create", Some(("b", BEFORE)), "b", None),
            ("", "create", None, "", None),
            // A deploy of the stack `staging` has built `s`. Only `image` is about a service outside stacks.
            ("a", "deploy", Some(("s", AFTER)), "a", of_stack()),
            ("a", "deploy", Some(("s", BEFORE)), "a", of_stack()),
            ("a", "force", Some(("s", AFTER)), "a", of_stack()),
            ("a", "scale", Some(("s", AFTER)), "a", None),
            ("s", "deploy", Some(("s", AFTER)), "s", None),
            ("a", "image", Some(("s", AFTER)), "s", None),
            ("", "create", Some(("s", AFTER)), "s", None),
        ] {
            let kept = pin(had);
            let current = (request != "create").then_some(Current {
                pin: kept.as_ref(),
                chosen_at: Timestamp(2),
                is_forced: request == "force",
                is_asked: matches!(request, "deploy" | "image"),
                is_in_stack: request != "image",
            });
            let here = local.map(|(id, at)| Local {
                pin: pin(id),
                tagged_at: Timestamp(at),
                stack: (id == "s").then(|| "staging".into()),
            });
            assert_eq!(
                decide(current.as_ref(), here),
                (pin(expected), passed_over),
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
