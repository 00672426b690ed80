//! Commands that would lose or expose something are refused, and their printed cures work. Needs root.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::{Cluster, Story};

use crate::backup::has;

/// The volume `local` binds a directory of the host, so it gets no claim.
const FILE: &str = r#"
services:
  db:
    image: busybox
    command: sleep 1d
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 200ms}}
    networks: [inner]
    volumes: ["${DATA:-old}:/data", "local:/local"]
networks:
  inner: {internal: "${CLOSED:-false}", name: "${NETWORK:-first}"}
volumes:
  old:
  new:
  local: {driver_opts: {type: none, o: bind, device: "$HOME/local"}}
"#;

#[test]
fn a_refusal_changes_nothing_and_its_cure_works() -> Result<()> {
    let story = Story::begin("refusals and their cures");
    let cluster = Cluster::builder().managers(1).start()?;
    let reader = Reader::new(&cluster)?;
    let refused = |script: &str| reader.sh(&format!("! {script}"));
    let deploy = "starling stack deploy --resolve-image never --detach=false -c shop.yaml shop";
    let exec =
        |script: &str| reader.sh(&format!("starling service exec shop_db sh -ec '{script}'"));
    fs::write(reader.dir().join("shop.yaml"), FILE)?;
    reader.sh(&format!(
        "mkdir local backups; echo correct horse battery staple | starling backup set $PWD/backups --passphrase-file -; {deploy}"
    ))?;
    exec("echo first >/data/row")?;

    story.step("a misspelled label", || {
        let update = "starling service update --detach --label-add";
        has(
            &refused(&format!("{update} starling.bakup=every=1h shop_db"))?,
            "starling.backup",
        )
    })?;
    story.step("a backup that would lack a volume", || {
        let backup = format!("DATA=new {deploy} --backup");
        has(&refused(&backup)?, "`--accept shop_local:no-backup`")?;
        has(&exec("cat /data/row")?, "first")?;
        reader.sh(&format!("{backup} --accept shop_local:no-backup"))?;
        exec("echo second >/data/row")
    })?;
    story.step("a script's rollback to another volume", || {
        for command in ["service rollback shop_db", "stack rollback shop"] {
            has(
                &refused(&format!("starling {command}"))?,
                "or --yes to switch",
            )?;
        }
        has(&exec("cat /data/row")?, "second")?;
        reader.sh("starling stack rollback --yes shop")?;
        has(&exec("cat /data/row")?, "first")
    })?;
    story.step(
        "a restore that would leave a volume newer than the others",
        || {
            exec("echo mistake >/data/row")?;
            let restore = "starling stack restore --yes --at $(date -u +%FT%TZ) shop";
            has(&refused(restore)?, "name them after the stack: old")?;
            reader.sh(&format!("{restore} old"))?;
            has(&exec("cat /data/row")?, "first")
        },
    )?;
    story.step("a network that is to be internal", || {
        has(&refused(&format!("CLOSED=true {deploy}"))?, "a new `name`")?;
        reader.sh(&format!("CLOSED=true NETWORK=second {deploy}"))?;
        let routes = exec("ip route")?;
        ensure!(!routes.contains("default"), "{routes}");
        Ok(())
    })?;
    cluster.take_down()
}
