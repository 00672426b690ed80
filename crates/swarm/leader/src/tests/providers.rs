//! The calls to providers.

use super::routing::{cut_power, edit_node, newest};
use super::*;
use crate::notify::Undelivered;
use crate::providers::servers::{Lookups, possible_holders, to_record};
use crate::providers::{Action, Planner, goals};
use model::provider::{Call, Goal, PUBLIC_ADDRESS_LABEL, Provider};
use model::provider::{ProviderChange, ProviderSpec, SERVER_LABEL, Server};
use model::routing::{RoutingChange, RoutingWrite};

fn change(h: &mut Harness, change: ProviderChange) {
    h.write(vec![Change::Routing(Box::new(RoutingChange::Provider(
        change,
    )))]);
    h.settle();
}

pub(super) fn cloud(h: &Harness) -> Arc<Provider> {
    h.store.cluster().unwrap().routing.providers[0].clone()
}

/// Adds a provider, and an address that it shows at `holder`.
pub(super) fn rent(h: &mut Harness, holder: &str) {
    let spec = ProviderSpec {
        name: "cloud".into(),
        ..ProviderSpec::default()
    };
    change(h, ProviderChange::Set(spec));
    let mut address = model::address::FloatingAddress::default();
    (address.spec.address, address.spec.provider) =
        ("192.0.2.10/32".parse().unwrap(), "cloud".into());
    h.write(crate::addresses::moved(
        &h.store,
        &address,
        Some(holder.into()),
        "",
        h.now,
    ));
    calls_end(h, None);
}

/// The provider shows the present goals as reached, or fails with this error from now on.
pub(super) fn calls_end(h: &mut Harness, error: Option<&str>) {
    let calls = goals(&h.store, &cloud(h))
        .unwrap()
        .into_iter()
        .map(|goal| Call {
            goal,
            confirmed_at: error.is_none().then_some(h.now),
            failure: error.map(|reason| model::notify::Failure {
                since: h.now,
                reason: reason.into(),
                not_before: None,
            }),
        });
    let (name, calls) = ("cloud".into(), calls.collect());
    change(h, ProviderChange::Record { name, calls });
}

/// Records a lookup, which has found no server if `found` is empty.
pub(super) fn looked_up(h: &mut Harness, node: &str, found: &str) {
    let new = Server {
        node: node.into(),
        asked: format!("host-{node}"),
        found: found.into(),
        reason: String::new(),
    };
    let nodes = possible_holders(&h.store, &cloud(h));
    let (name, servers) = (
        "cloud".into(),
        to_record(&cloud(h), &nodes, &[new]).unwrap(),
    );
    change(h, ProviderChange::Servers { name, servers });
}

fn refusal() -> Undelivered {
    Undelivered {
        reason: "422".into(),
        retry_after: None,
        is_rejected: false,
    }
}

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

#[test]
fn a_refusal_does_not_count_while_the_provider_applies_the_change() {
    let (planner, provider) = (&mut Planner::default(), &mut Provider::default());
    for now in [0, 1, 3, 7, 15] {
        assert_eq!(next(planner, provider, "a", now), Action::Start(to("a")));
        planner.done(
            &to("a"),
            if now == 0 { Ok(false) } else { Err(refusal()) },
            at(now),
        );
        next(planner, provider, "a", now);
        let reason = provider.calls[0].failure.as_ref().map(|it| &*it.reason);
        assert_eq!(reason, (now == 15).then_some("422"));
    }
}

#[test]
fn each_possible_holder_is_looked_up_and_again_when_its_name_changes() {
    let (mut h, mut lookups) = (newest(&["a", "b", "c"]), Lookups::default());
    rent(&mut h, "a");
    let mut look = |h: &Harness, error: Option<Undelivered>| {
        let nodes = possible_holders(&h.store, &cloud(h));
        let (node, due) = lookups.next(&cloud(h), &nodes).unwrap();
        lookups.done(node, error.as_ref(), due);
        format!("{} {}", node.id, due.since(at(0)).as_secs())
    };
    assert_eq!(look(&h, None), "a 0");
    looked_up(&mut h, "a", "web");
    assert_eq!(goals(&h.store, &cloud(&h)).unwrap()[0].value, "web");
    assert_eq!(look(&h, Some(refusal())), "b 0");
    assert_eq!(look(&h, None), "c 10");
    looked_up(&mut h, "c", "");
    assert_eq!(look(&h, None), "b 10");
    looked_up(&mut h, "b", "host-b");
    assert_eq!(look(&h, None), "c 70");
    edit_node(&mut h, "a", |it| {
        _ = it.labels.insert(SERVER_LABEL.into(), "one".into())
    });
    assert_eq!(goals(&h.store, &cloud(&h)).unwrap()[0].value, "one");
    assert_eq!(look(&h, None), "a 10");
}

#[test]
fn a_zone_is_to_be_read_as_soon_as_it_is_set() {
    let mut h = super::routing::current(&["a"]);
    let spec = ProviderSpec {
        name: "dns".into(),
        zones: vec!["example.com".into()],
        ..ProviderSpec::default()
    };
    let write = RoutingWrite::Provider(ProviderChange::Set(spec));
    h.execute(Write::Routing(Box::new(write))).unwrap();
    let goals = String::from_iter(cloud(&h).calls.iter().map(|it| it.goal.to_string()));
    assert_eq!(goals, "read the zone example.com");
}

#[test]
fn a_public_name_gets_a_private_address_only_from_a_label() {
    use model::provider::{ProviderChange, ProviderSpec};
    let mut h = newest(&["a"]);
    let mut status = h.store.node(&"a".into()).unwrap().status.clone();
    status.addr = "10.0.0.1".into();
    h.write(vec![Change::SetNodeStatus {
        id: "a".into(),
        status,
    }]);
    let spec = |name: &str| ProviderSpec {
        name: "dns".into(),
        template: "powerdns".into(),
        url: "http://dns.test".into(),
        zones: vec![name.into()],
        records: vec![name.into()],
        ..ProviderSpec::default()
    };
    let value = |h: &Harness, name: &str, present: Option<&str>| {
        let call = |value: &str| Call {
            goal: Goal {
                purpose: model::provider::Purpose::Record,
                subject: name.into(),
                ..to(value)
            },
            ..Call::default()
        };
        let provider = Provider {
            spec: spec(name),
            calls: Vec::from_iter(present.map(call)),
            servers: Vec::new(),
        };
        let mut all = goals(&h.store, &provider).unwrap().into_iter();
        let goal = all.find(|it| it.purpose == model::provider::Purpose::Record);
        goal.unwrap_or_default().value
    };
    let set = |h: &mut Harness| {
        let set = model::routing::RoutingWrite::Provider(ProviderChange::Set(spec("shop.com")));
        h.execute(Write::Routing(Box::new(set)))
    };
    assert!(
        set(&mut h)
            .unwrap_err()
            .to_string()
            .contains(PUBLIC_ADDRESS_LABEL)
    );
    assert_eq!(value(&h, "shop.com", None), "");
    assert_eq!(value(&h, "shop.com", Some("192.0.2.9")), "192.0.2.9");
    assert_eq!(value(&h, "shop.com", Some("10.0.0.9")), "10.0.0.1");
    assert_eq!(value(&h, "shop.internal", None), "10.0.0.1");
    edit_node(&mut h, "a", |it| {
        _ = it
            .labels
            .insert(PUBLIC_ADDRESS_LABEL.into(), "10.0.0.2".into())
    });
    assert_eq!(value(&h, "shop.com", Some("192.0.2.9")), "10.0.0.2");
    set(&mut h).unwrap();
}
