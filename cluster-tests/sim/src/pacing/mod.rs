//! Simulations of the dispatcher's pacing with thousands of agents, which the main one with its six hosts never reaches.
//! `agent::search` and `leader::pacing` are real; the managers, the network and the load are fake.

mod bursts;
mod elections;

use std::ops::Range;

/// `STARLING_SEEDS=n` runs more seeds, and `STARLING_SEED=n` only that one.
fn seeds(default: u64) -> Range<u64> {
    let number = |name| std::env::var(name).ok().map(|it| it.parse().unwrap());
    let one = number("STARLING_SEED").map(|seed: u64| seed..seed + 1);
    one.unwrap_or(0..number("STARLING_SEEDS").unwrap_or(default))
}
