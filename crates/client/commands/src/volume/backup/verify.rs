//! `volume backup verify`.

use super::create::activity;
use super::{overview, path};
use api_types::volume_backup::State;
use clap::Args;
use client::{Error, Result};
use console::progress_lines::ProgressLines;
use console::session::Session;
use console::wait::poll;

/// Flags of `volume backup verify`.
#[derive(Debug, Clone, Args)]
pub struct VerifyArgs {
    /// Volume name
    #[arg(value_name = "VOLUME")]
    volume: String,
}

async fn state(session: &Session, volume: &str) -> Result<State> {
    let mut volumes = overview(session, &[]).await?.volumes.into_iter();
    Ok(volumes
        .find(|it| it.name == volume)
        .unwrap_or_default()
        .backups)
}

pub(super) async fn run(session: &mut Session, VerifyArgs { volume }: &VerifyArgs) -> Result<()> {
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
