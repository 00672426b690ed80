//! Hosts with little memory, and old copies that do not pile up. The crate `leader` tests the decisions. Needs root.

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::{refuses, says, sh};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, settled};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use test_support::DEADLINE;

/// A command that keeps so many MiB in a child process, `dd`.
pub(crate) fn holding(mebibytes: usize) -> String {
    format!("dd if=/dev/zero bs={mebibytes}M count=1 | sleep 1d & {RUN_UNTIL_STOPPED}")
}

fn create(manager: &Host, name: &str, flags: &str, script: &str) -> Result<()> {
    let line = format!("service create -d --no-resolve-image --name {name} {flags} {IMAGE} sh -c");
    manager.cli_words(&line, &[script])?;
    settled(&manager.api(), name, 1, DEADLINE).map(drop)
}

#[test]
fn a_weight_keeps_a_task_in_place_and_a_displaced_one_gets_no_database_killed() -> Result<()> {
    let story = Story::begin("full hosts");
    let cluster = Cluster::builder().workers(2).memory(700).start()?;
    let [m1, w2] = ["m1", "w2"].map(|name| cluster.host(name));
    let soon = |script: &str, words: &str| eventually(script, DEADLINE, || says(m1, script, words));
    let database_lives = || sh(m1, "starling service exec db pidof dd");
    sh(m1, "starling node drain m1 w2")?;
    create(m1, "db", "--mount src=data,dst=/data", &holding(400))?;
    sh(m1, "starling node activate w2")?;
    create(m1, "app", "", &holding(350))?;

    story.step("the swarm says beforehand that it will not fit", || {
        soon(
            "starling node ls --format '{{.Hostname}} {{.Largest}}'",
            "w2 app 36",
        )?;
        soon(
            "starling swarm doctor || true",
            "the tasks would not fit on the other host",
        )?;
        soon("starling swarm what-if w2", "w1 would lack")?;
        refuses(
            m1,
            "starling swarm what-if --strict w2",
            "add memory or a host",
        )
    })?;
    story.step("a drain keeps the task in place", || {
        refuses(m1, "starling node drain --wait w2", "insufficient memory")?;
        sh(m1, "starling service exec app pidof dd").map(drop)
    })?;
    story.step("after the host's loss it starts anyway, and the kernel kills it and not the larger database", || {
        w2.crash()?;
        soon("starling swarm doctor || true", "w1 has run out of memory, and its kernel has killed a process of app; most is used by db")?;
        database_lives().map(drop)
    })?;
    cluster.take_down()
}

#[test]
fn moves_have_a_history_and_leave_one_old_copy_of_a_volume() -> Result<()> {
    let story = Story::begin("old copies");
    let cluster = Cluster::builder().workers(2).start()?;
    let [m1, w1, w2] = ["m1", "w1", "w2"].map(|name| cluster.host(name));
    let soon = |host, script: &str| eventually(script, DEADLINE, || sh(host, script));
    sh(m1, "starling node drain m1 w2")?;
    for name in ["one", "two"] {
        let script = format!("[ -e /data/row ] || hostname >/data/row; {RUN_UNTIL_STOPPED}");
        create(m1, name, &format!("--mount src={name},dst=/data"), &script)?;
    }
    let rows = "starling service exec one cat /data/row; starling service exec two cat /data/row";
    let before = soon(m1, rows)?;
    sh(m1, "starling node activate w2")?;

    let volume = story.step("a rebalance moves a volume only on request", || {
        says(m1, "starling service rebalance 2>&1", "add --move-volumes")?;
        ensure!(sh(m1, "starling volume history --format '{{.Volume}}'")?.is_empty());
        sh(m1, "starling service rebalance --move-volumes")?;
        let history = sh(
            m1,
            "starling volume history --format '{{.From}} {{.To}} {{.Cause}} {{.Loss}}'",
        )?;
        ensure!(history == "w1 w2 request nothing", "{history}");
        says(
            m1,
            "starling events --since 10m --until 0s --filter event=move",
            "from=w1",
        )?;
        ensure!(std::fs::read_to_string(m1.log_file())?.contains("a volume has moved"));
        sh(m1, "starling volume history --format '{{.Volume}}'")
    })?;
    story.step("a newer old copy lets the earlier one expire", || {
        soon(
            w1,
            &format!("test -s data/volumes/{volume}.retired-*/spare"),
        )?;
        soon(
            m1,
            &format!("starling volume copies {volume} | grep 'it expires'"),
        )?;
        sh(
            m1,
            &format!("starling node activate m1; starling volume move {volume} m1"),
        )?;
        soon(w1, "! ls data/volumes | grep retired")?;
        soon(w2, "ls data/volumes | grep retired").map(drop)
    })?;
    story.step("one command removes the rest", || {
        soon(m1, "starling volume prune --old-copies -f | grep retired")?;
        sh(w2, "! ls data/volumes | grep retired")?;
        ensure!(sh(m1, rows)? == before);
        Ok(())
    })?;
    cluster.take_down()
}
