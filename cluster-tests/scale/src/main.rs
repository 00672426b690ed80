//! Measures large swarms on one machine: three real managers, and simulated hosts.
//!
//! A simulated host joins with a token, has its own certificate and connections, and runs the real agent. Only its
//! containers, its networks and its journal are missing. All of them live in the cluster's namespaces.
#![forbid(unsafe_code)]

mod fleet;
mod host;
mod hosts;
mod orders;
mod phases;
mod report;
mod usage;
mod workload;

use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

/// Measures a new swarm of each size, and stops at the first that does not hold.
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Options {
    /// The sizes of the swarms.
    #[arg(value_name = "HOSTS/TASKS", value_parser = size)]
    #[arg(default_values = ["200/5000", "1000/50000", "2000/200000", "5000/500000"])]
    sizes: Vec<Size>,
    /// Attaches each service to an overlay network of its own, and publishes a port of each tenth.
    #[arg(long)]
    networks: bool,
    /// The longest wait for one phase.
    #[arg(long, value_name = "SECONDS", default_value = "300", value_parser = seconds)]
    limit: Duration,
    /// How long the CPU time of the steady swarm is counted.
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = seconds)]
    steady: Duration,
    /// For a machine with other work: sets a heartbeat of 20 s, and allows hosts to be late for their first session.
    #[arg(long)]
    busy: bool,
    /// Also writes the figures to this file, as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    #[command(subcommand)]
    internal: Option<Internal>,
}

#[derive(Subcommand)]
enum Internal {
    /// Runs simulated hosts for the benchmark that started this process.
    #[command(hide = true)]
    Hosts,
}

#[derive(Clone, Copy)]
struct Size {
    hosts: usize,
    tasks: usize,
}

fn size(text: &str) -> Result<Size> {
    let (hosts, tasks) = text.split_once('/').context("write it as 200/5000")?;
    let (hosts, tasks): (usize, usize) = (hosts.parse()?, tasks.parse()?);
    ensure!(hosts > 0 && tasks > 0, "both numbers must be above 0");
    Ok(Size { hosts, tasks })
}

fn seconds(text: &str) -> Result<Duration> {
    let duration = Duration::try_from_secs_f64(text.parse()?)?;
    ensure!(!duration.is_zero(), "it must be above 0");
    Ok(duration)
}

fn main() -> Result<()> {
    let options = Options::parse();
    if let Some(Internal::Hosts) = options.internal {
        return hosts::serve();
    }
    let mut rows = Vec::new();
    for size in &options.sizes {
        let mut row = report::Row::begin(*size);
        let outcome = phases::measure(*size, &options, &mut row);
        rows.push(row.end(&outcome));
        if let Some(file) = &options.json {
            let text = format!("{:#}\n", serde_json::json!({ "scale": rows }));
            std::fs::write(file, text)
                .with_context(|| format!("cannot write {}", file.display()))?;
        }
        outcome.with_context(|| format!("{}/{} does not hold", size.hosts, size.tasks))?;
    }
    Ok(())
}
