//! Attach and exec, by Docker's own command line and on the bare socket. Needs root.

mod commands;
mod faults;
mod pauses;
mod protocol;
mod talk;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

/// The query string that attaches to all streams, without past logs.
const ALL: &str = "stream=1&stdin=1&stdout=1&stderr=1";

/// Runs a test on a host with a sleeping container named `box`.
fn on_a_host(test: impl FnOnce(&Host) -> Result<()>) -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    script(
        host,
        "run -d --name box -e A=1 -e B=2",
        "exec sleep 1000000",
    )?;
    test(host)
}

/// Returns the arguments that run a shell in a container. The script must follow them.
fn shell_args(verb: &str) -> String {
    format!("{verb} --network none {IMAGE} sh -c")
}

fn script(host: &Host, verb: &str, script: &str) -> Result<String> {
    host.docker_words(&shell_args(verb), &[script])
}

/// Creates an exec in `box` with all streams attached, and returns its API path.
fn exec(host: &Host, tty: bool, script: &str) -> Result<String> {
    let config = json!({"Cmd": ["sh", "-c", script], "Tty": tty, "AttachStdin": true, "AttachStdout": true, "AttachStderr": true});
    let made = host.api().post("/containers/box/exec", &config)?;
    Ok(format!("/exec/{}", made["Id"].as_str().context("no id")?))
}

/// Waits until the container or exec at `path` has the expected value at `pointer`.
fn wait_for_field(host: &Host, path: &str, pointer: &str, expected: Value) -> Result<()> {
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
