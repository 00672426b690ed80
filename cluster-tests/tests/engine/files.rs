//! Looking into containers with Docker's command line: their files, processes, counters and logs.

mod changes;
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

/// A script on the host, in its directory, where `docker` speaks to its daemon.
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

fn refused(host: &Host, line: &str, words: &str) -> Result<()> {
    let said = host.docker_refuses(line, &[])?;
    ensure!(said.contains(words), "{line}: {said}");
    Ok(())
}
