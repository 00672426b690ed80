//! Seeded histories that cross all changes of a protected stack with each other, and with faults in the middle.
//!
//! The store, the leader and the steps of restores are real. Hosts copy at once, and their data is known by its marks.

mod hosts;

use super::one_host::{SYNC, listing, member};
use super::*;
use model::Task;
use model::stack::{DeployedService, StackAction, StackDeploy, StackWrite};
use proptest::prelude::*;

const NODES: [&str; 3] = ["a", "b", "c"];
/// The seconds in which a step ends, also with a failover and a move after it.
const REST: u32 = 70;

#[derive(Clone, Copy, Debug)]
enum Step {
    /// A deploy gives `db` a second volume, or takes it away.
    Wal,
    /// It gives `web` another volume, or none.
    WebVolume(&'static str),
    /// It adds or prunes a service with a volume.
    Cache,
    /// It renames the database's service.
    Rename,
    /// An atomic one fails, after it has given `web` a new volume.
    FailedDeploy,
    ForcedUpdate,
    Scale,
    RollBackService,
    RollBackStack,
    RemoveAndDeploy,
    Restore,
    Undo,
    Move(usize),
    Nothing,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    None,
    Leader,
    /// The stack's host is lost, and returns after the step.
    Host,
}

struct World {
    s: Swarm,
    hosts: hosts::Hosts,
}

fn service(name: &str, volumes: &str) -> ServiceSpec {
    labelled(member(name, volumes), SYNC)
}

impl World {
    fn new() -> World {
        let mut s = Swarm::for_stacks();
        let format = model::feature::Release::CURRENT.format();
        s.h.write(vec![Change::RaiseFormat { format }]);
        (s.edit, s.may_conflict) = (listing, true);
        for node in NODES {
            s.h.agents.get_mut(node).unwrap().missing_image = Some("bad");
            s.h.has(node, &[]);
        }
        s.stack(&[service("db", "data"), service("web", "uploads")]);
        s.pass(30);
        let hosts = hosts::Hosts::default();
        World { s, hosts }
    }

    fn specs(&self) -> Vec<ServiceSpec> {
        let all = self
            .s
            .h
            .store
            .services()
            .filter(|it| !it.handover.is_leaving);
        all.map(|it| ServiceSpec::clone(&it.spec)).collect()
    }

    /// A refusal is an outcome like any other.
    fn ask(&mut self, risks: &[Risk], action: StackAction) {
        let after = self.s.h.store.stack("shop").map_or(0, |it| it.number());
        let name = "shop".into();
        let write = Write::Stack(StackWrite {
            name,
            after,
            action,
        });
        self.s.h.execute_accepting(risks, write).ok();
    }

    fn deploy(&mut self, specs: Vec<ServiceSpec>, remove: &[&str], timeout: Option<Duration>) {
        let store = &self.s.h.store;
        let services = specs.into_iter().map(|spec| DeployedService {
            version: (store.service_by_name(&spec.name)).map_or(0, |it| it.meta.version),
            spec: Arc::new(spec),
        });
        let plan = StackDeploy {
            source: Default::default(),
            remove: remove.iter().map(|it| (*it).into()).collect(),
            services: services.collect(),
            timeout,
        };
        self.ask(&[], StackAction::Deploy(plan));
    }

    fn begin(&mut self, step: Step) {
        let specs = self.specs();
        let db = specs.iter().find(|it| it.name.starts_with("db")).unwrap();
        let stored = Arc::clone(self.s.h.store.service_by_name(&db.name).unwrap());
        let has_wal = db.task.container.mounts.len() > 1;
        let volumes = |has_wal| if has_wal { "data wal" } else { "data" };
        match step {
            Step::Wal => self.deploy(vec![service(&db.name, volumes(!has_wal))], &[], None),
            Step::WebVolume(volume) => self.deploy(vec![service("web", volume)], &[], None),
            Step::Cache if specs.iter().any(|it| it.name == "cache") => {
                self.deploy(Vec::new(), &["cache"], None)
            }
            Step::Cache => self.deploy(vec![service("cache", "cache")], &[], None),
            Step::Rename => {
                let name = if db.name == "db" { "db2" } else { "db" };
                self.deploy(vec![service(name, volumes(has_wal))], &[&db.name], None);
            }
            Step::FailedDeploy => {
                let bad = changed(&service("web", "next"), |it| {
                    it.container.image = "bad".into()
                });
                self.deploy(vec![bad], &[], Some(SECOND * 20));
            }
            Step::ForcedUpdate => {
                self.s
                    .h
                    .update(&stored.id, changed(db, |it| it.force_update += 1))
                    .ok();
            }
            Step::Scale => {
                let mode = Mode::Replicated { replicas: Some(2) };
                self.s
                    .h
                    .update(&stored.id, ServiceSpec { mode, ..db.clone() })
                    .unwrap_err();
            }
            Step::RollBackService => {
                let (id, version) = (stored.id.clone(), stored.meta.version);
                self.s
                    .h
                    .execute(Write::RollbackService {
                        id,
                        version,
                        to: None,
                    })
                    .ok();
            }
            Step::RollBackStack => {
                let stack = self.s.h.store.stack("shop").unwrap();
                let to = stack.rollback_target().map_or(0, |it| it.number);
                self.ask(&[Risk::OtherVolumes], StackAction::Rollback(to));
            }
            Step::RemoveAndDeploy => {
                for id in Vec::from_iter(self.s.h.store.services().map(|it| it.id.clone())) {
                    self.s.h.execute(Write::RemoveService(id)).unwrap();
                }
                self.pass(5, false);
                self.deploy(specs, &[], None);
            }
            Step::Restore => self.begin_restore(),
            Step::Undo => self.begin_undo(),
            Step::Move(to) => drop(self.s.h.ask_move("data", Some(NODES[to]))),
            Step::Nothing => {}
        }
    }

    fn mounted(&self) -> BTreeSet<String> {
        let specs = self.specs().into_iter();
        let mounts = specs.flat_map(|it| it.task.container.mounts.clone());
        mounts.map(|it| it.source).collect()
    }

    /// The mounted volumes that have a standby with every write.
    fn in_step(&self) -> BTreeSet<String> {
        let mut all = self.mounted();
        all.retain(|volume| {
            let state = self
                .s
                .h
                .store
                .claim(volume)
                .and_then(|it| it.standbys.as_ref());
            state.is_some_and(|it| it.members.iter().any(|member| it.lists(member)))
        });
        all
    }

    fn pass(&mut self, seconds: u32, keeps_standbys: bool) {
        for _ in 0..seconds {
            let before = self.in_step();
            let claims = Vec::from_iter(self.s.h.store.claims().cloned());
            self.s.pass(1);
            self.finish_moves();
            claims.iter().for_each(|it| self.check_data(it));
            self.advance_restore();
            self.check_writers();
            let lost = &(&before & &self.mounted()) - &self.in_step();
            assert!(
                !keeps_standbys || lost.is_empty(),
                "{lost:?} have lost their standby"
            );
        }
    }

    /// Apart from a restore, a used volume is only ever replaced by a copy that has all its writes.
    fn check_data(&self, old: &Claim) {
        let new = self.s.h.store.claim(&old.volume);
        if old.state == model::ClaimState::New || new.is_some_and(|it| it.mark == old.mark) {
            return;
        }
        let new = new.expect("a used volume keeps its claim");
        assert!(new.follows.contains(&old.mark.to_string()), "{new:?}");
        let failover = new.standbys.iter().flat_map(|it| &it.failover);
        for failover in failover.filter(|it| it.id.as_str() == new.mark.as_str()) {
            assert_eq!(failover.age, Some(Duration::ZERO), "{}", new.volume);
        }
    }

    fn check_writers(&self) {
        let h = &self.s.h;
        let is_up = |task: &Task| task.node.iter().all(|it| !h.agents[it.as_str()].silent);
        let tasks = h
            .store
            .tasks()
            .filter(|it| it.status.state == TaskState::Running && is_up(it));
        let mut written = BTreeSet::new();
        for mount in tasks.flat_map(|it| &it.spec.container.mounts) {
            assert!(
                written.insert(&mount.source),
                "{} has two writers",
                mount.source
            );
        }
    }

    fn check_whole(&self) {
        let names = Vec::from_iter(self.specs().into_iter().map(|it| it.name)).join(" ");
        let (hosts, own) = (self.s.hosts(&names), self.s.claim().node.as_str());
        let store = &self.s.h.store;
        let reasons = Vec::from_iter(store.services().map(|it| self.s.h.reason(&it.id)));
        let state = format!("{names}: {hosts:?}, {reasons:?}, {}", self.s.groups());
        assert!(hosts.split(' ').all(|it| it == own), "{state}");
        assert_eq!(store.stack("shop").unwrap().open_restore(), None);
        assert_eq!(self.in_step(), self.mounted(), "{state}");
    }

    fn run(&mut self, step: Step, fault: Fault, delay: u32) {
        let is_gentle = fault != Fault::Host
            && !matches!(
                step,
                Step::Restore | Step::Undo | Step::Move(_) | Step::RemoveAndDeploy
            );
        self.begin(step);
        self.pass(delay, is_gentle);
        let host = self.s.claim().node.to_string();
        match fault {
            Fault::None => {}
            Fault::Leader => self.elect(),
            Fault::Host => {
                self.s.h.agents.get_mut(host.as_str()).unwrap().silent = true;
                self.pass(REST, false);
                self.s.h.reconnect(&host);
            }
        }
        self.pass(REST, is_gentle);
        self.check_whole();
    }

    fn elect(&mut self) {
        self.s.h.step(Input::LostLeadership);
        self.s.h.step(Input::BecameLeader);
        (self.s.coordinator, self.s.now) = (Coordinator::default(), Duration::ZERO);
        NODES.iter().for_each(|it| self.s.h.connect(&(*it).into()));
    }
}

fn histories() -> impl Strategy<Value = Vec<(Step, Fault, u32)>> {
    use Step::*;
    let mut steps = vec![
        Wal,
        Cache,
        Rename,
        FailedDeploy,
        ForcedUpdate,
        Scale,
        RollBackService,
    ];
    steps.extend([RollBackStack, RemoveAndDeploy, Restore, Undo, Nothing]);
    steps.extend(["uploads", "media", ""].map(WebVolume));
    steps.extend([0, 1, 2].map(Move));
    let faults = vec![Fault::None, Fault::None, Fault::Leader, Fault::Host];
    let step = (
        proptest::sample::select(steps),
        proptest::sample::select(faults),
        0..8u32,
    );
    proptest::collection::vec(step, 1..8)
}

proptest! {
    // A history takes half a second.
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 3))]

    #[test]
    fn a_stack_stays_whole_and_keeps_its_data(history in histories()) {
        let mut world = World::new();
        for (step, fault, delay) in history {
            world.run(step, fault, delay);
        }
    }
}

#[test]
fn an_undo_ends_without_a_change_if_a_failover_would_let_it_split_the_stack() {
    let mut world = World::new();
    for step in [Step::Wal, Step::Restore, Step::WebVolume("media")] {
        world.run(step, Fault::None, 0);
    }
    world.run(Step::Undo, Fault::Host, 0);
    let undo = world
        .s
        .h
        .store
        .stack("shop")
        .unwrap()
        .restore
        .clone()
        .unwrap();
    assert!(undo.obstacle.contains("media would stay"), "{undo:?}");
}
