//! From the released binary to this one, host by host, under load. Needs root, and the released binary:
//! `STARLING_RELEASED_BIN` names it; without it the test is skipped.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, force_update, ids, serves, settled, summary};
use cluster_tests::hosts::writers::{Writers, all_there};
use cluster_tests::hosts::{Cluster, Daemon, Host, IMAGE, Story, eventually};

const RELEASED: &str = "STARLING_RELEASED_BIN";
const REPLICAS: usize = 10;
const LIMIT: Duration = Duration::from_secs(40);

#[test]
fn a_cluster_is_upgraded_host_by_host_without_a_lost_write_or_a_restarted_container() -> Result<()>
{
    let Some(released) = std::env::var_os(RELEASED).map(PathBuf::from) else {
        println!("SKIPPED: {RELEASED} does not name the released binary");
        return Ok(());
    };
    let story = Story::begin("a rolling upgrade");
    let new = Daemon::starling()?;
    let new = new.binary()?;
    let cluster = story.step("3 managers and 2 workers of the released version", || {
        let args = Vec::new();
        let binary = released.clone();
        let daemon = Daemon::Starling { binary, args };
        Cluster::builder()
            .managers(3)
            .workers(2)
            .daemon(daemon)
            .start()
    })?;
    let web = Service::named("web").replicas(REPLICAS as u64);
    web.create(&cluster.host("m1").api())?;
    let before = settled(&cluster.host("m1").api(), "web", REPLICAS, LIMIT)?;
    let containers = containers(&cluster);
    let writers = Writers::start(&cluster, "upgrade");
    let leader = cluster.leader()?.name().to_owned();
    // The leader goes in the middle: before and after it, members of both versions follow one of the other.
    let (leaders, others): (Vec<&Host>, Vec<&Host>) =
        cluster.hosts().partition(|host| host.name() == leader);
    let mut order = others;
    order.splice(1..1, leaders);
    let mut old_managers: BTreeSet<_> = cluster.managers().map(Host::name).collect();
    for host in order {
        story.step(&format!("upgrade {}", host.name()), || {
            upgrade(&cluster, host, new)?;
            if old_managers.remove(host.name()) {
                ask_an_upgraded(host, !old_managers.is_empty(), true)?;
            }
            Ok(())
        })?;
    }
    let acknowledged = writers.stop()?;
    println!(
        "            {} writes were acknowledged",
        acknowledged.len()
    );
    story.step("nothing was lost, and nothing restarted", || {
        all_there(&cluster, &acknowledged, LIMIT)?;
        let api = cluster.leader()?.api();
        let after = serves(&api, "web", REPLICAS, LIMIT)?;
        ensure!(ids(&before) == ids(&after), "{}", summary(&api, "web")?);
        let gone: Vec<_> = containers
            .difference(&self::containers(&cluster))
            .cloned()
            .collect();
        ensure!(gone.is_empty(), "containers that ended: {gone:?}");
        Ok(())
    })?;
    story.step("what was refused is taken now", || {
        ask_an_upgraded(cluster.follower()?, false, false)
    })?;
    cluster.take_down()
}

/// What a person would do while half of the cluster is upgraded: new services and updates, on this very host.
fn upgrade(cluster: &Cluster, host: &Host, binary: &Path) -> Result<()> {
    host.upgrade(binary)?;
    cluster.wait_all_ready()?;
    let api = cluster.managers().next().context("no manager")?.api();
    let name = format!("on-{}", host.name());
    let here = Service::named(&name).constraint(&format!("node.hostname=={}", host.name()));
    here.create(&api)?;
    let first = serves(&api, &name, 1, LIMIT)?;
    force_update(&api, &name)?;
    eventually("its task is replaced", LIMIT, || {
        let now = serves(&api, &name, 1, LIMIT)?;
        ensure!(ids(&now) != ids(&first), "{}", summary(&api, &name)?);
        Ok::<_, anyhow::Error>(())
    })
}

/// What older hosts would lose is refused by name, whoever leads; all else works.
fn ask_an_upgraded(manager: &Host, old_managers: bool, old_hosts: bool) -> Result<()> {
    let create = "service create -d --no-resolve-image --replicas 0";
    for known in [
        format!(
            "{create} --name plain --network host --log-driver json-file --log-opt max-size=1m {IMAGE}"
        ),
        "service update -d --force plain".into(),
        "service rm plain".into(),
        "node update --label-add seen=yes w1".into(),
        "swarm update --task-history-limit 4".into(),
        "network ls".into(),
        "network create near".into(),
        "network rm near".into(),
    ] {
        manager.docker_words(&known, &[])?;
    }
    let with = |flags| format!("{create} {flags} {IMAGE}");
    for (new, word, is_refused) in [
        (with("--depends-on web"), "depends on", old_managers),
        (
            with("--dry-run --depends-on web"),
            "depends on",
            old_managers,
        ),
        (with("-p 8080:80"), "ports", old_hosts),
        (with("--network bridge"), "networks", old_hosts),
        (with("--host up:host-gateway"), "host-gateway", old_hosts),
        (with("--log-driver local"), "log driver", old_hosts),
        (
            format!("network create -d overlay far-{old_hosts}"),
            "network",
            old_managers,
        ),
    ] {
        if is_refused {
            let refusal = manager.cli_refuses(&new, &[])?;
            ensure!(
                refusal.contains(word) && refusal.contains("upgrade"),
                "{new}: {refusal}"
            );
        } else {
            // The leader may not have heard of the last upgrade yet.
            eventually(&new, LIMIT, || manager.cli_words(&new, &[]))?;
        }
    }
    Ok(())
}

/// Containers of the service, each with its first process.
fn containers(cluster: &Cluster) -> BTreeSet<(String, String, i32)> {
    let hosts = cluster.hosts();
    let all = hosts.flat_map(|host| {
        let mut processes = host.container_processes();
        processes.sort_by_key(|process| (process.id.start_time, process.id.pid));
        let name = host.name().to_owned();
        processes
            .into_iter()
            .map(move |process| (name.clone(), process.group, process.id.pid))
    });
    all.collect()
}
