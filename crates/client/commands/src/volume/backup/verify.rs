//! `volume backup verify`.

use super::create::activity;
use super::read::follow;
use super::{overview, path, short};
use api_types::volume_backup::State;
use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use client::{Error, Result};
use console::progress_lines::ProgressLines;
use console::session::Session;
use console::wait::poll;

pub(super) const HELP: &str = "\
Without options, this is the scheduled check: it reads a share of the data. If the
service has the label starling.backup.verify, that command must succeed on a restored copy.

A repair fails while some backups cannot be restored in full. A new backup may
complete them, because it stores again what the volume still has.

Examples:
  starling volume backup verify data
  starling volume backup verify --read-data data
  starling volume backup verify --repair data";

/// Flags of `volume backup verify`.
#[derive(Debug, Clone, Args)]
#[command(group(ArgGroup::new("all_data").args(["read_data", "repair"])))]
pub struct VerifyArgs {
    /// Volume name
    #[arg(value_name = "VOLUME")]
    volume: String,
    /// Download and verify all data, instead of testing a restore
    #[arg(long)]
    read_data: bool,
    /// Read all data, and remove what is damaged
    #[arg(long)]
    repair: bool,
    /// With --repair, delete the backups that cannot be restored in full
    #[arg(short, long, requires = "repair", conflicts_with = "read_data")]
    force: bool,
    /// Read all data on this node (default: the node of the claim, or this host)
    #[arg(long, value_name = "NODE", requires = "all_data", value_parser = NonEmptyStringValueParser::new())]
    node: Option<String>,
}

pub(super) async fn run(session: &mut Session, args: &VerifyArgs) -> Result<()> {
    let volume = &args.volume;
    let mut query = Vec::from_iter(args.node.as_deref().map(|node| ("node", node)));
    if args.repair {
        query.extend(args.force.then_some(("force", "1")));
        let end = follow(session, volume, "repair", &query, "repairing").await?;
        for id in &end.deleted {
            let id = short(id);
            (session.console).line(format!("deleted the incomplete backup {id}"))?;
        }
    } else if args.read_data {
        query.push(("readData", "1"));
        follow(session, volume, "check", &query, "checking").await?;
    } else {
        return run_scheduled_check(session, volume).await;
    }
    (session.console).line(format!("the backups of {volume} are intact"))
}

async fn state(session: &Session, volume: &str) -> Result<State> {
    let mut volumes = overview(session, &[]).await?.volumes.into_iter();
    Ok(volumes
        .find(|it| it.name == volume)
        .unwrap_or_default()
        .backups)
}

async fn run_scheduled_check(session: &mut Session, volume: &str) -> Result<()> {
    let before = state(session, volume).await?.checks.unwrap_or_default();
    session
        .client
        .post(&path(volume, "verify")?, &[], None::<&()>)
        .await?;
    let (mut lines, mut aside) = (ProgressLines::default(), session.console.aside(false));
    let end = poll(session, async |session: &mut Session| {
        let state = state(session, volume).await?;
        let checks = state.checks.clone().unwrap_or_default();
        if !checks.requested && state.run.as_ref().is_none_or(|run| run.phase != "checking") {
            return Ok(Some((checks, state.damage)));
        }
        lines
            .set(
                &mut aside,
                volume,
                &activity(&state).unwrap_or("waiting".into()),
            )
            .map(|()| None)
    });
    let Some((checks, damage)) = end.await? else {
        session.console.line_err("The check continues in the background.\nUse `starling volume backup ls` to see its result, or `starling volume backup create --cancel VOLUME`.");
        return Err(Error::Detached);
    };
    if !checks.error.is_empty() {
        Err(Error::Failed(format!(
            "the check of volume {volume} failed: {}",
            checks.error
        )))
    } else if checks.passed.is_none() || checks.passed == before.passed {
        Err(Error::Failed(format!(
            "the check of volume {volume} was interrupted: run it again"
        )))
    } else if !damage.is_empty() {
        Err(Error::Failed(format!(
            "an earlier check of volume {volume} has found damage: {damage}"
        )))
    } else if checks.restored == checks.passed {
        session.console.line(format!(
            "the last backup of {volume} was restored, and the command succeeded on it"
        ))
    } else {
        session.console.line(format!("the check of {volume} passed; with the label starling.backup.verify, it also tests a restore"))
    }
}
