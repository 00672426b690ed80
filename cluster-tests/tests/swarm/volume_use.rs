//! `volume copies` lists all that holds a volume's data, and `volume use` switches between those without deleting any. Needs root.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host, Story, eventually};
use test_support::DEADLINE;

use crate::backup::has;
use crate::volume_claims::{create, has_started, volume};

const WITH_STANDBY: &str = "--mount source=data,target=/data --label starling.standby=every=1s";

fn rows(host: &Host) -> PathBuf {
    volume(host).join("_data/rows")
}

fn set_destination(cluster: &Cluster) -> Result<()> {
    let [destination, passphrase] =
        ["destination", "passphrase"].map(|name| cluster.dir().join(name));
    fs::create_dir(&destination)?;
    fs::write(&passphrase, "correct horse battery staple")?;
    let (destination, passphrase) = (destination.display(), passphrase.display());
    let set = format!("backup set {destination} --passphrase-file {passphrase}");
    cluster.host("m1").cli_words(&set, &[]).map(drop)
}

/// Waits for a measured row of `volume copies` whose kind, host and note begin like this. Returns its name.
fn listed(manager: &Host, words: &str) -> Result<String> {
    eventually(words, DEADLINE, || {
        let format = "{{if .Size}}{{.ID}} {{.Kind}} on {{.Host}}: {{.Note}}{{end}}";
        let list = manager.cli_words("volume copies data --format", &[format])?;
        let mut rows = list.lines().filter_map(|row| row.split_once(' '));
        let row = rows.find(|(_, rest)| rest.starts_with(words));
        row.map(|(name, _)| name.to_owned()).context(list.clone())
    })
}

/// Uses a copy, after which `host` must have these rows. Returns the copy that the command names for going back.
fn switch(manager: &Host, copy: &str, host: &Host, expected: &str) -> Result<String> {
    let said = manager.cli_words(&format!("volume use data {copy}"), &[])?;
    let found = fs::read_to_string(rows(host))?;
    ensure!(found == expected, "{found:?} after: {said}");
    let back = said.split_once("to go back: starling volume use data ");
    Ok(back.map_or("", |(_, copy)| copy.trim()).to_owned())
}

#[test]
fn a_service_gets_an_old_copy_and_a_backup_and_can_go_back() -> Result<()> {
    let story = Story::begin("volume use");
    let cluster = Cluster::builder().workers(1).start()?;
    let (m1, w1) = (cluster.host("m1"), cluster.host("w1"));
    let backup = story.step("a database on w1 has a backup", || {
        m1.cli_words("node update --availability pause m1", &[])?;
        create(m1, "db", "--mount source=data,target=/data")?;
        has_started(w1, 1)?;
        m1.cli_words("node activate m1", &[])?;
        set_destination(&cluster)?;
        fs::write(rows(w1), "saved")?;
        m1.cli_words("volume backup create data", &[])?;
        listed(m1, "backup on w1")
    })?;
    story.step("it moves, and no standby replaces its old copy", || {
        fs::write(rows(w1), "moved")?;
        m1.cli_words("volume move data m1", &[])?;
        has_started(m1, 2)
    })?;
    story.step("the copy that the move has retired, and back", || {
        fs::write(rows(m1), "latest")?;
        let old = listed(m1, "old copy on w1: older")?;
        let back = switch(m1, &old, w1, "moved")?;
        has_started(w1, 2)?;
        ensure!(
            listed(m1, "current on w1")? == "w1" && back == "m1",
            "{back}"
        );
        switch(m1, &back, m1, "latest")?;
        has_started(m1, 3)
    })?;
    story.step("a backup keeps the files that it replaces", || {
        let back = switch(m1, &backup, m1, "saved")?;
        has_started(m1, 2)?;
        eventually("they are listed", DEADLINE, || {
            has(&m1.cli_words("volume copies -q data", &[])?, &back)
        })?;
        switch(m1, &back, m1, "latest")?;
        has_started(m1, 4)
    })?;
    story.step(
        "a switch that fails starts the service, and keeps the copy",
        || {
            let back = switch(m1, &backup, m1, "saved")?;
            let reader = format!(
                "run -d --name reader -v data:/data:ro {} sleep 1d",
                cluster_tests::hosts::IMAGE
            );
            m1.cli_words(&reader, &[])?;
            let refusal = eventually("the copy is listed", DEADLINE, || {
                let refusal = m1.cli_refuses("volume use data", &[&back])?;
                has(&refusal, "the switch has failed").map(|()| refusal)
            })?;
            has(&refusal, "reader")?;
            has_started(m1, 3)?;
            m1.cli_words("rm -f reader", &[])?;
            let binary = m1.binary()?.display().to_string();
            let state = || m1.api().get("/stacks/volume.data/restore");
            let failed = state()?["Number"].clone();
            let client = m1.follow("use", &[&binary, "volume", "use", "data", &back])?;
            eventually("it has begun", DEADLINE, || {
                ensure!(state()?["Number"] != failed, "{}", client.output());
                Ok(())
            })?;
            client.signal(nix::sys::signal::Signal::SIGKILL).ok();
            has_started(m1, 5)?;
            ensure!(fs::read_to_string(rows(m1))? == "latest");
            Ok(())
        },
    )?;
    story.step(
        "another host restores a backup, and keeps its own copy",
        || {
            switch(m1, &format!("{backup} --node w1"), w1, "saved")?;
            has_started(w1, 2)?;
            let volumes = fs::read_dir(volume(w1).join(".."))?.flatten();
            let mut kept =
                volumes.filter_map(|it| fs::read_to_string(it.path().join("_data/rows")).ok());
            ensure!(kept.any(|rows| rows == "moved"));
            Ok(())
        },
    )?;
    story.step(
        "a lost host needs --force, and a working one is chosen",
        || {
            w1.crash()?;
            eventually("the refusal", DEADLINE, || {
                let refusal = m1.cli_refuses("volume use --dry-run data", &[&backup])?;
                has(&refusal, "make sure that it is off")
            })?;
            ensure!(switch(m1, &format!("{backup} --force"), m1, "saved")? == "w1");
            has_started(m1, 2)
        },
    )?;
    Ok(())
}

#[test]
fn a_service_gets_its_standby_with_the_last_write() -> Result<()> {
    let cluster = Cluster::builder().workers(1).start()?;
    let (m1, w1) = (cluster.host("m1"), cluster.host("w1"));
    m1.cli_words("node update --availability pause m1", &[])?;
    create(m1, "db", WITH_STANDBY)?;
    has_started(w1, 1)?;
    m1.cli_words("node activate m1", &[])?;
    let standby = listed(m1, "standby on m1")?;
    fs::write(rows(w1), "moved")?;
    switch(m1, &standby, m1, "moved")?;
    has_started(m1, 2)
}

#[test]
fn the_standby_of_a_lost_host_takes_over() -> Result<()> {
    let cluster = Cluster::builder().workers(1).start()?;
    let (m1, w1) = (cluster.host("m1"), cluster.host("w1"));
    m1.cli_words("node update --availability pause m1", &[])?;
    create(m1, "db", WITH_STANDBY)?;
    has_started(w1, 1)?;
    fs::write(rows(w1), "copied")?;
    // Only now is there a node for the standby, so its first round has the rows.
    m1.cli_words("node activate m1", &[])?;
    let standby = listed(m1, "standby on m1")?;
    w1.crash()?;
    eventually("the refusal", DEADLINE, || {
        let refusal = m1.cli_refuses("volume use --dry-run data", &[&standby])?;
        has(&refusal, "make sure that it is off")
    })?;
    // The daemon does not rely on the client's checks.
    let check = "/volumes/data/reinstate?copy=old&node=m1&dryRun=1";
    let refusal = |path: &str| format!("{:?}", m1.api().post(path, &serde_json::Value::Null));
    has(&refusal(check), "make sure that it is off")?;
    m1.cli_words(
        "service update -d --constraint-add node.labels.db==1 db",
        &[],
    )?;
    has(&refusal(&format!("{check}&force=1")), "exclude m1")?;
    m1.cli_words(
        "service update -d --constraint-rm node.labels.db==1 db",
        &[],
    )?;
    let said = m1.cli_words("volume use --force data", &[&standby])?;
    has(&said, "failed over data from w1 to m1")?;
    has(&said, "volume data is on m1, and db runs")?;
    ensure!(fs::read_to_string(rows(m1))? == "copied");
    has_started(m1, 2)
}

#[test]
fn a_host_without_a_swarm_switches_to_a_backup_and_back() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    set_destination(&cluster)?;
    let image = cluster_tests::hosts::IMAGE;
    host.cli_words(
        &format!("run -d -v data:/data --name db {image} sleep 1000000"),
        &[],
    )?;
    fs::write(rows(host), "saved")?;
    host.cli_words("volume backup create data", &[])?;
    fs::write(rows(host), "latest")?;
    let backup = listed(host, "backup")?;
    let refusal = host.cli_refuses(&format!("volume use data {backup}"), &[])?;
    has(&refusal, "in use by db")?;
    host.cli_words("stop -t 0 db", &[])?;
    let back = eventually("the container has let go", DEADLINE, || {
        switch(host, &backup, host, "saved")
    })?;
    ensure!(listed(host, "old copy on local")? == back, "{back}");
    switch(host, &back, host, "latest")?;
    host.cli_words("start db", &[])?;
    ensure!(host.cli_words("exec db cat /data/rows", &[])?.trim() == "latest");
    Ok(())
}
