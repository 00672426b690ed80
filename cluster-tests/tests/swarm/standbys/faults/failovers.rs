//! Which copy replaces a lost host's volume, and on whose word.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::hosts::eventually;
use test_support::DEADLINE;

use super::AUTOMATIC;
use crate::backup::has;
use crate::standbys::BEYOND_A_LEASE;
use crate::standbys::hosts::{Swarm, age, files, is_set, keeps_retired, separate};
use crate::standbys::writer::Writer;

#[test]
#[ignore = "scripts/slow standby-faults"]
fn a_stale_standby_takes_over_only_by_hand() -> Result<()> {
    let swarm = Swarm::start(1, 2)?;
    let writer = Writer::start(
        &swarm,
        "data",
        "--label starling.standby=every=2s,failover=auto,max-loss=6s",
    )?;
    let kept = writer.last()?;
    let (primary, standby) = swarm.copied("data", 1)?;
    separate(primary, standby)?;
    swarm.claim("data", "the copy is twice as old as allowed", &|it| {
        let member = &it["Standbys"]["Members"][0];
        member["Overdue"] == true && age(member) > Some(Duration::from_secs(12))
    })?;
    primary.crash()?;
    sleep(BEYOND_A_LEASE);
    swarm.claim("data", "the claim stays, and says why", &|it| {
        it["Host"] == primary.name() && is_set(&it["Standbys"]["Obstacle"])
    })?;
    writer.has_run_on(&[primary])?;
    let line = format!("volume use data {}:standby", standby.name());
    println!("{}", swarm.cli(&line)?);
    writer.continues(&[primary, standby], kept)?;
    swarm.take_down()
}

#[test]
#[ignore = "scripts/slow standby-faults"]
fn without_leases_a_failover_needs_force() -> Result<()> {
    let swarm = Swarm::start(1, 2)?;
    let writer = Writer::start(&swarm, "data", "--label starling.standby=every=2s")?;
    let kept = writer.last()?;
    let (primary, standby) = swarm.copied("data", 1)?;
    primary.cut()?;
    sleep(BEYOND_A_LEASE);
    let line = format!("volume use data {}:standby", standby.name());
    has(&swarm.cluster.leader()?.cli_refuses(&line, &[])?, "--force")?;
    writer.has_not_paused(primary, kept)?;
    primary.crash()?;
    let rows = fs::read(files(primary, "data").join("rows"))?;
    println!("{}", swarm.cli(&format!("{line} --force"))?);
    writer.continues(&[primary, standby], kept)?;
    primary.start()?;
    keeps_retired(primary, "data", "rows", &rows)?;
    writer.has_run_on(&[primary, standby])?;
    swarm.take_down()
}

#[test]
#[ignore = "scripts/slow standby-faults"]
fn two_copies_of_two_volumes_survive_two_hosts() -> Result<()> {
    let swarm = Swarm::start(1, 3)?;
    let flags = "--label starling.standby=copies=2,every=2s,failover=auto --mount src=second,dst=/volumes/2";
    let writer = Writer::start(&swarm, "data", flags)?;
    let (mut hosts, mut last_rows) = (vec![swarm.primary("data")?], Vec::new());
    for copies in [2, 1] {
        let kept = writer.last()?;
        let (old, _) = swarm.copied("data", copies)?;
        old.crash()?;
        swarm.claim("data", "it has failed over", &|it| {
            it["Host"] != old.name() && it["Standbys"]["Failover"]["Phase"] == "done"
        })?;
        let new = swarm.primary("second")?;
        hosts.push(new);
        let found = writer.continues(&hosts, kept)?;
        // A snapshot may come between the two writes of its last row.
        last_rows.push(found);
        let text = fs::read_to_string(files(new, "second").join("rows"))?;
        let rows = Vec::from_iter(text.lines().flat_map(str::parse::<usize>));
        let is_complete = (1..=found + 1).all(|it| rows.contains(&it) || last_rows.contains(&it));
        ensure!(
            is_complete && rows.is_sorted_by(|a, b| a < b),
            "the second volume is not from the time of row {found}: {rows:?}"
        );
    }
    swarm.take_down()
}

fn set_backup_destination(swarm: &Swarm) -> Result<()> {
    let [destination, passphrase] = ["backups", "passphrase"].map(|it| swarm.shared(it));
    fs::create_dir(&destination)?;
    fs::write(&passphrase, "correct horse battery staple")?;
    let (destination, passphrase) = (destination.display(), passphrase.display());
    swarm
        .cli(&format!(
            "backup set {destination} --passphrase-file {passphrase}"
        ))
        .map(drop)
}

#[test]
#[ignore = "scripts/slow standby-faults"]
fn ten_volumes_fail_over_at_once_and_their_backups_continue() -> Result<()> {
    let swarm = Swarm::start(1, 3)?;
    let primary = swarm.cluster.host("w1");
    set_backup_destination(&swarm)?;
    let set_others = |state| {
        ["w2", "w3"].iter().try_for_each(|it| {
            swarm
                .cli(&format!("node update --availability {state} {it}"))
                .map(drop)
        })
    };
    set_others("pause")?;
    let flags = format!("{AUTOMATIC} --label starling.backup=every=1m,keep-last=2");
    let mut writers = Vec::new();
    for number in 0..10 {
        writers.push(Writer::start(&swarm, &format!("data{number}"), &flags)?);
    }
    set_others("active")?;
    let mut copies = Vec::new();
    for writer in &writers {
        swarm.cli(&format!("volume backup create {}", writer.name))?;
        copies.push((writer.last()?, swarm.copied(&writer.name, 1)?.1));
    }
    primary.crash()?;
    for (writer, (kept, standby)) in writers.iter().zip(copies) {
        writer.continues(&[primary, standby], kept)?;
    }
    for Writer { name, .. } in &writers {
        swarm.cli(&format!("volume backup create {name}"))?;
        swarm.cli(&format!("volume backup verify --read-data {name}"))?;
        swarm.copied(name, 1)?;
    }
    swarm.take_down()
}

#[test]
#[ignore = "scripts/slow standby-faults"]
fn a_restore_replaces_a_lost_host() -> Result<()> {
    let swarm = Swarm::start(1, 2)?;
    let [w1, w2] = ["w1", "w2"].map(|it| swarm.cluster.host(it));
    set_backup_destination(&swarm)?;
    swarm.cli("node update --availability pause w2")?;
    let writer = Writer::start(&swarm, "data", "--label starling.backup=keep-last=2")?;
    swarm.cli("node update --availability active w2")?;
    let kept = writer.last()?;
    swarm.cli("volume backup create data")?;
    w1.crash()?;
    let rows = fs::read(files(w1, "data").join("rows"))?;
    eventually("the host is down", DEADLINE, || {
        has(&swarm.cli("node ls")?, "Down")
    })?;
    swarm.cli("volume backup restore --force --node w2 data")?;
    writer.continues(&[w1, w2], kept)?;
    w1.start()?;
    swarm.cluster.wait_all_ready()?;
    eventually("its copy is released", DEADLINE, || {
        has(&swarm.cli("volume ls")?, "released on w1")
    })?;
    ensure!(
        fs::read(files(w1, "data").join("rows"))? == rows,
        "the old copy has changed"
    );
    swarm.take_down()
}
