//! Managers in this process, on loopback, with real TLS and real disks.

mod agent;
mod async_methods;
mod authorization;
mod autolock;
mod backups;
mod certificates;
mod cluster;
mod failures;
mod force_new_cluster;
mod formats;
mod lifecycle;
mod logs;
mod promotion;
mod repair;
mod restore;
mod rotation;
mod session;
mod standalone_containers;
mod tunnel;
mod volume_link;

use crate::swarm::{Init, Join, Swarm, SwarmConfig, join_tokens};
use model::control::{Query, Selector, Write, Written};
use model::{Availability, ClusterSpec, ContainerSpec, Role, ServiceId, ServiceSpec, TaskSpec};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use test_support::{DEADLINE, eventually_some};

/// A node with a directory of its own.
struct TestNode {
    swarm: Swarm,
    dir: TempDir,
}

impl TestNode {
    async fn new() -> TestNode {
        let dir = tempfile::tempdir().unwrap();
        let swarm = Swarm::open(config(&dir)).await;
        TestNode { swarm, dir }
    }

    /// A node that is held at the previous release until it is restarted.
    async fn held() -> TestNode {
        let dir = tempfile::tempdir().unwrap();
        let mut config = config(&dir);
        config.hold =
            crate::swarm::VersionHold::open(dir.path(), model::feature::Release::OLDEST_HOLD);
        let swarm = Swarm::open(config).await;
        TestNode { swarm, dir }
    }

    /// The first manager of a cluster.
    async fn first_manager() -> TestNode {
        let node = TestNode::new().await;
        node.swarm.init(loopback()).await.unwrap();
        node
    }

    async fn joined(to: &TestNode, role: Role) -> TestNode {
        let node = TestNode::new().await;
        node.swarm.join(to.join_request(role)).await.unwrap();
        node
    }

    fn join_request(&self, role: Role) -> Join {
        let cluster = self.swarm.info().cluster.unwrap();
        let (worker, manager) = join_tokens(&cluster);
        Join {
            listen: LOOPBACK,
            // Derived from the route to the first manager.
            advertise: None,
            remote_addrs: vec![self.addr()],
            token: if role == Role::Manager {
                manager
            } else {
                worker
            },
            availability: Availability::default(),
            data_path: None,
        }
    }

    /// Address of its node server.
    fn addr(&self) -> String {
        let me = self.swarm.info().node.unwrap();
        let managers = self.swarm.info().managers.into_iter();
        let mut own = managers.filter(|(node, _)| *node == me.as_str());
        own.next().unwrap().1
    }

    /// Simulates a daemon restart.
    async fn restarted(self) -> TestNode {
        self.swarm.shutdown().await;
        let TestNode { swarm, dir } = self;
        drop(swarm);
        let swarm = Swarm::open(config(&dir)).await;
        TestNode { swarm, dir }
    }

    async fn create_service(&self, name: &str) -> ServiceId {
        let written = self
            .swarm
            .write(Write::CreateService(Arc::new(service(name, 2))))
            .await;
        match written.unwrap() {
            Written::Service(id) => id,
            other => panic!("no id: {other:?}"),
        }
    }

    async fn service_names(&self) -> Vec<String> {
        let found = self
            .swarm
            .query(Query::Services(Selector::All))
            .await
            .unwrap();
        let mut names: Vec<_> = found.services.iter().map(|s| s.spec.name.clone()).collect();
        names.sort();
        names
    }

    fn membership(&self) -> crate::swarm::Membership {
        self.swarm.membership().borrow().clone().unwrap()
    }

    fn leads(&self) -> bool {
        let manager = self.swarm.manager();
        manager.is_some_and(|m| m.leadership().borrow().is_leader)
    }
}

fn config(dir: &TempDir) -> SwarmConfig {
    let mut config = SwarmConfig::new(dir.path().join("swarm"));
    config.standby_dir = Some(dir.path().join("standby"));
    config
}

/// Any free port.
const LOOPBACK: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

fn loopback() -> Init {
    Init {
        listen: LOOPBACK,
        advertise: LOOPBACK,
        spec: ClusterSpec::default(),
        root: None,
        force_rotate: 0,
        availability: Availability::default(),
        data_path: None,
    }
}

fn service(name: &str, replicas: u64) -> ServiceSpec {
    ServiceSpec {
        name: name.into(),
        task: Arc::new(TaskSpec {
            container: ContainerSpec {
                image: "image:1".into(),
                ..ContainerSpec::default()
            },
            ..TaskSpec::default()
        }),
        mode: model::Mode::Replicated {
            replicas: Some(replicas),
        },
        ..ServiceSpec::default()
    }
}
