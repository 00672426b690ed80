//! `volume copies`, which lists every copy and backup of a volume, and `volume use`, which makes one of them the volume's data.

mod by_swarm;
mod in_place;
mod inventory;
mod moment;
mod plan;
mod services;
mod switch;
#[cfg(test)]
mod tests;
mod together;

pub use by_swarm::{follow_restore, undo_restore};
pub(super) use in_place::restore_in_place;
pub(super) use switch::{UseArgs, use_copy};
pub use together::{NewVolumes, TogetherFlags, restore_together};

use super::backup;
use super::claims::WITH_CLAIMS;
use api_types::Timestamp;
use api_types::volume::VolumeList;
use clap::Args;
use client::{Error, Result};
use console::listing::{Format, Layout, Row, row};
use console::session::Session;
use inventory::{Entry, Inventory, Kind};
use notation::units::human_duration;
use std::time::Duration;

/// How long `volume copies` waits for the backups. It is needed when a host is lost, and the other copies need no bucket.
const LIST_LIMIT: Duration = Duration::from_secs(10);

const LAYOUT: Layout = Layout {
    headings: &[
        ("ID", "COPY"),
        ("Kind", "KIND"),
        ("Host", "HOST"),
        ("Reachable", "REACHABLE"),
        ("Time", "TIME"),
        ("Age", "AGE"),
        ("Size", "SIZE"),
        ("Note", "NOTE"),
        ("Name", "VOLUME NAME"),
    ],
    table: r"{{.ID}}\t{{.Kind}}\t{{.Host}}\t{{.Reachable}}\t{{.Time}}\t{{.Age}}\t{{.Size}}\t{{.Note}}",
};

/// Flags of `volume copies`.
#[derive(Debug, Clone, Args)]
pub struct CopiesArgs {
    /// Volume name
    #[arg(value_name = "VOLUME")]
    volume: String,
    /// Format the output: 'table', 'table TEMPLATE', 'json', or a Go TEMPLATE with the fields ID, Kind, Host, Reachable,
    /// Time, Age, Size, Note and Name
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Only display the names of the copies
    #[arg(short, long)]
    quiet: bool,
}

/// A part of the list that could not be read.
struct Gap {
    text: String,
    /// Whether the user's role may not read that part. The command then still succeeds.
    is_denied: bool,
}

pub(super) async fn list(session: &mut Session, args: &CopiesArgs) -> Result<()> {
    let (mut inventory, gap) = read_copies(session, &args.volume).await?;
    let gaps = Vec::from_iter(
        gap.into_iter()
            .chain(add_backups(session, &mut inventory, LIST_LIMIT).await),
    );
    if inventory.entries.is_empty() && gaps.is_empty() {
        return Err(Error::Failed(format!(
            "no copy or backup of volume {} is known: see 'starling volume ls'",
            args.volume
        )));
    }
    let format = Format {
        format: args.format.clone(),
        quiet: args.quiet,
    };
    let rows = inventory.entries.iter();
    let rows = rows.map(|entry| entry_row(&inventory, entry)).collect();
    format.write(session, &LAYOUT, rows)?;
    let standbys = inventory.claim().and_then(|it| it.standbys.as_ref());
    let is_plain = args.format.is_none() && !args.quiet;
    if let Some(it) = standbys.filter(|it| is_plain && !it.wait_reason.is_empty()) {
        (session.console).line_err(format!("Output commit is off: {}.", it.wait_reason));
    }
    for gap in &gaps {
        session.console.line_err(format!("WARNING: {}", gap.text));
    }
    match gaps.iter().all(|gap| gap.is_denied) {
        true => Ok(()),
        false => Err(Error::Silent),
    }
}

/// Reads the copies on hosts.
async fn read_copies(session: &Session, volume: &str) -> Result<(Inventory, Option<Gap>)> {
    let query = [WITH_CLAIMS, ("services", "1"), ("copiesOf", volume)];
    let answer: VolumeList = session.client.get("/volumes", &query).await?;
    let gap = answer.starling.is_none().then(|| {
        let why = answer.warnings.into_iter().flatten().next();
        let why = why
            .unwrap_or_else(|| "run the command on a manager, or on a host without a swarm".into());
        Gap {
            text: format!("the copies on hosts cannot be listed: {why}"),
            is_denied: false,
        }
    });
    let listed = answer.starling.unwrap_or_default();
    Ok((Inventory::new(volume, listed, Timestamp::now()), gap))
}

/// Adds the backups in the volume's repository. If that cannot be read, the claim still knows the last one.
async fn add_backups(session: &Session, inventory: &mut Inventory, limit: Duration) -> Option<Gap> {
    let stored = tokio::time::timeout(limit, backup::stored(session, &inventory.volume, None));
    let late = |_| {
        Err(Error::Failed(format!(
            "no answer within {} s: see 'starling volume backup ls {}'",
            limit.as_secs(),
            inventory.volume
        )))
    };
    let error = match stored.await.unwrap_or_else(late) {
        Ok(backups) => {
            inventory.add_backups(backups);
            return None;
        }
        Err(error) => error,
    };
    let last = inventory.last_backup();
    // There is no repository, or no destination.
    if last.is_none()
        && matches!(
            error,
            Error::Api {
                status: 404 | 409,
                ..
            }
        )
    {
        return None;
    }
    let shown = last
        .as_ref()
        .map_or("", |_| ", so only the last one is shown");
    inventory.add_backups(last);
    Some(Gap {
        text: format!("the backups cannot be listed{shown}: {error}"),
        is_denied: matches!(error, Error::Api { status: 403, .. }),
    })
}

fn entry_row(inventory: &Inventory, entry: &Entry) -> Row {
    let (kind, name) = match &entry.kind {
        Kind::Current => ("current", inventory.volume.as_str()),
        Kind::Standby => ("standby", ""),
        Kind::Old { name } => ("old copy", name.as_str()),
        Kind::Backup { .. } => ("backup", ""),
    };
    let reachable = match entry.is_reachable {
        Some(true) => "yes",
        Some(false) => "no",
        None => "",
    };
    let age = match entry.time {
        None => "unknown".into(),
        Some(_) if entry.kind == Kind::Current && entry.is_reachable == Some(true) => "now".into(),
        Some(time) => human_duration(inventory.now.since(time)),
    };
    let time = entry.time.map(backup::time);
    let size = entry.size.map(backup::size);
    row([
        ("ID", entry.id.as_str().into()),
        ("Kind", kind.into()),
        ("Host", entry.host.as_str().into()),
        ("Reachable", reachable.into()),
        ("Time", time.unwrap_or_default().into()),
        ("Age", age.into()),
        ("Size", size.unwrap_or_default().into()),
        ("Note", entry.note.into()),
        ("Name", name.into()),
    ])
}
