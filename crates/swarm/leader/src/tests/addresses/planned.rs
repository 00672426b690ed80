//! What is asked of nodes before an address is added or moved.

use super::*;
use model::routing::RoutingWrite;

#[test]
fn a_planned_move_waits_for_requests_but_not_forever() {
    let ends: [fn(&mut Harness); 4] = [
        |h| {
            agent(h, "a").is_busy = false;
            report_router(h, "a");
        },
        |h| h.advance(10 * SECOND),
        |h| {
            agent(h, "a").router_fails = true;
            report_router(h, "a");
        },
        |h| {
            kill_daemon(h, "a");
            h.settle();
            agent(h, "a").items.clear();
        },
    ];
    for end in ends {
        let (mut h, _) = site();
        agent(&mut h, "a").is_busy = true;
        edit_node(&mut h, "a", |spec| spec.availability = Availability::Drain);
        move_to(&mut h, "c");
        h.advance(5 * SECOND);
        assert_eq!((holder(&h), told(&h)), ("c".into(), vec!["a"]));
        end(&mut h);
        assert_eq!(told(&h), ["c"]);
    }
}

#[test]
fn an_address_that_is_removed_during_a_move_leaves_the_former_holder() {
    let (mut h, _) = site();
    agent(&mut h, "a").is_busy = true;
    move_to(&mut h, "b");
    let ip = address(&h).spec.address.addr();
    h.execute(request(RoutingWrite::RemoveAddress(ip))).unwrap();
    assert!(!h.agents["a"].items.contains_key(&RoutingKey::Address(ip)));
}

#[test]
fn an_address_that_another_machine_has_is_refused() {
    let mut h = current(&["a"]);
    h.create(spec("claim", Mode::GlobalJob));
    let add = |address: &str, on_move: &str| {
        request(RoutingWrite::AddAddress(AddressSpec {
            address: address.parse().unwrap(),
            on_move: on_move.into(),
            ..AddressSpec::default()
        }))
    };
    agent(&mut h, "a").owner = "02:00:00:00:00:09";
    let refusal = h.execute(add(ADDRESS, "")).unwrap_err().to_string();
    assert!(refusal.contains("02:00:00:00:00:09"), "{refusal}");
    assert!(h.agents["a"].items.is_empty());
    h.execute(add("203.0.113.7/32", "claim")).unwrap();

    (agent(&mut h, "a").owner, agent(&mut h, "a").stuck) = ("", true);
    let token = h.send(add(ADDRESS, ""));
    h.advance(5 * SECOND);
    assert!(h.replies[&token].is_err());
    agent(&mut h, "a").stuck = false;
    h.execute(add(ADDRESS, "")).unwrap();
    assert_eq!(h.store.cluster().unwrap().routing.addresses.len(), 2);
}

#[test]
fn a_request_and_its_retry_get_the_same_answer() {
    let mut h = current(&["a"]);
    let send = |h: &mut Harness, token| {
        let write = request(RoutingWrite::AddAddress(AddressSpec {
            address: ADDRESS.parse().unwrap(),
            ..AddressSpec::default()
        }));
        let request = WriteRequest {
            id: RequestId(9000),
            actor: model::Actor::root().into(),
            write,
            retry_after: None,
        };
        let token = RequestToken(token);
        h.step(Input::Request { token, request });
        token
    };
    agent(&mut h, "a").stuck = true;
    let first = send(&mut h, 9001);
    h.advance(3 * SECOND);
    let retry = send(&mut h, 9002);
    // Without a node that could probe, a new request would be committed at once.
    edit_node(&mut h, "a", |spec| spec.availability = Availability::Drain);
    let last = send(&mut h, 9005);
    h.advance(2 * SECOND);
    assert!([first, retry, last].iter().all(|it| h.replies[it].is_err()));
    edit_node(&mut h, "a", |spec| spec.availability = Availability::Active);

    // The retry arrives after the probe, and before the commit.
    let first = send(&mut h, 9003);
    let (session, status) = (h.session("a"), h.agents["a"].router_status());
    let node = "a".into();
    h.step(Input::RouterStatus {
        node,
        session,
        status,
    });
    let retry = send(&mut h, 9004);
    h.advance(6 * SECOND);
    assert!(h.replies[&first].is_ok() && h.replies[&retry].is_ok());
}
