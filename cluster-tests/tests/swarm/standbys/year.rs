//! Three full managers get through a year's faults without a person.
//!
//! `STARLING_SEED` chooses the steps, and `STARLING_STEPS` their number.

mod sites;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::reboots::{ALLOWED, obey_during};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Cluster, Host, eventually};
use serde_json::Value;

use super::hosts::Swarm;
use super::{BEYOND_A_LEASE, setting};
use crate::seeds::Choices;
use sites::{MEMORY, Sites};

/// How long the swarm has to return to normal. It covers the wait after a power cut of all hosts.
const LIMIT: Duration = Duration::from_secs(900);
/// The pause before each look, which takes CPU time.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// The first warning only tells of a recent step. The second is true of the directory that stands in for a share.
const EXPECTED: [&str; 2] = ["host-failed-over", "backup target"];

#[derive(Clone, Copy, Debug)]
enum Step {
    PowerCut,
    Partition,
    DeadDaemon,
    Shutdown,
    PowerCutOfAll,
    FullDisk,
    Reboot,
    Rebalance,
}

const STEPS: [Step; 12] = {
    use Step::*;
    [
        PowerCut,
        PowerCut,
        PowerCut,
        Partition,
        Partition,
        DeadDaemon,
        Shutdown,
        PowerCutOfAll,
        FullDisk,
        Reboot,
        Reboot,
        Rebalance,
    ]
};

struct Year<'a> {
    swarm: &'a Swarm,
    sites: &'a Sites<'a>,
    /// Each volume that was seen to change its host, with both hosts.
    switches: BTreeSet<(String, String, String)>,
}

#[test]
#[ignore = "scripts/slow year"]
fn no_row_is_lost_and_no_person_is_needed() -> Result<()> {
    let (seed, steps) = (setting("STARLING_SEED", 1)?, setting("STARLING_STEPS", 50)?);
    let hosts = Cluster::builder()
        .managers(3)
        .memory(MEMORY)
        .daemon_args(&ALLOWED);
    let swarm = Swarm::of(hosts, 0)?;
    swarm.check_disks()?;
    swarm.cluster.load_image()?;
    let (sites, has_ended) = (Sites::deploy(&swarm.cluster)?, AtomicBool::new(false));
    let mut year = Year {
        swarm: &swarm,
        sites: &sites,
        switches: BTreeSet::new(),
    };
    let outcome = std::thread::scope(|scope| {
        let writer = scope.spawn(|| sites.write_until(&has_ended));
        let outcome = year.run(Choices(seed), steps);
        has_ended.store(true, Relaxed);
        writer
            .join()
            .ok()
            .context("the writer has panicked")?
            .and(outcome)
    });
    outcome.with_context(|| format!("seed {seed}"))?;
    year.check_end()?;
    swarm.take_down()
}

impl Year<'_> {
    fn get(&self, path: &str) -> Result<Value> {
        self.swarm.cluster.leader()?.api().get(path)
    }

    fn soon<T>(&self, what: &str, look: impl Fn() -> Result<T>) -> Result<T> {
        eventually(what, LIMIT, || {
            sleep(LOOK_EVERY);
            look()
        })
    }

    /// Each volume with its host.
    fn primaries(&self) -> Result<Vec<(String, String)>> {
        let list = self.get("/volumes?claims=1")?;
        let claims = list["Starling"]["Claims"].as_array().context("no claims")?;
        Ok(Vec::from_iter(
            claims
                .iter()
                .map(|it| (text(&it["Volume"]), text(&it["Host"]))),
        ))
    }

    fn run(&mut self, mut choices: Choices, steps: u64) -> Result<()> {
        self.is_normal()?;
        println!("{}", self.swarm.cli("node ls --usage")?);
        let hosts = Vec::from_iter(self.swarm.cluster.hosts());
        for number in 1..=steps {
            let (step, host) = (
                STEPS[choices.below(STEPS.len())],
                hosts[choices.below(hosts.len())],
            );
            let (before, began) = (self.primaries()?, Instant::now());
            let name = format!("step {number}, {step:?} of {}", host.name());
            self.take(step, host)
                .and_then(|()| self.is_normal())
                .context(name.clone())?;
            let after = self.primaries()?;
            let count = |host: &&Host| after.iter().filter(|it| it.1 == host.name()).count();
            println!(
                "{name}: normal after {:.0?}, with {:?} primaries",
                began.elapsed(),
                Vec::from_iter(hosts.iter().map(count))
            );
            let switched = before
                .into_iter()
                .zip(after)
                .filter(|(old, new)| old != new);
            self.switches
                .extend(switched.map(|((volume, from), (_, to))| (volume, from, to)));
        }
        Ok(())
    }

    fn take(&self, step: Step, host: &Host) -> Result<()> {
        let cluster = &self.swarm.cluster;
        let serves_without_it = || {
            sleep(BEYOND_A_LEASE);
            self.soon("all sites take rows without the host", || {
                self.sites.all_take_rows()
            })
        };
        match step {
            Step::PowerCut => host.crash().and_then(|()| serves_without_it())?,
            Step::Partition => host
                .cut()
                .and_then(|()| serves_without_it())
                .and(host.heal())?,
            Step::DeadDaemon => host.kill_daemon().and_then(|()| serves_without_it())?,
            Step::Shutdown => host.shut_down().and_then(|()| serves_without_it())?,
            Step::PowerCutOfAll => cluster.crash_all()?,
            Step::FullDisk => self.keep_full(host)?,
            Step::Reboot => {
                let other = cluster
                    .hosts()
                    .find(|it| it.name() != host.name())
                    .context("no other host")?;
                obey_during(cluster, || {
                    other.cli_words("node reboot --accept-pause", &[host.name()])
                })?;
            }
            Step::Rebalance => drop(sh(host, "starling service rebalance --move-volumes")?),
        }
        cluster.start_all()
    }

    /// Takes all the room that the host frees, until its volumes have left. Each does that at most once an hour.
    fn keep_full(&self, host: &Host) -> Result<()> {
        let history = self.get("/swarm/relocations")?;
        let earlier = history.as_array().context("no history")?.iter();
        let earlier = earlier.filter(|it| it["Cause"] == "full-disk");
        let may_stay = BTreeSet::from_iter(earlier.map(|it| text(&it["Volume"])));
        let filler = self.soon("the primaries have left the full disk", || {
            let filler = self.swarm.fill(host)?;
            let mut left = self.primaries()?;
            left.retain(|(volume, at)| at == host.name() && !may_stay.contains(volume));
            ensure!(left.is_empty(), "{left:?}");
            Ok(filler)
        })?;
        Ok(std::fs::remove_file(filler)?)
    }

    /// Waits until any host may fail again, and checks the rows.
    fn is_normal(&self) -> Result<()> {
        self.soon("the swarm is back to normal", || {
            ensure!(
                self.swarm
                    .cluster
                    .nodes()?
                    .values()
                    .all(|it| it["Status"]["State"] == "ready")
            );
            self.sites.all_take_rows()?;
            self.swarm.cli("swarm what-if --strict")?;
            self.sites.lost_rows()
        })
        .and_then(|lost| {
            ensure!(lost.is_empty(), "acknowledged rows are lost: {lost:?}");
            let problems = self.get("/swarm/problems")?.to_string();
            ensure!(!problems.contains("memory-kill"), "{problems}");
            Ok(())
        })
    }

    fn check_end(&self) -> Result<()> {
        self.soon("standbys are in step, and old copies are few", || {
            let list = &self.get("/volumes?claims=1")?["Starling"];
            for claim in list["Claims"].as_array().context("no claims")? {
                ensure!(claim["Standbys"]["Members"][0]["InStep"] == true, "{claim}");
                let copies = list["Copies"].as_array().into_iter().flatten();
                let spare = copies
                    .filter(|it| it["Volume"] == claim["Volume"] && it["ExpiresAt"].is_string());
                ensure!(
                    spare.count() <= 1,
                    "{} has several spare copies",
                    claim["Volume"]
                );
            }
            let doctor = self.get("/swarm/doctor")?;
            let listed = ["Findings", "OtherProblems"].map(|key| doctor[key].as_array());
            for problem in listed.into_iter().flatten().flatten() {
                let is_expected = EXPECTED.iter().any(|it| text(&problem["ID"]).contains(it));
                ensure!(is_expected, "{problem}");
            }
            Ok(())
        })?;
        let history = self.get("/swarm/relocations")?;
        let entries = history.as_array().context("no history")?;
        for (volume, from, to) in &self.switches {
            // A volume may have gone through the third host within one step.
            let has = |key: &str, host: &str| {
                entries
                    .iter()
                    .any(|it| it["Volume"] == *volume && it[key] == host)
            };
            ensure!(
                has("From", from) && has("To", to),
                "the history lacks {volume} from {from} to {to}"
            );
        }
        let (copies, usage) = (
            self.swarm.cli("volume ls")?,
            self.swarm.cli("node ls --usage")?,
        );
        let old = copies.lines().filter(|it| it.contains(".retired-")).count();
        println!(
            "{usage}\n{} rows, {} failovers and moves, {old} old copies",
            self.sites.rows(),
            entries.len()
        );
        Ok(())
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().into()
}
