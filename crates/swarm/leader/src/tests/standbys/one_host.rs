//! A stack that runs on one host, and leaves it as a whole.

use super::*;
use model::Availability;
use model::actor::STACK_LABEL;
use model::network::{Port, Protocol, PublishMode};
use model::service::{EndpointSpec, UpdateConfig, UpdateOrder};
use model::stack::{DeployedService, StackAction, StackDeploy, StackWrite};
use model::task::ResourceRequirements;
use model::volume::standby::{InStep, Served};
use notation::mounts::{HOST_LABEL, PROTECTED_LABEL, SHARED_HOST};

pub(super) const SYNC: &str = "sync=write,failover=auto";

/// A service of the stack `shop`, as a deploy labels it.
pub(super) fn member(name: &str, volumes: &str) -> ServiceSpec {
    let mut spec = replicated(name, 1);
    for volume in volumes.split_whitespace() {
        spec = labelled(mounting(&spec, volume, false), AUTO);
    }
    let labels = [
        (STACK_LABEL, "shop"),
        (PROTECTED_LABEL, "true"),
        (HOST_LABEL, SHARED_HOST),
    ];
    (spec.labels).extend(labels.map(|(key, value)| (key.into(), value.into())));
    spec
}

fn shop() -> Vec<ServiceSpec> {
    let all = [
        ("proxy", ""),
        ("db", "data"),
        ("web", "uploads"),
        ("worker", ""),
    ];
    all.map(|(name, volumes)| member(name, volumes)).into()
}

pub(super) fn spread(mut spec: ServiceSpec) -> ServiceSpec {
    spec.labels.remove(HOST_LABEL);
    spec
}

/// It reserves this share of a host's processors.
fn reserving(spec: ServiceSpec, percent: i64) -> ServiceSpec {
    changed(&spec, |task| {
        task.resources = Some(ResourceRequirements {
            reservations: Some(Resources {
                nano_cpus: 640_000_000 * percent,
                memory_bytes: 0,
            }),
            ..ResourceRequirements::default()
        });
    })
}

/// All copies are large, and each server asks to have its standbys listed.
fn large(node: &str, orders: &Orders, report: &mut Report) -> bool {
    let snapshots = report.copies.iter_mut().flat_map(|it| &mut it.snapshot);
    snapshots.for_each(|it| it.bytes = 1 << 40);
    listing(node, orders, report)
}

/// Each server asks to have its standbys listed.
pub(super) fn listing(_: &str, orders: &Orders, report: &mut Report) -> bool {
    report.served = Vec::from_iter(orders.serve.iter().map(|it| Served {
        volume: it.volume.clone(),
        wait_reason: String::new(),
        request: (it.list.standbys != it.members).then(|| InStep {
            standbys: it.members.clone(),
            ..it.list.clone()
        }),
    }));
    true
}

impl Swarm {
    pub(super) fn for_stacks() -> Swarm {
        let mut h = Harness::new(&["a", "b", "c"]);
        h.set_volume_claims(true).unwrap();
        Swarm::around(h, "".into())
    }

    pub(super) fn try_stack(&mut self, specs: &[ServiceSpec]) -> Result<(), String> {
        let store = &self.h.store;
        let services = specs.iter().map(|spec| DeployedService {
            version: (store.service_by_name(&spec.name)).map_or(0, |it| it.meta.version),
            spec: Arc::new(spec.clone()),
        });
        let write = Write::Stack(StackWrite {
            name: "shop".into(),
            after: store.stack("shop").map_or(0, |it| it.number()),
            action: StackAction::Deploy(StackDeploy {
                may_return: false,
                source: Default::default(),
                remove: Vec::new(),
                services: services.collect(),
                timeout: None,
            }),
        });
        self.h.execute(write).map_err(|it| it.to_string())?;
        self.h.settle();
        Ok(())
    }

    pub(super) fn stack(&mut self, specs: &[ServiceSpec]) {
        self.try_stack(specs).unwrap();
        self.pass(15);
    }

    fn id(&self, service: &str) -> ServiceId {
        self.h.store.service_by_name(service).unwrap().id.clone()
    }

    /// The nodes of the running tasks of these services, such as `a a bc`.
    pub(super) fn hosts(&self, services: &str) -> String {
        let of = |name| String::from_iter(self.h.spread(&self.id(name)).into_keys());
        Vec::from_iter(services.split_whitespace().map(of)).join(" ")
    }

    fn tasks(&self) -> BTreeSet<TaskId> {
        self.h.store.tasks().map(|it| it.id.clone()).collect()
    }

    /// Each group as its volumes, its primary and its standbys, such as `data+uploads:ab`.
    pub(super) fn groups(&self) -> String {
        let of = |claim: &Arc<Claim>| {
            let state = claim.standbys.as_ref()?;
            let standbys = String::from_iter(state.members.iter().map(|it| it.node.as_str()));
            Some(format!(
                "{}:{}{standbys}",
                state.volumes.join("+"),
                claim.node
            ))
        };
        let all = BTreeSet::from_iter(self.h.store.claims().filter_map(of));
        Vec::from_iter(all).join(" ")
    }

    /// Returns the volumes that have moved.
    fn move_to(&mut self, volume: &str, node: &str) -> String {
        assert_eq!(self.h.ask_move(volume, Some(node)), "");
        self.finish_moves(node)
    }

    pub(super) fn finish_moves(&mut self, node: &str) -> String {
        let moving = self.h.store.claims().filter(|it| it.moving().is_some());
        let volumes = Vec::from_iter(moving.map(|it| it.volume.clone()));
        for pass in [Pass::First, Pass::Last] {
            (volumes.iter()).for_each(|it| self.h.tell(node, it, copied(pass)));
        }
        self.pass(30);
        volumes.join("+")
    }
}

const ALL: &str = "proxy db web worker";

#[test]
fn a_stack_runs_moves_and_fails_over_as_one() {
    let mut s = Swarm::for_stacks();
    s.stack(&shop());
    assert_eq!(
        (s.hosts(ALL), s.groups()),
        ("a a a a".into(), "data+uploads:ab".into())
    );
    let effects = s.what_if().hosts.into_iter().flat_map(|it| it.effects);
    assert!(effects.into_iter().all(|it| !it.needs_person));
    assert_eq!(s.move_to("uploads", "c"), "data+uploads");
    assert_eq!(
        (s.hosts(ALL), s.groups()),
        ("c c c c".into(), "data+uploads:cb".into())
    );
    // The stateless tasks are replaced before the lease ends, and need no second task.
    let before = s.tasks().len();
    s.lose("c", 40);
    assert_eq!(
        (s.hosts(ALL), s.groups()),
        ("b b b b".into(), "data+uploads:ba".into())
    );
    assert_eq!(s.tasks().len(), before + 4);
}

#[test]
fn replicas_a_placement_and_other_standbys_are_left_alone() {
    let mut s = Swarm::for_stacks();
    let replicas = ServiceSpec {
        mode: replicated("", 3).mode,
        ..member("many", "")
    };
    let own = labelled(member("own", "files"), "copies=2");
    s.stack(&[
        member("db", "data"),
        replicas,
        on(&member("placed", "disk"), "c"),
        own,
    ]);
    assert_eq!(s.hosts("db many placed"), "a abc c");
    assert_eq!(s.groups(), "data:ab disk:c files:acb");
}

#[test]
fn a_job_that_claims_a_volume_first_does_so_on_the_stacks_host() {
    let mut s = Swarm::for_stacks();
    let job = |name, volume| ServiceSpec {
        mode: Mode::ReplicatedJob {
            max_concurrent: Some(1),
            total_completions: Some(1),
        },
        ..member(name, volume)
    };
    s.stack(&[vec![job("init", "data"), job("chown", "uploads")], shop()].concat());
    assert_eq!(
        (s.hosts(ALL), s.groups()),
        ("a a a a".into(), "data+uploads:ab".into())
    );
}

#[test]
fn a_stack_without_volumes_stays_together() {
    let mut s = Swarm::for_stacks();
    s.stack(&["x", "y", "z"].map(|name| member(name, "")));
    assert_eq!(s.hosts("x y z"), "a a a");
    s.h.set_availability("a", Availability::Drain);
    s.h.set_availability("a", Availability::Active);
    assert_eq!(s.hosts("x y z"), "b b b");
    s.h.cut_off("b");
    s.h.advance(SECOND * 30);
    assert_eq!(s.hosts("x y z"), "a a a");
    assert_eq!(s.groups(), "");
}

#[test]
fn a_start_first_update_on_a_hosts_port_runs_elsewhere_and_returns() {
    let mut s = Swarm::for_stacks();
    let mut proxy = member("proxy", "");
    proxy.update = Some(UpdateConfig {
        order: Some(UpdateOrder::StartFirst),
        ..proxy.update_config()
    });
    proxy.endpoint = Some(EndpointSpec {
        mode: None,
        ports: vec![Port {
            name: String::new(),
            protocol: Protocol::Tcp,
            target: 80,
            published: 8080,
            mode: PublishMode::Host,
            address: None,
        }],
    });
    s.stack(&[member("db", "data"), proxy.clone()]);
    let next = changed(&proxy, |it| it.container.image = "image:2".into());
    s.try_stack(&[next]).unwrap();
    assert_eq!(
        s.hosts("db proxy"),
        "a ab",
        "the old task stays during the trial"
    );
    s.pass(30);
    assert_eq!(s.hosts("db proxy"), "a a");
}

#[test]
fn a_stateless_service_that_lacks_room_runs_elsewhere_and_leaves_the_standby_its_room() {
    let mut s = Swarm::for_stacks();
    s.stack(&[reserving(member("db", "data"), 60)]);
    s.stack(&[reserving(member("web", ""), 60)]);
    assert_eq!(
        (s.hosts("db web"), s.groups()),
        ("a c".into(), "data:ab".into())
    );

    // The only host that is left has room for one of them.
    let mut s = Swarm::for_stacks();
    s.h.set_availability("c", Availability::Pause);
    s.stack(&[
        reserving(member("db", "data"), 40),
        reserving(member("web", ""), 40),
    ]);
    s.h.start(on(&reserving(replicated("other", 1), 40), "b"));
    s.lose("a", 40);
    assert_eq!(s.hosts("db web"), "b ");
}

#[test]
fn a_stateless_service_that_the_host_rejects_keeps_running_elsewhere() {
    let mut s = Swarm::for_stacks();
    let web = changed(&member("web", ""), |it| it.container.image = "rare".into());
    s.stack(&[member("db", "data"), web]);
    s.h.agents.get_mut("c").unwrap().missing_image = Some("rare");
    s.move_to("data", "c");
    assert_eq!(
        s.hosts("db web"),
        "c a",
        "it runs until a successor is prepared"
    );
    s.pass(120);
    let tasks = s.tasks();
    s.pass(600);
    assert_eq!((s.hosts("db web").len(), s.tasks()), (3, tasks));
}

#[test]
fn a_stack_that_is_too_large_is_refused_unless_it_is_spread() {
    let mut s = Swarm::for_stacks();
    let both = |percent| {
        [("db", "data"), ("web", "uploads")].map(|it| reserving(member(it.0, it.1), percent))
    };
    let refusal = s.try_stack(&both(60)).unwrap_err();
    assert!(
        refusal.contains("each host lacks") && refusal.ends_with("--spread"),
        "{refusal}"
    );
    // The first host has room for either, but not for both.
    s.h.start(on(&reserving(replicated("other", 1), 30), "a"));
    for node in ["b", "c"] {
        s.h.start(on(&replicated(node, 2), node));
    }
    s.stack(&both(40));
    assert_eq!(s.hosts("db web"), "b b");
    s.stack(&both(50));
    let refusal = s
        .try_stack(&[reserving(member("cache", "cache"), 1)])
        .unwrap_err();
    assert!(refusal.contains("its host host-b lacks"), "{refusal}");
    s.stack(&[spread(reserving(member("cache", "cache"), 1))]);
    assert_eq!(s.hosts("db web cache"), "b b a");
}

#[test]
fn an_existing_stack_stays_until_it_is_gathered() {
    let mut s = Swarm::for_stacks();
    s.stack(&Vec::from_iter(shop().into_iter().map(spread)));
    assert_eq!(s.hosts(ALL), "a b c a");
    let refusal = s
        .try_stack(&[spread(member("db", "data uploads"))])
        .unwrap_err();
    assert!(
        refusal.ends_with("'starling volume move uploads host-b'"),
        "{refusal}"
    );
    s.stack(&shop());
    assert_eq!(s.hosts(ALL), "b b c b");
    assert_eq!(s.move_to("uploads", "b"), "uploads");
    assert_eq!(s.hosts(ALL), "b b b b");
    assert!(s.groups().starts_with("data+uploads:b"), "{}", s.groups());
}

#[test]
fn the_history_tells_a_request_from_a_drain_and_from_a_volume_that_follows_its_stack() {
    let mut h = crate::tests::routing::newest(&["a", "b", "c"]);
    h.set_volume_claims(true).unwrap();
    let mut s = Swarm::around(h, "".into());
    s.stack(&Vec::from_iter(shop().into_iter().map(spread)));
    s.stack(&shop());
    s.move_to("uploads", "b");
    s.move_to("uploads", "c");
    assert_eq!(s.h.ask_move("uploads", Some("a")), "");
    s.h.set_availability("c", model::Availability::Drain);
    s.finish_moves("a");
    let causes = Vec::from_iter(s.h.store.relocations().map(|it| it.cause.name()));
    assert_eq!(causes, ["stack", "request", "request", "drain", "drain"]);
}

#[test]
fn a_new_volume_joins_a_small_group_with_rounds_at_once() {
    let mut s = Swarm::for_stacks();
    s.stack(&shop());
    s.stack(&[member("cache", "cache")]);
    assert_eq!(
        (s.hosts("cache"), s.groups()),
        ("a".into(), "cache+data+uploads:ac".into())
    );
}

#[test]
fn a_host_that_is_lost_before_a_new_volume_has_joined_leaves_the_others_their_failover() {
    let mut s = Swarm::for_stacks();
    s.stack(&shop());
    s.is_intact = false;
    s.pass(1);
    s.stack(&[member("cache", "cache")]);
    s.lose("a", 40);
    assert_eq!(s.hosts(ALL), "b b b b");
}

#[test]
fn a_large_group_keeps_its_standby_and_fails_over_with_the_new_volume() {
    let sync = |spec| labelled(spec, SYNC);
    for (first, then) in [
        (member("db", "data"), member("web", "cache")),
        (sync(member("db", "data")), sync(member("db", "data cache"))),
    ] {
        let mut s = Swarm::for_stacks();
        s.edit = large;
        s.stack(&[first]);
        let members = s.state().members.clone();
        s.stack(&[then]);
        assert_eq!(
            (s.groups(), &s.state().members),
            ("cache:ab data:ab".into(), &members)
        );
        // The large copy takes longer to reserve.
        s.edit = |node, orders, report| {
            let slow = orders.standbys.iter().find(|it| it.volumes == ["data"]);
            for copy in &mut report.copies {
                (copy.reserved_for).take_if(|_| slow.is_some_and(|it| it.primary.copy == copy.id));
            }
            large(node, orders, report)
        };
        s.lose("a", 30);
        assert_eq!(s.groups(), "cache:ab data:ab");
        s.edit = large;
        s.pass(10);
        assert_eq!(
            (s.hosts("db"), s.groups()),
            ("b".into(), "cache+data:bc".into())
        );
    }
}

#[test]
fn a_large_group_keeps_its_standby_when_a_volume_leaves_the_stack() {
    let scaled = ServiceSpec {
        mode: replicated("", 2).mode,
        ..member("web", "uploads")
    };
    for web in [scaled, member("web", "")] {
        let mut s = Swarm::for_stacks();
        s.edit = large;
        s.stack(&shop());
        let members = s.state().members.clone();
        s.stack(std::slice::from_ref(&web));
        assert_eq!(
            (s.groups(), &s.state().members),
            ("data+uploads:ab".into(), &members)
        );
        assert_eq!(
            scheduler::tied_volumes(&s.h.store, &[s.h.store.claim("data").unwrap()]).len(),
            2
        );
        s.lose("a", 40);
        assert_eq!(s.hosts("db web"), "b b");

        let mut s = Swarm::for_stacks();
        s.stack(&shop());
        s.stack(&[web]);
        assert!(
            s.groups().starts_with("data:a"),
            "a small one is copied again"
        );
    }
    // No other host could run it, and that must not cost the database its failover.
    let mut s = Swarm::for_stacks();
    s.edit = large;
    s.stack(&shop());
    s.stack(&[on(&member("web", "uploads"), "a")]);
    s.lose("a", 40);
    assert_eq!(s.hosts("db").len(), 1);
}

#[test]
fn a_volume_that_another_stack_reads_keeps_both_together() {
    let mut s = Swarm::for_stacks();
    s.stack(&shop());
    let mut reader = mounting(&member("blog", "posts"), "uploads", true);
    reader.labels.insert(STACK_LABEL.into(), "blog".into());
    s.h.create(reader);
    s.pass(30);
    assert!(
        s.groups().starts_with("data+posts+uploads:a"),
        "{}",
        s.groups()
    );
}

#[test]
fn a_service_without_a_label_keeps_its_host_name_while_it_has_no_replica() {
    let mut s = Swarm::for_stacks();
    s.stack(&shop());
    let name = |s: &Swarm| {
        let task = s.h.running(&s.id("db")).pop_first().unwrap();
        model::stack::host_name::of_task(s.h.store.task(&task).unwrap(), None)
    };
    let id = s.h.running(&s.id("db")).pop_first().unwrap();
    let mut status = s.h.store.task(&id).unwrap().status.clone();
    status.container.get_or_insert_default().id = "0123456789abcdef".into();
    s.h.write(vec![Change::SetTaskStatus { id, status }]);
    for replicas in [0, 1] {
        let spec = ServiceSpec {
            mode: replicated("", replicas).mode,
            ..(*s.h.store.service(&s.id("db")).unwrap().spec).clone()
        };
        s.h.update(&s.id("db"), spec).unwrap();
        s.pass(60);
    }
    assert_eq!(name(&s).unwrap(), "0123456789ab");
}

#[test]
fn with_rounds_the_volumes_of_one_service_always_share_their_snapshot() {
    let mut s = Swarm::for_stacks();
    s.edit = large;
    s.stack(&[member("db", "data")]);
    s.stack(&[member("db", "data log")]);
    assert_eq!(s.groups(), "data+log:ac");
}

#[test]
fn what_if_needs_a_person_while_a_protected_service_does_not_run() {
    let needs_person = |s: &Swarm| {
        let mut effects = s.what_if().hosts.into_iter().flat_map(|it| it.effects);
        effects
            .find(|it| it.needs_person)
            .map(|it| format!("{}: {}", it.name, it.reason))
    };
    let mut s = Swarm::for_stacks();
    s.stack(&shop());
    s.h.start(on(&replicated("unprotected", 1), "none"));
    assert_eq!(needs_person(&s), None);
    s.stack(&[on(&member("lost", ""), "none")]);
    let found = needs_person(&s).unwrap();
    assert!(
        found.starts_with("lost: it does not run even now: no suitable node"),
        "{found}"
    );
    s.stack(&[member("lost", "")]);
    assert_eq!(needs_person(&s), None);

    // A task that has only just replaced a failed one may be the next to crash.
    let id = s.h.running(&s.id("proxy")).pop_first().unwrap();
    let status = TaskStatus::new(TaskState::Failed, s.h.now, "failed");
    s.h.write(vec![Change::SetTaskStatus { id, status }]);
    s.pass(7);
    assert_eq!(s.hosts("proxy"), "a");
    assert!(needs_person(&s).is_some_and(|it| it.starts_with("proxy: ")));
    s.pass(5);
    assert_eq!(needs_person(&s), None);
}
