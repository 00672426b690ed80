//! A protected stack on three managers, with numbered rows in two volumes.

use std::cell::Cell;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Cluster, Host, eventually};
use serde_json::Value;
use test_support::DEADLINE;

const FILE: &str = r#"
x-base: &base {image: 'starling-test:1', stop_signal: SIGKILL, environment: [RELEASE], deploy: {update_config: {monitor: 200ms}}}
services:
  db: {<<: *base, command: sleep 1d, volumes: ["rows:/data"]}
  web: {<<: *base, command: httpd -f -p 8000 -h /data, ports: ["8000:8000"], volumes: ["uploads:/data", "./site.ini:/data/conf/site.ini:ro"]}
volumes: {rows: {}, uploads: {}}
"#;
pub(super) const VOLUMES: [&str; 2] = ["shop_rows", "shop_uploads"];

pub(super) struct Shop {
    pub(super) cluster: Cluster,
    release: Cell<u32>,
}

/// The present time, as `--at` takes it.
pub(super) fn now() -> Result<String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    Ok(format!("{}.{:09}", now.as_secs(), now.subsec_nanos() | 1))
}

pub(super) fn numbers(text: &str) -> Result<Vec<u32>> {
    Ok(text.lines().map(str::parse).collect::<Result<_, _>>()?)
}

impl Shop {
    pub(super) fn start() -> Result<Shop> {
        let cluster = Cluster::builder().managers(3).start()?;
        std::fs::write(cluster.dir().join("compose.yaml"), FILE)?;
        let shop = Shop {
            cluster,
            release: Cell::new(0),
        };
        shop.sh("mkdir ../backups; echo on >../site.ini
            echo correct horse battery | starling backup set $(realpath ../backups) --passphrase-file -")?;
        shop.deploy()?;
        Ok(shop)
    }

    pub(super) fn client(&self) -> Result<&Host> {
        self.cluster.leader()
    }

    pub(super) fn sh(&self, script: &str) -> Result<String> {
        sh(self.client()?, &format!("exec 2>&1; {script}"))
    }

    pub(super) fn deploy(&self) -> Result<String> {
        self.release.set(self.release.get() + 1);
        self.sh(&format!(
            "export RELEASE={}; starling stack deploy --resolve-image never --detach=false --protect -c ../compose.yaml shop",
            self.release.get()
        ))
    }

    /// Adds a row to `rows`, and then to `uploads`.
    pub(super) fn write(&self, row: u32) -> Result<()> {
        let script = format!(
            "for it in db web; do starling service exec shop_$it sh -c 'echo {row} >>/data/rows'; done"
        );
        self.sh(&script).map(drop)
    }

    pub(super) fn back_up(&self) -> Result<()> {
        let create = format!("starling volume backup create {}", VOLUMES.join(" "));
        eventually("a backup", DEADLINE, || self.sh(&create)).map(drop)
    }

    /// The rows that both running services of a stack read.
    pub(super) fn rows(&self, stack: &str) -> Result<Vec<u32>> {
        let [db, web] = ["db", "web"].map(|it| {
            let read = format!("starling service exec {stack}_{it} cat /data/rows");
            eventually("the service runs", DEADLINE, || numbers(&self.sh(&read)?))
        });
        let (db, web) = (db?, web?);
        ensure!(db == web, "the volumes differ: {db:?} and {web:?}");
        Ok(db)
    }

    pub(super) fn restore(&self) -> Result<Value> {
        self.client()?.api().get("/stacks/shop/restore")
    }

    pub(super) fn await_restore(&self, what: &str, is: impl Fn(&Value) -> bool) -> Result<Value> {
        eventually(what, DEADLINE, || {
            let restore = self.restore()?;
            ensure!(is(&restore), "{restore}");
            Ok(restore)
        })
    }

    /// The host of the volumes, or of their standby.
    pub(super) fn host(&self, kind: &str) -> Result<&Host> {
        let copies =
            self.sh("starling volume copies --format '{{.Kind}} {{.Host}}' shop_uploads")?;
        let host = copies.lines().find_map(|it| it.strip_prefix(kind));
        Ok(self
            .cluster
            .host(host.with_context(|| copies.clone())?.trim()))
    }

    pub(super) fn await_protection(&self) -> Result<()> {
        let what_if = || self.sh("starling swarm what-if --strict");
        eventually("any host may fail", 2 * DEADLINE, what_if).map(drop)
    }
}
