//! Measures builds of Starling and their peers in turn, and prints one table. `scripts/bench speed` and
//! `scripts/bench docker-swarm` run it.
#![forbid(unsafe_code)]

mod bundle;
mod commands;
mod docker;
mod figures;
mod plot;
mod swarms;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use cluster_tests::hosts::{Builder, Cluster, Daemon};

use crate::figures::Figures;

/// One run of a row, in which each build and each peer has one turn.
type Measure = fn(&Options, &mut Figures) -> Result<()>;

/// Each row with its usual number of runs, which is lower where a run is long.
const ROWS: [(&str, usize, Measure); 4] = [
    ("version", 9, commands::version),
    ("run", 7, commands::run),
    ("task", 5, swarms::task),
    ("lone", 3, swarms::idle_host),
];

/// Starling's speed beside earlier builds and peers. Needs root.
#[derive(Parser)]
enum Command {
    /// Print medians and ranges
    Measure(Options),
    /// Measure Starling and Docker Swarm in turn, on three managers and three workers
    Docker(docker::Options),
    /// Draw the JSON of `measure`, or of starling-scale, as an SVG file
    Plot { json: PathBuf, svg: PathBuf },
    /// Run a command several times, and print the median in milliseconds
    #[command(hide = true)]
    Repeat {
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
}

#[derive(clap::Args)]
struct Options {
    /// The binaries to compare
    #[arg(required = true, value_name = "NAME=PATH", value_parser = Build::parse)]
    builds: Vec<Build>,
    /// Only these rows
    #[arg(long, value_delimiter = ',', value_parser = ROWS.map(|(name, ..)| name))]
    only: Vec<String>,
    /// Runs of each row, instead of 3 to 9
    #[arg(long)]
    rounds: Option<usize>,
    /// The time for which idle hosts are watched in each run
    #[arg(long, default_value_t = 8)]
    idle_seconds: u64,
    /// OCI runtimes to compare `run` with, such as crun
    #[arg(long, value_delimiter = ',')]
    runtimes: Vec<PathBuf>,
    /// Also write the figures to this file
    #[arg(long)]
    json: Option<PathBuf>,
}

/// A binary of Starling, and the name of its column.
#[derive(Clone)]
struct Build {
    name: String,
    binary: PathBuf,
}

impl Build {
    fn parse(text: &str) -> Result<Build> {
        let (name, path) = text.split_once('=').context("write NAME=PATH")?;
        Ok(Build {
            name: name.to_owned(),
            binary: std::fs::canonicalize(path)?,
        })
    }

    /// Each turn gets new hosts, so that no other build's daemons run meanwhile.
    fn hosts(&self) -> Builder {
        Cluster::builder().daemon(Daemon::Starling {
            binary: self.binary.clone(),
            args: Vec::new(),
        })
    }
}

fn measure(options: &Options) -> Result<()> {
    let mut figures = Figures::default();
    let (mut failed, mut printed) = (Vec::new(), 0);
    for (name, runs, measure) in ROWS {
        if options.only.is_empty() || options.only.iter().any(|only| only == name) {
            eprintln!("measuring: {name}");
            let mut runs = 0..options.rounds.unwrap_or(runs);
            // The other rows are still worth their minutes.
            if let Err(error) = runs.try_for_each(|_| measure(options, &mut figures)) {
                eprintln!("{name}: {error:#}");
                failed.push(name);
            }
            // A run that is interrupted keeps its finished rows.
            let table = figures.table();
            print!("{}", &table[printed..]);
            printed = table.len();
            if let Some(file) = &options.json {
                std::fs::write(file, format!("{:#}\n", figures.json()))
                    .with_context(|| format!("cannot write {}", file.display()))?;
            }
        }
    }
    ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}

fn draw(json: &Path, svg: &Path) -> Result<()> {
    let text = std::fs::read(json).with_context(|| format!("cannot read {}", json.display()))?;
    let image = plot::svg(&serde_json::from_slice(&text)?)?;
    std::fs::write(svg, image).with_context(|| format!("cannot write {}", svg.display()))
}

fn main() {
    let done = match Command::parse() {
        Command::Measure(options) => measure(&options),
        Command::Docker(options) => docker::compare(&options),
        Command::Plot { json, svg } => draw(&json, &svg),
        Command::Repeat { command } => commands::repeat(&command).map(|time| println!("{time}")),
    };
    if let Err(error) = done {
        eprintln!("starling-speed: {error:#}");
        std::process::exit(1);
    }
}
