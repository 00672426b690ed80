//! Reads the revisions of a stack, and `stack history`.

use api_types::Timestamp;
use api_types::stack::{StackHistory, StackRevision, StackService};
use clap::Args;
use serde_json::json;

use super::{label, versions};
use client::{Error, Result};
use commands::service::revision_cells;
use console::listing::{Format, Layout, Row, row};
use console::program;
use console::session::{Session, object};

/// The query for a deploy and what may follow it, without differences.
pub(super) const RECENT: &[(&str, &str)] = &[("last", "3")];
/// Further differences of a service are only counted, so that ten revisions remain readable.
const MAX_DIFFERENCES: usize = 5;

/// Flags of `stack history`.
#[derive(Debug, Clone, Args)]
pub struct HistoryArgs {
    /// Stack name
    stack: String,
    /// Show only this revision, with all its differences
    #[arg(long, value_name = "N")]
    revision: Option<u64>,
    /// Show all differences
    #[arg(long)]
    no_trunc: bool,
    #[command(flatten)]
    format: Format,
}

const LAYOUT: Layout = Layout {
    headings: &[
        ("ID", "REVISION"),
        ("Number", "REVISION"),
        ("Current", ""),
        ("Rollback", ""),
        ("CreatedAt", "CREATED AT"),
        ("Created", "CREATED"),
        ("User", "USER"),
        ("Cause", "CAUSE"),
        ("Restores", ""),
        ("Atomic", "ATOMIC"),
        ("Outcome", "OUTCOME"),
        ("Error", "ERROR"),
        ("Changed", "CHANGED"),
        ("Services", "SERVICES"),
        ("Commit", "COMMIT"),
        ("Dirty", "DIRTY"),
        ("Message", "MESSAGE"),
    ],
    table: r"{{.Number}}{{if .Current}} *{{end}}\t{{.Created}}\t{{.Cause}}{{if .Restores}} to {{.Restores}}{{end}}\t{{.Outcome}}\t{{.User}}\t{{.Changed}}",
};

pub(super) fn path(stack: &str, rest: &str) -> Result<String> {
    label(stack)?;
    object("/stacks", stack, rest)
}

pub(super) async fn read(
    session: &Session,
    stack: &str,
    query: &[(&str, &str)],
) -> Result<StackHistory> {
    session.client.get(&path(stack, "/history")?, query).await
}

/// Returns `None` if the swarm keeps no revisions.
pub(super) async fn find(
    session: &Session,
    stack: &str,
    query: &[(&str, &str)],
) -> Result<Option<StackHistory>> {
    if_supported(read(session, stack, query).await)
}

/// Removes the history of a stack that has no services left.
pub(super) async fn forget(session: &Session, stack: &str) -> Result<()> {
    if_supported(session.client.delete(&path(stack, "/history")?, &[]).await).map(drop)
}

fn if_supported<T>(answer: Result<T>) -> Result<Option<T>> {
    match answer {
        // Docker's daemon has no history, and a role may not read it.
        Err(Error::Api {
            status: 403 | 404 | 501,
            ..
        }) => Ok(None),
        answer => answer.map(Some),
    }
}

pub(super) async fn show(session: &mut Session, args: &HistoryArgs) -> Result<()> {
    let stack = &args.stack;
    let history = read(session, stack, &[]).await?;
    let is_shown = |it: &&StackRevision| args.revision.is_none_or(|number| it.number == number);
    let shown = Vec::from_iter(history.revisions.iter().filter(is_shown));
    if shown.is_empty() {
        return Err(Error::Failed(match args.revision {
            Some(number) => {
                format!("stack {stack} has no revision {number}: see 'stack history {stack}'")
            }
            None => format!("stack {stack} has no history: 'starling stack deploy' records it"),
        }));
    }
    let rows = shown.iter().map(|it| revision_row(stack, &history, it));
    args.format.write(session, &LAYOUT, rows.collect())?;
    if args.format.quiet || args.format.format.is_some() {
        return Ok(());
    }
    let mut text = String::new();
    for revision in shown {
        let source = revision.source.iter();
        let source =
            source.filter_map(|it| notation::release::line(&it.commit, it.dirty, &it.message));
        let mut lines = String::from_iter(source.map(|it| format!("  {it}\n")));
        lines += &changes(&revision.services, args.no_trunc || args.revision.is_some());
        lines.extend(failure(revision).map(|why| format!("  failed: {why}\n")));
        if !lines.is_empty() {
            text += &format!("\nRevision {}:\n{lines}", revision.number);
        }
    }
    text.extend(rollback_advice(stack, &history).map(|it| format!("\n{it}\n")));
    session.console.text(&text)
}

pub(super) fn rollback_advice(stack: &str, history: &StackHistory) -> Option<String> {
    let (program, to) = (program::name(), history.rollback_to);
    (to != 0).then(|| {
        format!("'{program} stack rollback {stack}' returns all services to revision {to}.")
    })
}

pub(super) fn failure(revision: &StackRevision) -> Option<String> {
    let failure = revision.failure.as_ref()?;
    Some(match failure.service.as_str() {
        "" => failure.message.clone(),
        service => format!("{service}: {}", failure.message),
    })
}

/// An indented line for each service that changes, and for each of its differences.
pub(super) fn changes(services: &[StackService], in_full: bool) -> String {
    let limit = if in_full { usize::MAX } else { MAX_DIFFERENCES };
    let mut text = String::new();
    for service in services {
        let name = &service.name;
        text += &match service.action.as_str() {
            "keep" => continue,
            "stay" => format!("  keep service {name}: the job has ended\n"),
            "create" => format!("  create service {name}: {}\n", versions::image(service)),
            action => format!("  {action} service {name}\n"),
        };
        for difference in service.diff.iter().take(limit) {
            text += &format!("    {}\n", commands::going_back::described(difference));
        }
        if service.diff.len() > limit {
            text += &format!("    and {} more\n", service.diff.len() - limit);
        }
    }
    text
}

/// The volumes and secrets that a rollback or a return changes.
pub(super) fn switches(services: &[StackService]) -> Vec<String> {
    services
        .iter()
        .flat_map(|it| &it.switches)
        .cloned()
        .collect()
}

fn revision_row(stack: &str, history: &StackHistory, revision: &StackRevision) -> Row {
    let (number, prefix) = (revision.number, format!("{stack}_"));
    let changed = revision.services.iter().filter(|it| it.action != "keep");
    let changed = changed.map(|it| it.name.strip_prefix(&prefix).unwrap_or(&it.name));
    let is_last = history
        .revisions
        .last()
        .is_some_and(|it| it.number == number);
    let is_target = history.rollback_to == number;
    let mut cells = revision_cells(
        number,
        is_last,
        is_target,
        revision.created_at,
        Timestamp::now(),
    );
    let source = revision.source.clone().unwrap_or_default();
    cells.extend(row([
        ("Commit", source.commit.into()),
        ("Dirty", source.dirty.into()),
        ("Message", source.message.into()),
        ("User", revision.user.clone().into()),
        ("Cause", revision.cause.clone().into()),
        ("Restores", revision.restores.into()),
        ("Atomic", revision.atomic.into()),
        ("Outcome", revision.outcome.clone().into()),
        ("Error", failure(revision).unwrap_or_default().into()),
        ("Changed", Vec::from_iter(changed).join(", ").into()),
        ("Services", json!(revision.services)),
    ]));
    cells
}
