//! Measures how many writes a cluster takes, and what one costs: many clients, each with one request under way.
#![forbid(unsafe_code)]

mod compare;
mod cpu;
mod etcd;

use anyhow::Result;
use clap::Parser;
use serde_json::json;
use std::time::Duration;

fn main() -> Result<()> {
    compare::run(&compare::Options::parse())
}

/// One thread costs the least CPU time, which the client shares with the daemons.
fn runtime() -> Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    Ok(builder.enable_all().build()?)
}

/// What the writes of one case took.
struct Measured {
    wall: Duration,
    /// The latency of each write, ascending.
    latencies: Vec<Duration>,
    cpu: Duration,
}

impl Measured {
    fn per_second(&self) -> f64 {
        self.latencies.len() as f64 / self.wall.as_secs_f64()
    }

    /// In milliseconds; `latencies` is never empty.
    fn percentile(&self, percent: usize) -> f64 {
        let at = (self.latencies.len() * percent / 100).min(self.latencies.len() - 1);
        self.latencies[at].as_secs_f64() * 1e3
    }

    /// In milliseconds.
    fn cpu_per_write(&self) -> f64 {
        self.cpu.as_secs_f64() * 1e3 / self.latencies.len() as f64
    }

    fn json(&self) -> serde_json::Value {
        json!({
            "writes": self.latencies.len(),
            "seconds": self.wall.as_secs_f64(),
            "per_second": self.per_second(),
            "p50_ms": self.percentile(50),
            "p99_ms": self.percentile(99),
            "cpu_ms_per_write": self.cpu_per_write(),
        })
    }
}
