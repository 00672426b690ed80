//! Begins and follows a restore that the swarm carries out. Leaving the wait changes nothing.

use super::switch::await_tasks;
use crate::volume::moves::bytes_of;
use api_types::stack_restore::{StackRestore, StackRestoreRequest};
use api_types::starling::VolumeReinstated;
use client::{DRY_RUN, Error, Query, Result};
use console::progress_lines::ProgressLines;
use console::session::{Session, object};
use console::wait::poll;

/// The exit code of shells after SIGINT. A script must not take an unknown outcome for a success.
const INTERRUPTED: i32 = 130;

async fn send(
    session: &Session,
    stack: &str,
    query: Query<'_>,
    request: Option<&StackRestoreRequest>,
) -> Result<StackRestore> {
    (session.client)
        .post_json(&object("/stacks", stack, "/restore")?, query, request)
        .await
}

/// Fails if the swarm would refuse the restore.
pub(super) async fn check(
    session: &Session,
    stack: &str,
    query: Query<'_>,
    request: &StackRestoreRequest,
) -> Result<()> {
    send(session, stack, &[query, &[DRY_RUN]].concat(), Some(request))
        .await
        .map(drop)
}

pub(super) async fn restore(
    session: &mut Session,
    stack: &str,
    query: Query<'_>,
    request: &StackRestoreRequest,
) -> Result<()> {
    let begun = send(session, stack, query, Some(request)).await?;
    follow_restore(session, stack, begun.number).await
}

/// Lets the swarm stop the services of a volume, give it the copy in `query`, and start them. Returns `None` if the swarm
/// cannot do that, and has changed nothing.
pub(super) async fn switch(
    session: &mut Session,
    volume: &str,
    query: Query<'_>,
) -> Result<Option<VolumeReinstated>> {
    let path = object("/volumes", volume, "/switch")?;
    let begun: StackRestore = match session.client.post_json(&path, query, None::<&()>).await {
        Err(Error::Api {
            status: 404 | 501, ..
        }) => return Ok(None),
        answer => answer?,
    };
    let mut end = follow(session, &begun.stack, begun.number).await?;
    if end.phase != "succeeded" || end.number != begun.number {
        return Err(Error::Failed(format!(
            "the switch has failed, and the services are started: {}; see 'starling volume copies {volume}'",
            notation::text::printable(&end.obstacle)
        )));
    }
    Ok(Some(VolumeReinstated {
        retired: end.volumes.pop().map(|it| it.retired).unwrap_or_default(),
        warnings: end.warnings,
        ..VolumeReinstated::default()
    }))
}

/// Gives the volumes of a stack the data that its last restore has replaced.
///
/// # Errors
/// If that data is gone, or the undo fails.
pub async fn undo_restore(
    session: &mut Session,
    stack: &str,
    flags: &super::TogetherFlags,
    force: bool,
) -> Result<()> {
    let (undo, force) = (("undo", "1"), ("force", if force { "1" } else { "0" }));
    let plan = send(session, stack, &[undo, force, DRY_RUN], None).await?;
    let volumes = Vec::from_iter(plan.volumes.iter().map(|it| it.name.as_str())).join(", ");
    session.console.line(match plan.is_cancelled {
        true if plan.at.is_none() && plan.may_be_mixed => format!("The undo is given up. The services start, although these may be from different times: {volumes}."),
        true => format!("The open restore of {volumes} ends, and what it has switched goes back."),
        false => format!("These get the data from before the last restore: {volumes}.\nLost: the writes since then.\nKept: the present data, as old copies."),
    })?;
    if flags.is_confirmed(session)? {
        let begun = send(session, stack, &[undo, force], None).await?;
        match follow(session, stack, begun.number).await? {
            // It had switched nothing yet.
            end if end.is_cancelled => {
                let done = if end.may_be_mixed {
                    "the undo is given up"
                } else {
                    "no volume was changed"
                };
                await_services(session, done, &end).await?
            }
            end => report(session, stack, &end).await?,
        }
    }
    Ok(())
}

/// Waits for the end of the restore with this number or a later one, and reports it.
///
/// # Errors
/// If it has failed or was undone, or its services do not run.
pub async fn follow_restore(session: &mut Session, stack: &str, number: u64) -> Result<()> {
    let end = follow(session, stack, number).await?;
    report(session, stack, &end).await?;
    match number == 0 || end.number == number {
        true => Ok(()),
        false => Err(Error::Failed(
            "somebody has undone or repeated the restore meanwhile".into(),
        )),
    }
}

async fn follow(session: &mut Session, stack: &str, number: u64) -> Result<StackRestore> {
    let path = object("/stacks", stack, "/restore")?;
    let (mut aside, mut shown, mut obstacle) = (
        session.console.aside(false),
        ProgressLines::default(),
        String::new(),
    );
    let end = poll(session, async |session: &mut Session| {
        let restore: StackRestore = session.client.get(&path, &[]).await?;
        if restore.number < number {
            return Ok(None);
        }
        if matches!(restore.phase.as_str(), "succeeded" | "failed") {
            return Ok(Some(restore));
        }
        for volume in &restore.volumes {
            let text = match (volume.is_copied, volume.is_switched, restore.phase.as_str()) {
                (false, ..) => format!("restoring{}", bytes_of(volume.bytes, volume.total)),
                (_, true, _) => "switched".into(),
                (.., "copying") => "ready".into(),
                (.., "stopping") => "its services stop".into(),
                _ => "switching".into(),
            };
            shown.set(&mut aside, &volume.name, &text)?;
        }
        if std::mem::replace(&mut obstacle, restore.obstacle) != obstacle && !obstacle.is_empty() {
            aside.line(format!(
                "the restore waits: {}",
                notation::text::printable(&obstacle)
            ))?;
        }
        Ok(None)
    });
    let end = end.await.and_then(|it| it.ok_or(Error::Exit(INTERRUPTED)));
    end.inspect_err(|error| {
        if !error.is_not_found() {
            session.console.line_err(format!(
                "The swarm goes on with the restore. Follow it with 'starling stack restore --wait {stack}', or end it with --undo."
            ));
        }
    })
}

async fn await_services(session: &mut Session, done: &str, end: &StackRestore) -> Result<()> {
    match end.stopped.is_empty() {
        true => session.console.line(done),
        false => await_tasks(session, done, &end.stopped).await,
    }
}

async fn report(session: &mut Session, stack: &str, end: &StackRestore) -> Result<()> {
    for warning in &end.warnings {
        (session.console).line_err(format!("WARNING: {}", notation::text::printable(warning)));
    }
    if end.phase != "succeeded" {
        let is_unchanged = !end.may_be_mixed && !end.volumes.is_empty();
        let effect = if is_unchanged {
            ", and no volume was changed"
        } else {
            ""
        };
        return Err(Error::Failed(format!(
            "the restore has failed{effect}: {}",
            end.obstacle
        )));
    }
    let done = match end.at {
        Some(_) => "the volumes are restored",
        None => "the volumes have their former data",
    };
    let observed = await_services(session, done, end).await;
    // That is needed most if the tasks do not run with the new data.
    (session.console).line(format!("to go back: starling stack restore --undo {stack}"))?;
    observed
}
