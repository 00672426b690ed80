//! Access across hosts: to tasks from any manager, to daemons over TCP and ssh, and to containers over overlay
//! networks. Needs root.

mod overlays;
mod sockets;
mod tasks;

use anyhow::{Result, ensure};
use cluster_tests::hosts::Host;
use test_support::DEADLINE;

/// Runs a script in the host's directory, with our CLI on the path as `starling`. Returns stdout and stderr.
fn shell(host: &Host, script: &str) -> Result<String> {
    let bin = host.dir().join("bin");
    if !bin.exists() {
        std::fs::create_dir(&bin)?;
        std::os::unix::fs::symlink(host.binary()?, bin.join("starling"))?;
    }
    let dir = host.dir().display();
    let full_script = format!(
        "exec 2>&1; cd '{dir}'; export PATH=\"$PWD/bin:$PATH\" DOCKER_CONFIG=\"$PWD/client\"; {script}"
    );
    let ran = host.exec(&[
        "timeout",
        &DEADLINE.as_secs().to_string(),
        "sh",
        "-ec",
        &full_script,
    ])?;
    let output = String::from_utf8_lossy(&ran.stdout).trim().to_owned();
    ensure!(ran.status.success(), "{script}: {}: {output}", ran.status);
    Ok(output)
}

/// Checks that a script succeeds and that its output contains the given text.
fn ensure_output(host: &Host, script: &str, expected: &str) -> Result<()> {
    let output = shell(host, script)?;
    ensure!(
        output.contains(expected),
        "{script}: no {expected:?} in: {output}"
    );
    Ok(())
}
