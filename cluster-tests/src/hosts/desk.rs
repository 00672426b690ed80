//! Our command line in a shell.

use std::process::Command;

use super::{Cluster, IMAGE, eventually};
use anyhow::{Result, ensure};
use test_support::DEADLINE;

/// A host, and a shell in an empty directory in which `$S` is our command line and `$I` the image.
pub struct Desk {
    /// One host without a swarm.
    pub cluster: Cluster,
    /// The shell's directory.
    pub dir: tempfile::TempDir,
}

impl Desk {
    /// Starts the host.
    pub fn new() -> Result<Desk> {
        Ok(Desk {
            cluster: Cluster::builder().without_swarm().start()?,
            dir: tempfile::tempdir()?,
        })
    }

    /// A program with the directory and the variables of the shell.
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

    /// The script succeeds and prints these words.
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
