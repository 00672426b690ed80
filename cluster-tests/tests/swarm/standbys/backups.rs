//! The backups that are newer than the round to which a volume fails over.

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::{says, sh};
use cluster_tests::hosts::{IMAGE, eventually};
use test_support::DEADLINE;

use super::hosts::Swarm;

#[test]
fn a_failover_holds_the_backup_with_the_writes_that_it_has_lost() -> Result<()> {
    let swarm = Swarm::start(1, 2)?;
    let manager = swarm.cluster.host("m1");
    super::tracked::prepare(manager, &swarm.shared(""))?;
    let labels = "--label starling.standby=every=4m --label starling.backup=keep-last=1";
    swarm.create(
        "db",
        &format!("--mount src=data,dst=/data {labels} {IMAGE}"),
        "echo first >/data/rows; exec sleep 1d",
    )?;
    let (primary, standby) = swarm.copied("data", 1)?;
    let back_up = || {
        eventually("a backup", DEADLINE, || {
            sh(manager, "starling volume backup create data")
        })
    };
    sh(
        manager,
        "starling service exec db sh -c 'echo last >/data/rows'",
    )?;
    back_up()?;
    let last = sh(manager, "starling volume backup ls -q data")?;
    primary.crash()?;
    eventually("the standby takes over", DEADLINE, || {
        swarm.cli(&format!(
            "volume use --failover --force data {}:standby",
            standby.name()
        ))
    })?;
    eventually("the service runs", DEADLINE, || {
        says(manager, "starling service exec db cat /data/rows", "first")
    })?;
    for _ in 0..2 {
        back_up()?;
    }
    let holds = sh(
        manager,
        "starling volume backup ls data --format '{{.ID}} {{.Hold}}'",
    )?;
    ensure!(
        holds.starts_with(&format!("{last} passed-over")) && holds.lines().count() == 2,
        "{holds}"
    );
    says(
        manager,
        &format!("starling volume backup cat data rows --id {last}"),
        "last",
    )?;
    says(
        manager,
        "starling swarm doctor 2>&1 || true",
        "shows as held",
    )?;
    swarm.take_down()
}
