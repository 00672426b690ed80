//! A cluster with the stacks `shop` and `bank`, and a deployer of `shop`.

mod backups;
mod routes;
mod rules;
mod stacks;
mod ways_out;

use crate::{admit, admit_exec};
use model::actor::{Grant, STACK_LABEL, UserRole};
use model::cluster::{JoinSecret, RootCa};
use model::container::{Mount, MountKind, VolumeOptions};
use model::control::{ControlError, Found, Write};
use model::network::{OVERLAY, Port, Protocol, PublishMode};
use model::secret_or_config::{FileTarget, SecretRef};
use model::service::{EndpointSpec, RevisionCause};
use model::stack::SHARED_LABEL;
use model::task::NetworkAttachment;
use model::user::{Fingerprint, User, UserCertificate, Users};
use model::{
    Actor, Change, ContainerSpec, DesiredState, Driver, Labels, Meta, Network, NetworkSpec,
    NewTask, Proposal, SecretOrConfig, SecretOrConfigKind, SecretOrConfigSpec, ServiceSpec,
    TaskSpec, Timestamp,
};
use std::sync::Arc;
use store::Store;

fn labels(pairs: &[(&str, &str)]) -> Labels {
    pairs
        .iter()
        .map(|(key, value)| ((*key).into(), (*value).into()))
        .collect()
}

fn of_stack(stack: &str) -> Labels {
    labels(&[(STACK_LABEL, stack)])
}

fn driver(name: &str, options: &[(&str, &str)]) -> Driver {
    Driver {
        name: name.into(),
        options: labels(options),
    }
}

fn deployer() -> Actor {
    let grant = Grant {
        role: UserRole::Deployer,
        stacks: ["shop".to_owned()].into(),
        ports: vec![8000..=8099],
        hosts: Default::default(),
        builds: false,
        disposable: false,
    };
    Actor::new("ci", grant)
}

fn admin() -> Actor {
    Actor {
        name: "ann".into(),
        ..Actor::root()
    }
}

/// The service `STACK_NAME` after `edit`.
fn service(stack: &str, name: &str, edit: impl FnOnce(&mut ServiceSpec)) -> Arc<ServiceSpec> {
    let mut spec = ServiceSpec {
        name: format!("{stack}_{name}"),
        labels: of_stack(stack).into(),
        ..ServiceSpec::default()
    };
    container(&mut spec).image = "registry.example/app:1".into();
    edit(&mut spec);
    Arc::new(spec)
}

fn web(edit: impl FnOnce(&mut ServiceSpec)) -> Arc<ServiceSpec> {
    service("shop", "web", edit)
}

fn privileged() -> Arc<ServiceSpec> {
    web(|s| container(s).privileged = true)
}

fn task(spec: &mut ServiceSpec) -> &mut TaskSpec {
    Arc::make_mut(&mut spec.task)
}

fn container(spec: &mut ServiceSpec) -> &mut ContainerSpec {
    &mut task(spec).container
}

fn mount(spec: &mut ServiceSpec, kind: MountKind, source: &str) {
    let target = "/data".into();
    let mount = Mount {
        kind,
        source: source.into(),
        target,
        read_only: true,
        consistency: String::new(),
    };
    container(spec).mounts.push(mount);
}

fn volume(spec: &mut ServiceSpec, name: &str) {
    mount(spec, MountKind::Volume(None), name);
}

/// Adds a volume as a deployer does, so that the node checks it.
fn checked(spec: &mut ServiceSpec) {
    volume(spec, "shop_data");
    task(spec).volumes_of = Some("shop".into());
}

fn volume_with(spec: &mut ServiceSpec, driver: Option<Driver>, labels: Labels) {
    let options = VolumeOptions {
        driver,
        labels,
        ..VolumeOptions::default()
    };
    mount(spec, MountKind::Volume(Some(options)), "shop_data");
}

fn join(spec: &mut ServiceSpec, network: &str, aliases: &[&str]) {
    let aliases = aliases.iter().map(|alias| (*alias).into()).collect();
    task(spec).networks.push(NetworkAttachment {
        target: network.into(),
        aliases,
        ..Default::default()
    });
}

fn publish(spec: &mut ServiceSpec, published: u16, mode: PublishMode) {
    let port = Port {
        name: String::new(),
        protocol: Protocol::Tcp,
        target: 80,
        published,
        mode,
        address: None,
    };
    spec.endpoint = Some(EndpointSpec {
        mode: None,
        ports: vec![port],
    });
}

/// Refers to the secret with this ID under a name that looks like the stack's own.
fn secret(spec: &mut ServiceSpec, id: &str) {
    let file = FileTarget {
        name: "key".into(),
        uid: String::new(),
        gid: String::new(),
        mode: 0o400,
    };
    container(spec).secrets.push(SecretRef {
        id: id.into(),
        name: "shop_key".into(),
        file,
    });
}

fn network(name: &str, labels: Labels) -> NetworkSpec {
    NetworkSpec {
        name: name.into(),
        labels,
        driver: driver(OVERLAY, &[]),
        ..NetworkSpec::default()
    }
}

fn secret_spec(name: &str, labels: Labels) -> Arc<SecretOrConfigSpec> {
    Arc::new(SecretOrConfigSpec {
        name: name.into(),
        labels,
        ..SecretOrConfigSpec::default()
    })
}

/// The ID of each object is `id-NAME`.
struct World(Store);

impl World {
    fn new() -> World {
        let mut world = World(Store::new());
        let objects = [
            ("shop_own", of_stack("shop")),
            ("bank_own", of_stack("bank")),
            ("shop_eu_own", of_stack("shop_eu")),
            ("plain", Labels::new()),
            ("proxy", labels(&[(SHARED_LABEL, "blog, shop")])),
            ("vault", labels(&[(SHARED_LABEL, "bank")])),
        ];
        for (name, labels) in objects {
            let kinds = [
                ("id", SecretOrConfigKind::Secret),
                ("config", SecretOrConfigKind::Config),
            ];
            for (prefix, kind) in kinds {
                let (id, spec) = (
                    format!("{prefix}-{name}").into(),
                    secret_spec(name, labels.clone()),
                );
                let object = SecretOrConfig {
                    id,
                    kind,
                    meta: Meta::default(),
                    spec,
                };
                world.apply(Change::CreateSecretOrConfig(Box::new(object)));
            }
            world.add_network(name, labels);
        }
        world.put(service("bank", "db", |_| {}));
        world
    }

    /// A world in which an admin has written these specs, in order.
    fn with(specs: impl IntoIterator<Item = Arc<ServiceSpec>>) -> World {
        let mut world = World::new();
        specs.into_iter().for_each(|spec| world.put(spec));
        world
    }

    /// Adds the cluster with the users [`admin`] and [`deployer`], and the node `n1` with the host name `db`.
    fn in_cluster(mut self) -> World {
        let user = |Actor { name, grant, .. }| User {
            id: format!("id-{name}"),
            name,
            grant,
            certificate: UserCertificate {
                fingerprint: Fingerprint([0; 32]),
                expires_at: Timestamp(1),
                host: String::new(),
            },
            version: 0,
            reductions: 0,
            created_at: Timestamp(0),
        };
        self.apply(Change::CreateCluster(Box::new(model::Cluster {
            id: "c".into(),
            meta: Meta::default(),
            spec: model::ClusterSpec {
                volume_claims: true,
                ..Default::default()
            },
            ca: RootCa {
                cert_pem: String::new(),
                key_pem: String::new(),
            },
            users: Users {
                list: vec![user(admin()), user(deployer())],
                ..Users::default()
            },
            trust: Default::default(),
            backups: Default::default(),
            volume_backups: Default::default(),
            receivers: Vec::new(),
            reboots: Default::default(),
            encryption: Default::default(),
            routing: Default::default(),
            worker_token: JoinSecret("w".into()),
            manager_token: JoinSecret("m".into()),
            tokens: Vec::new(),
        })));
        self.apply(Change::CreateNode(Box::new(model::Node {
            id: "n1".into(),
            meta: Meta::default(),
            spec: Default::default(),
            role: model::Role::Worker,
            description: Some(model::NodeDescription {
                hostname: "db".into(),
                ..Default::default()
            }),
            status: Default::default(),
            certificate: None,
            manager: None,
            copies: Default::default(),
        })));
        self
    }

    fn add_network(&mut self, name: &str, labels: Labels) {
        let vni = 5000 + u32::try_from(self.0.index()).unwrap();
        self.apply(Change::CreateNetwork(Box::new(Network {
            id: format!("id-{name}").into(),
            meta: Meta::default(),
            spec: Arc::new(network(name, labels)),
            subnets: Vec::new(),
            vni,
            data_port: 4789,
            hosts: Vec::new(),
            standalone_containers: Default::default(),
        })));
    }

    fn web(&self) -> &model::Service {
        self.0.service_by_name("shop_web").expect("the service")
    }

    fn apply(&mut self, change: Change) {
        let proposal = Proposal {
            request: None,
            at: Timestamp(0),
            changes: vec![change],
        };
        let applied = self.0.apply(self.0.index() + 1, &[proposal]);
        assert_eq!(applied.outcomes, [Ok(())]);
    }

    /// Creates or updates a service, and gives it a task with the ID `task-NAME` at first.
    fn put(&mut self, spec: Arc<ServiceSpec>) {
        let id: model::ServiceId = format!("id-{}", spec.name).into();
        if let Some(if_version) = self.0.service(&id).map(|old| old.meta.version) {
            let cause = RevisionCause::Update;
            return self.apply(Change::UpdateService {
                id,
                if_version,
                spec,
                cause,
                status: None,
            });
        }
        let task = format!("task-{}", spec.name).into();
        let is_held = !spec.depends_on.is_empty();
        self.apply(Change::CreateService {
            id: id.clone(),
            spec,
        });
        if is_held {
            return;
        }
        self.apply(Change::CreateTask(NewTask {
            id: task,
            service: id,
            spec_version: self.0.index(),
            slot: 1,
            node: None,
            desired: DesiredState::Running,
            start_after: None,
            restarts: Vec::new(),
        }));
    }

    fn write(&self, write: Write) -> Result<Write, ControlError> {
        admit(&self.0, &deployer(), write)
    }

    fn create(&self, spec: Arc<ServiceSpec>) -> Result<Write, ControlError> {
        self.write(Write::CreateService(spec))
    }

    fn update(&self, spec: Arc<ServiceSpec>) -> Result<Write, ControlError> {
        let id = format!("id-{}", spec.name).into();
        self.write(Write::UpdateService {
            id,
            version: 0,
            spec,
        })
    }

    fn roll_back(&self, to: Option<u64>) -> Result<Write, ControlError> {
        self.write(Write::RollbackService {
            id: "id-shop_web".into(),
            version: 0,
            to,
        })
    }

    fn exec(&self, service: &str) -> Result<(), ControlError> {
        let found = Found {
            services: self.0.services().cloned().collect(),
            networks: self.0.networks().cloned().collect(),
            secrets_and_configs: self
                .0
                .secrets_and_configs(SecretOrConfigKind::Secret)
                .cloned()
                .collect(),
            ..Found::default()
        };
        let task = self
            .0
            .task(&format!("task-{service}").into())
            .expect("a task");
        admit_exec(&deployer(), task, &found)
    }
}

fn written(write: Result<Write, ControlError>) -> Arc<ServiceSpec> {
    match write {
        Ok(Write::CreateService(spec) | Write::UpdateService { spec, .. }) => spec,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn refused<T: std::fmt::Debug>(result: Result<T, ControlError>, reason: &str) {
    match result {
        Err(ControlError::PermissionDenied(text)) => assert!(text.contains(reason), "{text}"),
        other => panic!("not refused for {reason}: {other:?}"),
    }
}
