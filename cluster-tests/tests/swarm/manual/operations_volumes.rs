//! Runs the guides on the volume of a protected stack, and checks which writes it keeps.

use std::fs;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::{Page, Reader};
use cluster_tests::hosts::{Cluster, Host};
use serde_json::json;

use super::operations::{reader, until};
use super::overrides;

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
    overrides(&mut reader, json!({"db": {}}))?;
    let page = Page::read("docs/guides/standbys.md")?;
    standby_in_step(&reader, &page, w2)?;
    page.finish()?;
    let page = Page::read("docs/reference/rounds.md")?;
    rounds(&reader, &page, w1, w2)?;
    page.finish()?;
    choosing_a_copy(&mut reader)?;
    lost_host(&reader, w1)?;
    cluster.take_down()
}

#[test]
fn a_host_is_drained_and_a_volume_moved() -> Result<()> {
    let cluster = Cluster::builder().workers(3).start()?;
    let (mut reader, w1) = (reader(&cluster)?, cluster.host("w1"));
    let page =
        Page::read("docs/guides/maintenance.md")?.starting_at("Take a host out of service")?;
    reader.sh("starling swarm update --dispatcher-heartbeat 10s; starling node drain m1 w2 w3")?;
    start_shop(&mut reader)?;
    reader.follows(&page, "Take a host out of service")?;
    w1.shut_down()?;
    has_files(&reader, &["first"])?;
    w1.start()?;
    reader.follows(&page, "Bring the host back")?;
    await_step(&reader, "w1")?;
    reader.sh("starling node activate w3")?;
    reader.follows(&page, "Move a volume")?;
    reader.stand_in("shop_data.retired-irwci97o", retired(&reader, "w2")?);
    reader.completes(page)?;
    has_files(&reader, &["first"])?;
    cluster.take_down()
}

/// Deploys the shop on the only active host, writes the file `first`, and activates w2 for its standby.
pub(super) fn start_shop(reader: &mut Reader<'_>) -> Result<()> {
    overrides(reader, json!({"db": {}}))?;
    reader.follows(&Page::read("docs/guides/standbys.md")?, "Protect the stack")?;
    write(reader, "first")?;
    reader.sh("starling node activate w2")?;
    await_step(reader, "w2")
}

fn await_step(reader: &Reader<'_>, host: &str) -> Result<()> {
    let row = format!("{host}:standby .* in step: has all commits");
    until(
        reader,
        &format!("starling volume copies shop_data | grep '{row}'"),
    )
    .map(drop)
}

/// Creates a file in the volume, through the service.
fn write(reader: &Reader<'_>, file: &str) -> Result<()> {
    let command = format!("starling service exec shop_db sh -c 'date >/data/{file}'");
    until(reader, &command).map(drop)
}

pub(super) fn has_files(reader: &Reader<'_>, expected: &[&str]) -> Result<()> {
    let files = until(reader, "starling service exec shop_db ls /data")?;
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
        &format!("starling volume copies shop_data | awk '{is_later}' | grep ."),
    )
    .map(drop)
}

fn standby_in_step(reader: &Reader<'_>, page: &Page, w2: &Host) -> Result<()> {
    reader.sh("starling node drain m1 w1")?;
    reader.follows(page, "Protect the stack")?;
    reader.sh("starling node activate w1")?;
    reader.follows(page, "Wait until the standby is in step")?;
    w2.crash()?;
    until(
        reader,
        "starling service ps shop_db | grep 'w1 .*Running .*Running'",
    )?;
    reader.follows(page, "Lose the host")?;
    w2.start()?;
    await_step(reader, "w2")?;
    // The standby deletes the old copy, because the volume has all of its files.
    until(
        reader,
        "! starling volume copies shop_data | grep 'old copy'",
    )
    .map(drop)
}

fn rounds(reader: &Reader<'_>, page: &Page, w1: &Host, w2: &Host) -> Result<()> {
    reader.follows(page, "Choose rounds")?;
    lose(reader, w1)?;
    reader.follows(page, "Fail over by hand")?;
    has_files(reader, &["orders"])?;
    w1.start()?;
    remove_retired(reader, "w1")?;
    reader.follows(page, "Fail over with rounds")?;
    // Only a copy from after the primary has got its lease takes over automatically.
    let leased = w2.dir().join("data/volumes/shop_data/leased");
    until(reader, &format!("test -e {}", leased.display()))?;
    await_round(reader, "w1")?;
    write(reader, "last")?;
    w2.shut_down()?;
    until(
        reader,
        "starling volume ls | grep 'shop_data .*shop_db on w1'",
    )?;
    has_files(reader, &["last", "orders"])?;
    // A copy that has changed since its last round stays, and the next guide lists it.
    for volume in fs::read_dir(w2.dir().join("data/volumes"))? {
        let file = volume?.path().join("_data/last");
        fs::set_permissions(&file, file.metadata()?.permissions())?;
    }
    w2.start()
}

fn choosing_a_copy(reader: &mut Reader<'_>) -> Result<()> {
    let page = Page::read("docs/guides/go-back.md")?.starting_at("List the copies of a volume")?;
    let destination = reader.dir().join("backups");
    fs::create_dir(&destination)?;
    reader.sh(&format!(
        "echo correct horse battery staple | starling backup set {} --passphrase-file -",
        destination.display()
    ))?;
    let backup = until(reader, "starling volume copies -q shop_data | grep backup:")?;
    reader.stand_in(BACKUP, backup);
    write(reader, "migrated")?;
    reader.follows(&page, "List the copies of a volume")?;
    let printed = reader.follows(&page, "Use one copy")?;
    has_files(reader, &["last", "orders"])?;
    let replaced = printed.split_whitespace().last().context("no output")?;
    reader.stand_in("w1:8h3n5p0w", replaced);
    reader.follows(&page, "Undo it")?;
    has_files(reader, &["last", "migrated", "orders"])?;
    page.finish()
}

fn lost_host(reader: &Reader<'_>, host: &Host) -> Result<()> {
    let page = Page::read("docs/guides/lost-host.md")?;
    reader.sh("starling service update -d --label-rm starling.standby shop_db")?;
    until(
        reader,
        "! starling volume copies -q shop_data | grep standby",
    )?;
    lose(reader, host)?;
    reader.follows(&page, "See what waits")?;
    reader.follows(&page, "Bring the data back")?;
    has_files(reader, &["last", "orders"])?;
    reader.follows(&page, "Remove the host")?;
    page.finish()
}
