//! What the programs of a protected stack see: their names, and their settings among their data. Needs root.

use std::fs;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::{Cluster, Story, eventually};
use test_support::DEADLINE;

use crate::backup::has;

/// `db` starts as the images of databases do. `side` has the same directory without `db`'s own file in it, and
/// is slow to stop the first time.
const FILE: &str = r#"
x-base: &base
  image: busybox
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 200ms}}
services:
  db:
    <<: *base
    command: [sh, -ec, "ls /data/conf >/began; stat -c %u /data/db.ini >/owner; chown -R 70 /data /one; chmod -R go+w /data /one; hostname >>/data/names; exec sleep 1d"]
    volumes: ["./data:/data", "./one:/one", "./one:/data/own"]
    depends_on: {init: {condition: service_started}}
  side:
    <<: *base
    command: [sh, -c, "trap 'test -e /data/stopping && exit; touch /data/stopping' TERM; while :; do sleep 1d & wait; done"]
    stop_signal: SIGTERM
    stop_grace_period: 6s
    volumes: ["./data:/data"]
  init:
    <<: *base
    command: "true"
"#;

const CHECKOUT: &str = "mkdir -p app/data/conf; cd app; mv ../compose.yaml .; echo one >one
    echo setting | tee data/db.ini data/conf/goes data/conf/goes-later; git init -q; git add .
    tar -C data -c --owner 33 db.ini | starling volume import --label com.docker.stack.namespace=shop shop_dir.data";

#[test]
fn names_and_settings_behave_as_under_compose() -> Result<()> {
    let story = Story::begin("the names and settings of a protected stack");
    let cluster = Cluster::builder().managers(3).start()?;
    let reader = Reader::new(&cluster)?;
    let sh = |script: &str| reader.sh(&format!("cd app; {script}"));
    let deploy =
        "starling stack deploy --resolve-image never --protect --prune --detach=false shop";
    let exec = |service: &str, script: &str| {
        sh(&format!(
            "starling service exec shop_{service} sh -ec '{script}'"
        ))
    };
    let problems = || sh("starling swarm doctor 2>&1 || true");
    fs::write(reader.dir().join("compose.yaml"), FILE)?;
    reader.sh(CHECKOUT)?;

    let name = story.step("settings survive chown, and accept no write", || {
        sh(deploy)?;
        let db = "for file in /one /data/db.ini /data/own; do if (echo lost >$file) 2>/dev/null; then exit 1; fi; done";
        has(&exec("db", &format!("{db}; cat /owner /one /data/db.ini"))?, "33\none\nsetting")?;
        let name = exec("db", "hostname")?.trim().to_owned();
        exec("side", &format!("for it in shop-db-1 shop_db_1 {name}; do ping -c 1 $it; done"))?;
        Ok(name)
    })?;
    story.step("a setting leaves nothing when it goes, and is listed if it hides data", || {
        exec("db", "echo users >/data/users.json; : >/data/conf/empty")?;
        sh("starling service scale --detach shop_side=0")?;
        eventually("the signal", DEADLINE, || exec("db", "test -e /data/stopping"))?;
        sh("git rm -qf data/conf/goes; echo default >data/users.json; echo changed >data/db.ini; git add .")?;
        sh(&format!("sed -i s/service_started/service_completed_successfully/ compose.yaml; {deploy}"))?;
        has(&exec("db", "echo = $(cat /began) =")?, "= empty goes-later =")?;
        let listed = "other content: users.json in volume shop_dir.data";
        // The file that was imported had the content of its setting, and would be named first.
        eventually("the problem", DEADLINE, || has(&problems()?, listed))?;
        sh("starling run --rm -l starling.writes-with=shop -v shop_dir.data:/v busybox mv /v/users.json /v/users.json.old
            starling service update -f --detach=false shop_db; starling service update -f --detach=false shop_side")?;
        // The start of `side` has left the mount point of `db` alone.
        has(&exec("db", "cat /data/own /data/users.json /data/users.json.old")?, "one\ndefault\nusers")?;
        eventually("its end", DEADLINE, || {
            let problems = problems()?;
            ensure!(!problems.contains("other content"), "{problems}");
            Ok(())
        })
    })?;
    story.step("both hold on another host, and for a renamed service", || {
        let strict = "starling swarm what-if --strict";
        let refusal = "shop_db has /began outside of its mounts: mount a volume there, or deploy with `--accept db:files`";
        eventually("the standbys", DEADLINE, || has(&sh(&format!("! {strict}"))?, refusal))?;
        sh(&format!("{deploy} --accept db:files"))?;
        eventually("the accepted files", DEADLINE, || sh(strict))?;
        exec("db", "sync /data/names")?;
        let primary = sh("starling service ps -f desired-state=running --format {{.Node}} shop_db")?;
        cluster.host(primary.trim()).crash()?;
        let other = cluster.managers().find(|it| it.is_up()).context("no manager")?;
        let app = reader.dir().join("app");
        let sh = |script: &str| {
            cluster_tests::hosts::registries::sh(other, &format!("cd {}; {script}", app.display()))
        };
        eventually("the failover", DEADLINE, || has(&sh("starling service exec shop_db hostname")?, &name))?;
        sh(&format!("git rm -qf data/conf/goes-later; sed -i 's/^  db:/  postgres:/' compose.yaml; {deploy}"))?;
        let seen = sh("starling service exec shop_postgres sh -c 'echo = $(ls /data/conf; sort -u /data/names; hostname) ='")?;
        has(&seen, &format!("= empty {name} {name} ="))
    })?;
    cluster.take_down()
}
