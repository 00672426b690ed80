//! Waits for the outcome of a revision, and reports it. The leader decides it, so leaving a wait changes nothing.

use std::time::{Duration, Instant};

use api_types::Timestamp;
use api_types::service::Service;
use api_types::stack::StackRevision;
use futures_util::FutureExt;
use futures_util::future::join_all;

use super::{history, parts, versions};
use client::{Error, Result};
use commands::service::progress::{self, Overview, Recorder};
use console::program;
use console::session::Session;
use console::wait::poll;

pub(super) const RUNNING: &str = "running";
pub(super) const AWAITING: &str = "awaiting promotion";
pub(super) const SUCCEEDED: &str = "succeeded";
const RETURNED: &str = "returned";

/// The exit code of shells after SIGINT. A script must not take an unknown outcome for a success.
pub(super) const INTERRUPTED: i32 = 130;
/// How long to wait for what is already on its way: the leader's outcome, or the last lines of a removed service.
const PATIENCE: Duration = Duration::from_secs(2);

async fn read(session: &Session, stack: &str, number: u64) -> Result<StackRevision> {
    for query in [history::RECENT, &[]] {
        let revisions = history::read(session, stack, query).await?.revisions;
        if let Some(revision) = revisions.into_iter().find(|it| it.number == number) {
            return Ok(revision);
        }
    }
    Err(Error::Failed(format!(
        "revision {number} of stack {stack} was removed meanwhile"
    )))
}

/// Like [`read`], across a change of leader.
async fn read_patiently(session: &mut Session, stack: &str, number: u64) -> Result<StackRevision> {
    let found = poll(session, async |session: &mut Session| {
        read(session, stack, number).await.map(Some)
    });
    let found = found
        .await
        .and_then(|it| it.ok_or(Error::Exit(INTERRUPTED)));
    found.inspect_err(|err| {
        leave(
            session,
            stack,
            &StackRevision {
                number,
                ..StackRevision::default()
            },
            err,
        )
    })
}

/// Says what becomes of a revision without this client.
pub(super) async fn detach(session: &mut Session, stack: &str, number: u64) -> Result<()> {
    let revision = read_patiently(session, stack, number).await?;
    leave(session, stack, &revision, &Error::Detached);
    Ok(())
}

fn leave(session: &Session, stack: &str, revision: &StackRevision, why: &Error) {
    // The revision is gone.
    if matches!(why, Error::Failed(_)) {
        return;
    }
    let (program, console) = (program::name(), &session.console);
    console.line_err(format!(
        "The swarm goes on with revision {}: '{program} stack history {stack}' shows the outcome.",
        revision.number
    ));
    if revision.may_return {
        console.line_err("It returns the whole stack if a service fails before a migration or a changed task with data has started.");
    }
    if let Some(deadline) = revision.deadline {
        let deadline = console::times::go_time(Timestamp::new(deadline.unix_seconds(), 0));
        console.line_err(format!(
            "It returns the whole stack if a service fails, or is not ready by {deadline}."
        ));
        console.line_err(format!(
            "To return it now, run '{program} stack rollback {stack}'."
        ));
    }
}

/// The wait of a deploy that cannot return. It also covers the services that the deploy has not changed.
pub(super) async fn wait_for_services(
    session: &mut Session,
    stack: &str,
    services: Vec<(&str, bool)>,
    revision: Option<u64>,
    prunes: bool,
    quiet: bool,
) -> Result<()> {
    let result = progress::wait_for_all(session, services, quiet).await;
    let (Some(number), Ok(()) | Err(Error::Failed(_))) = (revision, &result) else {
        return result;
    };
    // Pruned services go only with the outcome.
    if prunes && result.is_ok() {
        let begun = read_patiently(session, stack, number).await?;
        if let Some(why) = history::failure(&follow(session, stack, &begun, true).await?) {
            return Err(Error::Failed(format!(
                "Revision {number} failed, so the services to prune stay: {why}"
            )));
        }
    }
    // The next command should find the outcome in the history.
    let start = Instant::now();
    let outcome = poll(session, async |session: &mut Session| {
        let outcome = read(session, stack, number)
            .await
            .unwrap_or_default()
            .outcome;
        Ok((outcome != RUNNING || start.elapsed() >= PATIENCE).then_some(outcome))
    });
    let outcome = outcome.await.ok().flatten();
    if let Err(Error::Failed(why)) = result {
        return Err(Error::Failed(why + &versions::text(session, stack).await));
    } else if outcome.as_deref() == Some(AWAITING) && !quiet {
        session.console.line_err(promotion_advice(stack, number));
    }
    result
}

fn promotion_advice(stack: &str, number: u64) -> String {
    let program = program::name();
    format!(
        "The canaries of revision {number} are healthy: run '{program} stack promote {stack}' or '{program} stack rollback {stack}'."
    )
}

/// Waits until a revision has succeeded or awaits promotion. If the leader returns it, waits for that too, and fails.
pub(super) async fn wait(
    session: &mut Session,
    stack: &str,
    number: u64,
    quiet: bool,
) -> Result<()> {
    let begun = read_patiently(session, stack, number).await?;
    let (recorder, client) = (Recorder::default(), session.client.under(""));
    let created = names(
        &begun,
        if begun.atomic || begun.may_return {
            &["create"]
        } else {
            &[]
        },
    );
    let recording = join_all(created.iter().map(|it| recorder.follow(&client, it)));
    let recording = recording.map(drop).shared();
    let revision = tokio::select! {
        ended = follow(session, stack, &begun, quiet) => ended?,
        never = recording.clone().then(|()| std::future::pending()) => never,
    };
    let subject = format!("Revision {number} of stack {stack}");
    match revision.outcome.as_str() {
        SUCCEEDED => return session.console.line(format!("{subject} has succeeded.")),
        AWAITING => return session.console.line(promotion_advice(stack, number)),
        _ => {}
    }
    let (Some(failure), Some(why)) = (&revision.failure, history::failure(&revision)) else {
        return Err(Error::Failed(format!(
            "{subject} was replaced before it finished: see 'stack history {stack}'"
        )));
    };
    let (service, task) = (failure.service.as_str(), &failure.task_id);
    let mut lines = progress::last_lines_of_task(session, service, task).await;
    if created.contains(&service) && revision.outcome == RETURNED {
        let _ = tokio::time::timeout(PATIENCE, recording).await;
        lines = recorder.last_lines(service, task).unwrap_or(lines);
        if !task.is_empty() {
            lines += &format!(
                "\nIts whole log: {} service logs {service}",
                program::name()
            );
        }
    }
    let cause = format!("Revision {number} failed: {why}{lines}");
    if revision.outcome != RETURNED {
        let stays = match failure.obstacle.as_str() {
            "" => String::new(),
            why => format!("\nThe stack was not returned, because {why}."),
        };
        let versions = versions::text(session, stack).await;
        return Err(Error::Failed(format!("{cause}{stays}{versions}")));
    }
    // The return may take minutes.
    session.console.line_err(cause);
    match wait_for_return(session, stack, number + 1, quiet).await {
        Ok(()) | Err(Error::Exit(_)) => Err(Error::Silent),
        Err(err) => Err(err),
    }
}

async fn wait_for_return(
    session: &mut Session,
    stack: &str,
    number: u64,
    quiet: bool,
) -> Result<()> {
    let begun = read_patiently(session, stack, number).await?;
    for switch in history::switches(&begun.services) {
        session.console.line_err(format!("WARNING: {switch}"));
    }
    let ended = follow(session, stack, &begun, quiet).await?;
    if ended.outcome != SUCCEEDED {
        let versions = versions::text(session, stack).await;
        let why = history::failure(&ended).unwrap_or(ended.outcome);
        return Err(Error::Failed(format!(
            "The return did not finish: {why}{versions}"
        )));
    }
    let state = match ended.restores {
        0 => "has no services, as before".to_owned(),
        to => format!("is back at revision {to}"),
    };
    session.console.line_err(format!(
        "Stack {stack} {state}. No data in volumes was restored, and no migration undone."
    ));
    Ok(())
}

fn names<'a>(revision: &'a StackRevision, actions: &[&str]) -> Vec<&'a str> {
    let services = revision
        .services
        .iter()
        .filter(|it| actions.contains(&it.action.as_str()));
    services.map(|it| it.name.as_str()).collect()
}

/// Shows the progress of a revision until it has an outcome.
async fn follow(
    session: &mut Session,
    stack: &str,
    begun: &StackRevision,
    quiet: bool,
) -> Result<StackRevision> {
    let mut overview = Overview::new(&names(
        begun,
        if quiet { &[] } else { &["create", "update"] },
    ));
    let mut revision = begun.clone();
    let end = poll(session, async |session: &mut Session| {
        revision = read(session, stack, begun.number).await?;
        if matches!(revision.outcome.as_str(), RUNNING | AWAITING) {
            overview.show(session).await?;
        }
        match revision.outcome.as_str() {
            RUNNING => Ok(None),
            // The outcome follows a promotion with a delay.
            AWAITING => {
                let services: Vec<Service> = parts(session, "/services", stack).await?;
                Ok(services
                    .iter()
                    .any(progress::awaits_promotion)
                    .then_some(()))
            }
            _ => Ok(Some(())),
        }
    });
    let end = end.await.and_then(|it| it.ok_or(Error::Exit(INTERRUPTED)));
    overview.clear(session)?;
    end.inspect_err(|err| leave(session, stack, &revision, err))?;
    Ok(revision)
}
