//! No acknowledged commit is lost, on disks that drop what was not synced.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::scrape::{self, Scrape};
use cluster_tests::hosts::{Cluster, Host, IMAGE};
use cluster_tests::random::Random;
use test_support::DEADLINE;

use super::{Database, LABEL};
use crate::standbys::hosts::{Swarm, deafen, is_set, separate};
use crate::standbys::setting;

/// The tests that share `STARLING_FAULTS`.
const DATABASES: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Victim {
    Primary,
    Standby,
    Both,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Cut(Victim),
    CutWhileCatchingUp(Victim),
    /// The two hosts reach only the manager.
    Apart,
    /// The primary hears nobody.
    OneWay,
    FullStandby,
}

/// The last three are only for `sync=commit`. After them, the primary's own disk may be all that is left, and with `sync=write`
/// a standby that has restarted waits for minutes.
const FAULTS: [Fault; 10] = [
    Fault::Cut(Victim::Primary),
    Fault::Cut(Victim::Standby),
    Fault::OneWay,
    Fault::CutWhileCatchingUp(Victim::Standby),
    Fault::Apart,
    Fault::FullStandby,
    Fault::Cut(Victim::Primary),
    Fault::Cut(Victim::Both),
    Fault::CutWhileCatchingUp(Victim::Primary),
    Fault::CutWhileCatchingUp(Victim::Both),
];

/// What a fault has led to, besides losing no commit.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    PrimaryStayed,
    StandbyTookOver,
    /// The standby was not in step, as the leader said.
    FailoverRefused,
    CutDuringCatchingUp,
    /// The standby had caught up before the cut took effect.
    CutTooLate,
}

/// Fails if the faults could have passed with a standby that never takes over, or that nothing interrupts.
fn check_coverage(history: &[(Fault, Outcome)]) -> Result<()> {
    type Selection = fn(Fault) -> bool;
    let expectations: [(Selection, Outcome); 3] = [
        (
            |fault| matches!(fault, Fault::Cut(Victim::Primary)),
            Outcome::StandbyTookOver,
        ),
        (
            |fault| matches!(fault, Fault::OneWay),
            Outcome::StandbyTookOver,
        ),
        (
            |fault| matches!(fault, Fault::CutWhileCatchingUp(_)),
            Outcome::CutDuringCatchingUp,
        ),
    ];
    for (is_meant, expected) in expectations {
        let meant = Vec::from_iter(history.iter().filter(|(fault, _)| is_meant(*fault)));
        ensure!(
            meant.iter().any(|(_, outcome)| *outcome == expected),
            "no fault has led to {expected:?}; if there are few, raise STARLING_FAULTS: {meant:?}"
        );
    }
    Ok(())
}

#[test]
fn faults_without_a_failover_or_an_interrupted_standby_do_not_pass() {
    let history = [
        (Fault::Cut(Victim::Primary), Outcome::StandbyTookOver),
        (Fault::OneWay, Outcome::StandbyTookOver),
        (
            Fault::CutWhileCatchingUp(Victim::Both),
            Outcome::CutDuringCatchingUp,
        ),
    ];
    assert!(check_coverage(&history).is_ok());
    for (at, instead) in [
        Outcome::FailoverRefused,
        Outcome::FailoverRefused,
        Outcome::CutTooLate,
    ]
    .into_iter()
    .enumerate()
    {
        let mut history = history;
        history[at].1 = instead;
        assert!(check_coverage(&history).is_err(), "{history:?}");
    }
}

fn is_catching_up(host: &Host) -> bool {
    let mut copies = fs::read_dir(host.dir().join("data/standbys"))
        .into_iter()
        .flatten()
        .flatten();
    copies.any(|it| it.path().join("next/data").exists())
}

impl Database {
    /// The links fail first, so that what was not awaited is still on its way.
    fn cut(&self, hosts: &[&Host], after: Duration) -> Result<()> {
        hosts.iter().try_for_each(|it| it.cut())?;
        sleep(after);
        hosts.iter().try_for_each(|it| self.0.break_disk(it))?;
        hosts.iter().try_for_each(|it| it.crash())?;
        hosts.iter().try_for_each(|it| self.0.repair_disk(it))
    }

    /// Returns whether the standby has taken over, which it must unless the leader says that it cannot.
    fn fails_over(&self, standby: &Host) -> Result<bool> {
        let claim = self.0.claim("data", "the leader has decided", &|it| {
            let copy = &it["Standbys"]["Members"][0];
            it["Host"] == standby.name()
                || (is_set(&it["Standbys"]["Obstacle"])
                    && copy["Reachable"] == true
                    && copy["InStep"] != true)
        })?;
        let has_moved = claim["Host"] == standby.name();
        has_moved
            .then(|| self.commits_on(standby))
            .transpose()
            .map(|_| has_moved)
    }

    fn suffers(&self, fault: Fault, delay: Duration) -> Result<Outcome> {
        let (primary, standby) = self.in_step()?;
        let hosts = |victim| match victim {
            Victim::Primary => vec![primary],
            Victim::Standby => vec![standby],
            Victim::Both => vec![primary, standby],
        };
        let (began, mut outcome) = (Instant::now(), Outcome::PrimaryStayed);
        let failover = || {
            anyhow::Ok(match self.fails_over(standby)? {
                true => Outcome::StandbyTookOver,
                false => Outcome::FailoverRefused,
            })
        };
        match fault {
            Fault::Cut(Victim::Standby) => self
                .cut(&[standby], delay)
                .and_then(|()| self.commits_on(primary))
                .map(drop)?,
            Fault::Cut(victim) => {
                self.cut(&hosts(victim), delay)?;
                // It takes over with only what its disk has kept.
                (victim == Victim::Both)
                    .then(|| standby.start())
                    .transpose()?;
                outcome = failover()?;
            }
            Fault::CutWhileCatchingUp(victim) => {
                standby.kill_daemon()?;
                standby.launch()?;
                while !is_catching_up(standby) {
                    ensure!(began.elapsed() < DEADLINE, "it does not catch up");
                    sleep(Duration::from_millis(2));
                }
                hosts(victim)[0].cut()?;
                outcome = match is_catching_up(standby) {
                    true => Outcome::CutDuringCatchingUp,
                    false => Outcome::CutTooLate,
                };
                self.cut(&hosts(victim), delay)?;
            }
            Fault::Apart => {
                separate(primary, standby)?;
                self.commits_on(primary)?;
                sh(primary, "nft delete table ip apart")?;
            }
            Fault::OneWay => {
                deafen(&self.0.cluster, primary)?;
                outcome = failover()?;
                sh(primary, "nft delete table ip deaf")?;
            }
            Fault::FullStandby => {
                let filler = self.0.fill(standby)?;
                self.0.claim("data", "it is out of step", &|it| {
                    it["Standbys"]["Members"][0]["InStep"] != true
                })?;
                self.commits_on(primary)?;
                fs::remove_file(filler)?;
            }
        }
        [standby, primary]
            .into_iter()
            .filter(|it| !it.is_up())
            .try_for_each(Host::start)?;
        self.0.cluster.wait_all_ready()?;
        self.commits(&|_| true)?;
        let (primary, standby) = self.in_step()?;
        sh(
            standby,
            "for name in $(ls data/volumes | grep retired); do starling volume rm $name || true; done",
        )?;
        self.commits_on(primary).map(|_| outcome)
    }
}

/// `mode` is that of `sync`, or `gate` for `sync=write` with output commit.
fn loses_nothing(kind: &str, mode: &str) -> Result<()> {
    let db = match mode {
        "gate" => Database::start_behind_gate(kind)?,
        _ => Database::start(kind, &format!("--label {}", LABEL.replace("write", mode)))?,
    };
    // Catching up then takes long enough for a fault.
    sh(
        db.in_step()?.0,
        "starling exec $(starling ps -q) dd if=/dev/urandom of=/data/ballast bs=1M count=8 conv=fsync",
    )?;
    let (count, mut random) = (
        setting("STARLING_FAULTS", 200)?.div_ceil(DATABASES),
        Random::new(setting("STARLING_SEED", 0)?),
    );
    let faults = &FAULTS[..FAULTS.len() - if mode == "commit" { 0 } else { 3 }];
    let mut history = Vec::new();
    for (number, &fault) in (1..=count).zip(faults.iter().cycle()) {
        if mode == "gate" {
            db.0.has_gate("data")?;
        }
        let outcome = db.suffers(fault, Duration::from_millis(random.below(500)));
        let outcome = outcome.with_context(|| format!("{number}: {fault:?}"))?;
        println!("{kind} {number}: {fault:?}: {outcome:?}");
        history.push((fault, outcome));
    }
    db.updates("--force")?;
    let count_of = |wanted| {
        history
            .iter()
            .filter(|(_, outcome)| *outcome == wanted)
            .count()
    };
    println!(
        "{kind} has all {} commits after {count} faults, with {} failovers and {} cuts during catching up",
        db.acknowledged()?.lines().count(),
        count_of(Outcome::StandbyTookOver),
        count_of(Outcome::CutDuringCatchingUp),
    );
    check_coverage(&history)?;
    db.0.take_down()
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn postgres() -> Result<()> {
    loses_nothing("postgres", "gate")
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn mariadb() -> Result<()> {
    loses_nothing("mariadb", "gate")
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn sqlite_full() -> Result<()> {
    loses_nothing("sqlite-full", "commit")
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn sqlite_normal() -> Result<()> {
    loses_nothing("sqlite-normal", "gate")
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn redis() -> Result<()> {
    loses_nothing("redis", "gate")
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn mmap() -> Result<()> {
    loses_nothing("mmap", "commit")
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn uploads() -> Result<()> {
    loses_nothing("uploads", "gate")
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn postgres_with_waits() -> Result<()> {
    loses_nothing("postgres", "write")
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn sqlite_with_waits() -> Result<()> {
    loses_nothing("sqlite-normal", "write")
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn postgres_with_commits_only() -> Result<()> {
    loses_nothing("postgres", "commit")
}

/// These writers do not sync, so with `sync=commit` they do not wait.
#[test]
#[ignore = "scripts/slow sync-faults"]
fn a_control_without_the_wait_loses() -> Result<()> {
    for kind in ["sqlite-normal", "uploads"] {
        let db = Database::start(
            kind,
            &format!("--label {}", LABEL.replace("write", "commit")),
        )?;
        let outcome = db.suffers(Fault::Cut(Victim::Primary), Duration::from_millis(400));
        let lost = db.lost()?.lines().count();
        println!("the control with {kind} has lost {lost} commits");
        ensure!(lost > 0 && outcome.is_err(), "{outcome:?}");
        db.0.take_down()?;
    }
    Ok(())
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn a_primary_whose_disk_hangs_is_replaced() -> Result<()> {
    let db = Database::start("sqlite-full", &format!("--label {LABEL}"))?;
    let ((primary, standby), began) = (db.in_step()?, Instant::now());
    db.0.with_hung_disk(primary, &|| db.commits_on(standby).map(drop))?;
    println!("it was replaced after {:.0?}", began.elapsed());
    let log = fs::read_to_string(primary.log_file())?;
    ensure!(log.contains("the disk of a volume does not answer"));
    db.in_step()?;
    db.updates("--force")?;
    db.0.take_down()
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn a_standby_whose_disk_keeps_stalling_is_a_problem_and_stays_out_of_step() -> Result<()> {
    let hosts = Cluster::builder().managers(1).workers(2);
    let swarm = Swarm::of(hosts.daemon_args(&scrape::FLAGS), 0)?;
    swarm.cluster.load_image()?;
    let db = Database::on(swarm, "sqlite-full", &format!("--label {LABEL}"))?;
    let ((primary, standby), began) = (db.in_step()?, Instant::now());
    let stall = || {
        sleep(Duration::from_secs(4));
        Ok(())
    };
    while !sh(
        db.0.cluster.host("m1"),
        "starling swarm doctor 2>&1 || true",
    )?
    .contains("far slower")
    {
        ensure!(began.elapsed() < DEADLINE, "it is not a problem");
        db.0.with_hung_disk(standby, &stall)?;
    }
    println!("it was a problem after {:.0?}", began.elapsed());
    let waited =
        || Scrape::of(primary)?.value("starling_volume_commit_wait_seconds_total", "standby");
    db.commits_on(primary)?;
    let before = waited()?;
    for _ in 0..3 {
        db.0.with_hung_disk(standby, &stall)?;
        db.commits_on(primary)?;
    }
    ensure!(before > 1.0 && waited()? == before, "{before}");
    db.in_step()?;
    db.0.take_down()
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn two_standbys_survive_the_loss_of_two_hosts() -> Result<()> {
    let flags = format!("--label {LABEL},copies=2");
    let db = Database::on(Swarm::start(1, 3)?, "sqlite-full", &flags)?;
    for lost in [0, 1] {
        let claim = db.0.claim("data", "both are in step", &|it| {
            (0..2).all(|at| it["Standbys"]["Members"][at]["InStep"] == true)
        })?;
        let members = &claim["Standbys"]["Members"];
        let [primary, standby, last] = [&claim, &members[lost], &members[1 - lost]]
            .map(|it| db.0.cluster.host(it["Host"].as_str().unwrap_or_default()));
        db.cut(&[primary, standby], Duration::ZERO)?;
        db.commits_on(last)?;
        [primary, standby].into_iter().try_for_each(Host::start)?;
    }
    db.0.take_down()
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn a_standby_that_keeps_failing_is_replaced_for_writers_that_wait() -> Result<()> {
    let flags = format!("--label {LABEL},alone=wait");
    let db = Database::on(Swarm::start(1, 3)?, "sqlite-full", &flags)?;
    let ((primary, failing), began) = (db.in_step()?, Instant::now());
    // A full disk would make the whole node unfit, which has its own rule.
    failing.kill_daemon()?;
    sh(failing, "chattr -R +i data/standbys")?;
    failing.start()?;
    db.shows("swarm doctor", "its writers wait")?;
    db.0.claim("data", "it is replaced", &|it| {
        it["Standbys"]["Members"][0]["Host"] != failing.name()
    })?;
    db.commits_on(primary)?;
    println!(
        "a failing standby was replaced after {:.0?}",
        began.elapsed()
    );
    // It is the only node for the next standby.
    sh(failing, "chattr -R -i data/standbys")?;
    let (_, standby) = db.in_step()?;
    db.cut(&[primary], Duration::ZERO)?;
    db.commits_on(standby)?;
    db.0.take_down()
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn a_forced_new_cluster_fails_over_to_no_standby_from_a_list_that_may_be_stale() -> Result<()> {
    let db = Database::on(
        Swarm::start(3, 2)?,
        "sqlite-full",
        &format!("--label {LABEL}"),
    )?;
    let (primary, standby) = db.in_step()?;
    let [left, second, third] = ["m1", "m2", "m3"].map(|it| db.0.cluster.host(it));
    db.shows("volume ls", "in step")?;
    [left, standby].into_iter().try_for_each(Host::cut)?;
    db.commits_on(primary)?;
    [second, third, primary]
        .into_iter()
        .try_for_each(Host::crash)?;
    [left, standby].into_iter().try_for_each(Host::heal)?;
    db.shows("swarm init --force-new-cluster", "is now the only manager")?;
    db.shows(
        "swarm doctor",
        &format!("{} is not in step", standby.name()),
    )?;
    primary.start()?;
    db.commits_on(primary)?;
    db.shows("volume ls", "in step")?;
    db.0.take_down()
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn ten_volumes_of_a_lost_host_get_new_standbys_at_once() -> Result<()> {
    let label = format!("--label {LABEL},alone=wait");
    let db = Database::on(Swarm::start(1, 3)?, "sqlite-full", &label)?;
    let (primary, _) = db.in_step()?;
    let others = Vec::from_iter((1..10).map(|it| format!("other{it}")));
    let place = format!("node.hostname=={}", primary.name());
    for name in &others {
        let flags = format!("--mount src={name},dst=/data --constraint {place} {label} {IMAGE}");
        db.0.create(name, &flags, "while sleep 1; do sync /data; done")?;
        db.0.primary(name)?;
        db.0.cli(&format!("service update -d --constraint-rm {place} {name}"))?;
    }
    let are_in_step = |is_on_primary: bool| {
        others.iter().try_for_each(|name| {
            db.0.claim(name, "it is in step", &|it| {
                (it["Host"] == primary.name()) == is_on_primary
                    && it["Standbys"]["Members"][0]["InStep"] == true
            })
            .map(drop)
        })
    };
    are_in_step(true)?;
    let began = Instant::now();
    primary.cut()?;
    are_in_step(false)?;
    db.commits(&|line| !line.contains(&format!(" {} ", primary.name())))?;
    println!(
        "ten volumes were in step again after {:.1?}",
        began.elapsed()
    );
    ensure!(db.lost()?.is_empty());
    db.0.take_down()
}

#[test]
#[ignore = "scripts/slow sync-faults"]
fn a_standby_that_cannot_reach_its_primary_is_replaced_once() -> Result<()> {
    let db = Database::on(
        Swarm::start(1, 3)?,
        "sqlite-full",
        &format!("--label {LABEL}"),
    )?;
    let (primary, apart) = db.in_step()?;
    let members = || {
        let claim = db.0.claim("data", "it is claimed", &|_| true)?;
        let all = claim["Standbys"]["Members"].as_array().context("none")?;
        anyhow::Ok(Vec::from_iter(all.iter().map(|it| it["Host"].clone())))
    };
    separate(primary, apart)?;
    sleep(Duration::from_secs(50));
    ensure!(members()? == [apart.name()], "it is replaced too early");
    db.0.claim("data", "it is replaced", &|it| {
        it["Standbys"]["Members"][0]["Host"] != apart.name()
    })?;
    let (_, standby) = db.in_step()?;
    sleep(Duration::from_secs(10));
    ensure!(members()? == [standby.name()]);
    db.cut(&[primary], Duration::ZERO)?;
    db.commits_on(standby)?;
    db.0.take_down()
}
