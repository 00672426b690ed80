//! How the leader's work grows with what it accepts. It is counted, as steps through the state and as allocated bytes.
//!
//! The work may grow in proportion to each size, and [`totals`] tests the limits of their products.

mod budgets;
mod totals;

use super::claims::{mounting, on};
use super::*;
use crate::volumes::orders::{Now, Planner};
use model::actor::{Grant, STACK_LABEL, UserRole};
use model::dependency::{Condition, Dependency};
use model::secret_or_config::ConfigRef;
use model::service::{UpdateConfig, UpdateOrder};
use model::task::{NetworkAttachment, Placement};
use model::volume::backup::{BACKUP_LABEL, Destination, VolumeBackupChange};
use model::volume::standby::STANDBY_LABEL;
use model::what_if::WhatIf;
use store::Budget;

/// Nodes of this version, with claims and a destination for backups.
fn swarm(nodes: usize) -> Harness {
    let mut h = Harness::with(Vec::from_iter((0..nodes).map(|n| node(&format!("n{n}")))));
    let destination = VolumeBackupChange::SetDestination(Box::<Destination>::default());
    h.write(vec![Change::VolumeBackups(destination)]);
    h.upgraded.extend(h.agents.keys().cloned());
    h.reconnect_all();
    h.set_volume_claims(true).unwrap();
    h
}

/// A service with `count` volumes, whose names end with `suffix`.
fn with_volumes(name: &str, replicas: u64, count: usize, suffix: &str) -> ServiceSpec {
    let one = mounting(&replicated(name, replicas), "", false);
    changed(&one, |task| {
        let first = task.container.mounts.remove(0);
        let mounts = (0..count).map(|n| model::container::Mount {
            source: format!("{name}-{n}{suffix}"),
            target: format!("/{n}"),
            ..first.clone()
        });
        task.container.mounts.extend(mounts);
    })
}

fn labelled(mut spec: ServiceSpec, key: &str, value: &str) -> ServiceSpec {
    spec.labels.insert(key.into(), value.into());
    spec
}

const PER_SLOT: &str = "-{{.Task.Slot}}";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Volumes {
    Shared,
    PerSlot,
    /// Per slot, with backups and standbys.
    Protected,
    /// The same, for tasks that no node suits.
    Unplaced,
}

#[derive(Clone, Copy, Debug)]
struct Shape {
    nodes: usize,
    services: usize,
    replicas: u64,
    /// The length of every list, in 64ths of the most that a spec can have together.
    lists: usize,
    volumes: Volumes,
}

impl Shape {
    fn of(&self, most: usize) -> std::ops::Range<usize> {
        0..(most * self.lists).div_ceil(64)
    }

    /// Creates what the services refer to, and returns their specs.
    fn specs(&self, h: &mut Harness) -> Vec<ServiceSpec> {
        let mut task = TaskSpec::clone(&replicated("", 0).task);
        for n in self.of(1024) {
            let name = format!("x{n}");
            h.execute(facts::overlay(&name, &[])).unwrap();
            task.networks.push(NetworkAttachment {
                target: name.clone(),
                ..Default::default()
            });
            let (kind, spec) = (SecretOrConfigKind::Config, secret_or_config_spec(&name, 1));
            let Ok(Written::SecretOrConfig(id)) =
                h.execute(Write::CreateSecretOrConfig { kind, spec })
            else {
                panic!("config {name} is refused");
            };
            let secret = with_secret(&replicated("", 0), &h.secret(&name, 1), &name);
            let secret = secret.task.container.secrets[0].clone();
            let file = Some(secret.file.clone());
            task.container.configs.push(ConfigRef { id, name, file });
            task.container.secrets.push(secret);
        }
        task.container.env = self.of(16_384).map(|n| format!("V{n}=")).collect();
        let mut constraints = Vec::from_iter(self.of(256).map(|n| format!("node.labels.c{n}!=x")));
        if self.volumes == Volumes::Unplaced {
            constraints[0] = "node.labels.none==such".into();
        }
        task.placement = Some(Placement {
            constraints,
            preferences: self.of(32).map(|n| format!("node.labels.p{n}")).collect(),
            ..Placement::default()
        });
        Vec::from_iter((0..self.services).map(|number| self.spec(number, task.clone())))
    }

    fn spec(&self, number: usize, mut task: TaskSpec) -> ServiceSpec {
        let (name, is_protected) = (
            format!("s{number}"),
            matches!(self.volumes, Volumes::Protected | Volumes::Unplaced),
        );
        let count = self.of(if is_protected { 100 } else { 512 }).len();
        let suffix = if self.volumes == Volumes::Shared {
            ""
        } else {
            PER_SLOT
        };
        let mut spec = with_volumes(&name, self.replicas, count, suffix);
        task.container
            .mounts
            .clone_from(&spec.task.container.mounts);
        spec.task = task.into();
        let route = |n| {
            (
                format!("starling.route.{n}"),
                format!("http://r{n}.{name}.example.com,port=80"),
            )
        };
        spec.labels.extend(self.of(256).map(route));
        spec.routes = model::route::of_labels(&spec.labels).unwrap();
        spec.labels
            .extend(self.of(2048).map(|n| (format!("l{n}"), String::new())));
        spec.labels.insert(STACK_LABEL.into(), "shop".into());
        if is_protected {
            spec = labelled(
                labelled(spec, STANDBY_LABEL, "failover=auto"),
                BACKUP_LABEL,
                "every=1h",
            );
        }
        let mut endpoint = facts::publishing("", 0).endpoint.unwrap();
        let port = endpoint.ports.remove(0);
        let ports = self.of(192).map(|n| model::network::Port {
            target: 1 + n as u16,
            ..port.clone()
        });
        endpoint.ports.extend(ports);
        spec.endpoint = Some(endpoint);
        spec.depends_on.extend((number > 0).then(|| Dependency {
            service: "s0".into(),
            condition: Condition::Healthy,
        }));
        spec.update = Some(UpdateConfig {
            parallelism: 0,
            delay: Duration::ZERO,
            failure_action: model::service::FailureAction::Pause,
            monitor: Some(Duration::from_millis(1)),
            max_failure_ratio: 0.0,
            order: Some(UpdateOrder::StopFirst),
        });
        spec
    }

    /// The steps and the bytes of each kind of work.
    fn work(&self) -> Vec<(&'static str, [u64; 2])> {
        let mut h = swarm(self.nodes);
        let (specs, mut all) = (self.specs(&mut h), Vec::new());
        let mut count = |name, work: &dyn Fn(&mut Harness)| all.push((name, h.count(work)));
        let first = |h: &Harness| Arc::clone(h.store.service_by_name("s0").unwrap());
        let updated = changed(&specs[0], |task| task.force_update = 1);
        count("the deploy", &|h| {
            let requests = Vec::from_iter(
                specs
                    .iter()
                    .map(|it| Write::CreateService(it.clone().into())),
            );
            h.execute(requests[0].clone()).unwrap();
            let tokens = Vec::from_iter(requests.into_iter().skip(1).map(|it| h.send(it)));
            h.settle();
            assert!(tokens.iter().all(|it| h.replies[it].is_ok()));
            let running = h
                .store
                .tasks()
                .filter(|it| it.status.state == TaskState::Running);
            let expected = if self.volumes == Volumes::Unplaced {
                0
            } else {
                self.services * self.replicas as usize
            };
            assert_eq!(running.count(), expected);
        });
        count("standbys and orders", &|h| h.decide_standbys());
        count("a new leader", &|h| {
            h.step(Input::LostLeadership);
            h.step(Input::BecameLeader);
            h.reconnect_all();
        });
        count("the problems", &|h| {
            problems::of_swarm(&h.store, &problems::Facts::default(), h.now);
            for service in h.store.services() {
                problems::of_service(&h.store, service, h.now);
                crate::routing::ready_tasks(&h.store, service);
            }
        });
        count("what-if", &|h| assert_eq!(h.lose_first().unexamined, 0));
        count("a dry run", &|h| {
            let plan = h.try_update(&first(h), updated.clone());
            assert_eq!(plan.replace.len() as u64, self.replicas);
        });
        count("an update", &|h| {
            h.update(&first(h).id, updated.clone()).unwrap();
            h.settle();
        });
        count("the removal", &|h| {
            for service in Vec::from_iter(h.store.services().cloned()) {
                h.send(Write::RemoveService(service.id.clone()));
            }
            h.settle();
            assert_eq!(h.store.tasks().len(), 0);
        });
        all
    }
}

impl Harness {
    fn reconnect_all(&mut self) {
        for node in Vec::from_iter(self.agents.keys().cloned()) {
            self.connect(&node);
        }
        self.settle();
    }

    /// The steps of `work`, and the bytes that it allocates.
    fn count(&mut self, work: &dyn Fn(&mut Harness)) -> [u64; 2] {
        let budget = Budget::new(u64::MAX);
        self.store.set_budget(Arc::clone(&budget));
        let allocated = allocation_counter::measure(|| work(self));
        [budget.steps(), allocated.bytes_total]
    }

    fn decide_standbys(&mut self) {
        let (mut planner, in_office, wall) = (Planner::default(), Duration::ZERO, self.now);
        let now = Now { in_office, wall };
        let decided = planner.decide_standbys(&self.store, now, &mut self.ids);
        self.write(decided.proposals.concat());
        self.settle();
        planner.decide_standbys(&self.store, now, &mut self.ids);
        planner.orders(&self.store, |_, _| Default::default());
        planner.standby_status(&self.store, now);
        crate::volumes::backups::waits(&self.store, wall);
    }

    fn lose_first(&self) -> WhatIf {
        let facts = crate::what_if::Facts {
            now: self.now,
            limits: Limits::default(),
            voters: Vec::new(),
            standbys: Default::default(),
        };
        crate::what_if::answer(&self.store, &facts, Some(&"n0".into())).unwrap()
    }

    fn try_update(&self, service: &Service, spec: ServiceSpec) -> model::plan::WritePlan {
        let (id, version, spec) = (service.id.clone(), service.meta.version, spec.into());
        let (write, admin) = (
            Write::UpdateService { id, version, spec },
            Grant::of(UserRole::Admin),
        );
        let warn = |_: &Store, after: &mut Store, plan: &mut model::plan::WritePlan| {
            problems::of_dry_run(after, &admin, &write, plan);
        };
        let (state, limits) = (self.store.clone(), Limits::default());
        crate::plan_as(
            &model::Actor::new("ann", admin.clone()),
            |_| Ok(()),
            &warn,
            state,
            self.now,
            &limits,
            write.clone(),
        )
        .unwrap()
    }
}

const SMALL: Shape = Shape {
    nodes: 3,
    services: 1,
    replicas: 3,
    lists: 1,
    volumes: Volumes::Shared,
};

/// `larger` has four times one size. A square would cost up to 16 times as much.
fn assert_proportional(small: Shape, larger: Shape) {
    use Volumes::*;
    let mut excess = Vec::new();
    for volumes in [Shared, PerSlot, Protected, Unplaced] {
        let [before, after] = [small, larger].map(|it| Shape { volumes, ..it }.work());
        for ((name, before), (_, after)) in before.into_iter().zip(after) {
            // Each claim of a group stores the names of all, which is why groups have a limit.
            let has_groups = volumes == Protected && larger.lists > small.lists;
            let counts = before
                .into_iter()
                .zip(after)
                .take(if has_groups { 1 } else { 2 });
            let mut counts = counts.map(|(before, after)| after as f64 / before as f64);
            if counts.any(|factor| factor > 5.5) {
                excess.push(format!("{name} with {volumes:?}: {before:?} to {after:?}"));
            }
        }
    }
    assert!(excess.is_empty(), "{excess:#?}");
}

#[test]
fn work_grows_in_proportion_to_the_lists_up_to_all_their_limits() {
    let small = Shape {
        lists: 16,
        replicas: 2,
        nodes: 2,
        ..SMALL
    };
    assert_proportional(small, Shape { lists: 64, ..small });
}

#[test]
fn work_grows_in_proportion_to_the_replicas() {
    assert_proportional(
        Shape {
            replicas: 24,
            ..SMALL
        },
        Shape {
            replicas: 96,
            ..SMALL
        },
    );
}

#[test]
fn work_grows_in_proportion_to_the_services_of_a_stack() {
    assert_proportional(
        Shape {
            services: 6,
            ..SMALL
        },
        Shape {
            services: 24,
            ..SMALL
        },
    );
}

#[test]
fn work_grows_in_proportion_to_the_nodes() {
    let small = Shape {
        nodes: 8,
        replicas: 8,
        ..SMALL
    };
    assert_proportional(small, Shape { nodes: 32, ..small });
}

#[test]
fn tasks_that_wait_alike_share_one_search_of_the_nodes() {
    let mut h = swarm(100);
    let spec = on(&with_volumes("db", 500, 1, PER_SLOT), "none");
    let [steps, _] = h.count(&|h| drop(h.start(spec.clone())));
    assert!(
        h.store
            .tasks()
            .all(|it| it.status.error.contains("on 100 nodes"))
    );
    assert!(steps < 100 * 500, "{steps}");
}

#[test]
fn one_decision_searches_the_nodes_for_a_limited_number_of_tasks() {
    let mut h = swarm(100);
    let spec = changed(&with_volumes("db", 100, 1, PER_SLOT), |task| {
        task.placement = Some(Placement {
            constraints: vec!["node.role==worker".into(); 256],
            ..Placement::default()
        });
    });
    let id = h.create(spec);
    while h.store.claims().len() == 0 {
        assert!(h.commit());
    }
    assert!(h.store.claims().len() < 100);
    h.settle();
    assert_eq!((h.running(&id).len(), h.spread(&id).len()), (100, 100));
}

#[test]
fn services_that_wait_for_the_same_one_share_one_look_at_its_tasks() {
    let mut h = swarm(1);
    h.start(on(&replicated("db", 500), "none"));
    for n in 0..50 {
        let (service, condition) = ("db".into(), Condition::Healthy);
        let mut spec = replicated(&format!("web{n}"), 1);
        spec.depends_on.push(Dependency { service, condition });
        h.start(spec);
    }
    let [steps, _] = h.count(&|h| {
        h.step(Input::LostLeadership);
        h.step(Input::BecameLeader);
    });
    assert!((500..50 * 500 / 4).contains(&steps), "{steps}");
}
