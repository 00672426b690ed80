//! `node drain --move-volumes` takes the data along. Needs root.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, settled};
use cluster_tests::hosts::{Cluster, IMAGE, Story, eventually};
use test_support::DEADLINE;

#[test]
fn a_drain_moves_the_volumes_of_a_task_together() -> Result<()> {
    let story = Story::begin("a drain with volumes");
    let cluster = Cluster::builder().workers(1).start()?;
    let (manager, worker) = (cluster.host("m1"), cluster.host("w1"));
    let availability =
        || manager.docker_words("node inspect w1 --format {{.Spec.Availability}}", &[]);
    story.step("a volume that fits nowhere is named, and nothing is drained", || {
        let script = format!("echo started | tee -a /data/starts /wal/starts; {RUN_UNTIL_STOPPED}");
        let mounts = "--mount source=data,target=/data --mount source=wal,target=/wal";
        let line = format!(
            "service create -d --no-resolve-image --name db --constraint node.role==worker {mounts} {IMAGE} sh -c"
        );
        manager.docker_words(&line, &[&script])?;
        settled(&manager.api(), "db", 1, DEADLINE)?;
        eventually("the refusal", DEADLINE, || {
            let refusal = manager.cli_refuses("node drain --move-volumes w1", &[])?;
            ensure!(refusal.contains("cannot move data: no suitable node"), "{refusal}");
            Ok(())
        })?;
        ensure!(availability()?.trim() == "active");
        Ok(())
    })?;
    story.step("both volumes move, and the node is drained", || {
        eventually("the task has written", DEADLINE, || {
            let starts = fs::read_to_string(worker.dir().join("data/volumes/wal/_data/starts"))?;
            ensure!(!starts.is_empty());
            Ok(())
        })?;
        manager.docker_words(
            "service update -d --no-resolve-image --constraint-rm node.role==worker db",
            &[],
        )?;
        // On a busy machine a node may count as down, which fails the move.
        eventually("the drain", DEADLINE, || {
            manager.cli_words("node drain --wait --move-volumes w1", &[])
        })?;
        ensure!(availability()?.trim() == "drain");
        eventually(
            "the task runs with its data, and the source has retired copies",
            DEADLINE,
            || {
                let left = worker.cli_words("volume ls -q", &[])?;
                for volume in ["data", "wal"] {
                    let starts = fs::read_to_string(
                        manager
                            .dir()
                            .join(format!("data/volumes/{volume}/_data/starts")),
                    )?;
                    ensure!(starts.lines().count() >= 2, "{starts}");
                    ensure!(left.contains(&format!("{volume}.retired-")), "{left}");
                }
                Ok(())
            },
        )
    })?;
    cluster.take_down()
}
