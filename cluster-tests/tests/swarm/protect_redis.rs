//! A real Redis keeps its keys when its stack gets protected, loses a host, and goes back. Needs root.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::{Cluster, Story, eventually};
use test_support::DEADLINE;

use crate::backup::has;

/// Debian's `redis-tools` has the server under this name.
const SERVER: &str = "/usr/bin/redis-check-rdb";
/// As in the official image, the entrypoint gives the files to the server's user, and runs other commands as root.
const IMAGE: &str = r#"
mkdir -p root/bin root/etc root/data; cp /bin/busybox /usr/bin/redis-cli root/bin; cp /usr/bin/redis-check-rdb root/bin/redis-server
for name in $(busybox --list); do [ -e root/bin/$name ] || ln -s busybox root/bin/$name; done
cp -L --parents $(ldd root/bin/redis-* | grep -o '/[^ ]*\.so[^ ]*' | sort -u) root
echo redis:x:999:999::/data:/bin/sh >root/etc/passwd; chown 999 root/data
cat >root/bin/docker-entrypoint.sh <<'END'
#!/bin/sh -e
[ "$1" = redis-server ] || exec "$@"
find . ! -user redis -exec chown redis {} +
exec start-stop-daemon -S -c 999:999 -x /bin/"$1" -- --protected-mode no $(shift; echo "$@")
END
chmod +x root/bin/docker-entrypoint.sh
tar -C root -c . | starling import -c 'ENTRYPOINT ["docker-entrypoint.sh"]' -c 'CMD ["redis-server"]' -c 'WORKDIR /data' -c 'ENV PATH=/bin' - redis
starling tag redis own"#;
const FILE: &str = "
x-base: &base {deploy: {update_config: {monitor: 200ms}}}
services:
  queue: {<<: *base, image: redis, volumes: [queue:/data]}
  other: {<<: *base, image: own, command: redis-server, volumes: [other:/data]}
volumes: {queue: {}, other: {}}
";

#[test]
fn redis_keeps_its_keys_through_the_conversion_a_power_cut_and_a_rollback() -> Result<()> {
    if !Path::new(SERVER).exists() {
        test_support::not_checked("redis", "a protected Redis: install redis-tools");
        return Ok(());
    }
    let story = Story::begin("a protected Redis");
    let cluster = Cluster::builder().managers(1).workers(2).start()?;
    let reader = Reader::new(&cluster)?;
    let deploy = "starling stack deploy --detach=false shop 2>&1";
    let ask = |service: &str, command: &str| {
        reader.sh(&format!(
            "starling service exec shop_{service} redis-cli {command}"
        ))
    };
    let has_jobs = |service: &str, count: usize| {
        eventually(&format!("{service} has {count} jobs"), DEADLINE, || {
            let found = ask(service, "llen jobs")?;
            ensure!(found.trim() == count.to_string(), "{found}");
            Ok(())
        })
    };
    let push = |service: &str, before: usize| {
        has_jobs(service, before)?;
        ask(service, "-r 50 rpush jobs job").map(drop)
    };
    fs::write(reader.dir().join("compose.yaml"), FILE)?;
    reader.sh(&format!("{IMAGE}\nstarling node drain m1\n{deploy}"))?;
    push("queue", 0).and(push("other", 0))?;

    story.step("the dump is converted, or the deploy says how", || {
        let refusal = reader.sh(&format!("! {deploy} --protect"))?;
        has(&refusal, "`--accept other:unsaved-writes`")?;
        let cure = refusal
            .split('`')
            .find(|it| it.starts_with("starling service exec"));
        reader.sh(cure.context("no cure")?)?;
        eventually("the file is written", DEADLINE, || {
            has(
                &ask("other", "info persistence")?,
                "aof_rewrite_in_progress:0",
            )
        })?;
        let flags = "redis-server --appendonly yes --appendfsync always";
        fs::write(
            reader.dir().join("compose.yaml"),
            FILE.replace("redis-server", flags),
        )?;
        has(
            &reader.sh(&format!("! {deploy} --protect"))?,
            "`--accept other:dump`",
        )?;
        reader.sh(&format!("{deploy} --protect --accept other:dump"))?;
        has_jobs("other", 50)?;
        push("queue", 50)
    })?;
    story.step(
        "a revision without the settings has all keys, and passes them on",
        || {
            reader.sh("starling service rollback shop_queue")?;
            has(&ask("queue", "config get appendonly")?, "no")?;
            push("queue", 100)?;
            reader.sh(&format!("{deploy} --protect"))?;
            has_jobs("queue", 150)
        },
    )?;
    story.step("a power cut loses no answered write", || {
        let primary = eventually("the standby is in step", DEADLINE, || {
            let copies = reader
                .sh("starling volume copies --format '{{.Kind}} {{.Host}} {{.Note}}' shop_queue")?;
            has(&copies, "in step: has all commits")?;
            let host = copies.lines().find_map(|it| it.strip_prefix("current "));
            Ok::<_, anyhow::Error>(cluster.host(host.context("no current copy")?.trim()))
        })?;
        push("queue", 150)?;
        primary.crash()?;
        has_jobs("queue", 200)?;
        has(&reader.sh("starling volume history")?, "nothing")
    })
}

/// The append-only file that the conversion leaves after an unconverted Redis has written both files.
fn log_after_conversion(older: &str) -> Result<String> {
    let script = include_str!("../../../crates/client/compose/src/stack/protect/redis.sh");
    let dir = tempfile::tempdir()?;
    for name in ["durable.rdb", "dump.rdb", "appendonly.aof"] {
        fs::write(dir.path().join(name), name)?;
    }
    fs::File::open(dir.path().join(older))?.set_modified(std::time::UNIX_EPOCH)?;
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", script, "had-dump", "true"]);
    ensure!(shell.current_dir(&dir).status()?.success());
    Ok(fs::read_to_string(dir.path().join("appendonly.aof"))?)
}

#[test]
fn a_second_conversion_starts_from_the_newer_file() -> Result<()> {
    assert_eq!(log_after_conversion("dump.rdb")?, "appendonly.aof");
    assert_eq!(log_after_conversion("appendonly.aof")?, "dump.rdb");
    Ok(())
}
