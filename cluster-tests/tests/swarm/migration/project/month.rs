//! A team's month as the README teaches it: a move, five releases of which one is bad, a lost host and a dropped table.
//! It prints each command with its output, and counts them.

use std::cell::Cell;
use std::fs;

use anyhow::{Context, Result};
use cluster_tests::hosts::manual::{REPOSITORY, Reader};
use cluster_tests::hosts::{Api, Cluster, eventually};
use test_support::DEADLINE;

use super::{docker, dockerd, has_all, socket};
use crate::standbys::program_directories;

const FILE: &str = r#"
x-app: &app
  build: .
  stop_signal: SIGKILL
  volumes: BINDS
  environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: "${PASSWORD}"}
services:
  web: {<<: *app, command: sh /app/serve, ports: ["8080:8000"], depends_on: [db]}
  worker: {<<: *app, command: sleep 1d, profiles: [jobs]}
  db:
    image: postgres:17
    stop_signal: SIGINT
    environment: {POSTGRES_PASSWORD: "${PASSWORD}"}
    volumes: ["data:/var/lib/postgresql/data"]
volumes: {data: {}}
"#;
const SOURCES: &str = r"printf 'FROM postgres:17\nRUN mkdir /tmp/www\nCOPY serve /app/\nRUN cp /app/serve /tmp/www\n' >Dockerfile
    echo 'echo serving; exec httpd -f -p 8000 -h /www' >serve; echo .env >.gitignore; echo PASSWORD=apples >.env
    git init -q; git add .; git -c user.name=a -c user.email=a@a commit -qm first";
const FILES: &str = "-c compose.yaml -c compose.prod.yaml --profile jobs";

/// `STARLING_DEPLOY_FLAGS` adds flags to each release, to count those of another version.
#[test]
#[ignore = "scripts/slow team-month"]
fn a_teams_month() -> Result<()> {
    let packages = std::env::var("STARLING_DOCKERD").context("set STARLING_DOCKERD")?;
    let plugins =
        std::env::var("STARLING_DOCKER_PLUGINS").context("set STARLING_DOCKER_PLUGINS")?;
    let flags = std::env::var("STARLING_DEPLOY_FLAGS").unwrap_or_default();
    let cluster = Cluster::builder()
        .managers(3)
        .workers(1)
        .without_swarm()
        .without_image()
        .start()?;
    let (m1, old) = (cluster.host("m1"), cluster.host("w1"));
    let dockerd = dockerd(old, packages.as_ref())?;
    m1.cli_words(
        &format!("swarm init --advertise-addr {}", m1.address()),
        &[],
    )?;
    let token = m1.cli_words("swarm join-token -q manager", &[])?;
    for host in cluster.managers().skip(1) {
        host.cli_words(
            &format!("swarm join --token {token} {}:2377", m1.address()),
            &[],
        )?;
    }
    let mut reader = Reader::without_image(&cluster)?;
    reader.stand_in("ssh://old", format!("unix://{}", socket(old).display()));
    let checkout = reader.dir().join("shop");
    let binds = Vec::from_iter(program_directories().map(|it| format!("{it}:{it}:ro")));
    let binds = serde_json::to_string(&binds)?;
    fs::create_dir(&checkout)?;
    fs::write(checkout.join("compose.yaml"), FILE.replace("BINDS", &binds))?;
    fs::write(
        checkout.join("compose.prod.yaml"),
        format!("services: {{db: {{volumes: {binds}}}}}"),
    )?;
    reader.sh(&format!(
        "mkdir backups; echo the-passphrase-of-the-shop | starling backup set $PWD/backups --passphrase-file -; cd shop; {SOURCES}"
    ))?;
    eventually("dockerd answers", DEADLINE, || {
        Api::new(&socket(old)).get("/version")
    })?;
    docker(
        old,
        &format!(
            r"PATH={plugins}:$PATH; sed 's/-c .STOPSIGNAL [A-Z]*.//' '{REPOSITORY}/scripts/lib/postgres-image' | sh -s docker bare; cp -r '{}' shop; cd shop
        for name in web worker; do
            id=$(docker create postgres:17); tar -c --transform 's,^,app/,' serve | docker cp - $id:/; docker commit $id shop-$name; docker rm $id
        done
        docker-compose -f compose.yaml -f compose.prod.yaml --profile jobs up -d --no-build
        until docker exec shop-db-1 pg_isready -h 127.0.0.1; do sleep 1; done",
            checkout.display()
        ),
    )?;

    let (commands, lines) = (Cell::new(0), Cell::new(0));
    let quietly = |script: &str| reader.sh(&format!("cd shop; {script}"));
    let types = |line: &str| {
        let said = quietly(line)?;
        println!("$ {line}\n{said}");
        commands.set(commands.get() + 1);
        lines.set(lines.get() + said.lines().count());
        anyhow::Ok(said)
    };
    let count = |part: &str| {
        println!(
            "== {part}: {} commands, {} lines",
            commands.take(),
            lines.take()
        )
    };
    let sql = |query: &str| {
        let command = format!("starling service exec shop_db psql -U postgres -tAc '{query}'");
        eventually(query, DEADLINE, || quietly(&command))
    };

    types("starling migrate --from ssh://old --check shop")?;
    types("starling migrate --from ssh://old --deploy shop")?;
    count("the move");
    sql("insert into numbers values (42)")?;
    // The host that is lost below must not be the reader's.
    quietly("starling volume ls | grep 'shop_db on m[23]' || starling volume move shop_data m2")?;
    for number in 1..=5 {
        let (program, fails) = match number {
            3 => ("echo no module named orders; exit 1", "! "),
            _ => ("exec httpd -f -p 8000 -h /www", ""),
        };
        quietly(&format!(
            "echo 'echo release {number}; {program}' >serve; git -c user.name=a -c user.email=a@a commit -qam {number}"
        ))?;
        let build = if number == 1 && flags.is_empty() {
            "--build"
        } else {
            ""
        };
        types(&format!(
            "{fails}starling stack deploy {build} {} shop",
            flags.replace("FILES", FILES)
        ))?;
    }
    count("five releases");

    eventually("in step", DEADLINE, || {
        has_all(&quietly("starling volume ls")?, &[" in step on"])
    })?;
    let host =
        quietly("starling service ps shop_db --filter desired-state=running --format '{{.Node}}'")?;
    cluster.host(host.trim()).crash()?;
    has_all(&sql("select * from numbers")?, &["42"])?;
    types("starling swarm doctor || true")?;
    let logs = types("starling stack logs shop web || true")?;
    println!(
        "== the log of the bad release is there: {}",
        logs.contains("no module")
    );
    count("a lost host");

    eventually("a backup", DEADLINE, || {
        quietly("starling volume backup create shop_data")
    })?;
    let before = quietly("sleep 1; date -u +%FT%TZ; sleep 1")?;
    sql("drop table numbers")?;
    let said = types(&format!(
        "starling stack restore --at {} --as before --start shop",
        before.trim()
    ))?;
    eventually("the copy", DEADLINE, || {
        quietly("starling service exec before_db pg_isready")
    })?;
    types("starling service exec before_db pg_dump -U postgres -t numbers >../numbers.sql")?;
    types(
        "starling service exec -i shop_db psql -U postgres -q -1 -v ON_ERROR_STOP=1 -f - <../numbers.sql",
    )?;
    let removal = said
        .lines()
        .find_map(|it| it.strip_prefix("to remove it: "));
    types(removal.context("no command removes the copy")?)?;
    count("a dropped table");
    has_all(&sql("select * from numbers")?, &["42"])?;
    drop(dockerd);
    cluster.take_down()
}
