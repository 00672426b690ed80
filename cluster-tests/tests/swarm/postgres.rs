//! PostgreSQL under pgbench is imported, moved, exported and restored, and loses no commit. `scripts/slow moves` has the
//! remaining cases. Needs root.

use anyhow::{Result, ensure};
use cluster_tests::hosts::Story;
use cluster_tests::hosts::registries::sh;
use cluster_tests::moves::{Database, SERVICE, Step, VOLUME, Victim, is_installed};

/// Transactions per second, which leave the CPU to the daemons.
const RATE: u32 = 50;

#[test]
fn postgresql_moves_and_loses_no_commit() -> Result<()> {
    if !is_installed() {
        test_support::not_checked(
            "postgresql",
            "moves of PostgreSQL: install Debian's package postgresql",
        );
        return Ok(());
    }
    let story = Story::begin("PostgreSQL moves");
    let database = story.step("a service finds the volume that was imported on w1", || {
        Database::start(1)
    })?;
    // A move fails when a worker counts as down, which a busy machine must not cause.
    database.cli("swarm update --dispatcher-heartbeat 20s")?;
    database.under_load(RATE, |load| {
        story.step("the new host's disk is full at the last copy", || {
            load.full_disk_at_last_copy()
        })?;
        story.step("a move", || load.plain_move())?;
        for (step, victim) in [
            (Step::Finishing, Victim::Source),
            (Step::Switching, Victim::Receiver),
            (Step::Stopping, Victim::Leader),
        ] {
            story.step(&format!("kill -9 of {victim:?} at {step:?}"), || {
                let outcome = load.kill_at(step, victim)?;
                ensure!(outcome == "done", "the move did not resume: {outcome}");
                Ok(())
            })?;
        }
        story.step("a lost volume is restored from its export", || {
            lose_and_restore(&database)?;
            load.verify()
        })
    })?;
    database.cluster.take_down()
}

fn lose_and_restore(database: &Database) -> Result<()> {
    let (worker, _) = database.source_and_receiver()?;
    let file = database.cluster.dir().join("backup.tar");
    let export = format!("volume export {VOLUME} -o {}", file.display());
    let import = format!("volume import --force {VOLUME} {}", file.display());
    database.cli(&format!("service stop {SERVICE}"))?;
    database.cli(&export)?;
    sh(worker, &format!("rm -r data/volumes/{VOLUME}"))?;
    database.cli(&import)?;
    database.cli(&format!("service start --detach {SERVICE}"))?;
    let audit = worker.api().get("/audit")?.to_string();
    ensure!(
        audit.contains("volume.export") && audit.contains("volume.import"),
        "{audit}"
    );
    Ok(())
}
