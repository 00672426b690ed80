//! No good backup is given up for a bad one: neither for a damaged one, nor for that of a volume without the data.
//! Needs root.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host, Story, eventually};
use test_support::DEADLINE;

use super::backup::has;
use super::volume_claims::{create, volume};

const DB: &str = "--mount source=data,target=/data --label starling.backup=keep-last=1";

fn backups(manager: &Host) -> Result<Vec<String>> {
    let listed = manager.cli_words("volume backup ls -q data", &[])?;
    Ok(listed.lines().map(str::to_owned).collect())
}

fn problems(manager: &Host) -> Result<String> {
    Ok(manager.api().get("/swarm/problems")?.to_string())
}

fn largest_pack(target: &Path) -> Result<PathBuf> {
    let mut packs = Vec::new();
    for folder in target.join("data/data").read_dir()? {
        for pack in folder?.path().read_dir()? {
            let pack = pack?;
            packs.push((pack.metadata()?.len(), pack.path()));
        }
    }
    Ok(packs.into_iter().max().context("no pack")?.1)
}

fn remove_service(manager: &Host, worker: &Host) -> Result<()> {
    manager.docker_words("service rm db", &[])?;
    eventually("its containers are gone", DEADLINE, || {
        let left = worker.docker_words("ps -aq --filter volume=data", &[])?;
        ensure!(left.trim().is_empty(), "{left}");
        Ok(())
    })
}

#[test]
fn a_good_backup_outlasts_damage_and_the_release_of_its_volume() -> Result<()> {
    let story = Story::begin("retention of volume backups");
    let cluster = Cluster::builder().workers(1).start()?;
    let (m1, w1) = (cluster.host("m1"), cluster.host("w1"));
    let (target, rows) = (cluster.dir().join("target"), volume(w1).join("_data/rows"));
    let content = Vec::from_iter((0..50_000_u32).map(|it| (it.pow(2) % 65_521) as u8));
    let back_up = || {
        eventually("a backup is made", DEADLINE, || {
            m1.cli_words("volume backup create data", &[])
        })
    };
    story.step("a volume on the worker is backed up", || {
        m1.docker_words("node update --availability pause m1", &[])?;
        create(m1, "db", DB)?;
        fs::write(&rows, &content)?;
        let passphrase = cluster.dir().join("passphrase");
        fs::write(&passphrase, "correct horse battery staple")?;
        fs::create_dir(&target)?;
        let [target, passphrase] = [&target, &passphrase].map(|it| it.display().to_string());
        let arguments = [&*target, "--passphrase-file", &*passphrase];
        m1.cli_words("volume backup target set", &arguments)?;
        back_up()
    })?;
    story.step("a failed check is a problem, and nothing is pruned", || {
        let pack = largest_pack(&target)?;
        let mut bytes = fs::read(&pack)?;
        bytes[1000] ^= 1;
        fs::write(pack, bytes)?;
        m1.cli_refuses("volume backup check --read-data data", &[])?;
        has(&problems(m1)?, "volume-backup-damaged")?;
        let refusal = m1.cli_refuses("volume backup create data", &[])?;
        has(&refusal, "volume backup repair data")?;
        ensure!(backups(m1)?.len() == 2);
        Ok(())
    })?;
    let lost = story.step("a repair ends that", || {
        m1.cli_words("volume backup repair data", &[])?;
        back_up()?;
        let left = problems(m1)?;
        ensure!(!left.contains("volume-backup"), "{left}");
        let [only] = <[String; 1]>::try_from(backups(m1)?)
            .ok()
            .context("not pruned")?;
        Ok(only)
    })?;
    story.step("the volume is released, and begins empty", || {
        remove_service(m1, w1)?;
        eventually("the claim is released", DEADLINE, || {
            m1.cli_words("volume release data", &[])
        })?;
        fs::remove_file(&rows)?;
        create(m1, "db", DB)?;
        back_up().and(back_up())?;
        let kept = backups(m1)?;
        ensure!(kept.len() == 2 && kept[0] == lost, "{kept:?}");
        remove_service(m1, w1)
    })?;
    story.step("a restore names both, and says what it takes", || {
        let refusal = m1.cli_refuses("volume backup restore --force data", &[])?;
        has(&refusal, &lost)?;
        let output = m1.try_cli(&["volume", "backup", "restore", "-f", "data", "--id", &lost])?;
        let from = format!("made on w1, from {}/data", target.display());
        has(&String::from_utf8_lossy(&output.stderr), &from)?;
        ensure!(output.status.success() && fs::read(&rows)? == content);
        Ok(())
    })?;
    cluster.take_down()
}
