//! How long a scrape of many containers takes.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::hosts::Cluster;
use cluster_tests::hosts::scrape::{self, Scrape};
use cluster_tests::hosts::service::{Service, settled};
use serde_json::json;

use crate::calls::LIMIT;

/// The number of timed scrapes. It is odd, so that one is the median.
const SCRAPES: usize = 21;
/// Longer than the daemon reuses a page, so that each scrape reads the host.
const PAUSE: Duration = Duration::from_millis(1200);

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The number of containers
    #[arg(long, default_value_t = 500)]
    containers: usize,
}

/// Measures the most expensive case: the leader, whose containers are tasks with limits on an overlay network.
pub(crate) fn measure(options: &Options) -> Result<()> {
    let cluster = Cluster::builder().daemon_args(&scrape::FLAGS).start()?;
    let (host, count) = (cluster.host("m1"), options.containers);
    host.cli_words("network create -d overlay --subnet 10.200.0.0/16 many", &[])?;
    let limits = json!({"Limits": {"MemoryBytes": 64 << 20, "NanoCPUs": 500_000_000}});
    Service::named("many")
        .replicas(count as u64)
        .runs("exec sleep 10000")
        .with("/TaskTemplate/Networks", json!([{"Target": "many"}]))
        .with("/TaskTemplate/Resources", limits)
        .create(&host.api())?;
    settled(&host.api().within(LIMIT), "many", count, LIMIT)?;
    let (mut times, mut page) = (Vec::new(), Scrape::of(host)?);
    for _ in 0..SCRAPES {
        std::thread::sleep(PAUSE);
        let began = Instant::now();
        let next = Scrape::of(host)?;
        times.push(began.elapsed());
        page = next;
        for (name, labels) in [
            ("container_memory_working_set_bytes", ""),
            ("container_network_receive_bytes_total", "eth0"),
        ] {
            let found = page.values(name, labels).len();
            ensure!(found == count, "{name} has {found} series");
        }
    }
    times.sort();
    let series = page.0.lines().filter(|line| !line.starts_with('#')).count();
    println!(
        "{count} containers, {series} series, {} kB: median {:.1?}, from {:.1?} to {:.1?} in {SCRAPES} scrapes",
        page.0.len() / 1000,
        times[SCRAPES / 2],
        times[0],
        times[SCRAPES - 1],
    );
    Ok(())
}
