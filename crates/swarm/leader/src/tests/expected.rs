//! When hosts let clients wait for a task.

use super::routing::{SITE, agent, current, newest, routed};
use super::*;
use model::network::Fact;
use model::service::{UpdateConfig, UpdateOrder};

const SECOND: Duration = Duration::from_secs(1);

fn web(replicas: u64, image: &str) -> ServiceSpec {
    ServiceSpec {
        update: Some(UpdateConfig {
            order: Some(UpdateOrder::StopFirst),
            ..UpdateConfig::default()
        }),
        ..changed(&routed("web", replicas, SITE), |it| {
            it.container.image = image.into();
        })
    }
}

/// What a client of the only service meets on the host `a`.
fn outcome(h: &Harness) -> &'static str {
    let mut facts = h.agents["a"].facts.values();
    let expects = (facts.clone()).any(|it| matches!(it, Fact::Service(it) if it.expects_task));
    match facts.any(|it| matches!(it, Fact::Member(it) if it.serves)) {
        true => "served",
        false if expects => "waits",
        false => "refused",
    }
}

/// The changes of [`outcome`] from entry to entry, until nothing is left to do.
fn outcomes(h: &mut Harness) -> Vec<&'static str> {
    let mut all = vec![outcome(h)];
    for _ in 0..20 {
        while h.commit() || h.work() {
            all.push(outcome(h));
        }
        h.advance(SECOND / 10);
        all.push(outcome(h));
    }
    all.dedup();
    all
}

fn started(mut h: Harness) -> (Harness, ServiceId) {
    let id = h.create(web(1, "image:1"));
    h.advance(SECOND);
    agent(&mut h, "a").slow_image = Some("slow");
    (h, id)
}

#[test]
fn no_entry_of_a_replacement_refuses_clients() {
    let (mut h, id) = started(newest(&["a"]));
    h.update(&id, web(1, "slow")).unwrap();
    assert_eq!(outcomes(&mut h), ["served", "waits"]);
    agent(&mut h, "a").slow_image = None;
    assert_eq!(outcomes(&mut h), ["waits", "served"]);
    h.update(&id, web(0, "slow")).unwrap();
    assert_eq!(outcomes(&mut h), ["served", "refused"]);
}

#[test]
fn clients_wait_for_no_first_start_and_in_no_older_swarm() {
    let mut h = newest(&["a"]);
    agent(&mut h, "a").slow_image = Some("slow");
    h.create(web(1, "slow"));
    assert_eq!(outcomes(&mut h), ["refused"]);

    let (mut h, id) = started(current(&["a"]));
    h.update(&id, web(1, "slow")).unwrap();
    assert_eq!(outcomes(&mut h), ["served", "refused"]);
    let format = model::Feature::Queues.format();
    h.write(vec![Change::RaiseFormat { format }]);
    assert_eq!(outcomes(&mut h).last(), Some(&"waits"));
}

#[test]
fn clients_wait_for_one_restart_but_not_for_a_loop() {
    let (mut h, _) = started(newest(&["a"]));
    agent(&mut h, "a").fails = true;
    h.advance(SECOND);
    assert_eq!(outcome(&h), "waits");
    h.advance(6 * SECOND);
    for _ in 0..10 {
        assert_eq!(outcomes(&mut h), ["refused"]);
    }
}

#[test]
fn clients_do_not_wait_for_a_task_without_a_node() {
    let (mut h, _) = started(newest(&["a"]));
    super::routing::edit_node(&mut h, "a", |it| {
        it.availability = model::Availability::Pause;
    });
    agent(&mut h, "a").fails = true;
    h.advance(2 * SECOND);
    assert_eq!(outcome(&h), "refused");
}
