//! The calls to providers.

use super::routing::{cut_power, edit_node, newest};
use super::*;
use crate::notify::Undelivered;
use crate::providers::{Action, Planner, goals};
use model::provider::{Call, Goal, PUBLIC_ADDRESS_LABEL, Provider};

fn to(server: &str) -> Goal {
    Goal {
        subject: "192.0.2.1".into(),
        value: server.into(),
        ..Goal::default()
    }
}

fn at(seconds: u64) -> Timestamp {
    Timestamp(0) + Duration::from_secs(seconds)
}

/// Commits what the planner asks for, and returns its next action.
fn next(planner: &mut Planner, provider: &mut Provider, server: &str, seconds: u64) -> Action {
    loop {
        match planner.next(provider, vec![to(server)], at(seconds)) {
            Action::Record(calls) => provider.calls = calls,
            other => {
                assert_eq!(provider.calls[0].goal, to(server));
                return other;
            }
        }
    }
}

#[test]
fn a_newer_call_waits_for_the_older_one_and_is_checked_again() {
    let (planner, provider) = (&mut Planner::default(), &mut Provider::default());
    assert_eq!(next(planner, provider, "a", 0), Action::Start(to("a")));
    assert_eq!(next(planner, provider, "b", 0), Action::Wait(None));
    planner.done(&to("a"), Ok(true), at(0));
    // At 7 s, a check finds that a late request has undone it.
    for (now, is_reached, due) in [
        (0, true, 1),
        (1, true, 3),
        (3, true, 7),
        (7, false, 8),
        (8, true, 9),
    ] {
        assert_eq!(next(planner, provider, "b", now), Action::Start(to("b")));
        planner.done(&to("b"), Ok(is_reached), at(now));
        assert_eq!(
            next(planner, provider, "b", now),
            Action::Wait(Some(at(due)))
        );
        assert_eq!(provider.calls[0].confirmed_at.is_some(), is_reached);
    }
    assert_eq!(
        next(&mut Planner::default(), provider, "b", 8),
        Action::Start(to("b"))
    );
}

#[test]
fn the_next_leader_keeps_a_requested_wait_and_a_change_without_effect_is_a_failure() {
    let (mut planner, provider) = (Planner::default(), &mut Provider::default());
    next(&mut planner, provider, "a", 0);
    planner.done(
        &to("a"),
        Err(Undelivered {
            reason: "429".into(),
            retry_after: Some(Duration::from_secs(90)),
            is_rejected: false,
        }),
        at(0),
    );
    next(&mut planner, provider, "a", 0);
    planner = Planner::default();
    assert_eq!(
        next(&mut planner, provider, "a", 1),
        Action::Wait(Some(at(90)))
    );
    for minute in 2..40 {
        assert_eq!(
            next(&mut planner, provider, "a", minute * 60),
            Action::Start(to("a"))
        );
        planner.done(&to("a"), Ok(false), at(minute * 60));
    }
    assert!(
        provider.calls[0]
            .failure
            .as_ref()
            .unwrap()
            .reason
            .contains("does not show")
    );
}

#[test]
fn a_record_leaves_a_lost_or_drained_node_only_for_a_better_one() {
    let (mut h, mut provider) = (newest(&["a", "b", "c"]), Provider::default());
    provider.spec.records = vec!["shop.test".into()];
    for (node, address) in [("a", "192.0.2.1"), ("b", "192.0.2.2")] {
        edit_node(&mut h, node, |it| {
            _ = it
                .labels
                .insert(PUBLIC_ADDRESS_LABEL.into(), address.into())
        });
    }
    let mut value = |h: &Harness| {
        let goal = goals(&h.store, &provider).unwrap().remove(0);
        provider.calls = vec![Call {
            goal: goal.clone(),
            ..Call::default()
        }];
        goal.value
    };
    assert_eq!(value(&h), "192.0.2.1");
    for availability in [model::Availability::Drain, model::Availability::Active] {
        edit_node(&mut h, "a", |it| it.availability = availability);
        assert_eq!(value(&h), "192.0.2.2");
    }
    for lost in ["b", "a"] {
        cut_power(&mut h, lost);
        h.advance(Duration::from_secs(30));
        assert_eq!(value(&h), "192.0.2.1");
    }
}
