//! The stack of `docs/reference/outages.md` on three managers, each with one role.

use std::fs;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::web::{Browser, holder, holders, route_ca, spare_address};
use cluster_tests::hosts::{Cluster, Host, eventually};
use serde_json::json;
use test_support::DEADLINE;

use crate::rented::cloud::{self, Cloud};
use crate::standbys::REPOSITORY;
use crate::standbys::hosts::{Swarm, has_provider, is_gated, program_directories};

pub(super) const DATABASE: &str = "shop_data";
pub(super) const UPLOADS: &str = "shop_uploads";
const COMPOSE: &str = r#"services:
  web:
    image: shop
    environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: "${PASSWORD:?}"}
    volumes: ["uploads:/uploads"]
    deploy:
      replicas: 2
      labels:
        starling.route: https://shop.internal,port=8000
        starling.standby: every=5s,failover=auto
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: "${PASSWORD:?}"}
    volumes: ["data:/var/lib/postgresql/data"]
    deploy:
      labels:
        starling.standby: every=5s,failover=auto
volumes:
  data:
  uploads:
"#;

pub(super) fn has_driver() -> bool {
    Path::new("/usr/lib/python3/dist-packages/psycopg2").exists()
}

pub(super) struct Shop<'a> {
    pub(super) browser: Browser<'a>,
    has_own_link: bool,
}

impl<'a> Shop<'a> {
    /// The standby gets the address if it `is_holder`. With `has_own_link`, the address is on second devices.
    pub(super) fn deploy(
        swarm: &'a Swarm,
        is_holder: bool,
        has_own_link: bool,
    ) -> Result<Shop<'a>> {
        let cluster = &swarm.cluster;
        swarm.load_postgres(if is_gated() { "python" } else { "bare" })?;
        let (leader, primary) = (cluster.leader()?, cluster.follower()?);
        let is_free = |host: &&Host| ![leader.name(), primary.name()].contains(&host.name());
        let standby = cluster.hosts().find(is_free).context("no third host")?;
        let run = |line: String| eventually(&line, DEADLINE, || swarm.cli(&line));
        let set = |host: &Host, to| run(format!("node update --availability {to} {}", host.name()));
        set(leader, "pause")?;
        set(standby, "pause")?;
        write_files(leader)?;
        // Distant hosts do not hear each other's announcements. A link in front of them stands in for their provider.
        let has_own_link =
            (has_own_link || crate::standbys::hosts::is_distant()) && !has_provider();
        let address = match has_own_link {
            _ if has_provider() => cloud::ADDRESS,
            true => add_link(cluster)?,
            false => spare_address(cluster),
        };
        let flag = if is_gated() { "-d --protect" } else { "" };
        let deploy = format!("starling stack deploy {flag} -c compose.yaml -c binds.yaml shop");
        let add_address = match has_provider() {
            true => Cloud::unreliable(cluster)?.script(),
            false => format!("starling address add {address}/24"),
        };
        for line in [deploy, add_address] {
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
        match is_gated() {
            true => swarm.has_gate(DATABASE)?,
            false => drop(run(format!("volume move {UPLOADS} {}", leader.name()))?),
        }
        let front = if is_holder { standby } else { leader };
        run(format!("address move {address} {}", front.name()))?;
        eventually("the address has moved", DEADLINE, || {
            ensure!(holder(cluster, address)?.name() == front.name(), "not yet");
            Ok(())
        })?;
        let browser = Browser {
            cluster,
            address: address.into(),
            roots: route_ca(cluster, leader)?,
        };
        Ok(Shop {
            browser,
            has_own_link,
        })
    }

    /// As [`Host::launch`]. A host that was off has lost its second device, and gets it again.
    pub(super) fn launch(&self, host: &Host) -> Result<()> {
        let was_off = !host.is_up();
        host.launch()?;
        match was_off && self.has_own_link {
            true => connect(self.browser.cluster, host),
            false => Ok(()),
        }
    }

    /// Waits until another host has the address. One without a daemon has it too.
    pub(super) fn has_left(&self, host: &Host) -> Result<()> {
        eventually("another host has the address", DEADLINE, || {
            let all = holders(self.browser.cluster, self.browser.address)?;
            ensure!(all.iter().any(|it| it.name() != host.name()), "not yet");
            Ok(())
        })
    }

    pub(super) fn ask(&self, method: &str, path: &str, patience: Duration) -> Result<String> {
        let (url, seconds) = (format!("https://shop.internal{path}"), patience.as_secs());
        let page = (self.browser).get(&url, &["-X", method, "-m", &seconds.to_string()])?;
        ensure!(page.status == 200, "{page:?}");
        Ok(page.body)
    }
}

fn ip(words: &str) -> Result<()> {
    let output = Command::new("ip").args(words.split(' ')).output()?;
    ensure!(output.status.success(), "ip {words}: {output:?}");
    Ok(())
}

/// Connects each host to a second bridge outside, and returns a free address there.
fn add_link(cluster: &Cluster) -> Result<Ipv4Addr> {
    cluster.in_outside_network(|| {
        ip("link add front up address 02:00:00:00:ff:01 type bridge")?;
        ip("address add 198.51.100.1/24 dev front")
    })?;
    cluster.hosts().try_for_each(|it| connect(cluster, it))?;
    Ok(Ipv4Addr::new(198, 51, 100, 200))
}

fn connect(cluster: &Cluster, host: &Host) -> Result<()> {
    let outside = cluster.in_outside_network(|| Ok(fs::File::open("/proc/thread-self/ns/net")?))?;
    let namespace = format!("/proc/{}/fd/{}", std::process::id(), outside.as_raw_fd());
    let earlier = cluster.hosts().take_while(|it| it.name() != host.name());
    let (number, port) = (2 + earlier.count(), format!("front-{}", host.name()));
    // The kernel removes the port of the host's last boot only some time after its namespace.
    let _ = cluster.in_outside_network(|| ip(&format!("link delete {port}")));
    host.in_network(|| {
        ip(&format!(
            "link add eth1 up type veth peer name {port} netns {namespace}"
        ))?;
        ip(&format!("address add 198.51.100.{number}/24 dev eth1"))
    })?;
    cluster.in_outside_network(|| ip(&format!("link set {port} up master front")))
}

/// Sets the host's port on the second bridge `up` or `down`.
pub(super) fn plug(cluster: &Cluster, host: &Host, state: &str) -> Result<()> {
    cluster.in_outside_network(|| ip(&format!("link set front-{} {state}", host.name())))
}

/// The stack's file, and one that runs this machine's programs. That saves importing 70 MB on each host, but a gate needs
/// them in the images.
fn write_files(host: &Host) -> Result<()> {
    let directories = program_directories().filter(|_| !is_gated());
    let binds = Vec::from_iter(directories.map(|it| format!("{it}:{it}:ro")));
    let program = fs::read_to_string(format!("{REPOSITORY}/scripts/lib/shop.py"))?;
    let web = json!({"volumes": binds, "command": ["/usr/bin/python3", "-c", program]});
    let binds = json!({"services": {"web": web, "db": {"volumes": binds}}});
    fs::write(host.dir().join("binds.yaml"), binds.to_string())?;
    let mut compose = COMPOSE.to_owned();
    if is_gated() {
        compose = compose.replace("        starling.standby: every=5s,failover=auto\n", "");
        compose = compose.replace("    deploy:\n      labels:\nvolumes", "volumes");
    } else if let Ok(mode) = std::env::var("STARLING_SYNC") {
        compose = compose.replace("every=5s", &format!("sync={mode}"));
    }
    Ok(fs::write(host.dir().join("compose.yaml"), compose)?)
}
