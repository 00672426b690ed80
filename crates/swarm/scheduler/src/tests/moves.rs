//! Whether the tasks that mount a volume can follow it to another node.

use super::lab::{Fixture, task_spec};
use crate::{choose_receiver, incoming_volumes, misfit, mounters, tied_volumes};
use model::{DesiredState, Mode, TaskState};
use std::collections::BTreeSet;
use std::time::Duration;

fn set(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|&name| name.into()).collect()
}

impl Fixture {
    fn misfit_on(&self, node: &str) -> String {
        let node = self.store.node(&node.into()).unwrap();
        misfit(&self.store, &set(&["data"]), node).unwrap_or_default()
    }

    fn receiver_of(&self, volume: &str) -> String {
        let others = self
            .store
            .nodes()
            .map(AsRef::as_ref)
            .filter(|it| it.id.as_str() != "a");
        choose_receiver(&self.store, &set(&[volume]), others)
            .map_or_else(|why| why, |it| it.id.to_string())
    }
}

#[test]
fn the_receiver_needs_room_for_all_placed_tasks_together() {
    for (spec, receiver, why) in [
        ("cpu=3 mem=3 gpu=1", "cpu=6 mem=6 gpu=x,y", ""),
        ("cpu=3", "cpu=5", "insufficient resources"),
        ("mem=3", "mem=5", "insufficient resources"),
        ("gpu=1", "gpu=x", "insufficient resources"),
        ("constraint=node.id==a", "", "scheduling constraints"),
    ] {
        let mut f = Fixture::with_claims(&format!("a cpu=9 mem=9 gpu=x,y\nb {receiver}"));
        f.claim("data", "a");
        f.service("db", &format!("reads=data {spec}"), 1..=2);
        f.schedule();
        let said = f.misfit_on("b");
        assert_eq!(
            said.starts_with(&format!("service db cannot run on b: {why}")),
            !why.is_empty(),
            "{said}"
        );
        assert_eq!(f.receiver_of("data") == "b", why.is_empty());
    }
}

#[test]
fn ports_and_max_replicas_count_the_tasks_that_are_there_and_those_that_come() {
    for (spec, why) in [
        ("port=80", "port already in use"),
        ("max=1", "max replicas"),
    ] {
        // Slot 1 is on `a`, and slot 2 on `b`.
        let mut f = Fixture::with_claims("a\nb\nc");
        f.service("db", &format!("writes=data# {spec}"), 1..=2);
        f.schedule();
        let on = |node: &str, volumes| {
            misfit(&f.store, &set(volumes), f.store.node(&node.into()).unwrap())
        };
        assert_eq!(on("c", &["data1"]), None);
        assert!(on("b", &["data1"]).unwrap().contains(why));
        assert!(on("c", &["data1", "data2"]).unwrap().contains(why));
    }
}

#[test]
fn a_task_needs_room_if_it_runs_or_if_the_move_stopped_it() {
    // Whether the second task ends before the move stops the first, and whether both then fit.
    for ends_before in [true, false] {
        let mut f = Fixture::with_claims("a mem=2\nb mem=1");
        f.claim("data", "a");
        f.service("db", "reads=data mem=1", 1..=2);
        f.schedule();
        f.desire("db2", DesiredState::Shutdown);
        assert_eq!(f.misfit_on("b"), "");
        if ends_before {
            f.set_state("db2", TaskState::Shutdown);
        }
        f.now = f.now + Duration::from_secs(1);
        f.stop_for_move("data", "b");
        assert_eq!(f.misfit_on("b").is_empty(), ends_before);
        f.set_state("db2", TaskState::Shutdown);
        assert_eq!(f.misfit_on("b").is_empty(), ends_before);
    }
}

#[test]
fn volumes_move_together_if_a_chain_of_tasks_on_their_node_shares_them() {
    let mut f = Fixture::with_claims("a\nb");
    for (volume, node) in [
        ("data", "a"),
        ("logs", "a"),
        ("keys", "a"),
        ("alone", "a"),
        ("far", "b"),
    ] {
        f.claim(volume, node);
    }
    f.service("db", "writes=data writes=logs writes=far", 1..=1);
    f.service("audit", "reads=logs reads=keys", 1..=1);
    f.service("other", "writes=alone", 1..=1);
    assert_eq!(
        tied_volumes(&f.store, &[f.store.claim("data").unwrap()]),
        set(&["data", "keys", "logs"])
    );
}

#[test]
fn a_slot_mounts_the_volumes_of_its_spec_and_of_its_live_tasks() {
    let mut f = Fixture::with_claims("a");
    let count = |f: &Fixture, volume| mounters(&f.store, &set(&[volume])).len();
    f.service("db", "writes=old", 1..=1);
    f.update("db", |spec| {
        spec.task = task_spec("writes=data#").into();
        spec.mode = Mode::Replicated { replicas: Some(3) };
    });
    assert_eq!(["old", "data3", "data4"].map(|it| count(&f, it)), [1, 1, 0]);
    f.desire("db1", DesiredState::Shutdown);
    assert_eq!(count(&f, "old"), 0);
}

#[test]
fn only_a_canary_must_fit_the_receiver_with_the_new_spec() {
    let mut f = Fixture::with_claims("a\nb");
    f.service("db", "reads=data", 1..=1);
    f.update("db", |spec| {
        (spec.task, spec.update_canary) = (task_spec("reads=data mem=1").into(), 1)
    });
    assert_eq!(f.misfit_on("b"), "");
    f.tasks("db", 2..=2);
    assert!(f.misfit_on("b").contains("insufficient resources"));
}

#[test]
fn a_chosen_receiver_has_the_fewest_tasks_and_incoming_volumes_and_room_for_both() {
    let mut f = Fixture::with_claims("a mem=9\nb mem=3\nc mem=9");
    for name in ["one", "two"] {
        f.claim(name, "a");
        f.service(name, &format!("writes={name} mem=2"), 1..=1);
    }
    f.claim("idle", "a");
    f.schedule();
    assert_eq!(f.receiver_of("two"), "b");
    f.stop_for_move("one", "b");
    assert_eq!(incoming_volumes(&f.store, &"b".into()), set(&["one"]));
    assert_eq!(f.receiver_of("idle"), "c");
    f.set_node("c mem=1");
    assert_eq!(
        f.receiver_of("two"),
        "no suitable node (insufficient resources on 2 nodes): needs 2B of memory"
    );
}

#[test]
fn a_receiver_without_tasks_of_the_service_comes_before_an_idle_one() {
    let mut f = Fixture::with_claims("a\nb\nc");
    f.service("db", "writes=data#", 1..=2);
    f.service("web", "constraint=node.id==c", 1..=3);
    f.schedule();
    assert_eq!(f.receiver_of("data1"), "c");
}

#[test]
fn slots_that_are_alike_are_examined_once_and_all_need_room() {
    for (memory, fits) in [(2, false), (3, true)] {
        let mut f = Fixture::with_claims(&format!("a mem=3\nb mem={memory}"));
        f.claim("data", "a");
        f.service("web", "writes=data mem=1", 1..=50);
        f.schedule();
        assert_eq!(mounters(&f.store, &set(&["data"])).len(), 2);
        assert_eq!(f.misfit_on("b").is_empty(), fits);
    }
}
