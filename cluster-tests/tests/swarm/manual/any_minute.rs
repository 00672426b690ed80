//! The guide on going back in time, with PostgreSQL under load.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::{Page, REPOSITORY, Reader};
use cluster_tests::hosts::{Cluster, eventually};
use cluster_tests::moves::is_installed;
use serde_json::json;
use test_support::{DEADLINE, not_checked};

use super::overrides;
use crate::backup::has;
use crate::standbys::program_directories;

/// Adds an order, and then a line of its upload. A new task only idles, so that the restored data stays as it is.
const SHOP: &str = r#"test -e /uploads/lines && exec sleep 100000
export PGPASSWORD=example PGHOST=db PGUSER=postgres PGSSLMODE=disable PGGSSENCMODE=disable
until psql -Xqc 'create table orders (id serial primary key, at timestamptz default now())'; do sleep 0.2; done
while psql -Xqc 'insert into orders default values'; do echo >>/uploads/lines; usleep 50000; done
exec sleep 100000"#;
const MAX_LOSS: Duration = Duration::from_secs(120);

fn now() -> Result<Duration> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?)
}

fn number(reader: &Reader<'_>, command: &str) -> Result<u64> {
    eventually(command, DEADLINE, || {
        anyhow::Ok(reader.sh(command)?.trim().parse()?)
    })
}

fn select(reader: &Reader<'_>, what: &str) -> Result<u64> {
    number(
        reader,
        &format!("starling service exec shop_db psql -XAtc 'select {what} from orders'"),
    )
}

/// Checks that the rows and the uploads are from one moment, and returns the number of rows.
fn has_one_moment(reader: &Reader<'_>) -> Result<u64> {
    let lines = number(
        reader,
        "starling service exec shop_web cat /uploads/lines | wc -l",
    )?;
    let rows = select(reader, "count(*)")?;
    ensure!(
        rows == lines || rows == lines + 1,
        "{rows} rows, but {lines} uploads"
    );
    Ok(rows)
}

/// Waits for new rows, and returns the number of all.
fn has_load(reader: &Reader<'_>) -> Result<u64> {
    let before = select(reader, "count(*)")?;
    eventually("orders come in", DEADLINE, || {
        let rows = select(reader, "count(*)")?;
        ensure!(rows > before + 5, "{rows} rows");
        Ok(rows)
    })
}

#[test]
fn a_dropped_table_and_a_lost_host_come_back() -> Result<()> {
    if !is_installed() {
        not_checked("postgresql", "install Debian's package postgresql");
        return Ok(());
    }
    let cluster = Cluster::builder().managers(2).without_swarm().start()?;
    let (m1, m2) = (cluster.host("m1"), cluster.host("m2"));
    let (mut reader, page) = (
        Reader::new(&cluster)?,
        Page::read("docs/guides/go-back.md")?.before("List the copies of a volume")?,
    );
    reader.stand_in("/mnt/backups", cluster.dir().join("backups").display());
    let binds = Vec::from_iter(program_directories().map(|path| format!("{path}:{path}:ro")));
    let web = json!({"volumes": binds, "command": ["sh", "-c", SHOP]});
    overrides(&mut reader, json!({"web": web, "db": {"volumes": binds}}))?;
    reader.sh(&format!(
        "starling swarm init --advertise-addr {}; '{REPOSITORY}/scripts/lib/postgres-image' starling bare
        mkdir /mnt/backups ~/.keys; echo correct horse battery staple >~/.keys/passphrase.txt
        starling backup set /mnt/backups --passphrase-file ~/.keys/passphrase.txt",
        m1.address()
    ))?;
    reader.follows_until(&page, "Get a dropped table back")?;

    let before = has_load(&reader)?;
    reader.sh("starling volume backup create shop_data shop_uploads")?;
    has_load(&reader)?;
    let at = now()?;
    reader.stand_in(
        "2026-03-01T09:20:00Z",
        format!("{}.{:09}", at.as_secs(), at.subsec_nanos()),
    );
    reader.sh("starling service exec shop_db psql -Xc 'drop table orders'; starling volume backup create shop_data")?;
    let refusal = reader.sh("! starling stack restore --at 1h shop")?;
    ensure!(refusal.contains("volume shop_data"), "{refusal}");
    reader.follows(&page, "Get a dropped table back")?;
    let copied = number(
        &reader,
        "starling service exec before_db psql -XAtc 'select count(*) from orders'",
    )?;
    reader.follows(&page, "Copy the table")?;
    ensure!(select(&reader, "count(*)")? == copied);
    let add = "starling service exec shop_db psql -Xc 'insert into orders default values'";
    reader.sh(&format!(
        "{add}; starling service exec shop_db psql -Xc 'delete from orders where id <= 3'"
    ))?;
    reader.follows(&page, "Copy deleted rows")?;
    reader.sh(add)?;
    ensure!(select(&reader, "count(*)")? == copied + 2);
    reader.sh("starling service exec shop_db psql -Xc 'drop table orders'")?;
    reader.follows(&page, "Take the whole stack back")?;
    let restored = has_one_moment(&reader)?;
    ensure!(restored >= before, "{restored} of {before} rows");
    ensure!(copied == restored);

    reader.sh("starling stack rm --detach=false before && starling volume rm before_data before_uploads
        starling service exec shop_web rm /uploads/lines; starling service exec shop_db psql -Xc 'drop table orders'
        starling service update --force shop_web")?;
    has_load(&reader)?;
    let lines = "starling volume backup cat shop_uploads lines 2>/dev/null | wc -l";
    let last_id = "starling volume backup ls -q shop_uploads | tail -n 1";
    let earlier = reader.sh(last_id)?;
    eventually("the schedule makes a backup", MAX_LOSS, || {
        std::thread::sleep(Duration::from_secs(2));
        ensure!(
            reader.sh(last_id)? != earlier && number(&reader, lines)? > 0,
            "none yet"
        );
        Ok(())
    })?;
    let lost_at = now()?;
    m1.crash()?;
    reader.host = "m2".into();
    let restore = format!(
        "starling swarm restore /mnt/backups --passphrase-file ~/.keys/passphrase.txt --advertise-addr {} --hosts-lost",
        m2.address()
    );
    let printed = reader.sh(&restore)?;
    has(&printed, "No volume or pinned image is missing.")?;
    let lists =
        reader.sh("starling volume backup ls shop_data; starling volume backup ls shop_uploads")?;
    has_one_moment(&reader).with_context(|| printed + &lists)?;
    let last = Duration::from_secs(select(&reader, "extract(epoch from max(at))::bigint")?);
    ensure!(last + MAX_LOSS > lost_at, "{:?} are lost", lost_at - last);
    page.finish()?;
    cluster.take_down()
}
