//! `volume backup restore`, and the stream of progress that it shares with checks and repairs.

use super::{path, short, size, time};
use crate::volume::archive::report_import;
use crate::volume::moves::bytes_of;
use api_types::Timestamp;
use api_types::starling::RETIRED_LABEL;
use api_types::volume_backup::{Backup, Progress};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use client::{Error, Lines, Query, Result};
use console::past::Past;
use console::progress_lines::ProgressLines;
use console::session::Session;
use http::Method;
use notation::units::human_duration;

/// The seconds by which the clocks of a client and a host may differ without a remark.
const CLOCK_TOLERANCE: i64 = 60;

/// Flags of `volume backup restore`.
#[derive(Debug, Clone, Default, Args)]
pub struct RestoreArgs {
    /// Name of the volume that was backed up
    #[arg(value_name = "VOLUME")]
    pub volume: String,
    /// Take the newest backup at or before this time: 2h or 1d ago, 06:08 local time, or '2026-01-02 15:04:05+01'
    #[arg(long, value_name = "TIME", value_parser = Past::parse)]
    pub at: Option<Past>,
    /// Take the backup whose ID begins with this
    #[arg(long, value_name = "ID", conflicts_with = "at", value_parser = NonEmptyStringValueParser::new())]
    pub id: Option<String>,
    /// Restore into a volume of this name
    #[arg(long = "as", value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub name: Option<String>,
    /// Restore on this node (default: the node of the claim, or this host)
    #[arg(long, value_name = "NODE", value_parser = NonEmptyStringValueParser::new())]
    pub node: Option<String>,
    /// Restore only this file or directory, with its owner and mode, while the volume stays in use
    #[arg(long, value_name = "PATH", conflicts_with = "name", value_parser = NonEmptyStringValueParser::new())]
    pub path: Option<String>,
    /// Replace all files of a volume that is not empty, or the volume of a lost host; with --path, only that path
    #[arg(short, long)]
    pub force: bool,
    /// Whether `swarm restore` has chosen the backup.
    #[arg(skip)]
    pub is_of_swarm: bool,
    /// `KEY=VALUE`, which replaces that label of the backup.
    #[arg(skip)]
    pub label: Option<String>,
}

/// The line that says which backup a restore takes, when it was made, and where it comes from.
pub(super) fn describe(backup: &Backup, source: &str) -> String {
    let now = Timestamp::now();
    let age = match backup.time.unix_seconds() - now.unix_seconds() > CLOCK_TOLERANCE {
        true => "dated in the future by a wrong clock".into(),
        false => human_duration(now.since(backup.time)).to_lowercase() + " old",
    };
    let (id, at, size) = (short(&backup.id), time(backup.time), size(backup.size));
    let mut text = format!("taking backup {id} of {at} ({age}, {size})");
    for (words, value) in [(", made on", &*backup.host), (", from", source)] {
        if !value.is_empty() {
            text += &format!("{words} {value}");
        }
    }
    text
}

/// Restores a volume. Prints the backup that it takes and the progress to stderr, and then the volume's name.
///
/// # Errors
/// Status 404 means that the repository, the backup or the node does not exist.
pub(crate) async fn restore_volume(session: &mut Session, args: &RestoreArgs) -> Result<()> {
    let name = args.name.as_ref().unwrap_or(&args.volume);
    let from = args.name.as_ref().map(|_| args.volume.clone());
    let at = args.at.as_ref().map(Past::query);
    (args.at.iter().map(Past::line)).for_each(|it| session.console.line_err(it));
    let values = [
        ("at", &at),
        ("id", &args.id),
        ("from", &from),
        ("node", &args.node),
        ("label", &args.label),
    ];
    let values = values.into_iter();
    let mut query = Vec::from_iter(values.filter_map(|(key, it)| Some((key, it.as_deref()?))));
    if args.force
        && (args.name.is_none() && args.node.is_none() && !args.is_of_swarm)
        && let Some(answer) = crate::volume::copies::restore_in_place(session, name, &query).await?
    {
        return report_import(session, name, &answer);
    }
    query.extend(args.force.then_some(("force", "1")));
    query.extend(args.is_of_swarm.then_some(("ofSwarm", "1")));
    let end = follow(session, name, "restore", &query, "restoring").await?;
    report_import(session, name, &end.imported.unwrap_or_default())
}

/// Restores a backup of `volume` as its retired copy `name`, which no task gets. `choice` has its `id` or `at`. Returns
/// the ID of that backup.
pub(in crate::volume) async fn restore_as_retired(
    session: &mut Session,
    volume: &str,
    choice: Query<'_>,
    name: &str,
    node: Option<&str>,
) -> Result<String> {
    let label = format!("{RETIRED_LABEL}={volume}");
    let mut query = vec![("from", volume), ("noClaim", "1"), ("label", &label)];
    query.extend(node.map(|node| ("node", node)));
    query.extend(choice);
    let end = follow_at(session, (volume, name), "restore", &query, "restoring").await?;
    Ok(end.backup.map(|it| it.id).unwrap_or_default())
}

/// Starts the `action` and shows its progress. Returns its last message, if that reports success.
pub(super) async fn follow(
    session: &mut Session,
    volume: &str,
    action: &str,
    query: Query<'_>,
    doing: &str,
) -> Result<Progress> {
    follow_at(session, (volume, volume), action, query, doing).await
}

/// The same for an action on `name`, which the user knows as `volume`.
async fn follow_at(
    session: &mut Session,
    (volume, name): (&str, &str),
    action: &str,
    query: Query<'_>,
    doing: &str,
) -> Result<Progress> {
    let path = path(name, action)?;
    let what = match action {
        "removal" => "removal of backups",
        other => other,
    };
    let mut aside = session.console.aside(false);
    let (mut lines, mut shown) = (Lines::default(), ProgressLines::default());
    let cut = |why: String| {
        Error::Failed(format!(
            "the {what} of volume {volume} ended without a result: {why}; run it again"
        ))
    };
    let work = async {
        let mut response = session.client.stream(Method::POST, &path, query).await?;
        let (mut is_named, mut warned) = (false, 0);
        while let Some(bytes) = (response.next().await).map_err(|it| cut(it.to_string()))? {
            for line in lines.push(&bytes) {
                let message = api_types::from_json::<Progress>(&line);
                let message = message.map_err(|it| cut(it.to_string()))?;
                if let Some(backup) = message.backup.as_ref().filter(|_| !is_named) {
                    is_named = true;
                    aside.line(format!("{volume}: {}", describe(backup, &message.source)))?;
                }
                for warning in message.warnings.iter().skip(warned) {
                    aside.line(format!("WARNING: {warning}"))?;
                }
                warned = warned.max(message.warnings.len());
                if !message.error.is_empty() {
                    let why = message.error;
                    return Err(Error::Failed(format!(
                        "the {what} of volume {volume} failed: {why}"
                    )));
                }
                if message.done {
                    return Ok(message);
                }
                let text = format!("{doing}{}", bytes_of(message.bytes, message.total));
                shown.set(&mut aside, volume, &text)?;
            }
        }
        Err(cut("the daemon closed the connection".into()))
    };
    // Ctrl-C is handled here, because once an earlier wait has installed a handler, the signal no longer ends the process.
    tokio::select! {
        end = work => end,
        _ = tokio::signal::ctrl_c() => Err(cut("it was interrupted".into())),
    }
}
