//! The guide's stack on three managers, each with one role.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::web::{Browser, holder, route_ca, spare_address};
use cluster_tests::hosts::{Host, eventually};
use serde_json::json;
use test_support::DEADLINE;

use crate::standbys::hosts::{Swarm, program_directories};
use crate::standbys::{REPOSITORY, examples};

pub(super) const DATABASE: &str = "shop_data";
pub(super) const UPLOADS: &str = "shop_uploads";

pub(super) fn has_driver() -> bool {
    Path::new("/usr/lib/python3/dist-packages/psycopg2").exists()
}

pub(super) struct Shop<'a> {
    browser: Browser<'a>,
}

impl<'a> Shop<'a> {
    pub(super) fn deploy(swarm: &'a Swarm) -> Result<Shop<'a>> {
        let cluster = &swarm.cluster;
        swarm.load_postgres("bare")?;
        let (leader, primary) = (cluster.leader()?, cluster.follower()?);
        let is_free = |host: &&Host| ![leader.name(), primary.name()].contains(&host.name());
        let standby = cluster.hosts().find(is_free).context("no third host")?;
        let run = |line: String| eventually(&line, DEADLINE, || swarm.cli(&line));
        let set = |host: &Host, to| run(format!("node update --availability {to} {}", host.name()));
        set(leader, "pause")?;
        set(standby, "pause")?;
        write_files(leader)?;
        let address = spare_address(cluster);
        for line in examples("host-drill", "sh")?[0].lines() {
            let line = line.replace("deploy", "deploy -c compose.yaml -c binds.yaml");
            let line = line.replace("192.0.2.10", &address.to_string());
            let line = format!("export PASSWORD=drill; {line}");
            eventually(&line, DEADLINE, || sh(leader, &line))?;
        }
        set(standby, "active")?;
        for volume in [DATABASE, UPLOADS] {
            swarm.claim(volume, "a standby has a copy", &|it| {
                it["Standbys"]["Members"][0]["Age"].is_u64()
            })?;
        }
        set(leader, "active")?;
        run(format!("volume move {UPLOADS} {}", leader.name()))?;
        if holder(cluster, address)?.name() != leader.name() {
            run(format!("address move {address} {}", leader.name()))?;
        }
        let browser = Browser {
            cluster,
            address: address.into(),
            roots: route_ca(cluster, leader)?,
        };
        Ok(Shop { browser })
    }

    pub(super) fn ask(&self, method: &str, path: &str, patience: Duration) -> Result<String> {
        let (url, seconds) = (format!("https://shop.internal{path}"), patience.as_secs());
        let page = (self.browser).get(&url, &["-X", method, "-m", &seconds.to_string()])?;
        ensure!(page.status == 200, "{page:?}");
        Ok(page.body)
    }
}

/// The guide's file, and one that runs this machine's programs. That saves importing 70 MB on each host.
fn write_files(host: &Host) -> Result<()> {
    let binds = Vec::from_iter(program_directories().map(|it| format!("{it}:{it}:ro")));
    let program = fs::read_to_string(format!("{REPOSITORY}/scripts/lib/shop.py"))?;
    let web = json!({"volumes": binds, "command": ["/usr/bin/python3", "-c", program]});
    let binds = json!({"services": {"web": web, "db": {"volumes": binds}}});
    fs::write(host.dir().join("binds.yaml"), binds.to_string())?;
    let compose = &examples("host-drill", "yaml")?[0];
    Ok(fs::write(host.dir().join("compose.yaml"), compose)?)
}
