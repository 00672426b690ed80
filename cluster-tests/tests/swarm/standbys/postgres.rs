//! The stack and the commands of `docs/reference/postgres-replication.md` lose no acknowledged row.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::eventually;
use cluster_tests::hosts::registries::sh;
use test_support::DEADLINE;

use super::REPOSITORY;
use super::hosts::{Swarm, separate};

const STACK: &str = "postgres-replication.yaml";
const CLIENT: &str = r#"
    export PGPASSWORD=$(cat /run/secrets/pg-password)
    servers='host=db1,db2 user=postgres target_session_attrs=read-write connect_timeout=2'
    for number in $(seq 100000); do
        sql="create table if not exists numbers (number int); insert into numbers values ($number)"
        if timeout -s KILL 10 psql -qc "$sql" "$servers"; then echo $number >>/shared/rows; fi
        usleep 20000
    done"#;
/// The rows that show that commits succeed.
const ROWS: usize = 50;
/// How long the primary runs without its replica. Asynchronous replication would lose the rows of that time.
const ALONE: Duration = Duration::from_secs(3);

#[test]
#[ignore = "scripts/slow postgres-replication"]
fn synchronous_replication_loses_no_acknowledged_row() -> Result<()> {
    let swarm = Swarm::without_image(1, 3, 0)?;
    let [m1, w1, w2, w3] = ["m1", "w1", "w2", "w3"].map(|it| swarm.cluster.host(it));
    swarm.load_postgres("complete")?;
    fs::copy(
        format!("{REPOSITORY}/docs/reference/{STACK}"),
        m1.dir().join(STACK),
    )?;
    fs::write(m1.dir().join("password.txt"), "correct horse\n")?;
    fs::write(swarm.shared("rows"), "")?;
    let run = |example: &String| {
        let host = example
            .lines()
            .next()
            .and_then(|it| it.strip_prefix("# On "));
        sh(
            swarm.cluster.host(host.context("no host is named")?),
            example,
        )
        .map(drop)
    };
    let commits = || {
        let before = fs::read_to_string(swarm.shared("rows"))?.lines().count();
        let rows = eventually("the client commits", DEADLINE, || {
            let rows = fs::read_to_string(swarm.shared("rows"))?;
            ensure!(rows.lines().count() >= before + ROWS, "too few rows");
            Ok(rows)
        });
        rows.with_context(|| {
            format!(
                "{:?}",
                sh(
                    m1,
                    "for it in pg_db1 pg_db2 client; do starling service logs -n 9 $it; done 2>&1"
                )
            )
        })
    };
    let page = fs::read_to_string(format!(
        "{REPOSITORY}/docs/reference/postgres-replication.md"
    ))?;
    let blocks = page.split("```").skip(1).step_by(2);
    let examples =
        Vec::from_iter(blocks.filter_map(|it| Some(it.strip_prefix("sh")?.trim().to_owned())));
    run(&examples[0])?;
    let flags = "--constraint node.hostname==w3 --network pg_default --secret pg-password -u root postgres:17";
    swarm.create("client", flags, CLIENT)?;
    commits()?;
    separate(w1, w2)?;
    std::thread::sleep(ALONE);
    w1.crash()?;
    examples[1..].iter().try_for_each(run)?;
    commits()?;
    w1.start()?;
    swarm.cluster.wait_all_ready()?;
    let acknowledged = commits()?;
    for host in [w2, w3] {
        // A replica shows a row a moment after it has stored it.
        eventually("the server has each acknowledged row", DEADLINE, || {
            let stored = sh(
                host,
                "starling exec $(starling ps -q -f name=pg_db) psql -Atc 'table numbers'",
            )?;
            let lost =
                &BTreeSet::from_iter(acknowledged.lines()) - &BTreeSet::from_iter(stored.lines());
            ensure!(lost.is_empty(), "{} lacks {lost:?}", host.name());
            Ok(())
        })?;
    }
    println!(
        "both servers have all {} acknowledged rows",
        acknowledged.lines().count()
    );
    swarm.take_down()
}
