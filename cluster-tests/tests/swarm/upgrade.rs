//! A rolling upgrade from the previous release to this one, under load.

mod floor;
mod hold;
mod protected;
mod stack;

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{
    RUN_UNTIL_STOPPED, SERVE_PAGES, Service, force_update, ids, serves, settled, summary,
};
use cluster_tests::hosts::visitors::ask;
use cluster_tests::hosts::writers::{Writers, all_there};
use cluster_tests::hosts::{Cluster, Daemon, Host, IMAGE, Story, eventually, stored, tar_of};
use serde_json::json;
use test_support::DEADLINE;

const PUBLISHED: u16 = 8000;
const REPLICAS: usize = 10;
/// Short compared to the restart of a daemon, so that writes meet each one.
const WRITE_PAUSE: Duration = Duration::from_millis(100);

#[test]
fn no_write_is_lost_and_no_container_restarts() -> Result<()> {
    let version = *stored::releases().last().context("no release")?;
    let Some(released) = test_support::released(version) else {
        return Ok(());
    };
    let story = Story::begin(&format!("a rolling upgrade from {version}"));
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
    let before = settled(&cluster.host("m1").api(), "web", REPLICAS, DEADLINE)?;
    story.step("a published service on an overlay network", || {
        publish(&cluster)
    })?;
    cluster
        .host("m1")
        .cli_words("swarm update --encrypt", &[])?;
    is_encrypted(&cluster)?;
    let mut site = protected::Site::start(&cluster)?;
    let containers = containers(&cluster);
    let mut database = Database::start(&cluster)?;
    let writers = Writers::paced(&cluster, "upgrade", WRITE_PAUSE);
    let leader = cluster.leader()?.name().to_owned();
    // Upgrade the leader in the middle, so that each version follows a leader of the other version.
    let (leaders, others): (Vec<&Host>, Vec<&Host>) =
        cluster.hosts().partition(|host| host.name() == leader);
    let mut order = others;
    order.splice(1..1, leaders);
    let first = order[0];
    for (pass, host) in (1..).zip(order) {
        story.step(&format!("upgrade {}", host.name()), || {
            upgrade(&cluster, host, new)?;
            traffic_flows(&cluster)?;
            is_encrypted(&cluster)?;
            site.is_served_and_protected()?;
            // To an upgraded host under the old leader, to an old host under a new one, and back.
            match pass {
                1 | 5 => database.move_to(&cluster, first)?,
                3 => database.move_to(&cluster, cluster.host("w2"))?,
                _ => database.has_its_data(&cluster)?,
            }
            // The site's hosts are old under a new leader in the third pass. This is the opposite case.
            if pass == 1 {
                protected::gets_a_backup_and_a_standby(&cluster, "db", "data")?;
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
        all_there(&cluster, &acknowledged, DEADLINE)?;
        let api = cluster.leader()?.api();
        let after = serves(&api, "web", REPLICAS, DEADLINE)?;
        ensure!(ids(&before) == ids(&after), "{}", summary(&api, "web")?);
        let gone: Vec<_> = containers
            .difference(&self::containers(&cluster))
            .cloned()
            .collect();
        ensure!(gone.is_empty(), "containers that ended: {gone:?}");
        Ok(())
    })?;
    story.step("the old version's backup and standby work", || {
        site.recovers()
    })?;
    cluster.take_down()
}

/// A service with a claimed volume, to which each of its tasks appends a line.
struct Database {
    host: String,
    starts: usize,
}

impl Database {
    fn start(cluster: &Cluster) -> Result<Database> {
        let manager = cluster.host("m1");
        let script = format!("echo started >>/data/starts; {RUN_UNTIL_STOPPED}");
        let archive = cluster.dir().join("data.tar");
        fs::write(&archive, tar_of(&[("starts", 0o644, b"imported\n")])?)?;
        manager.cli_words(
            "volume import --node w1 data",
            &[&archive.to_string_lossy()],
        )?;
        let line = "service create -d --no-resolve-image --name db --mount src=data,dst=/data";
        manager.cli_words(line, &[IMAGE, "sh", "-c", &script])?;
        let (host, starts) = ("w1".into(), 1);
        let database = Database { host, starts };
        database.has_its_data(cluster).map(|()| database)
    }

    fn move_to(&mut self, cluster: &Cluster, receiver: &Host) -> Result<()> {
        let line = format!("volume move data {}", receiver.name());
        // On a busy machine a node may count as down, which fails the move.
        eventually(&line, DEADLINE, || cluster.host("m1").cli_words(&line, &[]))?;
        (self.host, self.starts) = (receiver.name().into(), self.starts + 1);
        self.has_its_data(cluster)
    }

    fn has_its_data(&self, cluster: &Cluster) -> Result<()> {
        let volume = cluster.host(&self.host).dir().join("data/volumes/data");
        eventually("the task runs with all lines", DEADLINE, || {
            let starts = fs::read_to_string(volume.join("_data/starts"))?;
            ensure!(starts.lines().count() > self.starts, "{starts}");
            Ok(())
        })?;
        serves(&cluster.host("m1").api(), "db", 1, DEADLINE).map(drop)
    }
}

fn publish(cluster: &Cluster) -> Result<()> {
    let api = cluster.host("m1").api();
    api.post(
        "/networks/create",
        &json!({"Name": "shop", "Driver": "overlay"}),
    )?;
    let ports = json!({"Ports": [{"TargetPort": 80, "PublishedPort": PUBLISHED}]});
    Service::named("pages")
        .runs(SERVE_PAGES)
        .with("/Mode", json!({"Global": {}}))
        .with("/TaskTemplate/Networks", json!([{"Target": "shop"}]))
        .with("/EndpointSpec", ports)
        .create(&api)?;
    traffic_flows(cluster)
}

fn is_encrypted(cluster: &Cluster) -> Result<()> {
    eventually("the overlays are encrypted", DEADLINE, || {
        let swarm = cluster.host("m1").api().get("/swarm")?;
        ensure!(swarm["Starling"]["Encryption"] == "on", "{swarm}");
        Ok(())
    })
}

/// Every task answers at the published port of every host, and at the service's name in the task of every host.
fn traffic_flows(cluster: &Cluster) -> Result<()> {
    let tasks = cluster.hosts().count();
    for host in cluster.hosts() {
        let port = SocketAddr::from((host.address(), PUBLISHED));
        let mut pages = BTreeSet::new();
        eventually(&format!("all tasks answer at {port}"), DEADLINE, || {
            pages.insert(host.in_network(|| ask(port))?);
            ensure!(pages.len() == tasks, "{pages:?}");
            Ok(())
        })?;
        let task = host.cli_words("ps -q --filter name=pages", &[])?;
        let fetch = "for i in 1 2 3 4 5 6 7 8; do timeout 5 wget -qO- pages; echo; done";
        let mut pages = BTreeSet::new();
        eventually(
            &format!("all tasks answer the one on {}", host.name()),
            DEADLINE,
            || {
                let answers = host.cli(&["exec", task.trim(), "sh", "-c", fetch])?;
                pages.extend(
                    answers
                        .lines()
                        .filter(|line| !line.is_empty())
                        .map(str::to_owned),
                );
                ensure!(pages.len() == tasks, "{pages:?}");
                Ok(())
            },
        )?;
    }
    Ok(())
}

/// Upgrades a host, then creates and updates a service on it while the cluster has mixed versions.
fn upgrade(cluster: &Cluster, host: &Host, binary: &Path) -> Result<()> {
    host.upgrade(binary)?;
    cluster.wait_all_ready()?;
    let api = cluster.managers().next().context("no manager")?.api();
    let name = format!("on-{}", host.name());
    let here = Service::named(&name).constraint(&format!("node.hostname=={}", host.name()));
    here.create(&api)?;
    let first = serves(&api, &name, 1, DEADLINE)?;
    force_update(&api, &name)?;
    eventually("its task is replaced", DEADLINE, || {
        let now = serves(&api, &name, 1, DEADLINE)?;
        ensure!(ids(&now) != ids(&first), "{}", summary(&api, &name)?);
        Ok::<_, anyhow::Error>(())
    })
}

/// Containers of the service, each with its first process.
fn containers(cluster: &Cluster) -> BTreeSet<(String, String, i32)> {
    let hosts = cluster.hosts();
    let all = hosts.flat_map(|host| {
        let mut processes = host.container_processes();
        processes.sort_by_key(|process| (process.id.start_time, process.id.pid));
        // Later processes are short-lived: a server's children, and commands run with `exec`.
        let mut seen = BTreeSet::new();
        processes.retain(|process| seen.insert(process.group.clone()));
        let name = host.name().to_owned();
        processes
            .into_iter()
            .map(move |process| (name.clone(), process.group, process.id.pid))
    });
    all.collect()
}
