//! How long an image takes to reach many nodes: from one another, and from a registry.

use std::time::Instant;

use anyhow::{Result, ensure};
use cluster_tests::cpu::busy;
use cluster_tests::hosts::registries::{registry, sh};
use cluster_tests::hosts::service::Service;
use cluster_tests::hosts::{Cluster, Host, eventually, rootfs_tar};
use serde_json::json;

use crate::calls::{LIMIT, parallel};

/// The registry runs on `m1`, which is also the origin of the transfers between nodes.
const REGISTRY: &str = "10.211.0.11:5000";

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The size of the image's files, which are this machine's programs
    #[arg(long, default_value_t = 30)]
    megabytes: u64,
    /// The number of nodes that get the image
    #[arg(long, default_value_t = 10)]
    nodes: u8,
    /// Limit what each host sends to so many Mbit/s
    #[arg(long, default_value_t = 100)]
    mbit: u32,
    /// How often each way is measured
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    runs: u8,
}

#[derive(Clone, Copy)]
enum Way {
    /// Over plain HTTP. The push, which compresses the layer with gzip, is not timed.
    Registry,
    /// The time includes creating the service and scheduling its tasks, which start while other nodes still fetch.
    Nodes,
}

/// The figures of one run.
struct Run {
    seconds: f64,
    /// Of the whole machine.
    cpu_seconds: f64,
    /// What the source has sent.
    megabytes: f64,
}

/// Runs both ways in turn, so that a change in the machine's speed affects both.
pub(crate) fn measure(options: &Options) -> Result<()> {
    let Options {
        megabytes,
        nodes,
        mbit,
        ..
    } = options;
    println!("{megabytes} MB to {nodes} nodes at {mbit} Mbit/s");
    let mut ways = [
        (Way::Registry, "from docker-registry", Vec::new()),
        (Way::Nodes, "between nodes", Vec::new()),
    ];
    for _ in 0..options.runs {
        for (way, name, times) in &mut ways {
            let run = run(options, *way)?;
            println!(
                "{name}: {:.1} s, {:.1} s of CPU, {:.0} MB left the source",
                run.seconds, run.cpu_seconds, run.megabytes
            );
            times.push(run.seconds);
        }
    }
    let [pulls, transfers] = ways.map(|(_, _, mut times)| {
        times.sort_by(f64::total_cmp);
        times[times.len() / 2]
    });
    let ratio = transfers / pulls;
    println!("medians: {transfers:.1} s against {pulls:.1} s, ratio {ratio:.2}");
    Ok(())
}

/// Each run has a new cluster, so none finds the memory or the disk filled by another.
fn run(options: &Options, way: Way) -> Result<Run> {
    let builder = Cluster::builder().workers(options.nodes).without_image();
    let cluster = builder
        .daemon_args(&["--insecure-registry", REGISTRY])
        .start()?;
    let origin = cluster.host("m1");
    let workers: Vec<&Host> = cluster.workers().collect();
    let _registry = registry(origin, REGISTRY, json!({}))?;
    let name = match way {
        Way::Registry => format!("{REGISTRY}/pushed:1"),
        Way::Nodes => "built:1".to_owned(),
    };
    let image = format!("/images/{}/json", import(origin, &name, options.megabytes)?);
    let size = origin.api().get(&image)?["Size"].as_u64().unwrap_or(0) / 1_000_000;
    ensure!(
        size >= options.megabytes,
        "this machine has only {size} MB of programs: lower --megabytes"
    );
    if matches!(way, Way::Registry) {
        sh(origin, &format!("starling push {name}"))?;
    }
    let mbit = options.mbit;
    let limit = format!("tc qdisc add dev eth0 root tbf rate {mbit}mbit burst 256k latency 50ms");
    (cluster.hosts()).try_for_each(|host| sh(host, &limit).map(drop))?;
    sh(origin, "sync")?;
    let (sent_before, busy_before, began) = (sent(origin)?, busy()?, Instant::now());
    match way {
        Way::Registry => {
            let pull = |at: usize| workers[at].cli(&["pull", "-q", &name]);
            parallel(workers.len(), workers.len(), pull)?;
        }
        Way::Nodes => {
            Service::named("spread")
                .with("/Mode", json!({"Global": {}}))
                .with("/TaskTemplate/ContainerSpec/Image", json!(name))
                .constraint("node.role==worker")
                .create(&origin.api())?;
        }
    }
    for worker in &workers {
        let has = || worker.api().get(&image);
        eventually(&format!("{} has the image", worker.name()), LIMIT, has)?;
    }
    Ok(Run {
        seconds: began.elapsed().as_secs_f64(),
        cpu_seconds: (busy()? - busy_before) / 1e3,
        megabytes: (sent(origin)? - sent_before) / 1e6,
    })
}

/// Imports busybox with real files, and returns the image's ID. As after a build, the layer is stored uncompressed.
///
/// The files are large, because deleting thousands of small ones afterwards can take longer than the transfers.
fn import(host: &Host, name: &str, megabytes: u64) -> Result<String> {
    std::fs::write(host.dir().join("root.tar"), rootfs_tar()?)?;
    let script = format!(
        r"find /usr/bin /usr/lib -maxdepth 2 -type f -links 1 -size +512k -size -10M -printf '%s\t%p\n' | sort -k2 |
              awk -F'\t' 'sum + $1 <= {megabytes}e6 {{ sum += $1; print $2 }}' |
              tar -rf root.tar --transform s,usr,opt, -T -
          starling import - {name} <root.tar; rm root.tar"
    );
    let id = sh(host, &script)?;
    ensure!(id.starts_with("sha256:"), "{id}");
    Ok(id)
}

/// The bytes that the host has sent to others.
fn sent(host: &Host) -> Result<f64> {
    let line = sh(host, "grep eth0: /proc/net/dev")?.replace(':', " ");
    Ok(line.split_whitespace().nth(9).unwrap_or_default().parse()?)
}
