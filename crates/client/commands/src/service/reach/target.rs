//! Resolves an argument to tasks: `web`, `web.2`, `web.NODE`, or a task's ID or name.

use crate::resolver::Resolver;
use api_types::Filters;
use api_types::service::Service;
use api_types::task::Task;
use client::{Client, Error, Result};
use console::listing::natural_order;
use console::session::{Session, object};

/// A task that has a container.
pub(super) struct Target {
    /// `web.2@host`, or `web@host` in a global service.
    pub(super) name: String,
    /// A client for the engine of the task's node.
    pub(super) client: Client,
    pub(super) container: String,
}

/// Returns at least one task, sorted by name. A task that is no longer running can only be selected by ID.
pub(super) async fn all(session: &Session, word: &str) -> Result<Vec<Target>> {
    let mut names = Resolver::new(false);
    let tasks = match of_service(session, &mut names, word).await? {
        Some(tasks) => tasks,
        None => match session.client.get(&object("/tasks", word, "")?, &[]).await {
            Err(err) if err.is_not_found() => {
                return Err(Error::Failed(format!("no such task or service: {word}")));
            }
            task => vec![task?],
        },
    };
    let targets = targets(session, &mut names, tasks).await?;
    if targets.is_empty() {
        return Err(Error::Failed(format!(
            "no task of {word} is running: 'service ps' lists its tasks and their errors"
        )));
    }
    Ok(targets)
}

/// The first of [`all`].
pub(super) async fn one(session: &Session, word: &str) -> Result<Target> {
    let mut all = all(session, word).await?;
    let first = all.remove(0);
    if !all.is_empty() {
        session.console.notice(&format!(
            "{word} has {} tasks; this is {}",
            all.len() + 1,
            first.name
        ));
    }
    Ok(first)
}

/// Returns the tasks of all services.
pub(super) async fn everywhere(session: &Session) -> Result<Vec<Target>> {
    let tasks = live(session, &Filters::new()).await?;
    targets(session, &mut Resolver::new(false), tasks).await
}

/// Returns `None` if the argument does not name a service. Service names contain no dots.
async fn of_service(
    session: &Session,
    names: &mut Resolver,
    word: &str,
) -> Result<Option<Vec<Task>>> {
    let (service, which) = word
        .split_once('.')
        .map_or((word, None), |(a, b)| (a, Some(b)));
    let service: Service = match session
        .client
        .get(&object("/services", service, "")?, &[])
        .await
    {
        Err(err) if err.is_not_found() => return Ok(None),
        service => service?,
    };
    let mut filters = Filters::new();
    filters.add("service", service.id.as_str());
    let tasks = live(session, &filters).await?;
    let Some(which) = which else {
        return Ok(Some(tasks));
    };
    let mut meant = Vec::new();
    for task in tasks {
        let is_meant = match which.parse::<i64>() {
            Ok(slot) => slot == task.slot,
            Err(_) => {
                which == task.node_id
                    || which.ends_with(&task.id)
                    || which == names.node(session, &task.node_id).await?
            }
        };
        meant.extend(is_meant.then_some(task));
    }
    Ok(Some(meant))
}

/// Returns the tasks that are running and meant to keep running, including those waiting for their health check.
async fn live(session: &Session, filters: &Filters) -> Result<Vec<Task>> {
    let mut tasks: Vec<Task> = session
        .client
        .get("/tasks", &[("filters", &filters.to_json())])
        .await?;
    tasks.retain(|task| {
        matches!(task.status.state.as_str(), "running" | "starting")
            && matches!(task.desired_state.as_str(), "running" | "complete")
    });
    Ok(tasks)
}

async fn targets(session: &Session, names: &mut Resolver, tasks: Vec<Task>) -> Result<Vec<Target>> {
    let mut targets = Vec::new();
    for task in tasks {
        let container = task
            .status
            .container_status
            .unwrap_or_default()
            .container_id;
        if container.is_empty() {
            continue;
        }
        let service = names.service(session, &task.service_id).await?;
        let node = names.node(session, &task.node_id).await?;
        targets.push(Target {
            name: match task.slot {
                0 => format!("{service}@{node}"),
                slot => format!("{service}.{slot}@{node}"),
            },
            client: session
                .client
                .under(object("/nodes", &task.node_id, "/engine")?),
            container,
        });
    }
    targets.sort_by(|a, b| natural_order(&a.name, &b.name));
    Ok(targets)
}
