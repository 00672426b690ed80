//! What a visitor sees when a daemon stays dead. The absence limit and the interval of the health checks are an hour, so a
//! site that waits for either never returns. Needs root.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::{Cluster, Host, Story, eventually};
use test_support::{DEADLINE, expect_within};

use crate::backup::has;

/// As PHP does, `web` looks up `db` for each request. Its first probe fails, which would end it if that counted.
const SITE: &str = r#"
x-base: &base {image: busybox, stop_signal: SIGKILL, restart: always, deploy: {update_config: {monitor: 200ms}}}
services:
  db:
    <<: *base
    command: sh -c '[ -e /data/row ] || echo first >/data/row; exec httpd -f -p 8000 -h /data'
    volumes: ["data:/data"]
  web:
    <<: *base
    command:
      - sh
      - -ec
      - |
        mkdir -p /www/cgi-bin
        printf '#!/bin/sh\necho\ntimeout 3 wget -qO- http://db:8000/row\n' >/www/cgi-bin/row
        chmod +x /www/cgi-bin/row
        exec httpd -f -p 8000 -h /www
    healthcheck: {test: "test -e /probed || ! touch /probed", interval: 1h, retries: 1}
    ports: ["8080:8000"]
volumes: {data: {}}
"#;

const RESOLVER: &str = "starling-resolv";

/// The host and the ID of the task that is to run.
fn task<'a>(cluster: &'a Cluster, client: &Host, service: &str) -> Result<(&'a Host, String)> {
    let command = format!("service ps -f desired-state=running {service} --format");
    let said = client.cli_words(&command, &["{{.Node}} {{.ID}}"])?;
    let (host, id) = said.trim().split_once(' ').context("no task")?;
    let host = cluster.hosts().find(|it| it.name() == host);
    Ok((host.context("no node")?, id.to_owned()))
}

fn answers(through: &Host, row: &str) -> Result<()> {
    let url = format!("http://{}:8080/cgi-bin/row", through.address());
    eventually("the site answers", DEADLINE, || {
        let answer = through.exec(&["curl", "-sm", "1", &url])?;
        has(&String::from_utf8_lossy(&answer.stdout), row)
    })
}

fn resolvers(host: &Host) -> usize {
    let all = host.processes();
    all.iter().filter(|it| it.comm == RESOLVER).count()
}

#[test]
fn a_site_outlives_its_daemon_and_follows_its_database() -> Result<()> {
    let story = Story::begin("a dead daemon");
    let builder = Cluster::builder().managers(1).workers(2);
    let cluster = builder.daemon_args(&["--absence-limit", "1h"]).start()?;
    let (reader, m1) = (Reader::new(&cluster)?, cluster.host("m1"));
    fs::write(reader.dir().join("compose.yaml"), SITE)?;
    m1.cli_words("node drain m1", &[])?;

    story.step("only a first start with new data waits for its probe", || {
        let create = "service create -d --name new --stop-signal KILL --mount src=new,dst=/data";
        let check = "--health-cmd true --health-interval 1h busybox sleep 1d";
        m1.cli_words(&format!("{create} {check}"), &[])?;
        eventually("it runs", DEADLINE, || m1.cli_words("service exec new true", &[]))?;
        reader.sh("starling stack deploy --resolve-image never --detach=false --protect --spread shop")?;
        answers(m1, "first")?;
        has(&m1.cli_words("service ps new", &[])?, "Starting")?;
        m1.cli_words("service rm new", &[]).map(drop)
    })?;
    let (db, _) = task(&cluster, m1, "shop_db")?;
    let other = cluster.workers().find(|it| it.name() != db.name());
    let other = other.context("two workers")?;
    let move_web = |to: &Host, from: &Host| {
        m1.cli_words("node update --availability pause", &[from.name()])?;
        m1.cli_words("service update --force shop_web", &[])?;
        m1.cli_words("node activate", &[from.name()])?;
        let (host, id) = task(&cluster, m1, "shop_web")?;
        ensure!(host.name() == to.name(), "web runs on {}", host.name());
        Ok(id)
    };

    story.step("a task resolves names without its daemon", || {
        let before = move_web(other, db)?;
        ensure!(resolvers(other) == 0);
        other.kill_daemon()?;
        answers(m1, "first")?;
        ensure!(resolvers(other) == 1);
        other.start()?;
        cluster.wait_all_ready()?;
        answers(m1, "first")?;
        ensure!(resolvers(other) == 0, "{:#?}", other.processes());
        ensure!(task(&cluster, m1, "shop_web")?.1 == before);
        Ok(())
    })?;
    story.step("it is replaced when its database fails over", || {
        move_web(db, other)?;
        reader.sh("starling service exec shop_db sh -c 'echo second >/data/row'")?;
        eventually("the standby is in step", 2 * DEADLINE, || {
            has(&m1.cli_words("swarm what-if", &[])?, "loses no commit")
        })?;
        db.kill_daemon()?;
        let killed = Instant::now();
        eventually("web has moved", 2 * DEADLINE, || {
            let (host, _) = task(&cluster, m1, "shop_web")?;
            ensure!(host.name() == other.name());
            Ok(())
        })?;
        answers(m1, "second")?;
        expect_within(
            "the site's return",
            killed.elapsed(),
            Duration::from_secs(10),
        );
        db.start()?;
        eventually("the old tasks have stopped", DEADLINE, || {
            let left = db.container_processes();
            ensure!(left.is_empty(), "{left:#?}");
            Ok(())
        })
    })?;
    cluster.take_down()
}
