//! The files of builds: contexts, COPY, ADD and WORKDIR.

mod local;
mod remote;

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE};

/// A host with the context `app`, whose image is `app` too.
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

    /// What a script says in the context, on both streams. `build` builds the image.
    fn shell(&self, script: &str) -> Result<String> {
        let whole = format!(
            "exec 2>&1; cd {}; umask 022; build() {{ {} build --progress plain -t app \"$@\"; }}; {script}",
            self.directory().display(),
            self.host().binary()?.display()
        );
        let output = self.host().exec(&["sh", "-ec", &whole])?;
        let said = String::from_utf8_lossy(&output.stdout);
        ensure!(output.status.success(), "{script}: {said}");
        Ok(said.trim_end().into())
    }

    /// Writes a Dockerfile of these steps on the test image.
    fn steps(&self, steps: &str) -> Result<&Self> {
        let text = format!("FROM {IMAGE}\n{}\n", unindented(steps));
        fs::write(self.directory().join("Dockerfile"), text)?;
        Ok(self)
    }

    fn says(&self, script: &str, words: &str) -> Result<String> {
        let said = self.shell(script)?;
        ensure!(
            said.contains(words),
            "{script} does not say {words:?}: {said}"
        );
        Ok(said)
    }

    /// Checks what a script prints in the image.
    fn shows(&self, script: &str, want: &str) -> Result<()> {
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
