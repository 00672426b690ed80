//! Reaching over hosts: tasks from any manager, daemons by TCP and ssh, containers by overlay networks. Needs root.

mod overlays;
mod sockets;
mod tasks;

use anyhow::{Result, ensure};
use cluster_tests::hosts::Host;
use test_support::DEADLINE;

/// Runs a script inside of a host, in its directory, with our command line as `starling`. Returns both of its streams.
fn shell(host: &Host, script: &str) -> Result<String> {
    let bin = host.dir().join("bin");
    if !bin.exists() {
        std::fs::create_dir(&bin)?;
        std::os::unix::fs::symlink(host.binary()?, bin.join("starling"))?;
    }
    let dir = host.dir().display();
    let whole = format!(
        "exec 2>&1; cd '{dir}'; export PATH=\"$PWD/bin:$PATH\" DOCKER_CONFIG=\"$PWD/client\"; {script}"
    );
    let ran = host.exec(&[
        "timeout",
        &DEADLINE.as_secs().to_string(),
        "sh",
        "-ec",
        &whole,
    ])?;
    let said = String::from_utf8_lossy(&ran.stdout).trim().to_owned();
    ensure!(ran.status.success(), "{script}: {}: {said}", ran.status);
    Ok(said)
}

/// A script succeeds, and says this among other things.
fn says(host: &Host, script: &str, words: &str) -> Result<()> {
    let said = shell(host, script)?;
    ensure!(said.contains(words), "{script}: no {words:?} in: {said}");
    Ok(())
}
