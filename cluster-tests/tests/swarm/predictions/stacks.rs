//! Generates a stack from ordinary features of Compose, and hosts that have only some of what it needs.

use std::fmt::Write as _;
use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::serve;
use cluster_tests::hosts::service::serves;
use cluster_tests::hosts::{Background, Cluster, Host, IMAGE};
use serde_json::{Value, json};
use std::time::Duration;

use crate::seeds::Choices;

use crate::full_hosts::holding;

pub(super) const STACK: &str = "app";
/// The MiB of each host, and those of them that its daemon and its containers' shells leave.
pub(super) const MEMORY: u64 = 450;
const FOR_TASKS: usize = 310;

/// What a service has at `/data`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Data {
    Nothing,
    Rounds,
    Sync,
    SharedBind,
    DisposableBind,
    Cache,
    Tmpfs,
    Anonymous,
    Volume,
    Bind,
    BoundVolume,
    /// A volume with a standby, and a bind at `/uploads`.
    RoundsAndBind,
}

/// What a service needs of a host.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Need {
    Nothing,
    File,
    Directory,
    Image,
    Port,
    Constraint,
    /// Its update to a command that fails is paused.
    OldSpec,
}

#[derive(Debug)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) data: Data,
    need: Need,
    replicas: usize,
    starts_first: bool,
    /// The MiB that each of its tasks holds.
    memory: usize,
    /// The hosts that meet its need. It begins on the first.
    pub(super) hosts: Vec<String>,
}

/// A deployed stack.
pub(super) struct Stack {
    pub(super) services: Vec<Service>,
    /// The programs that have the ports which services need.
    _others: Vec<Background>,
}

impl Service {
    /// `risk` is the chance in percent of each feature that may keep it from another host.
    fn generate(number: usize, choices: &mut Choices, hosts: &[&str], risk: usize) -> Service {
        use Data::*;
        let data = match choices.chance(risk) {
            true => choices.pick(&[Volume, Bind, BoundVolume, RoundsAndBind]),
            false => choices.pick(&[
                Nothing,
                Rounds,
                Rounds,
                Sync,
                SharedBind,
                DisposableBind,
                Cache,
                Tmpfs,
                Anonymous,
            ]),
        };
        let need = match choices.chance(risk / 3) {
            true => Need::OldSpec,
            false => choices.pick(&[
                Need::Nothing,
                Need::File,
                Need::Directory,
                Need::Image,
                Need::Port,
                Need::Constraint,
            ]),
        };
        let home = hosts[choices.below(hosts.len()) * choices.below(2)];
        let mut others = Vec::from_iter(hosts.iter().filter(|it| **it != home));
        others.retain(|_| !choices.chance(risk + 15));
        let may_have_two =
            need != Need::Port && matches!(data, Nothing | Rounds | SharedBind | Bind);
        Service {
            name: format!("s{number}"),
            data,
            need,
            replicas: if may_have_two && choices.chance(30) {
                2
            } else {
                1
            },
            memory: choices.pick(&[1, 60, 120, 180]),
            starts_first: data == Nothing && need != Need::Port && choices.chance(50),
            hosts: [&home]
                .into_iter()
                .chain(others)
                .map(|it| (*it).to_owned())
                .collect(),
        }
    }

    pub(super) fn full_name(&self) -> String {
        format!("{STACK}_{}", self.name)
    }

    fn port(&self) -> String {
        format!("70{:0>2}", &self.name[1..])
    }

    /// The files that must be in each of its tasks, each with the service's name in it.
    fn files(&self) -> Vec<&'static str> {
        let data: &[_] = match self.data {
            Data::Nothing | Data::DisposableBind | Data::Cache | Data::Tmpfs | Data::Anonymous => {
                &[]
            }
            Data::RoundsAndBind => &["/data/mark", "/uploads/mark"],
            _ => &["/data/mark"],
        };
        let settings: &[_] = match self.need {
            Need::File => &["/app.conf"],
            Need::Directory => &["/settings/app.conf"],
            _ => &[],
        };
        [data, settings].concat()
    }

    fn prepare(&self, host: &Host, others: &mut Vec<Background>) -> Result<()> {
        let (dir, is_met) = (
            host.dir().join(&self.name),
            self.hosts.iter().any(|it| it == host.name()),
        );
        for name in ["data", "uploads", "settings"] {
            fs::create_dir_all(dir.join(name))?;
        }
        match self.need {
            Need::File | Need::Directory if is_met => {
                fs::write(dir.join("settings/app.conf"), format!("{}\n", self.name))?
            }
            Need::Image if is_met => {
                drop(host.cli_words(&format!("tag {IMAGE} 127.0.0.1:1/{}", self.name), &[])?)
            }
            Need::Port if !is_met => {
                let address = format!("127.0.0.1:{}", self.port());
                others.push(serve(
                    host,
                    &self.name,
                    &address,
                    &["busybox", "httpd", "-f", "-p", &address],
                )?);
            }
            _ => {}
        }
        Ok(())
    }

    /// Its entry in the file, and that of its volume. `own` differs between hosts, and `shared` does not.
    fn entries(&self, own: &str, shared: &str, hosts: &[&str], is_at_home: bool) -> (Value, Value) {
        let (name, own) = (&self.name, format!("{own}/{}", self.name));
        let mut service = json!({"image": IMAGE, "command": ["sh", "-c", holding(self.memory).replace('$', "$$")], "stop_grace_period": "1s"});
        let (mut labels, mut constraints, mut volume) = (Vec::new(), Vec::new(), json!({}));
        let mut mounts = match self.data {
            Data::Nothing => vec![],
            Data::Tmpfs => vec![json!({"type": "tmpfs", "target": "/data"})],
            Data::Anonymous => vec![json!("/data")],
            Data::SharedBind => vec![json!(format!("{shared}/{name}:/data"))],
            Data::Bind | Data::DisposableBind => vec![json!(format!("{own}/data:/data"))],
            Data::RoundsAndBind => vec![
                json!(format!("{name}:/data")),
                json!(format!("{own}/uploads:/uploads")),
            ],
            _ => vec![json!(format!("{name}:/data"))],
        };
        match self.data {
            Data::Rounds | Data::RoundsAndBind => {
                labels.push("starling.standby=every=5s,failover=auto")
            }
            Data::Sync => labels.push("starling.standby=sync=write,failover=auto"),
            Data::SharedBind => labels.push("starling.mounts.shared=/data"),
            Data::DisposableBind => labels.push("starling.mounts.disposable=/data"),
            Data::Cache => volume = json!({"labels": ["starling.claim=false"]}),
            Data::BoundVolume => {
                volume = json!({"driver_opts": {"type": "none", "o": "bind", "device": format!("{own}/data")}})
            }
            _ => {}
        }
        match self.need {
            Need::File => mounts.push(json!(format!("{own}/settings/app.conf:/app.conf:ro"))),
            Need::Directory => mounts.push(json!(format!("{own}/settings:/settings:ro"))),
            Need::Image => {
                service["image"] = json!(format!("127.0.0.1:1/{name}"));
                labels.push("starling.image.share=false");
            }
            Need::Port => {
                service["ports"] = json!([{"mode": "host", "target": 80, "published": self.port()}])
            }
            Need::Constraint => {
                let excluded = hosts
                    .iter()
                    .filter(|it| !self.hosts.iter().any(|host| host == *it));
                constraints.extend(excluded.map(|it| format!("node.hostname!={it}")));
            }
            Need::Nothing | Need::OldSpec => {}
        }
        constraints.extend(is_at_home.then(|| format!("node.hostname=={}", self.hosts[0])));
        let order = if self.starts_first || self.need == Need::OldSpec {
            "start-first"
        } else {
            "stop-first"
        };
        service["volumes"] = json!(mounts);
        service["deploy"] = json!({
            "replicas": self.replicas, "labels": labels, "placement": {"constraints": constraints},
            "update_config": {"order": order, "monitor": "1s"},
        });
        (service, volume)
    }

    /// Checks that all its tasks run, and have all its files and their memory.
    pub(super) fn check(&self, manager: &Host, limit: Duration) -> Result<()> {
        let expected = format!("{}\n", self.name).repeat(self.files().len());
        for task in serves(&manager.api(), &self.full_name(), self.replicas, limit)? {
            let line = format!(
                "service exec {} cat /dev/null",
                task["ID"].as_str().unwrap_or_default()
            );
            let found = manager.cli_words(&line, &self.files())?;
            ensure!(found.trim() == expected.trim(), "a task has {found:?}");
            manager.cli_words(&line.replace("cat /dev/null", "pidof dd"), &[])?;
        }
        Ok(())
    }
}

impl Stack {
    /// Deploys the services on their first hosts, lets them write their files, and then allows them on the others.
    pub(super) fn deploy(
        cluster: &Cluster,
        choices: &mut Choices,
        risk: usize,
        limit: Duration,
    ) -> Result<Stack> {
        let (manager, hosts) = (
            cluster.host("m1"),
            Vec::from_iter(cluster.hosts().map(Host::name)),
        );
        let mut shuffled = hosts.clone();
        shuffled.rotate_left(choices.below(hosts.len()));
        let mut services = Vec::from_iter(
            (0..4 + choices.below(3)).map(|it| Service::generate(it, choices, &shuffled, risk)),
        );
        // The hosts must hold what begins on them, also during the updates below.
        let mut loads = std::collections::BTreeMap::<String, usize>::new();
        for service in &mut services {
            let load = loads.entry(service.hosts[0].clone()).or_default();
            let tasks = service.replicas
                * (1 + usize::from(service.starts_first || service.need == Need::OldSpec));
            if *load + tasks * service.memory > FOR_TASKS {
                service.memory = 1;
            }
            *load += tasks * service.memory;
        }
        let (own, shared) = (cluster.own_path()?, cluster.dir().join("shared"));
        let (own, mut others) = (own.display().to_string(), Vec::new());
        for service in &services {
            fs::create_dir_all(shared.join(&service.name))?;
            cluster
                .hosts()
                .try_for_each(|host| service.prepare(host, &mut others))?;
        }
        let path = cluster.dir().join("compose.yaml");
        let deploy = |is_at_home: bool| {
            let mut file = json!({});
            for it in &services {
                let (service, volume) =
                    it.entries(&own, &shared.display().to_string(), &hosts, is_at_home);
                (file["services"][&it.name], file["volumes"][&it.name]) = (service, volume);
            }
            fs::write(&path, file.to_string())?;
            manager.cli_words(
                &format!(
                    "stack deploy --resolve-image never -c {} {STACK}",
                    path.display()
                ),
                &[],
            )
        };
        deploy(true)?;
        for service in &services {
            serves(
                &manager.api(),
                &service.full_name(),
                service.replicas,
                limit,
            )?;
            let mut script = String::new();
            for file in service.files().iter().filter(|it| it.ends_with("mark")) {
                write!(script, "echo {} >{file}; ", service.name)?;
            }
            manager.cli_words(
                &format!("service exec {}.1 sh -ec", service.full_name()),
                &[&format!("{script}:")],
            )?;
        }
        deploy(false)?;
        for service in services.iter().filter(|it| it.need == Need::OldSpec) {
            manager.cli_refuses(
                &format!(
                    "service update --no-resolve-image --entrypoint /missing {}",
                    service.full_name()
                ),
                &[],
            )?;
        }
        Ok(Stack {
            services,
            _others: others,
        })
    }
}
