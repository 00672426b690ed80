//! Attach and exec, by Docker's own command line and on the bare socket. Needs root.

mod commands;
mod faults;
mod protocol;
mod talk;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

/// The query of an attach to everything from now on.
const ALL: &str = "stream=1&stdin=1&stdout=1&stderr=1";

/// With a container `box` that sleeps.
fn on_a_host(story: impl FnOnce(&Host) -> Result<()>) -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    script(
        host,
        "run -d --name box -e A=1 -e B=2",
        "exec sleep 1000000",
    )?;
    story(host)
}

/// The words for a container that runs the script which follows them.
fn shell(verb: &str) -> String {
    format!("{verb} --network none {IMAGE} sh -c")
}

fn script(host: &Host, verb: &str, script: &str) -> Result<String> {
    host.docker_words(&shell(verb), &[script])
}

/// Makes an exec in `box` with all streams; returns its path.
fn exec(host: &Host, tty: bool, script: &str) -> Result<String> {
    let config = json!({"Cmd": ["sh", "-c", script], "Tty": tty, "AttachStdin": true, "AttachStdout": true, "AttachStderr": true});
    let made = host.api().post("/containers/box/exec", &config)?;
    Ok(format!("/exec/{}", made["Id"].as_str().context("no id")?))
}

/// Waits until the JSON of the container or exec with this path has a value.
fn shows(host: &Host, path: &str, pointer: &str, expected: Value) -> Result<()> {
    eventually(
        &format!("{path}: {pointer} is {expected}"),
        DEADLINE,
        || {
            let seen = host.api().get(&format!("{path}/json"))?;
            ensure!(seen.pointer(pointer) == Some(&expected), "{seen}");
            Ok(())
        },
    )
}
