//! `RUN` in builds: how commands run, what they see, and what is left of them.

mod commands;
mod faults;
mod layers;
mod mounts;

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Background, Host, IMAGE, eventually};
use test_support::DEADLINE;

/// A build context. Its image has the same name.
struct Project<'a> {
    host: &'a Host,
    name: &'a str,
    directory: PathBuf,
}

impl<'a> Project<'a> {
    fn new(host: &'a Host, name: &'a str) -> Result<Self> {
        let directory = host.dir().join(name);
        fs::create_dir(&directory)?;
        Ok(Self {
            host,
            name,
            directory,
        })
    }

    /// Runs a script in the context directory.
    fn shell(&self, script: &str) -> Result<String> {
        let script = format!("cd {}; umask 022; {script}", self.directory.display());
        let output = self.host.exec(&["sh", "-ec", &script])?;
        ensure!(
            output.status.success(),
            "{script}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?.trim_end().into())
    }

    /// Writes a Dockerfile of `steps` on the test image, and returns the CLI arguments that build it.
    /// Any command that fails also fails its step.
    fn prepare_build(&self, flags: &str, steps: &str) -> Result<Vec<String>> {
        let steps: Vec<&str> = steps.lines().map(str::trim_start).collect();
        let text = format!(
            "FROM {IMAGE} AS base\nSHELL [\"/bin/sh\", \"-exc\"]\nFROM base AS first\n{}\n",
            steps.join("\n")
        );
        fs::write(self.directory.join("Dockerfile"), text)?;
        let line = format!(
            "build --progress plain -t {} {flags} {}",
            self.name,
            self.directory.display()
        );
        Ok(line.split_whitespace().map(String::from).collect())
    }

    /// Builds `steps` and returns the progress output.
    fn build(&self, flags: &str, steps: &str) -> Result<String> {
        let output = self.host.try_cli(&self.prepare_build(flags, steps)?)?;
        let printed = String::from_utf8(output.stderr)?;
        ensure!(output.status.success(), "{printed}");
        Ok(printed)
    }

    fn expect_failure(&self, flags: &str, steps: &str, expected: &str) -> Result<String> {
        let printed = self
            .host
            .cli_refuses(&self.prepare_build(flags, steps)?.join(" "), &[])?;
        ensure!(printed.contains(expected), "no {expected:?} in {printed}");
        Ok(printed)
    }

    /// Starts a build in the background, and waits until it prints `expected`.
    fn spawn_build(&self, steps: &str, expected: &str) -> Result<Background> {
        let mut command = vec![self.host.binary()?.display().to_string()];
        command.extend(self.prepare_build("", steps)?);
        static NEXT: std::sync::atomic::AtomicU32 = std::sync::atomic::AtomicU32::new(0);
        let log = format!(
            "build{}",
            NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed)
        );
        let build = self.host.follow(&log, &command)?;
        eventually(expected, DEADLINE, || {
            ensure!(build.output().contains(expected), "{}", build.output());
            Ok(())
        })?;
        Ok(build)
    }

    /// Runs a script in a container of the built image.
    fn run(&self, script: &str) -> Result<String> {
        self.host.cli_words(
            &format!("run --rm --network none {} sh -ec", self.name),
            &[script],
        )
    }

    /// Lists the image's top layer, and checks that its tar and its directory match. The layer must have no whiteouts.
    fn top_layer(&self) -> Result<String> {
        let line = format!("image inspect {} --format", self.name);
        let layers = self
            .host
            .cli_words(&line, &["{{range .RootFS.Layers}}{{.}}{{end}}"])?;
        let top = layers.rsplit(':').next().unwrap_or_default();
        let packed = self.shell(&format!(
            "tar tf ../data/images/blobs/sha256/{top} | sed 's,/$,,' | sort | xargs"
        ))?;
        let on_disk = self.shell(&format!(
            "cd $(dirname $(grep -l {top} ../data/images/layers/*/layer.json | head -1))/diff; find -printf '%P\\n' | sort | xargs"
        ))?;
        ensure!(
            packed == on_disk,
            "the tar has {packed}, the directory {on_disk}"
        );
        Ok(packed)
    }

    fn ensure_no_leftovers(&self) -> Result<()> {
        eventually("nothing is left of the steps", DEADLINE, || {
            let processes = self.host.container_processes();
            ensure!(processes.is_empty(), "{processes:?}");
            let files = self.shell("cd ../data; find containers rootfs mounts trash images/tmp -mindepth 1 -maxdepth 1")?;
            ensure!(files.is_empty(), "{files}");
            let joined = self
                .host
                .cli_words("network inspect bridge --format", &["{{len .Containers}}"])?;
            ensure!(joined == "0", "{joined} are on the network");
            Ok(())
        })
    }
}
