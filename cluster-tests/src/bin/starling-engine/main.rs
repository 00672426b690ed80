//! Tries the engine of one host for long and with real programs, and measures it beside dockerd. `scripts/try-engine` runs it.
#![forbid(unsafe_code)]

mod calls;
mod containers;
mod measure;
mod programs;
mod soak;
mod transfers;

use std::path::PathBuf;

use clap::Parser;

/// The engine on a host that is made of namespaces. Needs root.
#[derive(Parser)]
enum Command {
    /// 2,000 runs in a row and 200 at once leave nothing
    Soak,
    /// nginx, Redis, PostgreSQL and Python are installed, committed, pushed, pulled and used
    Programs {
        /// Root file system of Debian with their packages in apt's cache, as a tar
        debian: PathBuf,
    },
    /// Print a table of figures of both engines
    Measure(measure::Options),
}

fn main() {
    let done = match Command::parse() {
        Command::Soak => soak::soak(),
        Command::Programs { debian } => programs::try_all(&debian),
        Command::Measure(options) => measure::measure(&options),
    };
    if let Err(error) = done {
        eprintln!("starling-engine: {error:#}");
        std::process::exit(1);
    }
}
