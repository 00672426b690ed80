//! Standbys and failovers, with the leader's other loops. The simulator tests the leases.

mod changing_volumes;
mod disposal;
mod expiry;
mod full_hosts;
mod history;
mod in_step;
mod labels;
mod one_host;
mod outages;
mod output_commit;
mod patience;
mod reboots;
mod remedies;
mod stack_order;
mod starts;
mod sync_volumes;
mod takeovers;
mod visitors;
mod what_if;

use super::claims::{db, harness_with_db, mounting, on};
use super::moves::copied;
use super::*;
use crate::volumes::standbys::Coordinator;
use model::task::{RestartCondition, RestartPolicy};
use model::volume::moves::{Order, Pass};
use model::volume::standby::{
    CopyReport, Job, Orders, Report, STANDBY_LABEL, Snapshot, StandbyChange, Standbys, Status,
};
use model::{Claim, StandbyId};

const SECOND: Duration = Duration::from_secs(1);
const AUTO: &str = "every=10s,failover=auto,max-loss=1m";

/// Three nodes that report in each second, and `db` on `a`.
struct Swarm {
    h: Harness,
    db: ServiceId,
    coordinator: Coordinator,
    now: Duration,
    orders: BTreeMap<&'static str, Orders>,
    /// The age of all snapshots, if there are any.
    age: Option<Duration>,
    is_intact: bool,
    has_server: bool,
    /// Whether hosts would have refused the clients of `db` after a decision.
    has_refused: bool,
    /// The nodes on which another volume is in the way, and those that cannot reserve their copies.
    blocked: &'static str,
    damaged: &'static str,
    /// Changes each report of a node. It makes none if this returns false.
    edit: fn(&str, &Orders, &mut Report) -> bool,
}

fn labelled(mut spec: ServiceSpec, label: &str) -> ServiceSpec {
    spec.labels.insert(STANDBY_LABEL.into(), label.into());
    spec
}

fn copy(id: &StandbyId) -> CopyReport {
    CopyReport {
        id: id.clone(),
        snapshot: None,
        reserved_for: None,
        since_grant: SECOND * 600,
        error: String::new(),
        is_blocked: false,
        is_failing: false,
        silence: Duration::ZERO,
    }
}

impl Swarm {
    fn with(label: &str) -> Swarm {
        let (h, id) = harness_with_db();
        let mut swarm = Swarm::around(h, id);
        swarm.deploy(labelled(db(1), label));
        swarm
    }

    fn around(mut h: Harness, db: ServiceId) -> Swarm {
        for node in ["a", "b", "c"] {
            h.upgraded.insert(node.into());
            h.connect(&node.into());
        }
        Swarm {
            h,
            db,
            coordinator: Coordinator::default(),
            now: Duration::ZERO,
            orders: BTreeMap::new(),
            age: Some(SECOND),
            is_intact: true,
            has_server: false,
            has_refused: false,
            blocked: "",
            damaged: "",
            edit: |_, _, _| true,
        }
    }

    /// With the newest format, and a standby on `c` that is in step if `label` asks for that.
    fn newest(label: &str) -> Swarm {
        let mut s = in_step::with_sync(label);
        let format = model::feature::Release::CURRENT.format();
        s.h.write(vec![Change::RaiseFormat { format }]);
        s.edit = in_step::keep_in_step;
        s.pass(5);
        s
    }

    fn deploy(&mut self, spec: ServiceSpec) {
        self.h.update(&self.db, spec).unwrap();
        self.pass(5);
    }

    fn exchange(&mut self, node: &str, report: Report) -> Orders {
        self.coordinator
            .exchange(
                &self.h.store,
                &BTreeMap::new(),
                &node.into(),
                report,
                self.now,
            )
            .unwrap()
    }

    fn report(&self, node: &str) -> Report {
        let orders = self.orders.get(node).cloned().unwrap_or_default();
        let copies = orders.standbys.into_iter().map(|it| CopyReport {
            snapshot: self.age.map(|age| Snapshot {
                term: it.term,
                age,
                bytes: 1,
            }),
            reserved_for: if let Job::Reserve(id) = it.job {
                Some(id).filter(|_| !self.damaged.contains(node))
            } else {
                None
            },
            is_blocked: self.blocked.contains(node),
            error: String::from_iter(self.blocked.contains(node).then_some("in use")),
            ..copy(&it.primary.copy)
        });
        let dropped = (self.h.store.claim("data").into_iter())
            .flat_map(|it| &it.standbys)
            .flat_map(|it| &it.dropped)
            .filter(|it| it.node.as_str() == node);
        let intact = orders.primaries.into_iter().filter(|_| self.is_intact);
        Report {
            intact: intact.map(|it| it.term).collect(),
            leased: vec!["data".into()],
            served: Vec::from_iter(self.has_server.then(|| model::volume::standby::Served {
                volume: "data".into(),
                wait_reason: String::new(),
                request: None,
            })),
            copies: copies.chain(dropped.map(|it| copy(&it.id))).collect(),
            ..Report::default()
        }
    }

    fn pass(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.now += SECOND;
            self.h.advance(SECOND);
            for node in ["a", "b", "c"] {
                let (mut report, none) = (self.report(node), Orders::default());
                let orders = self.orders.get(node).unwrap_or(&none);
                if !self.h.agents[node].silent && (self.edit)(node, orders, &mut report) {
                    let orders = self.exchange(node, report);
                    self.orders.insert(node, orders);
                }
            }
            for changes in self
                .coordinator
                .decide(&self.h.store, self.now, self.h.now, &mut self.h.ids)
                .proposals
            {
                self.h.write(changes);
                self.has_refused |= !crate::expected::expects_task(&self.h.store, &self.db);
            }
            self.h.settle();
        }
    }

    fn lose(&mut self, node: &str, seconds: u32) {
        self.h.agents.get_mut(node).unwrap().silent = true;
        self.pass(seconds);
    }

    fn claim(&self) -> &Claim {
        self.h.store.claim("data").unwrap()
    }

    fn state(&self) -> &Standbys {
        self.claim().standbys.as_ref().unwrap()
    }

    /// The primary, and then the standbys.
    fn nodes(&self) -> String {
        let standbys = self.state().members.iter().map(|it| &it.node);
        [&self.claim().node]
            .into_iter()
            .chain(standbys)
            .map(NodeId::as_str)
            .collect()
    }

    fn status(&self) -> Status {
        self.coordinator.status(&self.h.store, self.now).remove(0)
    }

    /// Returns the refusal, or an empty text.
    fn fail_over(&mut self, to: &str, force: bool) -> String {
        let status = self.status();
        let write = Write::FailOver {
            is_impaired: !status.obstacle.is_empty()
                || status.copies.iter().any(|it| it.is_overdue),
            volume: "data".into(),
            to: to.into(),
            force,
        };
        self.h
            .execute(write)
            .err()
            .map(|it| it.to_string())
            .unwrap_or_default()
    }

    /// The numbers of copies that `b` is to delete and to retire if it has this one.
    fn fate(&mut self, copy: CopyReport) -> (usize, usize) {
        let orders = self.exchange(
            "b",
            Report {
                copies: vec![copy],
                ..Report::default()
            },
        );
        (orders.delete.len(), orders.retire.len())
    }
}

#[test]
fn a_standby_takes_over_after_the_lease_and_the_old_copy_is_retired() {
    let mut s = Swarm::with(AUTO);
    let standby = copy(&s.state().members[0].id);
    assert_eq!(s.orders["b"].standbys[0].images[0].reference, "image:1");
    s.lose("a", 16);
    assert_eq!((s.nodes().as_str(), &s.state().failover), ("ab", &None));
    s.pass(4);
    assert_eq!(
        (s.nodes(), s.h.placements(&s.db)),
        ("bc".into(), "b:1".into())
    );
    assert!(matches!(s.h.orders_of("a")[..], [Order::Retire { .. }]));
    assert!(matches!(s.h.orders_of("b")[..], [Order::Own { .. }]));
    let reserved_for = Some(s.claim().mark.as_str().into());
    assert_eq!(
        s.fate(CopyReport {
            reserved_for,
            ..standby
        }),
        (0, 0)
    );
    s.h.reconnect("a");
    s.pass(5);
    assert_eq!(s.orders["a"].revoke, ["data"]);
    assert_eq!(
        (s.nodes(), s.h.placements(&s.db)),
        ("bc".into(), "b:1".into())
    );
}

#[test]
fn a_primary_that_returns_before_the_takeover_keeps_its_volume_and_its_task() {
    let mut s = Swarm::with(AUTO);
    let tasks = s.h.running(&s.db);
    s.lose("a", 17);
    let id = s.claim().failing_over().unwrap().id.clone();
    assert!(s.h.is_refused(Change::RemoveClaim {
        volume: "data".into()
    }));
    s.h.reconnect("a");
    s.h.settle();
    assert!(s.h.is_refused(Change::Standbys(StandbyChange::TakeOver {
        id,
        age: SECOND,
        may_lack_writes: false
    })));
    assert!(!s.exchange("a", Report::default()).primaries[0].is_granted);
    s.pass(2);
    assert!(s.orders["a"].primaries[0].is_granted);
    assert_eq!((s.nodes(), s.h.running(&s.db)), ("ab".into(), tasks));
}

#[test]
fn only_an_operator_fails_over_to_a_copy_that_is_older_than_max_loss() {
    let mut s = Swarm::with(AUTO);
    s.age = Some(SECOND * 100);
    s.lose("a", 30);
    assert_eq!(
        s.status().obstacle,
        "the copy on host-b may lack 70 s of writes, which exceeds max-loss"
    );
    assert!(s.status().copies[0].is_overdue);
    assert_eq!(s.fail_over("b", false), "");
    s.pass(2);
    assert_eq!(s.state().failover.as_ref().unwrap().age, s.age);
}

#[test]
fn a_manual_failover_needs_a_primary_that_is_down_and_the_operators_word() {
    let mut s = Swarm::with("copies=1");
    assert_eq!(s.orders["a"].release, ["data"]);
    assert!(s.fail_over("b", true).contains("volume move data host-b"));
    s.lose("a", 30);
    assert!(s.fail_over("c", true).contains("no standby on that node"));
    assert!(s.fail_over("b", false).contains("use --force"));
    s.age = None;
    assert_eq!(s.fail_over("b", true), "");
    s.pass(62);
    assert!(
        s.state()
            .failover
            .as_ref()
            .unwrap()
            .error
            .contains("could not prepare")
    );
    s.age = Some(SECOND);
    assert_eq!(s.fail_over("b", true), "");
    s.pass(2);
    assert_eq!(s.h.placements(&s.db), "b:1");
}

#[test]
fn a_copy_is_deleted_only_while_its_primary_has_the_volume() {
    let mut s = Swarm::with(AUTO);
    let standby = copy(&s.state().members[0].id);
    s.is_intact = false;
    s.deploy(db(1));
    assert_eq!(
        (s.nodes().as_str(), s.fate(standby.clone())),
        ("ab", (0, 0))
    );
    assert_eq!(s.orders["a"].release, ["data"]);
    s.is_intact = true;
    s.pass(1);
    assert_eq!((s.nodes().as_str(), s.fate(standby.clone())), ("a", (0, 0)));
    s.pass(2);
    assert_eq!(s.fate(standby.clone()), (1, 0));
    s.lose("a", 10);
    assert_eq!(s.fate(standby), (0, 1));
    for reserved_for in [None, Some("failed".into())] {
        let unknown = CopyReport {
            reserved_for,
            ..copy(&"unknown".into())
        };
        assert_eq!(s.fate(unknown), (0, 1));
    }
    s.pass(1);
    assert!(s.state().dropped.is_empty());
}

#[test]
fn the_copy_of_a_former_group_stays_until_the_new_one_is_complete() {
    let mut s = Swarm::with(AUTO);
    let standby = copy(&s.state().members[0].id);
    s.age = None;
    s.deploy(labelled(mounting(&db(1), "wal", false), AUTO));
    assert_eq!(s.fate(standby.clone()), (0, 0));
    s.age = Some(SECOND);
    s.pass(1);
    let report = s.report("b");
    assert_eq!(s.exchange("b", report).delete, [standby.id]);
    s.lose("a", 5);
    s.h.execute(Write::RemoveService(s.db.clone())).unwrap();
    s.pass(20);
    assert!(s.status().obstacle.contains("services have changed"));
}

#[test]
fn an_operator_waits_for_the_lease_too_and_no_restart_policy_or_other_service_is_in_the_way() {
    let mut s = Swarm::with(AUTO);
    let restart = RestartPolicy {
        condition: RestartCondition::OnFailure,
        ..RestartPolicy::default()
    };
    s.deploy(labelled(
        changed(&db(1), |task| task.restart = Some(restart)),
        AUTO,
    ));
    s.h.start(on(
        &mounting(&replicated("migration", 0), "data", false),
        "a",
    ));
    s.lose("a", 10);
    assert_eq!(s.fail_over("b", true), "");
    s.pass(6);
    assert_eq!(s.nodes(), "ab");
    s.pass(1);
    assert_eq!(s.h.placements(&s.db), "b:1");
}

#[test]
fn a_lost_standby_is_dropped_once_its_replacement_has_a_copy() {
    let mut s = Swarm::with(AUTO);
    s.lose("b", 290);
    assert_eq!(s.nodes(), "ab");
    s.age = None;
    s.pass(30);
    assert_eq!(s.nodes(), "abc");
    s.age = Some(SECOND);
    s.pass(1);
    assert_eq!(s.nodes(), "ac");
}

#[test]
fn a_shortage_has_its_reason_and_only_a_member_is_believed() {
    let mut s = Swarm::with("copies=3");
    assert_eq!(
        s.status().shortage,
        "the swarm has no further node: join one"
    );
    s.fate(copy(&s.state().members[1].id));
    assert_eq!(s.status().copies[1].age, s.age);
    let mut s = Swarm::with("copies=1");
    s.deploy(labelled(on(&db(1), "a"), "copies=1"));
    assert!(
        s.status()
            .shortage
            .contains("service db cannot run on host-c")
    );
    assert!(s.h.update(&s.db, labelled(db(1), "copies=x")).is_err());
}

#[test]
fn the_volumes_of_a_task_fail_over_together_and_a_reader_ties_none() {
    let mut s = Swarm::with(AUTO);
    s.h.start(on(&mounting(&replicated("other", 1), "other", false), "a"));
    s.h.start(mounting(
        &mounting(&replicated("dump", 1), "other", true),
        "data",
        true,
    ));
    s.deploy(labelled(mounting(&db(1), "wal", false), AUTO));
    assert_eq!(s.state().volumes, ["data", "wal"]);
    s.lose("a", 20);
    let nodes = String::from_iter(s.h.store.claims().map(|it| it.node.as_str()));
    assert!(nodes == "bab" || nodes == "cac", "{nodes}");
}

#[test]
fn a_move_to_a_standby_is_made_of_rounds() {
    let mut s = Swarm::with("copies=2");
    let term = s.state().term.clone();
    assert_eq!(s.h.ask_move("data", Some("b")), "");
    for pass in [Pass::First, Pass::Last] {
        s.pass(1);
        let id = s.claim().moving().unwrap().id.clone();
        assert_eq!(s.orders["b"].standbys[0].job, Job::Move { id, pass });
        assert_eq!(s.h.orders_of("b"), []);
        s.h.tell("b", "data", copied(pass));
    }
    s.pass(1);
    assert_eq!(s.nodes(), "bca");
    assert_ne!(s.state().term, term);
}

#[test]
fn no_snapshot_from_before_a_restore_counts_as_fenced() {
    let s = Swarm::with(AUTO);
    let snapshot = s.report("b").copies.remove(0).snapshot.unwrap();
    assert!(s.state().is_fenced_by(&snapshot));
    let mut claim = s.claim().clone();
    claim.restore();
    assert!(!claim.standbys.unwrap().is_fenced_by(&snapshot));
}
