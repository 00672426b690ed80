//! The host name of a protected service's only replica. Compose keeps one container, and with it the name under which a
//! program such as RabbitMQ stores its data.
//!
//! The name is a label and not in the template, so giving a service the name of its running task replaces no task. The
//! client sets that label. Without it, as in a stack that 0.6.0 has deployed, each task passes its name to the next.

use crate::container::{Mount, MountKind};
use crate::{Labels, Mode, Node, ServiceSpec, Task};
use notation::mounts::HOST_NAME_LABEL;
use std::sync::Arc;

/// The characters of a container's ID that are its default host name.
const SHORT_ID: usize = 12;

/// The name in the labels of a service or a task.
pub fn labelled(labels: &Labels) -> Option<&str> {
    labels.get(HOST_NAME_LABEL).map(String::as_str)
}

/// Whether the tasks of `spec` can have one name. In its host's network, a task without data has that host's name.
pub fn can_be_kept(spec: &ServiceSpec) -> bool {
    let container = &spec.task.container;
    let is_data = |it: &Mount| matches!(it.kind, MountKind::Volume(_)) && !it.read_only;
    matches!(spec.mode, Mode::Replicated { .. })
        && spec.replicas() <= 1
        && container.hostname.is_empty()
        && (!spec.task.uses_host_network() || container.mounts.iter().any(is_data))
}

/// The name that a task on `node` was given or has run with, unless its template names one.
pub fn of_task(task: &Task, node: Option<&Node>) -> Option<String> {
    if !task.spec.container.hostname.is_empty() {
        return None;
    }
    if let Some(name) = labelled(&task.service_labels) {
        return Some(name.to_owned());
    }
    let container = task.status.container.as_ref();
    let container = container.filter(|it| task.status.had_process() && !it.id.is_empty())?;
    match task.spec.uses_host_network() {
        true => Some(node?.hostname().to_owned()),
        false => Some(format!("{:.SHORT_ID$}", container.id)),
    }
}

/// Gives the `labels` of a new task of `spec` its name, or none. `earlier` has the tasks of its slot, the latest first.
pub fn for_new_task<'a>(
    labels: Arc<Labels>,
    spec: &ServiceSpec,
    mut earlier: impl Iterator<Item = (&'a Task, Option<&'a Node>)>,
) -> Arc<Labels> {
    let inherit = |(task, node): (&Task, Option<&Node>)| {
        // A name that was kept so far outlasts the protection, since the data does too.
        let is_kept =
            crate::stack::is_protected(&labels) || labelled(&task.service_labels).is_some();
        is_kept.then(|| of_task(task, node))?
    };
    let name = match spec.labels.get(HOST_NAME_LABEL) {
        _ if !can_be_kept(spec) => None,
        Some(name) => Some(name.clone()),
        None => earlier.find_map(inherit),
    };
    if name.as_deref() == labelled(&labels) {
        return labels;
    }
    let mut labels = Labels::clone(&labels);
    labels.remove(HOST_NAME_LABEL);
    labels.extend(name.map(|it| (HOST_NAME_LABEL.to_owned(), it)));
    Arc::new(labels)
}
