//! A protected stack through stops, rollbacks, its removal, a destination that hangs, and the loss of its host.

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{IMAGE, Story, eventually};
use std::time::{Duration, Instant};
use test_support::DEADLINE;

use super::shop::{Shop, now};
use crate::backup::has;

/// A deploy that names no option.
const DEPLOY: &str =
    "RELEASE=1 starling stack deploy --resolve-image never --detach=false -c ../compose.yaml shop";
/// How long a manager waits for the destination in one step.
const DESTINATION_LIMIT: Duration = Duration::from_secs(20);

#[test]
fn a_stack_keeps_its_protection_and_its_data_until_its_volumes_go() -> Result<()> {
    let (story, shop) = (Story::begin("the life of a stack"), Shop::start()?);
    let says = |script: &str, text: &str| has(&shop.sh(script)?, text);
    let reads = |rows: &[u32]| {
        let found = shop.rows("shop")?;
        ensure!(found == rows, "{found:?} instead of {rows:?}");
        Ok(())
    };
    shop.write(1)?;
    shop.back_up()?;
    let first = now()?;
    shop.write(2)?;

    story.step("a second replica must be accepted", || {
        for client in ["docker", "starling"] {
            let scale = format!("! {client} service scale -d shop_db=2");
            says(&scale, "--accept several-writers shop_db=2")?;
        }
        shop.sh(
            "starling service scale -d --accept several-writers shop_db=2
            starling service scale shop_db=1",
        )?;
        shop.sh(DEPLOY)?;
        says(
            "starling service inspect -f '{{json .Spec.Labels}}' shop_db",
            "several-writers",
        )
    })?;
    story.step("a stop lasts through a deploy", || {
        shop.sh("starling service stop -q shop_web")?;
        says(DEPLOY, "service shop_web: it stays stopped")?;
        says("starling service ls -f name=shop_web", "0/0")?;
        shop.sh("starling service start -q shop_web")?;
        reads(&[1, 2])
    })?;
    story.step("a destination that hangs prolongs no switch", || {
        let host = shop.host("current")?;
        sh(
            host,
            &format!("starling run -d --name reader -v shop_rows:/data:ro {IMAGE} sleep 1d"),
        )?;
        let binary = shop.client()?.binary()?.display().to_string();
        let restore = [&*binary, "stack", "restore", "--at", &first, "shop"];
        let _client = shop.client()?.follow("restore", &restore)?;
        shop.await_restore("it waits for the reader", |it| {
            it["Phase"] == "switching" && it["Obstacle"].is_string()
        })?;
        let configs = "for it in $(find ../backups -name config)";
        shop.sh(&format!("{configs}; do mv $it $it.away; mkfifo $it; done"))?;
        let copies = shop.sh("! starling volume copies shop_rows")?;
        has(&copies, "current").and(has(&copies, "no answer within"))?;
        let began = Instant::now();
        sh(host, "starling rm -f reader")?;
        shop.await_restore("it ends", |it| it["Phase"] == "succeeded")?;
        ensure!(began.elapsed() < DESTINATION_LIMIT, "{:?}", began.elapsed());
        // Those that wait for a pipe get its end.
        shop.sh(&format!(
            "{configs}; do mv $it $it.pipe; mv $it.away $it; : 1<>$it.pipe; rm $it.pipe; done"
        ))?;
        says(
            "starling events --since 10m --until 0s -f type=stack",
            "stack restore shop",
        )?;
        reads(&[1])
    })?;
    story.step("a rollback restores no stop", || {
        shop.sh("docker service rollback -d shop_db")?;
        reads(&[1])
    })?;
    story.step("a removal keeps the standby's copy and the options", || {
        shop.await_protection()?;
        let standby = shop.host("standby")?.name().to_owned();
        shop.sh("starling stack rm --detach=false shop")?;
        let copies = "starling volume copies --format '{{.Kind}} {{.Host}}' shop_rows";
        eventually("the old copy", DEADLINE, || {
            says(copies, &format!("old copy {standby}"))
        })?;
        shop.sh("echo 'services: {db: {image: busybox}}' >plain.yaml")?;
        says(
            "! docker stack deploy --resolve-image never -c plain.yaml shop",
            "stack shop is protected",
        )?;
        says(DEPLOY, "and so its options")?;
        shop.await_protection()?;
        shop.sh("starling stack restore --undo shop")?;
        reads(&[1, 2])
    })?;
    story.step("a restore leaves a lost host only by force", || {
        shop.await_protection()?;
        shop.back_up()?;
        shop.sh("for it in db web; do starling service update -q --label-rm starling.standby shop_$it; done")?;
        eventually("no standby", DEADLINE, || {
            shop.sh("! starling volume copies shop_uploads | grep standby")
        })?;
        shop.host("current")?.crash()?;
        let restore = "starling stack restore --at 0s";
        eventually("the refusal", DEADLINE, || says(&format!("! {restore} --dry-run shop"), "add --force"))?;
        says("! starling swarm doctor", &format!("{restore} --force shop"))?;
        shop.sh(&format!("{restore} --force shop"))?;
        reads(&[1, 2])
    })?;
    shop.cluster.take_down()
}
