//! `volume backup create`.

use super::{overview, path, short, size};
use crate::volume::claims::WITH_CLAIMS;
use crate::volume::moves::bytes_of;
use api_types::starling::VolumeClaim;
use api_types::user::Caller;
use api_types::volume::VolumeList;
use api_types::volume_backup::{Saved, State, VolumeStatus};
use clap::Args;
use client::{Error, Result};
use console::progress_lines::ProgressLines;
use console::session::Session;
use console::wait::poll;
use notation::units::format_duration;
use std::collections::{BTreeMap, BTreeSet};

/// A pause is shown in steps of this many nanoseconds.
const PAUSE_STEP: i64 = 1_000_000;

/// Flags of `volume backup create`.
#[derive(Debug, Clone, Args)]
pub struct CreateArgs {
    /// Volume names
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
    /// Exit immediately instead of waiting for the backups
    #[arg(short, long)]
    detach: bool,
    /// Cancel the backups that are requested or in progress
    #[arg(long, conflicts_with = "detach")]
    cancel: bool,
}

/// The last line about a request: a success, or a failure.
type Outcome = std::result::Result<String, String>;

/// A request for a backup. It tells the run that answers the request from the runs that began before.
#[derive(Default)]
struct Request {
    /// The IDs of the runs that began earlier.
    earlier: BTreeSet<String>,
    /// Whether the volume's state has stopped showing the request, which means that a run has taken it or it was canceled.
    /// A request that appears after that is someone else's.
    is_taken: bool,
}

impl Request {
    fn ignore_runs_of(&mut self, state: &State) {
        let runs = [
            state.run.as_ref().map(|it| &it.id),
            state.last_good.as_ref().map(|it| &it.run),
            state.failure.as_ref().map(|it| &it.run),
        ];
        self.earlier.extend(runs.into_iter().flatten().cloned());
    }

    /// Takes note of the volume's state. Returns the outcome once there is one.
    fn follow(&mut self, volume: &str, state: &State) -> Option<Outcome> {
        self.is_taken |= state.requested.is_none();
        if !self.is_taken {
            self.ignore_runs_of(state);
            return None;
        }
        let is_new = |run: &String| !self.earlier.contains(run);
        let saved = state.last_good.as_ref().filter(|it| is_new(&it.run));
        let failure = state.failure.as_ref().filter(|it| is_new(&it.run));
        Some(match (saved, failure) {
            (Some(saved), Some(failure)) if saved.run == failure.run => Err(format!(
                "{}, but older backups were not pruned: {}",
                stored(volume, saved),
                failure.error
            )),
            (Some(saved), _) => Ok(stored(volume, saved)),
            (None, Some(failure)) => Err(format!("cannot back up {volume}: {}", failure.error)),
            (None, None) if state.run.as_ref().is_some_and(|it| is_new(&it.id)) => return None,
            (None, None) => Err(format!(
                "cannot back up {volume}: the request was canceled, or the volume or the destination is gone"
            )),
        })
    }
}

fn stored(volume: &str, saved: &Saved) -> String {
    let pause = match saved.pause / PAUSE_STEP {
        0 => String::new(),
        steps => format!(", paused for {}", format_duration(steps * PAUSE_STEP)),
    };
    let (id, all, added) = (short(&saved.id), size(saved.size), size(saved.added));
    format!("backed up {volume} as {id} ({all}, {added} added{pause})")
}

/// What a volume's backup or check is doing, if one is requested or in progress.
pub(super) fn activity(state: &State) -> Option<String> {
    let Some(run) = &state.run else {
        return match state.waits_for.as_str() {
            "" => state.requested.map(|_| "waiting".into()),
            why => Some(format!("waiting: {why}")),
        };
    };
    let phase = match run.phase.as_str() {
        "stopping" => "stopping its writers",
        "snapshot" => "taking a snapshot",
        other => other,
    };
    Some(format!("{phase}{}", bytes_of(run.bytes, run.total)))
}

fn progress(request: &Request, volume: &VolumeStatus) -> String {
    let activity = activity(&volume.backups).unwrap_or_default();
    match volume.status.as_str() {
        "" | "ready" | "drain" | "pause" if request.is_taken || volume.backups.run.is_none() => {
            activity
        }
        "" | "ready" | "drain" | "pause" => format!("waiting for an earlier backup: {activity}"),
        status => format!("waiting for {} ({status})", volume.host),
    }
}

pub(super) async fn run(session: &mut Session, args: &CreateArgs) -> Result<()> {
    if args.cancel {
        let cancel = async |session: &mut Session, volume: &str| {
            session.client.delete(&path(volume, "run")?, &[]).await?;
            Ok(volume.to_owned())
        };
        return session.each(&args.volumes, cancel).await;
    }
    back_up(session, &args.volumes, args.detach).await
}

/// The claims that the caller may see, with their services.
pub async fn claims(session: &Session) -> Result<Vec<VolumeClaim>> {
    let list: VolumeList = session
        .client
        .get("/volumes", &[WITH_CLAIMS, ("services", "1")])
        .await?;
    let unknown =
        || Error::Failed("the manager cannot list the claims of volumes: try again".into());
    Ok(list.starling.ok_or_else(unknown)?.claims)
}

/// The state of each volume's backups. A deployer reads it from the claims, because the overview names the destination and
/// is refused to deployers. Trying the overview first would add a refusal to the audit log at each poll.
async fn states(session: &Session, is_deployer: bool) -> Result<Vec<VolumeStatus>> {
    if !is_deployer {
        return Ok(overview(session, &[]).await?.volumes);
    }
    let status = |claim: VolumeClaim| VolumeStatus {
        name: claim.volume,
        host: claim.host,
        status: claim.status,
        backups: claim.backups.unwrap_or_default(),
    };
    Ok(claims(session).await?.into_iter().map(status).collect())
}

/// Requests a backup of each volume, and waits for them unless `detach`.
pub async fn back_up(session: &mut Session, volumes: &[String], detach: bool) -> Result<()> {
    let caller: Result<Caller> = session.client.get("/whoami", &[]).await;
    let is_deployer = caller.is_ok_and(|it| it.spec.role == "deployer");
    let before = states(session, is_deployer).await?;
    let (mut requests, mut failures) = (BTreeMap::new(), Vec::new());
    for volume in BTreeSet::from_iter(volumes) {
        let path = path(volume, "run")?;
        match session.client.post(&path, &[], None::<&()>).await {
            Ok(_) if detach => session.console.line(volume)?,
            Ok(_) => {
                let request: &mut Request = requests.entry(volume.as_str()).or_default();
                if let Some(known) = before.iter().find(|it| it.name == *volume) {
                    request.ignore_runs_of(&known.backups);
                }
            }
            Err(Error::Api { message, .. }) => {
                failures.push(format!("cannot back up {volume}: {message}"));
            }
            Err(error) => return Err(error),
        }
    }
    // A refusal is shown before the wait, which may take hours.
    failures.iter().for_each(|it| session.console.line_err(it));
    let waited = wait(session, requests, is_deployer).await;
    match waited {
        Ok(()) | Err(Error::Detached) if !failures.is_empty() => Err(Error::Silent),
        waited => waited,
    }
}

/// Waits for the requests, and prints their outcomes.
async fn wait(
    session: &mut Session,
    mut requests: BTreeMap<&str, Request>,
    is_deployer: bool,
) -> Result<()> {
    if requests.is_empty() {
        return Ok(());
    }
    let (mut lines, mut aside) = (ProgressLines::default(), session.console.aside(false));
    let (mut ended, gone) = (BTreeMap::new(), VolumeStatus::default());
    let end = poll(session, async |session: &mut Session| {
        let volumes = states(session, is_deployer).await?;
        for (name, request) in &mut requests {
            let volume = volumes.iter().find(|it| it.name == *name).unwrap_or(&gone);
            let text = match request.follow(name, &volume.backups) {
                None => progress(request, volume),
                Some(outcome) => {
                    let text = if outcome.is_ok() { "done" } else { "failed" };
                    ended.insert(*name, outcome);
                    text.into()
                }
            };
            lines.set(&mut aside, name, &text)?;
        }
        requests.retain(|name, _| !ended.contains_key(name));
        Ok(requests.is_empty().then_some(()))
    });
    let end = end.await;
    let has_failed = ended.values().any(Outcome::is_err);
    for outcome in ended.into_values() {
        match outcome {
            Ok(line) => session.console.line(line)?,
            Err(line) => session.console.line_err(line),
        }
    }
    if !matches!(end, Ok(Some(()))) {
        session.console.line_err(
            "The backup continues in the background.\nUse `starling volume backup ls` to check progress, or `starling volume backup create --cancel VOLUME`.",
        );
    }
    match end? {
        _ if has_failed => Err(Error::Silent),
        Some(()) => Ok(()),
        None => Err(Error::Detached),
    }
}
