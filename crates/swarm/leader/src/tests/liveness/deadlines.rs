//! When exactly a node counts as quiet or down, and what its status then says.

use super::*;

fn status(harness: &Harness) -> NodeStatus {
    harness.store.node(&"a".into()).unwrap().status.clone()
}

#[test]
fn the_leader_asks_to_be_woken_in_time_for_each_verdict() {
    type Fault = fn(&mut Harness);
    let never_came = |h: &mut Harness| {
        h.step(Input::LostLeadership);
        h.write(vec![Change::SetNodeStatus {
            id: "a".into(),
            status: NodeStatus::default(),
        }]);
        change_leader(h, &[]);
    };
    let gone_before_the_election = |h: &mut Harness| {
        kill(h, "a");
        h.supervised.clear();
        change_leader(h, &[]);
    };
    let faults: [(bool, Fault, u64, &str); 5] = [
        (false, |_| {}, 2, "heartbeat failure"),
        (
            false,
            |h| change_leader(h, &[]),
            4,
            "heartbeat failure after a change of leader",
        ),
        (
            false,
            never_came,
            4,
            "heartbeat failure after a change of leader",
        ),
        (false, |h| kill(h, "a"), 3, "the daemon did not come back"),
        (
            true,
            gone_before_the_election,
            2,
            "nothing on its host answers any more",
        ),
    ];
    for (is_supervised, fault, after, why) in faults {
        let mut h = if is_supervised {
            supervised(&["a"])
        } else {
            Harness::new(&["a"])
        };
        let expected = h.now + seconds(after);
        fault(&mut h);
        while h.state("a") != NodeState::Down {
            let at = h.wake.take().unwrap();
            assert!(h.now < at && at <= expected, "{why}");
            h.now = at;
            h.step(Input::Tick);
            h.settle();
        }
        let status = status(&h);
        assert_eq!((status.since, status.away), (expected, Away::No));
        assert!(status.message.starts_with(why), "{status:?}");
    }
}

#[test]
fn a_session_that_ends_or_begins_is_recorded_in_one_entry_and_only_if_it_is_news() {
    let mut h = supervised(&["a"]);
    let ready = status(&h);
    h.connect(&"a".into());
    assert!(!h.commit());
    h.advance(seconds(1));
    kill(&mut h, "a");
    assert_eq!(status(&h).since, h.now);
    h.advance(seconds(1));
    h.connect(&"a".into());
    assert!(h.commit() && !h.commit());
    assert_eq!(
        status(&h),
        NodeStatus {
            since: h.now,
            ..ready.clone()
        }
    );

    // A verdict that was in flight when the session began.
    h.advance(seconds(1));
    let late = NodeStatus {
        state: NodeState::Down,
        ..ready.clone()
    };
    h.write(vec![Change::SetNodeStatus {
        id: "a".into(),
        status: late,
    }]);
    assert!(h.commit() && !h.commit());
    assert_eq!(
        status(&h),
        NodeStatus {
            since: h.now,
            ..ready
        }
    );
}

#[test]
fn a_replaced_session_and_a_former_leader_have_no_say() {
    let mut h = Harness::new(&["a"]);
    let (node, session) = (NodeId::from("a"), h.session("a"));
    h.connect(&node);
    silence(&mut h, &["a"]);
    h.advance(seconds(1));
    h.step(Input::Leaves {
        node: node.clone(),
        session,
        away: Away::Daemon,
    });
    h.step(Input::Heartbeat {
        node: node.clone(),
        session,
    });
    assert!(!h.commit());
    h.advance(seconds(1));
    assert_eq!(h.state("a"), NodeState::Down);
    h.step(Input::LostLeadership);
    h.connect(&node);
    assert!(!h.commit());
}

#[test]
fn a_daemon_may_exit_only_once_its_absence_is_recorded() {
    let mut h = with_absence_limit(&["a"]);
    h.step(Input::Leaves {
        node: "a".into(),
        session: h.session("a"),
        away: Away::Daemon,
    });
    h.write(vec![Change::SetNodeRole {
        id: "a".into(),
        role: Role::Manager,
    }]);
    assert!(h.agents["a"].session.is_some());
    h.commit();
    assert!(h.agents["a"].session.is_none());
}

#[test]
fn silent_nodes_lose_their_traffic_and_tasks_unless_they_are_most_and_at_least_three() {
    const NAMES: [&str; 7] = ["a", "b", "c", "d", "e", "f", "g"];
    for (nodes, silent, is_mass) in [
        (3, 2, false),
        (5, 3, true),
        (6, 3, false),
        (7, 3, false),
        (7, 4, true),
    ] {
        for is_after_election in [false, true] {
            let mut h = Harness::new(&NAMES[..nodes]);
            if is_after_election {
                change_leader(&mut h, &NAMES[silent..nodes]);
            }
            silence(&mut h, &NAMES[1..silent]);
            // The last heartbeats do not come at the same time.
            h.advance(Duration::from_millis(300));
            silence(&mut h, &["a"]);
            h.advance(Duration::from_millis(600));
            assert!(h.leader.liveness.quiet().is_empty());
            h.advance(Duration::from_millis(200));
            assert_eq!(
                h.leader.liveness.quiet().contains("b"),
                !is_mass,
                "{silent} of {nodes}"
            );
            assert!(h.wake > Some(h.now));
            h.advance(seconds(4));
            assert_eq!(h.state("b") == NodeState::Down, !is_mass);
        }
    }
}

#[test]
fn a_short_timeout_shortens_the_heartbeat_period_and_the_time_until_traffic_is_withdrawn() {
    let mut h = Harness::new(&["a"]);
    let spec = ClusterSpec {
        heartbeat_period: Duration::from_millis(400),
        ..ClusterSpec::default()
    };
    h.write(vec![Change::UpdateCluster {
        if_version: 1,
        spec,
        worker_token: None,
        manager_token: None,
    }]);
    assert_eq!(
        crate::heartbeat_period(&h.store, &Limits::default()),
        Duration::from_millis(300)
    );
    h.connect(&"a".into());
    assert_eq!(h.wake, Some(h.now + Duration::from_millis(600)));
}
