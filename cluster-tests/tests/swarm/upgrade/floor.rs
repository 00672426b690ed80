//! Hosts of a release that may not share a swarm with this one.

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::{says, sh};
use cluster_tests::hosts::{Daemon, Host, Story, eventually};
use test_support::DEADLINE;

use super::stack::{Shop, managers_of};

const VERSION: &str = "0.6.0";

#[test]
fn a_swarm_with_a_protected_stack_is_stopped_and_upgraded_together() -> Result<()> {
    let Some((cluster, _)) = managers_of(VERSION)? else {
        return Ok(());
    };
    let story = Story::begin("an upgrade of all hosts at once");
    let shop = Shop::prepare(&cluster)?;
    story.step("0.6.0 deploys it", || shop.deploy("first"))?;
    let names = shop.host_names()?;
    story.step("all daemons stop, and return upgraded", || {
        shop.delay_failovers()?;
        shop.in_step()?;
        cluster.hosts().try_for_each(Host::stop_daemon)?;
        for host in cluster.hosts() {
            host.start_with(Daemon::starling()?)?;
        }
        cluster.wait_all_ready()?;
        shop.writes_and_has_lost_nothing()?;
        shop.serves("first")
    })?;
    story.step("this version deploys it", || {
        // Before any deploy, the new task has its name from the one of 0.6.0.
        let restart = "service update --force --detach=false shop_web";
        shop.manager()?.cli_words(restart, &[])?;
        let tasks = shop.tasks()?;
        shop.deploy("first")?;
        ensure!(shop.tasks()? == tasks, "the unchanged file replaced a task");
        shop.deploy("second")
    })?;
    story.step("its standby takes over", || shop.survives_its_host())?;
    let now = shop.host_names()?;
    ensure!(now == names, "the host names were {names}, and are {now}");
    cluster.take_down()
}

#[test]
fn managers_below_the_floor_are_refused_by_name_until_they_are_upgraded() -> Result<()> {
    let Some((cluster, _)) = managers_of(VERSION)? else {
        return Ok(());
    };
    let (story, leader) = (Story::begin("older managers"), cluster.leader()?);
    let others = Vec::from_iter(cluster.hosts().filter(|it| it.name() != leader.name()));
    let (first, last) = (others[0], others[1]);
    let refusal = |host: &Host| format!("node {} runs starling {VERSION}", host.name());
    story.step("one upgraded manager takes nothing from the leader", || {
        first.replace_daemon(Daemon::starling()?)?;
        eventually("the refusal in its log", DEADLINE, || {
            ensure!(first.logs().contains(&refusal(leader)), "it is missing");
            Ok(())
        })?;
        let log = || sh(first, "cat data/swarm/raft/log-[0-9]* | sha256sum");
        let before = log()?;
        for value in ["a", "b", "c"] {
            let line = format!("node update --label-add seen={value} {}", last.name());
            eventually(&line, DEADLINE, || leader.cli_words(&line, &[]))?;
        }
        ensure!(log()? == before, "it has stored the leader's entries");
        Ok(())
    })?;
    story.step("two lead the swarm, and name the third", || {
        leader.replace_daemon(Daemon::starling()?)?;
        eventually("the doctor's finding", DEADLINE, || {
            says(first, "starling swarm doctor 2>&1 || true", &refusal(last))
        })
    })?;
    story.step("the third returns upgraded", || {
        last.replace_daemon(Daemon::starling()?)?;
        cluster.wait_all_ready()?;
        let seen = format!(
            "starling node inspect -f {{{{.Spec.Labels.seen}}}} {}",
            last.name()
        );
        says(last, &seen, "c")
    })?;
    cluster.take_down()
}
