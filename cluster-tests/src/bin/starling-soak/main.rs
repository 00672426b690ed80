//! Real daemons under faults, while clients write and an operator takes backups and rotates keys. `scripts/slow cluster`
//! runs it.
//!
//! Six clients read, create, update and remove configs through all managers. Meanwhile a service is updated, backups are
//! made, and the unlock key, the join tokens and the CA are rotated. One or two faults at a time last for 1 to 8 s, and
//! hit the leader more often than other hosts:
//!
//! - A daemon gets SIGKILL or SIGSTOP. At the end, all daemons are killed at once. `scripts/slow power-loss` covers the
//!   loss of unsynced data.
//! - nftables drops the packets from or to one host.
//! - A host's own ext4 on a loop device is limited to 10 writes per second, or filled.
//! - One daemon's wall clock moves by up to 50 minutes, and back. This works only on x86-64.
//!
//! The service has an HTTPS route and a floating address. Two others write numbered rows to volumes with backups and a
//! standby, one with rounds and one with `sync`. Whenever all kinds of faults have had a turn, each volume's host is cut off
//! until the standby takes over.
//!
//! The run fails unless all of this holds:
//!
//! - The history is linearizable. It includes reads after the last restart, and the content of each backup, which a
//!   spare host restores.
//! - No daemon exits or panics, the swarm recovers within 90 s after each fault, and no replaced key or token returns.
//! - After each recovery, every host serves the route, and each volume has one writer and a current standby. Only a failover
//!   with rounds loses rows, and none that the standby had. The volumes' backups can be restored.
//! - Each kind of fault took effect, and each kind of operation succeeded.
//! - Memory, descriptors and disk stay flat: the median of the last quarter exceeds that of the second by at most 10%
//!   plus 8 MiB or 16 descriptors. Memory counts on the manager and the worker that are not killed before the end. Runs
//!   under 10 minutes only print this.
//!
//! Each minute, a line with the word `usage` shows that manager's memory, beside the sizes of its state.
#![forbid(unsafe_code)]

mod backups;
mod clients;
mod clock;
mod disk;
mod faults;
mod keys;
mod passes;
mod resources;
mod run;
mod site;
mod volume;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use clap::Parser;
use cluster_tests::hosts::web::Browser;
use cluster_tests::hosts::{Cluster, Host, scrape};
use cluster_tests::random::Random;

use crate::run::{Pace, Run, logged};
use crate::volume::Writer;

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
    #[command(flatten)]
    pace: Pace,
}

fn main() {
    let Arguments {
        minutes,
        seed,
        pace,
    } = Arguments::parse();
    println!("seed {seed}, {minutes} min");
    if let Err(error) = soak(Duration::from_secs(60 * minutes), seed, pace) {
        eprintln!("starling-soak: {error:#}\nthe same faults again: STARLING_SEED={seed}");
        std::process::exit(1);
    }
    println!("all is well");
}

fn soak(length: Duration, seed: u64, pace: Pace) -> Result<()> {
    let hosts = Cluster::builder().managers(3).workers(2);
    let hosts = hosts.daemon_args(&["--unlock-key-file", keys::KEY_FILE]);
    let hosts = hosts.daemon_args(&scrape::FLAGS);
    let run = Run::new(hosts.without_start().start()?, pace);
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
    keys::prepare(run, &api)
}

fn exercise(run: &Run, spare: &Host, length: Duration, mut random: Random) -> Result<()> {
    let browser = site::prepare(run)?;
    let mut writers = Writer::start_both(run)?;
    site::check(run, &browser)?;
    writers.iter_mut().try_for_each(|it| it.check().map(drop))?;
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
            scope.spawn(move || run.stop_after(site::update(run, for_updates))),
            scope.spawn(|| {
                run.stop_after(passes::inject(
                    run,
                    &browser,
                    &mut writers,
                    length,
                    for_faults,
                ))
            }),
        ]);
        while run.pause(resources::SAMPLE_EVERY) {
            usage.sample(run);
        }
        let ended = threads.into_iter().map(|thread| thread.join());
        ended
            .map(|ended| ended.unwrap_or_else(|_| Err(anyhow!("a thread panicked"))))
            .collect::<Vec<_>>()
    });
    if verdicts.iter().all(Result::is_ok) {
        verdicts.push(finish(run, &browser, &mut writers));
    }
    let required = faults::Kind::ALL.map(faults::Kind::name).into_iter();
    let required = required.chain(clients::REQUIRED).chain(keys::REQUIRED);
    let required = required.chain(site::REQUIRED).chain(volume::REQUIRED);
    verdicts.push(run.deferred());
    verdicts.push(run.report(required.chain([backups::RESTORED])));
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

/// Kills all daemons at once, so that the last reads show what is on the disks.
fn finish(run: &Run, browser: &Browser<'_>, writers: &mut [Writer<'_>]) -> Result<()> {
    run.say("kill -9 of all daemons");
    keys::settle(run)?;
    run.cluster.hosts().try_for_each(Host::kill_daemon)?;
    run.cluster.start_all()?;
    passes::recover(run)?;
    for manager in run.cluster.managers() {
        clients::read_all(run, manager, None)?;
    }
    site::finish(run)?;
    site::check(run, browser)?;
    writers
        .iter_mut()
        .try_for_each(|it| it.check().and_then(|_| it.back_up_and_restore()))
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
