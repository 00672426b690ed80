//! `starling compose` on one host. Needs root and busybox.

mod as_docker;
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

fn with_app(test: impl FnOnce(&Cluster, &App<'_>) -> Result<()>) -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    test(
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

    /// Writes `compose.yaml`, with an `*idle` anchor for a sleeping service that stops immediately.
    fn write_compose_file(&self, text: &str) -> Result<()> {
        self.write(
            "compose.yaml",
            &format!("x-idle: &idle {{image: IMAGE, init: true, command: sleep 600}}\n{text}"),
        )
    }

    fn command_line(&self, args: &str) -> String {
        format!("compose -f {}/compose.yaml {args}", self.dir.display())
    }

    /// Runs `compose ARGS` and returns stdout.
    fn compose(&self, args: &str) -> Result<String> {
        Ok(self
            .host
            .cli_words(&self.command_line(args), &[])?
            .trim()
            .to_owned())
    }

    /// Runs `compose ARGS`, checks the exit code, and returns stdout and stderr.
    fn expect_exit(&self, code: i32, args: &str) -> Result<String> {
        let output = self
            .host
            .try_cli(&Vec::from_iter(self.command_line(args).split(' ')))?;
        let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(
            output.status.code() == Some(code),
            "{args}: {}: {printed}",
            output.status
        );
        Ok(printed)
    }

    fn shell(&self, service: &str, script: &str) -> Result<String> {
        let line = self.command_line(&format!("exec {service} sh -c"));
        Ok(self.host.cli_words(&line, &[script])?.trim().to_owned())
    }

    fn spawn(&self, name: &str, args: &str) -> Result<Background> {
        let line = format!(
            "{} {}",
            self.host.binary()?.display(),
            self.command_line(args)
        );
        self.host.follow(name, &Vec::from_iter(line.split(' ')))
    }

    fn states(&self) -> Result<String> {
        Ok(self
            .compose("ps -a --format {{.Name}}={{.State}}")?
            .replace('\n', " "))
    }
}

fn ensure_contains(text: &str, part: &str) -> Result<()> {
    ensure!(text.contains(part), "no {part:?} in:\n{text}");
    Ok(())
}

fn wait_for_output(program: &Background, part: &str) -> Result<()> {
    eventually(part, DEADLINE, || ensure_contains(&program.output(), part))
}
