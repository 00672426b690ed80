//! The table of `docs/reference/outages.md`: what each ordinary failure of each host costs a site with a database.

mod client;
mod reboots;
mod shop;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::web::routers;
use cluster_tests::hosts::{Host, Story, eventually};
use cluster_tests::moves::is_installed;
use nix::sys::signal::Signal;
use test_support::{DEADLINE, expect_within, not_checked};

use super::REPOSITORY;
use super::hosts::{Swarm, deafen, has_provider, is_gated, is_sync};
use client::{Client, Run};
use shop::{DATABASE, Shop, UPLOADS};

/// The time of writes before a fault. It exceeds an interval, so that too much can be lost.
const WRITING: Duration = Duration::from_secs(8);
/// The time without a fault: hundreds of heartbeats, and two new keys of each tunnel.
const CALM: Duration = Duration::from_secs(300);
/// What a new leader logs.
const ELECTED: &str = "this manager leads the cluster";
/// What a failover may cause besides the problems of a cell, while the lost host is away.
const ALSO_TRUE: [&str; 6] = [
    "host-failed-over",
    "standby-not-in-step",
    "quorum-at-risk",
    "manager-unreachable",
    "standby-failing",
    "standby-shortage",
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    PowerCut,
    Shutdown,
    DeadDisk,
    DeadDaemon,
    OneWay,
    /// The daemon and the router are killed.
    DeadRouter,
    HungRouter,
    /// Only the device of the address loses its carrier.
    Unplugged,
    /// The daemon is killed, and the application is updated.
    StaleRouter,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Role {
    /// It has the database.
    Primary,
    /// It has the standby copies of both volumes.
    Standby,
    /// It leads, and has the address, both replicas of the application, and their uploads.
    Leader,
    /// The standby, with the address.
    Holder,
    All,
}

macro_rules! cells {
    ($($(#[$attribute:meta])* $name:ident: $fault:ident, $role:ident;)*) => {$(
        #[test]
        $(#[$attribute])*
        fn $name() -> Result<()> {
            drill(Fault::$fault, Role::$role)
        }
    )*};
}

cells! {
    power_cut_of_the_primary: PowerCut, Primary;
    power_cut_of_the_leader: PowerCut, Leader;
    shutdown_of_the_primary: Shutdown, Primary;
    shutdown_of_all: Shutdown, All;
    #[ignore = "scripts/slow host-drill"] power_cut_of_the_standby: PowerCut, Standby;
    #[ignore = "scripts/slow host-drill"] shutdown_of_the_standby: Shutdown, Standby;
    #[ignore = "scripts/slow host-drill"] shutdown_of_the_leader: Shutdown, Leader;
    #[ignore = "scripts/slow host-drill"] dead_disk_of_the_primary: DeadDisk, Primary;
    #[ignore = "scripts/slow host-drill"] dead_disk_of_the_standby: DeadDisk, Standby;
    #[ignore = "scripts/slow host-drill"] dead_disk_of_the_leader: DeadDisk, Leader;
    #[ignore = "scripts/slow host-drill"] dead_daemon_of_the_primary: DeadDaemon, Primary;
    #[ignore = "scripts/slow host-drill"] dead_daemon_of_the_standby: DeadDaemon, Standby;
    #[ignore = "scripts/slow host-drill"] dead_daemon_of_the_leader: DeadDaemon, Leader;
    #[ignore = "scripts/slow host-drill"] partition_of_the_primary: OneWay, Primary;
    #[ignore = "scripts/slow host-drill"] partition_of_the_standby: OneWay, Standby;
    #[ignore = "scripts/slow host-drill"] partition_of_the_leader: OneWay, Leader;
    #[ignore = "scripts/slow host-drill"] dead_router_of_the_holder: DeadRouter, Holder;
    #[ignore = "scripts/slow host-drill"] hung_router_of_the_holder: HungRouter, Holder;
    #[ignore = "scripts/slow host-drill"] no_carrier_of_the_holder: Unplugged, Holder;
    #[ignore = "scripts/slow host-drill"] stale_router_of_the_holder: StaleRouter, Holder;
}

/// A row of the guide's table.
struct Cell {
    outage: Duration,
    /// The time in which the lost writes were acknowledged.
    loss: Duration,
    /// The kinds of problems that are listed until the host is repaired.
    problems: BTreeSet<String>,
}

impl Cell {
    /// What `swarm what-if` says, which must name what the host's role stops.
    fn predicted(swarm: &Swarm, victim: &Host, role: Role) -> Result<Cell> {
        let answer = swarm.cli(&format!(
            "swarm what-if --strict --format json {}",
            victim.name()
        ))?;
        let answer: serde_json::Value = serde_json::from_str(&answer)?;
        let effects = answer["Hosts"][0]["Effects"]
            .as_array()
            .context("no effects")?;
        let expected: &[&str] = match role {
            Role::Primary if is_gated() => {
                &[DATABASE, UPLOADS, "shop_db", "shop_web", "shop.internal"]
            }
            Role::Primary => &[DATABASE, "shop_db"],
            Role::Leader => &[UPLOADS, "shop_web", "shop.internal"],
            Role::Standby if is_sync() => &["shop_db", "shop_web", "shop.internal"],
            _ => &[],
        };
        let names = effects
            .iter()
            .filter(|effect| effect["Kind"] != "address")
            .map(|effect| &effect["Name"]);
        ensure!(names.eq(expected), "{answer}");
        let longest = |of_volumes: bool| {
            let effects = effects
                .iter()
                .filter(|effect| (effect["Kind"] == "volume") == of_volumes);
            Duration::from_secs(
                effects
                    .filter_map(|effect| effect["Seconds"].as_u64())
                    .max()
                    .unwrap_or(0),
            )
        };
        Ok(Cell {
            outage: longest(false),
            loss: longest(true),
            problems: BTreeSet::new(),
        })
    }

    fn read(fault: Fault, role: Role) -> Result<Cell> {
        let fault = match fault {
            Fault::PowerCut => "Power cut",
            Fault::Shutdown => "Orderly shutdown",
            Fault::DeadDisk => "Disk returns errors",
            Fault::DeadDaemon => "Daemon stays dead",
            Fault::OneWay => "One-way partition",
            Fault::DeadRouter => "Daemon and router die",
            Fault::HungRouter => "Router hangs",
            Fault::Unplugged => "Address's link fails",
            Fault::StaleRouter => "Update without daemon",
        };
        let start = format!("| {fault} | {} |", format!("{role:?}").to_lowercase());
        let table = std::fs::read_to_string(format!("{REPOSITORY}/docs/reference/outages.md"))?;
        let row = table.lines().find_map(|line| line.strip_prefix(&start));
        let columns = Vec::from_iter(row.context("the table lacks this cell")?.split('|'));
        let seconds = |column: &str| match column.split_whitespace().next() {
            Some("none") => anyhow::Ok(Duration::ZERO),
            number => Ok(Duration::from_secs(number.context("no number")?.parse()?)),
        };
        Ok(Cell {
            outage: seconds(
                columns[if has_provider() {
                    3
                } else if is_sync() {
                    2
                } else {
                    0
                }],
            )?,
            loss: if is_sync() {
                Duration::ZERO
            } else {
                seconds(columns[1])?
            },
            problems: columns[4]
                .split('`')
                .skip(1)
                .step_by(2)
                .filter(|it| !is_sync() || *it != "volume-failed-over")
                .map(Into::into)
                .collect(),
        })
    }
}

fn drill(fault: Fault, role: Role) -> Result<()> {
    if !is_installed() || !shop::has_driver() {
        let advice = "the host drill: install Debian's packages postgresql and python3-psycopg2";
        not_checked("postgresql", advice);
        return Ok(());
    }
    let cell = Cell::read(fault, role)?;
    let story = Story::begin(&format!("the host drill: {fault:?}, {role:?}"));
    let swarm = Swarm::without_image(3, 0, 0)?;
    let shop = story.step("the guide's stack is deployed", || {
        Shop::deploy(&swarm, role == Role::Holder, fault == Fault::Unplugged)
    })?;
    let client = Client::new(&shop, role == Role::Holder);
    let mut predicted = None;
    let (run, victim) = client.writing(|| {
        let (primary, standby) = story.step("the standby has the first rows", || {
            client.writes_again()?;
            let copied = Instant::now();
            let hosts = swarm.copied(DATABASE, 1)?;
            eventually("it has the uploads too", DEADLINE, || {
                swarm.copied_since(UPLOADS, 1, copied)
            })?;
            client.note_copied(copied);
            std::thread::sleep(WRITING.saturating_sub(copied.elapsed()));
            if is_gated() {
                swarm.has_gate(DATABASE)?;
            }
            Ok(hosts)
        })?;
        let victim = match role {
            Role::Primary | Role::All => primary,
            Role::Standby | Role::Holder => standby,
            Role::Leader => swarm.primary(UPLOADS)?,
        };
        let has_volume = matches!(role, Role::Primary | Role::Leader);
        if fault == Fault::PowerCut {
            predicted = Some(Cell::predicted(&swarm, victim, role)?);
        }
        story.step(&format!("{} fails", victim.name()), || match role {
            Role::All => restart_all(&swarm, &shop, primary, standby, &client),
            _ => cause(&swarm, fault, victim),
        })?;
        story.step("the site answers without any command", || {
            eventually("a standby has taken over", 2 * DEADLINE, || {
                let primaries = [swarm.primary(DATABASE)?, swarm.primary(UPLOADS)?];
                let stays = primaries.iter().any(|it| it.name() == victim.name());
                ensure!(!has_volume || !stays, "{:?}", swarm.cli("volume ls"));
                Ok(())
            })?;
            if role == Role::Holder {
                shop.has_left(victim)?;
            }
            client.writes_again()
        })?;
        if role != Role::All {
            story.step("the problems are listed", || {
                lists(&swarm, victim, &cell.problems, &ALSO_TRUE)
            })?;
            story.step("the host is repaired", || {
                repair(&swarm, &shop, fault, victim)
            })?;
        }
        client.writes_again()?;
        Ok(victim)
    })?;
    story.step(
        "the outage and the loss are within the cell's limits",
        || judge(&cell, &run, &client, &format!("{fault:?}, {role:?}")),
    )?;
    if let Some(cell) = &predicted {
        story.step("they are within those of `swarm what-if`", || {
            judge(cell, &run, &client, "predicted")
        })?;
    }
    story.step("only lost writes still need a person", || {
        // The errors of a long outage are listed until their share is below a quarter, or for two idle minutes.
        eventually(
            "the route no longer counts as failing",
            2 * DEADLINE,
            || {
                let problems = swarm.cluster.leader()?.api().get("/swarm/problems")?;
                if problems.to_string().contains("route-failing") {
                    shop.ask("GET", "/", client::PATIENCE)?;
                    anyhow::bail!("{problems}");
                }
                Ok(())
            },
        )?;
        let lasting = cell
            .problems
            .iter()
            .filter(|it| *it == "volume-failed-over");
        // A host's failovers are listed for 15 minutes, and the replacement of a router for one.
        let mut passing = vec!["host-failed-over"];
        passing.extend((fault == Fault::HungRouter).then_some("router-failing"));
        lists(&swarm, victim, &lasting.cloned().collect(), &passing)
    })?;
    story.end("served");
    swarm.take_down()
}

/// Without a fault, the leader, the holder, the primaries and the tasks stay as they are.
#[test]
#[ignore = "scripts/slow host-drill"]
fn nothing_moves_without_a_fault() -> Result<()> {
    let swarm = Swarm::without_image(3, 0, 0)?;
    let shop = Shop::deploy(&swarm, true, false)?;
    let (client, leader) = (Client::new(&shop, true), swarm.cluster.leader()?);
    let state = || {
        let moved = sh(
            leader,
            "starling node ls; starling address ls; starling stack ps -q shop | sort",
        )?;
        let logs = swarm.cluster.hosts().map(|it| {
            Ok(std::fs::read_to_string(it.log_file())?
                .matches(ELECTED)
                .count())
        });
        anyhow::Ok((moved, logs.sum::<Result<usize>>()?))
    };
    let (run, ()) = client.writing(|| {
        client.writes_again()?;
        lists(&swarm, leader, &BTreeSet::new(), &[])?;
        let before = state()?;
        std::thread::sleep(CALM);
        let after = state()?;
        ensure!(before == after && before.1 > 0, "{before:?}\n{after:?}");
        lists(&swarm, leader, &BTreeSet::new(), &[])
    })?;
    println!(
        "{}",
        sh(
            leader,
            "ip -d link show starling-sec 2>&1 || true; busybox ping -qc 200 -i 0.02 $(starling node inspect -f '{{.Status.Addr}}' m3)"
        )?
    );
    judge(
        &Cell {
            outage: Duration::ZERO,
            loss: Duration::ZERO,
            problems: BTreeSet::new(),
        },
        &run,
        &client,
        "no fault",
    )?;
    swarm.take_down()
}

fn cause(swarm: &Swarm, fault: Fault, host: &Host) -> Result<()> {
    swarm.avoid(host);
    match fault {
        Fault::PowerCut => host.crash(),
        Fault::Shutdown => host.shut_down(),
        Fault::DeadDisk => swarm.break_disk(host),
        Fault::DeadDaemon => host.kill_daemon(),
        Fault::OneWay => deafen(&swarm.cluster, host),
        Fault::DeadRouter => {
            host.kill_daemon()?;
            routers(host).iter().try_for_each(|it| it.id.kill())
        }
        Fault::HungRouter => {
            (routers(host).iter()).try_for_each(|it| it.id.signal(Signal::SIGSTOP))
        }
        Fault::Unplugged => shop::plug(&swarm.cluster, host, "down"),
        Fault::StaleRouter => {
            host.kill_daemon()?;
            let update = || swarm.cli("service update -d --force shop_web");
            eventually("the update begins", DEADLINE, update).map(drop)
        }
    }
}

fn repair(swarm: &Swarm, shop: &Shop<'_>, fault: Fault, host: &Host) -> Result<()> {
    match fault {
        Fault::OneWay => drop(sh(host, "nft delete table ip deaf")?),
        Fault::DeadDisk => {
            host.crash()?;
            swarm.repair_disk(host)?;
        }
        Fault::Unplugged => shop::plug(&swarm.cluster, host, "up")?,
        Fault::PowerCut | Fault::Shutdown | Fault::DeadDaemon => {}
        Fault::DeadRouter | Fault::HungRouter | Fault::StaleRouter => {}
    }
    shop.launch(host)?;
    host.start()?;
    swarm.cluster.wait_all_ready()
}

/// The worst order: the primary writes on after its standby and the managers have stopped, and it returns last.
fn restart_all(
    swarm: &Swarm,
    shop: &Shop<'_>,
    primary: &Host,
    standby: &Host,
    client: &Client<'_>,
) -> Result<()> {
    standby.shut_down()?;
    client.writes_again()?;
    let others = || {
        swarm
            .cluster
            .hosts()
            .filter(|it| it.name() != primary.name())
    };
    others()
        .filter(|it| it.is_up())
        .try_for_each(Host::shut_down)?;
    primary.shut_down()?;
    others().try_for_each(|it| shop.launch(it))?;
    let waiting = ["host-down", "failover-blocked", "volume-stranded"].map(String::from);
    let also_true = [&ALSO_TRUE[..], &["service-replicas"]].concat();
    lists(swarm, primary, &waiting.into(), &also_true)?;
    shop.launch(primary)?;
    primary.start()?;
    swarm.cluster.wait_all_ready()
}

/// Waits until the list has these kinds of errors and warnings, and no others but those that are `also_true`.
fn lists(swarm: &Swarm, victim: &Host, kinds: &BTreeSet<String>, also_true: &[&str]) -> Result<()> {
    let other = swarm.cluster.hosts().find(|it| it.name() != victim.name());
    let api = other.context("no other host")?.api();
    eventually(&format!("the problems are {kinds:?}"), DEADLINE, || {
        std::thread::sleep(Duration::from_millis(250));
        let list = api.get("/swarm/problems")?;
        let problems = list["Problems"].as_array().into_iter().flatten();
        let problems = problems.filter(|it| it["Severity"] != "note");
        let mut found = BTreeSet::from_iter(problems.filter_map(|it| it["Kind"].as_str()));
        found.retain(|kind| kinds.contains(*kind) || !also_true.contains(kind));
        // A protected stack asks for backups, and this swarm has no destination.
        found.retain(|kind| !is_gated() || *kind != "backup-label");
        ensure!(found.iter().eq(kinds), "{list}");
        Ok(())
    })
}

fn judge(cell: &Cell, run: &Run, client: &Client<'_>, name: &str) -> Result<()> {
    let (outage, lost) = (run.longest_gap(), run.lost(&client.stored()?));
    let first_and_last = lost.first().zip(lost.last());
    let loss = first_and_last.map_or(Duration::ZERO, |(first, last)| *last - *first);
    let (count, all) = (lost.len(), run.acknowledged.len());
    println!("{name}: outage {outage:.1?}, loss {loss:.1?}, {count} of {all} writes");
    ensure!(
        lost.is_empty() || !cell.loss.is_zero(),
        "acknowledged writes are lost"
    );
    ensure!(
        lost.iter().all(|at| Some(*at) > run.copied),
        "a write that the standby had is lost"
    );
    expect_within("the outage", outage, cell.outage.max(client::PATIENCE));
    expect_within(
        "writing what was lost",
        loss,
        cell.loss.max(Duration::from_millis(1)),
    );
    Ok(())
}
