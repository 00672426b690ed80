//! Each failover and move has an entry.

use super::in_step::{SYNC, WRITE};
use super::*;
use notation::conditions::ACCEPTED_LABEL;

fn entries(store: &Store) -> Vec<String> {
    let all = store.relocations();
    Vec::from_iter(
        all.map(|it| format!("{} > {}: {}, lost {}", it.from, it.to, it.why(), it.loss())),
    )
}

#[test]
fn an_entry_tells_where_why_and_what_was_lost() {
    for (label, lost) in [
        (WRITE, "nothing"),
        (SYNC, "no commit"),
        (AUTO, "up to 1 s of writes"),
    ] {
        let mut s = Swarm::newest(label);
        s.cut("a");
        s.boot("a");
        s.h.move_data_to("a");
        let expected = [
            format!("host-a > host-c: host-a did not answer, lost {lost}"),
            "host-c > host-a: a user asked for it, lost nothing".into(),
        ];
        assert_eq!(entries(&s.h.store), expected);
        assert_eq!(entries(&Store::restore(s.h.store.snapshot())), expected);
        let pause = s.h.store.relocations().next().unwrap().pause.unwrap();
        assert!((SECOND..SECOND * 25).contains(&pause), "{label}: {pause:?}");
    }
}

#[test]
fn a_store_that_answers_from_its_memory_never_loses_nothing() {
    let mut s = Swarm::newest(WRITE);
    let mut spec = labelled(db(1), WRITE);
    std::sync::Arc::make_mut(&mut spec.task).container.args = vec!["redis-server".into()];
    s.deploy(spec.clone());
    s.pass(10);
    let effect = s.first_effect("data");
    assert!(
        effect.needs_person && effect.reason.contains("Redis"),
        "{effect:?}"
    );
    (spec.labels).insert(ACCEPTED_LABEL.into(), "unsaved-writes".into());
    s.deploy(spec);
    let effect = s.first_effect("data");
    assert_eq!(
        (effect.needs_person, effect.bound),
        (false, Some(SECOND * 3600))
    );
    s.cut("a");
    let all = entries(&s.h.store);
    assert!(all[0].ends_with("lost up to 3600 s of writes"), "{all:?}");
}

#[test]
fn no_entry_of_a_failover_refuses_clients() {
    let mut s = Swarm::newest(WRITE);
    s.has_refused = false;
    s.cut("a");
    assert_eq!((s.claim().node.as_str(), s.has_refused), ("c", false));
}

#[test]
fn the_history_drops_its_oldest_entry() {
    let mut s = Swarm::newest(AUTO);
    s.h.move_data_to("b");
    let mut snapshot = s.h.store.snapshot();
    snapshot.relocations =
        vec![snapshot.relocations.remove(0); model::volume::relocation::MAX_RELOCATIONS];
    s.h.store = Store::restore(snapshot);
    s.pass(5);
    s.h.move_data_to("c");
    let all = entries(&s.h.store);
    assert_eq!(all.len(), model::volume::relocation::MAX_RELOCATIONS);
    assert!(all[all.len() - 1].starts_with("host-b > host-c"));
}

#[test]
fn the_entries_of_an_earlier_release_make_no_history() {
    let mut s = in_step::with_sync(AUTO);
    s.h.replay_as(Release::V0_6);
    s.cut("a");
    assert_eq!(
        (s.claim().node.as_str(), entries(&s.h.store).len()),
        ("c", 0)
    );
}
