//! Inspecting containers with Docker's CLI: their files, processes, statistics and logs.

mod changes;
mod collectors;
mod copying;
mod logs;
mod usage;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Host, IMAGE};
use test_support::DEADLINE;

/// `docker run` of a script.
fn run(host: &Host, flags: &str, script: &str) -> Result<String> {
    host.docker_words(&format!("run {flags} {IMAGE} sh -ec"), &[script])
}

fn exec(host: &Host, container: &str, script: &str) -> Result<String> {
    host.docker_words(&format!("exec {container} sh -ec"), &[script])
}

/// Runs a script in the host's directory, with `docker` connected to the host's daemon.
fn shell(host: &Host, script: &str) -> Result<String> {
    let output = host.exec(&[
        "sh",
        "-ec",
        &format!("cd {}; umask 022; {script}", host.dir().display()),
    ])?;
    ensure!(
        output.status.success(),
        "{script}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?.trim_end().into())
}

fn ensure_refused(host: &Host, line: &str, expected: &str) -> Result<()> {
    let error = host.docker_refuses(line, &[])?;
    ensure!(error.contains(expected), "{line}: {error}");
    Ok(())
}
