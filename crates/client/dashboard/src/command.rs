//! `starling ui`: serves the dashboard for the current context.

use crate::Dashboard;
use clap::Args;
use client::{BoxedFuture, Error};
use console::session::Session;
use nix::sys::signal::{SigSet, Signal};
use std::io::{self, BufRead};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

/// The port that is tried first. It is the same for everybody, so that bookmarks and shared addresses work.
const DEFAULT_PORT: u16 = 7827;

/// The arguments of `ui`.
#[derive(Debug, Clone, Args)]
pub struct UiArgs {
    /// Port on 127.0.0.1, or 0 for any (default: 7827, or any if that is in use)
    #[arg(short, long)]
    port: Option<u16>,
}

/// Serves the dashboard until the user interrupts.
pub fn run<'a>(session: &'a mut Session, args: &'a UiArgs) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        session.client.get_bytes("/_ping", &[]).await?;
        let host = session.client.host().clone();
        let port = args.port.unwrap_or(DEFAULT_PORT);
        let bound = match Dashboard::bind(host.clone(), port).await {
            Err(_) if args.port.is_none() => Dashboard::bind(host.clone(), 0).await,
            bound => bound,
        };
        let dashboard = bound.map_err(|err| {
            Error::Failed(format!(
                "cannot listen on 127.0.0.1:{port}: {err}; choose another port with --port"
            ))
        })?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let console = &mut session.console;
        console.line_err(format!(
            "The dashboard of {host} is at this address, which signs in one browser.\n\
             Press Enter for another address, or Ctrl-C to stop."
        ));
        let mut lines = lines_typed();
        loop {
            console.line(dashboard.new_address())?;
            tokio::select! {
                never = dashboard.serve() => match never {},
                _ = interrupt.recv() => return Ok(()),
                Some(()) = lines.recv() => {}
            }
        }
    })
}

/// Announces each line of the standard input.
fn lines_typed() -> mpsc::Receiver<()> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        // In a shell's background the read then fails, instead of stopping the whole process.
        let _ = SigSet::from(Signal::SIGTTIN).thread_block();
        let mut lines = io::stdin().lock().split(b'\n');
        while matches!(lines.next(), Some(Ok(_))) && sender.blocking_send(()).is_ok() {}
    });
    receiver
}
