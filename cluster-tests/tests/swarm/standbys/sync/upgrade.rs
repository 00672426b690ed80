//! A rolling upgrade from 0.5.0, with a synchronous standby and encryption in use.

use std::path::Path;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Daemon, Host};

use super::{Database, LABEL, Swarm};

fn with_released(test: &dyn Fn(&Database, &Path) -> Result<()>) -> Result<()> {
    let Some(binary) = test_support::released("0.5.0") else {
        return Ok(());
    };
    let args = Vec::new();
    let hosts = Cluster::builder().managers(1).workers(2);
    let swarm = Swarm::of(hosts.daemon(Daemon::Starling { binary, args }), 0)?;
    swarm.cluster.load_image()?;
    swarm.cli("swarm update --encrypt")?;
    // A released daemon may take long to hand over on a busy machine, and a failover would restart the task.
    let db = Database::on(swarm, "sqlite-full", "--label starling.standby=sync=write")?;
    test(&db, Daemon::starling()?.binary()?)?;

    db.0.cli(&format!("service update -d --label-add {LABEL} db"))?;
    let (primary, standby) = db.in_step()?;
    primary.crash()?;
    db.commits_on(standby)?;
    db.0.take_down()
}

/// The task goes on, and its standby returns.
fn upgrade(db: &Database, host: &Host, binary: &Path) -> Result<()> {
    let primary = db.in_step()?.0;
    let container = db.commits_on(primary)?;
    host.upgrade(binary)?;
    db.0.cluster.wait_all_ready()?;
    ensure!(db.commits_on(primary)? == container);
    db.in_step().map(drop)
}

fn moves_to(db: &Database, host: &Host) -> Result<()> {
    db.0.cli(&format!("volume move data {}", host.name()))?;
    db.commits_on(host)?;
    db.in_step().map(drop)
}

#[test]
fn the_old_server_and_the_old_copy_outlive_the_upgrade_of_all_hosts() -> Result<()> {
    with_released(&|db, new| {
        let ((primary, standby), manager) = (db.in_step()?, db.0.cluster.host("m1"));
        upgrade(db, manager, new)?;
        let option = format!("service update -d --label-add {LABEL},failover-after=5s db");
        ensure!(manager.cli_refuses(&option, &[])?.contains("upgrade"));
        let refusal = manager.cli_refuses("service run --volumes db true", &[])?;
        ensure!(
            refusal.contains("'starling service run': upgrade"),
            "{refusal}"
        );
        let task = format!("nodes/{}/engine/containers/any", primary.name());
        let refusal = manager
            .api()
            .post(&format!("/{task}/forward?port=1"), &Default::default());
        let refusal = format!("{refusal:?}");
        ensure!(
            refusal.contains("'starling service port-forward': upgrade"),
            "{refusal}"
        );
        upgrade(db, standby, new)?;
        upgrade(db, primary, new)?;
        db.0.cli(&option).map(drop)
    })
}

#[test]
fn a_volume_moves_between_the_versions_under_an_old_leader() -> Result<()> {
    with_released(&|db, new| {
        let (first, second) = db.in_step()?;
        upgrade(db, second, new)?;
        moves_to(db, second)?;
        moves_to(db, first)?;
        upgrade(db, first, new)?;
        // A new leader learns from the log what the old one has stored without knowing it.
        upgrade(db, db.0.cluster.host("m1"), new)
    })
}
