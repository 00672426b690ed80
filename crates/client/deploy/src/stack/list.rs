//! `stack ls`, `ps`, `logs` and `services`.

use std::collections::BTreeMap;

use api_types::Filters;
use api_types::service::Service;
use api_types::stack::StackFailure;
use compose::stack::NAMESPACE;

use super::{filtered, history, label, parts};
use client::{Error, Result};
use commands::service::{self, ListArgs, LogFlags, NewServices};
use commands::tasks::{self, PsFlags};
use console::listing::{Format, Layout, natural_order, row};
use console::session::Session;

const LAYOUT: Layout = Layout {
    headings: &[("Name", "NAME"), ("Services", "SERVICES")],
    table: r"{{.Name}}\t{{.Services}}",
};

pub(super) async fn stacks(session: &mut Session, format: Option<String>) -> Result<()> {
    let services: Vec<Service> =
        filtered(session, "/services", Filters::new().add("label", NAMESPACE)).await?;
    let mut counts = BTreeMap::<&str, usize>::new();
    for name in services
        .iter()
        .filter_map(|it| it.spec.labels.get(NAMESPACE))
    {
        *counts.entry(name).or_default() += 1;
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by(|a, b| natural_order(a.0, b.0));
    let rows = counts.into_iter().map(|(name, count)| {
        row([
            ("Name", name.into()),
            ("Services", count.to_string().into()),
        ])
    });
    Format {
        format,
        quiet: false,
    }
    .write(session, &LAYOUT, rows.collect())
}

pub(super) async fn tasks(session: &mut Session, stack: &str, flags: &PsFlags) -> Result<()> {
    let mut wanted = Filters::new();
    wanted.add("label", label(stack)?);
    let found = service::list::find_tasks(session, wanted, &flags.filter).await?;
    for service in parts::<Service>(session, "/services", stack).await? {
        service::list::warn_if_frozen(session, &service);
    }
    if found.is_empty() {
        return Err(Error::Failed(format!("nothing found in stack: {stack}")));
    }
    // Unlike `service ps`, Docker truncates these IDs.
    let mut flags = flags.clone();
    if std::mem::take(&mut flags.format.quiet) {
        flags.format.format.get_or_insert("{{.ID}}".to_owned());
    }
    tasks::write(session, found, &flags).await
}

pub(super) async fn logs(
    session: &mut Session,
    stack: &str,
    names: &[String],
    flags: &LogFlags,
) -> Result<()> {
    let watch = if flags.follow && names.is_empty() {
        Some(NewServices::watch(&session.client, Filters::new().add("label", label(stack)?)).await?)
    } else {
        None
    };
    let mut services: Vec<Service> = parts(session, "/services", stack).await?;
    let is = |full: &str, name: &str| full == name || full == format!("{stack}_{name}");
    let is_named = |it: &Service, name: &str| is(&it.spec.name, name);
    let missing = names
        .iter()
        .find(|name| !services.iter().any(|it| is_named(it, name)));
    if (services.is_empty() || missing.is_some())
        && let Some(failure) = last_failure(session, stack).await
        && names.iter().all(|name| is(&failure.service, name))
    {
        session.console.line_err(format!(
            "A failed deploy has removed {}. This is the log of its task that failed.",
            failure.service
        ));
        return service::logs_of_removed(session, &failure.service, &failure.task_id, flags).await;
    }
    if services.is_empty() {
        return Err(Error::Failed(format!("nothing found in stack: {stack}")));
    }
    if let Some(name) = missing {
        return Err(Error::Failed(format!(
            "stack {stack} has no service {name}: see 'stack services {stack}'"
        )));
    }
    services.retain(|it| names.is_empty() || names.iter().any(|name| is_named(it, name)));
    service::logs_of_all(session, services, watch, flags.clone()).await
}

/// The failure of the last deploy, if that was returned and names a task. Docker's daemon has no history.
async fn last_failure(session: &Session, stack: &str) -> Option<StackFailure> {
    let revisions = history::read(session, stack, history::RECENT)
        .await
        .ok()?
        .revisions;
    let returned = revisions.into_iter().filter(|it| it.outcome == "returned");
    let failure = returned.max_by_key(|it| it.number)?.failure;
    failure.filter(|it| !it.task_id.is_empty())
}

pub(super) async fn services(session: &mut Session, stack: &str, flags: &ListArgs) -> Result<()> {
    let mut flags = flags.clone();
    flags.filter.push(format!("label={}", label(stack)?));
    let found = service::list::find(session, &flags).await?;
    if found.is_empty() {
        session
            .console
            .line_err(format!("Nothing found in stack: {stack}"));
        return Ok(());
    }
    service::list::write(session, &flags, found)
}
