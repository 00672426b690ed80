//! Builds over the buildx protocol: the client calls the daemon on one connection, and the daemon requests files and
//! secrets on another.

mod builders;
pub mod cache;
mod command;
mod contents;
mod destination;
mod display;
mod flags;
pub mod names;
mod offer;
mod options;
mod outputs;
mod report;
mod request;
mod solve;
mod source;
mod ssh;

pub use command::{BuilderArgs, Verb, builder, run};
pub use contents::context_files;
pub use flags::BuildArgs;
pub use options::{Built, Dockerfile, Options, Progress, Secret};

use client::{BoxedFuture, Error, Result};
use console::session::Session;
use display::Display;
use request::Request;
use solve::Failure;
use std::cell::RefCell;
use tokio::signal::unix::{SignalKind, signal};

/// The exit codes that shells use after SIGINT and SIGTERM.
const INTERRUPTED: i32 = 130;
const TERMINATED: i32 = 143;

/// Runs all builds concurrently on one display. The first failure cancels the others. After this call, SIGINT and
/// SIGTERM no longer terminate the process.
pub fn build(
    session: &mut Session,
    builds: Vec<Options>,
    progress: Progress,
) -> BoxedFuture<'_, Vec<Built>> {
    Box::pin(async move {
        if builds.is_empty() {
            return Ok(Vec::new());
        }
        let requests = builds
            .iter()
            .map(|options| Request::new(session, options, &builds));
        let requests = requests.collect::<Result<Vec<_>>>()?;
        solve::check_order(&requests, &builds)?;
        let names = builds.iter().map(|options| options.name.clone());
        let display = RefCell::new(Display::new(&session.console, progress, names.collect()));
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let done = tokio::select! {
            done = solve::all(&session.client, requests, &display) => done,
            never = display::animate(&display) => match never {},
            _ = interrupt.recv() => Err(Error::Exit(INTERRUPTED).into()),
            _ = terminate.recv() => Err(Error::Exit(TERMINATED).into()),
        };
        let mut display = display.into_inner();
        display.finish(match &done {
            Ok(_) => "FINISHED",
            Err(Failure::Client(Error::Exit(_))) => "CANCELED",
            Err(_) => "FAILED",
        });
        if done.is_ok() {
            display.clear();
        }
        let results = builds.iter().zip(done.iter().flatten());
        let checks: Vec<_> = results.filter(|(options, _)| options.check).collect();
        if !checks.is_empty() {
            report::checked(&mut session.console, &checks)?;
        } else if progress == Progress::Brief {
            let warnings = display
                .warnings
                .iter()
                .map(|it| display::printable(&it.short));
            warnings.for_each(|it| session.console.warn(format!("WARNING: {it}")));
        } else if display.is_human_readable() && !display.warnings.is_empty() {
            session
                .console
                .line_err(report::warnings(&display.warnings));
        }
        done.map_err(|failure| match failure {
            Failure::Client(error) => error,
            Failure::Daemon(build, status) => {
                session.console.line_err(
                    display.failure_output() + &report::failure(&builds[build].name, &status),
                );
                Error::Silent
            }
        })
    })
}
