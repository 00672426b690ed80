//! Runs shell scripts that use Starling's CLI.

use std::process::Command;

use super::{Cluster, IMAGE, eventually};
use anyhow::{Result, ensure};
use test_support::DEADLINE;

/// A host, and a shell in an empty directory in which `$S` is Starling's CLI and `$I` the image.
pub struct Shell {
    /// One host without a swarm.
    pub cluster: Cluster,
    /// The shell's directory.
    pub dir: tempfile::TempDir,
}

impl Shell {
    /// Starts the host.
    pub fn new() -> Result<Shell> {
        Ok(Shell {
            cluster: Cluster::builder().without_swarm().start()?,
            dir: tempfile::tempdir()?,
        })
    }

    /// A command with the shell's directory and environment.
    pub fn command(&self, program: &str) -> Result<Command> {
        let host = self.cluster.host("m1");
        let mut command = Command::new(program);
        command
            .current_dir(&self.dir)
            .env("S", host.binary()?)
            .env("I", IMAGE)
            .env("LC_ALL", "C");
        command
            .env("STARLING_HOST", host.docker_host())
            .env("DOCKER_CONFIG", self.dir.path());
        Ok(command)
    }

    /// Checks that the script succeeds and prints these words.
    pub fn says(&self, script: &str, expected: &str) -> Result<()> {
        let limit = DEADLINE.as_secs().to_string();
        let output = self
            .command("timeout")?
            .args(["-sKILL", &limit, "sh", "-ec", script])
            .output()?;
        let words = String::from_utf8_lossy(&output.stdout);
        ensure!(
            output.status.success() && words.split_whitespace().eq(expected.split_whitespace()),
            "{script}\nshould say {expected:?}: {output:?}"
        );
        Ok(())
    }

    /// Repeats the script until it prints these words.
    pub fn soon(&self, script: &str, expected: &str) -> Result<()> {
        eventually(script, DEADLINE, || self.says(script, expected))
    }
}
