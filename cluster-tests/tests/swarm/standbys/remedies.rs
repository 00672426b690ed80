//! What must not stand in the way of a move or a failover: failing rounds, and other volumes of the same name.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Host, IMAGE, eventually};
use test_support::DEADLINE;

use super::hosts::{Swarm, files, is_set, keeps_retired};
use super::writer::Writer;
use crate::backup::has;

/// Leaves a volume `data` that never had a claim.
fn leave_stray(host: &Host, text: &str) -> Result<()> {
    let script = format!("printf {text} >/d/document");
    let run = format!("run --rm -v data:/d {IMAGE} sh -c");
    host.cli_words(&run, &[&script]).map(drop)
}

#[test]
fn neither_failing_rounds_nor_a_stray_volume_stop_a_move_or_a_failover() -> Result<()> {
    let swarm = Swarm::start(1, 2)?;
    let writer = Writer::start(&swarm, "data", "")?;
    let first = swarm.primary("data")?;
    let second = swarm
        .cluster
        .host(if first.name() == "w1" { "w2" } else { "w1" });
    leave_stray(second, "one")?;
    sh(first, "rm -rf data/snapshots; touch data/snapshots")?;
    swarm.cli("service update -d --label-add starling.standby=every=1s data")?;
    swarm.claim("data", "its rounds fail", &|it| {
        is_set(&it["Standbys"]["Members"][0]["Error"])
    })?;
    let kept = writer.last()?;
    swarm.cli(&format!("volume move data {}", second.name()))?;
    writer.continues(&[first, second], kept)?;
    keeps_retired(second, "data", "document", b"one")?;

    // The standby's copy of the replaced files no longer counts.
    let archive = swarm.shared("data.tar").display().to_string();
    swarm.cli(&format!("volume export --live -o {archive} data"))?;
    swarm.cli("service stop data")?;
    fs::write(files(second, "data").join("document"), "replaced")?;
    swarm.copied("data", 1)?;
    swarm.cli(&format!("volume import --force data {archive}"))?;
    keeps_retired(first, "data", "document", b"replaced")?;
    swarm.cli("service start -d data")?;

    // A host that knows where the volume is would refuse these.
    sh(first, "rm data/protected-volumes")?;
    first.cli_words(&format!("create --name own -v data:/d {IMAGE} true"), &[])?;
    eventually("the container is a problem", DEADLINE, || {
        let claim = swarm.claim("data", "it has a claim", &|_| true)?;
        has(&claim["Standbys"].to_string(), "the container own mounts")
    })?;
    first.cli_words("rm own", &[])?;
    leave_stray(first, "two")?;
    swarm.copied("data", 1)?;
    second.crash()?;
    swarm.claim("data", "its host is down", &|it| it["Status"] == "down")?;
    swarm.cli(&format!("volume use --force data {}:standby", first.name()))?;
    keeps_retired(first, "data", "document", b"two")?;
    let is_imported = |name: &str| files(first, "data").join(name).exists();
    eventually("the standby is the volume", DEADLINE, || {
        ensure!(is_imported("rows") && !is_imported("document"));
        Ok(())
    })?;
    swarm.take_down()
}

#[test]
fn an_import_that_an_automatic_failover_could_undo_is_refused() -> Result<()> {
    let swarm = Swarm::start(1, 2)?;
    Writer::start(
        &swarm,
        "data",
        "--label starling.standby=every=1s,failover=auto",
    )?;
    let archive = swarm.shared("data.tar").display().to_string();
    swarm.cli(&format!("volume export --live -o {archive} data"))?;
    swarm.cli("service stop data")?;
    let (primary, standby) = swarm.copied("data", 1)?;
    fs::write(files(primary, "data").join("document"), "replaced")?;
    let import = format!("volume import --force data {archive}");
    let unclaimed = format!("{import} --no-claim --node {}", primary.name());
    for refused in [primary.cli_words(&import, &[]), swarm.cli(&unclaimed)] {
        has(&format!("{refused:?}"), "without --no-claim")?;
    }
    ensure!(files(primary, "data").join("document").exists());
    swarm.copied("data", 1)?;
    swarm.cli(&import)?;
    ensure!(!files(primary, "data").join("document").exists());
    keeps_retired(standby, "data", "document", b"replaced")?;
    swarm.take_down()
}
