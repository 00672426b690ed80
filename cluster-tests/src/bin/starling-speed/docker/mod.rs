//! Starling beside Docker Swarm. The engines alternate, so that a change in the machine's speed affects both.

mod containers;
mod engine;
mod lab;
mod networks;
mod parts;
mod report;
mod requests;
mod results;
mod swarm;
#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use self::engine::{Engine, KernelLacks, Kind};
use self::lab::Lab;
use self::parts::{PARTS, Part};
use self::results::{Outcome, Results, number};

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Only these parts. A run replaces only the saved results of its own parts and engines
    #[arg(long, value_name = "PART", value_delimiter = ',', value_parser = PARTS.map(|part| part.name))]
    only: Vec<String>,
    /// Only this engine
    #[arg(long)]
    engine: Option<Kind>,
    /// With 0, the saved results are reported
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Try the benchmark with small sizes and separate results
    #[arg(long, conflicts_with = "write")]
    tiny: bool,
    /// Write the table and the plot into the README and the manual
    #[arg(long)]
    write: bool,
    /// The directory for the results, and for the daemons' logs of failed parts
    #[arg(long, value_name = "DIRECTORY")]
    results: PathBuf,
    /// The directory with docker, docker-buildx, dockerd and its runtime
    #[arg(long, value_name = "DIRECTORY")]
    docker: PathBuf,
    /// Only print the engines that this run needs, so that a script can provide them
    #[arg(long, hide = true)]
    list_engines: bool,
}

pub(crate) fn compare(options: &Options) -> Result<()> {
    let mut kinds = Kind::BOTH.to_vec();
    kinds.retain(|kind| options.rounds > 0 && options.engine.is_none_or(|only| only == *kind));
    if options.list_engines {
        for kind in kinds {
            println!("{}", kind.name());
        }
        return Ok(());
    }
    let engines = kinds
        .iter()
        .map(|kind| Engine::find(*kind, &options.docker));
    let engines: Vec<Engine> = engines.collect::<Result<_>>()?;
    let mut parts: Vec<&Part> = PARTS.iter().collect();
    parts.retain(|part| {
        options.only.is_empty() || options.only.iter().any(|only| only == part.name)
    });

    let directory = &options.results;
    fs::create_dir_all(directory)?;
    let lock = File::create(directory.join("lock"))?;
    lock.try_lock()
        .context("another run uses the same results: wait for it")?;
    let file = directory.join(if options.tiny {
        "tiny.json"
    } else {
        "results.json"
    });
    let mut results = Results::open(&file)?;
    let mut all_passed = true;
    for count in 1..=options.rounds {
        for engine in &engines {
            println!("== run {count}: {} {}", engine.kind.name(), engine.version);
            let start = || Lab::start(engine, options.tiny);
            let measure = |lab: &Lab, part: &Part, values: &mut Vec<f64>| {
                let measured = (part.measure)(lab, values);
                if measured
                    .as_ref()
                    .is_err_and(|error| !error.is::<KernelLacks>())
                {
                    let logs = directory.join(format!("logs/{}-{}", engine.kind.name(), part.name));
                    match lab.save_logs(&logs) {
                        Ok(()) => println!("  the daemons' logs are in {}", logs.display()),
                        Err(error) => println!("  cannot save the daemons' logs: {error:#}"),
                    }
                }
                measured
            };
            all_passed &= run_once(engine, &parts, &mut results, start, measure)?;
        }
    }
    println!("{}", report::table(&results, &parts::rows()));
    fs::write(file.with_extension("svg"), report::plot(&results))?;
    if options.write {
        report::write(&results, Path::new("."))?;
    }
    ensure!(
        all_passed,
        "some parts failed: --only and --engine repeat them"
    );
    Ok(())
}

/// Measures the parts on one engine, and returns whether all passed. After a failed part, the others go on in a new lab.
fn run_once<L>(
    engine: &Engine,
    parts: &[&Part],
    results: &mut Results,
    mut start: impl FnMut() -> Result<L>,
    measure: impl Fn(&L, &Part, &mut Vec<f64>) -> Result<()>,
) -> Result<bool> {
    let (mut current, mut all_passed) = (None, true);
    for part in parts {
        let (began, mut values) = (Instant::now(), Vec::new());
        let lab = current.take().map_or_else(&mut start, Ok);
        let measured = lab.and_then(|lab| measure(current.insert(lab), part, &mut values));
        for (row, value) in part.rows.iter().zip(&values) {
            println!("    {}: {}", row.label, number(*value));
            results.add(engine, row, Outcome::Value(*value))?;
        }
        let Err(error) = measured else {
            println!(
                "  {} took {:.0} s",
                part.name,
                began.elapsed().as_secs_f64()
            );
            continue;
        };
        let outcome = if let Some(KernelLacks(feature)) = error.downcast_ref() {
            println!("  {} is not measured: {error}", part.name);
            Outcome::KernelLacks(feature)
        } else {
            println!("  {} FAILED: {error:#}", part.name);
            (current, all_passed) = (None, false);
            Outcome::Failed(&error)
        };
        for row in part.rows.iter().skip(values.len()) {
            results.add(engine, row, outcome)?;
        }
    }
    Ok(all_passed)
}
