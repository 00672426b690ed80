//! Servers that share only a router. Their public addresses are from ranges for documentation.

mod addresses;
pub(crate) mod cloud;
mod encryption;
mod entry;

use anyhow::{Result, ensure};
use cluster_tests::hosts::internet::{Between, shell};
use cluster_tests::hosts::{Cluster, Host, eventually};
use test_support::DEADLINE;

/// A stall on a busy machine must not count as the loss of a host.
const PATIENT: &str = "--dispatcher-heartbeat 20s";

fn hosts(managers: u8, workers: u8) -> Result<Cluster> {
    Cluster::builder()
        .managers(managers)
        .workers(workers)
        .between(Between::Router)
        .without_swarm()
        .start()
}

fn on_router(cluster: &Cluster, script: &str) -> Result<String> {
    cluster.in_outside_network(|| shell(script))
}

/// Runs the command that m1 prints for this role, and returns its output.
fn join(cluster: &Cluster, host: &str, role: &str) -> Result<String> {
    let line = cluster.host("m1").cli(&["swarm", "join-token", role])?;
    let line = line
        .lines()
        .find(|it| it.contains("--token"))
        .unwrap_or_default();
    cluster_tests::hosts::registries::sh(cluster.host(host), &format!("{line} 2>&1"))
}

/// Waits until the only problem of this kind has this text, or with an empty one until it has none.
fn lists(manager: &Host, kind: &str, text: &str) -> Result<()> {
    eventually(&format!("{kind} is {text:?}"), DEADLINE, || {
        let list = manager.api().get("/swarm/problems")?;
        let all = list["Problems"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|it| it["Kind"] == kind);
        let texts = Vec::from_iter(all.filter_map(|it| it["Problem"].as_str()));
        ensure!(
            texts.len() == usize::from(!text.is_empty()) && texts.concat().contains(text),
            "{list}"
        );
        Ok(())
    })
}
