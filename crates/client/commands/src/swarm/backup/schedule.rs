//! The schedule by which the leader saves the swarm's state.

use super::NOT_INSIDE;
use crate::swarm::unless_interrupted;
use api_types::Timestamp;
use api_types::backup::{Run, ScheduleStatus};
use client::{Error, Result};
use console::session::Session;
use notation::units::format_duration;
use std::time::Duration;

const PATH: &str = "/swarm/backup/schedule";
/// How often the result of a run is asked for.
const POLL: Duration = Duration::from_millis(200);

pub(crate) async fn remove(session: &Session) -> Result<()> {
    session.client.delete(PATH, &[]).await.map(drop)
}

/// The destination of a schedule that encrypts to keys of age, which only an earlier release can have set.
pub(crate) fn age_destination(status: &ScheduleStatus) -> Option<&str> {
    let schedule = status.schedule.as_ref().filter(|_| !status.uses_target)?;
    Some(&schedule.destination)
}

pub(crate) async fn run_now(session: &mut Session) -> Result<()> {
    let before = status(session).await?.last_run;
    let path = format!("{PATH}/run");
    session.client.post(&path, &[], None::<&()>).await?;
    report_run(session, before).await
}

pub(crate) async fn status(session: &Session) -> Result<ScheduleStatus> {
    session.client.get(PATH, &[]).await
}

/// Advises the user to make a backup after a rotation of the CA, unless a schedule will make one. An error is ignored,
/// because Docker's daemon has no backups.
pub(in crate::swarm) async fn advise_after_rotation(session: &Session) {
    if status(session).await.is_ok_and(|it| it.next_run.is_none()) {
        session.console.line_err(
            "Backups from before the end of a rotation cannot recover the swarm, and no schedule makes a new one: \
             use 'starling backup set'.",
        );
    }
}

/// Waits for the first run after `before`, and prints its result. Fails if that run fails.
pub(crate) async fn report_run(session: &mut Session, before: Option<Run>) -> Result<()> {
    let ran = async {
        loop {
            let status = status(session).await?;
            match status.last_run {
                _ if status.schedule.is_none() => {
                    return Err(Error::Failed("the schedule was removed meanwhile".into()));
                }
                Some(run) if Some(&run) != before.as_ref() => return Ok((run, status.uses_target)),
                _ => tokio::time::sleep(POLL).await,
            }
        }
    };
    let (run, uses_target) = unless_interrupted(ran, "the backup").await?;
    match run.error.is_empty() {
        true if uses_target => {
            let text = format!("The swarm's state was saved and read back by {}.", run.host);
            session.console.line(text)
        }
        true => (session.console).line(format!("The backup {}. {NOT_INSIDE}", result(&run))),
        false => Err(Error::Failed(format!("the backup {}", result(&run)))),
    }
}

fn result(run: &Run) -> String {
    match run.error.is_empty() {
        true => format!("{} was stored and verified by {}", run.file, run.host),
        false => format!("failed on {}: {}", run.host, run.error),
    }
}

pub(crate) fn describe(status: &ScheduleStatus) -> String {
    let time = |at: Timestamp| Timestamp::new(at.unix_seconds(), 0).to_string();
    let mut last_good = status.last_good.map_or("never".into(), time);
    if status.predates_root {
        last_good += " (the CA was rotated since: make a new one)";
    }
    let Some(schedule) = &status.schedule else {
        return format!("There is no schedule.\nLast good backup: {last_good}");
    };
    let server = schedule
        .s3
        .as_ref()
        .map(|s3| format!(" at {}", s3.endpoint));
    let last = status.last_run.as_ref();
    let last = last.map(|run| format!("{}, {}", time(run.ended_at), result(run)));
    let next = match status.running_since {
        Some(since) => format!("in progress since {}", time(since)),
        None => status.next_run.map_or("paused".into(), time),
    };
    let destination = schedule.destination.clone() + &server.unwrap_or_default();
    let (mut rows, every) = (
        vec![("Destination", destination)],
        format_duration(schedule.every),
    );
    match status.uses_target {
        true => rows.push(("Every", every + ", and after each deploy")),
        false => rows.extend([
            ("Every", every),
            ("Keep", schedule.keep.to_string()),
            ("Recipients", schedule.recipients.join(", ")),
        ]),
    }
    rows.extend([
        ("Last run", last.unwrap_or("never".into())),
        ("Next run", next),
        ("Last good backup", last_good),
    ]);
    let line = |(label, value)| format!("{:18}{value}", format!("{label}:"));
    Vec::from_iter(rows.into_iter().map(line)).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use api_types::backup::Schedule;

    #[test]
    fn a_run_in_progress_and_an_outdated_backup_are_shown() {
        let text = describe(&ScheduleStatus {
            schedule: Some(Schedule::default()),
            running_since: Some(Timestamp::new(60, 0)),
            last_good: Some(Timestamp::new(1, 0)),
            predates_root: true,
            ..ScheduleStatus::default()
        });
        assert!(
            text.contains("in progress since 1970-01-01T00:01:00Z"),
            "{text}"
        );
        assert!(
            text.contains("00:00:01Z (the CA was rotated since"),
            "{text}"
        );
    }
}
