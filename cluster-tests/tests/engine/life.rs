//! The lifecycle of standalone containers, driven by Docker's CLI. Needs root.

mod commands;
mod faults;
mod policies;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use test_support::DEADLINE;

/// Prints a line once its signal handlers are installed, and one for each signal.
const SERVER: &str = "trap 'echo term; exit 0' TERM; trap 'echo hup' HUP; echo up; sleep 1000000 & while :; do wait; done";

fn one_host() -> Result<Cluster> {
    Cluster::builder().without_swarm().start()
}

fn docker(host: &Host, line: &str) -> Result<String> {
    Ok(host.docker_words(line, &[])?.trim().to_owned())
}

/// Starts a script in the background and returns the container's ID.
fn run(host: &Host, options: &str, script: &str) -> Result<String> {
    let line = format!("run -d {options} {IMAGE} sh -c");
    Ok(host.docker_words(&line, &[script])?.trim().to_owned())
}

/// Waits until a command prints `expected`, ignoring differences in whitespace.
fn wait_for_output(host: &Host, line: &str, expected: &str) -> Result<()> {
    eventually(&format!("{line}: {expected}"), DEADLINE, || {
        let seen = docker(host, line)?;
        ensure!(
            seen.split_whitespace().eq(expected.split_whitespace()),
            "{seen}"
        );
        Ok(())
    })
}

fn ensure_refused(host: &Host, line: &str, expected: &str) -> Result<()> {
    let error = host.docker_refuses(line, &[])?;
    ensure!(error.contains(expected), "{line}: {error}");
    Ok(())
}

fn wait_for_states(host: &Host, names: &str, expected: &str) -> Result<()> {
    wait_for_output(
        host,
        &format!("inspect -f {{{{.State.Status}}}} {names}"),
        expected,
    )
}
