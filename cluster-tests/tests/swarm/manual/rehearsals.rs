//! Follows the guides on what-if, on tests of backups, and on commands and jobs.

use anyhow::{Result, ensure};
use cluster_tests::hosts::manual::{Page, REPOSITORY, Reader};
use cluster_tests::hosts::scrape::{self, Scrape};
use cluster_tests::hosts::{Cluster, eventually};
use cluster_tests::moves::is_installed;
use serde_json::json;
use test_support::{DEADLINE, not_checked};

use super::operations::{reader, until};
use super::overrides;
use crate::backup::has;

#[test]
fn what_if_names_the_remedy_and_a_dry_run_what_gets_worse() -> Result<()> {
    let cluster = Cluster::builder().managers(3).start()?;
    let (page, mut reader) = (Page::read("docs/guides/what-if.md")?, reader(&cluster)?);
    overrides(&mut reader, json!({"db": {}, "web": {}}))?;
    // A follower forwards the queries.
    reader.host = "m2".into();
    reader.sh("starling swarm update --dispatcher-heartbeat 20s; mkdir empty
        tar -c empty | starling volume import --label com.docker.stack.namespace=shop --node m1 shop_data
        tar -c empty | starling volume import --label com.docker.stack.namespace=blog --node m2 blog_data")?;
    reader.follows(&page, "Ask")?;
    reader.follows(&page, "Find what is unprotected")?;
    reader.sh("status=0; starling swarm what-if --strict || status=$?; test $status = 3")?;
    has(
        &cluster.host("m1").cli_refuses("swarm what-if m9", &[])?,
        "m9",
    )?;
    reader.follows(&page, "Follow the advice")?;
    reader.sh("starling stack deploy --dry-run --strict shop")?;
    reader.follows(&page, "Catch a deploy that makes it worse")?;
    page.finish()?;
    cluster.take_down()
}

#[test]
fn a_backup_is_restored_tested_held_and_deleted() -> Result<()> {
    let cluster = Cluster::builder()
        .workers(1)
        .daemon_args(&scrape::FLAGS)
        .start()?;
    let (page, mut reader) = (
        Page::read("docs/guides/test-backups.md")?,
        reader(&cluster)?,
    );
    let (m1, destination) = (
        cluster.host("m1"),
        cluster.dir().join("backups").display().to_string(),
    );
    overrides(&mut reader, json!({"db": {}}))?;
    // The test counts the backups, so no scheduled one may come between its own.
    reader.stand_in("--detach=false", "--detach=false --backup-every 1h");
    reader.sh("starling swarm update --dispatcher-heartbeat 20s")?;
    reader.sh(&format!("starling node drain m1; mkdir {destination}; echo correct horse battery staple | starling backup set {destination} --passphrase-file -"))?;
    reader.follows_until(&page, "See the result")?;
    until(
        &reader,
        "starling service exec shop_db.1 grep 42 /data/tables/orders",
    )?;
    until(
        &reader,
        "starling volume backup ls --format '{{.Last}}' | grep ago",
    )?;
    let before = std::time::UNIX_EPOCH.elapsed()?.as_secs_f64().floor();
    reader.follows(&page, "See the result")?;
    for kind in ["check", "restore"] {
        let metric = format!("starling_volume_backup_last_{kind}_timestamp_seconds");
        eventually(&metric, DEADLINE, || {
            let time = Scrape::of(m1)?.value(&metric, "shop_data")?;
            ensure!(time >= before, "{time} is before {before}");
            Ok(())
        })?;
    }
    let last = |reader: &_| until(reader, "starling volume backup ls -q shop_data | tail -n 1");
    let large = last(&reader)?;
    reader.stand_in("4f2a91c3", &large);
    reader.follows(&page, "Get one file back")?;
    reader.sh("grep 42 orders")?;
    reader.follows(&page, "When data vanishes")?;

    let problems = || anyhow::Ok(m1.api().get("/swarm/problems")?.to_string());
    has(
        &m1.cli_refuses("volume backup verify shop_data", &[])?,
        "No such file",
    )?;
    has(&problems()?, "volume-check-failed")?;
    has(&problems()?, "volume-shrunk")?;
    has(
        &m1.cli_refuses("volume backup rm shop_data", &[&large])?,
        "is held",
    )?;
    has(
        &m1.cli_refuses("volume backup rm shop_data", &[&last(&reader)?])?,
        "the last backup",
    )?;
    // Without a request, a new command is tried. It has no network, and writes only to the copy.
    let command = "starling.backup.verify=touch /data/written; ! ip link | grep eth";
    m1.cli_words(
        "service update -d shop_db --label-add starling.backup=keep-last=1 --label-add",
        &[command],
    )?;
    until(
        &reader,
        "starling volume backup ls --format '{{.Restored}}' | grep ago",
    )?;
    reader.sh("starling service exec shop_db.1 sh -c 'ip link | grep eth && test ! -e /data/written'; starling volume backup create shop_data")?;
    ensure!(
        m1.cli_words("volume backup ls -q shop_data", &[])?
            == format!("{large}\n{}", last(&reader)?)
    );
    reader.follows(&page, "Hold and delete backups")?;
    let problems = problems()?;
    ensure!(!problems.contains("volume-"), "{problems}");
    page.finish()?;
    cluster.take_down()
}

#[test]
fn a_migration_a_local_client_and_a_scheduled_job_reach_the_database() -> Result<()> {
    if !is_installed() {
        not_checked("postgresql", "install Debian's package postgresql");
        return Ok(());
    }
    let cluster = Cluster::builder().start()?;
    let (page, reader) = (
        Page::read("docs/guides/commands-and-jobs.md")?,
        Reader::without_image(&cluster)?,
    );
    reader.sh(&format!(
        "'{REPOSITORY}/scripts/lib/postgres-image' starling complete; starling tag postgres:17 shop"
    ))?;
    reader.follows_until(&page, "Run a migration")?;
    until(
        &reader,
        "starling service exec shop_db psql -h 127.0.0.1 -c 'SELECT 1'",
    )?;
    let refusal = reader.sh("! starling compose -p shop run web true")?;
    has(&refusal, "starling service run shop_web COMMAND")?;
    reader.follows_until(&page, "Run a job on a schedule")?;
    ensure!(reader.sh("starling stack history -q shop")?.trim() == "1");
    reader.completes(page)?;
    cluster.take_down()
}

#[test]
fn the_command_for_postgresql_notices_a_missing_table() -> Result<()> {
    if !is_installed() {
        not_checked("postgresql", "install Debian's package postgresql");
        return Ok(());
    }
    let cluster = Cluster::builder().without_swarm().start()?;
    let reader = Reader::without_image(&cluster)?;
    let command = Page::read("docs/reference/backup-checks.md")?.file("Restore tests", "sh")?;
    std::fs::write(reader.dir().join("command"), command)?;
    // Like the official image, it starts as root.
    reader.sh(&format!(
        r#"'{REPOSITORY}/scripts/lib/postgres-image' starling complete
        mkdir backups; echo correct horse battery staple | starling backup set "$PWD/backups" --passphrase-file -
        starling run -d --name db -u 0 -e POSTGRES_PASSWORD=secret -v data:/var/lib/postgresql/data \
            -l "starling.backup.verify=$(cat command)" postgres:17 su postgres -c serve"#
    ))?;
    let test_after = |sql: &str| {
        until(
            &reader,
            &format!("starling exec -u postgres db psql -c '{sql}'"),
        )?;
        reader.sh("starling volume backup create data; starling volume backup verify data 2>&1 || echo failed")
    };
    has(&test_after("create table orders ()")?, "was restored")?;
    has(
        &test_after("drop table orders")?,
        r#"relation "orders" does not exist"#,
    )?;
    cluster.take_down()
}
