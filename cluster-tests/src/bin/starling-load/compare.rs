//! Service creates on three managers beside puts on three members of etcd: the same hosts, disk and number of clients.
//!
//! Each case has a new cluster. All clients talk to one member, the leader or a follower. A write that fails ends the run.

use crate::{Measured, cpu, etcd};
use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::scrape::{self, Scrape};
use cluster_tests::hosts::{Cluster, Host, eventually};
use cluster_tests::load::{Client, service};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use test_support::DEADLINE;

/// Ends a case early, before the state of a swarm reaches its size limit.
const MAX_WRITES: usize = 80_000;

/// Makes clusters of three hosts and compares Starling's service creates with etcd's puts. Needs root.
#[derive(clap::Parser)]
pub(crate) struct Options {
    /// The program `etcd`. Without it, only Starling is measured.
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// Clients at the same time, each with one request under way.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    clients: u16,
    /// For how long each case starts new writes.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=60))]
    seconds: u64,
    /// The members that the clients talk to, one case for each.
    #[arg(long, value_delimiter = ',', default_value = "leader,follower")]
    to: Vec<Target>,
    /// Also writes the results to this file, as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
enum Target {
    Leader,
    Follower,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard)?;
    println!(
        "SYSTEM    TO         WRITES  PER SECOND   P50 MS   P99 MS  CPU US: SERVERS  CLIENT  ELECTIONS"
    );
    let mut cases = Vec::new();
    for &to in &options.to {
        cases.push(report("starling", to, of_starling(options, to)?));
        if let Some(program) = &options.etcd {
            cases.push(report("etcd", to, of_etcd(options, to, program)?));
        }
    }
    if let Some(file) = &options.json {
        let results = json!({"clients": options.clients, "cases": cases});
        std::fs::write(file, format!("{results:#}\n"))
            .with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(())
}

/// The result of one case.
struct Case {
    servers: Measured,
    client_cpu: Duration,
    elections: f64,
}

/// Prints the row of a case and returns its JSON.
fn report(system: &str, to: Target, case: Case) -> Value {
    let to = match to {
        Target::Leader => "leader",
        Target::Follower => "follower",
    };
    let (measured, writes) = (&case.servers, case.servers.latencies.len());
    let client_ms = case.client_cpu.as_secs_f64() * 1e3 / writes as f64;
    println!(
        "{system:<10}{to:<9}{writes:>8}{:>12.0}{:>9.1}{:>9.1}{:>17.0}{:>8.0}{:>11}",
        measured.per_second(),
        measured.percentile(50),
        measured.percentile(99),
        measured.cpu_per_write() * 1e3,
        client_ms * 1e3,
        case.elections,
    );
    let mut json = measured.json();
    json["system"] = json!(system);
    json["to"] = json!(to);
    json["client_cpu_ms_per_write"] = json!(client_ms);
    json["elections"] = json!(case.elections);
    json
}

fn of_starling(options: &Options, to: Target) -> Result<Case> {
    let builder = Cluster::builder().managers(3).without_image();
    let cluster = builder.daemon_args(&scrape::FLAGS).start()?;
    let state = |host: &Host| -> Result<(f64, f64)> {
        let scrape = Scrape::of(host)?;
        let leads = scrape.value("swarm_manager_leader", "")?;
        Ok((leads, scrape.value("starling_raft_term", "")?))
    };
    let (host, term) = member(&cluster, to, state)?;
    let case = crate::runtime()?.block_on(async {
        let mut clients = Vec::new();
        for _ in 0..options.clients {
            let client = Client::connect(&host.dir().join("starling.sock")).await?;
            clients.push(Writer::Starling(client));
        }
        load(options, &cluster, clients, || Ok(state(host)?.1 - term)).await
    });
    case.with_context(|| format!("log of {}:\n{}", host.name(), host.logs()))
}

fn of_etcd(options: &Options, to: Target, program: &Path) -> Result<Case> {
    let builder = Cluster::builder().managers(3);
    let cluster = builder.program(["sleep", "infinity"]).start()?;
    let members = etcd::start(&cluster, &program.canonicalize()?)?;
    let state = |host: &Host| -> Result<(f64, f64)> {
        let scrape = Scrape(scrape::get(host, etcd::CLIENT_PORT, "/metrics")?);
        let leads = scrape.value("etcd_server_is_leader", "")?;
        let changes = scrape.value("etcd_server_leader_changes_seen_total", "")?;
        ensure!(changes > 0.0, "{} has not seen a leader", host.name());
        Ok((leads, changes))
    };
    let (host, changes) = member(&cluster, to, state).with_context(|| members[0].output())?;
    crate::runtime()?.block_on(async {
        let clients = etcd::connect(host, options.clients.into()).await?;
        let clients = clients.into_iter().map(Writer::Etcd).collect();
        load(options, &cluster, clients, || Ok(state(host)?.1 - changes)).await
    })
}

/// Waits for a leader, and returns the wanted member with its count of elections. `state` says whether a member leads
/// (1 or 0), and gives that count.
fn member(
    cluster: &Cluster,
    to: Target,
    state: impl Fn(&Host) -> Result<(f64, f64)>,
) -> Result<(&Host, f64)> {
    eventually("the members have a leader", DEADLINE, || {
        let states = cluster.hosts().map(|host| Ok((host, state(host)?)));
        let states = states.collect::<Result<Vec<_>>>()?;
        let find = |leading: bool| states.iter().find(|(_, s)| (s.0 > 0.0) == leading);
        find(true).context("no member leads")?;
        let (host, (_, elections)) = find(to == Target::Leader).context("all members lead")?;
        anyhow::Ok((*host, *elections))
    })
}

enum Writer {
    Starling(Client),
    Etcd(etcd::Client),
}

async fn load(
    options: &Options,
    cluster: &Cluster,
    clients: Vec<Writer>,
    elections: impl Fn() -> Result<f64>,
) -> Result<Case> {
    let processes = cluster.hosts().flat_map(Host::processes);
    let servers: Vec<u32> = processes.map(|p| p.id.pid.cast_unsigned()).collect();
    let own = [std::process::id()];
    let (before, own_before, started) = (cpu::used(&servers)?, cpu::used(&own)?, Instant::now());
    let end = started + Duration::from_secs(options.seconds);
    let share = MAX_WRITES / clients.len();
    let start = |(number, writer)| tokio::spawn(write(writer, number, share, end));
    let tasks: Vec<_> = clients.into_iter().enumerate().map(start).collect();
    let mut latencies = Vec::new();
    for task in tasks {
        let ended = tokio::time::timeout_at((end + DEADLINE).into(), task).await;
        latencies.append(&mut ended.context("a write got no answer")???);
    }
    let (wall, after, own_after) = (started.elapsed(), cpu::used(&servers)?, cpu::used(&own)?);
    latencies.sort_unstable();
    Ok(Case {
        servers: Measured {
            wall,
            latencies,
            cpu: after.saturating_sub(before),
        },
        client_cpu: own_after.saturating_sub(own_before),
        elections: elections()?,
    })
}

/// One client. Returns the latency of each write.
async fn write(
    mut writer: Writer,
    number: usize,
    most: usize,
    end: Instant,
) -> Result<Vec<Duration>> {
    const NAME: &str = "NAME";
    let spec = service(NAME).to_string();
    let mut latencies = Vec::new();
    loop {
        let name = format!("load-{number}-{}", latencies.len());
        let started = Instant::now();
        match &mut writer {
            Writer::Starling(client) => client.create(spec.replacen(NAME, &name, 1)).await?,
            Writer::Etcd(client) => client.put(&name).await?,
        }
        latencies.push(started.elapsed());
        if latencies.len() == most || Instant::now() >= end {
            return Ok(latencies);
        }
    }
}
