//! A release is `stack deploy STACK` in any checkout, with real Git and a real swarm. Needs root.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::{Cluster, Story, eventually};
use test_support::DEADLINE;

use crate::backup::has;

const FILE: &str = r#"
services:
  web:
    build: web
    command: sleep 1d
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 200ms}}
    env_file: .env
    profiles: [site]
"#;

const CHECKOUT: &str = r"mkdir -p laptop/web; mv compose.yaml laptop; cd laptop
    printf 'FROM busybox\nCOPY page /\n' >web/Dockerfile; echo first >web/page; echo .env >.gitignore
    echo 'services: {web: {environment: [MODE=live]}}' >prod.yaml; echo KEY=example >.env.example; echo KEY=hunter2 >.env
    git init -q; git add .; git -c user.name=a -c user.email=a@a commit -qm first; git clone -q . ../clone
    cp .env.example ../clone/.env; cd ..; starling swarm update --api-port 2376
    starling user create viewer --role viewer --output viewer.tar
    for name in shop blog; do starling user create $name --role deployer --stack $name --output $name.tar; done
    for name in viewer shop blog; do starling context import $name $name.tar; done";
const COMMIT: &str = "git -c user.name=a -c user.email=a@a commit -qam next";
const DEPLOY: &str = "stack deploy --detach=false shop 2>&1";

#[test]
fn a_colleague_releases_with_the_stacks_flags_and_variables() -> Result<()> {
    let story = Story::begin("any checkout");
    let cluster = Cluster::builder().managers(1).start()?;
    let reader = Reader::new(&cluster)?;
    let says =
        |script: &str, text: &str| has(&reader.sh(&format!("cd clone/web; {script}"))?, text);
    let serves = |text: &str| {
        let show = "starling service exec shop_web sh -c 'echo $(cat /page) $MODE $KEY'";
        eventually(text, DEADLINE, || says(show, text))
    };
    let deploy = format!("starling {DEPLOY}");
    fs::write(reader.dir().join("compose.yaml"), FILE)?;
    reader.sh(CHECKOUT)?;
    reader.sh(&format!(
        "cd laptop; {deploy} --protect -c compose.yaml -c prod.yaml --profile site"
    ))?;

    story.step("the swarm's variables replace a copied template", || {
        says(&format!("! {deploy}"), "that of ./.env.example")?;
        says(
            "starling stack env import shop ../../laptop/.env",
            "Set KEY",
        )?;
        says("! starling stack env import shop ../.env", "--force")?;
        says(&deploy, "The swarm's values replace those in")?;
        says(&format!("rm ../.env; {deploy}"), "shop is up to date")?;
        serves("first live hunter2")
    })?;
    story.step("only the stack's deployers read or write them", || {
        let values = "stack env ls --values shop";
        eventually("the port", DEADLINE, || says(&format!("starling --context shop {values}"), "hunter2"))?;
        let shown = reader.sh(&format!(
            "starling stack env ls shop; starling stack history --format json shop; starling audit
            starling events --since 10m --until 0s; starling --context blog {values}; ! starling --context viewer {values}
            for user in blog viewer; do if starling --context $user stack env set shop KEY=x; then exit 1; fi; done"
        ))?;
        has(&shown, "stack.set_variables")?;
        ensure!(!shown.contains("hunter2"), "{shown}");
        says("echo rotated | starling --context shop stack env set shop KEY", "Set KEY")?;
        serves("first live hunter2")
    })?;
    story.step("it builds committed changes, if the user may", || {
        says(&format!("echo second >page; {deploy}"), "not committed")?;
        serves("first live rotated")?;
        says(
            &format!("{COMMIT}; starling --context shop {DEPLOY}"),
            "may not build",
        )?;
        says(
            &format!("{deploy} --resolve-image changed"),
            "not built without",
        )?;
        serves("first live rotated")?;
        says(&deploy, "Updating service shop_web")?;
        serves("second live rotated")?;
        let again = reader.sh(&format!("cd clone; {deploy}"))?;
        ensure!(!again.contains("build"), "{again}");
        Ok(())
    })?;
    story.step("sources that were rolled back need --build", || {
        reader.sh("starling stack rollback shop")?;
        for _ in 0..2 {
            says(
                &format!("starling stack env set shop RUN=$$; {deploy}"),
                "were rolled back",
            )?;
            serves("first live")?;
        }
        says(&format!("{deploy} --build"), "Updating service shop_web")?;
        serves("second live")?;
        reader.sh("starling service rollback -q shop_web")?;
        says(&deploy, "was rolled back or updated")?;
        serves("first live")
    })?;
    story.step("the variables outlast a removal and a restart", || {
        reader.sh("starling stack rm --detach=false shop")?;
        let manager = cluster.host("m1");
        manager.kill_daemon().and_then(|()| manager.start())?;
        eventually("the variables", DEADLINE, || {
            says("starling stack env ls --values shop", "rotated")
        })
    })?;
    cluster.take_down()
}
