//! Primaries that shut down, lose their disks or their daemons.

use super::*;
use model::node::Away;
use model::volume::standby::{Fault, SHUTDOWN_WAIT};

const BROKEN: &str = "its volume data cannot be written";

pub(super) fn last_round(_: &str, orders: &Orders, report: &mut Report) -> bool {
    let standbys = orders.primaries.iter().flat_map(|it| &it.standbys);
    report.complete = standbys.map(|it| it.copy.clone()).collect();
    true
}

fn dead_disk(node: &str, orders: &Orders, report: &mut Report) -> bool {
    let groups = orders.primaries.iter().filter(|_| node == "a");
    report.faults = Vec::from_iter(groups.map(|it| Fault {
        term: it.term.clone(),
        error: BROKEN.into(),
    }));
    true
}

impl Swarm {
    /// The primary announces that its daemon or its host stops.
    pub(super) fn leave(&mut self, away: Away) {
        let (node, session) = ("a".into(), self.h.session("a"));
        self.h.step(Input::Leaves {
            node,
            session,
            away,
        });
        self.h.settle();
    }

    fn shut_down_without_last_round(&mut self) {
        self.leave(Away::Host);
        self.leave(Away::Daemon);
        self.lose("a", 30);
    }

    fn change_leader(&mut self) {
        (self.coordinator, self.now) = Default::default();
    }

    fn primary(&self) -> &str {
        self.claim().node.as_str()
    }
}

#[test]
fn a_last_round_fails_over_at_once_and_loses_nothing() {
    let mut s = Swarm::with(AUTO);
    s.leave(Away::Host);
    s.pass(2);
    assert_eq!(s.primary(), "a");
    s.edit = last_round;
    s.pass(3);
    assert_eq!(s.h.placements(&s.db), "b:1");
    let failover = s.state().failover.as_ref().unwrap();
    assert_eq!(failover.age, Some(Duration::ZERO));
}

#[test]
fn a_last_round_counts_only_while_the_primary_has_had_no_lease_since() {
    let mut s = Swarm::with(AUTO);
    s.edit = last_round;
    s.pass(5);
    assert_eq!(s.state().failover, None, "the node has started again");

    let mut s = Swarm::with(AUTO);
    s.leave(Away::Host);
    let complete = vec![s.state().members[0].id.clone()];
    s.exchange(
        "a",
        Report {
            complete,
            ..Report::default()
        },
    );
    // The standby grants leases to a primary that is back, but does not reach the leader.
    s.edit = |node, _, report| {
        for copy in &mut report.copies {
            copy.since_grant = Duration::ZERO;
        }
        node != "a"
    };
    s.pass(8);
    assert_eq!(s.primary(), "a");
}

#[test]
fn a_shutdown_without_a_last_round_is_waited_for_also_by_the_next_leader() {
    let mut s = Swarm::with("every=10s,failover=auto");
    s.shut_down_without_last_round();
    s.change_leader();
    s.pass(SHUTDOWN_WAIT.as_secs() as u32);
    assert_eq!(
        (s.primary(), s.status().obstacle.as_str()),
        (
            "a",
            "host-a has shut down before host-b had its last writes, so the failover waits up to 10 minutes for it"
        )
    );
    s.pass(20);
    assert_eq!(s.h.placements(&s.db), "b:1");
}

#[test]
fn the_wait_ends_with_the_hosts_return_or_an_operators_failover() {
    let mut s = Swarm::with(AUTO);
    // The wait counts from the shutdown, and not from the leader's election.
    s.now += SHUTDOWN_WAIT;
    s.pass(1);
    s.shut_down_without_last_round();
    s.h.reconnect("a");
    s.pass(10);
    assert_eq!(s.h.placements(&s.db), "a:1");
    assert_eq!(s.status().obstacle, "");
    s.shut_down_without_last_round();
    assert_eq!(s.fail_over("b", false), "");
    s.pass(2);
    assert_eq!(s.h.placements(&s.db), "b:1");
}

#[test]
fn after_a_restart_of_all_hosts_the_primary_is_waited_for() {
    let mut s = Swarm::with(AUTO);
    let restarted = |_: &str, _: &Orders, report: &mut Report| {
        report.unconfirmed = report.copies.iter().map(|it| it.id.clone()).collect();
        true
    };
    s.edit = restarted;
    s.change_leader();
    s.lose("a", 60);
    assert!(s.status().obstacle.contains("host-a may have shut down"));
    let (id, force) = ("a".into(), true);
    s.h.execute(Write::RemoveNode { id, force }).unwrap();
    s.pass(5);
    assert_eq!(s.primary(), "b", "a removed node does not return");

    // This leader has seen the primary fail.
    let mut s = Swarm::with(AUTO);
    s.edit = restarted;
    s.lose("a", 20);
    assert_eq!(s.primary(), "b");
}

#[test]
fn a_primary_with_a_dead_disk_is_replaced_once_its_lease_has_ended() {
    let mut s = Swarm::with(AUTO);
    let old = s.h.running(&s.db).pop_first().unwrap();
    s.edit = dead_disk;
    s.pass(4);
    assert_eq!(s.state().failover, None, "a short fault begins nothing");
    s.pass(14);
    assert!(!s.orders["a"].primaries[0].is_granted);
    assert_eq!((s.primary(), s.status().obstacle.as_str()), ("a", ""));
    s.pass(6);
    assert_eq!(s.h.placements(&s.db), "b:1");
    let old = s.h.store.task(&old).map(|it| it.status.state);
    assert!(old.is_none_or(|state| state == TaskState::Orphaned));
}

#[test]
fn a_disk_that_recovers_in_time_keeps_its_volume() {
    let mut s = Swarm::with(AUTO);
    s.edit = dead_disk;
    s.pass(10);
    s.edit = |_, _, _| true;
    s.pass(30);
    assert_eq!(s.h.placements(&s.db), "a:1");
    assert!(s.orders["a"].primaries[0].is_granted);
}

#[test]
fn otherwise_a_dead_disk_is_an_obstacle_that_force_overcomes() {
    for (label, age, why) in [("copies=1", 1, "manual"), (AUTO, 100, "exceeds max-loss")] {
        let mut s = Swarm::with(label);
        (s.age, s.edit) = (Some(SECOND * age), dead_disk);
        s.pass(30);
        let obstacle = s.status().obstacle;
        assert!(
            obstacle.starts_with(BROKEN) && obstacle.ends_with(why),
            "{obstacle}"
        );
        assert!(s.fail_over("b", false).contains("--force gives up"));
        assert_eq!(s.fail_over("b", true), "");
        s.pass(20);
        assert_eq!(s.h.placements(&s.db), "b:1");
    }
}

#[test]
fn a_primary_that_sends_no_rounds_can_be_forced_out() {
    let mut s = Swarm::with("every=10s,max-loss=1m");
    s.age = Some(SECOND * 100);
    s.pass(1);
    assert_eq!(s.fail_over("b", true), "");
    s.pass(2);
    assert_eq!(s.h.placements(&s.db), "b:1");
}

#[test]
fn a_dead_daemon_is_replaced_when_its_lease_has_expired() {
    let mut s = Swarm::with(AUTO);
    (s.h.absence_limit, s.h.answering) = (Some(SECOND * 60), ["a".into()].into());
    s.h.connect(&"a".into());
    s.pass(1);
    s.leave(Away::Daemon);
    s.lose("a", 16);
    assert_eq!(s.primary(), "a");
    s.pass(4);
    assert_eq!(s.h.state("a"), NodeState::Disconnected);
    assert_eq!(s.h.placements(&s.db), "b:1");
}

#[test]
fn a_silent_primary_stays_while_its_standbys_grant_its_leases() {
    let mut s = Swarm::with(AUTO);
    s.edit = |node, _, report| {
        for copy in &mut report.copies {
            copy.since_grant = SECOND;
        }
        node != "a"
    };
    s.pass(60);
    assert_eq!(s.state().failover, None);
    s.edit = |node, _, _| node != "a";
    s.pass(3);
    assert_eq!(s.primary(), "b");
}

#[test]
fn a_last_round_hands_over_the_old_copy_and_keeps_the_other_standbys() {
    let mut s = Swarm::with("copies=2,every=10s,failover=auto");
    let mut others = s.state().members.clone();
    s.leave(Away::Host);
    // The other standby's age is unknown, because it does not report during the failover.
    s.edit = |node, orders, report| node != "c" && last_round(node, orders, report);
    s.pass(3);
    others.retain(|it| it.node.as_str() != "b");
    assert_eq!((s.primary(), &s.state().members), ("b", &others));
    assert!(s.claim().retired[0].is_handed_over);
}

#[test]
fn a_dead_disk_without_a_standby_is_not_blamed_on_manual_failover() {
    let mut s = Swarm::with(AUTO);
    s.deploy(db(1));
    s.deploy(labelled(on(&db(1), "a"), AUTO));
    s.edit = dead_disk;
    s.pass(10);
    assert_eq!(
        (s.nodes(), s.status().obstacle),
        ("a".into(), String::new())
    );
}

#[test]
fn force_replaces_a_primary_whose_daemon_has_just_stopped() {
    let mut s = Swarm::with("copies=1");
    (s.h.absence_limit, s.h.answering) = (Some(SECOND * 60), ["a".into()].into());
    s.h.connect(&"a".into());
    s.pass(1);
    s.leave(Away::Daemon);
    assert_eq!(s.fail_over("b", true), "");
    s.lose("a", 2);
    assert_eq!(s.primary(), "b");
}
