//! What `stack deploy STACK` builds, prints and undoes without any flag. Needs root.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::{Cluster, Story};

use crate::backup::has;

const FILE: &str = r"
x-common: &common
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 2s}, rollback_config: {monitor: 200ms}}
services:
  web: {<<: *common, build: ., command: sh /app/run}
  db: {<<: *common, image: busybox, command: sleep 1d, volumes: ['data:/data']}
volumes: {data: {}}
";
const CHECKOUT: &str = r"mkdir laptop; mv compose.yaml laptop; cd laptop
    printf 'FROM busybox\nCOPY . /app\n' >Dockerfile; echo 'sleep 1d' >run; printf '.env\ndist\n' >.gitignore
    echo .git >.dockerignore; git init -q; git add .; git -c user.name=a -c user.email=a@a commit -qm first";
const COMMIT: &str = "git -c user.name=a -c user.email=a@a commit -qam next";
const DEPLOY: &str = "starling stack deploy shop 2>&1";

#[test]
fn a_release_is_one_command_and_a_few_lines() -> Result<()> {
    let story = Story::begin("short releases");
    let cluster = Cluster::builder().start()?;
    let reader = Reader::new(&cluster)?;
    let sh = |script: &str| reader.sh(&format!("cd laptop; {script}"));
    let release = |edit: &str| sh(&format!("{edit}; echo : >>run; {COMMIT}; {DEPLOY}"));
    let files = || sh("starling service exec shop_web ls -A /app");
    fs::write(reader.dir().join("compose.yaml"), FILE)?;
    reader.sh(CHECKOUT)?;
    has(&sh(&format!("{DEPLOY} --protect"))?, "BECOMES")?;

    story.step(
        "it takes no ignored file, and says only what is new",
        || {
            let said = release("echo KEY=mine >.env")?;
            let lines = Vec::from_iter(said.lines());
            ensure!(
                lines.len() == 3 && lines[0].starts_with("Built shop-web in "),
                "{said}"
            );
            ensure!(
                lines[1..]
                    == [
                        "Updating service shop_web: image",
                        "Revision 2 of stack shop has succeeded."
                    ],
                "{said}"
            );
            ensure!(!files()?.contains(".env"), "the image has .env");
            let said = sh(DEPLOY)?;
            ensure!(said.trim() == "Stack shop is up to date.", "{said}");
            has(&sh(&format!("{DEPLOY} --dry-run"))?, "BECOMES")
        },
    )?;
    story.step("it keeps the ignored files of the last build", || {
        sh(&format!(
            "rm .env; mkdir dist; echo 1 >dist/app.js; {DEPLOY} --build"
        ))?;
        has(
            &release("echo KEY=mine >.env")?,
            "Updating service shop_web",
        )?;
        let files = files()?;
        ensure!(files.contains("dist") && !files.contains(".env"), "{files}");
        for edit in ["echo 2 >dist/app.js", "rm -r dist"] {
            has(&release(edit)?, "that differ in this checkout (dist)")?;
        }
        has(
            &release("echo dist >>.dockerignore")?,
            "Updating service shop_web",
        )
    })?;
    story.step("a crash returns, and begins with its cause", || {
        let said = sh(&format!(
            "echo 'echo no such table; exit 3' >run; {COMMIT}; ! {DEPLOY}"
        ))?;
        let lines = Vec::from_iter(said.lines());
        ensure!(
            lines.len() == 6
                && lines[2]
                    .ends_with("failed: shop_web: its new task has failed: non-zero exit (3)"),
            "{said}"
        );
        ensure!(
            lines[4] == "  | no such table" && lines[5].starts_with("Stack shop is back at"),
            "{said}"
        );
        sh("git checkout -q HEAD~").map(drop)
    })?;
    story.step("a crash with data stays, and says how to go back", || {
        let said = sh(&format!("sed -i 's/command: sleep 1d/command: sh -c false/' compose.yaml; {COMMIT}; ! {DEPLOY}"))?;
        has(&said, "not returned, because shop_db has started with its data")?;
        has(&said, "run 'starling stack rollback shop'")?;
        ensure!(said.lines().count() <= 12, "{said}");
        sh("git checkout -q HEAD~; starling stack rollback shop; starling service exec shop_db true").map(drop)
    })?;
    story.step("outside of Git, it builds what has changed", || {
        has(
            &sh(&format!("rm -r .git .env; {DEPLOY}"))?,
            "built from a Git checkout",
        )?;
        sh(&format!("{DEPLOY} --build"))?;
        ensure!(
            !sh(&format!("touch run; {DEPLOY}"))?.contains("Built"),
            "nothing has changed"
        );
        has(
            &sh(&format!("echo >page; {DEPLOY}"))?,
            "Updating service shop_web",
        )?;
        has(&files()?, "page")?;
        has(&sh(&format!("rm Dockerfile; {DEPLOY}"))?, "not built")
    })?;
    cluster.take_down()
}
