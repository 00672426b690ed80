//! Volumes. The leader sees only their names, so it marks the task, and the node checks the volume itself.

use crate::{Verdict, names, only_if, require};
use model::actor::Grant;
use model::container::{MountKind, VolumeOptions};
use model::{Driver, ServiceSpec, TaskSpec, stack};
use std::collections::BTreeSet;
use store::Store;

/// The placeholders whose values a deployer cannot choose.
pub(crate) const PLACEHOLDERS: [&str; 5] = [
    ".Task.Slot",
    ".Task.ID",
    ".Node.ID",
    ".Node.Hostname",
    ".Service.ID",
];

/// Checks a volume mount of the service named `service`. An empty source is a new, anonymous volume.
pub(crate) fn check(
    stack: &str,
    service: &str,
    source: &str,
    options: Option<&VolumeOptions>,
) -> Verdict {
    if !source.is_empty() {
        names::prefixed(stack, &pattern(service, source)?)?;
    }
    let Some(VolumeOptions {
        labels,
        driver,
        no_copy: _,
        // The node resolves it without leaving the volume.
        subpath: _,
    }) = options
    else {
        return Ok(());
    };
    names::labels(stack, labels)?;
    driver.iter().try_for_each(|Driver { name, options }| {
        only_if(
            matches!(name.as_str(), "" | "local"),
            format_args!("the volume driver {name}"),
        )?;
        only_if(
            options.is_empty(),
            format_args!("volume-opt (driver_opts) of volume {source}"),
        )
    })
}

/// A volume's name with the service's name filled in, and `*` for the other placeholders.
fn pattern(service: &str, source: &str) -> Verdict<String> {
    let name = fill(source, |placeholder| match placeholder {
        ".Service.Name" => Some(service),
        other => PLACEHOLDERS.contains(&other).then_some("*"),
    });
    name.ok_or_else(|| {
        format!(
            "the template in the name of volume {source} is not allowed: use .Service.Name or one of {}",
            PLACEHOLDERS.join(", ")
        )
    })
}

/// Replaces each `{{PLACEHOLDER}}` with its value. Returns `None` if one has none.
pub(crate) fn fill<'a>(template: &str, value: impl Fn(&str) -> Option<&'a str>) -> Option<String> {
    let mut parts = template.split("{{");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (placeholder, rest) = part.split_once("}}").unwrap_or((part, ""));
        text += value(placeholder.trim())?;
        text += rest;
    }
    Some(text)
}

/// The sources of a task's named volumes.
pub(crate) fn named(task: &TaskSpec) -> impl Iterator<Item = &str> {
    let mounts = task.container.mounts.iter();
    let volumes = mounts.filter(|mount| matches!(mount.kind, MountKind::Volume(_)));
    volumes
        .map(|mount| mount.source.as_str())
        .filter(|name| !name.is_empty())
}

/// Checks a volume that a service starts to use. Whoever creates it first on a node owns it there, so it must not be
/// one that another stack is going to create.
pub(crate) fn new(
    view: &Store,
    grant: &Grant,
    stack: &str,
    service: &str,
    source: &str,
) -> Verdict {
    let name = pattern(service, source)?;
    names::new(view, grant, stack, &name)?;
    let example = fill(source, |_| Some("0")).unwrap_or_default();
    require(model::validate::is_volume_name(&example), || {
        format!("{source} is not a valid volume name: use letters, digits, '_', '.' and '-'")
    })?;
    let would_create = |other: &ServiceSpec| {
        let is_same = |source: &str| {
            pattern(&other.name, source).is_ok_and(|theirs| may_be_equal(&name, &theirs))
        };
        !grant.owns(&other.labels)
            && stack::of(&other.labels).is_some_and(|theirs| names::is_under(theirs, &name))
            && named(&other.task).any(is_same)
    };
    require(
        !view.services().any(|other| would_create(&other.spec)),
        || format!("another stack has a volume named {source}: choose another name"),
    )
}

/// Whether two patterns can expand to the same name, judged by the text before their first placeholders.
fn may_be_equal(a: &str, b: &str) -> bool {
    let covers = |a: &str, b: &str| {
        a.split_once('*')
            .is_some_and(|(start, _)| b.starts_with(start))
    };
    a == b || covers(a, b) || covers(b, a)
}

/// Checks that the node has examined a task's volumes. It does not for an admin's template.
pub(crate) fn were_checked(stack: &str, task: &TaskSpec) -> Verdict {
    let is_marked = task.volumes_of.as_deref() == Some(stack);
    require(is_marked || named(task).next().is_none(), || {
        "an admin chose its volumes, so its node has not checked them: replace it with 'service update --force'".into()
    })
}

/// Checks that a rollback to `target` brings back no unchecked volume that the `later` template has dropped.
pub(crate) fn were_kept(stack: &str, target: &TaskSpec, later: &TaskSpec) -> Verdict {
    let is_marked = target.volumes_of.as_deref() == Some(stack);
    let kept = BTreeSet::from_iter(named(later));
    match named(target).find(|source| !kept.contains(source)) {
        Some(source) if !is_marked => Err(format!(
            "an admin chose the volume {source}, which was removed since: add it with an update, so that the node checks it"
        )),
        _ => Ok(()),
    }
}
