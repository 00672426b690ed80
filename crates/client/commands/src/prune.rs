//! `system prune` and `container prune`.

use api_types::{Filters, image, life, network, volume};
use clap::Args;
use client::{Error, Result};
use console::confirm::confirmed;
use console::session::{Session, filters};
use notation::units::human_size;
use serde::de::DeserializeOwned;

const SIZE_DIGITS: usize = 4;

/// Flags of `container prune`.
#[derive(Debug, Clone, Args)]
pub struct PruneFlags {
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
    /// Filter by until=24h, label=NAME[=VALUE] or label!=NAME[=VALUE]
    #[arg(long, value_name = "NAME=VALUE")]
    filter: Vec<String>,
}

/// Flags of `system prune`.
#[derive(Debug, Clone, Args)]
pub struct PruneArgs {
    /// Remove all unused images, not just dangling ones
    #[arg(short, long)]
    all: bool,
    /// Also prune unused anonymous volumes
    #[arg(long)]
    volumes: bool,
    #[command(flatten)]
    flags: PruneFlags,
}

pub(crate) async fn containers(session: &mut Session, flags: &PruneFlags) -> Result<()> {
    let wanted = filters(&flags.filter)?;
    if !flags.force && !confirmed(session, "WARNING! This will remove all stopped containers.")? {
        return Err(Error::Failed(
            "container prune has been cancelled".to_owned(),
        ));
    }
    let bytes = stopped(session, &wanted).await?;
    total(session, bytes)
}

/// Runs `system prune`.
pub async fn system(session: &mut Session, args: &PruneArgs) -> Result<()> {
    let wanted = filters(&args.flags.filter)?;
    if args.volumes && wanted.contains("until") {
        return Err(Error::usage(
            r#"ERROR: The "until" filter is not supported with "--volumes""#,
        ));
    }
    if !args.flags.force && !confirmed(session, &warning(args))? {
        return Err(Error::Failed("system prune has been cancelled".to_owned()));
    }
    // Remove containers first, since they keep the other objects in use.
    let mut bytes = stopped(session, &wanted).await?;
    let report: network::PruneReport = ask(session, "/networks/prune", &wanted).await?;
    deleted(session, "Networks", report.networks_deleted)?;
    if args.volumes {
        let report: volume::VolumePruneResponse = ask(session, "/volumes/prune", &wanted).await?;
        for warning in &report.warnings {
            session.console.line_err(warning);
        }
        deleted(session, "Volumes", report.volumes_deleted)?;
        bytes += report.space_reclaimed;
    }
    let mut images = wanted.clone();
    images.add("dangling", (!args.all).to_string());
    let report: image::PruneReport = ask(session, "/images/prune", &images).await?;
    let lines = report
        .images_deleted
        .iter()
        .flatten()
        .map(|one| match one.untagged.as_str() {
            "" => format!("deleted: {}", one.deleted),
            name => format!("untagged: {name}"),
        });
    deleted(session, "Images", Some(lines.collect()))?;
    // Nothing in the cache has a label.
    if !wanted.contains("label") {
        let mut old = Filters::new();
        for until in wanted.values("until") {
            old.add("until", until);
        }
        bytes += crate::build::cache::remove(session, args.all, &old, &[]).await?;
    }
    total(session, bytes + report.space_reclaimed)
}

fn warning(args: &PruneArgs) -> String {
    let mut what = vec![
        "WARNING! This will remove:",
        "all stopped containers",
        "all networks not used by at least one container",
    ];
    what.extend(
        args.volumes
            .then_some("all anonymous volumes not used by at least one container"),
    );
    what.push(match args.all {
        true => "all images without at least one container associated to them",
        false => "all dangling images",
    });
    what.push(match args.all {
        true => "all build cache",
        false => "unused build cache",
    });
    let mut text = what.join("\n  - ") + "\n";
    if !args.flags.filter.is_empty() {
        text += &format!(
            "\n  Items to be pruned will be filtered with:\n  - {}\n",
            args.flags.filter.join("\n  - ")
        );
    }
    text
}

async fn stopped(session: &mut Session, wanted: &Filters) -> Result<u64> {
    let report: life::ContainerPruneResponse = ask(session, "/containers/prune", wanted).await?;
    deleted(session, "Containers", report.containers_deleted)?;
    Ok(report.space_reclaimed)
}

async fn ask<T: DeserializeOwned>(session: &Session, path: &str, wanted: &Filters) -> Result<T> {
    session
        .client
        .post_json(path, &[("filters", &wanted.to_json())], None::<&()>)
        .await
}

pub(crate) fn deleted(session: &mut Session, kind: &str, lines: Option<Vec<String>>) -> Result<()> {
    match lines.filter(|lines| !lines.is_empty()) {
        Some(lines) => session
            .console
            .line(format!("Deleted {kind}:\n{}\n", lines.join("\n"))),
        None => Ok(()),
    }
}

/// Formats a size. The daemon reports -1 for an unknown size.
pub fn size(bytes: i64) -> String {
    if bytes < 0 {
        "N/A".to_owned()
    } else {
        human_size(bytes, SIZE_DIGITS)
    }
}

pub(crate) fn total(session: &mut Session, bytes: u64) -> Result<()> {
    let size = human_size(i64::try_from(bytes).unwrap_or(i64::MAX), SIZE_DIGITS);
    session
        .console
        .line(format!("Total reclaimed space: {size}"))
}
