//! Synchronous standbys. The simulator tests the lists against real outboxes.

use super::*;
use model::volume::standby::{InStep, Serve, Served};

pub(super) const SYNC: &str = "sync=commit,failover=auto";

/// The standby is on `c`.
pub(super) fn with_sync(label: &str) -> Swarm {
    let mut s = Swarm::with(AUTO);
    s.h.set_availability("b", model::Availability::Pause);
    s.pass(5);
    s.h.set_availability("b", model::Availability::Active);
    s.has_server = true;
    s.deploy(labelled(db(1), label));
    s
}

/// `node` asks that the last member be listed. Returns its orders.
pub(super) fn ask(s: &mut Swarm, node: &str) -> Orders {
    let standbys = Vec::from_iter(s.state().members.last().map(|it| it.id.clone()));
    let served = vec![Served {
        volume: "data".into(),
        wait_reason: String::new(),
        request: Some(InStep {
            standbys,
            ..s.state().list()
        }),
    }];
    let orders = s.exchange(
        node,
        Report {
            served,
            leased: Vec::new(),
            ..s.report(node)
        },
    );
    s.pass(1);
    orders
}

/// Each server asks to have its standbys listed.
pub(super) fn keep_in_step(_: &str, orders: &Orders, report: &mut Report) -> bool {
    report
        .served
        .retain(|it| orders.serve.iter().all(|own| own.volume != it.volume));
    report.served.extend(orders.serve.iter().map(|it| Served {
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
    /// Cuts the power of a host whose standbys notice that, and lets the others recover.
    pub(super) fn cut(&mut self, node: &str) {
        self.edit = silence;
        self.lose(node, 25);
        self.edit = keep_in_step;
        self.pass(5);
    }

    pub(super) fn boot(&mut self, node: &str) {
        self.h.reconnect(node);
        self.pass(10);
    }
}

pub(super) const WRITE: &str = "sync=write,failover=auto";

/// The standbys have restarted, and have not heard their primaries since.
pub(super) fn restarted(node: &str, orders: &Orders, report: &mut Report) -> bool {
    report.unconfirmed = report.copies.iter().map(|it| it.id.clone()).collect();
    silence(node, orders, report)
}

#[test]
fn after_a_power_cut_of_all_hosts_a_standby_with_all_commits_takes_over_and_the_old_copy_stays() {
    let mut s = Swarm::newest(WRITE);
    (s.coordinator, s.now, s.edit) = (Coordinator::default(), Duration::ZERO, restarted);
    s.lose("a", 590);
    assert_eq!(s.claim().node.as_str(), "a");
    s.pass(30);
    assert_eq!(s.claim().node.as_str(), "c");
    let old = &s.claim().retired[0];
    assert!(!old.is_handed_over && old.spare.is_none());
    assert_eq!(
        s.h.store.relocation_of(s.claim()).unwrap().loss(),
        "no commit"
    );
}

#[test]
fn a_restarted_standby_waits_for_unsynced_writes_unless_a_loss_is_accepted() {
    for (option, node) in [("", "a"), (",max-loss=10m", "c")] {
        let mut s = Swarm::newest(&format!("{WRITE}{option}"));
        s.edit = restarted;
        s.lose("a", 120);
        assert_eq!(s.claim().node.as_str(), node, "{option}");
    }
}

pub(super) fn silence(_: &str, _: &Orders, report: &mut Report) -> bool {
    report
        .copies
        .iter_mut()
        .for_each(|it| it.silence = SECOND * 60);
    true
}

#[test]
fn only_the_primary_lists_a_standby_and_only_that_one_takes_over() {
    for (asker, primary) in [("a", "c"), ("c", "a")] {
        let mut s = with_sync(SYNC);
        assert_eq!(ask(&mut s, asker).serve.len(), usize::from(asker == "a"));
        s.edit = silence;
        s.pass(30);
        assert_eq!(s.nodes(), "ac", "the leader hears the primary");
        for seconds in [5, 60] {
            s.lose("a", seconds);
            assert_eq!(s.claim().node.as_str(), primary);
        }
        assert_eq!(s.state().list().standbys, []);
    }
}

#[test]
fn a_restarted_standby_has_the_commits_but_perhaps_not_the_writes() {
    for (mode, primary) in [("commit", "c"), ("write", "a")] {
        let mut s = with_sync(&SYNC.replace("commit", mode));
        ask(&mut s, "a");
        s.edit = |node, orders, report| {
            report.unconfirmed = report.copies.iter().map(|it| it.id.clone()).collect();
            silence(node, orders, report)
        };
        s.lose("a", 60);
        assert_eq!(s.claim().node.as_str(), primary);
        if mode == "write" {
            let obstacle = s.status().obstacle;
            assert!(obstacle.contains("may lack writes of host-a"), "{obstacle}");
        }
    }
}

#[test]
fn rounds_go_on_until_the_volume_has_its_server() {
    let mut s = with_sync(AUTO);
    let rounds = s.state().clone();
    s.has_server = false;
    s.pass(1);
    s.deploy(labelled(db(1), SYNC));
    s.pass(60);
    assert_eq!(s.state(), &rounds);
    assert!(s.status().copies[0].age.is_some());
    s.has_server = true;
    s.pass(2);
    assert!(s.state().policy.is_sync);
}

#[test]
fn a_standby_keeps_its_copy_when_sync_ends_and_begins_but_not_its_term() {
    let mut s = with_sync("sync=commit");
    for label in ["every=5s", "sync=commit"] {
        ask(&mut s, "a");
        let old = s.state().clone();
        s.deploy(labelled(db(1), label));
        let new = s.state();
        assert!(new.policy.is_sync != old.policy.is_sync && new.term != old.term);
        assert_eq!((&new.members, new.list().standbys), (&old.members, vec![]));
    }
}

#[test]
fn only_sync_write_leaves_no_write_in_the_old_copy() {
    for (mode, has_all_writes) in [("commit", false), ("write", true)] {
        let mut s = with_sync(&SYNC.replace("commit", mode));
        ask(&mut s, "a");
        s.edit = silence;
        s.lose("a", 10);
        assert_eq!(s.claim().retired[0].is_handed_over, has_all_writes);
    }
}

#[test]
fn a_former_primary_compares_its_old_copy_once_it_is_in_step_with_an_intact_primary() {
    let mut s = with_sync(SYNC);
    ask(&mut s, "a");
    s.h.set_availability("b", model::Availability::Drain);
    s.edit = silence;
    s.lose("a", 10);
    s.edit = |_, _, _| true;
    s.h.reconnect("a");
    s.pass(10);
    assert_eq!(
        (s.nodes().as_str(), s.orders["a"].comparable.len()),
        ("ca", 0)
    );
    ask(&mut s, "c");
    s.pass(2);
    assert_eq!(
        s.orders["a"].comparable,
        [s.claim().retired[0].name("data")]
    );
    s.is_intact = false;
    s.pass(2);
    assert!(s.orders["a"].comparable.is_empty());
    s.is_intact = true;
    s.pass(2);
    assert_eq!(s.orders["a"].comparable.len(), 1);
    // Until the next task runs, an operator may need the old copy.
    let fail = |task: &model::Task| Change::SetTaskStatus {
        id: task.id.clone(),
        status: TaskStatus::new(TaskState::Failed, s.h.now, ""),
    };
    let running = (s.h.store.tasks_using(s.claim())).filter(|it| it.is_wanted());
    let changes = running.map(fail).collect();
    s.h.agents.get_mut("c").unwrap().silent = true;
    s.h.write(changes);
    s.h.settle();
    assert_eq!(s.h.store.tasks_using(s.claim()).count(), 1);
    let report = s.report("a");
    assert!(s.exchange("a", report).comparable.is_empty());
}

#[test]
fn force_replaces_a_primary_without_symptoms_only_by_a_standby_in_step() {
    let mut s = with_sync(SYNC);
    assert!(s.fail_over("c", true).contains("is not down"));
    ask(&mut s, "a");
    assert!(s.fail_over("c", false).contains("If its disk hangs"));
    assert_eq!(s.fail_over("c", true), "");
    s.pass(3);
    assert_eq!(s.claim().node.as_str(), "c");
}

#[test]
fn other_options_keep_the_standby_that_is_in_step() {
    let mut s = with_sync("sync=commit,copies=2");
    ask(&mut s, "a");
    let listed = s.state().list();
    s.deploy(labelled(db(1), SYNC));
    assert_eq!((s.nodes().as_str(), s.state().list()), ("ab", listed));
    s.age = None;
    s.pass(2);
    assert_eq!(
        s.orders["a"].serve[0].incomplete,
        s.orders["a"].serve[0].members
    );
}

#[test]
fn a_list_changes_neither_by_a_late_request_nor_during_a_failover() {
    let is_taken = |s: &Swarm, request: InStep| {
        let volume = "data".into();
        let changes = vec![Change::Standbys(
            model::volume::standby::StandbyChange::List { volume, request },
        )];
        let proposal = model::Proposal {
            request: None,
            at: s.h.now,
            changes,
        };
        s.h.store
            .clone()
            .apply(s.h.store.index() + 1, &[proposal])
            .outcomes[0]
            .is_ok()
    };
    let mut s = with_sync("sync=commit");
    let late = s.state().list();
    ask(&mut s, "a");
    assert!(is_taken(&s, s.state().list()) && !is_taken(&s, late));
    s.lose("a", 60);
    assert_eq!(s.fail_over("c", false), "");
    assert!(!is_taken(&s, s.state().list()));
}

#[test]
fn a_failing_standby_stays_until_its_replacement_is_in_step() {
    let mut s = with_sync(SYNC);
    ask(&mut s, "a");
    s.h.write(vec![Change::CreateNode(Box::new(node("d")))]);
    s.h.upgraded.insert("d".into());
    s.h.connect(&"d".into());
    s.edit = |_, _, report| {
        report.copies.iter_mut().for_each(|it| it.is_failing = true);
        true
    };
    s.pass(30);
    assert_eq!(s.nodes(), "acb", "only one other node is tried");
    s.edit = |node, _, report| {
        report
            .copies
            .iter_mut()
            .for_each(|it| it.is_failing = node == "c");
        true
    };
    s.pass(30);
    assert_eq!(s.nodes(), "acb");
    ask(&mut s, "a");
    s.pass(2);
    assert_eq!(s.nodes(), "ab");
}

#[test]
fn a_standby_is_not_replaced_for_failing_to_reach_a_primary_that_is_down() {
    let mut s = with_sync("sync=commit");
    ask(&mut s, "a");
    s.lose("a", 60);
    s.edit = |_, _, report| {
        report.copies.iter_mut().for_each(|it| it.is_failing = true);
        true
    };
    s.pass(30);
    assert_eq!(s.nodes(), "ac");
    s.h.agents.get_mut("a").unwrap().silent = false;
    s.h.connect(&"a".into());
    s.pass(5);
    assert_eq!(s.nodes(), "ac", "it has had no time to connect");
    s.pass(10);
    assert_eq!(s.nodes(), "acb");
}

#[test]
fn a_manager_that_continues_alone_trusts_no_list() {
    for has_begun in [false, true] {
        let mut s = with_sync("sync=commit");
        ask(&mut s, "a");
        s.lose("a", 60);
        assert!(!has_begun || s.fail_over("c", false).is_empty());
        s.h.write(crate::volumes::standbys::empty_lists(&s.h.store));
        s.pass(5);
        assert!(s.fail_over("c", false).contains("--force"));
        assert_eq!(s.fail_over("c", true), "");
        s.pass(5);
        assert!(!s.claim().retired[0].is_handed_over, "it would be deleted");
    }
}

#[test]
fn a_primary_that_is_not_down_yet_does_not_become_the_next_standby() {
    let mut s = with_sync(SYNC);
    ask(&mut s, "a");
    s.edit = |node, orders, report| node != "a" && silence(node, orders, report);
    s.pass(10);
    assert_eq!(s.nodes(), "cb");
}

#[test]
fn a_lost_standby_is_replaced_at_once_if_writers_wait_or_it_has_no_copy() {
    for (option, age, nodes) in [
        ("", Some(SECOND), "ac"),
        (",alone=wait", Some(SECOND), "acb"),
        ("", None, "acb"),
    ] {
        let mut s = with_sync(&format!("{SYNC}{option}"));
        s.age = age;
        ask(&mut s, "a");
        s.lose("c", 40);
        assert_eq!(s.nodes(), nodes, "{option} {age:?}");
    }
}

#[test]
fn a_standby_that_is_drained_while_it_is_down_is_replaced() {
    let mut s = Swarm::with(AUTO);
    s.lose("b", 40);
    s.h.set_availability("b", model::Availability::Drain);
    s.pass(5);
    assert_eq!(s.nodes(), "ac");
}

#[test]
fn a_host_compares_its_own_old_copies_while_a_task_runs_except_one_that_can_undo_the_last_move() {
    let mut s = with_sync(SYNC);
    // Only the first receiver is not a standby. `compared` has positions among the retired copies.
    for (from, to, compared) in [("a", "b", &[][..]), ("b", "a", &[1]), ("a", "b", &[0, 2])] {
        s.h.move_data_to(to);
        s.h.set_availability("c", model::Availability::Drain);
        s.pass(5);
        ask(&mut s, to);
        s.pass(3);
        assert_eq!(s.nodes(), format!("{to}{from}"));
        let names = (compared.iter()).map(|at: &usize| s.claim().retired[*at].name("data"));
        assert_eq!(s.orders[from].comparable, Vec::from_iter(names));
    }
    s.deploy(labelled(db(0), SYNC));
    assert!(s.orders["a"].comparable.is_empty());
}

#[test]
fn max_loss_does_not_apply_to_a_standby_in_step() {
    let mut s = with_sync(SYNC);
    (s.age, s.edit) = (Some(SECOND * 3600), silence);
    ask(&mut s, "a");
    s.lose("a", 10);
    assert_eq!(s.claim().node.as_str(), "c");
}

#[test]
fn the_other_synchronous_copies_are_overwritten_only_after_a_failover_with_all_commits() {
    for is_in_step in [true, false] {
        let mut s = with_sync("sync=commit,copies=2");
        let other = s.claim().standby_on(&"c".into()).unwrap().clone();
        if is_in_step {
            ask(&mut s, "a");
        }
        s.lose("a", 30);
        assert_eq!(s.fail_over("b", true), "");
        s.pass(2);
        assert_eq!(s.claim().node.as_str(), "b");
        assert_eq!(s.state().members.contains(&other), is_in_step);
    }
}

#[test]
fn a_listed_standby_whose_copy_is_of_another_term_is_not_in_step_and_does_not_take_over() {
    let mut s = Swarm::newest("sync=commit");
    assert!(s.status().copies[0].is_in_step);
    s.edit = |_, _, report| {
        let snapshots = report.copies.iter_mut().flat_map(|it| &mut it.snapshot);
        snapshots.for_each(|it| it.term = "earlier".into());
        true
    };
    s.lose("a", 60);
    assert!(!s.status().copies[0].is_in_step);
    s.fail_over("c", false);
    s.pass(5);
    assert_eq!(s.claim().node.as_str(), "a");
}

#[test]
fn a_server_runs_alone_until_sync_begins_unless_its_writers_need_a_standby() {
    let alone = Serve {
        volume: "data".into(),
        ..Serve::default()
    };
    for (label, runs_alone) in [
        (AUTO, true),
        (SYNC, true),
        ("sync=commit,alone=wait", false),
    ] {
        let mut s = with_sync(AUTO);
        s.h.update(&s.db, labelled(db(1), label)).unwrap();
        assert_eq!(
            s.exchange("a", s.report("a")).serve,
            Vec::from_iter(runs_alone.then(|| alone.clone())),
            "{label}"
        );
    }
}

/// Its standby could take over without being in step.
fn with_max_loss(is_in_step: bool) -> Swarm {
    let (h, id) = harness_with_db();
    let mut s = Swarm::around(h, id);
    s.h.settle();
    s.has_server = true;
    s.deploy(labelled(db(1), "sync=commit,failover=auto,max-loss=5m"));
    if is_in_step {
        ask(&mut s, "a");
    }
    s
}

/// Whether a failover begins before the lease ends, if the standby has not heard the lost primary for so long.
fn fails_over_early<const SECONDS: u32>(s: &mut Swarm) -> bool {
    s.edit = |_, _, report| {
        (report.copies.iter_mut()).for_each(|it| it.silence = SECOND * SECONDS);
        true
    };
    s.lose("a", 4);
    s.state().failover.is_some()
}

#[test]
fn a_failover_waits_for_no_lease_once_a_standby_in_step_has_not_heard_its_primary_for_3_seconds() {
    assert!(fails_over_early::<3>(&mut with_max_loss(true)));
}

#[test]
fn a_standby_that_still_hears_its_primary_does_not_hasten_a_failover() {
    assert!(!fails_over_early::<2>(&mut with_max_loss(true)));
}

#[test]
fn the_silence_of_a_standby_that_is_not_in_step_does_not_hasten_a_failover() {
    assert!(!fails_over_early::<60>(&mut with_max_loss(false)));
}

#[test]
fn a_daemon_has_6_seconds_to_restart_before_a_standby_in_step_takes_over() {
    let mut s = with_max_loss(true);
    (s.h.absence_limit, s.h.answering) = (Some(SECOND * 60), ["a".into()].into());
    s.h.connect(&"a".into());
    s.pass(1);
    s.leave(model::node::Away::Daemon);
    assert!(!fails_over_early::<5>(&mut s));
    assert!(fails_over_early::<6>(&mut s));
}

#[test]
fn a_restart_leaves_a_standby_with_sync_commit_in_step() {
    let mut s = with_max_loss(true);
    s.edit = restarted;
    s.pass(1);
    assert!(s.status().copies[0].is_in_step);
    assert_eq!(s.orders["a"].serve[0].incomplete, []);
}

#[test]
fn a_manager_that_continues_alone_ends_the_failover_of_two_volumes_once() {
    let mut s = with_sync(AUTO);
    s.edit = |node, orders, report| {
        report.served.push(Served {
            volume: "logs".into(),
            wait_reason: String::new(),
            request: None,
        });
        keep_in_step(node, orders, report)
    };
    s.deploy(labelled(mounting(&db(1), "logs", false), "sync=commit"));
    s.pass(10);
    s.lose("a", 60);
    let standby = s.state().members[0].node.clone();
    assert_eq!(s.fail_over(standby.as_str(), false), "");
    let changes = crate::volumes::standbys::empty_lists(&s.h.store);
    assert_eq!(changes.len(), 3, "{changes:?}");
    s.h.write(changes);
    assert!(s.claim().failing_over().is_none());
    assert_eq!(crate::volumes::standbys::empty_lists(&s.h.store), []);
}
