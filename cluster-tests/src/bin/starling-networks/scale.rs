//! What it takes to start one large service, by the number of workers.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, tasks};
use cluster_tests::hosts::{Cluster, Host, eventually};
use serde_json::json;

const REPLICAS_PER_WORKER: u32 = 30;
const PORT: u16 = 8080;
/// A service that does not run by then is reported as it is.
const LIMIT: Duration = Duration::from_secs(180);
/// The poll interval. Each poll costs the leader a little CPU time, which is counted.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Processor time is counted for so much longer: hosts may still be catching up when the last task runs.
const AFTERWARDS: Duration = Duration::from_secs(2);

pub(crate) fn measure(workers: &[u8]) -> Result<()> {
    println!(
        "| workers | replicas | running | seconds | CPU per task, ms | of it managers | leaders | tasks replaced | sessions lost |"
    );
    println!("|---|---|---|---|---|---|---|---|---|");
    workers.iter().try_for_each(|workers| row(*workers))
}

fn row(workers: u8) -> Result<()> {
    let cluster = Cluster::builder().managers(3).workers(workers).start()?;
    let first = cluster.host("m1");
    for manager in cluster.managers() {
        first.cli(&["node", "update", "--availability", "drain", manager.name()])?;
    }
    first.cli_words("network create -d overlay --subnet 10.20.0.0/20 large", &[])?;
    let replicas = u32::from(workers) * REPLICAS_PER_WORKER;
    let service = Service::named("web")
        .replicas(replicas.into())
        .with(
            "/TaskTemplate/ContainerSpec/Args",
            json!(["httpd", "-f", "-p", "80"]),
        )
        .with("/TaskTemplate/Networks", json!([{"Target": "large"}]))
        .with(
            "/EndpointSpec",
            json!({"Ports": [{"TargetPort": 80, "PublishedPort": PORT}]}),
        );

    let spent = || anyhow::Ok([cpu(cluster.hosts())?, cpu(cluster.managers())?]);
    let events = || {
        anyhow::Ok([
            logged(&cluster, "this manager leads the cluster")?,
            logged(&cluster, "the session was closed")?,
        ])
    };
    let (cpu_before, events_before, began) = (spent()?, events()?, Instant::now());
    let api = first.api();
    service.create(&api)?;
    let mut running = 0;
    while running < replicas.into() && began.elapsed() < LIMIT {
        sleep(LOOK_EVERY);
        // There may be no leader.
        if let Ok(services) = api.get("/services?status=true") {
            let count = services[0]["ServiceStatus"]["RunningTasks"].as_u64();
            running = count.context("the service has no status")?;
        }
    }
    let seconds = began.elapsed().as_secs_f64();
    sleep(AFTERWARDS);
    let (cpu_after, events_after) = (spent()?, events()?);
    let [all, managers] =
        [0, 1].map(|n| ((cpu_after[n] - cpu_before[n]) / replicas).as_secs_f64() * 1000.0);
    let [elections, lost] = [0, 1].map(|n| events_after[n] - events_before[n]);
    let replaced = tasks(&api, "web")?.len().saturating_sub(replicas as usize);
    println!(
        "| {workers} | {replicas} | {running} | {seconds:.1} | {all:.1} | {managers:.1} | {} | {replaced} | {lost} |",
        elections + 1
    );
    cluster.hosts().try_for_each(answers)
}

/// Processor time of all processes of these hosts, containers included.
fn cpu<'a>(hosts: impl Iterator<Item = &'a Host>) -> Result<Duration> {
    let of = |host: &Host| {
        let group = host.cgroup();
        if let Ok(nanoseconds) =
            fs::read_to_string(format!("/sys/fs/cgroup/cpuacct{group}/cpuacct.usage"))
        {
            return Ok(Duration::from_nanos(nanoseconds.trim().parse()?));
        }
        let stat = fs::read_to_string(format!("/sys/fs/cgroup{group}/cpu.stat"))?;
        let usage = stat
            .lines()
            .find_map(|line| line.strip_prefix("usage_usec "));
        Ok(Duration::from_micros(
            usage.context("cpu.stat has no usage")?.parse()?,
        ))
    };
    hosts.map(of).sum()
}

/// How often the daemons have logged this.
fn logged(cluster: &Cluster, line: &str) -> Result<usize> {
    let of = |host: &Host| Ok(fs::read_to_string(host.log_file())?.matches(line).count());
    cluster.hosts().map(of).sum()
}

/// The published port of a host leads to a task.
fn answers(host: &Host) -> Result<()> {
    let ask = || {
        let mut stream = TcpStream::connect_timeout(&(host.address(), PORT).into(), AFTERWARDS)?;
        stream.set_read_timeout(Some(AFTERWARDS))?;
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
        let mut answer = [0; 5];
        stream.read_exact(&mut answer)?;
        ensure!(answer == *b"HTTP/", "{answer:?}");
        Ok(())
    };
    let what = format!("port {PORT} of {} answers", host.name());
    eventually(&what, test_support::DEADLINE, || host.in_network(ask))
}
