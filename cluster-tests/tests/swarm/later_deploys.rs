//! Later deploys of a protected stack, with real Git and a real swarm. The crate `compose` tests the comparison. Needs root.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::{Cluster, Story};

use crate::backup::has;

const FILE: &str = r#"
services:
  web:
    image: busybox
    command: sleep 1d
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 200ms}}
    environment: ["KEY=${KEY:?}"]
    volumes: ["./conf:/conf:ro", "./wiki:/wiki", "./data:/data", "app:/app"]
volumes: {app: {}, uploads: {}, cache: {}}
"#;

const CHECKOUT: &str = r"export GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@a GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@a
    mkdir -p laptop/conf laptop/wiki laptop/data; mv compose.yaml laptop; cd laptop
    echo 1 >conf/site.ini; echo secret >conf/key; echo KEY=hunter2 >.env; printf '.env\nkey\nwiki\n' >.gitignore
    : >data/acme.json; echo page >wiki/page; git -C wiki init -q; git -C wiki add .
    git init -q; git add .; git commit -qm first; git clone -q . ../clone";

#[test]
fn a_pipeline_keeps_what_it_lacks_and_a_split_volume_keeps_its_files() -> Result<()> {
    let story = Story::begin("later deploys");
    let cluster = Cluster::builder().managers(1).start()?;
    let reader = Reader::new(&cluster)?;
    let deploy = "starling stack deploy --resolve-image never --detach=false shop";
    let exec =
        |script: &str| reader.sh(&format!("starling service exec shop_web sh -c '{script}'"));
    let refusal = |script: &str| reader.sh(&format!("{script} 2>&1 && exit 1; true"));
    fs::write(reader.dir().join("compose.yaml"), FILE)?;
    reader.sh(CHECKOUT)?;

    story.step(
        "only the project's repository tells settings from data",
        || {
            let first = format!("cd laptop; GIT_DIR=/nowhere {deploy} --protect");
            has(&refusal(&first)?, "Git does not track ./conf/key")?;
            reader.sh(&format!("{first} --upload conf/key --empty wiki"))?;
            exec("echo edited >/wiki/page && test -f /data/acme.json && echo certificate >/data/acme.json")?;
            let dubious = format!("cd laptop; chown 1234 .; {deploy}");
            has(&refusal(&dubious)?, "dubious ownership")
        },
    )?;
    story.step("a clone brings its change, and keeps the rest", || {
        let refused = refusal(&format!("cd clone; echo 2 >conf/site.ini; {deploy}"))?;
        has(&refused, "`--keep ./.env`")?;
        has(&refused, "`--keep ./conf`")?;
        let kept = format!("cd clone; {deploy} --keep .env --keep conf");
        has(&reader.sh(&kept)?, "Files: ./conf/site.ini (changed)")?;
        has(
            &exec("cat /conf/site.ini /conf/key /data/acme.json; echo $KEY")?,
            "2\nsecret\ncertificate\nhunter2",
        )?;
        has(&reader.sh(&kept)?, "Stack shop is up to date")?;
        let history = reader.sh("starling stack history --format json shop")?;
        ensure!(!history.contains("site.ini"), "{history}");
        Ok(())
    })?;
    story.step("a new volume inside of another is a loss only over files", || {
        exec("mkdir -p /app/up /app/cache/empty; cd /app/up; echo photo >a; ln a b; truncate -s 1G hole; chown -R 33 .")?;
        let split = r#"sed -i 's,"app:/app",&\, "uploads:/app/up"\, "cache:/app/cache",' compose.yaml"#;
        let kept = format!("{deploy} --keep .env --keep conf");
        let refused = refusal(&format!("cd clone; {split}; {kept}"))?;
        ensure!(!refused.contains("volume shop_cache"), "{refused}");
        let (_, line) = refused.split_once("to carry it over").unwrap_or_default();
        for command in line.split('`').skip(1).step_by(2).take(2) {
            reader.sh(command)?;
        }
        // The service is stopped now, so nothing tells that the other directory has no file.
        has(line, "and add `--accept shop_cache`, since /app/cache has no file")?;
        reader.sh(&format!("cd clone; {kept} --accept shop_cache"))?;
        let seen = exec("cd /app/up; cat b; stat -c %u:%h a; stat -c %s:%b hole; stat -c %u .")?;
        has(&seen, "photo\n33:2\n1073741824:0\n33")
    })?;
    story.step("after a rollback, the copy is out of date", || {
        reader.sh("starling stack rollback shop")?;
        exec("true")?;
        let again = refusal(&format!("cd clone; {deploy} --keep .env --keep conf"))?;
        has(&again, "volume shop_uploads, which is out of date")
    })?;
    story.step(
        "a directory moves into another, and then inside of it",
        || {
            reader.sh("cd clone; git checkout -q compose.yaml")?;
            for (from, to) in [("wiki", "data/wiki"), ("data/wiki", "data/site/pages")] {
                let kept = format!("cd clone; {deploy} --keep .env --keep conf");
                reader.sh(&format!("sed -i s,./{from}:,./{to}:, clone/compose.yaml"))?;
                let refused = refusal(&kept)?;
                let (_, line) = refused.split_once("to carry it over").unwrap_or_default();
                let quoted = line.split('`').skip(1).step_by(2);
                for command in quoted.filter(|it| it.starts_with("starling ")) {
                    reader.sh(command)?;
                }
                reader.sh(&format!("{kept} --accept {to}"))?;
                has(
                    &exec("cat /wiki/page /data/acme.json")?,
                    "edited\ncertificate",
                )?;
            }
            let mounted =
                "tar -C clone/conf -c . | starling volume import --force --path site shop_dir.data";
            has(&refusal(mounted)?, "stop it first")
        },
    )?;
    story.step(
        "a volume that goes is a loss, also if its successor's directory was empty",
        || {
            let narrowed = "sed s,app:/app,cache:/app/none, compose.yaml";
            let piped = format!("cd clone; {narrowed} | {deploy} -c - --keep .env --keep conf");
            has(&refusal(&piped)?, "`starling volume export shop_app | ")
        },
    )?;
    story.step("Git tells an uncommitted variable, and a filled placeholder", || {
        let edited = "cd clone; echo KEY=dev >.env; git add -f .env; git -c user.name=a -c user.email=a@a commit -qm env; echo KEY=new >.env; git add -f .env; echo local >data/acme.json";
        reader.sh(&format!("{edited}; {deploy} --keep conf"))?;
        has(&exec("cat /data/acme.json; echo $KEY")?, "certificate\nnew")?;
        let reverted = format!("cd clone; git checkout -q HEAD .env; {deploy} --keep conf");
        has(&refusal(&reverted)?, "(./.env has another value)")
    })?;
    cluster.take_down()
}
