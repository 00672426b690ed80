//! The options of standalone containers, set with Docker's CLI, and their effects inside. Needs root.

mod guards;
mod json;
mod limits;
mod mounts;
mod process;
mod versions;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE};

fn on_a_host(test: impl FnOnce(&Host) -> Result<()>) -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    test(cluster.hosts().next().context("no host")?)
}

/// Runs `docker` and returns its output with whitespace collapsed to single spaces.
fn docker_normalized(host: &Host, line: &str, more: &[&str]) -> Result<String> {
    let output = host.docker_words(line, more)?;
    Ok(Vec::from_iter(output.split_whitespace()).join(" "))
}

fn docker(host: &Host, line: &str) -> Result<String> {
    docker_normalized(host, line, &[])
}

/// Runs a script in a new container and returns its stdout and stderr.
fn run_script(host: &Host, options: &str, script: &str) -> Result<String> {
    let line = format!("run --rm --network none {options} {IMAGE} sh -c");
    docker_normalized(host, &line, &[&format!("exec 2>&1; {script}; true")])
}

fn exec(host: &Host, name: &str, script: &str) -> Result<String> {
    docker_normalized(
        host,
        &format!("exec {name} sh -c"),
        &[&format!("exec 2>&1; {script}; true")],
    )
}

/// Starts a long-running container and returns its ID.
fn start_idle(host: &Host, name: &str, options: &str) -> Result<String> {
    docker(
        host,
        &format!("run -d --network none --name {name} {options} {IMAGE} sleep 1000000"),
    )
}

fn ensure_refused(host: &Host, line: &str, expected: &str) -> Result<()> {
    let error = host.docker_refuses(line, &[])?;
    ensure!(error.contains(expected), "{line}: {error}");
    Ok(())
}

#[track_caller]
fn assert_contains(seen: &str, part: &str) {
    assert!(seen.contains(part), "no {part:?} in {seen:?}");
}

/// Writes a file for the host and its clients, and returns its path.
fn file(host: &Host, name: &str, text: &str) -> Result<String> {
    let path = host.dir().join(name);
    std::fs::write(&path, text)?;
    Ok(path.display().to_string())
}
