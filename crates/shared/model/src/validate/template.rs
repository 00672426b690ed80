//! Checks Go templates in the environment, host name and mounts. The node would reject a task with any of these errors.
//!
//! The form is checked, and the cost with sample values. Other errors that depend on values, such as indexing something
//! that is not a map, are detected only on the node.

use super::{Invalid, invalid};
use crate::container::MountKind;
use crate::secret_or_config::{SecretOrConfigKind, SecretOrConfigSpec};
use crate::{Labels, ServiceSpec};
use notation::template::{Budget, Value, service};

/// Fields that templates of services have (`swarmkit/template/context.go`).
const FIELDS: [&str; 9] = [
    ".Service.ID",
    ".Service.Name",
    ".Task.ID",
    ".Task.Name",
    ".Task.Slot",
    ".Node.ID",
    ".Node.Hostname",
    ".Node.Platform.OS",
    ".Node.Platform.Architecture",
];
const LABELS: &str = ".Service.Labels";

/// Whether there is a placeholder in `text`.
pub(super) fn is_in(text: &str) -> bool {
    text.contains("{{")
}

/// Checks that a node can expand every `{{…}}` in `text`; `what` names the field as Docker does.
pub(super) fn check(what: &str, text: &str) -> Result<(), Invalid> {
    let budget = Budget::for_fields();
    let paths = service::fields_within(text, &budget);
    if budget.is_exceeded() {
        // `cost` refuses it, unless it is stored.
        return Ok(());
    }
    let outcome = paths.and_then(|paths| paths.iter().try_for_each(|path| field(path)));
    outcome.or_else(|why| {
        invalid(format!(
            "expanding {what} failed: {:?}: {why}",
            service::quotable(text)
        ))
    })
}

/// Checks that a task's templates stay within the budgets that its node has for them. Templates that exceed them in a
/// `stored` spec may stay, so that its service can be scaled, stopped and rolled back.
pub(super) fn cost(spec: &ServiceSpec, stored: &[&ServiceSpec]) -> Result<(), Invalid> {
    let is_inherited =
        |old: &&ServiceSpec| templates(old) == templates(spec) && try_out(old).is_err();
    match try_out(spec) {
        Err(_) if stored.iter().any(is_inherited) => Ok(()),
        outcome => outcome,
    }
}

/// Whether nodes reject the tasks of a stored spec, because its templates exceed their budgets.
pub fn has_costly_templates(spec: &ServiceSpec) -> bool {
    try_out(spec).is_err()
}

/// The templates that share a budget.
#[derive(Clone, Copy, PartialEq)]
enum Group {
    Hostname,
    Sources,
    Fields,
}

/// Each template of a spec, with the name that Docker gives its field.
fn templates(spec: &ServiceSpec) -> Vec<(&'static str, &String, Group)> {
    let container = &spec.task.container;
    let mut texts = vec![("hostname", &container.hostname, Group::Hostname)];
    texts.extend(
        container
            .env
            .iter()
            .map(|text| ("env", text, Group::Fields)),
    );
    for mount in &container.mounts {
        texts.extend([
            ("mounts", &mount.source, Group::Sources),
            ("mounts", &mount.target, Group::Fields),
        ]);
        if let MountKind::Volume(Some(options)) = &mount.kind {
            let driver = options.driver.iter().flat_map(|it| it.options.values());
            let values = options.labels.values().chain(driver);
            texts.extend(values.map(|text| ("mounts", text, Group::Fields)));
        }
    }
    texts.retain(|(_, text, _)| is_in(text));
    texts
}

fn try_out(spec: &ServiceSpec) -> Result<(), Invalid> {
    let texts = templates(spec);
    if texts.is_empty() {
        return Ok(());
    }
    let context = sample(&spec.name, &spec.labels);
    let (hostname, sources) = (Budget::for_names(), Budget::for_names());
    let fields = Budget::for_fields();
    for (what, text, group) in texts {
        let budget = match group {
            Group::Hostname => &hostname,
            Group::Sources => &sources,
            Group::Fields => &fields,
        };
        if let Err(why) = service::expand_within(text, &context, budget)
            && budget.is_exceeded()
        {
            let shown = service::quotable(text);
            return invalid(format!("expanding {what} failed: {shown:?}: {why}"));
        }
    }
    Ok(())
}

/// Checks the cost of a templated secret or config, as far as it is known without a task. This may take 100 ms.
///
/// # Errors
/// Fails if the template alone exceeds the budget of a task.
pub fn templated_data(kind: SecretOrConfigKind, spec: &SecretOrConfigSpec) -> Result<(), Invalid> {
    let (Some(_), Ok(text)) = (&spec.templating, std::str::from_utf8(&spec.data.0)) else {
        return Ok(());
    };
    let (context, budget) = (sample("service", &Labels::new()), Budget::for_files());
    match service::expand_secret_or_config(text, &context, &budget, |_, _| Ok("value".into())) {
        Err(why) if budget.is_exceeded() => invalid(format!(
            "the template of {} {} cannot be expanded: {why}",
            kind.name(),
            spec.name
        )),
        _ => Ok(()),
    }
}

/// What a task of this service might see.
fn sample(name: &str, labels: &Labels) -> Value {
    fn map<const N: usize>(entries: [(&str, Value); N]) -> Value {
        Value::from_iter(entries)
    }
    let id = || ("ID", Value::from(crate::id::encode(Default::default())));
    let name = || ("Name", Value::from(name));
    let labels = Value::from_iter(labels.iter().map(|(k, v)| (k.as_str(), v.as_str())));
    let platform = map([("OS", "linux".into()), ("Architecture", "x86_64".into())]);
    map([
        ("Service", map([id(), name(), ("Labels", labels)])),
        ("Task", map([id(), name(), ("Slot", "1".into())])),
        (
            "Node",
            map([id(), ("Hostname", "node".into()), ("Platform", platform)]),
        ),
    ])
}

/// Checks that `path` is a known field or the parent of one.
fn field(path: &str) -> Result<(), String> {
    let begins = |whole: &str| {
        let rest = whole.strip_prefix(path);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.') || path == ".")
    };
    let label = path
        .strip_prefix(LABELS)
        .is_some_and(|rest| rest.len() > 1 && rest.starts_with('.'));
    if label || begins(LABELS) || FIELDS.iter().any(|f| begins(f)) {
        return Ok(());
    }
    Err(format!(
        "the field {path} is not known, use {LABELS} or one of {}",
        FIELDS.join(", ")
    ))
}
