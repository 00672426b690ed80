//! One host with the stack, the shell of its users, and what can be seen of it from outside.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{IpAddr, Ipv4Addr, TcpStream};
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Host, eventually};
use serde_json::Value;
use test_support::DEADLINE;

use super::application::{Port, Service};
use super::repository::STACK;

const GIT_CONFIG: &str = "[user]\nname = Ada\nemail = ada@example.com\n[protocol \"file\"]\nallow = always\n\
                          [init]\ndefaultBranch = main\n[maintenance]\nauto = false\n";
/// Prints `KEY=VALUE` for each file and variable.
const READ: &str = "until [ -e /tmp/ready ]; do usleep 10000; done; env | grep ^VAR
    for file in $(find /srv /opt -type f ! -name writer 2>/dev/null); do value=; read value <$file; echo $file=$value; done";
/// A port that drops packets instead of refusing them counts as closed after this time.
const CONNECT_LIMIT: Duration = Duration::from_secs(1);

/// What the services find, by service and key.
pub(super) type Found = BTreeMap<(String, String), String>;

pub(super) struct Swarm {
    pub(super) cluster: Cluster,
}

/// How a script has ended.
pub(super) struct Ended {
    pub(super) code: Option<i32>,
    pub(super) printed: String,
}

/// What a refused deploy must leave as it is.
#[derive(Debug, PartialEq)]
pub(super) struct State {
    pub(super) specs: BTreeSet<String>,
    pub(super) containers: BTreeSet<String>,
    pub(super) volumes: BTreeSet<String>,
    pub(super) secrets: BTreeSet<String>,
}

impl Swarm {
    pub(super) fn start() -> Result<Swarm> {
        let swarm = Swarm {
            cluster: Cluster::builder().start()?,
        };
        let home = swarm.home();
        fs::create_dir_all(home.join("bin"))?;
        symlink(swarm.host().binary()?, home.join("bin/starling"))?;
        fs::write(home.join(".gitconfig"), GIT_CONFIG)?;
        Ok(swarm)
    }

    fn host(&self) -> &Host {
        self.cluster.host("m1")
    }

    pub(super) fn home(&self) -> PathBuf {
        self.cluster.dir().join("home")
    }

    pub(super) fn try_sh(&self, script: &str) -> Result<Ended> {
        let script = format!("exec 2>&1; umask 022; PATH=~/bin:$PATH; {script}");
        let output = Command::new("timeout")
            .args(["-sKILL", &DEADLINE.as_secs().to_string()])
            .args(["bash", "-o", "pipefail", "-ec", &script])
            .current_dir(self.home())
            .env_clear()
            .envs(std::env::var_os("PATH").map(|it| ("PATH", it)))
            .env("HOME", self.home())
            // The hosts' directory may be inside of a repository.
            .env("GIT_CEILING_DIRECTORIES", self.home())
            .env("DOCKER_HOST", self.host().docker_host())
            .stdin(Stdio::null())
            .output()?;
        Ok(Ended {
            code: output.status.code(),
            printed: String::from_utf8_lossy(&output.stdout).into(),
        })
    }

    pub(super) fn sh(&self, script: &str) -> Result<()> {
        let ended = self.try_sh(script)?;
        ensure!(ended.code == Some(0), "$ {script}\n{}", ended.printed);
        Ok(())
    }

    fn exec(&self, service: &Service, script: &str) -> Result<String> {
        let name = format!("{STACK}_{}", service.name);
        (self.host()).cli(&["service", "exec", &name, "sh", "-c", script])
    }

    pub(super) fn state(&self) -> Result<State> {
        let api = self.host().api();
        let list = |all: &Value, field: &str| {
            let all = all.as_array().into_iter().flatten();
            BTreeSet::from_iter(all.map(|it| it[field].to_string()))
        };
        Ok(State {
            specs: list(&api.get("/services")?, "Spec"),
            containers: list(&api.get("/containers/json")?, "Id"),
            volumes: list(&api.get("/volumes")?["Volumes"], "Name"),
            secrets: list(&api.get("/secrets")?, "ID"),
        })
    }

    /// Waits until each of these services has one container, and no other runs.
    pub(super) fn runs_only(&self, services: &[Service]) -> Result<()> {
        let mut wanted = Vec::from_iter(services.iter().map(|it| format!("{STACK}_{}", it.name)));
        wanted.sort();
        eventually("each service runs once", DEADLINE, || {
            let all = self.host().api().get("/containers/json")?;
            let all = all.as_array().into_iter().flatten();
            let names = all.filter_map(|it| it["Labels"]["com.docker.swarm.service.name"].as_str());
            let mut names = Vec::from_iter(names);
            names.sort();
            ensure!(names == wanted, "{names:?} instead of {wanted:?}");
            Ok(())
        })
    }

    pub(super) fn write_row(&self, service: &Service, row: u32) -> Result<()> {
        let tables = service.tables().join(" ");
        let script = format!("set -e; for table in {tables}; do echo {row} >$table/row{row}; done");
        self.exec(service, &script).map(drop)
    }

    pub(super) fn read(&self, services: &[Service]) -> Result<Found> {
        let mut found = Found::new();
        for service in services {
            let printed = self.exec(service, READ)?;
            for (key, value) in printed.lines().filter_map(|it| it.split_once('=')) {
                found.insert((service.name.clone(), key.into()), value.into());
            }
            for port in &service.ports {
                let key = (service.name.clone(), format!("port {}", port.number()));
                found.insert(key, self.exposure(port)?.into());
            }
        }
        Ok(found)
    }

    fn exposure(&self, port: &Port) -> Result<&'static str> {
        let connect = |address: Ipv4Addr| {
            let address = (IpAddr::from(address), port.number()).into();
            Ok(TcpStream::connect_timeout(&address, CONNECT_LIMIT).is_ok())
        };
        let (host, cluster) = (self.host(), &self.cluster);
        eventually(&format!("port {} is open", port.number()), DEADLINE, || {
            let is_local = host.in_network(|| connect(Ipv4Addr::LOCALHOST))?;
            if cluster.in_outside_network(|| connect(host.address()))? {
                return Ok("public");
            }
            ensure!(is_local && port.private.is_some(), "it is closed");
            Ok("private")
        })
    }
}
