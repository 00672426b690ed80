//! Services with routes, and curl as their client outside of all hosts.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use test_support::DEADLINE;

use super::daemon::helper;
use super::service::Service;
use super::{Cluster, Host, Process, eventually};

/// A service that runs `starling-hosts echo` on port 8000, with these labels.
pub fn echo(name: &str, labels: Value) -> Result<Service> {
    let mount = json!({"Type": "bind", "Source": helper()?, "Target": "/echo", "ReadOnly": true});
    let check = "test ! -e /tmp/sick && wget -q -O /dev/null http://127.0.0.1:${PORT:-8000}";
    let check = json!({"Test": ["CMD-SHELL", check], "Interval": 500_000_000, "Retries": 6});
    Ok(Service::named(name)
        .runs("exec /echo echo")
        .updates("start-first", 2)
        .with("/TaskTemplate/ContainerSpec/Mounts", json!([mount]))
        .with("/TaskTemplate/ContainerSpec/Healthcheck", check)
        // On an overloaded machine, a request can wait for the task for longer than the default.
        .with("/Starling", json!({"DrainPeriod": 20_000_000_000_u64}))
        .with("/Labels", labels))
}

/// An address on the hosts' link that no host has.
pub fn spare_address(cluster: &Cluster) -> Ipv4Addr {
    let [a, b, c, _] = cluster.host("m1").address().octets();
    Ipv4Addr::new(a, b, c, 200)
}

/// The running hosts whose kernel has this address.
pub fn holders(cluster: &Cluster, address: IpAddr) -> Result<Vec<&Host>> {
    let mut holders = Vec::new();
    for host in cluster.hosts().filter(|host| host.is_up()) {
        let shown = host.exec(&["ip", "-o", "address", "show", "to", &address.to_string()])?;
        ensure!(shown.status.success(), "{shown:?}");
        if !shown.stdout.is_empty() {
            holders.push(host);
        }
    }
    Ok(holders)
}

/// Waits until exactly one host has this address.
pub fn holder(cluster: &Cluster, address: impl Into<IpAddr>) -> Result<&Host> {
    let address = address.into();
    eventually("one host has the address", DEADLINE, || {
        let holders = holders(cluster, address)?;
        let names: Vec<_> = holders.iter().map(|host| host.name()).collect();
        ensure!(names.len() == 1, "{names:?} have {address}");
        Ok(holders[0])
    })
}

/// The router processes of a host.
pub fn routers(host: &Host) -> Vec<Process> {
    let mut all = host.processes();
    all.retain(|process| process.args.split(' ').nth(1) == Some("router"));
    all
}

/// Waits for the swarm's CA for routes, and returns a file with its certificate.
pub fn route_ca(cluster: &Cluster, manager: &Host) -> Result<PathBuf> {
    let pem = eventually("the CA exists", DEADLINE, || manager.cli(&["route", "ca"]))?;
    let file = cluster.dir().join("route-ca.pem");
    fs::write(&file, pem + "\n")?;
    Ok(file)
}

/// A client for which all names resolve to one address.
#[derive(Clone)]
pub struct Browser<'a> {
    /// The cluster that it is outside of.
    pub cluster: &'a Cluster,
    /// Where it connects.
    pub address: IpAddr,
    /// The file with the roots that it trusts.
    pub roots: PathBuf,
}

/// A response.
#[derive(Debug)]
pub struct Page {
    /// Its status.
    pub status: u16,
    /// Its status line and headers, in lower case.
    pub head: String,
    /// Its body.
    pub body: String,
}

impl Page {
    /// What [`echo`] has seen of the request.
    pub fn echoed(&self) -> Result<Value> {
        serde_json::from_str(&self.body).with_context(|| format!("{self:?}"))
    }
}

impl Browser<'_> {
    /// The same client with another address.
    pub fn at(&self, address: impl Into<IpAddr>) -> Self {
        let address = address.into();
        Browser {
            address,
            ..self.clone()
        }
    }

    /// Requests a URL, with more arguments for curl.
    pub fn get(&self, url: &str, more: &[&str]) -> Result<Page> {
        let mut curl = Command::new("curl");
        curl.args(["-sSi", "-m", "10", "--noproxy", "*", "--cacert"]);
        curl.arg(&self.roots);
        for port in [80, 443] {
            let target = SocketAddr::new(self.address, port);
            curl.args(["--connect-to", &format!(":{port}:{target}")]);
        }
        curl.args(more).arg(url);
        let output = self.cluster.in_outside_network(|| Ok(curl.output()?))?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{url}: {error}");
        let text = String::from_utf8(output.stdout)?;
        let (head, body) = text.split_once("\r\n\r\n").context("no headers")?;
        Ok(Page {
            status: head.split(' ').nth(1).context("no status")?.parse()?,
            head: head.to_lowercase(),
            body: body.to_owned(),
        })
    }

    /// Repeats a request until it gets this status.
    pub fn soon(&self, url: &str, more: &[&str], status: u16) -> Result<Page> {
        let what = format!("{url} answers {status} at {}", self.address);
        eventually(&what, DEADLINE, || {
            let page = self.get(url, more)?;
            ensure!(page.status == status, "{page:?}");
            Ok(page)
        })
    }
}
