//! `stack deploy --protect` with a file that knows nothing of swarms. The crate `compose` tests its decisions. Needs root.

use std::fs;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::{Cluster, Story, eventually};
use serde_json::Value;
use test_support::DEADLINE;

use crate::backup::has;

const FILE: &str = r#"
x-base: &base
  image: busybox
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 200ms}, rollback_config: {monitor: 200ms}}
services:
  web:
    <<: *base
    command: /run.sh
    environment: ["FORMAT={{ .Name }}"]
    volumes: ["./run.sh:/run.sh", "./site:/www:ro", "./data/uploads:/www/uploads", "./key:/www/private/key:ro"]
  db:
    <<: *base
    command: sleep 1d
    user: "1000"
    ulimits: {memlock: -1}
    volumes: ["./data:/data", /anonymous]
"#;

const CHECKOUT: &str = "mkdir -p app/site/private app/data/conf; cd app; mv ../compose.yaml .
    printf '#!/bin/sh\\nexec httpd -f -p 8000 -h /www\\n' >run.sh; chmod 755 run.sh
    echo first >site/index.html; ln -s index.html site/link; : >site/empty; echo hunter2 >key; chmod 600 key
    echo setting >data/conf/db.ini; git init -q; git add .; echo development >data/rows";

#[test]
fn an_unchanged_file_deploys_from_a_checkout_and_survives_its_host() -> Result<()> {
    let story = Story::begin("a protected stack");
    let cluster = Cluster::builder().managers(3).start()?;
    let reader = Reader::new(&cluster)?;
    let sh = |script: &str| reader.sh(&format!("cd app; {script}"));
    let says = |script: &str, text: &str| has(&sh(script)?, text);
    let deploy = "starling stack deploy --resolve-image never";
    fs::write(reader.dir().join("compose.yaml"), FILE)?;
    reader.sh(CHECKOUT)?;

    story.step("the plan has the decisions", || {
        let refused = format!("! {deploy} --protect shop 2>&1");
        says(&refused, "Git does not track (rows)")?;
        let plan = sh(&format!(
            "{deploy} --protect --accept data --dry-run --format json shop 2>/dev/null"
        ))?;
        ensure!(!plan.contains("hunter2"), "{plan}");
        let plan: Value = plan.parse()?;
        let decisions = plan["Decisions"].as_array().context("no decisions")?;
        let sources = Vec::from_iter(decisions.iter().map(|it| &it["Source"]));
        let expected = [
            "./data",
            "anonymous /anonymous",
            "./data",
            "./key",
            "./run.sh",
            "./site",
        ];
        ensure!(sources == expected, "{plan:#}");
        let warnings = plan["Warnings"].to_string();
        ensure!(warnings.matches("no destination").count() == 1, "{plan:#}");
        Ok(())
    })?;
    story.step("files arrive with their modes, and data stays behind", || {
        let first = format!("{deploy} --protect --accept data --https web=shop.example.com:8000 --atomic shop");
        says(&first, "volume shop_dir.data")?;
        let web = "cat /www/link /www/private/key; stat -c %a /www/private/key /www/empty; echo $FORMAT; ! touch /www/new && ! (echo >/run.sh)";
        says(&format!("starling service exec shop_web sh -c '{web}'"), "first\nhunter2\n600\n644\n{{ .Name }}")?;
        let db = "test ! -e /data/rows && cat /data/conf/db.ini && touch /data/conf/new && ! (echo >/data/conf/db.ini)";
        says(&format!("starling service exec shop_db sh -c '{db}'"), "setting")?;
        sh("starling service exec shop_web sh -c 'echo photo >/www/uploads/a'")?;
        says("starling service exec shop_db cat /data/uploads/a", "photo")?;
        says("starling route ls", "https://shop.example.com")
    })?;
    story.step(
        "a changed file replaces only its user, and a rollback returns it",
        || {
            let changed = sh(&format!(
                "echo second >site/index.html; {deploy} --atomic shop"
            ))?;
            has(&changed, "Updating service shop_web")?;
            ensure!(!changed.contains("Updating service shop_db"), "{changed}");
            let page = "starling service exec shop_web cat /www/index.html";
            says(page, "second")?;
            says(&format!("starling stack rollback shop; {page}"), "first")
        },
    )?;
    story.step("no write is lost with the host", || {
        eventually("the standbys", DEADLINE, || {
            sh("starling swarm what-if --strict")
        })?;
        sh("starling service exec shop_db sh -c 'echo row >/data/rows'")?;
        let primary =
            sh("starling service ps -f desired-state=running --format {{.Node}} shop_db")?;
        cluster.host(primary.trim()).crash()?;
        let other = cluster
            .managers()
            .find(|it| it.is_up())
            .context("no manager")?;
        eventually("the failover", DEADLINE, || {
            let db =
                other.cli_words("service exec shop_db cat /data/rows /data/conf/db.ini", &[])?;
            has(&db, "row\nsetting")?;
            let web = "service exec shop_web wget -qO- http://127.0.0.1:8000/uploads/a";
            has(&other.cli_words(web, &[])?, "photo")
        })
    })?;
    cluster.take_down()
}
