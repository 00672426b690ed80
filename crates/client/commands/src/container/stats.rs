//! `stats`. Requests single samples and compares them in the client, since streams for 500 containers would need 500
//! connections.

use super::{given, on, path};
use api_types::container::Summary;
use api_types::usage::{CpuStats, Stats};
use clap::Args;
use client::{BoxedFuture, Client, Result};
use console::Console;
use console::listing::{Format, Layout, Row, row};
use console::session::Session;
use console::table::short_id;
use futures_util::{StreamExt, stream};
use notation::units::{binary_size, human_size};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time between two samples. The kernel counts host CPU time in hundredths of a second, so less would be imprecise.
const INTERVAL: Duration = Duration::from_secs(1);
/// The number of samples requested concurrently. They may come from other hosts.
const CONCURRENCY: usize = 16;
const SIZE_DIGITS: usize = 3;
const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";
const LAYOUT: Layout = Layout {
    headings: &[
        ("Container", "CONTAINER"),
        ("ID", "CONTAINER ID"),
        ("Name", "NAME"),
        ("CPUPerc", "CPU %"),
        ("MemUsage", "MEM USAGE / LIMIT"),
        ("MemPerc", "MEM %"),
        ("NetIO", "NET I/O"),
        ("BlockIO", "BLOCK I/O"),
        ("PIDs", "PIDS"),
    ],
    table: r"{{.ID}}\t{{.Name}}\t{{.CPUPerc}}\t{{.MemUsage}}\t{{.MemPerc}}\t{{.NetIO}}\t{{.BlockIO}}\t{{.PIDs}}",
};

/// Flags of `stats`.
#[derive(Debug, Clone, Args)]
pub struct StatsArgs {
    /// Container names or IDs (default: all running containers)
    #[arg(value_name = "CONTAINER")]
    containers: Vec<String>,
    /// Also show stopped containers
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    flags: StatsFlags,
}

/// How the statistics are shown.
#[derive(Debug, Clone, Default, Args)]
pub struct StatsFlags {
    /// Disable streaming and show only the first result
    #[arg(long)]
    pub no_stream: bool,
    /// Do not truncate IDs
    #[arg(long)]
    pub no_trunc: bool,
    /// Format the output: 'table', 'table TEMPLATE', 'json', or a Go TEMPLATE such as '{{.Name}}: {{.CPUPerc}}'
    #[arg(long, value_name = "FORMAT")]
    pub format: Option<String>,
}

pub(super) async fn run(session: &mut Session, args: &StatsArgs) -> Result<()> {
    let client = &session.client;
    let named = !args.containers.is_empty();
    let which = async || {
        if named {
            return Ok(args
                .containers
                .iter()
                .map(|name| (client, name.clone()))
                .collect());
        }
        let all: Vec<Summary> = client
            .get("/containers/json", &given([("all", on(args.all))]))
            .await?;
        Ok(all.iter().map(|one| (client, short_id(&one.id))).collect())
    };
    watch(&mut session.console, which, named, &args.flags).await
}

/// Shows the statistics of these containers, each through its own client, as long as at least one exists.
pub fn show<'a>(
    console: &'a mut Console,
    containers: Vec<(Client, String)>,
    flags: &'a StatsFlags,
) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        let all: Vec<_> = containers
            .iter()
            .map(|(client, id)| (client, id.clone()))
            .collect();
        watch(console, async || Ok(all.clone()), true, flags).await
    })
}

async fn watch<'a>(
    console: &mut Console,
    which: impl AsyncFn() -> Result<Vec<(&'a Client, String)>>,
    named: bool,
    flags: &StatsFlags,
) -> Result<()> {
    let format = Format {
        format: flags.format.clone(),
        quiet: false,
    };
    let clear = if console.redraws && !flags.no_stream {
        CLEAR_SCREEN
    } else {
        ""
    };
    let mut samples = sample(which().await?, named).await?;
    loop {
        let before: BTreeMap<String, Stats> = samples.into_iter().collect();
        tokio::time::sleep(INTERVAL).await;
        samples = sample(which().await?, false).await?;
        let rows = samples.iter().map(|(name, now)| {
            let before = before.get(name).unwrap_or(now);
            stats_row(name, now, &before.cpu_stats, flags.no_trunc)
        });
        let table = format.render(&LAYOUT, rows.collect())?;
        console.write(format!("{clear}{table}").as_bytes())?;
        if flags.no_stream || named && samples.is_empty() {
            return Ok(());
        }
    }
}

async fn sample(
    containers: Vec<(&Client, String)>,
    must_exist: bool,
) -> Result<Vec<(String, Stats)>> {
    let one = async |(client, name): (&Client, String)| -> Result<(String, Stats)> {
        let stats = client
            .get(
                &path(&name, "/stats")?,
                &[("stream", "0"), ("one-shot", "1")],
            )
            .await?;
        Ok((name, stats))
    };
    let mut all: Vec<_> = stream::iter(containers)
        .map(one)
        .buffered(CONCURRENCY)
        .collect()
        .await;
    all.retain(|one| must_exist || !one.as_ref().is_err_and(|err| err.is_not_found()));
    all.into_iter().collect()
}

fn stats_row(name: &str, stats: &Stats, before: &CpuStats, no_trunc: bool) -> Row {
    let percent = |part: u64, whole: u64| match whole {
        0 => "0.00%".to_owned(),
        _ => format!("{:.2}%", part as f64 / whole as f64 * 100.0),
    };
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let pair = |both: [u64; 2]| {
        both.map(|bytes| human_size(signed(bytes), SIZE_DIGITS))
            .join(" / ")
    };
    let (cpu, memory) = (&stats.cpu_stats, &stats.memory_stats);
    let busy = cpu
        .cpu_usage
        .total_usage
        .saturating_sub(before.cpu_usage.total_usage);
    let passed = cpu.system_cpu_usage.saturating_sub(before.system_cpu_usage)
        / u64::from(cpu.online_cpus.max(1));
    // The inactive page cache is reclaimed when memory is needed. The first key is the cgroup v1 name.
    let cache = memory
        .stats
        .get("total_inactive_file")
        .or(memory.stats.get("inactive_file"));
    let used = memory.usage - cache.filter(|cache| **cache < memory.usage).unwrap_or(&0);
    let network = stats.networks.values().fold([0, 0], |[got, sent], one| {
        [got + one.rx_bytes, sent + one.tx_bytes]
    });
    let disks = ["read", "write"].map(|op| {
        let entries = stats
            .blkio_stats
            .io_service_bytes_recursive
            .iter()
            .flatten();
        entries
            .filter(|entry| entry.op.eq_ignore_ascii_case(op))
            .map(|entry| entry.value)
            .sum()
    });
    let id = if no_trunc {
        stats.id.clone()
    } else {
        short_id(&stats.id)
    };
    let usage = [used, memory.limit].map(|bytes| binary_size(signed(bytes)));
    row([
        ("Container", name.into()),
        ("ID", id.into()),
        ("Name", stats.name.trim_start_matches('/').into()),
        ("CPUPerc", percent(busy, passed).into()),
        ("MemUsage", usage.join(" / ").into()),
        ("MemPerc", percent(used, memory.limit).into()),
        ("NetIO", pair(network).into()),
        ("BlockIO", pair(disks).into()),
        ("PIDs", stats.pids_stats.current.to_string().into()),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_busy_processor_is_a_hundred_percent_and_cache_is_not_counted() {
        let stats = br#"{"cpu_stats": {"cpu_usage": {"total_usage": 100}, "system_cpu_usage": 400, "online_cpus": 4},
            "memory_stats": {"usage": 3072, "limit": 4096, "stats": {"inactive_file": 2048}},
            "networks": {"eth0": {"rx_bytes": 1000, "tx_bytes": 1}, "eth1": {"rx_bytes": 500}},
            "blkio_stats": {"io_service_bytes_recursive": [{"op": "Write", "value": 7}, {"op": "Total", "value": 7}]}}"#;
        let row = stats_row(
            "a",
            &api_types::from_json(stats).unwrap(),
            &CpuStats::default(),
            false,
        );
        let shown =
            ["CPUPerc", "MemUsage", "MemPerc", "NetIO", "BlockIO"].map(|name| row[name].clone());
        assert_eq!(
            shown,
            ["100.00%", "1KiB / 4KiB", "25.00%", "1.5kB / 1B", "0B / 7B"]
        );
    }
}
