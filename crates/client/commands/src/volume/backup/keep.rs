//! `volume backup hold` and `rm`.

use super::read::follow;
use super::{path, short};
use clap::Args;
use client::Result;
use console::session::Session;

/// Some backups of a volume.
#[derive(Debug, Clone, Args)]
pub struct Named {
    /// Volume name
    #[arg(value_name = "VOLUME")]
    volume: String,
    /// IDs of backups, as 'volume backup ls VOLUME' shows them
    #[arg(required = true, value_name = "ID")]
    ids: Vec<String>,
}

/// Flags of `volume backup hold`.
#[derive(Debug, Clone, Args)]
pub struct HoldArgs {
    #[command(flatten)]
    named: Named,
    /// Let them expire again
    #[arg(long)]
    release: bool,
}

pub(super) async fn hold(
    session: &mut Session,
    HoldArgs { named, release }: &HoldArgs,
) -> Result<()> {
    let (path, ids) = (path(&named.volume, "hold")?, named.ids.join(","));
    let done = match release {
        true => session
            .client
            .delete(&path, &[("ids", &ids)])
            .await
            .map(|_| "released")?,
        false => session
            .client
            .post(&path, &[("ids", &ids)], None::<&()>)
            .await
            .map(|_| "held")?,
    };
    named
        .ids
        .iter()
        .try_for_each(|id| session.console.line(format!("{done} {}", short(id))))
}

pub(super) async fn remove(session: &mut Session, named: &Named) -> Result<()> {
    let end = follow(
        session,
        &named.volume,
        "removal",
        &[("ids", &named.ids.join(","))],
        "pruning",
    )
    .await?;
    end.deleted
        .iter()
        .try_for_each(|id| session.console.line(format!("deleted {}", short(id))))
}
