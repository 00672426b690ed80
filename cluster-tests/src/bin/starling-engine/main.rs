//! Soak-tests the engine of one host, runs real applications on it, and times moves, scrapes and image transfers.
//! `scripts/slow` and `scripts/bench` run it.
#![forbid(unsafe_code)]

mod calls;
mod moves;
mod programs;
mod projects;
mod scrapes;
mod soak;
mod spread;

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
    /// PostgreSQL under load moves, with a full disk and with each daemon killed at each step
    Moves(moves::Matrix),
    /// Time the pause of PostgreSQL under load while its volume moves
    MeasureMove(moves::Measure),
    /// A Rust, a Python, a Node and a C project are built, run, changed and built again
    Projects(projects::Options),
    /// Time scrapes of the metrics of many containers
    MeasureScrapes(scrapes::Options),
    /// Time an image on its way to many nodes, between them and from a registry
    MeasureSpread(spread::Options),
}

fn main() {
    let done = match Command::parse() {
        Command::Soak => soak::soak(),
        Command::Programs { debian } => programs::try_all(&debian),
        Command::Moves(options) => moves::matrix(&options),
        Command::MeasureMove(options) => moves::measure(&options),
        Command::Projects(options) => projects::try_all(&options),
        Command::MeasureScrapes(options) => scrapes::measure(&options),
        Command::MeasureSpread(options) => spread::measure(&options),
    };
    if let Err(error) = done {
        eprintln!("starling-engine: {error:#}");
        std::process::exit(1);
    }
}
