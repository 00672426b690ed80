//! The logs of a protected stack outlive its host. Needs root.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::{Cluster, Host, Story, eventually};
use test_support::DEADLINE;

use crate::backup::has;

/// `db` crashes once, and then counts. `flood` writes as fast as it can for a moment.
const FILE: &str = r#"
x-common: &common
  image: busybox
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 200ms}, restart_policy: {delay: 100ms}}
services:
  db:
    <<: *common
    command: sh -c 'mkdir /data/once 2>/dev/null && { echo first crash >&2; exit 1; }; i=0; while sleep .2; do echo "tick $$((i+=1))"; done'
    volumes: ["data:/data"]
  flood:
    <<: *common
    command: sh -c 'until [ -e /go ]; do sleep .2; done; seq 100000; echo flood ends; sleep 1d'
volumes: {data: {}}
"#;
/// What a host keeps of one task by default.
const TASK_BYTES: u64 = 2 << 20;
/// How far a copy may lag on a busy machine, in ticks of 0.2 s.
const LAG: usize = 50;

/// The texts of the logs that a host keeps.
fn kept(host: &Host) -> Result<Vec<String>> {
    let files = fs::read_dir(host.dir().join("data/kept-logs"))?;
    files
        .map(|it| Ok(fs::read_to_string(it?.path())?))
        .collect()
}

fn ticks(logs: &str) -> Vec<usize> {
    let numbers = logs
        .lines()
        .filter_map(|it| it.split_once("| tick ")?.1.parse().ok());
    numbers.collect()
}

#[test]
fn a_standby_shows_the_last_lines_of_a_lost_host() -> Result<()> {
    let story = Story::begin("log copies");
    let cluster = Cluster::builder().workers(2).start()?;
    let (manager, reader) = (cluster.host("m1"), Reader::new(&cluster)?);
    fs::write(reader.dir().join("compose.yaml"), FILE)?;
    reader.sh(
        "starling node update --availability drain m1; starling stack deploy --protect=sync shop",
    )?;
    let name = reader.sh("starling service ps shop_flood --format '{{.Node}}'")?;
    let name = name.trim();
    let (primary, standby) = (
        cluster.host(name),
        cluster.host(if name == "w1" { "w2" } else { "w1" }),
    );
    let is_copied = |text: &str| eventually(text, DEADLINE, || has(&kept(standby)?.concat(), text));

    story.step("a flood leaves its last lines, within the size", || {
        is_copied("first crash")?;
        reader.sh("starling service exec shop_flood touch /go")?;
        is_copied("flood ends")?;
        let sizes = Vec::from_iter(kept(standby)?.iter().map(|it| it.len() as u64));
        ensure!(sizes.iter().all(|it| *it <= TASK_BYTES), "{sizes:?}");
        ensure!(kept(manager).is_err(), "a host without a standby has logs");
        Ok(())
    })?;
    story.step("a new leader goes on where the copy ends", || {
        manager.kill_daemon()?;
        std::thread::sleep(Duration::from_secs(1));
        manager.start()?;
        let logs = eventually("the logs", DEADLINE, || {
            reader.sh("starling service logs shop_db")
        })?;
        is_copied(&format!(
            "tick {}\\n",
            ticks(&logs).last().context("no tick")? + 5
        ))?;
        eventually("in step", DEADLINE, || {
            has(
                &reader
                    .sh("starling volume copies shop_data")?
                    .replace("not in step", ""),
                "in step",
            )
        })
    })?;
    let written = ticks(&reader.sh("starling service logs shop_db")?).len();
    primary.crash()?;
    let shows_them = |command: &str| {
        let logs = reader.sh(&format!("{command} 2>&1"))?;
        has(&logs, "first crash")?;
        let ticks = ticks(&logs);
        let copied = ticks.iter().zip(1..).take_while(|it| *it.0 == it.1).count();
        let repeats = ticks.iter().filter(|it| **it == 1).count();
        ensure!(
            copied + LAG >= written && repeats <= 2 && ticks.get(copied).is_none_or(|it| *it == 1),
            "of {written}: {logs}"
        );
        Ok(logs)
    };
    story.step("both clients show the lines, and name the host", || {
        let logs = eventually("the copies", DEADLINE, || {
            shows_them("starling service logs shop_db")
        })?;
        has(&logs, &format!("node {name} is not available"))?;
        has(&logs, &format!("@{name} "))?;
        has(
            &shows_them("starling stack logs shop")?,
            "lines are missing from this copy",
        )?;
        has(
            &manager.docker_words("service logs --tail 1 shop_flood", &[])?,
            "flood ends",
        )?;
        shows_them("{ timeout 3 starling service logs -f shop_db || true; }").map(drop)
    })?;
    story.step(
        "they outlast the host's removal, but not the stack's",
        || {
            eventually("the failover", DEADLINE, || {
                reader.sh("starling service exec shop_db true")
            })?;
            reader.sh(&format!("starling node rm --force {name}"))?;
            standby.kill_daemon().and_then(|()| standby.start())?;
            eventually("the copies", DEADLINE, || {
                shows_them("starling service logs shop_db")
            })?;
            reader.sh("starling stack rm shop")?;
            eventually("no logs", DEADLINE, || {
                ensure!(kept(standby)?.is_empty(), "some are left");
                Ok(())
            })
        },
    )?;
    cluster.take_down()
}
