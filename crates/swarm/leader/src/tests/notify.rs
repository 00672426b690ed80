//! Requests for the receivers of notifications.

use super::*;
use model::notify::{MAX_RECEIVERS, Receiver, ReceiverChange};

fn add(name: &str, path: usize) -> ReceiverChange {
    let mut receiver = Receiver::default();
    (receiver.name, receiver.access.url) = (name.into(), format!("https://a.test/hunter{path}"));
    ReceiverChange::Add(receiver)
}

fn record(h: &Harness) -> ReceiverChange {
    let receiver = &h.store.receivers()[0];
    let (id, mut delivery) = (receiver.id.clone(), receiver.delivery.clone());
    delivery.last_sent = Some(Timestamp(1));
    ReceiverChange::Record { id, delivery }
}

/// Returns the refusal, or an empty text.
fn ask(h: &mut Harness, change: ReceiverChange) -> String {
    let answer = h.execute(Write::Receivers(Box::new(change)));
    answer.err().map(|it| it.to_string()).unwrap_or_default()
}

fn harness() -> Harness {
    let mut h = Harness::new(&["a"]);
    assert_eq!(ask(&mut h, add("", 0)), "");
    h
}

#[test]
fn receivers_are_unique_and_limited_and_their_urls_are_not_printed() {
    let mut h = harness();
    assert!(ask(&mut h, add("json", 1)).contains("already exists"));
    assert!(ask(&mut h, add("", 0)).contains("json has this URL"));
    assert!(ask(&mut h, add("a/b", 1)).contains("invalid name"));
    for path in 1..MAX_RECEIVERS {
        assert_eq!(ask(&mut h, add("", path)), "");
    }
    assert_eq!(h.store.receivers()[2].name, "json-3");
    assert!(ask(&mut h, add("", 99)).contains("at most"));
    let printed = format!("{:?} {:?}", h.store.cluster(), h.store.audit_records());
    assert!(printed.contains("receiver.create") && !printed.contains("hunter"));
}

#[test]
fn progress_does_not_reach_a_later_receiver_with_the_same_name() {
    let mut h = harness();
    let late = record(&h);
    assert_eq!(ask(&mut h, ReceiverChange::Remove("json".into())), "");
    assert_eq!(ask(&mut h, add("", 0)), "");
    assert!(ask(&mut h, late).contains("not found"));
}

#[test]
fn progress_wakes_no_loop() {
    let mut h = harness();
    let changes = vec![Change::Receivers(Box::new(record(&h)))];
    let proposal = Proposal {
        request: None,
        at: Timestamp(0),
        changes,
    };
    let applied = h.store.apply(h.store.index() + 1, &[proposal]);
    let mut dirty = store::Dirty::default();
    dirty.note(&applied.events[0]);
    assert!(!dirty.cluster);
}

#[test]
fn only_admins_change_receivers() {
    use model::actor::{Actor, Grant, UserRole};
    for role in [
        UserRole::Monitor,
        UserRole::Viewer,
        UserRole::Deployer,
        UserRole::Admin,
    ] {
        let actor = Actor::new("ann", Grant::of(role));
        for change in [add("", 0), ReceiverChange::Remove("json".into())] {
            let admitted = access::admit_kind(&actor, &Write::Receivers(Box::new(change)));
            assert_eq!(admitted.is_ok(), role == UserRole::Admin);
        }
    }
}
