//! Overlay networks: their throughput, and the requests that an update loses.

use std::collections::BTreeSet;
use std::fs::File;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Host, IMAGE};
use serde_json::Value;

use super::engine::{KernelLacks, Kind};
use super::lab::{Lab, SLEEP, api, run, running, service, wait};
use super::requests::Requests;

/// The same for all machines. With BBR, its pacing would be measured.
const CONGESTION_CONTROL: &str = "cubic";
/// The requests for each task, among which each must have answered one.
const REQUESTS_PER_TASK: usize = 20;
/// The length of a container's hostname, which is the start of its ID.
const HOSTNAME_LENGTH: usize = 12;

/// A container that has the name of its network.
struct Attached<'a> {
    host: &'a Host,
    /// The container's network namespace, as a path on its host.
    namespace: String,
    address: String,
}

impl<'a> Attached<'a> {
    fn start(lab: &Lab, host: &'a Host, network: &str) -> Result<Attached<'a>> {
        lab.cli(
            host,
            &format!("run -d --name {network} --network {network} {IMAGE}"),
            &SLEEP,
        )?;
        let container = api(host).get(&format!("/containers/{network}/json"))?;
        let address = container["NetworkSettings"]["Networks"][network]["IPAddress"].as_str();
        Ok(Attached {
            host,
            namespace: format!("/proc/{}/ns/net", container["State"]["Pid"]),
            address: address.context("the container has no address")?.to_owned(),
        })
    }

    /// The namespace as this program sees it.
    fn outer_namespace(&self) -> Result<String> {
        let daemon = self.host.daemon().context("the daemon has ended")?;
        Ok(format!("/proc/{}/root{}", daemon.pid, self.namespace))
    }

    /// Runs a program of this machine in the container's network.
    fn run(&self, line: &str) -> Result<String> {
        let network = format!("--net={}", self.outer_namespace()?);
        run(Command::new("nsenter").arg(network).args(line.split(' ')))
    }
}

pub(super) fn update(lab: &Lab, values: &mut Vec<f64>) -> Result<()> {
    let (leader, count) = (lab.cluster.leader()?, lab.size(8));
    lab.cli(leader, "network create -d overlay --attachable site", &[])?;
    let web = service("web", count, "site", &["httpd", "-f", "-h", "/etc"]);
    api(leader).post("/services/create", &web)?;
    let mut tasks = running(leader, count, &[])?;
    let client = Attached::start(lab, leader, "site")?;
    let requests = Requests::start(File::open(client.outer_namespace()?)?, "web")?;
    only_these_answer(lab, &requests, &tasks)?;
    // The defaults come first, because the service keeps the settings of an update.
    for settings in [
        "",
        "--update-parallelism=4 --update-order=stop-first ",
        "--update-parallelism=4 --update-order=start-first ",
    ] {
        let (first, began) = (requests.sent(), Instant::now());
        let flags = "--force --detach --no-resolve-image";
        lab.cli(
            leader,
            &format!("service update {flags} {settings}web"),
            &[],
        )?;
        tasks = running(leader, count, &tasks)?;
        values.push(began.elapsed().as_secs_f64());
        only_these_answer(lab, &requests, &tasks)?;
        let answers = requests.answers_from(first)?;
        values.push(answers.iter().filter(|answer| answer.is_none()).count() as f64);
    }
    drop(requests);
    lab.cli(leader, "rm -f site", &[])?;
    lab.remove_service("web")
}

/// Waits until the workers have only the containers of these tasks, and the latest requests have reached each of them.
fn only_these_answer(lab: &Lab, requests: &Requests, tasks: &[Value]) -> Result<()> {
    wait("only the new tasks exist", || {
        let found = lab.containers("/containers/json")?;
        ensure!(found == tasks.len(), "there are {found} containers");
        Ok(())
    })?;
    let mut hostnames = BTreeSet::new();
    for task in tasks {
        let id = task["Status"]["ContainerStatus"]["ContainerID"].as_str();
        let hostname = id.and_then(|id| id.get(..HOSTNAME_LENGTH));
        hostnames.insert(Some(
            hostname.context("a task has no container")?.to_owned(),
        ));
    }
    wait("all tasks answer", || {
        let first = requests
            .sent()
            .saturating_sub(REQUESTS_PER_TASK * tasks.len());
        let answered = BTreeSet::from_iter(requests.answers_from(first)?);
        ensure!(
            answered == hostnames,
            "{answered:?} instead of {hostnames:?}"
        );
        Ok(())
    })
}

pub(super) fn overlay(lab: &Lab, values: &mut Vec<f64>) -> Result<()> {
    values.push(throughput(lab, "plain", "")?);
    Ok(())
}

pub(super) fn encrypted(lab: &Lab, values: &mut Vec<f64>) -> Result<()> {
    if lab.engine.kind == Kind::Docker {
        let key = "00".repeat(20);
        let state = format!(
            "src 192.0.2.1 dst 192.0.2.2 proto esp spi 256 aead rfc4106(gcm(aes)) 0x{key} 64"
        );
        let line = format!("--net ip xfrm state add {state}");
        run(Command::new("unshare").args(line.split(' '))).context(KernelLacks("ESP"))?;
    }
    values.push(throughput(lab, "encrypted", "--opt=encrypted")?);
    Ok(())
}

/// One TCP stream between containers on two hosts, in Gbit/s.
fn throughput(lab: &Lab, network: &str, flags: &str) -> Result<f64> {
    let create = format!("network create -d overlay --attachable {flags} {network}");
    lab.cli(lab.cluster.leader()?, &create, &[])?;
    let server = Attached::start(lab, lab.cluster.host("w1"), network)?;
    let client = Attached::start(lab, lab.cluster.host("w2"), network)?;
    let (enter, address) = (format!("--net={}", server.namespace), &server.address);
    let listener = server
        .host
        .run("iperf3", &["nsenter", &enter, "iperf3", "-s"])?;
    wait("the overlay connects", || {
        client.run(&format!("busybox ping -c1 -W1 {address}"))
    })?;
    wait("iperf3 listens", || {
        ensure!(
            !server.run("ss -Hltn sport = :5201")?.is_empty(),
            "{}",
            listener.output()
        );
        Ok(())
    })?;
    let report = client.run(&format!(
        "iperf3 -J -t2 -C {CONGESTION_CONTROL} -c {address}"
    ))?;
    listener.stop()?;
    let report: Value = serde_json::from_str(&report)?;
    let bits = report["end"]["sum_received"]["bits_per_second"].as_f64();
    let bits = bits.filter(|_| report["error"].is_null());
    let bits = bits.with_context(|| format!("iperf3: {}", report["error"]))?;
    for container in [server, client] {
        lab.cli(container.host, "rm -f", &[network])?;
    }
    Ok(bits / 1e9)
}
