//! PostgreSQL with a usual health check survives a slow probe, and finishes a long recovery. Needs root.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, ids, nanoseconds, serves, tasks};
use cluster_tests::hosts::{Cluster, Story, eventually};
use cluster_tests::moves::programs;
use serde_json::{Value, json};
use test_support::DEADLINE;

const INTERVAL: Duration = Duration::from_secs(1);
const RETRIES: u32 = 5;
/// The server is process 1. Its recovery asks `restore_command` for the log, which waits while `/gate/hold` exists.
const SERVER: &str = r#"
    [ -e /data/db/PG_VERSION ] || $BIN/initdb -A trust -U postgres --no-locale --no-sync --wal-segsize=1 /data/db
    [ ! -e /gate/hold ] || : >/data/db/recovery.signal
    exec $BIN/postgres -D /data/db -k '' -c jit=off -c hot_standby=off \
        -c restore_command=': >/gate/recovers; while [ -e /gate/hold ]; do sleep 0.1; done; exit 1'"#;
/// One probe hangs in a child of the shell after `/gate/slow` has been created.
const PROBE: &str = "if rm /gate/slow 2>/dev/null; then sleep 600 | cat; fi; $BIN/pg_isready -h 127.0.0.1 -U postgres || exit 1";

fn database(bin: &Path, gate: &Path) -> Result<Service> {
    // `initdb` needs a user that has a name.
    let users = gate.join("passwd");
    fs::write(&users, "nobody:x:65534:65534::/:/bin/sh\n")?;
    let bind = |source: &Path, target| json!({"Type": "bind", "Source": source, "Target": target, "ReadOnly": true});
    let of_machine = ["/usr", "/lib", "/lib64"].into_iter();
    let of_machine = of_machine.filter(|path| Path::new(path).exists());
    let mut mounts = Vec::from_iter(of_machine.map(|path| bind(Path::new(path), path)));
    mounts.extend([
        bind(&users, "/etc/passwd"),
        json!({"Type": "bind", "Source": gate, "Target": "/gate"}),
        json!({"Type": "volume", "Source": "pgdata", "Target": "/data"}),
    ]);
    let check = json!({
        "Test": ["CMD-SHELL", PROBE],
        "Interval": nanoseconds(INTERVAL),
        "Timeout": nanoseconds(3 * INTERVAL),
        "Retries": RETRIES,
    });
    let settings = [
        ("User", json!("65534:65534")),
        ("Env", json!([format!("BIN={}", bin.display())])),
        ("Mounts", json!(mounts)),
        ("Healthcheck", check),
    ];
    let set = |service: Service, (key, value): (&str, Value)| {
        service.with(&format!("/TaskTemplate/ContainerSpec/{key}"), value)
    };
    Ok(settings
        .into_iter()
        .fold(Service::named("db").runs(SERVER), set))
}

#[test]
fn postgresql_survives_a_slow_probe_and_finishes_a_long_recovery() -> Result<()> {
    let Some(bin) = programs() else {
        let why = "the recovery of PostgreSQL: install Debian's package postgresql";
        test_support::not_checked("postgresql", why);
        return Ok(());
    };
    let story = Story::begin("PostgreSQL and its health check");
    let cluster = Cluster::builder().managers(1).start()?;
    let (m1, gate) = (cluster.host("m1"), cluster.dir().join("gate"));
    let api = m1.api();
    fs::create_dir(&gate)?;
    fs::set_permissions(&gate, fs::Permissions::from_mode(0o777))?;
    let image = cluster_tests::hosts::IMAGE;
    m1.cli_words(
        &format!("run --rm -v pgdata:/data {image} chmod 777 /data"),
        &[],
    )?;
    database(&bin, &gate)?.create(&api)?;
    let container = || -> Result<String> {
        let serving = serves(&api, "db", 1, 3 * DEADLINE)?;
        let id = serving[0]["Status"]["ContainerStatus"]["ContainerID"].as_str();
        Ok(id.context("no container")?.to_owned())
    };
    let query = |id: &str, sql| {
        let psql = format!(
            "exec {id} {}/psql -XtA -h 127.0.0.1 -U postgres -c",
            bin.display()
        );
        m1.cli_words(&psql, &[sql])
    };
    let first = container()?;
    query(&first, "create table kept as select 42")?;
    story.step("a probe exceeds its timeout", || {
        // A crash empties such a table.
        query(&first, "create unlogged table volatile as select 7")?;
        fs::write(gate.join("slow"), "")?;
        eventually("a later probe has succeeded", DEADLINE, || {
            let log = &api.get(&format!("/containers/{first}/json"))?["State"]["Health"]["Log"];
            let codes = log
                .as_array()
                .into_iter()
                .flatten()
                .map(|it| &it["ExitCode"]);
            ensure!(
                codes.skip_while(|it| **it != -1).any(|it| *it == 0),
                "{log}"
            );
            Ok(())
        })?;
        ensure!(query(&first, "table volatile")?.trim() == "7");
        Ok(())
    })?;
    story.step(
        "a recovery takes three times as long as the check allows",
        || {
            fs::write(gate.join("hold"), "")?;
            m1.cli_words(&format!("kill {first}"), &[])?;
            let recovering = eventually("the check has given up", 2 * DEADLINE, || {
                let mut all = tasks(&api, "db")?;
                all.retain(|it| {
                    it["Status"]["Err"]
                        .as_str()
                        .is_some_and(|it| it.contains("recovering its data"))
                });
                ensure!(all.len() == 1 && gate.join("recovers").exists(), "{all:?}");
                Ok(all)
            })?;
            std::thread::sleep(2 * RETRIES * INTERVAL);
            eventually("the probe's answer is a problem", DEADLINE, || {
                let problems = api.get("/swarm/problems")?.to_string();
                ensure!(problems.contains("health probe failed"), "{problems}");
                Ok(())
            })?;
            fs::remove_file(gate.join("hold"))?;
            ensure!(query(&container()?, "table kept")?.trim() == "42");
            ensure!(ids(&serves(&api, "db", 1, DEADLINE)?) == ids(&recovering));
            Ok(())
        },
    )?;
    cluster.take_down()
}
