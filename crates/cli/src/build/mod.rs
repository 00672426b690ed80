//! Builds, by the protocol of Docker's buildx: the daemon is asked on one connection, and asks for files and secrets on another.

pub(crate) mod cache;
mod command;
mod destination;
mod display;
mod flags;
mod offer;
mod options;
mod outputs;
mod report;
mod request;
mod solve;
mod source;
mod ssh;

pub use command::{BuilderCommand, Verb, builder, run};
pub use flags::BuildArgs;
pub use options::{Built, Dockerfile, Options, Progress, Secret};

use crate::error::{Error, Result};
use crate::session::Session;
use display::Display;
use request::Request;
use solve::Failure;
use std::cell::RefCell;
use tokio::signal::unix::{SignalKind, signal};

/// Exit codes after SIGINT and SIGTERM, as shells have them.
const INTERRUPTED: i32 = 130;
const TERMINATED: i32 = 143;

/// Builds all at once, on one display; the first that fails ends the others. From here on SIGINT and SIGTERM no longer end the
/// process by themselves.
pub async fn build(
    session: &mut Session,
    builds: Vec<Options>,
    progress: Progress,
) -> Result<Vec<Built>> {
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
        Err(Failure::Here(Error::Exit(_))) => "CANCELED",
        Err(_) => "FAILED",
    });
    let results = builds.iter().zip(done.iter().flatten());
    let checks: Vec<_> = results.filter(|(options, _)| options.check).collect();
    if !checks.is_empty() {
        report::checked(&mut session.console, &checks)?;
    } else if display.is_for_people() && !display.warnings.is_empty() {
        session
            .console
            .complain(report::warnings(&display.warnings));
    }
    done.map_err(|failure| match failure {
        Failure::Here(error) => error,
        Failure::Daemon(build, status) => {
            session
                .console
                .complain(display.last_words() + &report::failure(&builds[build].name, &status));
            Error::Silent
        }
    })
}
