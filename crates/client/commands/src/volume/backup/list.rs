//! `volume backup ls`, and the column of `volume ls`.

use super::create::activity;
use super::target::{NO_DESTINATION, PAUSED};
use super::{overview, path, short, size, time};
use api_types::Timestamp;
use api_types::volume_backup::{Backup, Overview, State, stretch_reason};
use clap::Args;
use client::{Error, Result};
use console::listing::{Format, Layout, Row, natural_order, row};
use console::session::Session;
use notation::units::{format_duration, human_duration};
use std::collections::BTreeSet;

const BACKUPS: Layout = Layout {
    headings: &[
        ("Time", "TIME"),
        ("ID", "ID"),
        ("Size", "SIZE"),
        ("Added", "ADDED"),
        ("Host", "HOST"),
        ("Swarm", "SWARM"),
        ("Hold", "HOLD"),
    ],
    table: r"{{.Time}}\t{{.ID}}\t{{.Size}}\t{{.Added}}\t{{.Host}}",
};

const VOLUMES: Layout = Layout {
    headings: &[
        ("Name", "VOLUME NAME"),
        ("Host", "HOST"),
        ("Every", "EVERY"),
        ("Last", "LAST BACKUP"),
        ("Size", "SIZE"),
        ("Status", "STATUS"),
        ("Checked", "CHECKED"),
        ("Restored", "RESTORED"),
    ],
    table: r"{{.Name}}\t{{.Host}}\t{{.Every}}\t{{.Last}}\t{{.Size}}\t{{.Status}}",
};

/// These tables are shown only if a row needs them, so that scripts for the earlier columns go on working.
const WITH_HOLDS: Layout = Layout {
    table: r"{{.Time}}\t{{.ID}}\t{{.Size}}\t{{.Added}}\t{{.Host}}\t{{.Hold}}",
    ..BACKUPS
};
const WITH_RESTORES: Layout = Layout {
    table: r"{{.Name}}\t{{.Host}}\t{{.Every}}\t{{.Last}}\t{{.Size}}\t{{.Restored}}\t{{.Status}}",
    ..VOLUMES
};

/// Flags of `volume backup ls`.
#[derive(Debug, Clone, Args)]
pub struct ListArgs {
    /// Volume name (default: one row for each volume)
    #[arg(value_name = "VOLUME")]
    volume: Option<String>,
    /// Read the repository on this node (default: the node of the claim, or this host)
    #[arg(long, value_name = "NODE", requires = "volume", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    node: Option<String>,
    /// Format the output: 'table', 'table TEMPLATE', 'json', or a Go TEMPLATE such as '{{.Size}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Only display the IDs of backups, or the names of volumes
    #[arg(short, long)]
    quiet: bool,
}

pub(super) async fn run(session: &mut Session, args: &ListArgs) -> Result<()> {
    let mut format = Format {
        format: args.format.clone(),
        quiet: args.quiet,
    };
    if let Some(volume) = &args.volume {
        let mut backups = stored(session, volume, args.node.as_deref()).await?;
        for damaged in backups.extract_if(.., |it| it.damaged) {
            session.console.line_err(format!(
                "WARNING: the backup {} cannot be read: run 'starling volume backup verify --repair {volume}'",
                short(&damaged.id)
            ));
        }
        let layout = if backups.iter().all(|it| it.hold.is_empty()) {
            &BACKUPS
        } else {
            &WITH_HOLDS
        };
        return format.write(session, layout, backups.iter().map(backup_row).collect());
    }
    if args.quiet && args.format.as_deref().is_none_or(|it| it == "table") {
        format.format = Some("{{.Name}}".into());
    }
    let all = overview(session, &[("repositories", "1")]).await?;
    let has_restores = all
        .volumes
        .iter()
        .flat_map(|it| &it.backups.checks)
        .any(|it| it.restored.is_some());
    format.write(
        session,
        if has_restores {
            &WITH_RESTORES
        } else {
            &VOLUMES
        },
        volume_rows(&all, Timestamp::now()),
    )?;
    match &all.target {
        None => session
            .console
            .line_err(format!("WARNING: {NO_DESTINATION}")),
        Some(target) if target.paused => session.console.line_err(PAUSED),
        Some(_) => {}
    }
    if !all.images_error.is_empty() {
        let why = &all.images_error;
        (session.console).line_err(format!("WARNING: the backup of images failed: {why}"));
    }
    match all.warnings.is_empty() {
        true => Ok(()),
        // The list is incomplete.
        false => Err(Error::Failed(all.warnings.join("\n"))),
    }
}

/// The backups in a volume's repository, also those that cannot be read.
pub(in crate::volume) async fn stored(
    session: &Session,
    volume: &str,
    node: Option<&str>,
) -> Result<Vec<Backup>> {
    let mut query = vec![("damaged", "1")];
    query.extend(node.map(|node| ("node", node)));
    session.client.get(&path(volume, "list")?, &query).await
}

/// Whether the volume has a backup at or before a time, and the last of those has this label.
///
/// # Errors
/// If its repository cannot be read.
pub async fn had_label(
    session: &Session,
    volume: &str,
    (key, value): (&str, &str),
    at: api_types::Timestamp,
) -> Result<bool> {
    let all = match stored(session, volume, None).await {
        Err(error) if error.is_not_found() => Vec::new(),
        all => all?,
    };
    let last = all
        .iter()
        .rfind(|it| !it.damaged && it.time.unix_seconds() <= at.unix_seconds());
    Ok(last.is_some_and(|it| it.labels.get(key).is_some_and(|it| it == value)))
}

fn backup_row(backup: &Backup) -> Row {
    row([
        ("Time", time(backup.time).into()),
        ("ID", short(&backup.id).into()),
        ("Size", size(backup.size).into()),
        ("Added", size(backup.added).into()),
        ("Host", backup.host.as_str().into()),
        ("Swarm", backup.swarm.as_str().into()),
        ("Hold", backup.hold.as_str().into()),
    ])
}

fn volume_rows(all: &Overview, now: Timestamp) -> Vec<Row> {
    let mut stored = BTreeSet::from_iter(all.repositories.iter().map(String::as_str));
    let line = |name: &str, host: &str, state: &State, is_stored: bool, status: String| {
        let every = (state.every > 0).then(|| format_duration(state.every));
        // If the state has no backup but a repository exists, the last backup is unknown: the repository may be older than
        // the claim, or another swarm's.
        let none = if is_stored { "unknown" } else { "never" };
        let last = last(state, now).unwrap_or(none.into());
        let size = state.last_good.as_ref().map(|it| size(it.size));
        let checks = state.checks.clone().unwrap_or_default();
        let age = |at: Option<Timestamp>| at.map_or("never".into(), |at| ago(at, now));
        let row = row([
            ("Name", name.into()),
            ("Host", host.into()),
            ("Every", every.unwrap_or_default().into()),
            ("Last", last.into()),
            ("Size", size.unwrap_or_default().into()),
            ("Status", status.into()),
            ("Checked", age(checks.passed).into()),
            ("Restored", age(checks.restored).into()),
        ]);
        (name.to_owned(), row)
    };
    let mut rows = Vec::new();
    for volume in &all.volumes {
        let (name, state) = (volume.name.as_str(), &volume.backups);
        let why = state.failure.as_ref().map(|it| format!(": {}", it.error));
        let trouble = trouble(state).map(|it| it.to_owned() + &why.unwrap_or_default());
        let stretch = Some(stretch_reason(&state.stretched_by)).filter(|it| !it.is_empty());
        let stretch = stretch.map(|why| format!("stretched: {why}"));
        let status =
            Vec::from_iter([activity(state), trouble, stretch].into_iter().flatten()).join("; ");
        rows.push(line(name, &volume.host, state, stored.remove(name), status));
    }
    for name in stored {
        let status = "only a repository".into();
        rows.push(line(name, "", &State::default(), true, status));
    }
    rows.sort_by(|(a, _), (b, _)| natural_order(a, b));
    rows.into_iter().map(|(_, row)| row).collect()
}

fn last(state: &State, now: Timestamp) -> Option<String> {
    Some(ago(state.last_good.as_ref()?.time, now))
}

fn ago(at: Timestamp, now: Timestamp) -> String {
    format!("{} ago", human_duration(now.since(at)))
}

fn trouble(state: &State) -> Option<&'static str> {
    let saved = state.last_good.as_ref().map(|it| &it.run);
    match (&state.failure, state.overdue) {
        (None, false) if !state.damage.is_empty() => Some("damaged"),
        (None, false) if !state.shrunk_from.is_empty() => Some("shrunk"),
        (None, false) if state.checks.iter().any(|it| !it.error.is_empty()) => Some("check failed"),
        (None, false) if state.checks.iter().any(|it| it.overdue) => Some("check overdue"),
        (None, false) => None,
        (None, true) => Some("overdue"),
        (Some(it), false) if Some(&it.run) == saved => Some("pruning failed"),
        (Some(_), false) => Some("failed"),
        (Some(_), true) => Some("overdue, failed"),
    }
}

/// A volume's last backup, for `volume ls`.
pub(in crate::volume) fn summary(state: Option<&State>, now: Timestamp) -> String {
    let last = state.and_then(|it| last(it, now)).unwrap_or("none".into());
    match state.and_then(trouble) {
        Some(trouble) => format!("{last} ({trouble})"),
        None => last,
    }
}
