//! Says which revision the changed services run after a failure, and what to do.

use api_types::service::Service;
use api_types::stack::{StackRevision, StackService};
use api_types::task::Task;
use api_types::{Filters, Timestamp};

use super::{filtered, history, parts};
use client::Result;
use console::session::Session;
use console::table::{align, short_id};

pub(super) fn image(service: &StackService) -> String {
    let name = console::reference::display(&service.image);
    match service.image_id.as_str() {
        "" => name,
        id => format!("{name} ({})", short_id(id)),
    }
}

/// Lines to append to a failure. It never fails, since its error would replace that of the deploy.
pub(super) async fn text(session: &Session, stack: &str) -> String {
    let text = table(session, stack).await;
    let text =
        text.unwrap_or_else(|err| format!("WARNING: cannot tell what the services run: {err}"));
    format!("\n{}", text.trim_end())
}

async fn table(session: &Session, stack: &str) -> Result<String> {
    let history = history::read(session, stack, &[]).await?;
    let last = history.revisions.last().cloned().unwrap_or_default();
    let services: Vec<Service> = parts(session, "/services", stack).await?;
    let mut table = "SERVICE\tREVISION\tIMAGE\tTASKS\n".to_owned();
    for service in last.services.iter().filter(|it| it.action != "remove") {
        let (name, runs) = (&service.name, service.runs);
        let revision = history.revisions.iter().find(|it| it.number == runs);
        if service.action == "keep" && runs == last.number {
            continue;
        }
        let version = match revision.and_then(|it| it.services.iter().find(|it| it.name == *name)) {
            Some(then) if runs < last.number => format!("{runs} (old)\t{}", image(then)),
            Some(now) => format!("{runs} (new)\t{}", image(now)),
            None => "none\t-".to_owned(),
        };
        let mut filters = Filters::new();
        let all = running(session, filters.add("service", name)).await?;
        let current = running(session, filters.add("_up-to-date", "true")).await?;
        table += &format!("{name}\t{version}\t{all} running");
        // An update that is paused or under way has not replaced all tasks.
        if runs == last.number && current < all {
            table += &format!(", {} of them still old", all - current);
        }
        table += match services.iter().find(|it| it.spec.name == *name) {
            Some(it) if it.spec.schedule().is_some() => " (scheduled job)",
            Some(it) if it.job_status.is_some() => " (job)",
            _ => "",
        };
        table.push('\n');
    }
    // Services to prune stay until a revision succeeds, but only the first one that removes them names them.
    for Service { spec, .. } in &services {
        let name = &spec.name;
        let has_it = |revision: &StackRevision| {
            let mut members = revision.services.iter();
            members.any(|it| it.name == *name && it.action != "remove")
        };
        if has_it(&last) || !history.revisions.iter().any(has_it) {
            continue;
        }
        let container = spec.task_template.container_spec.as_ref();
        let image = console::reference::display(container.map_or("", |it| it.image.as_str()));
        let all = running(session, Filters::new().add("service", name)).await?;
        table += &format!("{name}\tnot removed\t{image}\t{all} running\n");
    }
    let program = console::program::name();
    let mut text = if table.lines().count() > 1 {
        align(&table)
    } else {
        String::new()
    };
    text += &format!("To go on, correct that, and run '{program} stack deploy {stack}'.\n");
    if let to @ 1.. = history.rollback_to {
        text += &format!(
            "To go back to the code of revision {to}, run '{program} stack rollback {stack}'.\n"
        );
    }
    if last.failure.is_some_and(|it| !it.obstacle.is_empty()) && history.rollback_to != 0 {
        let began = Timestamp::new(last.created_at.unix_seconds(), 0);
        text += &format!(
            "If that code cannot read the new data, first stop the application, and run '{program} stack restore --at {began} {stack}'.\n"
        );
    }
    Ok(text)
}

async fn running(session: &Session, filters: &Filters) -> Result<usize> {
    let tasks: Vec<Task> = filtered(session, "/tasks", filters).await?;
    Ok(tasks
        .iter()
        .filter(|it| it.status.state == "running")
        .count())
}
