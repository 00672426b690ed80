//! Passes of one or two faults at a time. After each pass, the swarm must recover without help, except for unlock keys.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::web::Browser;
use cluster_tests::hosts::{Host, eventually};
use cluster_tests::random::Random;
use test_support::DEADLINE;

use crate::faults::{Fault, Kind};
use crate::run::Run;
use crate::volume::Writer;
use crate::{keys, site};

/// A pass lasts 1 to 8 s: from barely an election to well beyond the time after which a node is declared down.
const MAX_SECONDS: u64 = 8;
/// A manager and a worker that are never killed, because a restart would hide a leak of memory.
pub(crate) const NEVER_KILLED: [&str; 2] = ["m3", "w2"];

pub(crate) fn inject(
    run: &Run,
    browser: &Browser<'_>,
    writers: &mut [Writer<'_>],
    length: Duration,
    mut random: Random,
) -> Result<()> {
    let began = Instant::now();
    // Each kind has its turn before any has another, so that even a short run has them all.
    let mut due = Kind::ALL.to_vec();
    let mut turn = 0;
    while began.elapsed() < length && run.pause(Duration::from_secs(run.pace.fault_pause)) {
        if due.is_empty() {
            run.defer(writers[turn].back_up_and_restore());
            run.defer(writers[turn].fail_over());
            turn = (turn + 1) % writers.len();
            if turn == 0 {
                due = Kind::ALL.to_vec();
            }
        } else {
            pass(run, &mut due, &mut random)?;
        }
        let healed = Instant::now();
        recover(run).context("the swarm did not recover")?;
        run.say(&format!("recovered in {:.1?}", healed.elapsed()));
        run.defer(site::check(run, browser));
        writers.iter_mut().for_each(|it| run.defer(it.check()));
    }
    Ok(())
}

fn pass(run: &Run, due: &mut Vec<Kind>, random: &mut Random) -> Result<()> {
    let leader = run.cluster.leader()?;
    let mut faults: Vec<Fault<'_>> = Vec::new();
    for _ in 0..due.len().min(1 + random.below(2) as usize) {
        let kind = due.swap_remove(random.below(due.len() as u64) as usize);
        let host = victim(run, kind, leader, &faults, random.fork());
        let fault = Fault::begin(run, kind, host, random.fork())?;
        let role = if host.name() == leader.name() {
            " (leader)"
        } else {
            ""
        };
        run.say(&format!("{}{role}: {}", host.name(), fault.description));
        faults.push(fault);
    }
    std::thread::sleep(Duration::from_secs(1 + random.below(MAX_SECONDS)));
    faults.into_iter().try_for_each(|fault| fault.end(run))
}

/// The leader in half of the cases, if it is eligible. A host has one fault at a time.
fn victim<'a>(
    run: &'a Run,
    kind: Kind,
    leader: &'a Host,
    faults: &[Fault<'_>],
    mut random: Random,
) -> &'a Host {
    let eligible = |host: &&Host| {
        faults.iter().all(|fault| fault.host.name() != host.name())
            && (kind != Kind::Kill || !NEVER_KILLED.contains(&host.name()))
    };
    if random.below(2) == 0 && eligible(&leader) {
        return leader;
    }
    let hosts: Vec<&Host> = run.cluster.hosts().filter(eligible).collect();
    hosts[random.below(hosts.len() as u64) as usize]
}

/// Waits until every manager serves requests and every node is ready.
pub(crate) fn recover(run: &Run) -> Result<()> {
    for host in run.cluster.hosts() {
        ensure!(
            host.daemon().is_some(),
            "the daemon of {} has exited",
            host.name()
        );
    }
    eventually("every manager serves requests", DEADLINE, || {
        run.cluster
            .managers()
            .try_for_each(|host| keys::unlock(run, host))?;
        run.cluster.managers().try_for_each(|host| {
            let swarm = host.api().get("/swarm");
            swarm.map(drop).with_context(|| host.name().to_owned())
        })
    })?;
    run.cluster.wait_all_ready()
}
