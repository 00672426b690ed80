//! `stack restore`, which the swarm carries out. Needs root.

mod crossing;
mod history;
mod lifetime;
mod shop;

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{IMAGE, Story, eventually};
use test_support::DEADLINE;

use crate::backup::has;
use shop::{Shop, now};

/// Begins a restore, and kills its client once it is stuck with one of its two volumes switched.
fn switch_half(shop: &Shop, at: &str) -> Result<()> {
    let host = shop.host("current")?;
    sh(
        host,
        &format!("starling run -d --name reader -v shop_uploads:/data:ro {IMAGE} sleep 1d"),
    )?;
    let binary = shop.client()?.binary()?.display().to_string();
    let client = shop.client()?.follow(
        "restore",
        &[&binary, "stack", "restore", "--at", at, "shop"],
    )?;
    shop.await_restore("one volume is switched", |it| {
        it["Phase"] == "switching"
            && it["Volumes"][0]["Switched"] == true
            && it["Obstacle"].is_string()
    })
    .map_err(|error| error.context(client.output()))?;
    client.signal(nix::sys::signal::Signal::SIGKILL)
}

#[test]
fn a_restore_ends_wholly_old_or_wholly_new() -> Result<()> {
    let (story, shop) = (Story::begin("restores of a stack"), Shop::start()?);
    let reads = |rows: &[u32]| {
        let found = shop.rows("shop")?;
        ensure!(found == rows, "{found:?} instead of {rows:?}");
        Ok(())
    };
    shop.write(1)?;
    // The name is in Latin-1.
    shop.sh(r#"starling service exec shop_web sh -c 'echo photo >/data/gone$(printf "\351")'"#)?;
    shop.back_up()?;
    let first = now()?;
    shop.sh("starling service exec shop_web sh -c 'rm /data/gone?'")?;
    shop.deploy()?;
    shop.write(2)?;
    shop.back_up()?;

    story.step(
        "one file comes back from the last backup that has it",
        || {
            shop.sh(r"starling volume backup restore shop_uploads --path 'gone\xe9'")?;
            has(
                &shop.sh(
                    r#"starling service exec shop_web sh -c 'cat /data/gone$(printf "\351")'"#,
                )?,
                "photo",
            )?;
            has(
                &shop.sh("! starling volume backup restore shop_uploads --path conf --force")?,
                "mount",
            )?;
            has(
                &shop.sh("starling service exec shop_web cat /data/conf/site.ini")?,
                "on",
            )
        },
    )?;
    story.step(
        "a closed copy runs the code and the data of that time",
        || {
            let said = shop.sh(&format!(
                "starling stack restore --at {first} --as old --start shop"
            ))?;
            ensure!(shop.rows("old")? == [1]);
            has(
                &shop.sh(
                    "starling service exec old_db sh -c 'echo $RELEASE; wget -qO- web:8000/rows'",
                )?,
                "1\n1",
            )?;
            let port = format!("{}:8000/rows", shop.client()?.address());
            has(
                &shop.sh(&format!("starling service exec shop_db wget -qO- {port}"))?,
                "1\n2",
            )?;
            shop.sh(&format!(
                "! starling service exec old_db timeout 2 wget -qO- {port}"
            ))?;
            ensure!(!shop.sh("starling stack services old")?.contains("8000"));
            let removal = said
                .lines()
                .find_map(|it| it.strip_prefix("to remove it: "));
            shop.sh(removal.unwrap_or("false"))?;
            reads(&[1, 2])
        },
    )?;
    story.step("a restore and its undo", || {
        has(
            &shop.sh("! starling stack restore --at 2999-01-01 shop")?,
            "future",
        )?;
        let said = shop.sh(&format!("starling stack restore --at {first} shop"))?;
        has(&said, "starling stack rollback --to 1 shop")?;
        has(&said, "Without a standby")?;
        reads(&[1])?;
        shop.sh("starling stack restore --undo shop")?;
        reads(&[1, 2])?;
        let list = shop.sh("starling volume backup ls shop_rows")?;
        ensure!(
            list.lines().take(3).all(|it| !it.contains("passed-over")),
            "{list}"
        );
        Ok(())
    })?;
    story.step(
        "a stuck one is a problem, outlives the leader, and is undone",
        || {
            switch_half(&shop, &first)?;
            has(
                &shop.sh("! starling swarm doctor")?,
                "the restore of stack shop is stuck",
            )?;
            has(
                &shop.sh("! starling service start shop_db")?,
                "is being restored",
            )?;
            ensure!(shop.deploy().is_err());
            let leader = shop.client()?;
            leader.kill_daemon()?;
            leader.start()?;
            let undo = || shop.sh("starling stack restore --undo shop");
            eventually("the undo", DEADLINE, undo)?;
            sh(shop.host("current")?, "starling rm -f reader")?;
            reads(&[1, 2])
        },
    )?;
    story.step("it ends on another host if its own is lost", || {
        switch_half(&shop, &first)?;
        shop.host("current")?.crash()?;
        shop.await_restore("it ends", |it| it["Phase"] == "succeeded")?;
        reads(&[1])
    })?;
    story.step("a removed stack still has its volumes", || {
        shop.sh("starling stack rm shop")?;
        let plan = shop.sh(&format!(
            "starling stack restore --at {first} --as old --dry-run shop"
        ))?;
        has(&plan, "old_rows")?;
        has(&plan, "old_uploads")
    })?;
    shop.cluster.take_down()
}
