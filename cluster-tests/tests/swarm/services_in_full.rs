//! Everything about services that Docker's users know, with the real `docker` command line on several hosts.
//! Needs root and Docker's command line.

mod changes;
mod containers;
mod modes;
mod secrets_and_configs;

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::serving;
use cluster_tests::hosts::{Api, Cluster, Host, Story, eventually};
use test_support::DEADLINE;

type Step = fn(&Cluster, &Host, &Api) -> Result<()>;

#[test]
fn services_behave_as_in_docker() -> Result<()> {
    let story = Story::begin("services in full");
    let cluster = story.step("1 manager, 2 workers", || {
        Cluster::builder()
            .workers(2)
            .daemon_args(&["--node-generic-resource", "gpu=2"])
            .start()
    })?;
    let host = cluster.host("m1");
    let api = host.api();
    let steps: [(&str, Step); 14] = [
        ("global: one task on each node, and updates", modes::global),
        (
            "a replicated job runs as often as asked",
            modes::replicated_job,
        ),
        ("a global job runs on each node", modes::global_job),
        (
            "secrets and configs in containers",
            secrets_and_configs::secrets_and_configs,
        ),
        (
            "health gates an update, which is rolled back",
            changes::health,
        ),
        ("an unhealthy container is replaced", changes::unhealthy),
        (
            "manual rollback, repeated, and to a revision",
            changes::rollback,
        ),
        ("volumes of all kinds", containers::volumes),
        ("container options", containers::container_options),
        ("entrypoint, user, signals, binds", containers::more_options),
        (
            "templates, generic resources, preferences",
            containers::placement,
        ),
        ("a dry run shows the changes", changes::plan),
        ("stop, start, restart one task", changes::stop_and_start),
        ("a crash loop backs off", changes::back_off),
    ];
    for (what, step) in steps {
        story.step(what, || step(&cluster, host, &api))?;
    }
    cluster.take_down()
}

/// Waits until the service's logs contain each of `expected`, and returns them.
fn wait_for_logs(host: &Host, service: &str, expected: &[&str]) -> Result<String> {
    eventually(&format!("{service} logs {expected:?}"), DEADLINE, || {
        let printed = host.docker(&["service", "logs", "--raw", service])?;
        let missing = expected.iter().find(|text| !printed.contains(**text));
        ensure!(missing.is_none(), "{missing:?} is not in:\n{printed}");
        Ok(printed)
    })
}

/// Counts the service's serving tasks on each node.
fn by_node(api: &Api, name: &str) -> Result<BTreeMap<String, usize>> {
    let mut nodes = BTreeMap::new();
    for task in serving(api, name)? {
        let node = task["NodeID"].as_str().context("no node")?;
        *nodes.entry(node.to_owned()).or_default() += 1;
    }
    Ok(nodes)
}

fn refused(host: &Host, args: &[&str], text: &str) -> Result<()> {
    let output = host.try_docker(args)?;
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(
        !output.status.success() && printed.contains(text),
        "docker {args:?}: {}: {printed}",
        output.status
    );
    Ok(())
}
