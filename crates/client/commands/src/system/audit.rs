//! `audit`.

use api_types::audit::{AuditList, AuditRecord};
use clap::Args;
use client::BoxedFuture;
use console::listing::{Format, Layout, Row, row};
use console::session::Session;

/// Flags of `audit`.
#[derive(Debug, Clone, Default, Args)]
#[command(
    after_help = "A manager shows the cluster's log: its changes, and each exec into a task. Each host also has its own log, of the requests that it admitted or refused.\n\nExamples:\n  starling audit --since 24h --user ci\n  starling audit --local --format json"
)]
pub struct AuditArgs {
    /// Show records since a timestamp (e.g. 2026-11-21T10:00:00Z) or relative time (e.g. 42m)
    #[arg(long, value_name = "TIME", value_parser = console::times::since)]
    pub since: Option<String>,
    /// Show records before a timestamp or relative time
    #[arg(long, value_name = "TIME", value_parser = console::times::since)]
    pub until: Option<String>,
    /// Show only the records of this user
    #[arg(short, long, value_name = "NAME")]
    pub user: Option<String>,
    /// Show this host's log, also on a manager
    #[arg(long)]
    pub local: bool,
    /// Format the output: 'table', 'table TEMPLATE', 'json', or a Go TEMPLATE such as '{{.User}} {{.Action}}'
    #[arg(long, value_name = "FORMAT")]
    pub format: Option<String>,
}

const LAYOUT: Layout = Layout {
    headings: &[
        ("Time", "TIME"),
        ("User", "USER"),
        ("Action", "ACTION"),
        ("Object", "OBJECT"),
        ("Refused", ""),
    ],
    table: r"{{.Time}}\t{{.User}}\t{{.Action}}{{if .Refused}} (refused){{end}}\t{{.Object}}",
};

/// Lists audit records, the newest last.
pub fn audit<'a>(session: &'a mut Session, args: &'a AuditArgs) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        let query = [
            ("since", args.since.as_deref()),
            ("until", args.until.as_deref()),
            ("user", args.user.as_deref()),
            ("scope", args.local.then_some("local")),
        ];
        let query = Vec::from_iter(query.into_iter().filter_map(|(key, it)| Some((key, it?))));
        let list: AuditList = session.client.get("/audit", &query).await?;
        if list.scope == "local" && !args.local {
            let note = "This host is not a running manager, so only its own records are shown.";
            session.console.line_err(note);
        }
        let format = Format {
            format: args.format.clone(),
            quiet: false,
        };
        let rows = list.records.into_iter().map(record_row).collect();
        format.write(session, &LAYOUT, rows)
    })
}

fn record_row(record: AuditRecord) -> Row {
    row([
        ("Time", record.time.to_fixed_string().into()),
        ("User", record.user.into()),
        ("Action", record.action.into()),
        ("Object", record.object.into()),
        ("Refused", record.refused.into()),
    ])
}
