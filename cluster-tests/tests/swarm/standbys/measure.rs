//! What rounds cost. Both hosts share this machine's processors and disk.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Host, IMAGE, eventually};
use cluster_tests::random::Random;
use test_support::DEADLINE;

use super::hosts::{ROUND, Swarm, files, logged};
use super::setting;

const MEGABYTE: u64 = 1_000_000;
/// PostgreSQL's page, in bytes.
const PAGE: u64 = 8192;
/// An interval in seconds that keeps the standby, but has no round during a measurement.
const NEVER: u64 = 86_400;
/// The limit of a round, which may copy the whole volume.
const ROUND_LIMIT: Duration = Duration::from_secs(600);

fn set_interval(swarm: &Swarm, seconds: u64) -> Result<()> {
    let labels = format!(
        "--label-add starling.standby=every={seconds}s,failover=auto --label-add starling.snapshot=max-pause=1m"
    );
    swarm
        .cli(&format!("service update -d {labels} data"))
        .map(drop)
}

/// Runs `work` with this interval, waits for the end of a round, and prints the figures of all. Returns the first one's bytes.
fn with_rounds(
    swarm: &Swarm,
    what: &str,
    seconds: u64,
    work: &mut dyn FnMut() -> Result<()>,
) -> Result<u64> {
    let primary = swarm.primary("data")?;
    let standby = swarm
        .cluster
        .workers()
        .find(|it| it.name() != primary.name())
        .context("no standby")?;
    let pauses = || logged(primary, "took a snapshot", "pause_ms");
    let (rounds, snapshots) = (logged(standby, ROUND, "ms")?.len(), pauses()?.len());
    let new = |field| anyhow::Ok(logged(standby, ROUND, field)?.split_off(rounds));
    set_interval(swarm, seconds)?;
    work()?;
    let bytes = eventually("a round ends", ROUND_LIMIT, || {
        new("bytes")?.first().copied().context("none has")
    })?;
    set_interval(swarm, NEVER)?;
    println!(
        "{what}: {:?} bytes in {:?} ms, with pauses of {:?} ms",
        new("bytes")?,
        new("ms")?,
        &pauses()?[snapshots..]
    );
    Ok(bytes)
}

fn noise(bytes: u64) -> Result<Vec<u8>> {
    let mut noise = Vec::new();
    File::open("/dev/urandom")?
        .take(bytes)
        .read_to_end(&mut noise)?;
    Ok(noise)
}

#[test]
#[ignore = "scripts/bench standbys"]
fn a_round_costs_what_has_changed() -> Result<()> {
    let megabytes = setting("STARLING_MEGABYTES", 10_000)?;
    let swarm = Swarm::without_image(1, 2, 3 * megabytes)?;
    swarm.cluster.load_image()?;
    swarm.create(
        "data",
        &format!("--mount src=data,dst=/data {IMAGE}"),
        ": >>/data/file; sleep 1d",
    )?;
    let path = files(swarm.primary("data")?, "data").join("file");
    let file = eventually("the task runs", DEADLINE, || {
        File::options().write(true).open(&path)
    })?;
    let block = noise(MEGABYTE)?;
    for number in 0..megabytes {
        file.write_all_at(&block, number * MEGABYTE)?;
    }
    file.sync_all()?;
    with_rounds(
        &swarm,
        &format!("the first copy of {megabytes} MB"),
        NEVER,
        &mut || Ok(()),
    )?;
    let (changed, mut random) = (megabytes * MEGABYTE / 100, Random::new(0));
    for piece in [128 * PAGE, PAGE] {
        // One piece in each hundred, so that none is written twice.
        for (number, data) in (0..).zip(noise(changed)?.chunks(piece as usize)) {
            let offset = (100 * number + random.below(100)) * piece;
            file.write_all_at(data, offset.min(100 * changed - piece))?;
        }
        file.sync_all()?;
        let what = format!("{changed} bytes changed in pieces of {piece}");
        let bytes = with_rounds(&swarm, &what, 15, &mut || Ok(()))?;
        ensure!(bytes > changed / 2, "that round has not sent the changes");
    }
    swarm.take_down()
}

fn in_task(host: &Host, command: &str) -> Result<String> {
    sh(host, &format!("starling exec $(starling ps -q) {command}"))
}

#[test]
#[ignore = "scripts/bench standbys"]
fn pgbench_with_and_without_rounds() -> Result<()> {
    let (scale, seconds) = (
        setting("STARLING_SCALE", 50)?,
        setting("STARLING_SECONDS", 60)?,
    );
    ensure!(seconds >= 3, "set STARLING_SECONDS to 3 or more");
    let swarm = Swarm::without_image(1, 2, 5000 + 100 * scale)?;
    swarm.load_postgres("bare")?;
    let flags = "--mount src=data,dst=/var/lib/postgresql/data postgres:17";
    // As the manual advises.
    let script = "initdb -A trust; exec postgres -c jit=off -c wal_recycle=off";
    swarm.create("data", flags, script)?;
    let primary = swarm.primary("data")?;
    eventually("PostgreSQL answers", DEADLINE, || {
        in_task(primary, "pg_isready")
    })?;
    in_task(primary, &format!("pgbench -i -q -s {scale}"))?;
    in_task(primary, "psql -c checkpoint")?;
    let run = |rates: &mut Vec<f64>, seconds: u64| {
        let said = in_task(primary, &format!("pgbench -n -c 4 -T {seconds}"))?;
        let rate = said
            .lines()
            .find_map(|it| it.strip_prefix("tps = ")?.split(' ').next());
        rates.push(rate.with_context(|| said.clone())?.parse()?);
        anyhow::Ok(())
    };
    let (mut without, mut between, mut with) = (Vec::new(), Vec::new(), Vec::new());
    // Even between rounds, the last snapshot makes writes copy their blocks. So the comparison has no standby at all.
    run(&mut without, seconds)?;
    with_rounds(
        &swarm,
        &format!("the first copy at scale {scale}"),
        NEVER,
        &mut || Ok(()),
    )?;
    with_rounds(&swarm, "under pgbench", seconds, &mut || {
        // After this, each run has one round in its middle.
        run(&mut between, seconds / 2)?;
        (0..2).try_for_each(|_| run(&mut with, seconds))
    })?;
    swarm.cli("service update -d --label-rm starling.standby data")?;
    // The copies are deleted meanwhile.
    run(&mut Vec::new(), seconds / 3)?;
    run(&mut without, seconds)?;
    let kept = 100.0 * with.iter().sum::<f64>() / without.iter().sum::<f64>();
    println!(
        "transactions per second: {without:.0?} without a standby, {with:.0?} with one, which is {kept:.0}%, and {between:.0?} between rounds"
    );
    swarm.take_down()
}

/// Four databases on w1 take turns. All replicas are on w2.
#[test]
#[ignore = "scripts/bench standbys"]
fn pgbench_with_sync_beside_its_own_replica() -> Result<()> {
    let swarm = Swarm::without_image(1, 2, 5000)?;
    swarm.load_postgres("bare")?;
    let (primary, address) = (swarm.cluster.host("w1"), swarm.cluster.host("w1").address());
    let flags = |name: &str, more: &str| {
        format!("--mount src={name},dst=/var/lib/postgresql/data {more} postgres:17")
    };
    let script = "initdb -A trust; echo host replication all all trust >>$PGDATA/pg_hba.conf; exec postgres -c jit=off -h '*'";
    let run = |name: &str, command: &str| {
        sh(
            primary,
            &format!("starling exec $(starling ps -q -f name={name}) {command}"),
        )
    };
    let all = [
        ("plain", ""),
        ("replicated", "--network host"),
        ("synced", "--label starling.standby=sync=write"),
        ("commits", "--label starling.standby=sync=commit"),
    ];
    swarm.cli("node update --availability pause w2")?;
    for (name, more) in all {
        swarm.create(name, &flags(name, more), script)?;
        eventually("PostgreSQL answers", DEADLINE, || run(name, "pg_isready"))?;
        run(name, "pgbench -i -q -s 20")?;
    }
    swarm.cli("node update --availability active w2")?;
    let script =
        format!("pg_basebackup -h {address} -c fast -RD $PGDATA; chmod 700 $PGDATA; exec postgres");
    swarm.create(
        "replica",
        &flags("replica", "--network host --constraint node.hostname==w2"),
        &script,
    )?;
    run(
        "replicated",
        r#"psql -c "alter system set synchronous_standby_names = '*'" -c 'select pg_reload_conf()'"#,
    )?;
    eventually("the replica is synchronous", DEADLINE, || {
        run(
            "replicated",
            "psql -Atc 'select sync_state from pg_stat_replication' | grep -x sync",
        )
    })?;
    for _ in 0..setting("STARLING_ROUNDS", 5)? {
        for name in ["synced", "commits"] {
            swarm.claim(name, "the standby is in step", &|it| {
                it["Standbys"]["Members"][0]["InStep"] == true
            })?;
        }
        for (name, _) in all {
            print!(
                "{name} {}; ",
                run(name, "pgbench -n -c 8 -T 5 | grep -o '^tps = [0-9]*'")?
            );
        }
        println!();
        ensure!(
            swarm.cli("volume ls")?.matches("in step on").count() == 2,
            "the standby has fallen behind"
        );
    }
    swarm.take_down()
}
