//! Refuses the writes with which a client that knows nothing of `stack deploy --protect` would end a stack's protection.
//!
//! Only the manager that gets the request knows its client, so the leader cannot do this. Any client may claim to be ours:
//! this prevents accidents, and grants no right.

use crate::{Api, ApiError};
use api_types::release;
use http::{HeaderMap, header};
use model::container::{Mount, MountKind};
use model::control::{ControlError, Query};
use model::volume::backup::BACKUP_LABEL;
use model::volume::standby::STANDBY_LABEL;
use model::{ServiceSpec, stack};
use notation::conditions::ACCEPTED_LABEL;
use notation::mounts::{HOST_LABEL, HOST_NAME_LABEL, PROTECTED_LABEL, WRITABLE_UPLOADS_LABEL};
use std::collections::BTreeSet;

/// Each client gives this label to the services of a stack file.
const IMAGE_LABEL: &str = "com.docker.stack.image";

/// Whether the client is ours, and recent enough to know all labels of a protected stack.
fn knows_protection(headers: &HeaderMap) -> bool {
    let agent = headers
        .get(header::USER_AGENT)
        .and_then(|it| it.to_str().ok());
    let version = agent.and_then(|it| it.strip_prefix("starling/"));
    version.and_then(release::is_too_old) == Some(false)
}

fn is_protected(spec: &ServiceSpec) -> bool {
    spec.labels
        .get(PROTECTED_LABEL)
        .is_some_and(|it| it != "false")
}

fn is_named_volume(mount: &Mount) -> bool {
    matches!(mount.kind, MountKind::Volume(_)) && !mount.source.is_empty()
}

/// What `new` lacks of the protection of `old`. A mount that is only removed does not count.
fn dropped(old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    if !is_protected(old) {
        return None;
    }
    if !is_protected(new) {
        return Some(format!("the label {PROTECTED_LABEL}"));
    }
    let mounts = &new.task.container.mounts;
    // These are the file's own mounts, in place of which `--protect` has put volumes.
    let unnamed = mounts.iter().filter(|it| !is_named_volume(it));
    let unnamed = BTreeSet::from_iter(unnamed.map(|it| it.target.trim_end_matches('/')));
    let mut named = (old.task.container.mounts.iter()).filter(|it| is_named_volume(it));
    if let Some(mount) = named.find(|it| unnamed.contains(it.target.trim_end_matches('/'))) {
        return Some(format!("volume {}", mount.source));
    }
    let is_lost = |key: &&str| old.labels.contains_key(*key) && !new.labels.contains_key(*key);
    let label = [STANDBY_LABEL, BACKUP_LABEL].into_iter().find(is_lost);
    let label = label.filter(|_| mounts.iter().any(is_named_volume));
    // An older client of ours sets the labels above, but would drop these.
    let mut settings = [
        HOST_LABEL,
        HOST_NAME_LABEL,
        WRITABLE_UPLOADS_LABEL,
        ACCEPTED_LABEL,
    ]
    .into_iter();
    let label = label.or_else(|| settings.find(is_lost));
    label.map(|key| format!("the label {key}"))
}

fn refusal(stack: &str, effect: &str) -> ApiError {
    let (major, minor) = release::PREVIOUS;
    ControlError::FailedPrecondition(format!(
        "stack {stack} is protected, and this client would {effect}: use Starling's client of {major}.{minor}.0 or later, as in 'starling stack deploy {stack}'; with --protect=false, that ends the protection"
    ))
    .into()
}

/// Checks a spec that replaces `old`, or creates a service.
pub(crate) async fn check(
    api: &Api,
    headers: &HeaderMap,
    old: Option<&ServiceSpec>,
    new: &ServiceSpec,
) -> Result<(), ApiError> {
    let Some(stack) = &stack::of(&old.unwrap_or(new).labels).map(str::to_owned) else {
        return Ok(());
    };
    if knows_protection(headers) {
        return Ok(());
    }
    if let Some(old) = old {
        let effect = dropped(old, new).map(|it| format!("take {it} from {}", old.name));
        return effect.map_or(Ok(()), |it| Err(refusal(stack, &it)));
    }
    if is_protected(new) || !new.labels.contains_key(IMAGE_LABEL) {
        return Ok(());
    }
    // Docker's client writes services one by one, and would leave this one behind when it fails at the next.
    let services = api.swarm.query(Query::Stack(stack.clone())).await?.services;
    match services.iter().any(|it| is_protected(&it.spec)) {
        true => Err(refusal(stack, &format!("create {} without that", new.name))),
        false => Ok(()),
    }
}
