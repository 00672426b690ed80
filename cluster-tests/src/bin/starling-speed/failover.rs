//! How long a swarm needs after the loss of its leader or of a worker.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{self, Service};
use cluster_tests::hosts::{Cluster, Host, eventually};
use nix::sys::signal::Signal;
use serde_json::json;

use crate::Options;
use crate::figures::{Figures, Quantity};

/// The timeout of every wait.
const LIMIT: Duration = Duration::from_secs(60);
/// The time for which the swarm is idle before a fault.
const SETTLE: Duration = Duration::from_secs(1);
const SERVICE: &str = "web";

/// What happens to the leader.
type Fault = fn(&Host) -> Result<()>;

const LEADER: [(Quantity, Fault); 3] = [
    (("Next write, leader killed", "ms"), Host::kill_daemon),
    (("Next write, leader frozen", "ms"), freeze),
    (("Next write, leader cut off", "ms"), Host::cut),
];
const WORKER: Quantity = ("A lost worker's task runs elsewhere", "ms");

/// Each fault hits a new swarm, because timeouts grow after an election.
pub(crate) fn round(options: &Options, figures: &mut Figures) -> Result<()> {
    for build in &options.builds {
        for (quantity, fault) in LEADER {
            let cluster = build.hosts().managers(3).without_image().start()?;
            figures.note(quantity, &build.name, lose_leader(&cluster, fault)?);
        }
        let cluster = build.hosts().managers(3).workers(3).start()?;
        figures.note(WORKER, &build.name, lose_worker(&cluster)?);
    }
    Ok(())
}

fn freeze(host: &Host) -> Result<()> {
    host.daemon().context("no daemon")?.signal(Signal::SIGSTOP)
}

fn lose_leader(cluster: &Cluster, fault: Fault) -> Result<f64> {
    let leader = cluster.leader()?;
    Service::named(SERVICE).replicas(0).create(&leader.api())?;
    let others = cluster.managers();
    let others: Vec<&Host> = others.filter(|it| it.name() != leader.name()).collect();
    sleep(SETTLE);
    // The election begins while the fault is still being confirmed.
    let began = Instant::now();
    fault(leader)?;
    service::next_write(&others, SERVICE, "after", LIMIT)?;
    Ok(began.elapsed().as_secs_f64() * 1e3)
}

fn lose_worker(cluster: &Cluster) -> Result<f64> {
    let api = cluster.leader()?.api();
    Service::named(SERVICE)
        .constraint("node.role==worker")
        .with("/TaskTemplate/Networks", json!([{"Target": "host"}]))
        .create(&api)?;
    let before = service::settled(&api, SERVICE, 1, LIMIT)?;
    let nodes = cluster.nodes()?;
    let mut nodes = nodes.iter();
    let node = nodes.find(|(_, node)| node["ID"] == before[0]["NodeID"]);
    let (name, _) = node.context("the task has no node")?;
    sleep(SETTLE);
    cluster.host(name).cut()?;
    let began = Instant::now();
    eventually("the task is replaced", LIMIT, || {
        let now = service::serving(&api, SERVICE)?;
        let is_new = now.iter().any(|task| task["ID"] != before[0]["ID"]);
        ensure!(is_new, "{}", service::summary(&api, SERVICE)?);
        Ok(())
    })?;
    Ok(began.elapsed().as_secs_f64() * 1e3)
}
