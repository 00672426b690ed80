//! Soak-tests and measures multi-host networks. `scripts/slow networks` and `scripts/bench scale` run it.
#![forbid(unsafe_code)]

mod databases;
mod remains;
mod scale;
mod soak;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand};

/// Networks over several hosts on this machine, made of namespaces. Needs root.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Load, updates, lost hosts, databases, and a thousand tasks that come and go
    Soak {
        /// Repeat until this many minutes have passed
        #[arg(long, default_value_t = 0)]
        minutes: u64,
        /// Root file system with Redis and PostgreSQL, as a tar
        #[arg(long)]
        databases: PathBuf,
        /// Only this part: load, power, databases or remains
        #[arg(long)]
        only: Option<String>,
    },
    /// Start one large service on clusters of several sizes, and print what it took
    Scale {
        /// Numbers of workers; each gets 30 replicas
        #[arg(default_values_t = [4, 10, 20, 40])]
        workers: Vec<u8>,
    },
}

fn main() {
    let done = match Arguments::parse().command {
        Command::Soak {
            minutes,
            databases,
            only,
        } => soak::soak(
            Duration::from_secs(60 * minutes),
            &databases,
            only.as_deref(),
        ),
        Command::Scale { workers } => scale::measure(&workers),
    };
    if let Err(error) = done {
        eprintln!("starling-networks: {error:#}");
        std::process::exit(1);
    }
}
