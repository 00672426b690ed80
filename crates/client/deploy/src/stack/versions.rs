//! Says which revision each service runs after a failure.

use api_types::Filters;
use api_types::service::Service;
use api_types::stack::{StackRevision, StackService};
use api_types::task::Task;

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

/// Never fails, since its error would replace that of the deploy.
pub(super) async fn print(session: &Session, stack: &str) {
    let text = table(session, stack).await;
    session.console.line_err(
        text.unwrap_or_else(|err| format!("WARNING: cannot tell what the services run: {err}")),
    );
}

async fn table(session: &Session, stack: &str) -> Result<String> {
    let history = history::read(session, stack, &[]).await?;
    let last = history.revisions.last().cloned().unwrap_or_default();
    let services: Vec<Service> = parts(session, "/services", stack).await?;
    let mut table = "SERVICE\tREVISION\tIMAGE\tTASKS\n".to_owned();
    for service in last.services.iter().filter(|it| it.action != "remove") {
        let (name, runs) = (&service.name, service.runs);
        let revision = history.revisions.iter().find(|it| it.number == runs);
        let version = match revision.and_then(|it| it.services.iter().find(|it| it.name == *name)) {
            Some(then) if runs < last.number => format!("{runs} (old)\t{}", image(then)),
            Some(now) if now.action == "keep" => format!("{runs} (unchanged)\t{}", image(now)),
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
    let advice = String::from_iter(history::rollback_advice(stack, &history).map(|it| it + "\n"));
    Ok(format!(
        "\nThe services of stack {stack} now run:\n{}{advice}",
        align(&table)
    ))
}

async fn running(session: &Session, filters: &Filters) -> Result<usize> {
    let tasks: Vec<Task> = filtered(session, "/tasks", filters).await?;
    Ok(tasks
        .iter()
        .filter(|it| it.status.state == "running")
        .count())
}
