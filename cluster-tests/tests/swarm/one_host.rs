//! A protected stack runs on one host, and leaves it as a whole. The crate `leader` tests the decisions. Needs root.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::{Cluster, Host, Story, eventually};
use cluster_tests::moves::programs;
use test_support::DEADLINE;

use crate::backup::has;

/// PostgreSQL's programs come from the machine. `app` reaches it only through a socket, and has no volume of data.
const SHOP: &str = r#"
x-base: &base {image: busybox, stop_signal: SIGKILL, restart: always, deploy: {update_config: {monitor: 200ms}}}
services:
  db:
    <<: *base
    user: "65534:65534"
    command:
      - sh
      - -ec
      - |
        [ -d /data/pg ] || $BIN/initdb -A trust -U postgres --no-locale --no-sync --wal-segsize=1 /data/pg
        exec $BIN/postgres -D /data/pg -k /socket -h '' -c jit=off -c min_wal_size=2MB -c max_wal_size=4MB -c dynamic_shared_memory_type=mmap
    volumes: ["./data:/data", "socket:/socket", "/usr:/usr:ro", "/lib:/lib:ro", "$LOADER:$LOADER:ro", "/etc/passwd:/etc/passwd:ro"]
  app:
    <<: *base
    command: sleep 1d
    volumes: ["socket:/socket", "/usr:/usr:ro", "/lib:/lib:ro", "$LOADER:$LOADER:ro"]
  web:
    <<: *base
    command: httpd -f -p 8000 -h /www
    volumes: ["uploads:/www/uploads", "./index.html:/www/index.html:ro"]
volumes:
  uploads: {}
  socket: {driver_opts: {type: tmpfs, device: tmpfs, o: mode=1777}}
"#;

const BLOG: &str = r#"
x-base: &base {image: busybox, command: sleep 1d, stop_signal: SIGKILL, deploy: {update_config: {monitor: 200ms}}}
services:
  db: {<<: *base, volumes: ["rows:/rows"]}
  web: {<<: *base, volumes: ["files:/files"]}
  worker: *base
volumes: {rows: {}, files: {}}
"#;

/// The hosts that run the three tasks of a stack.
fn hosts(client: &Host, stack: &str) -> Result<BTreeSet<String>> {
    let command = format!("stack ps -f desired-state=running {stack} --format");
    let tasks = client.cli_words(&command, &["{{.Node}} {{.CurrentState}}"])?;
    let running = Vec::from_iter(tasks.lines().filter_map(|it| it.split_once(" Running")));
    ensure!(running.len() == 3 && tasks.lines().count() == 3, "{tasks}");
    Ok(running.into_iter().map(|it| it.0.to_owned()).collect())
}

fn only_host(client: &Host, stack: &str) -> Result<String> {
    eventually("the stack runs on one host", DEADLINE, || {
        let mut all = hosts(client, stack)?;
        ensure!(all.len() == 1, "{all:?}");
        all.pop_first().context("no host")
    })
}

#[test]
fn postgresql_and_uploads_return_whole_on_one_other_host() -> Result<()> {
    let Some(bin) = programs() else {
        test_support::not_checked("postgresql", "install Debian's package postgresql");
        return Ok(());
    };
    let story = Story::begin("a stack on one host");
    let cluster = Cluster::builder().managers(3).start()?;
    let (reader, m1) = (Reader::new(&cluster)?, cluster.host("m1"));
    let deploy = "starling stack deploy --resolve-image never --detach=false";
    let loader = if Path::new("/lib64").exists() {
        "/lib64"
    } else {
        "/usr/lib"
    };
    let shop = SHOP
        .replace("$BIN", &bin.display().to_string())
        .replace("$LOADER", loader);
    for (name, text) in [
        ("shop.yaml", &*shop),
        ("blog.yaml", BLOG),
        ("index.html", "welcome\n"),
    ] {
        fs::write(reader.dir().join(name), text)?;
    }
    let psql = format!(
        "service exec shop_app {}/psql -XtA -h /socket -U postgres -c",
        bin.display()
    );

    story.step("a spread stack is gathered as its deploy says", || {
        reader.sh(&format!("{deploy} -c blog.yaml --protect --spread blog"))?;
        ensure!(hosts(m1, "blog")?.len() == 3);
        reader.sh("starling service exec blog_web sh -c 'echo post >/files/a'")?;
        let said = reader.sh(&format!("{deploy} -c blog.yaml --spread=false blog"))?;
        let command = said
            .split('\'')
            .find(|it| it.starts_with("starling volume move"));
        reader.sh(command.with_context(|| said.clone())?)?;
        only_host(m1, "blog")?;
        has(
            &reader.sh("starling service exec blog_web cat /files/a")?,
            "post",
        )?;
        reader.sh("starling stack rm blog").map(drop)
    })?;
    let first = story.step("a new stack runs on one host", || {
        reader.sh(&format!("{deploy} -c shop.yaml --protect shop"))?;
        eventually("PostgreSQL answers", 2 * DEADLINE, || {
            m1.cli_words(&psql, &["create table if not exists orders (id int)"])
        })?;
        only_host(m1, "shop")
    })?;
    story.step("it returns whole on its standby", || {
        eventually("all is protected", 2 * DEADLINE, || {
            reader.sh("starling swarm what-if --strict")
        })?;
        let standby = |volume| {
            let copies =
                m1.cli_words("volume copies --format", &["{{.Kind}} {{.Host}}", volume])?;
            let host = copies.lines().find_map(|it| it.strip_prefix("standby "));
            host.map(str::to_owned).with_context(|| copies.clone())
        };
        let next = standby("shop_dir.data")?;
        ensure!(standby("shop_uploads")? == next);
        m1.cli_words(
            &psql,
            &["insert into orders select generate_series(1, 100)"],
        )?;
        reader.sh("starling service exec shop_web sh -c 'echo photo >/www/uploads/a'")?;
        cluster.host(&first).crash()?;
        let client = cluster.host(&next);
        eventually("the site is back", 2 * DEADLINE, || {
            has(
                &client.cli_words(&psql, &["select count(*) from orders"])?,
                "100",
            )?;
            let get = "service exec shop_app wget -qO- http://web:8000/ http://web:8000/uploads/a";
            has(&client.cli_words(get, &[])?, "welcome\nphoto")
        })?;
        ensure!(only_host(client, "shop")? == next);
        Ok(())
    })?;
    cluster.take_down()
}
