//! Reboots, with the leader's other loops. The tests play the hosts, and the simulator adds faults.

mod refusals;
mod starts;
mod superseded;
mod window;

use super::*;
use crate::reboots::{self, Action, Facts};
use model::Availability;
use model::node::ManagerStatus;
use model::reboot::{HostStatus, Options, RebootWrite, Run, Step};
use model::volume::moves::{News, Phase};

const NODES: [&str; 3] = ["a", "b", "c"];
const OPTIONS: Options = Options {
    accepts_pause: false,
    timeout: Duration::from_secs(60),
};
const PAUSING: Options = Options {
    accepts_pause: true,
    ..OPTIONS
};

/// Three managers, of which `c` leads. `db` is on `a` with a standby on `b`, and `web` has a task on each.
struct Site {
    s: Swarm,
    web: ServiceId,
    own: &'static str,
    took_office: Duration,
    hosts: BTreeMap<NodeId, HostStatus>,
    /// The managers that Raft does not reach, although their agents answer.
    unreached: &'static str,
    /// The seconds that a reboot takes.
    downtime: u32,
    /// The host that is off, and when it returns.
    away: Option<(NodeId, Duration)>,
    /// The hosts that have got an order.
    ordered: String,
}

impl Site {
    fn new() -> Site {
        let mut s = Swarm::with(AUTO);
        for (raft_id, node) in (1..).zip(NODES) {
            let manager = Some(ManagerStatus {
                raft_id,
                addr: node.into(),
            });
            s.h.write(vec![Change::SetNodeManager {
                id: node.into(),
                manager,
            }]);
        }
        let status = HostStatus {
            boot_id: "boot".into(),
            is_allowed: true,
            ..HostStatus::default()
        };
        Site {
            web: s.h.start(replicated("web", 3)),
            s,
            own: "c",
            took_office: Duration::ZERO,
            hosts: NODES.map(|node| (node.into(), status.clone())).into(),
            unreached: "",
            downtime: 20,
            away: None,
            ordered: String::new(),
        }
    }

    fn host(&mut self, node: &str) -> &mut HostStatus {
        self.hosts.get_mut(node).unwrap()
    }

    fn facts(&self, asked: &[NodeId]) -> Facts {
        let h = &self.s.h;
        let is_up = |node: &NodeId| !h.agents[node].silent;
        let voter = |node: &Arc<Node>| {
            Some((
                node.manager.as_ref()?.raft_id,
                is_up(&node.id) && !self.unreached.contains(node.id.as_str()),
            ))
        };
        let mut hosts = self.hosts.clone();
        hosts.retain(|node, _| asked.contains(node) && is_up(node));
        Facts {
            now: h.now,
            own: self.own.into(),
            in_office: self.s.now - self.took_office,
            limits: Limits::default(),
            voters: h.store.nodes().filter_map(voter).collect(),
            standbys: self.s.coordinator.status(&h.store, self.s.now),
            hosts,
        }
    }

    fn decide(&mut self) -> Action {
        self.s.h.store = self.s.h.answered();
        let facts = self.facts(&reboots::hosts_to_ask(&self.s.h.store, self.s.h.now));
        reboots::decide(&self.s.h.store, &facts, &mut self.s.h.ids)
    }

    /// Returns the refusal, or an empty text.
    fn ask(&mut self, write: RebootWrite) -> String {
        let answer = self.s.h.execute(Write::Reboots(write));
        answer
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default()
    }

    fn begin(&mut self, nodes: &str, options: Options) {
        let nodes = nodes.split(' ').map(NodeId::from).collect();
        assert_eq!(self.ask(RebootWrite::Begin { nodes, options }), "");
    }

    fn run(&self) -> &Run {
        self.s.h.store.reboots().run.as_ref().unwrap()
    }

    fn availability(&self, node: &str) -> Availability {
        self.s.h.store.node(&node.into()).unwrap().spec.availability
    }

    /// Makes one decision in each second.
    fn pass(&mut self, seconds: u32) {
        for _ in 0..seconds {
            if let Some((node, _)) = self.away.take_if(|(_, until)| *until <= self.s.now) {
                self.s.h.reconnect(node.as_str());
                self.host(node.as_str()).boot_id.push('+');
            }
            self.s.h.settle();
            if let Some(moving) = self.s.claim().moving().cloned() {
                self.s.h.tell(
                    moving.receiver.as_str(),
                    "data",
                    copied(moving.phase.pass().unwrap()),
                );
            }
            self.s.pass(1);
            match self.decide() {
                Action::Propose(changes) => self.s.h.write(changes),
                Action::StepDown => self.own = if self.own == "c" { "a" } else { "c" },
                Action::Order(node, order) => {
                    assert_eq!(order.boot_id, self.hosts[&node].boot_id);
                    assert!(
                        self.s
                            .h
                            .store
                            .tasks_on_node(&node)
                            .all(|task| !task.holds_resources())
                    );
                    self.ordered += node.as_str();
                    self.s.h.agents.get_mut(&node).unwrap().silent = true;
                    assert_eq!(
                        self.away
                            .replace((node, self.s.now + SECOND * self.downtime)),
                        None
                    );
                }
                Action::Sleep(_) | Action::Wait => {}
            }
        }
    }

    #[track_caller]
    fn reach(&mut self, step: Step) {
        let has_reached = (0..300).any(|_| {
            self.pass(1);
            self.run().step == step || self.run().step >= Step::Done
        });
        assert!(has_reached && self.run().step == step, "{:?}", self.run());
    }

    #[track_caller]
    fn waits(&mut self, step: Step, reason: &str) {
        self.pass(15);
        assert_eq!(
            (self.run().step, self.run().reason.as_str()),
            (step, reason)
        );
        assert_eq!(self.decide(), Action::Wait, "a wait writes nothing");
    }

    /// No failure leaves a node drained.
    #[track_caller]
    fn fails(&mut self, reason: &str) {
        self.reach(Step::Failed);
        assert!(self.run().reason.contains(reason), "{:?}", self.run());
        assert!(
            self.s
                .h
                .store
                .nodes()
                .all(|node| node.spec.availability != Availability::Drain)
        );
    }
}

#[test]
fn all_hosts_reboot_in_turn_while_their_services_run_elsewhere() {
    let mut site = Site::new();
    let standby = site.s.state().members.clone();
    site.begin("b c a b", OPTIONS);
    for (host, nodes) in [("b", "ab"), ("c", "ab"), ("a", "ba")] {
        site.reach(Step::Moving);
        assert_ne!(site.own, host);
        site.reach(Step::Rebooting);
        site.waits(Step::Rebooting, "it has not returned");
        assert_eq!(site.s.nodes(), nodes);
        assert_eq!(site.s.state().members == standby, host != "a");
        assert_eq!(
            (
                site.s.h.running(&site.web).len(),
                site.s.h.running(&site.s.db).len()
            ),
            (3, 1)
        );
    }
    site.reach(Step::Done);
    assert_eq!((site.ordered.as_str(), site.run().done.len()), ("bca", 3));
    assert_eq!(site.s.h.placements(&site.web), "a:1 b:1 c:1");
    assert_eq!(site.decide(), Action::Sleep(None));
}

#[test]
fn a_host_that_never_returns_stops_the_run() {
    let mut site = Site::new();
    site.downtime = 1000;
    site.begin("c b", OPTIONS);
    site.reach(Step::Rebooting);
    site.pass(55);
    site.took_office = site.s.now;
    site.waits(Step::Rebooting, "it has not returned");
    site.fails("the time limit of 60 s has passed, and it has not returned");
    assert_eq!(site.ordered, "c");
}

#[test]
fn only_another_boot_id_counts_as_a_reboot() {
    let mut site = Site::new();
    site.begin("b", OPTIONS);
    site.reach(Step::Rebooting);
    site.host("b").obeyed = site.run().id.clone();
    site.waits(Step::Rebooting, "it has not shut down");
    site.host("b").error = "exit code 1".into();
    site.fails("its reboot-command has failed: exit code 1");
}

#[test]
fn no_order_is_sent_while_another_manager_is_unreachable() {
    let mut site = Site::new();
    site.begin("b", OPTIONS);
    for step in [
        Step::Checking,
        Step::Moving,
        Step::Stopping,
        Step::Rebooting,
    ] {
        if step != Step::Checking {
            site.reach(step);
        }
        site.unreached = "a";
        site.waits(step, "manager host-a is not reachable");
        site.unreached = "";
    }
    site.own = "b";
    assert_eq!(site.decide(), Action::StepDown);
    site.unreached = "b";
    site.host("b").boot_id = "next".into();
    site.waits(Step::Rebooting, "manager host-b is not reachable");
    assert_eq!(site.ordered, "");
}

#[test]
fn a_drained_standby_returns_to_service_when_its_primary_fails() {
    for step in [Step::Draining, Step::Stopping, Step::Rebooting] {
        let mut site = Site::new();
        site.begin("b", OPTIONS);
        site.reach(step);
        site.s.lose("a", 5);
        site.waits(Step::Checking, "host-a is not ready");
        site.pass(10);
        assert_eq!(
            (
                site.s.h.placements(&site.s.db).as_str(),
                site.ordered.as_str()
            ),
            ("b:1", "")
        );
    }
}

#[test]
fn standbys_must_be_current_before_a_move_a_drain_and_the_next_host() {
    let mut site = Site::new();
    let wait = |site: &mut Site, step, host| {
        site.s.age = None;
        site.waits(
            step,
            &format!("host-{host} has no current copy of volume data"),
        );
        site.s.age = Some(SECOND);
    };
    site.begin("a c", OPTIONS);
    wait(&mut site, Step::Checking, "b");
    site.reach(Step::Moving);
    site.pass(1);
    wait(&mut site, Step::Moving, "a");
    site.reach(Step::Resuming);
    wait(&mut site, Step::Resuming, "a");
    site.reach(Step::Done);
}

#[test]
fn a_failed_move_stops_the_run_with_the_database_in_its_place() {
    let mut site = Site::new();
    site.begin("a", OPTIONS);
    site.reach(Step::Moving);
    site.pass(2);
    assert_eq!(site.s.claim().moving().unwrap().phase, Phase::Finishing);
    site.s.h.tell("b", "data", News::Failed("no space".into()));
    site.fails("the move of volume data to host-b has failed: on host-b: no space");
    assert_eq!(site.s.h.placements(&site.s.db), "a:1");
}

#[test]
fn the_host_keeps_running_until_its_address_has_left() {
    let mut site = Site::new();
    site.host("b").has_address = true;
    site.begin("b", PAUSING);
    site.waits(Step::Moving, "it still has a floating address");
    site.host("b").has_address = false;
    site.reach(Step::Draining);
    site.host("b").has_address = true;
    site.waits(Step::Stopping, "it still has a floating address");
    site.host("b").has_address = false;
    site.reach(Step::Done);
}

#[test]
fn a_provider_that_does_not_move_the_address_stops_the_run() {
    let mut site = Site::new();
    crate::tests::providers::rent(&mut site.s.h, "b");
    site.begin("b", PAUSING);
    site.waits(
        Step::Moving,
        "its provider has yet to move a floating address",
    );
    crate::tests::providers::calls_end(&mut site.s.h, Some("status 503"));
    site.fails("does not move the floating address 192.0.2.10: status 503");
    assert_eq!(site.ordered, "");
}

#[test]
fn a_cancellation_undoes_the_drain_but_waits_for_a_host_that_is_rebooting() {
    let mut site = Site::new();
    assert!(site.ask(RebootWrite::Cancel).starts_with("no reboot"));
    site.s.h.set_availability("c", Availability::Drain);
    site.s.h.set_availability("c", Availability::Pause);
    for (step, ordered) in [(Step::Draining, ""), (Step::Rebooting, "c")] {
        site.begin("c b", OPTIONS);
        site.reach(step);
        let stale = reboots::replace(site.s.h.store.reboots().clone());
        assert_eq!(site.ask(RebootWrite::Cancel), "");
        assert!(site.s.h.is_refused(stale));
        let other = RebootWrite::Begin {
            nodes: vec!["b".into()],
            options: OPTIONS,
        };
        assert!(site.ask(other).starts_with("host-c is being rebooted"));
        site.reach(Step::Canceled);
        assert_eq!(
            (site.availability("c"), site.ordered.as_str(), &site.away),
            (Availability::Pause, ordered, &None)
        );
    }
}

#[test]
fn an_operator_who_ends_the_drain_stops_the_run() {
    for step in [Step::Draining, Step::Stopping, Step::Rebooting] {
        let mut site = Site::new();
        site.begin("c", OPTIONS);
        site.reach(step);
        site.s.h.set_availability("c", Availability::Pause);
        site.fails("somebody has ended its drain");
        assert_eq!(site.availability("c"), Availability::Pause);
    }
}

#[test]
fn a_run_from_a_backup_reboots_nothing() {
    let mut site = Site::new();
    site.begin("b", OPTIONS);
    site.reach(Step::Rebooting);
    let mut state = site.s.h.store.reboots().clone();
    state.restore(false);
    site.s.h.write(vec![reboots::replace(state)]);
    site.reach(Step::Canceled);
    assert_eq!(
        (site.availability("b"), site.ordered.as_str()),
        (Availability::Active, "")
    );
}

#[test]
fn only_a_task_that_writes_no_files_runs_beside_its_successor() {
    let mut site = Site::new();
    let mut shared = super::starts::binding(&replicated("shared", 3), "/mnt/nfs", false);
    shared.labels.insert(
        model::volume::storage::SHARED_MOUNTS_LABEL.into(),
        "/0".into(),
    );
    let shared = site.s.h.start(shared);
    site.begin("b", OPTIONS);
    site.reach(Step::Draining);
    while site.s.h.commit() {}
    let started = |service| {
        let tasks = site.s.h.store.tasks_of_service(service);
        tasks
            .filter(|task| task.desired == DesiredState::Running)
            .count()
    };
    assert_eq!((started(&site.web), started(&shared)), (4, 3));
    site.reach(Step::Done);
}

#[test]
fn a_host_whose_tasks_fail_after_its_reboot_stops_the_run() {
    let mut site = Site::new();
    site.s.h.start(spec("agent", Mode::Global));
    site.begin("c b", OPTIONS);
    site.reach(Step::Rebooting);
    site.s.h.agents.get_mut("c").unwrap().fails = true;
    site.fails("service agent is not healthy yet");
    assert_eq!(site.ordered, "c");
}

#[test]
fn a_host_stays_up_while_a_service_that_has_left_it_does_not_run() {
    let mut site = Site::new();
    site.begin("a", PAUSING);
    site.reach(Step::Moving);
    site.s.h.agents.get_mut("b").unwrap().fails = true;
    site.fails("service db");
    assert_eq!(site.ordered, "");
    assert!(
        site.s.orders["a"].superseded.is_empty(),
        "an operator may need the retired copy"
    );
}

#[test]
fn a_task_that_waits_for_its_restart_does_not_hold_up_the_drain() {
    let mut site = Site::new();
    site.s.h.start(changed(&replicated("daily", 3), |task| {
        task.container.image = "exits".into();
        task.restart.get_or_insert_default().delay = Some(SECOND * 86_400);
    }));
    site.begin("b", OPTIONS);
    site.reach(Step::Done);
}

#[test]
fn a_former_primary_without_room_for_a_copy_is_replaced_as_the_standby() {
    let mut site = Site::new();
    site.s.edit = |node, _, report| {
        for copy in report.copies.iter_mut().filter(|_| node == "a") {
            (copy.snapshot, copy.error) = (None, "no space".into());
        }
        true
    };
    site.begin("a", OPTIONS);
    site.fails("host-a has no current copy");
    site.pass(10);
    assert_eq!(site.s.nodes(), "bc");
}

#[test]
fn a_service_that_completes_during_a_reboot_holds_up_nothing() {
    use model::task::{RestartCondition, RestartPolicy};
    let mut site = Site::new();
    let spec = changed(&replicated("init", 1), |it| {
        it.restart = Some(RestartPolicy {
            condition: RestartCondition::OnFailure,
            ..RestartPolicy::default()
        })
    });
    let init = site.s.h.start(spec);
    let wanted = |site: &Site| {
        let mut tasks = site.s.h.store.tasks_of_service(&init);
        Arc::clone(tasks.find(|it| it.is_wanted()).unwrap())
    };
    let first = wanted(&site);
    site.begin(first.node.as_ref().unwrap().as_str(), OPTIONS);
    site.reach(Step::Stopping);
    let id = wanted(&site).id.clone();
    assert_ne!(id, first.id);
    let status = TaskStatus::new(TaskState::Complete, site.s.h.now, "finished");
    site.s.h.write(vec![Change::SetTaskStatus { id, status }]);
    site.reach(Step::Done);
}

#[test]
fn a_run_ends_with_even_hosts() {
    let mut site = Site::new();
    let h = &mut site.s.h;
    NODES.iter().for_each(|it| h.set_capacity(it, 1_600));
    for at in 0..6 {
        h.start_weighed("a", replicated(&format!("s{at}"), 1), 200);
    }
    site.begin("a b c", OPTIONS);
    for _ in NODES {
        site.reach(Step::Rebooting);
        site.reach(Step::Rebalancing);
    }
    site.reach(Step::Done);
    assert_eq!(
        (site.s.h.loads(), site.run().reason.as_str()),
        (vec![400; 3], "")
    );
}

#[test]
fn no_host_reboots_while_the_others_lack_the_memory_for_its_volumes() {
    let mut site = Site::new();
    let h = &mut site.s.h;
    NODES
        .iter()
        .for_each(|it| h.set_capacity(it, if *it == "a" { 1_600 } else { 500 }));
    h.set_weight(&site.s.db, 600);
    site.begin("a", OPTIONS);
    site.fails("no other host has the memory for the services of volume data");
    assert_eq!(site.ordered, "");
}
