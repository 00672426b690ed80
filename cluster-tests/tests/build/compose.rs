//! `starling compose` on one host. Needs root and busybox.

mod commands;
mod foreground;
mod images;
mod updates;

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Background, Cluster, Host, IMAGE, eventually};
use test_support::DEADLINE;

/// A project `app` in a directory of its own.
struct App<'a> {
    host: &'a Host,
    dir: PathBuf,
}

fn story(tell: impl FnOnce(&Cluster, &App<'_>) -> Result<()>) -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    tell(
        &cluster,
        &App {
            host,
            dir: host.dir().join("app"),
        },
    )?;
    cluster.take_down()
}

impl App<'_> {
    fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.dir.join(name);
        fs::create_dir_all(path.parent().context("no directory")?)?;
        Ok(fs::write(path, text.replace("IMAGE", IMAGE))?)
    }

    /// `*idle` is a service that does nothing and stops at once.
    fn describe(&self, text: &str) -> Result<()> {
        self.write(
            "compose.yaml",
            &format!("x-idle: &idle {{image: IMAGE, init: true, command: sleep 600}}\n{text}"),
        )
    }

    fn line(&self, words: &str) -> String {
        format!("compose -f {}/compose.yaml {words}", self.dir.display())
    }

    /// Its standard output.
    fn compose(&self, words: &str) -> Result<String> {
        Ok(self
            .host
            .cli_words(&self.line(words), &[])?
            .trim()
            .to_owned())
    }

    /// All that it says.
    fn exits(&self, code: i32, words: &str) -> Result<String> {
        let output = self
            .host
            .try_cli(&Vec::from_iter(self.line(words).split(' ')))?;
        let said = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(
            output.status.code() == Some(code),
            "{words}: {}: {said}",
            output.status
        );
        Ok(said)
    }

    fn shell(&self, service: &str, script: &str) -> Result<String> {
        let line = self.line(&format!("exec {service} sh -c"));
        Ok(self.host.cli_words(&line, &[script])?.trim().to_owned())
    }

    fn begin(&self, name: &str, words: &str) -> Result<Background> {
        let line = format!("{} {}", self.host.binary()?.display(), self.line(words));
        self.host.follow(name, &Vec::from_iter(line.split(' ')))
    }

    fn states(&self) -> Result<String> {
        Ok(self
            .compose("ps -a --format {{.Name}}={{.State}}")?
            .replace('\n', " "))
    }
}

fn has(text: &str, part: &str) -> Result<()> {
    ensure!(text.contains(part), "no {part:?} in:\n{text}");
    Ok(())
}

fn says(program: &Background, part: &str) -> Result<()> {
    eventually(part, DEADLINE, || has(&program.output(), part))
}
