//! No good backup is given up for a bad one: neither for a damaged one, nor for that of a volume without the data.
//! Needs root.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, settled};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually, rootfs_tar};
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

fn largest_pack(repository: &Path) -> Result<PathBuf> {
    let mut packs = Vec::new();
    for folder in repository.join("data").read_dir()? {
        for pack in folder?.path().read_dir()? {
            let pack = pack?;
            packs.push((pack.metadata()?.len(), pack.path()));
        }
    }
    Ok(packs.into_iter().max().context("no pack")?.1)
}

pub(super) fn set_destination(manager: &Host, destination: &Path) -> Result<String> {
    let passphrase = destination.with_file_name("passphrase");
    fs::write(&passphrase, "correct horse battery staple")?;
    fs::create_dir(destination)?;
    let [destination, passphrase] = [destination, &passphrase].map(|it| it.display().to_string());
    let arguments = [&*destination, "--passphrase-file", &*passphrase];
    manager.cli_words("backup set", &arguments)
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
fn a_good_backup_outlasts_damage_and_giving_up_its_volume() -> Result<()> {
    let story = Story::begin("retention of volume backups");
    let cluster = Cluster::builder().workers(1).start()?;
    let (m1, w1) = (cluster.host("m1"), cluster.host("w1"));
    let (destination, rows) = (
        cluster.dir().join("destination"),
        volume(w1).join("_data/rows"),
    );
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
        set_destination(m1, &destination)?;
        back_up()
    })?;
    story.step("a failed check is a problem, and nothing is pruned", || {
        let pack = largest_pack(&destination.join("data"))?;
        let mut bytes = fs::read(&pack)?;
        bytes[1000] ^= 1;
        fs::write(pack, bytes)?;
        m1.cli_refuses("volume backup verify --read-data data", &[])?;
        has(&problems(m1)?, "volume-backup-damaged")?;
        let refusal = m1.cli_refuses("volume backup create data", &[])?;
        has(&refusal, "volume backup verify --repair data")?;
        ensure!(backups(m1)?.len() == 2);
        Ok(())
    })?;
    let lost = story.step("a repair ends that", || {
        m1.cli_words("volume backup verify --repair data", &[])?;
        back_up()?;
        let left = problems(m1)?;
        ensure!(!left.contains("volume-backup"), "{left}");
        let [only] = <[String; 1]>::try_from(backups(m1)?)
            .ok()
            .context("not pruned")?;
        Ok(only)
    })?;
    story.step("the volume is given up, and begins empty", || {
        remove_service(m1, w1)?;
        eventually("the claim is given up", DEADLINE, || {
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
        let from = format!("made on w1, from {}/data", destination.display());
        has(&String::from_utf8_lossy(&output.stderr), &from)?;
        ensure!(output.status.success() && fs::read(&rows)? == content);
        Ok(())
    })?;
    cluster.take_down()
}

#[test]
fn damaged_images_and_a_destination_on_the_volumes_own_disk_are_problems() -> Result<()> {
    let story = Story::begin("problems of the destination for backups");
    let cluster = Cluster::builder().workers(1).without_image().start()?;
    let (m1, destination) = (cluster.host("m1"), cluster.dir().join("destination"));
    let lists = |text: &str, is_listed: bool| {
        eventually(text, 2 * DEADLINE, || {
            let all = problems(m1)?;
            ensure!(all.contains(text) == is_listed, "{all}");
            Ok(())
        })
    };
    let images = destination.join(".images");
    let has_stored = |count: usize| {
        eventually("the images are stored", 2 * DEADLINE, || {
            ensure!(images.join("snapshots").read_dir()?.count() == count);
            ensure!(images.join("locks").read_dir()?.count() == 0);
            Ok(())
        })
    };
    let own_disk = "is on a disk of this host";
    story.step("the manager backs up its volume to its own disk", || {
        let import = format!("/images/create?fromSrc=-&repo={IMAGE}");
        m1.api().upload(&import, rootfs_tar()?)?;
        m1.docker_words("node update --availability pause w1", &[])?;
        let line = format!("service create -d --no-resolve-image --name db {DB} {IMAGE} sh -c");
        m1.cli_words(&line, &[RUN_UNTIL_STOPPED])?;
        settled(&m1.api(), "db", 1, DEADLINE)?;
        set_destination(m1, &destination)?;
        eventually("a backup is made", DEADLINE, || {
            m1.cli_words("volume backup create data", &[])
        })?;
        // The image, and the list of pins.
        has_stored(2)
    })?;
    story.step("a failed check of the images is a problem", || {
        fs::remove_file(largest_pack(&images)?)?;
        m1.cli_refuses("volume backup verify --read-data .images", &[])?;
        has(&problems(m1)?, "image-backup")
    })?;
    story.step("so is the disk, unless there is a single node", || {
        lists(own_disk, true)?;
        m1.docker_words("node rm --force w1", &[])?;
        lists(own_disk, false)
    })?;
    story.step("the image is stored again, and a repair succeeds", || {
        has_stored(3)?;
        // The node's report, which has replaced the text of the check.
        lists("a check has failed", true)?;
        m1.cli_words("volume backup verify --repair .images", &[])?;
        lists("image-backup", false)
    })?;
    cluster.take_down()
}
