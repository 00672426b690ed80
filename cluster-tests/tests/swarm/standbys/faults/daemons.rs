//! Daemons that end, are locked or leave at a bad time.

use std::fs;
use std::thread::sleep;

use anyhow::{Result, ensure};
use cluster_tests::hosts::eventually;
use cluster_tests::hosts::registries::sh;
use serde_json::json;
use test_support::DEADLINE;

use super::AUTOMATIC;
use crate::standbys::BEYOND_A_LEASE;
use crate::standbys::hosts::{Swarm, files, keeps_retired, separate};
use crate::standbys::writer::Writer;

#[test]
#[ignore = "scripts/try-standbys runs it"]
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
#[ignore = "scripts/try-standbys runs it"]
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
#[ignore = "scripts/try-standbys runs it"]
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
#[ignore = "scripts/try-standbys runs it"]
fn a_standby_that_leaves_keeps_its_copy_as_a_retired_volume() -> Result<()> {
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
