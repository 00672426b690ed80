//! What networks cost, on three hosts that share this machine: compare figures with one another, not with other machines'.

use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::packets::{Inside, insides};
use cluster_tests::hosts::service::{Service, running, settled, summary, update};
use cluster_tests::hosts::{Api, Cluster, Host, ProcessId, Story, eventually};
use serde_json::{Value, json};

use crate::figures::{Figures, median, median_and_p99};
use crate::pairs::{IPERF, Peer, latency, throughput};

const LIMIT: Duration = Duration::from_secs(120);
/// The number of alternating rounds for figures that are compared.
const ROUNDS: usize = 3;
const TASKS: usize = 100;
const PORTS: u16 = 1_000;
const FIRST_PORT: u16 = 20_000;

/// All parts, or one of them.
pub(crate) fn measure(only: Option<&str>) -> Result<()> {
    let story = Story::begin("networks, measured");
    let cluster = story.step("a manager and two workers", || {
        let cluster = Cluster::builder().managers(1).workers(2).start()?;
        let api = cluster.leader()?.api();
        api.post(
            "/networks/create",
            &json!({"Name": "plain", "Driver": "overlay"}),
        )?;
        let secret = json!({"Name": "secret", "Driver": "overlay", "Options": {"encrypted": ""}});
        api.post("/networks/create", &secret)?;
        for (name, host) in [("left", "w1"), ("right", "w2")] {
            Service::named(name)
                .constraint(&format!("node.hostname=={host}"))
                .with(
                    "/TaskTemplate/Networks",
                    json!([{"Target": "plain"}, {"Target": "secret"}]),
                )
                .create(&api)?;
            settled(&api, name, 1, LIMIT)?;
        }
        Ok(cluster)
    })?;
    let mut figures = Figures::default();
    type Part = fn(&Cluster, &mut Figures) -> Result<()>;
    let parts: [(&str, &str, Part); 4] = [
        ("wire", "between containers on two hosts", wire),
        ("names", "names", names),
        ("tasks", "tasks that join a network", tasks),
        ("ports", "published ports", ports),
    ];
    for (name, what, part) in parts {
        if only.is_none_or(|only| only == name) {
            story.step(what, || part(&cluster, &mut figures))?;
        }
    }
    cluster.take_down()?;
    figures.print();
    Ok(())
}

/// The container of the only task of a service.
fn inside(host: &Host, api: &Api, service: &str) -> Result<Inside> {
    let task = running(api, service)?.pop().context("it does not run")?;
    let mut all = insides(host)?.into_iter();
    let found = all.find(|inside| task["ID"] == inside.task.as_str());
    found.with_context(|| format!("no container of {service}"))
}

fn wire(cluster: &Cluster, figures: &mut Figures) -> Result<()> {
    let api = cluster.leader()?.api();
    let (w1, w2) = (cluster.host("w1"), cluster.host("w2"));
    let (left, right) = (inside(w1, &api, "left")?, inside(w2, &api, "right")?);
    let known = |name: &str| {
        eventually(name, LIMIT, || {
            let known = left.look_up(name)?;
            let first = known.first().copied();
            first.with_context(|| format!("{name} does not resolve"))
        })
    };
    let hosts = (Peer::Host(w1), Peer::Host(w2));
    let containers = (Peer::Container(&left), Peer::Container(&right));
    let paths: [(&str, (Peer<'_>, Peer<'_>), IpAddr); 4] = [
        ("link between the hosts", hosts, w2.address().into()),
        ("overlay", containers, known("tasks.right.plain")?),
        (
            "overlay, virtual address",
            containers,
            known("right.plain")?,
        ),
        (
            "encrypted overlay",
            containers,
            known("tasks.right.secret")?,
        ),
    ];
    let (mut rates, mut times) = (vec![Vec::new(); 4], vec![Vec::new(); 4]);
    for _ in 0..ROUNDS {
        for (number, (_, (from, to), address)) in paths.iter().enumerate() {
            rates[number].push(throughput(*from, *to, *address)?);
            let (usual, most) = latency(*from, *to, *address)?;
            times[number].push((usual, most));
        }
    }
    let rates: Vec<f64> = rates.into_iter().map(median).collect();
    for (number, (what, ..)) in paths.iter().enumerate() {
        let (of, of_what, aim) = match number {
            2 => (rates[1], "the member's own", "97 %"),
            _ => (rates[0], "the link", ""),
        };
        let rate = rates[number];
        let part = 100.0 * rate / of;
        let figure = format!("{:.2} Gbit/s, {part:.0} % of {of_what}", rate / 1e9);
        figures.add(what, figure, aim, IPERF);
    }
    for ((what, ..), mut times) in paths.iter().zip(times) {
        times.sort();
        let (usual, most) = times[times.len() / 2];
        let figure = format!("{usual:.0?}, 99 % within {most:.0?}");
        let what = format!("{what}: round trip");
        figures.add(&what, figure, "", "one byte over TCP, 5,000 times");
    }
    Ok(())
}

fn names(cluster: &Cluster, figures: &mut Figures) -> Result<()> {
    let api = cluster.leader()?.api();
    let left = inside(cluster.host("w1"), &api, "left")?;
    let questions = cluster.dir().join("questions");
    fs::write(&questions, "right A\n")?;
    let ask = |more: &str| {
        let command = format!("dnsperf -s 127.0.0.11 -l 3 -c 8 {more}");
        let output = left.run(|| {
            let mut program = Command::new("dnsperf");
            let program = program.args(command.split(' ').skip(1));
            let output = program.arg("-d").arg(&questions).output();
            output.context("cannot run dnsperf")
        })?;
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(output.status.success(), "{said}");
        Ok((command, said))
    };
    let (command, said) = ask("-q 64")?;
    let figure = |name: &str| {
        let mut lines = said.lines();
        let line = lines.find_map(|line| line.trim().strip_prefix(name));
        line.map(str::trim).map(str::to_owned)
    };
    let rate = figure("Queries per second:").context("no rate")?;
    let lost = figure("Queries lost:").context("no losses")?;
    figures.add(
        "queries per second",
        format!("{rate}, lost {lost}"),
        "",
        &command,
    );
    // It writes a line for each answer, which costs more than the answer.
    let (command, said) = ask("-q 8 -Q 5000 -v")?;
    let times = said.lines().filter_map(|line| {
        let seconds = line.strip_prefix("> NOERROR")?.split_whitespace().last()?;
        seconds.parse().ok().map(Duration::from_secs_f64)
    });
    let times: Vec<Duration> = times.collect();
    ensure!(!times.is_empty(), "{said}");
    let (usual, most) = median_and_p99(times);
    let figure = format!("{usual:.0?}, 99 % within {most:.0?}");
    figures.add("a query", figure, "", &command);
    new_names(cluster, &api, &left, figures)
}

/// Measures the time from a task reporting that it runs until containers on another host resolve it.
fn new_names(cluster: &Cluster, api: &Api, from: &Inside, figures: &mut Figures) -> Result<()> {
    Service::named("late")
        .replicas(0)
        .constraint("node.hostname==w2")
        .with("/TaskTemplate/Networks", json!([{"Target": "plain"}]))
        .create(api)?;
    let mut times = Vec::new();
    for replicas in 1..=10 {
        update(api, "late", |spec| {
            spec["Mode"]["Replicated"]["Replicas"] = replicas.into();
        })?;
        let begin = Instant::now();
        let found = loop {
            let known = from.look_up("tasks.late")?;
            if known.len() == replicas {
                break SystemTime::now().duration_since(UNIX_EPOCH)?;
            }
            ensure!(begin.elapsed() < LIMIT, "{known:?}, not {replicas}");
        };
        let tasks = settled(api, "late", replicas, LIMIT)?;
        let began = tasks.iter().filter_map(|task| {
            let time = task["Status"]["Timestamp"].as_str()?;
            // The seconds within the minute are enough, and need no date parsing.
            let seconds = time.split(':').nth(2)?.trim_end_matches('Z');
            seconds.parse::<f64>().ok()
        });
        // The most recent timestamp belongs to the new task.
        let now = found.as_secs_f64() % 60.0;
        let waited = began.map(|began| (now - began).rem_euclid(60.0));
        let waited = waited.min_by(f64::total_cmp).context("no task")?;
        times.push(waited * 1e3);
    }
    api.delete("/services/late")?;
    eventually("its tasks are gone", LIMIT, || {
        let left = insides(cluster.host("w2"))?.len();
        ensure!(left == 1, "{left} are there");
        Ok::<_, anyhow::Error>(())
    })?;
    let figure = format!("{:.1} ms", median(times));
    let command = "from the task's RUNNING until `tasks.late` has it";
    figures.add("a new name on another host", figure, "20 ms", command);
    Ok(())
}

fn tasks(cluster: &Cluster, figures: &mut Figures) -> Result<()> {
    let api = cluster.leader()?.api();
    let paths = [("host", "host"), ("overlay", "plain")];
    let mut times = [Vec::new(), Vec::new()];
    for round in 0..=ROUNDS {
        for ((_, network), times) in paths.iter().zip(&mut times) {
            let begin = Instant::now();
            Service::named("many")
                .replicas(TASKS as u64)
                .with("/TaskTemplate/Networks", json!([{"Target": network}]))
                .create(&api)?;
            eventually("all run", LIMIT, || {
                let count = running(&api, "many")?.len();
                ensure!(count == TASKS, "{count} run: {}", summary(&api, "many")?);
                Ok::<_, anyhow::Error>(())
            })?;
            // The first round is a warm-up.
            if round > 0 {
                times.push(begin.elapsed().as_secs_f64());
            }
            api.delete("/services/many")?;
            eventually("they are gone", LIMIT, || {
                let left: usize = cluster.hosts().map(|h| containers(h).len()).sum();
                ensure!(left <= 2, "{left} are left");
                Ok(())
            })?;
        }
    }
    let [host, overlay] = times.map(median);
    let figure = format!("{overlay:.2} s, {:.2} times {host:.2} s", overlay / host);
    let what = format!("{TASKS} tasks on an overlay, and on none");
    figures.add(
        &what,
        figure,
        "1.5 times",
        "service create --replicas 100 --network plain|host",
    );
    Ok(())
}

fn containers(host: &Host) -> BTreeSet<String> {
    let processes = host.container_processes().into_iter();
    processes.map(|process| process.group).collect()
}

fn ports(cluster: &Cluster, figures: &mut Figures) -> Result<()> {
    let api = cluster.leader()?.api();
    let host = cluster.host("w1");
    let daemon = host.daemon().context("no daemon")?;
    let before = memory(daemon)?;
    let ports = FIRST_PORT..FIRST_PORT + PORTS;
    let ports = ports.map(|port| json!({"TargetPort": 80, "PublishedPort": port}));
    let ports: Vec<Value> = ports.collect();
    Service::named("ports")
        .with("/EndpointSpec", json!({"Ports": ports}))
        .create(&api)?;
    settled(&api, "ports", 1, LIMIT)?;
    // A host binds a published port once it has learned of it.
    let last = (host.address(), FIRST_PORT + PORTS - 1);
    eventually("the host has the last port", LIMIT, || {
        host.in_network(|| match std::net::TcpListener::bind(last) {
            Ok(_) => anyhow::bail!("it is free"),
            Err(_) => Ok(()),
        })
    })?;
    let after = memory(daemon)?;
    let figure = format!(
        "{} KiB more, {after} KiB in all",
        after.saturating_sub(before)
    );
    let what = format!("a daemon's memory for {PORTS} published ports");
    figures.add(&what, figure, "", "VmRSS in /proc/PID/status");
    api.delete("/services/ports").map(drop)
}

/// In KiB.
fn memory(process: ProcessId) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{}/status", process.pid))?;
    let mut lines = status.lines();
    let line = lines.find_map(|line| line.strip_prefix("VmRSS:"));
    let size = line.and_then(|line| line.split_whitespace().next());
    Ok(size.context("no VmRSS")?.parse()?)
}
