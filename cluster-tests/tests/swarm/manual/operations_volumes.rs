//! Runs the guides on volumes, one after the other on one database, and checks which writes it keeps.

use std::fs;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::{Page, Reader};
use cluster_tests::hosts::{Cluster, Host};

use super::operations::{reader, until};

/// The manual's name for the backup.
const BACKUP: &str = "backup:4f2a91c3";
/// The test waits twice for three of these periods, and a stall of a busy machine must be shorter than that.
const HEARTBEAT: &str = "starling swarm update --dispatcher-heartbeat 4s";

#[test]
fn the_guides_on_volumes_show_what_their_commands_print() -> Result<()> {
    let cluster = Cluster::builder().workers(2).start()?;
    let [w1, w2] = ["w1", "w2"].map(|name| cluster.host(name));
    let mut reader = reader(&cluster)?;
    reader.sh(HEARTBEAT)?;
    reader.sh("starling node drain m1 w2
        starling service create -d --name db --init --mount source=data,target=/data busybox sleep 100000")?;
    write(&reader, "first")?;
    reader.sh("starling node activate w2")?;
    moving_volumes(&mut reader)?;
    maintenance(&reader, w2)?;
    standbys(&reader, w1, w2)?;
    choosing_a_copy(&mut reader)?;
    lost_host(&reader, w1)?;
    cluster.take_down()
}

/// Creates a file in the volume, through the service.
fn write(reader: &Reader<'_>, file: &str) -> Result<()> {
    let command = format!("starling service exec db.1 sh -c 'date >/data/{file}'");
    until(reader, &command).map(drop)
}

fn has_files(reader: &Reader<'_>, expected: &[&str]) -> Result<()> {
    let files = until(reader, "starling service exec db.1 ls /data")?;
    ensure!(files.lines().eq(expected.iter().copied()), "{files}");
    Ok(())
}

/// Waits for a retired copy on `host`, and returns its name.
fn retired(reader: &Reader<'_>, host: &str) -> Result<String> {
    let row = format!("starling volume ls 2>&1 | grep 'retired on {host}.*B '");
    let row = until(reader, &row)?;
    Ok(row.split_whitespace().nth(1).context("no name")?.into())
}

fn remove_retired(reader: &Reader<'_>, host: &str) -> Result<()> {
    let name = retired(reader, host)?;
    until(reader, &format!("starling volume rm --node {host} {name}")).map(drop)
}

fn moving_volumes(reader: &mut Reader<'_>) -> Result<()> {
    let page = Page::read("docs/guides/maintenance.md")?;
    reader.follows(&page, "Move it")?;
    reader.stand_in("data.retired-irwci97o", retired(reader, "w1")?);
    reader.follows(&page, "Remove the old copy")?;
    has_files(reader, &["first"])?;
    page.finish()
}

fn maintenance(reader: &Reader<'_>, host: &Host) -> Result<()> {
    let page = Page::read("docs/guides/maintenance.md")?;
    reader.follows(&page, "Move everything away first")?;
    host.shut_down()?;
    has_files(reader, &["first"])?;
    host.start()?;
    reader.follows(&page, "Bring the host back")?;
    remove_retired(reader, host.name())?;
    page.finish()
}

/// Cuts a host's power, and waits until it counts as down.
fn lose(reader: &Reader<'_>, host: &Host) -> Result<()> {
    host.crash()?;
    let name = host.name();
    until(reader, &format!("starling node ls | grep '{name} .*Down'")).map(drop)
}

/// Waits until the standby on `host` has a copy from after this call.
fn await_round(reader: &Reader<'_>, host: &str) -> Result<()> {
    let now = reader.sh("date -u +%FT%TZ")?;
    let is_later = format!(
        r#"$1 == "{host}:standby" && $5 ~ /Z$/ && $5 > "{}""#,
        now.trim()
    );
    until(
        reader,
        &format!("starling volume copies data | awk '{is_later}' | grep ."),
    )
    .map(drop)
}

fn standbys(reader: &Reader<'_>, w1: &Host, w2: &Host) -> Result<()> {
    let page = Page::read("docs/guides/standbys.md")?;
    reader.follows(&page, "Add a standby")?;
    lose(reader, w1)?;
    reader.follows(&page, "Fail over")?;
    has_files(reader, &["first"])?;
    w1.start()?;
    remove_retired(reader, "w1")?;
    reader.follows(&page, "Fail over automatically")?;
    // Only a copy from after the primary has got its lease takes over automatically.
    let leased = w2.dir().join("data/volumes/data/leased");
    until(reader, &format!("test -e {}", leased.display()))?;
    await_round(reader, "w1")?;
    write(reader, "last")?;
    w2.shut_down()?;
    reader.follows(&page, "Reboot a primary")?;
    has_files(reader, &["first", "last"])?;
    // A copy that has changed since its last round stays, and the next guide lists it.
    for volume in fs::read_dir(w2.dir().join("data/volumes"))? {
        let file = volume?.path().join("_data/last");
        fs::set_permissions(&file, file.metadata()?.permissions())?;
    }
    w2.start()?;
    page.finish()
}

fn choosing_a_copy(reader: &mut Reader<'_>) -> Result<()> {
    let page = Page::read("docs/guides/go-back.md")?;
    let destination = reader.dir().join("backups");
    fs::create_dir(&destination)?;
    reader.sh(&format!(
        "echo correct horse battery staple | starling volume backup target set {} --passphrase-file -
        starling volume backup create data",
        destination.display()
    ))?;
    let backup = reader.sh("starling volume copies -q data | grep backup:")?;
    reader.stand_in(BACKUP, backup.trim());
    write(reader, "migrated")?;
    reader.follows(&page, "List the copies")?;
    let printed = reader.follows(&page, "Use one")?;
    has_files(reader, &["first", "last"])?;
    let replaced = printed.split_whitespace().last().context("no output")?;
    reader.stand_in("w1:8h3n5p0w", replaced);
    reader.follows(&page, "Go back")?;
    has_files(reader, &["first", "last", "migrated"])?;
    page.finish()
}

fn lost_host(reader: &Reader<'_>, host: &Host) -> Result<()> {
    let page = Page::read("docs/guides/lost-host.md")?;
    reader.sh("starling service update -d --label-rm starling.standby db")?;
    until(reader, "! starling volume copies -q data | grep standby")?;
    lose(reader, host)?;
    reader.follows(&page, "See what waits")?;
    reader.follows(&page, "Bring the data back")?;
    has_files(reader, &["first", "last"])?;
    reader.follows(&page, "Remove the host")?;
    page.finish()
}
