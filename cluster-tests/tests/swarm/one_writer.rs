//! The managers keep a protected stack whole, whichever client writes. The leader's tests have the rules. Needs root.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::{Cluster, Story, eventually};
use test_support::DEADLINE;

use crate::backup::has;

/// Each task notes its start, and its end a second after it is told to stop.
const FILE: &str = r#"
services:
  db:
    image: busybox
    command: [sh, -c, "trap 'sleep 1; echo end >>/data/log; exit' TERM; echo start >>/data/log; sleep 1d & wait"]
    volumes: ["data:/data"]
    deploy: {update_config: {monitor: 200ms}}
volumes:
  data: {name: pgdata}
"#;

#[test]
fn no_client_adds_a_writer_or_drops_the_protection() -> Result<()> {
    let story = Story::begin("one writer");
    let cluster = Cluster::builder().managers(2).start()?;
    let mut reader = Reader::new(&cluster)?;
    reader.host = cluster.follower()?.name().into();
    let says = |script: &str, text: &str| has(&reader.sh(script)?, text);
    let refuses = |script: &str, text: &str| says(&format!("! {script}"), text);
    let log_is = |service: &str, expected: &str| {
        let read = format!("starling service exec {service} cat /data/log");
        eventually("the log", DEADLINE, || {
            let log = Vec::from_iter(reader.sh(&read)?.lines().map(str::to_owned)).join(" ");
            ensure!(log == expected, "{log}");
            Ok(())
        })
    };
    let deploy = "stack deploy --resolve-image never --detach=false";
    let released = test_support::released("0.7.0");
    let clients = released.iter().map(|it| it.display().to_string());
    let clients = Vec::from_iter(clients.chain(["starling".into()]));
    fs::write(reader.dir().join("compose.yaml"), FILE)?;
    reader.sh(&format!(
        "mkdir backups; echo correct horse battery | starling backup set $PWD/backups --passphrase-file -
         starling {deploy} --protect shop"
    ))?;
    log_is("shop_db", "start")?;

    story.step("Docker's client changes no service", || {
        let docker = "docker stack deploy --resolve-image never -c";
        refuses(&format!("{docker} compose.yaml shop"), "stack shop is protected")?;
        reader.sh("sed 's/^services:/&\\n  new: {image: busybox}/; /^  db:/,$d' compose.yaml >new.yaml")?;
        refuses(&format!("{docker} new.yaml shop"), "create shop_new")?;
        refuses(&format!("{docker} compose.yaml other"), "beside shop_db")?;
        reader.sh("docker service update -d --label-add a=b shop_db && docker service rollback -d shop_db")?;
        log_is("shop_db", "start")
    })?;
    story.step(
        "no container gets an empty twin, or writes beside the task",
        || {
            let on_own = reader.sh(
                "starling service ps --filter desired-state=running --format '{{.Node}}' shop_db",
            )?;
            let (own, other): (Vec<_>, Vec<_>) =
                cluster.hosts().partition(|it| it.name() == on_own.trim());
            let (own, other) = (own[0], other[0]);
            let run = "run --rm -v pgdata:/data:ro busybox cat /data/log";
            has(&own.docker_words(run, &[])?, "start")?;
            for command in [run, "volume create pgdata"] {
                has(
                    &other.docker_refuses(command, &[])?,
                    "'starling volume export pgdata'",
                )?;
            }
            ensure!(!other.docker_words("volume ls -q", &[])?.contains("pgdata"));
            let task = own.docker_words("ps -q --filter name=shop_db", &[])?;
            for mount in [
                "-v pgdata:/data".into(),
                format!("--volumes-from {}", task.trim()),
            ] {
                let refusal = own.docker_refuses(&format!("run --rm {mount} busybox true"), &[])?;
                has(&refusal, "label starling.writes-with=shop_db")?;
                own.docker_words(
                    &format!("run --rm -l starling.writes-with=shop_db {mount} busybox true"),
                    &[],
                )?;
            }
            Ok(())
        },
    )?;
    story.step("a restored copy gets its own volume", || {
        eventually("a backup", DEADLINE, || reader.sh("starling volume backup create pgdata"))?;
        says("starling stack restore --at 0s --as old shop", "`name: old_pgdata`")?;
        refuses(&format!("starling {deploy} --protect old"), "volumes.data: ")?;
        for client in &clients {
            refuses(&format!("{client} {deploy} --dry-run third"), "beside shop_db")?;
        }
        reader.sh(&format!(
            "sed 's/name: pgdata/name: old_pgdata/' compose.yaml >old.yaml; starling {deploy} -c old.yaml old"
        ))?;
        log_is("old_db", "start start")?;
        log_is("shop_db", "start")
    })?;
    story.step(
        "a renamed service starts after the old one has ended",
        || {
            reader.sh("sed -i 's/^  db:/  store:/' compose.yaml")?;
            for client in &clients {
                refuses(&format!("{client} {deploy} shop"), "--prune")?;
            }
            reader.sh(&format!("starling {deploy} --prune --atomic shop"))?;
            log_is("shop_store", "start end start")
        },
    )?;
    cluster.take_down()
}
