//! What containers cost.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, settled};
use cluster_tests::hosts::{Host, IMAGE, eventually};
use hyper::Method;
use serde_json::json;

use crate::calls::{LIMIT, LIMITS, call, create, parallel, shell};
use crate::measure::Turn;

/// Runs for one figure.
const RUNS: usize = 25;
/// Clients at once.
const CLIENTS: usize = 8;

pub(crate) fn runs(turn: &mut Turn<'_>) -> Result<()> {
    let host = turn.host;
    let often = |line: &str| shell(host, &format!("for _ in {{1..{RUNS}}}; do {line}; done"));
    let clients = [("starling", turn.starling), ("docker", "docker")];
    for network in ["none", "bridge"] {
        let run = |_| {
            let path = create(host, network, &["true"])?;
            call(host, Method::POST, &format!("{path}/start"))?;
            let end = call(host, Method::POST, &format!("{path}/wait"))?;
            ensure!(end["StatusCode"] == 0, "{end}");
            call(host, Method::DELETE, &path)
        };
        turn.time(
            &format!("API: create, start, wait, remove; {network}"),
            RUNS,
            || parallel(1, RUNS, run),
        )?;
        for (name, client) in clients {
            let line = format!("{client} run --rm --network {network} {LIMITS} {IMAGE} true");
            turn.time(&format!("{name} run --rm; {network}"), RUNS, || {
                often(&line)
            })?;
        }
    }
    shell(
        host,
        &format!("docker run -d --name entered {IMAGE} sleep 1000"),
    )?;
    for (name, client) in clients {
        turn.time(&format!("{name} exec"), RUNS, || {
            often(&format!("{client} exec entered true"))
        })?;
    }
    shell(host, "docker rm -f entered").map(drop)
}

fn start_many(host: &Host, network: &str, count: usize) -> Result<Vec<String>> {
    parallel(CLIENTS, count, |_| {
        let path = create(host, network, &["sleep", "10000"])?;
        call(host, Method::POST, &format!("{path}/start"))?;
        Ok(path)
    })
}

fn remove_all(host: &Host, paths: &[String]) -> Result<()> {
    let remove = |number: usize| {
        call(host, Method::POST, &format!("{}/stop", paths[number]))?;
        call(host, Method::DELETE, &paths[number])
    };
    parallel(CLIENTS, paths.len(), remove).map(drop)
}

pub(crate) fn starts(turn: &mut Turn<'_>) -> Result<()> {
    let (host, count) = (turn.host, 100);
    let paths = turn.time("create and start, 8 at once; bridge", count, || {
        start_many(host, "bridge", count)
    })?;
    turn.time("stop and remove, 8 at once", count, || {
        remove_all(host, &paths)
    })
}

pub(crate) fn memory(turn: &mut Turn<'_>) -> Result<()> {
    let (host, count) = (turn.host, 500);
    let before: usize = resident(host).iter().sum();
    let paths = start_many(host, "host", count)?;
    let [daemon, others] = resident(host);
    turn.note(
        "500 containers: daemon + supervisor or shims, MiB (PSS)",
        format!("{} + {}", daemon >> 10, others >> 10),
    );
    turn.note(
        "growth for each, KiB",
        ((daemon + others).saturating_sub(before) / count).to_string(),
    );
    remove_all(host, &paths)
}

/// KiB of the daemon, and of the engine's other processes; shared pages count once.
fn resident(host: &Host) -> [usize; 2] {
    let mut sums = [0; 2];
    for process in host.processes() {
        let is_daemon = process.comm == "dockerd"
            || process.args.contains("starling daemon") && Some(process.id) == host.daemon();
        if is_daemon
            || process.comm.starts_with("containerd")
            || process.comm.starts_with("starling-sup")
        {
            let text = std::fs::read_to_string(format!("/proc/{}/smaps_rollup", process.id.pid))
                .unwrap_or_default();
            let size = text
                .split_whitespace()
                .skip_while(|word| *word != "Pss:")
                .nth(1);
            sums[usize::from(!is_daemon)] += size.and_then(|size| size.parse().ok()).unwrap_or(0);
        }
    }
    sums
}

pub(crate) fn tasks(turn: &mut Turn<'_>) -> Result<()> {
    let (host, api, count) = (turn.host, turn.host.api(), 200);
    shell(
        host,
        &format!(
            "docker node ls || docker swarm init --advertise-addr {}",
            host.address()
        ),
    )?;
    let wait = |field: &str, count: usize| {
        eventually(field, LIMIT, || {
            // Polling costs CPU time, too.
            std::thread::sleep(Duration::from_millis(50));
            let now = api.get("/info")?[field].as_u64().context("no number")?;
            ensure!(now == count as u64, "{now}");
            Ok(())
        })
    };
    let container = json!({"Image": IMAGE, "Command": ["sleep", "10000"], "StopSignal": "SIGKILL"});
    let service = Service::named("many")
        .replicas(count as u64)
        .with("/TaskTemplate/ContainerSpec", container)
        .with("/TaskTemplate/Networks", json!([{"Target": "host"}]));
    turn.time(
        "a task from created to running, 200 at once; host",
        count,
        || {
            service.create(&api)?;
            wait("ContainersRunning", count)
        },
    )?;
    settled(&api, "many", count, LIMIT)?;
    api.delete("/services/many")?;
    wait("Containers", 0)
}
