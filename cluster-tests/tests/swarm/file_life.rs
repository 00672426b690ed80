//! The life of a Compose file: ordinary commits, each deployed from some checkout by some client. Needs root.
//!
//! After each deploy, every service still reads its rows and settings, no directory has had two writers, and no private
//! port is public; or the deploy was refused and has changed nothing. Only a deploy that endangers something may be
//! refused, and the test then takes one of the ways on that the refusal prints.
//!
//! The test knows the product only by its command line, and decides by a model of its own.
//! `STARLING_FIRST_SEED` and `STARLING_SEEDS` choose the seeds of the slow test, and `STARLING_SEED` repeats one.

mod application;
mod checkout;
mod commits;
mod life;
mod refusal;
mod repository;
mod swarm;

use std::sync::Mutex;

use anyhow::{Result, ensure};
use test_support::released;

use life::{Life, OldClients};

/// The seeds of the gate. Each has found a fault, and together they use each client.
const SAMPLE: [u64; 4] = [1, 2, 4, 7];
/// The deploys of one seed, without those that a refusal makes necessary.
const STEPS: usize = 12;
/// The swarms that run at once. They mostly wait.
const AT_ONCE: usize = 2;

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

#[test]
fn nothing_goes_away_unasked_in_a_sample_of_seeds() -> Result<()> {
    try_seeds(SAMPLE.into_iter())
}

#[test]
#[ignore = "scripts/slow file-life"]
fn many_seeds() -> Result<()> {
    if let Some(seed) = variable("STARLING_SEED") {
        return try_seeds([seed].into_iter());
    }
    let first = variable("STARLING_FIRST_SEED").unwrap_or(0);
    try_seeds(first..first + variable("STARLING_SEEDS").unwrap_or(100))
}

fn try_seeds(seeds: impl Iterator<Item = u64> + Send) -> Result<()> {
    let binaries = ["0.7.0", "0.6.0", "0.5.0"].map(released);
    let [Some(previous), Some(without_record), Some(without_protect)] = binaries else {
        return Ok(());
    };
    let clients = OldClients {
        previous,
        without_record,
        without_protect,
    };
    let seeds = Mutex::new(seeds);
    let next = || seeds.lock().expect("no seed runs under the lock").next();
    let fails = |seed: &u64| {
        let mut log = Vec::new();
        let outcome = Life::run(*seed, STEPS, &clients, &mut log);
        let log = log.join("\n  ");
        match &outcome {
            Ok(()) => println!("seed {seed}:\n  {log}"),
            Err(error) => println!("seed {seed}:\n  {log}\nseed {seed} FAILED: {error:#}"),
        }
        outcome.is_err()
    };
    let work = || Vec::from_iter(std::iter::from_fn(next).filter(fails));
    let failed = std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..AT_ONCE).map(|_| scope.spawn(work)));
        let ended = threads.into_iter().map(|it| it.join());
        Vec::from_iter(ended.flat_map(|it| it.expect("a seed has panicked")))
    });
    ensure!(failed.is_empty(), "these seeds have failed: {failed:?}");
    Ok(())
}
