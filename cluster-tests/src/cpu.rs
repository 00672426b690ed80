//! The CPU time of the machine, for benchmarks.

use anyhow::Result;

/// Milliseconds of a tick in `/proc/stat`.
const TICK: f64 = 10.0;

/// Milliseconds of CPU time of the whole machine: clients and the kernel's threads count, too.
pub fn busy() -> Result<f64> {
    let stat = std::fs::read_to_string("/proc/stat")?;
    let fields: Vec<&str> = stat.split_whitespace().collect();
    // User, nice, system, interrupts and soft ones.
    let ticks = [1, 2, 3, 6, 7].map(|field| fields[field].parse::<f64>());
    Ok(ticks.into_iter().sum::<Result<f64, _>>()? * TICK)
}
