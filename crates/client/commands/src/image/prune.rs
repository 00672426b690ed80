//! `image prune`.

use api_types::image::PruneReport;
use clap::Args;
use client::{Error, Result};
use console::confirm::confirmed;
use console::session::{Session, filters};
use notation::units::human_size;

/// Significant digits of the space that was freed.
const SIZE_DIGITS: usize = 4;

/// Flags of `image prune`.
#[derive(Debug, Clone, Default, Args)]
pub struct PruneArgs {
    /// Remove all unused images, not just dangling ones
    #[arg(short, long)]
    pub all: bool,
    /// Filter by until=24h, label= or label!=
    #[arg(long, value_name = "NAME=VALUE")]
    pub filter: Vec<String>,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    pub force: bool,
}

pub(super) async fn prune(session: &mut Session, args: &PruneArgs) -> Result<()> {
    let mut wanted = filters(&args.filter)?;
    wanted.add("dangling", (!args.all).to_string());
    let which = if args.all {
        "images without at least one container associated to them"
    } else {
        "dangling images"
    };
    if !args.force && !confirmed(session, &format!("WARNING! This will remove all {which}."))? {
        return Err(Error::Failed("image prune has been cancelled".to_owned()));
    }
    let report: PruneReport = session
        .client
        .post_json(
            "/images/prune",
            &[("filters", &wanted.to_json())],
            None::<&()>,
        )
        .await?;
    let lines = report
        .images_deleted
        .iter()
        .flatten()
        .map(|item| match item.deleted.as_str() {
            "" => format!("untagged: {}\n", item.untagged),
            id => format!("deleted: {id}\n"),
        });
    let lines: String = lines.collect();
    if !lines.is_empty() {
        session.console.line(format!("Deleted Images:\n{lines}"))?;
    }
    let bytes = i64::try_from(report.space_reclaimed).unwrap_or(i64::MAX);
    session.console.line(format!(
        "Total reclaimed space: {}",
        human_size(bytes, SIZE_DIGITS)
    ))
}
