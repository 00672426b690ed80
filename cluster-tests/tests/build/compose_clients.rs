//! Docker's two Compose programs against our daemon, and beside our own.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Host};

/// For one command on a busy machine.
const LIMIT_SECONDS: u32 = 120;

const DOCKERFILE: &str =
    "FROM starling-test:1\nRUN mkdir /www && echo built >/www/index.html\nVOLUME /scratch\n";
const FILE: &str = r#"
services:
  db:
    build: .
    image: shop-db
    command: sh -c 'echo listening; exec httpd -f -h /www'
    init: true
    environment: [ROUND]
    volumes: [data:/data]
    ports: ["8080:80"]
    secrets: [word]
    healthcheck: {test: wget -q -O /dev/null 127.0.0.1, interval: 200ms, retries: 50}
  once:
    image: starling-test:1
    command: wget -q -O - db
    depends_on: {db: {condition: service_healthy}}
  web:
    image: starling-test:1
    command: sleep 600
    init: true
    depends_on: {once: {condition: service_completed_successfully}}
volumes:
  data:
secrets:
  word: {file: ./word}
"#;

/// A project in a directory of a host.
struct Shop<'a>(&'a Host);

impl<'a> Shop<'a> {
    fn on(host: &'a Host) -> Result<Self> {
        let dir = host.dir().join("shop");
        fs::create_dir(&dir)?;
        fs::write(dir.join("Dockerfile"), DOCKERFILE)?;
        fs::write(dir.join("compose.yaml"), FILE)?;
        fs::write(dir.join("word"), "sesame")?;
        Ok(Shop(host))
    }

    /// Runs a line inside of the host, and gives both of its streams.
    fn run(&self, tool: &str, line: &str) -> Result<String> {
        let dir = self.0.dir().display();
        let line = format!(
            "cd {dir}/shop && DOCKER_CONFIG={dir}/client timeout {LIMIT_SECONDS} env {tool} {line} 2>&1"
        );
        let output = self.0.exec(&["sh", "-c", &line])?;
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(output.status.success(), "{line}: {}\n{said}", output.status);
        Ok(said)
    }

    fn says(&self, tool: &str, line: &str, text: &str) -> Result<()> {
        let said = self.run(tool, line)?;
        ensure!(said.contains(text), "{tool} {line}: no {text:?} in\n{said}");
        Ok(())
    }

    /// Ids of all containers, when there are as many of them, of volumes and of networks as said.
    fn has(&self, expected: [usize; 3]) -> Result<String> {
        let lists = ["ps -aq", "volume ls -q", "network ls -q -f type=custom"];
        for (list, count) in lists.into_iter().zip(expected) {
            let found = self.0.cli_words(list, &[])?;
            ensure!(
                found.lines().count() == count,
                "{list}: not {count}:\n{found}"
            );
        }
        self.0.cli_words(lists[0], &[])
    }

    /// `up` has nothing to do, and both volumes have what was written to them.
    fn is_settled(&self, tool: &str) -> Result<()> {
        let before = self.has([3, 2, 1])?;
        let said = self.run(tool, "up -d")?;
        ensure!(self.has([3, 2, 1])? == before, "{tool} recreated:\n{said}");
        self.says(
            tool,
            "exec -T db cat /data/word /scratch/word",
            "sesamesesame",
        )
    }
}

fn a_day_with(theirs: &str) -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let shop = Shop::on(cluster.host("m1"))?;
    shop.run(theirs, "up -d --build --scale web=2")?;
    shop.has([4, 2, 1])?;
    shop.says(theirs, "ps", "8080->80/tcp")?;
    shop.says(theirs, "logs once", "built")?;
    shop.says(theirs, "top web", "sleep 600")?;
    shop.says(theirs, "run --rm -T --no-deps once", "built")?;
    shop.run(
        theirs,
        "exec -T db sh -c 'tee /data/word /scratch/word </run/secrets/word'",
    )?;
    shop.run(theirs, "restart db")?;
    shop.run(theirs, "stop")?;
    shop.says(theirs, "up --exit-code-from once once", "built")?;

    let theirs = &format!("ROUND=2 {theirs}");
    shop.run(theirs, "up -d --scale web=1")?;
    shop.says(theirs, "exec -T db env", "ROUND=2")?;
    shop.is_settled(theirs)?;

    let ours = &format!("ROUND=2 {} compose", shop.0.binary()?.display());
    for tool in [ours, theirs] {
        shop.says(tool, "logs db", "listening")?;
        shop.run(tool, "up -d")?;
        shop.is_settled(tool)?;
    }
    shop.run(ours, "down -v")?;
    shop.has([0, 0, 0])?;

    // Now Starling creates the network and the volume, too.
    shop.run(ours, "up -d")?;
    shop.run(
        theirs,
        "exec -T db sh -c 'tee /data/word /scratch/word </run/secrets/word'",
    )?;
    shop.run(theirs, "up -d")?;
    shop.is_settled(theirs)?;
    shop.run(theirs, "down -v")?;
    ensure!(shop.0.cli_words("ps -aq", &[])?.trim().is_empty());
    cluster.take_down()
}

#[test]
fn debians_docker_compose() -> Result<()> {
    a_day_with("docker-compose")
}

#[test]
fn todays_compose() -> Result<()> {
    let Ok(plugins) = std::env::var("STARLING_DOCKER_PLUGINS") else {
        test_support::not_checked("STARLING_DOCKER_PLUGINS names no directory with docker-compose");
        return Ok(());
    };
    a_day_with(&format!("{plugins}/docker-compose"))
}
