//! The daemon's own log: lines on standard error.

mod json;

use std::sync::atomic::{AtomicBool, Ordering};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::{Format, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::reload::{Error, Handle};
use tracing_subscriber::{EnvFilter, fmt};

static IS_JSON: AtomicBool = AtomicBool::new(false);

/// Selects JSON or text for all further lines.
pub(crate) fn set_json(is_json: bool) {
    IS_JSON.store(is_json, Ordering::Relaxed);
}

pub(crate) fn is_json() -> bool {
    IS_JSON.load(Ordering::Relaxed)
}

/// Formats each line as JSON or with the given text format.
struct Selected(Format);

impl<S, N> FormatEvent<S, N> for Selected
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> std::fmt::Result {
        match is_json() {
            true => writeln!(writer, "{}", json::line(event)),
            false => {
                // Errors quote specs and images, which must neither control a terminal nor add a line.
                let mut line = String::new();
                self.0
                    .format_event(context, Writer::new(&mut line), event)?;
                writeln!(writer, "{}", notation::text::printable(line.trim_end()))
            }
        }
    }
}

/// A handle for changing the log level.
pub(crate) struct Log(Box<SetFilter>);

type SetFilter = dyn Fn(EnvFilter) -> Result<(), Error> + Send + Sync;

impl Log {
    /// Sets the minimum level that is logged.
    pub(crate) fn set_level(&self, level: &str) {
        if let Err(error) = (self.0)(filter(level)) {
            tracing::warn!(%error, "cannot change the log level");
        }
    }
}

/// Starts logging to standard error at `level` and above. `RUST_LOG` takes precedence.
pub(crate) fn start(level: &str) -> Log {
    let builder = fmt()
        .with_env_filter(filter(level))
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .event_format(Selected(Format::default()))
        .with_filter_reloading();
    let handle: Handle<_, _> = builder.reload_handle();
    builder.init();
    Log(Box::new(move |filter| handle.reload(filter)))
}

fn filter(level: &str) -> EnvFilter {
    let level = if level == "fatal" { "error" } else { level };
    // Keep libraries quiet: their failures reach us as errors, which we log with context. openraft would log four lines
    // per heartbeat for an unreachable peer.
    let ours = [
        "agent",
        "api",
        "consensus",
        "engine",
        "images",
        "manager",
        "metrics",
        "network",
        "node",
        "peers",
        "router_process",
        "sandbox",
        "starling",
    ];
    // The verifier would log the host of a notification's URL, which is secret. Its callers report the error.
    let default = ours.iter().fold(
        "warn,openraft=off,boringtun=off,sled=error,rustls_platform_verifier=off".to_owned(),
        |filter, krate| format!("{filter},{krate}={level}"),
    );
    EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(default))
}
