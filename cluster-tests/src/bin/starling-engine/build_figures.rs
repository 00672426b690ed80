//! Benchmarks of builds, Compose and stacks. Each part checks afterwards that the work was done.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{IMAGE, eventually};
use serde_json::json;

use crate::builders::Tool;
use crate::calls::LIMIT;
use crate::measure::{Part, Turn};

pub(crate) const PARTS: [(&str, Part<Tool>); 7] = [
    ("cached", cached),
    ("context", context),
    ("run", run),
    ("rust", rust),
    ("layer", layer),
    ("compose", compose),
    ("stack", stack),
];

impl Turn<'_, Tool> {
    fn size(&self, full: usize) -> usize {
        if self.options.tiny { 2 } else { full }
    }

    fn shell(&self, script: &str) -> Result<String> {
        self.options.shell(self.host, script)
    }

    fn expect(&self, script: &str, want: impl ToString) -> Result<()> {
        let (said, want) = (self.shell(script)?, want.to_string());
        ensure!(said == want, "{script} says {said:?}, not {want:?}");
        Ok(())
    }

    /// Runs a script `times` times and records its duration.
    fn repeat(&mut self, what: &str, times: usize, script: &str) -> Result<String> {
        let (host, tool) = (self.host, self.options);
        self.time(what, times, || {
            tool.shell(host, &format!("for i in {{1..{times}}}; do {script}; done"))
        })
    }

    fn write(&self, directory: &str, name: &str, text: &str) -> Result<()> {
        let directory = self.host.dir().join(directory);
        fs::create_dir_all(&directory)?;
        Ok(fs::write(directory.join(name), text)?)
    }

    /// Writes `app/compose.yaml`; returns the number of its services.
    fn application(&self) -> Result<usize> {
        let service =
            json!({"image": IMAGE, "command": ["sleep", "10000"], "stop_signal": "SIGKILL"});
        let services: BTreeMap<_, _> = (0..self.size(10))
            .map(|n| (format!("s{n}"), &service))
            .collect();
        self.write(
            "app",
            "compose.yaml",
            &format!("{:#}", json!({"version": "3.8", "services": services})),
        )?;
        Ok(services.len())
    }
}

fn cached(turn: &mut Turn<'_, Tool>) -> Result<()> {
    let (steps, times, mut file) = (turn.size(20), turn.size(5), "FROM base\n".to_owned());
    for n in 0..steps / 2 {
        turn.write("cached", &format!("f{n}"), &n.to_string())?;
        file += &format!("COPY f{n} /\nRUN cat /f{n} /proc/sys/kernel/random/uuid >>/all\n");
    }
    turn.write("cached", "Dockerfile", &file)?;
    let made = turn.shell(
        "build -t cached cached >/dev/null; tar -cf cached.tar -C cached .; run cached cat /all",
    )?;
    turn.repeat(
        &format!("{steps} steps, all cached; command line"),
        times,
        "build -t cached cached",
    )?;
    turn.expect("run cached cat /all", &made)?;
    if turn.options.has_daemon {
        let (api, tar) = (
            turn.host.api().within(LIMIT),
            fs::read(turn.host.dir().join("cached.tar"))?,
        );
        let post = |tag: &str| {
            api.upload(&format!("/build?t={tag}"), tar.clone())
                .map(drop)
        };
        post("first")?;
        turn.time(
            &format!("{steps} steps, all cached; POST /build"),
            times,
            || (0..times).try_for_each(|_| post("again")),
        )?;
        turn.expect("run again cat /all", turn.shell("run first cat /all")?)?;
    }
    Ok(())
}

fn context(turn: &mut Turn<'_, Tool>) -> Result<()> {
    let files = turn.size(10_000);
    if !turn.host.dir().join("context").exists() {
        for n in 1..files {
            turn.write(
                &format!("context/lib/{}", n / 100),
                &n.to_string(),
                &format!("{n:7}\n").repeat(256),
            )?;
        }
        turn.write("context", "main", "")?;
        turn.write("context", "whole", "FROM base\nCOPY . /app\n")?;
        turn.write(
            "context",
            "apart",
            "FROM base\nCOPY lib /app/lib\nCOPY main /app/\n",
        )?;
        turn.shell(
            "build -t whole -f context/whole context; build -t apart -f context/apart context",
        )?;
    }
    for (name, how) in [("whole", "one COPY of all"), ("apart", "a COPY of its own")] {
        let script =
            format!("echo $EPOCHREALTIME >context/main; build -t {name} -f context/{name} context");
        turn.repeat(
            &format!("one of {files} files of 2 kB changed; {how}"),
            1,
            &script,
        )?;
        turn.expect(
            &format!("run {name} cat /app/main"),
            turn.shell("cat context/main")?,
        )?;
    }
    Ok(())
}

fn run(turn: &mut Turn<'_, Tool>) -> Result<()> {
    let (steps, host, tool) = (turn.size(10), turn.host, turn.options);
    turn.write(
        "runs",
        "Dockerfile",
        &format!("FROM base\n{}", "RUN echo >>/lines\n".repeat(steps)),
    )?;
    turn.time(&format!("a RUN, in a build of {steps}"), steps, || {
        tool.shell(host, "build --no-cache -t runs runs")
    })?;
    turn.expect("run runs cat /lines | wc -l", steps)
}

fn rust(turn: &mut Turn<'_, Tool>) -> Result<()> {
    turn.repeat(
        "the Rust project, without cache",
        1,
        "build --no-cache -t greet rust",
    )?;
    turn.expect("run greet /usr/local/bin/greet | cut -c-5", "hello")
}

fn layer(turn: &mut Turn<'_, Tool>) -> Result<()> {
    let megabytes = turn.size(1000);
    // New bytes each time, without the time that a gigabyte of random ones takes.
    let fill = format!(
        "head -c 1000000 /dev/urandom >/part && cat {}>/large",
        "/part ".repeat(megabytes)
    );
    turn.write("layer", "Dockerfile", &format!("FROM base\nRUN {fill}\n"))?;
    turn.repeat(
        &format!("a layer of {megabytes} MB, from its RUN to an image"),
        1,
        "build --no-cache -t layer layer",
    )?;
    let bytes: usize = turn
        .repeat("that image, saved into a pipe", 1, "save layer | wc -c")?
        .parse()?;
    ensure!(bytes > megabytes * 1_000_000, "only {bytes} bytes");
    Ok(())
}

fn compose(turn: &mut Turn<'_, Tool>) -> Result<()> {
    if !turn.options.has_daemon {
        return Ok(());
    }
    let services = turn.application()?;
    let count = "-qf label=com.docker.compose.project=app | wc -l";
    turn.repeat(
        &format!("compose up -d, {services} services"),
        1,
        "compose -f app/compose.yaml up -d",
    )?;
    turn.expect(&format!("docker ps {count}"), services)?;
    turn.repeat("compose down", 1, "compose -f app/compose.yaml down")?;
    turn.expect(&format!("docker ps -a {count}"), 0)
}

fn stack(turn: &mut Turn<'_, Tool>) -> Result<()> {
    if !turn.options.has_daemon {
        return Ok(());
    }
    let services = turn.application()?;
    let deploy = "cli stack deploy --resolve-image never -c app/compose.yaml app";
    let running = "docker ps -qf label=com.docker.stack.namespace=app | sort";
    turn.shell(&format!(
        "docker node ls || docker swarm init --advertise-addr {}; {deploy}",
        turn.host.address()
    ))?;
    eventually("the stack runs", LIMIT / 5, || {
        turn.expect(&format!("{running} | wc -l"), services)
    })?;
    let before = turn.shell(running)?;
    turn.repeat(
        &format!("stack deploy, {services} services, no change"),
        turn.size(5),
        deploy,
    )?;
    turn.expect(running, before)
}
