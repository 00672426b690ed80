//! A primary stops before another starts, and only if another could.

use std::fs;
use std::thread::sleep;

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Host, eventually};
use test_support::DEADLINE;

use super::AUTOMATIC;
use crate::standbys::BEYOND_A_LEASE;
use crate::standbys::hosts::{Swarm, files, keeps_retired, separate};
use crate::standbys::writer::Writer;

/// Isolates the primary, which `cut` gets with the leader, until its standby has taken over.
fn partition(cut: fn(&Host, &Host) -> Result<()>, heal: fn(&Host) -> Result<()>) -> Result<()> {
    let swarm = Swarm::start(1, 2)?;
    let writer = Writer::start(&swarm, "data", AUTOMATIC)?;
    let kept = writer.last()?;
    let (primary, standby) = swarm.copied("data", 1)?;
    cut(primary, swarm.cluster.leader()?)?;
    writer.continues(&[primary, standby], kept)?;
    ensure!(
        !primary.container_processes().is_empty(),
        "the old writer was not paused, but has ended"
    );
    let rows = fs::read(files(primary, "data").join("rows"))?;
    heal(primary)?;
    eventually("the old writer has ended", DEADLINE, || {
        let left = primary.container_processes();
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })?;
    // The old primary becomes the standby, which must leave its retired copy alone.
    swarm.copied("data", 1)?;
    keeps_retired(primary, "data", "rows", &rows)?;
    writer.has_run_on(&[primary, standby])?;
    swarm.take_down()
}

#[test]
fn a_primary_that_is_cut_off_pauses_first_and_never_writes_again() -> Result<()> {
    partition(|primary, _| primary.cut(), Host::heal)
}

#[test]
#[ignore = "scripts/slow standby-faults"]
fn a_standby_that_reaches_both_sides_of_a_partition_waits_for_its_own_grants() -> Result<()> {
    partition(separate, |primary| {
        sh(primary, "nft delete table ip apart").map(drop)
    })
}

#[test]
#[ignore = "scripts/slow standby-faults"]
fn the_loss_of_all_managers_pauses_no_writer() -> Result<()> {
    let swarm = Swarm::start(3, 2)?;
    let writer = Writer::start(&swarm, "data", AUTOMATIC)?;
    let (primary, standby) = swarm.copied("data", 1)?;
    let first = writer.last()?;
    swarm.cluster.managers().try_for_each(Host::crash)?;
    sleep(BEYOND_A_LEASE);
    for host in [primary, standby] {
        writer.has_not_paused(primary, first)?;
        host.kill_daemon()?;
        host.start()?;
        sleep(BEYOND_A_LEASE);
    }
    writer.has_not_paused(primary, first)?;
    swarm.cluster.start_all()?;
    sleep(BEYOND_A_LEASE);
    swarm.copied("data", 1)?;
    writer.has_not_paused(primary, first)?;
    swarm.take_down()
}

#[test]
#[ignore = "scripts/slow standby-faults"]
fn removing_the_label_deletes_the_copy_and_ends_the_lease() -> Result<()> {
    let swarm = Swarm::start(1, 2)?;
    let writer = Writer::start(&swarm, "data", AUTOMATIC)?;
    let (primary, standby) = swarm.copied("data", 1)?;
    let (copy, first) = ("find data/standbys -type f", writer.last()?);
    eventually("the copy has files", DEADLINE, || {
        sh(standby, &format!("{copy} | grep -q ."))
    })?;
    swarm.cli("service update -d --label-rm starling.standby data")?;
    // The primary deletes its snapshot when it learns of the change.
    for (host, list) in [
        (standby, copy),
        (standby, "starling volume ls -q"),
        (primary, "find data -name rows ! -path 'data/volumes/*'"),
    ] {
        eventually(&format!("{list} prints nothing"), DEADLINE, || {
            let left = sh(host, list)?;
            ensure!(left.is_empty(), "{left}");
            Ok(())
        })?;
    }
    primary.cut()?;
    sleep(BEYOND_A_LEASE);
    writer.has_not_paused(primary, first)?;
    swarm.take_down()
}
