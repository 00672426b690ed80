//! What a swarm costs when idle, how fast it starts tasks and accepts writes, and how long it needs after a fault.

use std::sync::mpsc;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host};
use cluster_tests::load::Client;
use futures_util::future::try_join_all;

use super::lab::{LIMIT, Lab, SLEEP, api, list, running, service, wait};
use crate::swarms::{milliseconds, used};

/// Lets the work of the previous step end.
const SETTLE: Duration = Duration::from_secs(2);
/// One period of Docker's heartbeats.
const IDLE: Duration = Duration::from_secs(5);
const WRITERS: usize = 8;
/// For each attempt to write while there may be no leader. Later attempts do not wait for it.
const ATTEMPT: Duration = Duration::from_secs(1);

pub(super) fn idle(lab: &Lab, values: &mut Vec<f64>) -> Result<()> {
    sleep(SETTLE);
    let (began, before) = (Instant::now(), used(&lab.cluster)?);
    sleep(IDLE);
    values.push((used(&lab.cluster)? - before) / milliseconds(began) * 100.0);
    values.push(mebibytes(&lab.cluster)?);
    Ok(())
}

/// The PSS of the daemons and their helpers, without containers and the harness.
fn mebibytes(cluster: &Cluster) -> Result<f64> {
    let containers = cluster.container_processes();
    let mut kibibytes = 0.0;
    for process in cluster.hosts().flat_map(Host::processes) {
        if process.comm != "starling-hosts" && containers.iter().all(|other| other.id != process.id)
        {
            let sums = std::fs::read_to_string(format!("/proc/{}/smaps_rollup", process.id.pid))?;
            let mut words = sums.split_whitespace().skip_while(|word| *word != "Pss:");
            kibibytes += words.nth(1).context("no PSS")?.parse::<f64>()?;
        }
    }
    Ok(kibibytes / 1024.0)
}

pub(super) fn replicas(lab: &Lab, values: &mut Vec<f64>) -> Result<()> {
    let (leader, count) = (lab.cluster.leader()?, lab.size(100));
    let began = Instant::now();
    api(leader).post("/services/create", &service("many", count, "host", &SLEEP))?;
    running(leader, count, &[])?;
    let time = began.elapsed();
    let found = lab.containers("/containers/json")?;
    ensure!(found == count, "{count} tasks have {found} containers");
    values.push(time.as_secs_f64());
    sleep(SETTLE / 2);
    values.push(mebibytes(&lab.cluster)?);
    lab.remove_service("many")
}

pub(super) fn writes(lab: &Lab, values: &mut Vec<f64>) -> Result<()> {
    let (leader, each) = (lab.cluster.leader()?, lab.size(50));
    let write = |writer: usize| async move {
        let mut client = Client::connect(&leader.dir().join("starling.sock")).await?;
        for number in 0..each {
            let spec = service(&format!("s{writer}-{number}"), 0, "host", &SLEEP);
            client.create(spec.to_string()).await?;
        }
        anyhow::Ok(())
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let began = Instant::now();
    let written = try_join_all((0..WRITERS).map(write));
    runtime.block_on(async { tokio::time::timeout(LIMIT, written).await })??;
    let time = began.elapsed();
    let created = list(leader, "/services")?;
    ensure!(
        created.len() == WRITERS * each,
        "there are {} services",
        created.len()
    );
    values.push(created.len() as f64 / time.as_secs_f64());
    for service in created {
        let id = service["ID"].as_str().context("a service has no ID")?;
        api(leader).delete(&format!("/services/{id}"))?;
    }
    Ok(())
}

pub(super) fn lose_worker(lab: &Lab, values: &mut Vec<f64>) -> Result<()> {
    let leader = lab.cluster.leader()?;
    api(leader).post("/services/create", &service("moved", 1, "host", &SLEEP))?;
    let tasks = running(leader, 1, &[])?;
    let nodes = lab.cluster.nodes()?;
    let node = nodes
        .iter()
        .find(|(_, node)| node["ID"] == tasks[0]["NodeID"]);
    let (worker, _) = node.context("the task's node is not listed")?;
    values.push(seconds_after_loss(lab.cluster.host(worker), || {
        running(leader, 1, &tasks).map(|_| Instant::now())
    })?);
    Ok(())
}

pub(super) fn lose_leader(lab: &Lab, values: &mut Vec<f64>) -> Result<()> {
    let leader = lab.cluster.leader()?;
    let others: Vec<&Host> = lab
        .cluster
        .managers()
        .filter(|host| host.name() != leader.name())
        .collect();
    let (accept, accepted) = mpsc::channel();
    let mut attempts = 0;
    // A manager may hold a request for the dead leader, so each attempt has a thread.
    let attempt = || {
        attempts += 1;
        let (manager, accept) = (others[attempts % others.len()].api(), accept.clone());
        let spec = service(&format!("probe{attempts}"), 0, "host", &SLEEP);
        thread::spawn(move || {
            manager.within(ATTEMPT).post("/services/create", &spec)?;
            anyhow::Ok(accept.send(Instant::now())?)
        });
        accepted.try_recv().context("none was accepted")
    };
    values.push(seconds_after_loss(leader, || {
        wait("a write is accepted", attempt)
    })?);
    Ok(())
}

/// Cuts the host's power. `recover` returns the moment at which the swarm had recovered.
fn seconds_after_loss(host: &Host, recover: impl FnOnce() -> Result<Instant>) -> Result<f64> {
    sleep(SETTLE);
    let began = Instant::now();
    host.cut()?;
    // Removing what the host leaves behind can take longer than the recovery.
    thread::scope(|scope| {
        let crash = scope.spawn(|| host.crash());
        let recovered = recover()?;
        crash.join().expect("a crash does not panic")?;
        Ok((recovered - began).as_secs_f64())
    })
}
