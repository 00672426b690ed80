//! Docker's two Compose implementations against Starling's daemon, alternating with `starling compose`.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Host};

/// The time limit for one command on a busy machine.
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

    /// Runs a command line on the host, and returns stdout and stderr.
    fn run(&self, tool: &str, line: &str) -> Result<String> {
        let dir = self.0.dir().display();
        let line = format!(
            "cd {dir}/shop && DOCKER_CONFIG={dir}/client timeout {LIMIT_SECONDS} env {tool} {line} 2>&1"
        );
        let output = self.0.exec(&["sh", "-c", &line])?;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(
            output.status.success(),
            "{line}: {}\n{printed}",
            output.status
        );
        Ok(printed)
    }

    fn ensure_prints(&self, tool: &str, line: &str, text: &str) -> Result<()> {
        let printed = self.run(tool, line)?;
        ensure!(
            printed.contains(text),
            "{tool} {line}: no {text:?} in\n{printed}"
        );
        Ok(())
    }

    /// Checks the numbers of containers, volumes and networks, and returns the container IDs.
    fn ensure_counts(&self, expected: [usize; 3]) -> Result<String> {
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

    /// Checks that `up` recreates nothing, and that both volumes still have their data.
    fn ensure_up_to_date(&self, tool: &str) -> Result<()> {
        let before = self.ensure_counts([3, 2, 1])?;
        let printed = self.run(tool, "up -d")?;
        ensure!(
            self.ensure_counts([3, 2, 1])? == before,
            "{tool} recreated:\n{printed}"
        );
        self.ensure_prints(
            tool,
            "exec -T db cat /data/word /scratch/word",
            "sesamesesame",
        )
    }
}

fn check_lifecycle_with(docker_compose: &str) -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let shop = Shop::on(cluster.host("m1"))?;
    shop.run(docker_compose, "up -d --build --scale web=2")?;
    shop.ensure_counts([4, 2, 1])?;
    shop.ensure_prints(docker_compose, "ps", "8080->80/tcp")?;
    shop.ensure_prints(docker_compose, "logs once", "built")?;
    shop.ensure_prints(docker_compose, "top web", "sleep 600")?;
    shop.ensure_prints(docker_compose, "run --rm -T --no-deps once", "built")?;
    shop.run(
        docker_compose,
        "exec -T db sh -c 'tee /data/word /scratch/word </run/secrets/word'",
    )?;
    shop.run(docker_compose, "restart db")?;
    shop.run(docker_compose, "stop")?;
    shop.ensure_prints(docker_compose, "up --exit-code-from once once", "built")?;

    let docker_compose = &format!("ROUND=2 {docker_compose}");
    shop.run(docker_compose, "up -d --scale web=1")?;
    shop.ensure_prints(docker_compose, "exec -T db env", "ROUND=2")?;
    shop.ensure_up_to_date(docker_compose)?;

    let starling_compose = &format!("ROUND=2 {} compose", shop.0.binary()?.display());
    for tool in [starling_compose, docker_compose] {
        shop.ensure_prints(tool, "logs db", "listening")?;
        shop.run(tool, "up -d")?;
        shop.ensure_up_to_date(tool)?;
    }
    shop.run(starling_compose, "down -v")?;
    shop.ensure_counts([0, 0, 0])?;

    // Now Starling creates the network and the volume, too.
    shop.run(starling_compose, "up -d")?;
    shop.run(
        docker_compose,
        "exec -T db sh -c 'tee /data/word /scratch/word </run/secrets/word'",
    )?;
    shop.run(docker_compose, "up -d")?;
    shop.ensure_up_to_date(docker_compose)?;
    shop.run(docker_compose, "down -v")?;
    ensure!(shop.0.cli_words("ps -aq", &[])?.trim().is_empty());
    cluster.take_down()
}

#[test]
#[ignore = "each start of Compose 1 takes a second; scripts/slow tools"]
fn debians_docker_compose() -> Result<()> {
    check_lifecycle_with("docker-compose")
}

#[test]
fn the_compose_plugin_works() -> Result<()> {
    let Ok(plugins) = std::env::var("STARLING_DOCKER_PLUGINS") else {
        test_support::not_checked(
            "docker-plugins",
            "STARLING_DOCKER_PLUGINS names no directory with docker-compose",
        );
        return Ok(());
    };
    check_lifecycle_with(&format!("{plugins}/docker-compose"))
}
