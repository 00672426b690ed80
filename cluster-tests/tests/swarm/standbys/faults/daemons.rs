//! Daemons that end, are locked or leave at a bad time.

use std::fs;
use std::thread::sleep;
use std::time::Instant;

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Host, eventually};
use serde_json::json;
use test_support::DEADLINE;

use super::AUTOMATIC;
use crate::standbys::hosts::{Swarm, files, keeps_retired, separate};
use crate::standbys::writer::Writer;
use crate::standbys::{BEYOND_A_LEASE, REPOSITORY};

#[test]
#[ignore = "scripts/slow standby-faults"]
fn a_failover_survives_kills_of_the_standby_and_the_leader() -> Result<()> {
    let swarm = Swarm::start(1, 2)?;
    let writer = Writer::start(&swarm, "data", AUTOMATIC)?;
    let kept = writer.last()?;
    let (primary, standby) = swarm.copied("data", 1)?;
    let leader = swarm.cluster.leader()?;
    // The standby's grants make the failover wait for a whole lease.
    separate(primary, leader)?;
    for phase in ["waiting", "done"] {
        swarm.claim("data", phase, &|it| {
            it["Standbys"]["Failover"]["Phase"] == phase
        })?;
        standby.kill_daemon()?;
        leader.kill_daemon()?;
        swarm.cluster.start_all()?;
    }
    writer.continues(&[primary, standby], kept)?;
    swarm.take_down()
}

#[test]
#[ignore = "scripts/slow standby-faults"]
fn a_move_loses_nothing_when_its_standby_is_killed() -> Result<()> {
    let swarm = Swarm::start(1, 2)?;
    let writer = Writer::start(&swarm, "data", AUTOMATIC)?;
    let (primary, standby) = swarm.copied("data", 1)?;
    let line = format!("volume move data {}", standby.name());
    let kept = std::thread::scope(|scope| {
        let moving = scope.spawn(|| swarm.cli(&line));
        eventually(
            "the writer has stopped for the last round",
            DEADLINE,
            || {
                ensure!(primary.container_processes().is_empty(), "it runs");
                Ok(())
            },
        )?;
        let kept = writer.last()?;
        standby.kill_daemon()?;
        standby.start()?;
        println!("{}", moving.join().expect("a command does not panic")?);
        anyhow::Ok(kept)
    })?;
    writer.continues(&[primary, standby], kept)?;
    swarm.take_down()
}

#[test]
#[ignore = "scripts/slow standby-faults"]
fn a_locked_manager_keeps_its_lease() -> Result<()> {
    let swarm = Swarm::start(2, 2)?;
    let writer = Writer::start(&swarm, "data", AUTOMATIC)?;
    let primary = swarm.primary("data")?;
    swarm.cli("service update -d --constraint-rm node.role==worker data")?;
    swarm.cli(&format!("node promote {}", primary.name()))?;
    eventually("it is a manager", DEADLINE, || {
        primary.cli_words("swarm update --autolock", &[])
    })?;
    let key = swarm.cli("swarm unlock-key -q")?;
    swarm.copied("data", 1)?;
    let first = writer.last()?;
    primary.stop_daemon()?;
    primary.start()?;
    sleep(BEYOND_A_LEASE);
    let state = &primary.api().get("/info")?["Swarm"]["LocalNodeState"];
    ensure!(state == "locked", "{state}");
    primary
        .api()
        .post("/swarm/unlock", &json!({"UnlockKey": key}))?;
    sleep(BEYOND_A_LEASE);
    writer.has_not_paused(primary, first)?;
    swarm.take_down()
}

#[test]
#[ignore = "scripts/slow standby-faults"]
fn a_standby_that_leaves_retires_its_copy() -> Result<()> {
    let swarm = Swarm::start(1, 2)?;
    let writer = Writer::start(&swarm, "data", AUTOMATIC)?;
    fs::write(files(swarm.primary("data")?, "data").join("note"), "kept")?;
    let (primary, standby) = swarm.copied("data", 1)?;
    let first = writer.last()?;
    sh(standby, "starling swarm leave")?;
    keeps_retired(standby, "data", "note", b"kept")?;
    sleep(BEYOND_A_LEASE);
    writer.has_not_paused(primary, first)?;
    swarm.take_down()
}

/// No round but the last one can have the rows.
const HOURLY: &str = "--label starling.standby=every=1h,failover=auto";

/// Starts a writer, stops its host with `stop`, and checks that the standby continues with all rows.
fn loses_nothing(stop: impl FnOnce(&Host) -> Result<()>) -> Result<()> {
    let (began, swarm) = (Instant::now(), Swarm::start(1, 2)?);
    let writer = Writer::start(&swarm, "data", HOURLY)?;
    let (primary, standby) = eventually("the standby has a copy", DEADLINE, || {
        swarm.copied_since("data", 1, began)
    })?;
    let copied = writer.last()?;
    eventually("there are newer rows", DEADLINE, || {
        ensure!(writer.last()? > copied + 3, "not yet");
        Ok(())
    })?;
    stop(primary)?;
    let last = fs::read_to_string(files(primary, "data").join("rows")).or_else(|_| {
        sh(primary, "cat data/volumes/data.retired-*/_data/rows").map_err(std::io::Error::other)
    })?;
    writer.continues(&[primary, standby], last.lines().count())?;
    swarm.take_down()
}

#[test]
fn the_reboot_of_a_machine_without_systemd_loses_nothing() -> Result<()> {
    let script = format!("{REPOSITORY}/crates/client/machine/src/install/start.sh");
    loses_nothing(|primary| {
        // The daemon has exited by the time of the reboot, so nothing is left to stop.
        let functions = "reboot() { [ -z \"$(daemon_pid)\" ]; }; start_daemon() { :; }";
        sh(primary, &format!(". '{script}'; {functions}; reboot_host")).map(drop)
    })
}

#[test]
#[ignore = "scripts/slow standby-faults"]
fn a_primary_that_leaves_the_swarm_loses_nothing() -> Result<()> {
    loses_nothing(|primary| sh(primary, "starling swarm leave").map(drop))
}
