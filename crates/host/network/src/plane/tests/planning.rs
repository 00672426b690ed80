//! An incrementally updated plan equals one computed from scratch.

use super::super::plan::HostPlan;
use super::super::planner::Planner;
use super::super::view::{View, Views};
use super::hosts::address_of_host;
use model::NetworkId;
use model::network::{Fact, FactKey, Facts, MemberFact, Port, Protocol, PublishMode, ServiceFact};
use model::service::EndpointMode;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The number of steps, each with one message of facts.
const STEPS: usize = 1000;
const LOCAL_NODE: &str = "node1";

/// A deterministic pseudo-random generator (Knuth's).
struct Rng(u64);

impl Rng {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % end
    }
}

/// One network of each kind.
fn networks() -> [Fact; 3] {
    let keys = [(1, [1; 32]), (2, [2; 32])];
    let facts = [
        super::Facts::ingress("10.0.0.0/24"),
        super::Facts::network("net1", "10.0.1.0/24"),
        super::Facts::encrypted("net2", "10.0.2.0/24", &keys),
    ];
    facts.map(|facts| facts.all()[0].put[0].clone())
}

fn address(network: usize, number: u64) -> IpAddr {
    let number = u8::try_from(number).unwrap();
    IpAddr::from([10, 0, u8::try_from(network).unwrap(), number])
}

fn any_fact(rng: &mut Rng) -> Fact {
    let networks = networks();
    let position = usize::try_from(rng.below(3)).unwrap();
    let network = networks[position].key().network().clone();
    let service = rng.below(5);
    match rng.below(8) {
        0 => networks[position].clone(),
        1 | 2 => Fact::Service(Arc::new(ServiceFact {
            service: format!("service{service}").into(),
            network,
            // Some services share a name.
            names: vec![format!("Web{service}"), format!("alias{}", rng.below(3))],
            mode: match rng.below(2) {
                0 => EndpointMode::Vip,
                _ => EndpointMode::DnsRr,
            },
            addresses: vec![address(position, 200 + service)],
            ports: vec![Port {
                name: "http".to_owned(),
                protocol: Protocol::Tcp,
                target: 80,
                published: 8080,
                mode: PublishMode::Ingress,
                address: None,
            }],
            routed_ports: Vec::new(),
            expects_task: rng.below(2) == 0,
            task_ports: vec![model::network::TaskPorts {
                tasks: vec![format!("task{}", rng.below(20)).into()],
                ports: Vec::new(),
            }],
        })),
        kind => {
            let (task, host) = (rng.below(20), rng.below(3));
            let is_host = kind == 3;
            let node = format!("node{host}");
            Fact::Member(Arc::new(MemberFact {
                task: if is_host {
                    node.as_str().into()
                } else {
                    format!("task{task}").into()
                },
                network,
                service: match is_host {
                    true => "".into(),
                    false => format!("service{}", task % 5).into(),
                },
                names: if is_host {
                    Vec::new()
                } else {
                    vec![format!("task{task}")]
                },
                addresses: vec![address(
                    position,
                    if is_host { 100 + host } else { task + 2 },
                )],
                node: node.into(),
                host: address_of_host(u8::try_from(host).unwrap()),
                sends_from_host: true,
                tunnel_key: (rng.below(2) == 0).then_some([u8::try_from(host).unwrap(); 32]),
                serves: !is_host && rng.below(2) == 0,
                starts: !is_host && rng.below(2) == 0,
            }))
        }
    }
}

fn from_scratch(known: &BTreeMap<FactKey, Fact>) -> HostPlan {
    let mut planner = Planner::new(LOCAL_NODE.into());
    planner.learn(Facts {
        complete: true,
        put: known.values().cloned().collect(),
        ..Facts::default()
    });
    planner.plan().clone()
}

#[test]
fn an_updated_plan_equals_a_new_one() {
    let mut rng = Rng(1);
    let (mut planner, mut views) = (Planner::new(LOCAL_NODE.into()), Views::default());
    let on: Vec<NetworkId> = vec!["net2".into(), "net1".into()];
    let mut known = BTreeMap::new();
    // Views are only renewed while they are held.
    let mut held = Vec::new();
    let mut most = 0;
    for step in 0..STEPS {
        let put: Vec<Fact> = (0..rng.below(4)).map(|_| any_fact(&mut rng)).collect();
        let removed = (0..rng.below(3)).map(|_| any_fact(&mut rng).key());
        let facts = Facts {
            removed: removed.collect(),
            // Occasionally the leader sends a complete set of facts.
            complete: rng.below(50) == 0,
            put,
            ..Facts::default()
        };
        facts.clone().update(&mut known);
        planner.learn(facts);
        let expected = from_scratch(&known);
        assert_eq!(*planner.plan(), expected, "step {step}");
        views.renew(planner.plan());
        let new = views.of(planner.plan(), on.clone());
        // The members of a service may be numbered differently.
        let expected = View::new(&expected, &on);
        let seen = |view: &View| (view.zone.clone(), view.mesh.clone());
        assert_eq!(seen(&new), seen(&expected), "step {step}");
        let names = new
            .zone
            .0
            .iter()
            .map(|names| names.addresses.iter().count());
        most = most.max(names.sum());
        held = vec![new];
    }
    assert!(most > 20 && !held.is_empty(), "{most} names");
}

#[test]
fn a_reassigned_address_survives_the_removal_of_its_old_owner() {
    let network = super::Facts::network("net1", "10.0.1.0/24");
    let first = network.clone().client("a", "10.0.1.2", 2);
    let second = network.clone().member("b", "10.0.1.2", 3);
    let mut planner = Planner::new(LOCAL_NODE.into());
    let [all] = first.all();
    planner.learn(all);
    let [all] = second.all();
    let [gone] = first.all();
    let is_member = |fact: &&Fact| matches!(fact, Fact::Member(_));
    planner.learn(Facts {
        complete: false,
        ..all
    });
    planner.learn(Facts {
        removed: gone.put.iter().filter(is_member).map(Fact::key).collect(),
        ..Facts::default()
    });
    assert_eq!(*planner.plan(), second.plan(1));
}

#[test]
fn starting_tasks_get_connections_only_while_none_serves() {
    let both = super::Facts::network("net1", "10.0.1.0/24")
        .service("10.0.1.9")
        .member("a", "10.0.1.2", 1)
        .member("b", "10.0.1.3", 2);
    let mut planner = Planner::new(LOCAL_NODE.into());
    let mut reached = |facts: super::Facts| {
        let [all] = facts.all();
        planner.learn(all);
        let segment = &planner.plan().networks[&NetworkId::from("net1")];
        let sorted = |bag: Option<&crate::Bag<IpAddr>>| {
            let mut all = Vec::from_iter(bag.unwrap().iter().copied());
            all.sort();
            all
        };
        (
            sorted(segment.services.get(&address(1, 9))),
            sorted(segment.names.addresses.get("tasks.web")),
        )
    };
    let [a, b] = [address(1, 2), address(1, 3)];
    let starting = both.clone().starting("a").starting("b");
    assert_eq!(reached(starting), (vec![a, b], vec![]));
    assert_eq!(reached(both.clone().starting("a")), (vec![b], vec![b]));
    let replaced = both.clone().starting("a").stopping("b");
    assert_eq!(reached(replaced), (vec![a], vec![]));
    assert_eq!(reached(both.stopping("a").stopping("b")), (vec![], vec![]));
}
