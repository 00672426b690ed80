//! No restore costs a backup, and the next one says which history it takes. Needs root.

use std::fs;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use test_support::DEADLINE;

use super::backup::has;
use super::volume_claims::{create, volume};

const LIFT: &str = "volume backup hold --release --passed-over data";

/// Runs a command that must succeed or fail, and returns both of its outputs.
fn said(host: &Host, line: &str, succeeds: bool) -> Result<String> {
    let output = host.try_cli(&Vec::from_iter(line.split_whitespace()))?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(output.status.success() == succeeds, "{line}: {text}");
    Ok(text)
}

fn rows(host: &Host) -> PathBuf {
    volume(host).join("_data/rows")
}

/// The arguments that name a new destination and its passphrase.
fn destination(cluster: &Cluster) -> Result<String> {
    let [destination, passphrase] =
        ["destination", "passphrase"].map(|name| cluster.dir().join(name));
    fs::create_dir(&destination)?;
    fs::write(&passphrase, "correct horse battery staple")?;
    Ok(format!(
        "{} --passphrase-file {}",
        destination.display(),
        passphrase.display()
    ))
}

/// Returns the ID of the new backup.
fn back_up(manager: &Host) -> Result<String> {
    let text = eventually("a backup is made", DEADLINE, || {
        manager.cli_words("volume backup create data", &[])
    })?;
    Ok(text.split_whitespace().nth(4).context("no ID")?.into())
}

/// A line for each backup, with its ID and its hold.
fn holds(manager: &Host) -> Result<String> {
    manager.cli_words("volume backup ls data --format", &["{{.ID}} {{.Hold}}"])
}

#[test]
fn a_lone_host_restores_what_the_volume_last_had_and_keeps_the_rest() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    host.cli_words(
        "backup set",
        &Vec::from_iter(destination(&cluster)?.split(' ')),
    )?;
    let labelled = format!("create -v data:/data -l starling.backup=keep-last=2 {IMAGE} true");
    host.cli_words(&labelled, &[])?;
    fs::write(rows(host), "good")?;
    let good = back_up(host)?;
    fs::write(rows(host), "ruined")?;
    let ruined = back_up(host)?;
    let takes = |id: &str| {
        let text = said(host, "volume backup restore data --as copy --force", true)?;
        has(&text, &format!("taking backup {id}")).map(|()| text)
    };

    let undo = format!("volume backup restore data --id {good}");
    said(host, &undo, false)?;
    ensure!(
        !holds(host)?.contains("passed-over"),
        "a refusal holds nothing"
    );
    has(&said(host, &format!("{undo} --force"), true)?, LIFT)?;
    has(&takes(&good)?, &format!("passed over is {ruined}"))?;
    let later = [back_up(host)?, back_up(host)?];
    has(&holds(host)?, &format!("{ruined} passed-over"))?;

    let switched = said(host, &format!("volume use data backup:{ruined}"), true)?;
    has(&switched, &format!("2 backups up to {}", later[1]))?;
    takes(&ruined)?;
    let back = switched
        .lines()
        .find_map(|line| line.strip_prefix("to go back: starling "));
    said(host, back.context("no command to go back")?, true)?;
    takes(&later[1])?;

    ensure!(host.cli_words(LIFT, &[])?.lines().count() == 3);
    back_up(host)?;
    ensure!(holds(host)?.lines().count() == 2);
    cluster.take_down()
}

#[test]
fn a_swarm_that_went_too_far_back_can_return_to_its_last_backup() -> Result<()> {
    let story = Story::begin("two histories");
    let cluster = Cluster::builder().managers(3).without_swarm().start()?;
    let [m1, m2, m3] = ["m1", "m2", "m3"].map(|name| cluster.host(name));
    let destination = destination(&cluster)?;
    let restore = |host: &Host, flags: &str, succeeds| {
        let line = format!(
            "swarm restore {destination} --hosts-lost --advertise-addr {} {flags}",
            host.address()
        );
        said(host, &line, succeeds)
    };
    let (between, new) = story.step("two backups, and all hosts are lost", || {
        m1.cli_words("swarm init --advertise-addr", &[&m1.address().to_string()])?;
        create(
            m1,
            "db",
            "--mount source=data,target=/data --label starling.backup=keep-daily=7",
        )?;
        said(m1, &format!("backup set {destination}"), true)?;
        fs::write(rows(m1), "old")?;
        m1.cli_words("volume backup hold data", &[&back_up(m1)?])?;
        m1.cli_words("backup create", &[])?;
        let between = UNIX_EPOCH.elapsed()?.as_secs() + 1;
        eventually("a later second", DEADLINE, || {
            ensure!(UNIX_EPOCH.elapsed()?.as_secs() > between);
            Ok(())
        })?;
        fs::write(rows(m1), "new")?;
        let new = back_up(m1)?;
        m1.crash()?;
        Ok((between, new))
    })?;
    let second = story.step(
        "a restore of an earlier time keeps the later backup",
        || {
            has(
                &restore(m2, &format!("--at {between}"), true)?,
                &format!("leaves behind backup {new}"),
            )?;
            ensure!(fs::read_to_string(rows(m2))? == "old");
            let second = back_up(m2)?;
            has(&holds(m2)?, &format!("{new} passed-over"))?;
            m2.crash()?;
            Ok(second)
        },
    )?;
    story.step("the next restore names both histories, and asks", || {
        let refusal = restore(m3, "", false)?;
        has(&refusal, &format!("newest backup is {second}"))?;
        has(&refusal, &format!("and passed over {new}"))?;
        let chosen = format!("volume backup restore --force --node m3 --id {new} data");
        has(
            &said(m3, &chosen, true)?,
            &format!("leaves behind backup {second}"),
        )?;
        ensure!(fs::read_to_string(rows(m3))? == "new");
        ensure!(m3.cli_words("volume backup cat data rows", &[])? == "new");
        Ok(())
    })?;
    cluster.take_down()
}
