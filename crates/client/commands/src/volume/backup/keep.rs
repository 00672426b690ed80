//! `volume backup hold` and `rm`.

use super::list::stored;
use super::read::follow;
use super::{path, short};
use clap::Args;
use client::Result;
use console::session::Session;

/// The most backups that one request names, which keeps its URL below 8 KiB.
const IDS_AT_ONCE: usize = 100;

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
    /// Volume name
    #[arg(value_name = "VOLUME")]
    volume: String,
    /// IDs of backups, as 'volume backup ls VOLUME' shows them
    #[arg(required_unless_present = "passed_over", value_name = "ID")]
    ids: Vec<String>,
    /// Let them expire again
    #[arg(long)]
    release: bool,
    /// Take all backups that are held because a restore has passed over them
    #[arg(long, conflicts_with = "ids")]
    passed_over: bool,
}

pub(super) async fn hold(session: &mut Session, args: &HoldArgs) -> Result<()> {
    let (volume, mut all) = (&args.volume, args.ids.clone());
    let path = path(volume, "hold")?;
    if args.passed_over {
        let backups = stored(session, volume, None).await?.into_iter();
        all.extend(
            backups
                .filter(|backup| backup.hold == "passed-over")
                .map(|backup| backup.id),
        );
        if all.is_empty() {
            session
                .console
                .line_err(format!("no backup of {volume} is held as passed over"));
        }
    }
    for some in all.chunks(IDS_AT_ONCE) {
        let (client, ids) = (&session.client, some.join(","));
        let done = match args.release {
            true => client
                .delete(&path, &[("ids", &ids)])
                .await
                .map(|_| "released")?,
            false => client
                .post(&path, &[("ids", &ids)], None::<&()>)
                .await
                .map(|_| "held")?,
        };
        for id in some {
            session.console.line(format!("{done} {}", short(id)))?;
        }
    }
    Ok(())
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
