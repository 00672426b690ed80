//! The memory of managers over many releases.

use std::fs;

use anyhow::{Context, Result};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Cluster, Host, IMAGE};
use serde_json::json;

/// The releases between two rows of the table, and between two previews.
const ROW_EVERY: u64 = 50;
const PREVIEW_EVERY: u64 = 5;
/// From this release on, each row ends with a prune of images. The executor's list of pulls is full by then.
const PRUNED_FROM: u64 = 950;
/// The records that a swarm keeps.
const AUDIT_RECORDS: u64 = 10_000;

/// A daemon's heap and stacks in MiB.
fn memory(host: &Host) -> Result<u64> {
    let daemon = host.daemon().context("a daemon has ended")?;
    let status = fs::read_to_string(format!("/proc/{}/status", daemon.pid))?;
    let field = status.split_once("RssAnon:").context("no RssAnon")?.1;
    Ok(field
        .split_whitespace()
        .next()
        .unwrap_or_default()
        .parse::<u64>()?
        >> 10)
}

#[test]
#[ignore = "scripts/bench releases"]
fn the_memory_of_managers_over_releases_with_builds_and_previews() -> Result<()> {
    let count: u64 = std::env::var("STARLING_COUNT")?.parse()?;
    let cluster = Cluster::builder().managers(3).start()?;
    let host = cluster.host("m1");
    let service = "{build: ., command: [sleep, 1d], stop_signal: SIGKILL, deploy: {replicas: 3, update_config: {monitor: 1ms, parallelism: 0}}}";
    sh(host, &format!("mkdir app; cd app; printf 'FROM {IMAGE}\\nCOPY version /\\nRUN cp version copy\\n' >Dockerfile
        echo 'services: {{web: {service}}}' >compose.yaml"))?;
    // Releases alone would take hours to fill the audit log.
    for _ in 0..AUDIT_RECORDS / 2 {
        let config = json!({"Name": "filler", "Data": "eA=="});
        host.api().post("/configs/create", &config)?;
        host.api().delete("/configs/filler")?;
    }
    println!("| releases | m1, which builds | m2 | m3 |");
    for number in 0..=count {
        sh(
            host,
            &format!(
                "cd app; echo {number} >version; starling stack deploy -q --build --atomic shop"
            ),
        )?;
        if number % PREVIEW_EVERY == 0 {
            sh(
                host,
                &format!(
                    "cd app; starling stack deploy -q --build --atomic pr{number}; starling stack rm pr{number}"
                ),
            )?;
        }
        if number % ROW_EVERY == 0 {
            let all = cluster.hosts().map(memory).collect::<Result<Vec<_>>>()?;
            println!("| {number} | {} | {} | {} |", all[0], all[1], all[2]);
            // Each image takes memory, and these are too small to reach `unused-images-limit`.
            for host in cluster.hosts().filter(|_| number >= PRUNED_FROM) {
                sh(host, "starling image prune -f")?;
            }
        }
    }
    cluster.take_down()
}
