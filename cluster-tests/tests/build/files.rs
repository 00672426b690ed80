//! The files of builds: contexts, COPY, ADD and WORKDIR.

mod local;
mod remote;

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE};

/// A host with the build context `app`, whose image is also named `app`.
struct Project(Cluster);

impl Project {
    fn new() -> Result<Self> {
        let project = Self(Cluster::builder().without_swarm().start()?);
        fs::create_dir(project.directory())?;
        Ok(project)
    }

    fn host(&self) -> &Host {
        self.0.host("m1")
    }

    fn directory(&self) -> PathBuf {
        self.host().dir().join("app")
    }

    /// Runs a script in the context and returns stdout and stderr. The shell function `build` builds the image.
    fn shell(&self, script: &str) -> Result<String> {
        let full_script = format!(
            "exec 2>&1; cd {}; umask 022; build() {{ {} build --progress plain -t app \"$@\"; }}; {script}",
            self.directory().display(),
            self.host().binary()?.display()
        );
        let output = self.host().exec(&["sh", "-ec", &full_script])?;
        let printed = String::from_utf8_lossy(&output.stdout);
        ensure!(output.status.success(), "{script}: {printed}");
        Ok(printed.trim_end().into())
    }

    /// Writes a Dockerfile of these steps on the test image.
    fn write_dockerfile(&self, steps: &str) -> Result<&Self> {
        let text = format!("FROM {IMAGE}\n{}\n", unindented(steps));
        fs::write(self.directory().join("Dockerfile"), text)?;
        Ok(self)
    }

    fn ensure_prints(&self, script: &str, expected: &str) -> Result<String> {
        let printed = self.shell(script)?;
        ensure!(
            printed.contains(expected),
            "{script} did not print {expected:?}: {printed}"
        );
        Ok(printed)
    }

    /// Checks what a script prints in the image.
    fn ensure_image_prints(&self, script: &str, want: &str) -> Result<()> {
        let got = self
            .host()
            .cli_words("run --rm --network none -u 0 app sh -ec", &[script])?;
        ensure!(got.trim() == unindented(want), "{script}:\n{got}");
        Ok(())
    }

    fn layers(&self) -> Result<String> {
        Ok(self.host().api().get("/images/app/json")?["RootFS"].to_string())
    }
}

fn unindented(text: &str) -> String {
    text.trim()
        .lines()
        .map(str::trim_start)
        .collect::<Vec<_>>()
        .join("\n")
}
