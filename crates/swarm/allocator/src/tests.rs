use super::*;
use model::cluster::{JoinSecret, NetworkDefaults, RootCa};
use model::dependency::{Condition, Dependency};
use model::network::{Attachment, Port, Protocol, PublishMode, SubnetSpec};
use model::service::{EndpointSpec, Mode, RevisionCause};
use model::task::NetworkAttachment;
use model::{
    Cluster, ClusterSpec, DesiredState, Meta, NetworkSpec, NewTask, Node, Proposal, Role,
    ServiceId, ServiceSpec, TaskId, TaskSpec,
};
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::sync::Arc;

const NOW: Timestamp = Timestamp(7);

#[track_caller]
fn apply(store: &mut Store, changes: Vec<Change>) {
    let index = store.index() + 1;
    let proposal = Proposal {
        request: None,
        at: NOW,
        changes,
    };
    let applied = store.apply(index, &[proposal]);
    assert_eq!(applied.outcomes, [Ok(())]);
}

fn service(id: &str, mode: Mode) -> Change {
    let spec = ServiceSpec {
        name: id.into(),
        mode,
        ..ServiceSpec::default()
    };
    Change::CreateService {
        id: id.into(),
        spec: Arc::new(spec),
    }
}

fn node(id: &str) -> Change {
    Change::CreateNode(Box::new(Node {
        certificate: None,
        copies: Default::default(),
        id: id.into(),
        meta: Meta::default(),
        spec: Default::default(),
        role: Role::Worker,
        description: None,
        status: Default::default(),
        manager: None,
    }))
}

fn task(id: &str, service: &str, slot: u64) -> Change {
    Change::CreateTask(NewTask {
        id: id.into(),
        service: ServiceId::from(service),
        spec_version: 1,
        slot,
        node: (slot == 0).then(|| "n".into()),
        desired: DesiredState::Running,
        start_after: None,
        restarts: vec![],
    })
}

fn decide(store: &Store, changes_per_decision: usize) -> Vec<Change> {
    let limits = Limits {
        changes_per_decision,
    };
    let mut memory = Memory::default();
    let mut ctx = Context {
        memory: &mut memory,
        now: NOW,
        limits: &limits,
    };
    reconcile(&mut ctx, store, &Dirty::default()).changes
}

#[test]
fn new_tasks_become_pending_up_to_the_decision_limit() {
    let mut store = Store::new();
    let mut changes = vec![service("s", Mode::default())];
    changes.extend((1..=5).map(|slot| task(&format!("t{slot}"), "s", slot)));
    changes.push(Change::SetDesired {
        id: "t5".into(),
        desired: DesiredState::Remove,
    });
    apply(&mut store, changes);
    for (decided, left) in [(3, 1), (1, 0), (0, 0)] {
        let changes = decide(&store, 3);
        assert_eq!(changes.len(), decided);
        apply(&mut store, changes);
        assert_eq!(store.new_tasks().len(), left);
    }
    let pending: Vec<_> = store.pending_tasks().map(|t| t.id.as_str()).collect();
    assert_eq!(
        pending,
        ["t1", "t2", "t3", "t4"],
        "an unwanted task is skipped"
    );
    let status = &store.task(&"t1".into()).expect("task").status;
    assert_eq!(status.message, "pending task scheduling");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]
    #[test]
    fn only_new_and_wanted_tasks_become_pending(
        slots in prop::collection::vec((any::<bool>(), 0..TaskState::ALL.len(), 0..4u8), 1..20),
        most in 1..6usize,
    ) {
        let mut store = Store::new();
        let mut changes = vec![service("s", Mode::default()), service("g", Mode::Global), node("n")];
        let mut expected = BTreeSet::new();
        for (number, (is_global, state, desired)) in slots.iter().enumerate() {
            let id = format!("t{number}");
            let slot = if *is_global && number < 2 { 0 } else { number as u64 + 1 };
            changes.push(task(&id, if slot == 0 { "g" } else { "s" }, slot));
            let state = TaskState::ALL[*state];
            // A task that was never scheduled is either waiting or in a terminal state.
            let may_be = state < TaskState::Assigned || state.is_terminal();
            if may_be && state != TaskState::New {
                changes.push(Change::SetTaskStatus {
                    id: id.as_str().into(),
                    status: TaskStatus::new(state, NOW, state.name()),
                });
            }
            let desired = [DesiredState::Running, DesiredState::Running, DesiredState::Shutdown, DesiredState::Remove][*desired as usize];
            changes.push(Change::SetDesired { id: id.as_str().into(), desired });
            let is_new = !may_be || state == TaskState::New;
            if is_new && desired == DesiredState::Running {
                expected.insert(TaskId::from(id));
            }
        }
        apply(&mut store, changes);
        let mut moved = BTreeSet::new();
        loop {
            let changes = decide(&store, most);
            prop_assert!(changes.len() <= most);
            if changes.is_empty() {
                break;
            }
            for change in &changes {
                let Change::SetTaskStatus { id, status } = change else {
                    panic!("{change:?}")
                };
                prop_assert_eq!(status.state, TaskState::Pending);
                prop_assert!(moved.insert(id.clone()), "{} became pending twice", id);
            }
            // This fails if the store rejects any change.
            apply(&mut store, changes);
        }
        prop_assert_eq!(moved, expected);
    }
}

/// A cluster with the network `shop` (four addresses for services and tasks) and a node.
fn with_network() -> Store {
    with_subnet("10.5.0.0/29", "10.5.0.6")
}

fn with_subnet(net: &str, gateway: &str) -> Store {
    let mut store = Store::new();
    let spec = NetworkSpec {
        name: "shop".into(),
        subnets: vec![SubnetSpec {
            net: net.parse().unwrap(),
            range: None,
            gateway: Some(gateway.parse().unwrap()),
        }],
        ..NetworkSpec::default()
    };
    let shop = network(&store, "shop".into(), Arc::new(spec)).unwrap();
    apply(
        &mut store,
        vec![Change::CreateNetwork(Box::new(shop)), node("n")],
    );
    store
}

/// A service on `shop` that publishes `ports`, for which the allocator picks the numbers.
fn on_network(id: &str, ports: Vec<Port>) -> Change {
    let attachment = NetworkAttachment {
        target: "shop".into(),
        ..Default::default()
    };
    let task = TaskSpec {
        networks: vec![attachment],
        ..TaskSpec::default()
    };
    let spec = ServiceSpec {
        name: id.into(),
        task: Arc::new(task),
        endpoint: Some(EndpointSpec { mode: None, ports }),
        ..ServiceSpec::default()
    };
    Change::CreateService {
        id: id.into(),
        spec: Arc::new(spec),
    }
}

fn settle(store: &mut Store) {
    let limits = Limits::default();
    let mut memory = Memory::default();
    let mut ctx = Context {
        memory: &mut memory,
        now: NOW,
        limits: &limits,
    };
    loop {
        let changes = reconcile(&mut ctx, store, &Dirty::everything()).changes;
        if changes.is_empty() {
            return;
        }
        apply(store, changes);
    }
}

fn addresses(attachments: &[Attachment]) -> Vec<String> {
    let all = attachments.iter().flat_map(|a| &a.addresses);
    all.map(ToString::to_string).collect()
}

/// Creates a service with this many tasks on `shop`, and allocates as many addresses as possible.
fn fill(store: &mut Store, tasks: u64) {
    apply(store, vec![on_network("web", vec![])]);
    let version = store.service(&"web".into()).unwrap().spec_version;
    let create = |slot: u64| match task(&format!("t{slot}"), "web", slot) {
        Change::CreateTask(new) => Change::CreateTask(NewTask {
            spec_version: version,
            ..new
        }),
        _ => unreachable!(),
    };
    apply(store, (1..=tasks).map(create).collect());
    settle(store);
}

#[test]
fn four_thousand_tasks_fit_on_a_network_of_4096_addresses() {
    let mut store = with_subnet("10.5.0.0/20", "10.5.0.1");
    fill(&mut store, 4000);
    let taken: BTreeSet<String> = store
        .tasks()
        .flat_map(|task| addresses(&task.attachments))
        .collect();
    assert_eq!(taken.len(), 4000);
}

#[test]
fn services_and_tasks_get_addresses_until_there_are_none() {
    let mut store = with_network();
    fill(&mut store, 5);
    let web = store.service(&"web".into()).unwrap();
    assert_eq!(addresses(&web.endpoint.addresses), ["10.5.0.1/29"]);
    let attachments = |id: &str| addresses(&store.task(&id.into()).unwrap().attachments);
    assert_eq!(attachments("t1"), ["10.5.0.2/29"]);
    assert_eq!(attachments("t4"), ["10.5.0.5/29"]);
    let waits = &store.task(&"t5".into()).unwrap().status;
    assert_eq!(waits.state, TaskState::New);
    assert!(
        waits.error.starts_with("no free address on network shop"),
        "{}",
        waits.error
    );
    // A task that ends releases its address to a waiting task.
    let failed = TaskStatus::new(TaskState::Failed, NOW, "failed");
    let change = Change::SetTaskStatus {
        id: "t2".into(),
        status: failed,
    };
    apply(&mut store, vec![change]);
    settle(&mut store);
    let taken = addresses(&store.task(&"t5".into()).unwrap().attachments);
    assert_eq!(taken, ["10.5.0.3/29"]);
}

#[test]
fn published_ports_are_allocated_once_and_kept() {
    let mut store = with_network();
    let ingress = NetworkSpec {
        name: "ingress".into(),
        ingress: true,
        ..NetworkSpec::default()
    };
    let ingress = network(&store, "ingress".into(), Arc::new(ingress)).unwrap();
    assert_eq!(ingress.subnets[0].net.to_string(), "10.255.0.0/16");
    let port = |target| Port {
        name: String::new(),
        protocol: Protocol::Tcp,
        target,
        published: 0,
        mode: PublishMode::Ingress,
        address: None,
    };
    let changes = vec![
        Change::CreateNetwork(Box::new(ingress)),
        on_network("a", vec![port(80), port(81)]),
        on_network("b", vec![port(80)]),
    ];
    apply(&mut store, changes);
    settle(&mut store);
    let published = |store: &Store, id: &str| {
        let service = store.service(&ServiceId::from(id)).unwrap();
        let ports = service.endpoint.ports.iter();
        ports.map(|port| port.published).collect::<Vec<_>>()
    };
    assert_eq!(published(&store, "a"), [30_000, 30_001]);
    assert_eq!(published(&store, "b"), [30_002]);
    let network = store.network(&"ingress".into()).unwrap();
    assert_eq!(network.hosts.len(), 1, "each host has an address there");
    settle(&mut store);
    assert_eq!(published(&store, "b"), [30_002]);
}

#[test]
fn a_held_update_does_not_change_the_endpoint() {
    let mut store = with_network();
    fill(&mut store, 1);
    let id = ServiceId::from("web");
    let before = store.service(&id).unwrap().clone();
    let on = Dependency {
        service: "migrate".into(),
        condition: Condition::Completed,
    };
    let spec = ServiceSpec {
        name: "web".into(),
        depends_on: vec![on],
        ..ServiceSpec::default()
    };
    let update = Change::UpdateService {
        id: id.clone(),
        if_version: before.meta.version,
        spec: Arc::new(spec),
        cause: RevisionCause::Update,
        status: None,
    };
    apply(&mut store, vec![update]);
    settle(&mut store);
    let held = store.service(&id).unwrap();
    assert_eq!(held.endpoint, before.endpoint);
    let release = Change::ReleaseService {
        id: id.clone(),
        if_spec_version: held.spec_version,
    };
    apply(&mut store, vec![release]);
    settle(&mut store);
    assert_eq!(store.service(&id).unwrap().endpoint.addresses, []);
}

#[test]
fn networks_do_not_overlap() {
    let store = with_network();
    let make = |subnet: Option<&str>, ipv6| {
        let subnets = subnet.map(|net| SubnetSpec {
            net: net.parse().unwrap(),
            range: None,
            gateway: None,
        });
        let spec = NetworkSpec {
            name: "n".into(),
            ipv6,
            subnets: subnets.into_iter().collect(),
            ..NetworkSpec::default()
        };
        network(&store, "n".into(), Arc::new(spec))
    };
    let new = make(None, true).unwrap();
    let nets: Vec<_> = new.subnets.iter().map(|s| s.net.to_string()).collect();
    assert_eq!(nets[0], "10.0.1.0/24");
    assert!(
        nets[1].starts_with("fd") && nets[1].ends_with("/64"),
        "{nets:?}"
    );
    assert_eq!(new.vni, 4097);
    assert_eq!(make(Some("10.5.0.0/16"), false), Err(NetworkError::Overlap));
    assert!(make(Some("10.6.0.0/16"), false).is_ok());
    let own = "172.18.4.0/24".parse().unwrap();
    assert_eq!(
        make(Some("172.18.4.0/24"), false),
        Err(NetworkError::Outside(own))
    );
}

#[test]
fn subnets_come_from_the_pools_of_the_cluster() {
    let mut store = Store::new();
    let networks = NetworkDefaults {
        pools: vec![
            "10.20.0.0/25".parse().unwrap(),
            "10.30.0.0/16".parse().unwrap(),
        ],
        subnet_size: 26,
        data_port: 7789,
    };
    let spec = ClusterSpec {
        networks,
        ..ClusterSpec::default()
    };
    let secret = || JoinSecret(String::new());
    let cluster = Cluster {
        trust: Default::default(),
        id: "c".into(),
        meta: Meta::default(),
        spec,
        ca: RootCa {
            cert_pem: String::new(),
            key_pem: String::new(),
        },
        users: Default::default(),
        backups: Default::default(),
        volume_backups: Default::default(),
        receivers: Vec::new(),
        reboots: Default::default(),
        encryption: Default::default(),
        routing: Default::default(),
        worker_token: secret(),
        manager_token: secret(),
        tokens: vec![],
    };
    apply(&mut store, vec![Change::CreateCluster(Box::new(cluster))]);
    let mut subnet = |name: &str, ingress| {
        let spec = NetworkSpec {
            name: name.into(),
            ingress,
            ..NetworkSpec::default()
        };
        let new = network(&store, name.into(), Arc::new(spec)).unwrap();
        assert_eq!(new.data_port, 7789);
        let subnet = new.subnets[0].net.to_string();
        apply(&mut store, vec![Change::CreateNetwork(Box::new(new))]);
        subnet
    };
    assert_eq!(subnet("ingress", true), "10.30.192.0/18");
    let others = ["a", "b", "c"].map(|name| subnet(name, false));
    assert_eq!(others, ["10.20.0.0/26", "10.20.0.64/26", "10.30.0.0/26"]);
}

#[test]
fn new_networks_avoid_the_routes_of_hosts_as_far_as_the_pool_allows() {
    let make = |store: &Store, ingress| {
        let spec = NetworkSpec {
            ingress,
            ..NetworkSpec::default()
        };
        network(store, "new".into(), Arc::new(spec)).unwrap()
    };
    for (routes, expected, hidden) in [
        ("192.168.0.0/16", ["10.0.1.0/24", "10.255.0.0/16"], None),
        (
            "10.0.1.0/24 10.0.2.50/32 10.255.3.0/24",
            ["10.0.3.0/24", "10.254.0.0/16"],
            None,
        ),
        (
            "10.0.0.0/16 10.0.0.1/32",
            ["10.1.0.0/24", "10.255.0.0/16"],
            None,
        ),
        (
            "10.0.0.0/8 10.0.1.0/24",
            ["10.0.2.0/24", "10.255.0.0/16"],
            Some("10.0.0.0/8"),
        ),
        (
            "10.0.0.0/9 10.128.0.0/9",
            ["10.0.1.0/24", "10.255.0.0/16"],
            Some("10.0.0.0/9"),
        ),
    ] {
        let mut store = Store::new();
        let earlier = make(&store, true);
        let description = Box::new(model::NodeDescription {
            routes: routes.split(' ').map(|it| it.parse().unwrap()).collect(),
            ..Default::default()
        });
        let id = "n".into();
        let describe = Change::SetNodeDescription { id, description };
        apply(&mut store, vec![node("n"), describe]);
        let made = [false, true].map(|ingress| make(&store, ingress));
        let subnets = made.each_ref().map(|it| it.subnets[0].net.to_string());
        assert_eq!(subnets, expected, "{routes}");
        let found = hidden_route(&store, &made[0]).map(|it| it.route.to_string());
        assert_eq!(found.as_deref(), hidden, "{routes}");
        let has_moved = made[1].subnets != earlier.subnets;
        assert_eq!(could_avoid_route(&store, &earlier), has_moved, "{routes}");
    }
}
