//! Real daemons under faults, while clients write and an operator takes backups and rotates keys. `scripts/soak cluster`
//! runs it.
//!
//! Six clients read, create, update and remove configs through all managers. Meanwhile a service is updated, backups are
//! made, and the unlock key, the join tokens and the CA are rotated. One or two faults at a time last for 1 to 8 s, and
//! hit the leader more often than other hosts:
//!
//! - A daemon gets SIGKILL or SIGSTOP. At the end, all daemons are killed at once. `scripts/try-power-loss` covers the
//!   loss of unsynced data.
//! - nftables drops the packets from or to one host.
//! - A host's own ext4 on a loop device is limited to 10 writes per second, or filled.
//! - One daemon's wall clock moves by up to 50 minutes, and back. This works only on x86-64.
//!
//! The run fails unless all of this holds:
//!
//! - The history is linearizable. It includes reads after the last restart, and the content of each backup, which a
//!   spare host restores.
//! - No daemon exits or panics, the swarm recovers within 90 s after each fault, and no replaced key or token returns.
//! - Each kind of fault took effect, and each kind of operation succeeded.
//! - Memory, descriptors and disk stay flat: the median of the last quarter exceeds that of the second by at most 10%
//!   plus 8 MiB or 16 descriptors. Memory counts on the manager and the worker that are not killed before the end. Runs
//!   under 10 minutes only print this.
#![forbid(unsafe_code)]

mod backups;
mod clients;
mod clock;
mod disk;
mod faults;
mod keys;
mod resources;
mod rounds;
mod run;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use clap::Parser;
use cluster_tests::hosts::service::{Service, force_update, settled, update_over};
use cluster_tests::hosts::{Cluster, Host};
use cluster_tests::random::Random;
use test_support::DEADLINE;

use crate::run::{Run, logged};

/// A service that is updated all the time, so that the workers have work too.
const SERVICE: &str = "web";
const REPLICAS: usize = 5;
/// Between two updates of the service: longer than an update takes without faults.
const UPDATE_PAUSE: Duration = Duration::from_secs(8);
const UPDATES: &str = "service updates";
/// Two clients for each manager, so that they compete on each one.
const CLIENTS_PER_MANAGER: usize = 2;

/// Three managers and two workers on this machine, made of namespaces, under faults. Needs root.
#[derive(Parser)]
struct Arguments {
    /// How long faults are injected
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..=525_600))]
    minutes: u64,
    /// Decides the faults and the clients' choices, but not the timing
    #[arg(long)]
    seed: u64,
}

fn main() {
    let Arguments { minutes, seed } = Arguments::parse();
    println!("seed {seed}, {minutes} min");
    if let Err(error) = soak(Duration::from_secs(60 * minutes), seed) {
        eprintln!("starling-soak: {error:#}\nthe same faults again: STARLING_SEED={seed}");
        std::process::exit(1);
    }
    println!("all is well");
}

fn soak(length: Duration, seed: u64) -> Result<()> {
    let hosts = Cluster::builder().managers(3).workers(2);
    let hosts = hosts.daemon_args(&["--unlock-key-file", keys::KEY_FILE]);
    let run = Run::new(hosts.without_start().start()?);
    // It has a switch of its own, so a restored backup cannot reach the swarm.
    let spare = Cluster::builder().without_swarm().without_image().start()?;
    let verdict =
        prepare(&run).and_then(|()| exercise(&run, spare.host("m1"), length, Random::new(seed)));
    if verdict.is_err() {
        match keep_evidence(&run, &spare) {
            Ok(dir) => eprintln!("the logs and the history are in {}", dir.display()),
            Err(error) => eprintln!("the logs were not kept: {error:#}"),
        }
    }
    verdict?;
    spare.take_down()?;
    run.cluster.take_down()
}

fn prepare(run: &Run) -> Result<()> {
    for host in run.cluster.hosts() {
        // Only a host that is up has a mount namespace, and it comes up with its daemon.
        host.start()?;
        host.stop_daemon()?;
        disk::mount(host)?;
        host.start()?;
    }
    run.cluster.load_image()?;
    run.cluster.form_swarm()?;
    let api = run.cluster.leader()?.api();
    keys::prepare(run, &api)?;
    Service::named(SERVICE)
        .replicas(REPLICAS as u64)
        .updates("start-first", 2)
        .create(&api)?;
    settled(&api, SERVICE, REPLICAS, DEADLINE).map(drop)
}

fn exercise(run: &Run, spare: &Host, length: Duration, mut random: Random) -> Result<()> {
    let mut usage = resources::Usage::default();
    let mut verdicts = std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for manager in run.cluster.managers() {
            for _ in 0..CLIENTS_PER_MANAGER {
                let random = random.fork();
                threads
                    .push(scope.spawn(move || run.stop_after(clients::work(run, manager, random))));
            }
        }
        let [for_backups, for_keys, for_updates, for_faults] = [(); 4].map(|()| random.fork());
        threads.extend([
            scope.spawn(move || run.stop_after(backups::take(run, spare, for_backups))),
            scope.spawn(move || run.stop_after(keys::rotate(run, for_keys))),
            scope.spawn(move || run.stop_after(update_service(run, for_updates))),
            scope.spawn(move || run.stop_after(rounds::inject(run, length, for_faults))),
        ]);
        while run.pause(resources::SAMPLE_EVERY) {
            usage.sample(&run.cluster);
        }
        let ended = threads.into_iter().map(|thread| thread.join());
        ended
            .map(|ended| ended.unwrap_or_else(|_| Err(anyhow!("a thread panicked"))))
            .collect::<Vec<_>>()
    });
    if verdicts.iter().all(Result::is_ok) {
        verdicts.push(finish(run));
    }
    let required = faults::Kind::ALL.map(faults::Kind::name).into_iter();
    let required = required.chain(clients::REQUIRED).chain(keys::REQUIRED);
    verdicts.push(run.report(required.chain([backups::RESTORED, UPDATES])));
    verdicts.push(usage.report(length));
    verdicts.push(run.history.check());
    verdicts.extend(run.cluster.hosts().chain([spare]).map(never_panicked));
    let failures = verdicts.into_iter().filter_map(Result::err);
    let failures: Vec<String> = failures.map(|error| format!("{error:#}")).collect();
    anyhow::ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// In a debug build, a panic ends only its task.
fn never_panicked(host: &Host) -> Result<()> {
    let panics = logged(host, "panicked at")?;
    anyhow::ensure!(panics == 0, "a daemon of {} panicked", host.name());
    Ok(())
}

fn update_service(run: &Run, mut random: Random) -> Result<()> {
    while run.pause(UPDATE_PAUSE) {
        if force_update(&run.any_manager(&mut random).api(), SERVICE).is_ok() {
            run.count(UPDATES);
        }
    }
    Ok(())
}

/// Kills all daemons at once, so that the last reads show what is on the disks.
fn finish(run: &Run) -> Result<()> {
    run.say("kill -9 of all daemons");
    keys::settle(run)?;
    run.cluster.hosts().try_for_each(Host::kill_daemon)?;
    run.cluster.start_all()?;
    rounds::recover(run)?;
    for manager in run.cluster.managers() {
        clients::read_all(run, manager, None)?;
    }
    let api = run.cluster.leader()?.api();
    force_update(&api, SERVICE)?;
    let state = update_over(&api, SERVICE, DEADLINE)?;
    anyhow::ensure!(
        state == "completed",
        "the last update of {SERVICE}: {state}"
    );
    settled(&api, SERVICE, REPLICAS, DEADLINE).map(drop)
}

fn keep_evidence(run: &Run, spare: &Cluster) -> Result<PathBuf> {
    let dir = tempfile::Builder::new()
        .prefix("starling-soak-")
        .tempdir()?;
    let copy = |from: &Path, name: &str| {
        let copied = fs::copy(from, dir.path().join(name));
        copied.with_context(|| format!("cannot copy {}", from.display()))
    };
    for host in run.cluster.hosts().filter(|host| host.log_file().exists()) {
        copy(&host.log_file(), &format!("{}.log", host.name()))?;
    }
    copy(&spare.host("m1").log_file(), "restores.log")?;
    fs::write(dir.path().join("history.txt"), run.history.text())?;
    Ok(dir.keep())
}
