//! `volume history`: the failovers and moves.

use api_types::hosts::Relocation;
use clap::Args;
use client::Result;
use console::listing::{Format, Layout, row};
use console::session::Session;
use notation::units::format_duration;

const LAYOUT: Layout = Layout {
    headings: &[
        ("At", "TIME"),
        ("Volume", "VOLUME"),
        ("Stack", "STACK"),
        ("Kind", "KIND"),
        ("From", "FROM"),
        ("To", "TO"),
        ("Pause", "PAUSE"),
        ("Loss", "LOST"),
        ("Cause", "CAUSE"),
        ("Reason", "WHY"),
    ],
    table: r"{{.At}}\t{{.Volume}}\t{{.Kind}}\t{{.From}}\t{{.To}}\t{{.Pause}}\t{{.Loss}}\t{{.Reason}}",
};
/// A pause is shown in steps of this many nanoseconds, because its beginning is known only roughly.
const PAUSE_STEP: i64 = 100_000_000;
const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// Flags of `volume history`.
#[derive(Debug, Clone, Default, Args)]
pub struct HistoryArgs {
    /// Volume names (default: all)
    #[arg(value_name = "VOLUME")]
    names: Vec<String>,
    /// Format the output: 'table', 'table TEMPLATE', 'json', or a Go TEMPLATE such as '{{.Volume}} {{.Cause}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
}

pub(super) async fn list(session: &mut Session, args: &HistoryArgs) -> Result<()> {
    let mut all: Vec<Relocation> = session.client.get("/swarm/relocations", &[]).await?;
    all.retain(|it| args.names.is_empty() || args.names.contains(&it.volume));
    let rows = all.into_iter().map(|it| {
        let at = api_types::Timestamp::from_unix_nanos(
            it.at.unix_nanos() / NANOS_PER_SECOND * NANOS_PER_SECOND,
        );
        let pause = it
            .pause
            .map(|it| format_duration((it / PAUSE_STEP).max(1) * PAUSE_STEP));
        row([
            ("At", at.to_string().into()),
            ("Volume", it.volume.into()),
            ("Stack", it.stack.into()),
            ("Kind", it.kind.into()),
            ("From", it.from.into()),
            ("To", it.to.into()),
            ("Pause", pause.unwrap_or_default().into()),
            ("Loss", it.loss.into()),
            ("Cause", it.cause.into()),
            ("Reason", it.reason.into()),
        ])
    });
    let format = Format {
        format: args.format.clone(),
        quiet: false,
    };
    format.write(session, &LAYOUT, rows.collect())
}
