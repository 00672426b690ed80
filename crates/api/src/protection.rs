//! Refuses the writes with which a client that knows nothing of `stack deploy --protect` would end a stack's protection.
//!
//! Only the manager that gets the request knows its client, so the leader cannot do this. Any client may claim to be ours:
//! this prevents accidents, and grants no right.

use crate::{Api, ApiError};
use http::{HeaderMap, header};
use model::container::{Mount, MountKind};
use model::control::{ControlError, Query};
use model::volume::backup::BACKUP_LABEL;
use model::volume::standby::STANDBY_LABEL;
use model::{ServiceSpec, stack};
use notation::mounts::PROTECTED_LABEL;
use std::collections::BTreeSet;

/// The major and minor version of the first client that knows `--protect`.
const FIRST_VERSION: (u32, u32) = (0, 6);
/// Each client gives this label to the services of a stack file.
const IMAGE_LABEL: &str = "com.docker.stack.image";

fn knows_protection(headers: &HeaderMap) -> bool {
    let version = || {
        let agent = headers.get(header::USER_AGENT)?.to_str().ok()?;
        let mut numbers = agent.strip_prefix("starling/")?.split('.');
        let mut number = || numbers.next()?.parse::<u32>().ok();
        Some((number()?, number()?))
    };
    version().is_some_and(|it| it >= FIRST_VERSION)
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
    label.map(|key| format!("the label {key}"))
}

fn refusal(stack: &str, effect: &str) -> ApiError {
    ControlError::FailedPrecondition(format!(
        "stack {stack} is protected, and this client would {effect}: use Starling's client of 0.6.0 or later, as in 'starling stack deploy {stack}'; with --protect=false, that ends the protection"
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
    let stack = stack::of(&old.unwrap_or(new).labels);
    let Some(stack) = stack.filter(|_| !knows_protection(headers)) else {
        return Ok(());
    };
    if let Some(old) = old {
        let effect = dropped(old, new).map(|it| format!("take {it} from {}", old.name));
        return effect.map_or(Ok(()), |it| Err(refusal(stack, &it)));
    }
    if is_protected(new) || !new.labels.contains_key(IMAGE_LABEL) {
        return Ok(());
    }
    // Docker's client writes services one by one, and would leave this one behind when it fails at the next.
    let services = match api.swarm.query(Query::Stack(stack.into())).await {
        // Managers without the history of stacks cannot protect one.
        Err(ControlError::Unimplemented(_)) => Vec::new(),
        found => found?.services,
    };
    match services.iter().any(|it| is_protected(&it.spec)) {
        true => Err(refusal(stack, &format!("create {} without that", new.name))),
        false => Ok(()),
    }
}
