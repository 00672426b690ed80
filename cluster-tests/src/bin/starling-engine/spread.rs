//! How long an image takes to reach many nodes: from one another, and from a registry.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::{registry, sh};
use cluster_tests::hosts::service::Service;
use cluster_tests::hosts::{Cluster, Host, eventually, rootfs_tar};
use serde_json::json;

use crate::calls::{LIMIT, parallel};

/// The registry runs on `m1`, which is also the origin of the other image.
const REGISTRY: &str = "10.211.0.11:5000";

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The size of the image's random, incompressible file
    #[arg(long, default_value_t = 200)]
    megabytes: u64,
    /// The number of nodes that get the image
    #[arg(long, default_value_t = 10)]
    nodes: u8,
    /// Limit what each host sends to so many Mbit/s
    #[arg(long)]
    mbit: Option<u32>,
}

/// The time between nodes includes creating the service and scheduling its tasks.
pub(crate) fn measure(options: &Options) -> Result<()> {
    let builder = Cluster::builder().workers(options.nodes).without_image();
    let cluster = builder
        .daemon_args(&["--insecure-registry", REGISTRY])
        .start()?;
    let origin = cluster.host("m1");
    let workers: Vec<&Host> = cluster.workers().collect();
    let _registry = registry(origin, REGISTRY, json!({}))?;
    let pushed = format!("{REGISTRY}/pushed:1");
    import(origin, &pushed, options.megabytes)?;
    sh(origin, &format!("starling push {pushed}"))?;
    let id = import(origin, "built:1", options.megabytes)?;
    let size = origin.api().get(&format!("/images/{id}/json"))?["Size"].as_f64();
    if let Some(mbit) = options.mbit {
        let limit =
            format!("tc qdisc add dev eth0 root tbf rate {mbit}mbit burst 256k latency 50ms");
        (cluster.hosts()).try_for_each(|host| sh(host, &limit).map(drop))?;
    }
    let time = |what: &str, work: &dyn Fn() -> Result<()>| {
        sh(origin, "sync")?;
        let (before, began) = (sent(origin)?, Instant::now());
        work()?;
        let took = began.elapsed();
        let copies = (sent(origin)? - before) / size.unwrap_or(f64::NAN);
        println!("{what}: {took:.1?}, {copies:.2} copies left the source");
        anyhow::Ok(took)
    };
    println!("{} MB to {} nodes", options.megabytes, options.nodes);
    let pulls: Duration = time("from docker-registry", &|| {
        let pull = |at: usize| workers[at].cli(&["pull", "-q", &pushed]);
        parallel(workers.len(), workers.len(), pull).map(drop)
    })?;
    let transfers = time("between nodes", &|| {
        Service::named("spread")
            .with("/Mode", json!({"Global": {}}))
            .with("/TaskTemplate/ContainerSpec/Image", json!("built:1"))
            .constraint("node.role==worker")
            .create(&origin.api())?;
        workers.iter().try_for_each(|worker| {
            let has = || worker.api().get(&format!("/images/{id}/json")).map(drop);
            eventually(&format!("{} has the image", worker.name()), LIMIT, has)
        })
    })?;
    println!("ratio: {:.2}", transfers.div_duration_f64(pulls));
    Ok(())
}

/// Imports busybox with a file of random bytes, and returns the image's ID.
fn import(host: &Host, name: &str, megabytes: u64) -> Result<String> {
    std::fs::write(host.dir().join("root.tar"), rootfs_tar()?)?;
    let script = format!(
        "head -c {megabytes}000000 /dev/urandom >random; tar -rf root.tar random
         starling import - {name} <root.tar; rm random root.tar"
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
