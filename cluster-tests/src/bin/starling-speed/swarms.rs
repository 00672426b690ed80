//! What tasks cost, and what hosts cost that do nothing.

use std::fs::read_to_string;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::cpu::busy;
use cluster_tests::hosts::service::{Service, settled};
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use serde_json::json;

use crate::Options;
use crate::figures::{Figures, Quantity};

/// The timeout of every wait.
const LIMIT: Duration = Duration::from_secs(60);
/// Short compared to the start of the replicas, long compared to the cost of one request.
const POLL: Duration = Duration::from_millis(10);
/// The time after which new hosts, or hosts whose tasks were removed, count as idle.
const SETTLE: Duration = Duration::from_secs(2);
/// Tasks on one host, over which the CPU time is averaged.
const TASKS: u64 = 200;

const TASK: Quantity = ("CPU of a task, created to running", "ms");
const TASK_IN_CGROUPS: Quantity = ("CPU of a task, without kernel threads", "ms");
const IDLE_MANAGER: Quantity = ("Idle CPU, a lone manager", "% of a core");
const IDLE_WITH_TASKS: Quantity = ("Idle CPU, a lone manager with 10 tasks", "% of a core");
const IDLE_ENGINE: Quantity = ("Idle CPU, a host without a swarm", "% of a core");

pub(crate) fn task(options: &Options, figures: &mut Figures) -> Result<()> {
    for build in &options.builds {
        let cluster = build.hosts().start()?;
        warm_up(&cluster)?;
        let (machine, groups) = (busy()?, used(&cluster)?);
        start(cluster.host("m1"), "many", TASKS)?;
        let (machine, groups) = (busy()? - machine, used(&cluster)? - groups);
        figures.note(TASK, &build.name, machine / TASKS as f64);
        figures.note(TASK_IN_CGROUPS, &build.name, groups / TASKS as f64);
    }
    Ok(())
}

pub(crate) fn idle_host(options: &Options, figures: &mut Figures) -> Result<()> {
    for build in &options.builds {
        let manager = build.hosts().start()?;
        let engine = build.hosts().without_swarm().start()?;
        let with_tasks = build.hosts().start()?;
        let api = with_tasks.host("m1").api();
        let container = json!({"Image": IMAGE, "Command": ["sleep", "10000"]});
        Service::named("few")
            .replicas(10)
            .with("/TaskTemplate/ContainerSpec", container)
            .with("/EndpointSpec", json!({"Ports": [{"TargetPort": 80}]}))
            .create(&api)?;
        settled(&api, "few", 10, LIMIT)?;
        let shares = idle(options, &[manager, engine, with_tasks])?;
        figures.note(IDLE_MANAGER, &build.name, shares[0]);
        figures.note(IDLE_ENGINE, &build.name, shares[1]);
        figures.note(IDLE_WITH_TASKS, &build.name, shares[2]);
    }
    Ok(())
}

/// The share of one core that each cluster uses, in percent.
fn idle(options: &Options, clusters: &[Cluster]) -> Result<Vec<f64>> {
    let read = || clusters.iter().map(used).collect::<Result<Vec<f64>>>();
    sleep(SETTLE);
    let (began, before) = (Instant::now(), read()?);
    sleep(Duration::from_secs(options.idle_seconds));
    let share = |(after, before): (f64, f64)| (after - before) / milliseconds(began) * 100.0;
    Ok(read()?.into_iter().zip(before).map(share).collect())
}

/// Runs a few tasks first, so that what a daemon does only once is not measured.
fn warm_up(cluster: &Cluster) -> Result<()> {
    start(cluster.leader()?, "warm", 3)?;
    remove(cluster, "warm")?;
    // The kernel is still freeing the previous turn's namespaces, and writing its files.
    nix::unistd::sync();
    sleep(SETTLE / 2);
    Ok(())
}

/// Creates a service on the hosts' networks, and returns when the manager reports that all its tasks run.
fn start(manager: &Host, name: &str, count: u64) -> Result<()> {
    let (api, began) = (manager.api(), Instant::now());
    let container = json!({"Image": IMAGE, "Command": ["sleep", "10000"], "StopSignal": "SIGKILL"});
    Service::named(name)
        .replicas(count)
        .with("/TaskTemplate/ContainerSpec", container)
        .with("/TaskTemplate/Networks", json!([{"Target": "host"}]))
        .create(&api)?;
    loop {
        let services = api.get("/services?status=true")?;
        let status = &services[0]["ServiceStatus"];
        if status["RunningTasks"] == count {
            return Ok(());
        }
        ensure!(began.elapsed() < LIMIT, "{name} does not start: {status}");
        sleep(POLL);
    }
}

fn remove(cluster: &Cluster, name: &str) -> Result<()> {
    let path = format!("/services/{name}");
    cluster.leader()?.api().delete(&path)?;
    eventually("the containers are removed", LIMIT, || {
        cluster.hosts().try_for_each(|host| {
            let info = host.api().get("/info")?;
            ensure!(info["Containers"] == 0, "{} has some", host.name());
            Ok(())
        })
    })
}

pub(crate) fn milliseconds(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1e3
}

/// Milliseconds of CPU time of all processes of a cluster, including its containers.
pub(crate) fn used(cluster: &Cluster) -> Result<f64> {
    let of_host = |host: &Host| -> Result<f64> {
        let group = host.cgroup();
        if let Ok(text) = read_to_string(format!("/sys/fs/cgroup/cpuacct{group}/cpuacct.usage")) {
            return Ok(text.trim().parse::<f64>()? / 1e6);
        }
        // The first line is `usage_usec N`.
        let text = read_to_string(format!("/sys/fs/cgroup{group}/cpu.stat"))?;
        let usage = text.split_whitespace().nth(1).context("no usage")?;
        Ok(usage.parse::<f64>()? / 1e3)
    };
    cluster.hosts().map(of_host).sum()
}
