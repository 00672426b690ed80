//! Damage to a standby's files is reported and repaired, and never becomes the volume.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Host, IMAGE, eventually};
use test_support::DEADLINE;

use super::hosts::{Swarm, age, files};

const SIZE: u64 = 3_000_000;

/// Overwrites a part of the standby's copy of the table, and returns its path. A disk's own errors leave the time alone.
fn overwrite(standby: &Host, keeps_time: bool) -> Result<PathBuf> {
    let found = sh(
        standby,
        &format!("find data/standbys/*/files -size {SIZE}c"),
    )?;
    let path = standby.dir().join(found.lines().next().context("no copy")?);
    let file = File::options().write(true).open(&path)?;
    let time = file.metadata()?.modified()?;
    file.write_all_at(&[0; 4096], SIZE / 2)?;
    if keeps_time {
        file.set_modified(time)?;
    }
    Ok(path)
}

#[test]
fn a_damaged_standby_is_a_problem_until_its_repair_and_a_move_delivers_the_volumes_bytes()
-> Result<()> {
    let swarm = Swarm::start(1, 2)?;
    let flags = format!("--label starling.standby=every=1s --mount src=data,dst=/data {IMAGE}");
    swarm.create("db", &flags, "exec sleep 1000")?;
    let table = Vec::from_iter((0..SIZE).map(|it| (it % 251) as u8 + 1));
    let primary = swarm.primary("data")?;
    eventually("the volume exists", DEADLINE, || {
        fs::write(files(primary, "data").join("table"), &table)
    })?;
    let (_, standby) = swarm.copied("data", 1)?;

    // The repair fails while the file is immutable.
    standby.kill_daemon()?;
    let path = overwrite(standby, false)?;
    let chattr = |flag| sh(standby, &format!("chattr {flag} '{}'", path.display()));
    chattr("+i")?;
    let is_listed = |wanted: bool| {
        eventually("the list of problems has changed", DEADLINE, || {
            let problems = swarm
                .cluster
                .leader()?
                .api()
                .get("/swarm/problems")?
                .to_string();
            ensure!(
                problems.contains("damaged: the file /table") == wanted,
                "{problems}"
            );
            Ok(())
        })
    };
    let reported = standby.start().and_then(|()| {
        is_listed(true)?;
        swarm.claim("data", "it counts as no copy", &|it| {
            age(&it["Standbys"]["Members"][0]).is_none()
        })
    });
    chattr("-i")?;
    reported?;
    is_listed(false)?;
    swarm.copied("data", 1)?;
    ensure!(fs::read(&path)? == table, "the copy was not repaired");

    overwrite(standby, true)?;
    swarm.cli(&format!("volume move data {}", standby.name()))?;
    ensure!(
        fs::read(files(standby, "data").join("table"))? == table,
        "the move has changed the volume"
    );
    swarm.take_down()
}
