//! Twelve protected stacks without labels, and a client that writes rows to them.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Cluster, IMAGE};

const SITES: u16 = 12;
/// The MiB of each host. The stacks and the daemons take 55 % of that.
pub(super) const MEMORY: u64 = 1_240;
const FIRST_PORT: u16 = 8_000;
/// The pause of each site's client between two rows.
const ROW_EVERY: Duration = Duration::from_secs(1);
const REQUEST_LIMIT: Duration = Duration::from_secs(3);
/// A site takes rows if it has acknowledged one within this time.
const RECENT: Duration = Duration::from_secs(6);

/// With its standby, each volume takes a 36th of the three disks. Like a database, `db` also rewrites a file.
const FILE: &str = r#"
x-base: &base {image: 'IMAGE', init: true, restart: always, deploy: {update_config: {monitor: 200ms}}}
services:
  db:
    <<: *base
    command:
      - sh
      - -ec
      - |
        [ -e /data/rows ] || { head -c 75m /dev/urandom >/data/table; : >/data/rows; }
        mkdir -p /www/cgi-bin; ln -sf /data/rows /www/rows
        printf '#!/bin/sh -e\necho $$QUERY_STRING | tee /data/last >>/data/rows; sync /data/rows; echo; echo stored' >/www/cgi-bin/add
        chmod +x /www/cgi-bin/add
        dd if=/dev/zero bs=120M count=1 | sleep 1d &
        exec httpd -f -p 80 -h /www
    ports: ["PORT:80"]
    volumes: ["data:/data"]
  worker: {<<: *base, command: "sh -c 'dd if=/dev/zero bs=45M count=1 | sleep 1d'"}
volumes: {data: {}}
"#;

/// What a site has acknowledged.
#[derive(Default)]
struct Rows {
    numbers: Vec<u64>,
    last_at: Option<Instant>,
}

pub(super) struct Sites<'a> {
    cluster: &'a Cluster,
    all: Vec<Mutex<Rows>>,
}

impl Sites<'_> {
    pub(super) fn deploy(cluster: &Cluster) -> Result<Sites<'_>> {
        let m1 = cluster.host("m1");
        sh(
            m1,
            "mkdir ../backups; echo correct horse battery | starling backup set $(realpath ../backups) --passphrase-file -",
        )?;
        for site in 0..SITES {
            let file = FILE
                .replace("IMAGE", IMAGE)
                .replace("PORT", &(FIRST_PORT + site).to_string());
            std::fs::write(m1.dir().join("compose.yaml"), file)?;
            sh(
                m1,
                &format!(
                    "starling stack deploy --resolve-image never --detach=false --protect --accept db:files site{site}"
                ),
            )?;
        }
        let all = (0..SITES).map(|_| Mutex::default()).collect();
        Ok(Sites { cluster, all })
    }

    fn each(&self) -> impl Iterator<Item = (u16, std::sync::MutexGuard<'_, Rows>)> {
        (0..)
            .zip(&self.all)
            .map(|(site, it)| (site, it.lock().expect("no writer panics")))
    }

    /// The body of a page, through the host at this position. It must be called in the outside network.
    fn get(&self, host: usize, site: u16, path: &str) -> Result<String> {
        let hosts = Vec::from_iter(self.cluster.hosts());
        let address = (hosts[host % hosts.len()].address(), FIRST_PORT + site);
        let mut stream = TcpStream::connect_timeout(&address.into(), REQUEST_LIMIT)?;
        stream.set_read_timeout(Some(REQUEST_LIMIT))?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        ensure!(answer.contains(" 200 "), "{answer}");
        Ok(answer)
    }

    /// Each client stays with a host until a request fails.
    pub(super) fn write_until(&self, has_ended: &AtomicBool) -> Result<()> {
        let write = |site: u16, rows: &Mutex<Rows>| {
            let mut host = usize::from(site);
            for number in (0..).take_while(|_| !has_ended.load(Relaxed)) {
                match self.get(host, site, &format!("/cgi-bin/add?{number}")) {
                    Ok(page) if page.contains("stored") => {
                        let mut rows = rows.lock().expect("no writer panics");
                        rows.numbers.push(number);
                        rows.last_at = Some(Instant::now());
                    }
                    _ => host += 1,
                }
                std::thread::sleep(ROW_EVERY);
            }
        };
        self.cluster.in_outside_network(|| {
            std::thread::scope(|scope| {
                for (site, rows) in (0..).zip(&self.all) {
                    scope.spawn(move || write(site, rows));
                }
            });
            Ok(())
        })
    }

    pub(super) fn all_take_rows(&self) -> Result<()> {
        let silent = self
            .each()
            .filter(|(_, it)| it.last_at.is_none_or(|at| at.elapsed() > RECENT));
        let silent = Vec::from_iter(silent.map(|(site, _)| site));
        ensure!(silent.is_empty(), "these sites take no rows: {silent:?}");
        Ok(())
    }

    pub(super) fn rows(&self) -> usize {
        self.each().map(|(_, it)| it.numbers.len()).sum()
    }

    /// The acknowledged rows that a site lacks, each with that site.
    pub(super) fn lost_rows(&self) -> Result<Vec<(u16, u64)>> {
        let acknowledged = Vec::from_iter(self.each().map(|(site, it)| (site, it.numbers.clone())));
        self.cluster.in_outside_network(|| {
            let mut lost = Vec::new();
            for (site, numbers) in acknowledged {
                let page = self.get(0, site, "/rows")?;
                let stored =
                    BTreeSet::<u64>::from_iter(page.lines().filter_map(|it| it.parse().ok()));
                lost.extend(
                    numbers
                        .into_iter()
                        .filter(|it| !stored.contains(it))
                        .map(|it| (site, it)),
                );
            }
            Ok(lost)
        })
    }
}
