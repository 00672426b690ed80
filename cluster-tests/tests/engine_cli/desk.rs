//! Our command line in a shell.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, IMAGE, eventually};

/// Steps take a fraction of a second; a debug build on busy cores is given much more.
pub(crate) const LIMIT: Duration = Duration::from_secs(60);

/// A host, and a shell in an empty directory in which `$S` is our command line and `$I` the image.
pub(crate) struct Desk {
    pub(crate) cluster: Cluster,
    pub(crate) dir: tempfile::TempDir,
}

impl Desk {
    pub(crate) fn new() -> Result<Desk> {
        Ok(Desk {
            cluster: Cluster::builder().without_swarm().start()?,
            dir: tempfile::tempdir()?,
        })
    }

    pub(crate) fn command(&self, program: &str) -> Result<Command> {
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
    pub(crate) fn says(&self, script: &str, expected: &str) -> Result<()> {
        let limit = LIMIT.as_secs().to_string();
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

    pub(crate) fn soon(&self, script: &str, expected: &str) -> Result<()> {
        eventually(script, LIMIT, || self.says(script, expected))
    }
}
