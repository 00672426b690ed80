//! `logs`.

use super::relay::Output;
use super::{given, inspect_container, on, path};
use clap::Args;
use client::Result;
use console::session::Session;
use console::while_read;
use http::Method;

/// Flags of `logs`.
#[derive(Debug, Clone, Args)]
pub struct LogsArgs {
    /// Container name or ID
    #[arg(value_name = "CONTAINER")]
    container: String,
    /// Follow log output until the container exits
    #[arg(short, long)]
    follow: bool,
    /// Show entries since a timestamp (e.g. 2026-11-21T10:00:00Z) or relative time (e.g. 42m)
    #[arg(long, value_name = "TIME", value_parser = console::times::since)]
    since: Option<String>,
    /// Show entries before a timestamp or relative time
    #[arg(long, value_name = "TIME", value_parser = console::times::since)]
    until: Option<String>,
    /// Number of lines to show from the end of the logs
    #[arg(short = 'n', long, value_name = "N", default_value = "all")]
    tail: String,
    /// Show timestamps
    #[arg(short, long)]
    timestamps: bool,
    /// Show the labels and environment variables selected with --log-opt
    #[arg(long)]
    details: bool,
}

pub(super) async fn run(session: &mut Session, args: &LogsArgs) -> Result<()> {
    let found = inspect_container(&session.client, &args.container).await?;
    let query = given([
        ("stdout", on(true)),
        ("stderr", on(true)),
        ("follow", on(args.follow)),
        ("timestamps", on(args.timestamps)),
        ("details", on(args.details)),
        ("since", args.since.as_deref()),
        ("until", args.until.as_deref()),
        ("tail", Some(&args.tail)),
    ]);
    let mut stream = session
        .client
        .stream(Method::GET, &path(&found.id, "/logs")?, &query)
        .await?;
    let mut output = Output::new(found.config.is_some_and(|config| config.tty));
    let mut reader_gone = std::pin::pin!(session.console.reader_gone());
    while let Some(bytes) = while_read(&mut reader_gone, stream.next()).await? {
        output.write(&mut session.console, &bytes)?;
    }
    output.finish()
}
